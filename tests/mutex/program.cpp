// SPDX-License-Identifier: MIT
//
// A C++11 program that uses everything in <distlock/mutex.hpp>. Usage: program <Unix socket of its own server>
#include <distlock/mutex.hpp>

#include <hiredis/hiredis.h>

#include <atomic>
#include <chrono>
#include <cstdio>
#include <cstdlib>
#include <memory>
#include <mutex>
#include <stdexcept>
#include <string>
#include <system_error>
#include <thread>
#include <vector>

#include <pthread.h>
#include <sys/wait.h>
#include <unistd.h>

// NOLINTBEGIN(modernize-*, readability-container-contains): this is C++11
namespace {

using std::chrono::milliseconds;
using std::chrono::seconds;
using std::chrono::steady_clock;
using guard = std::lock_guard<distlock::mutex>;

std::atomic<int> failures{0};
#define EXPECT(what) expect(what, #what, __LINE__)
bool expect(bool holds, const char* what, int line) {
    if (!holds) {
        ++failures;
        std::fprintf(stderr, "program.cpp:%d: %s\n", line, what);
    }
    return holds;
}

std::string socket_path;
const pid_t first_process = ::getpid();

/// Sends one command to the server and returns the reply as a number.
long long ask(const std::string& command) {
    const std::unique_ptr<redisContext, void (*)(redisContext*)> redis{::redisConnectUnix(socket_path.c_str()),
                                                                       ::redisFree};
    const std::unique_ptr<redisReply, void (*)(void*)> answer{
        static_cast<redisReply*>(::redisCommand(redis.get(), command.c_str())), ::freeReplyObject};
    if (!answer || answer->type == REDIS_REPLY_ERROR) {
        throw std::runtime_error{command + ": " + (answer ? answer->str : redis->errstr)};
    }
    return answer->integer;
}

/// Waits until `holds` returns true. Returns false after 20 s.
template <class Condition>
bool eventually(Condition holds) {
    for (const auto end = steady_clock::now() + seconds{20}; !holds(); std::this_thread::sleep_for(milliseconds{2})) {
        if (steady_clock::now() > end) {
            return false;
        }
    }
    return true;
}

/// Expects that `operation` throws `code`, with `words` in the error's text.
template <class Code, class Operation>
void expect_failure(int line, Code code, const std::vector<std::string>& words, Operation operation) {
    try {
        operation();
        expect(false, "it does not fail", line);
    } catch (const std::system_error& error) {
        const std::string text = error.what();
        expect(error.code() == code, text.c_str(), line);
        for (const auto& word : words) {
            expect(text.find(word) != std::string::npos, (word + " is missing: ").append(text).c_str(), line);
        }
        expect(text.find(error.code().message()) == text.rfind(error.code().message()), text.c_str(), line);
    }
}

/// Runs `work` in another thread, and waits for its end.
template <class Work>
void elsewhere(Work work) {
    std::thread{work}.join();
}

void guards_keep_all_threads_apart(distlock::server& redis) {
    distlock::mutex shared{redis, "guards"};
    long count = 0;
    std::vector<std::thread> all;
    for (int i = 0; i < 6; ++i) {
        all.emplace_back([&, i] {
            distlock::mutex own{redis, "guards"};
            for (int n = 0; n < 50; ++n) {
                const guard mine{i % 2 == 0 ? shared : own};
                ++count;
            }
        });
    }
    for (auto& each : all) {
        each.join();
    }
    EXPECT(count == 300);

    distlock::mutex other{redis, "guards:other"};
    {
        std::unique_lock<distlock::mutex> one{shared, std::defer_lock};
        std::unique_lock<distlock::mutex> two{other, std::defer_lock};
        std::lock(one, two);
        EXPECT(shared.owns_lock() && other.remaining() > seconds{20});
        elsewhere([&] { EXPECT(!shared.owns_lock() && shared.remaining() == seconds{0}); });
    }
    EXPECT(!shared.owns_lock() && eventually([] { return ask("EXISTS guards guards:other") == 0; }));
}

void waits_end_in_time(distlock::server& redis) {
    distlock::mutex mine{redis, "waits"};
    distlock::mutex yours{redis, "waits"};
    mine.lock();
    const auto begun = steady_clock::now();
    EXPECT(!yours.try_lock());
    EXPECT(!yours.try_lock_for(milliseconds{100}));
    EXPECT(!yours.try_lock_until(std::chrono::system_clock::now() + milliseconds{100}));
    EXPECT(steady_clock::now() - begun >= milliseconds{199});
    EXPECT(!yours.try_lock_for(milliseconds{-1}) && !yours.try_lock_until(steady_clock::time_point::min()));
    elsewhere([&] { EXPECT(!mine.try_lock() && !mine.try_lock_for(milliseconds{10})); });
    mine.unlock();
    EXPECT(mine.try_lock_for(std::chrono::hours::max()));
    mine.unlock();
    EXPECT(mine.try_lock_until(steady_clock::time_point::max()));

    std::thread waiter{[&] {
        EXPECT(yours.try_lock_for(seconds{20}));
        yours.unlock();
    }};
    mine.unlock();
    waiter.join();
}

void setnx_by_hand_is_kept_out(distlock::server& redis) {
    distlock::mutex ours{redis, "setnx"};
    ours.lock();
    EXPECT(ask("SETNX setnx 1") == 0);
    ours.unlock();
    EXPECT(eventually([] { return ask("SETNX setnx 1") == 1; }));
    EXPECT(!ours.try_lock());
    ask("DEL setnx");
    const guard again{ours};
}

void waiting_can_be_cancelled(const std::string& url) {
    distlock::server redis{url};
    distlock::mutex mine{redis, "ended"};
    distlock::mutex yours{redis, "ended"};
    const guard held{mine};
    std::atomic<int> cancelled{0};
    std::vector<std::thread> waiters;
    for (auto* const which : {&mine, &yours}) {
        waiters.emplace_back([&cancelled, which] {
            expect_failure(__LINE__, distlock::errc::cancelled, {"\"ended\""}, [which] { which->lock(); });
            ++cancelled;
        });
    }
    EXPECT(cancelled == 0);
    redis.cancel_waits();
    for (auto& each : waiters) {
        each.join();
    }
    expect_failure(__LINE__, distlock::errc::cancelled, {}, [&] { return yours.try_lock_for(seconds{20}); });
    expect_failure(__LINE__, distlock::errc::cancelled, {}, [&] { return distlock::mutex{redis, "free"}.try_lock(); });
    EXPECT(mine.owns_lock());
}

void a_cancelled_thread_goes_on_until_it_has_it(distlock::server& redis) {
    distlock::mutex mine{redis, "thread"};
    distlock::mutex yours{redis, "thread"};
    std::atomic<bool> entered{false};
    std::atomic<bool> granted{false};
    std::unique_lock<distlock::mutex> held{mine};
    std::thread waiter{[&] {
        entered = true;
        const guard now{yours};
        granted = true;
    }};
    EXPECT(eventually([&] { return entered.load(); }));
    EXPECT(::pthread_cancel(waiter.native_handle()) == 0);
    EXPECT(!granted);
    held.unlock();
    waiter.join();
    EXPECT(granted && mine.try_lock());
}

void is_renewed_past_its_ttl(distlock::server& redis) {
    distlock::mutex_options how;
    how.ttl = seconds{1};
    how.owner = "web-3";
    distlock::mutex renewed{redis, "renewed", how};
    const guard mine{renewed};
    EXPECT(ask("PTTL renewed") <= 1000);
    const auto end = steady_clock::now() + milliseconds{1500};
    EXPECT(eventually([&] { return !renewed.owns_lock() || steady_clock::now() > end; }));
    EXPECT(renewed.owns_lock() && ask("PTTL renewed") > 0);
    EXPECT(ask("EVAL return(string.find(redis.call('get',KEYS[1]),'web-3',1,true)) 1 renewed") > 0);
}

void is_not_renewed_past_max_hold(distlock::server& redis) {
    distlock::mutex_options how;
    how.ttl = how.max_hold = seconds{1};
    distlock::mutex hangs{redis, "hangs", how};
    hangs.lock();
    EXPECT(eventually([] { return ask("EXISTS hangs") == 0; }));
    hangs.unlock();
}

void a_loss_is_told_and_numbers_grow(distlock::server& redis) {
    std::atomic<int> losses{0};
    distlock::mutex_options how;
    how.fenced = true;
    how.on_loss = [&losses](distlock::loss_reason why) {
        EXPECT(why != distlock::loss_reason::none);
        ++losses;
        throw std::runtime_error{"which stays here"};
    };
    distlock::mutex fenced{redis, "fenced", how};
    fenced.lock();
    const auto first = fenced.fence();
    EXPECT(first > 0);
    elsewhere([&] { expect_failure(__LINE__, distlock::errc::not_held, {"\"fenced\""}, [&] { fenced.fence(); }); });
    ask("DEL fenced");
    EXPECT(eventually([&] { return losses == 1; }));
    EXPECT(!fenced.owns_lock());
    expect_failure(__LINE__, distlock::errc::not_held, {"\"fenced\""}, [&] { fenced.fence(); });
    fenced.unlock();
    const guard again{fenced};
    EXPECT(fenced.fence() > first && losses == 1);
}

/// Runs `work` in a forked child. Returns the child's wait status, which is 0 if no check has failed.
template <class Work>
int in_a_child(Work work) {
    const auto child = ::fork();
    if (child == 0) {
        failures = 0;
        try {
            work();
        } catch (const std::exception& error) {
            expect(false, error.what(), __LINE__);
        }
        ::_exit(failures == 0 ? 0 : 1);
    }
    int status = -1;
    EXPECT(child > 0 && ::waitpid(child, &status, 0) == child);
    return status;
}

void a_loss_can_end_the_mutex(const std::string& url) {
    const int status = in_a_child([&] {
        static const distlock::server redis{url};
        static std::atomic<distlock::mutex*> its{nullptr};
        static std::atomic<bool> ended{false};
        distlock::mutex_options how;
        how.ttl = seconds{1};
        const std::string part_of_the_function(100, 'x');
        how.on_loss = [part_of_the_function](distlock::loss_reason) {
            delete its.load();
            ended = part_of_the_function.size() == 100;
        };
        its = new distlock::mutex{redis, "ends", how};
        its.load()->lock();
        ask("DEL ends");
        EXPECT(eventually([] { return ended && ask("EXISTS ends") == 0; }));
    });
    EXPECT(status == 0);
}

void a_slow_on_loss_delays_no_renewal(distlock::server& redis) {
    std::atomic<bool> is_stuck{false};
    distlock::mutex_options how;
    how.ttl = seconds{2};
    distlock::mutex other{redis, "slow:other", how};
    how.on_loss = [&is_stuck](distlock::loss_reason) {
        is_stuck = true;
        eventually([&] { return !is_stuck; });
    };
    distlock::mutex slow{redis, "slow", how};
    const guard one{other};
    const guard two{slow};
    ask("DEL slow");
    EXPECT(eventually([&] { return is_stuck.load(); }));
    const auto end = steady_clock::now() + how.ttl;
    EXPECT(eventually([&] { return !other.owns_lock() || steady_clock::now() > end; }));
    EXPECT(other.owns_lock());
    is_stuck = false;
}

void a_loss_can_end_the_program(const std::string& url) {
    const int status = in_a_child([&] {
        static const distlock::server redis{url};
        distlock::mutex_options how;
        how.ttl = seconds{1};
        how.on_loss = [](distlock::loss_reason) { std::exit(3); };
        static distlock::mutex global{redis, "fatal", how};
        global.lock();
        ask("DEL fatal");
        EXPECT(eventually([] { return false; }));
    });
    EXPECT(WIFEXITED(status) && WEXITSTATUS(status) == 3);
}

void errors_say_what_to_do(distlock::server& redis, const std::string& url) {
    const auto bad = distlock::errc::invalid_argument;
    expect_failure(__LINE__, bad, {"redis://"}, [] { distlock::server{"http://:secret@host"}; });
    expect_failure(__LINE__, bad, {"%00"}, [&] { distlock::server{url + '\0' + "?db=3"}; });
    expect_failure(__LINE__, bad, {"key is empty"}, [&] { distlock::mutex{redis, ""}; });
    distlock::mutex_options short_lived;
    short_lived.ttl = milliseconds{5};
    expect_failure(__LINE__, bad, {"\"errors\"", "ttl"}, [&] { distlock::mutex{redis, "errors", short_lived}; });

    distlock::mutex plain{redis, "errors"};
    plain.lock();
    expect_failure(__LINE__, std::errc::resource_deadlock_would_occur, {"\"errors\"", "already owns"},
                   [&] { plain.lock(); });
    expect_failure(__LINE__, bad, {"\"errors\"", "fenced"}, [&] { plain.fence(); });
    plain.unlock();

    ask("LPUSH list 1");
    distlock::mutex list{redis, "list"};
    expect_failure(__LINE__, distlock::errc::refused, {"\"list\" at unix:", "WRONGTYPE"}, [&] { list.lock(); });
    ask("DEL list");

    const distlock::server gone{url + ".gone"};
    distlock::mutex nobody{gone, "errors"};
    expect_failure(__LINE__, distlock::errc::unreachable, {"\"errors\" at unix:", ".gone"},
                   [&] { return nobody.try_lock(); });
}

void what_goes_first_lets_nobody_in(distlock::server& redis, const std::string& url) {
    std::unique_ptr<distlock::server> from{new distlock::server{url}};
    std::unique_ptr<distlock::mutex> mine{new distlock::mutex{*from, "orphan"}};
    from.reset();
    mine->lock();
    EXPECT(mine->owns_lock());
    mine.reset(); // destroyed by the owner
    EXPECT(ask("EXISTS orphan") == 0);

    mine.reset(new distlock::mutex{redis, "orphan"});
    elsewhere([&] { mine->lock(); });
    mine.reset(); // destroyed while another thread may still rely on the lock, so the key stays
    distlock::mutex yours{redis, "orphan"};
    EXPECT(!yours.try_lock());
    ask("DEL orphan");
}

void a_forked_child_goes_on(distlock::server& redis) {
    distlock::mutex_options how;
    how.ttl = seconds{2};
    distlock::mutex shared{redis, "forked", how};
    distlock::mutex free{redis, "forked:free", how};
    std::atomic<bool> done{false};
    std::atomic<bool> holds{false};
    std::thread owner{[&] {
        const guard mine{shared};
        holds = true;
        EXPECT(eventually([&] { return done.load(); }));
        EXPECT(shared.owns_lock());
    }};
    EXPECT(eventually([&] { return holds.load(); }));
    const guard mine{free};
    EXPECT(in_a_child([&] {
               EXPECT(!free.owns_lock());
               free.unlock();
               shared.unlock();
               EXPECT(!free.try_lock() && !shared.try_lock());
               distlock::mutex own{redis, "forked:own", how};
               const guard now{own};
               const auto end = steady_clock::now() + seconds{3};
               EXPECT(eventually([&] { return !own.owns_lock() || steady_clock::now() > end; }));
               EXPECT(own.owns_lock()); // the child's own thread has renewed it
           }) == 0);
    EXPECT(free.owns_lock());
    done = true;
    owner.join();
    EXPECT(in_a_child([&] { const guard now{shared}; }) == 0);
}

/// That is also when they wait for the last releases.
void a_forked_child_closes_its_connections(const std::string& url) {
    const auto lowest_free_descriptor = [] {
        const int found = ::dup(STDERR_FILENO);
        ::close(found);
        return found;
    };
    std::unique_ptr<distlock::server> redis{new distlock::server{url}};
    std::unique_ptr<distlock::mutex> inherited{new distlock::mutex{*redis, "forked:ends"}};
    for (const bool server_goes_first : {false, true}) {
        EXPECT(in_a_child([&] {
                   const int before = lowest_free_descriptor();
                   if (server_goes_first) {
                       redis.reset();
                   }
                   inherited->lock();
                   EXPECT(lowest_free_descriptor() != before);
                   inherited.reset();
                   redis.reset();
                   EXPECT(lowest_free_descriptor() == before);
               }) == 0);
    }
}

} // namespace
// NOLINTEND(modernize-*, readability-container-contains)

/// In a forked child, all that the parent's threads own looks like a leak.
// NOLINTNEXTLINE(bugprone-reserved-identifier,readability-identifier-naming): the sanitizer's name
extern "C" int __lsan_is_turned_off() { return ::getpid() != first_process ? 1 : 0; }

int main(int count, char** arguments) try {
    socket_path = arguments[count - 1];
    const auto url = "unix://" + socket_path;
    distlock::server redis{url};
    guards_keep_all_threads_apart(redis);
    waits_end_in_time(redis);
    setnx_by_hand_is_kept_out(redis);
    waiting_can_be_cancelled(url);
    a_cancelled_thread_goes_on_until_it_has_it(redis);
    is_renewed_past_its_ttl(redis);
    is_not_renewed_past_max_hold(redis);
    a_loss_is_told_and_numbers_grow(redis);
    a_loss_can_end_the_mutex(url);
    a_slow_on_loss_delays_no_renewal(redis);
    a_loss_can_end_the_program(url);
    errors_say_what_to_do(redis, url);
    what_goes_first_lets_nobody_in(redis, url);
    a_forked_child_goes_on(redis);
    a_forked_child_closes_its_connections(url);
    std::printf("C++%ld: %d failures\n", __cplusplus / 100 % 100, failures.load());
    return failures == 0 ? 0 : 1;
} catch (const std::exception& error) {
    std::fprintf(stderr, "%s\n", error.what());
    return 1;
}
