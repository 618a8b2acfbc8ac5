// SPDX-License-Identifier: MIT
#include "options.hpp"

#include "../duration_option.hpp"
#include "exit_code.hpp"

#include <CLI/CLI.hpp>

#include <algorithm>
#include <cstdint>
#include <cstdlib>
#include <iostream>
#include <memory>
#include <string_view>

namespace with_lock {
namespace {

using namespace std::chrono_literals;

class usage : public CLI::Formatter {
    std::string make_usage(const CLI::App*, std::string) const override {
        return "Usage: with_lock [OPTION]... KEY -- COMMAND [ARGUMENT]...\n"
               "       with_lock [--url URL] --inspect KEY\n";
    }
};

constexpr const char* description =
    R"(Runs a command on one machine at a time: flock(1) for machines that share a Redis server.
The lock is renewed for as long as the command runs, and released at its end.)";

constexpr const char* footer = R"(Durations have a unit: 500ms, 10s, 2min, 1h.

Limit the wait with --wait, not with timeout(1): in a long line of waiters that are ended from outside,
each may get its turn just too late.

The command finds the lock's key in DISTLOCK_KEY, and in DISTLOCK_FENCE a number that is greater than
that of every earlier owner: storage that refuses smaller numbers is safe from late writes. (There is
none with --shared, or with any --permits.)

The command is not left running without the lock. If the lock cannot be renewed, the command and all that it
has started get TERM before the lease is over (when a quarter of the ttl is left, 10 s at most), and KILL
after half of that time. The same happens when with_lock is killed, when it stays suspended (Ctrl-Z)
for so long, and within about a third of the ttl when somebody deletes the lock. (Where /proc hides a
process, its children may get only KILL, and late if the machine has thousands of processes.)
A server that restarts without its data has deleted the lock: two commands can overlap for that long.
A command that stops only itself keeps the lock and the terminal, until with_lock gets TERM or HUP.
Ctrl-C and Ctrl-Z work too, unless the command has taken the terminal over, as a shell does.
Ctrl-Z does not suspend a command that is just being started, nor one that has a process group of its
own, as under timeout(1). A suspended with_lock does not notice a deleted lock, so such a command runs
on for up to the ttl.
A suspended with_lock wakes up when its command is over, releases the lock and exits.
What the command leaves running in the background is left alone, and has no lock; but if a signal has
ended the command, or with_lock has got TERM, that is ended too: by TERM, and by KILL after an eighth
of the ttl (5 s at most). To give a program more time, start it directly or with the shell's exec.
with_lock runs as two processes: if both get KILL or STOP, nobody is left to end what the command has
started, and the lock stays taken until its ttl is over. "timeout -k" and "kill -9 %1" do that, because
they signal the whole process group: write "timeout --foreground -k".
If the first gets KILL, the second ends the command, if that still runs, and releases the lock. The
caller does not wait for that, so a lock around this one may be released before the command has ended.
(If the command is an interactive shell, the calling shell may lose its terminal then, and exit.)
KILL or Ctrl-Z while the grant is on its way leaves the lock taken until its ttl is over. So may KILL
while the server or the name service is away for over 5 s, because the second process has to connect first.
If the second gets KILL while the command runs, the first kills all its children, also those that it
has inherited by "exec with_lock". with_lock cannot end another user's processes: write
"sudo --preserve-env=DISTLOCK_URL with_lock", not "with_lock KEY -- sudo".
Send TERM to the first process: the second, which is the command's parent, ignores it.

If the server stops answering while with_lock waits, it tries to undo its last attempt before it
exits: for up to 12 s, or 27 s with TLS. Only a second Ctrl-C ends that. It repeats a release for
5 s, whatever signals it gets; if the server hangs, the last two tries each take up to 10 s more.
Ctrl-C during the release does not change the exit status. Both the undo and the release get through
if the server is back within 5 s, and neither is repeated for longer than the ttl. After a longer
outage the lock may stay taken until its ttl is over.

Exit status: the command's own, or
  1      another owner has kept the lock (-E changes it); with --inspect: the lock is free
  124    the lock was lost, so the command was ended or not run
  125    with_lock itself failed: bad usage, no answer from the server, ...
  126    the command cannot be run
  127    the command was not found
  128+n  the command was ended by signal n
If only the release shows that the lock was lost, with_lock warns, and the status is the command's own.
It cannot tell if the first try of that release gets no answer.

Examples:
  with_lock --wait 0 -E 0 --min-hold 20s nightly-report -- /usr/local/bin/report
  with_lock --wait 10min deploy -- ./deploy.sh production
  with_lock --permits 4 gpu -- ./train.sh)";

/// CLI11 would read 010 as an octal number.
std::string without_leading_zeros(std::string number) {
    while (number.size() > 1 && number[0] == '0' && number[1] != 'x' && number[1] != 'X') {
        number.erase(0, 1);
    }
    return number;
}

command_line refuse(const std::string& why) {
    std::cerr << "with_lock: " << why << "\nRun with --help for more information.\n";
    return {std::nullopt, exit_code::trouble};
}

} // namespace

command_line parse(int argc, char** argv) {
    // CLI11 sees nothing of the command: it would take some arguments for its own syntax.
    char** const end = argv + argc;
    char** const dashes = std::find(argv, end, std::string_view{"--"});

    options chosen;
    CLI::App app{description, "with_lock"};
    app.formatter(std::make_shared<usage>());
    app.footer(footer);
    app.set_version_flag("--version", "with_lock " WITH_LOCK_VERSION);
    app.add_option("KEY", chosen.key,
                   "The name of the lock. It cannot begin with a dash, and may\nhave a } only if it has a hash tag, as "
                   "in a{b}c")
        ->required();
    auto* const url =
        app.add_option(
               "--url", chosen.url,
               "The server: redis://user:password@host:port/db, rediss:// for\nTLS, or unix:///path?db=n. "
               "Everybody can read a command line:\npasswords belong in the environment (redis://127.0.0.1:6379).\n"
               "Sentinel and Redis Cluster are not supported")
            ->envname("DISTLOCK_URL")
            ->type_name("URL");
    auto* const authorities =
        app.add_option("--tls-ca", chosen.tls_ca,
                       "For rediss://: the authorities to trust instead of the\nsystem's, in PEM format")
            ->envname("DISTLOCK_TLS_CA")
            ->type_name("FILE");
    app.add_option("--tls-cert", chosen.tls_certificate,
                   "For rediss://: a certificate to show to the server, in PEM format")
        ->envname("DISTLOCK_TLS_CERT")
        ->type_name("FILE");
    app.add_option("--tls-key", chosen.tls_key, "Its private key, not encrypted, unless that is in the same file")
        ->envname("DISTLOCK_TLS_KEY")
        ->type_name("FILE");
    app.add_option("--tls-name", chosen.tls_name,
                   "For rediss://: the name that the server's certificate must\nhave, if it is not the host of the URL")
        ->envname("DISTLOCK_TLS_NAME")
        ->type_name("NAME");
    auto* const wait = duration_option::add(
        app, "-w,--wait", chosen.wait, 0ms, 24h * 365,
        "How long to wait for the lock, or for a server that is down;\n0: do not wait. The default is to wait for "
        "ever for the lock,\nand 10 s for a server. A server that hangs may take 25 s more,\nor about a minute with "
        "TLS. The command may still start then");
    app.add_flag_callback("-n,--nonblock", [&] { chosen.wait = 0ms; }, "The same as --wait 0")->excludes(wait);
    app.add_option("-E,--conflict-exit-code", chosen.conflict_exit_code,
                   "The exit code when another owner has kept the lock (1)")
        ->transform(without_leading_zeros)
        ->check(CLI::Range(0, 255).description(""))
        ->type_name("N");
    duration_option::add(app, "--ttl", chosen.ttl, 1s, 24h,
                         "How long the lock stays taken when this machine dies (30s).\nBelow 5s, one lost connection "
                         "or a far server can end the command");
    duration_option::add(
        app, "--min-hold", chosen.min_hold, 0ms, 24h,
        "How long the lock stays taken at least, up to the ttl: so that a\nshort cron job does not run "
        "again on a machine whose clock is late.\nIt does not count if the command could not be started");
    app.add_flag("--fair")->description(
        "Does nothing: commands that wait are served in order anyway.\nNow and then a newcomer may get in before them");
    auto* const shared = app.add_flag(
        "-s,--shared", chosen.shared,
        "Run beside other commands with --shared or with --permits 2 or more,\nbut never beside any other");
    app.add_option("--permits", chosen.permits, "Run while fewer than N commands hold the lock")
        ->transform(without_leading_zeros)
        ->check(CLI::Range(std::int64_t{1}, std::int64_t{1'000'000'000}).description(""))
        ->type_name("N")
        ->excludes(shared);
    app.add_flag("--inspect", chosen.inspect, "Run nothing, say who holds the lock. Of several holders it\nnames one");
    try {
        app.parse(static_cast<int>(dashes - argv), argv);
    } catch (const CLI::Success& help) {
        return {std::nullopt, app.exit(help)};
    } catch (const CLI::ExtrasError&) { // its own message lists them backwards
        std::string words;
        for (const auto& each : app.remaining()) {
            words += ' ' + each;
        }
        return refuse("not expected:" + words + ". The command comes after KEY and --");
    } catch (const CLI::ParseError& bad) {
        return refuse(bad.what());
    }

    // Newer versions of CLI11 read [[aabb]] as [ab] (Option::_add_result), so two builds would lock different keys.
    char** const escaped = std::find_if(argv + 1, dashes, [](std::string_view each) { return each.starts_with("[["); });
    if (escaped != dashes && std::find(argv, dashes, chosen.key) == dashes) {
        chosen.key = *escaped;
    }
    // With the default server instead, each machine would have a lock of its own. CLI11 ignores an empty variable.
    if (url->empty() && std::getenv("DISTLOCK_URL") != nullptr) { // NOLINT(concurrency-mt-unsafe): there is one thread
        return refuse("DISTLOCK_URL is empty: set it to the server's URL");
    }
    const auto scheme = chosen.url.substr(0, chosen.url.find("://"));
    if (scheme.ends_with("+sentinel") || scheme.ends_with("+cluster")) { // as a distlock::server takes them
        return refuse("Sentinel and Redis Cluster are not supported: name one server, as in redis://host:port");
    }
    // NOLINTNEXTLINE(concurrency-mt-unsafe): as above
    if (chosen.tls_ca.empty() && (authorities->count() > 0 || std::getenv("DISTLOCK_TLS_CA") != nullptr)) {
        return refuse(
            "--tls-ca (DISTLOCK_TLS_CA) is empty: name a file, or leave it out to trust the system's authorities");
    }
    if (chosen.min_hold > chosen.ttl && !chosen.inspect) {
        return refuse("--min-hold is longer than the ttl: add --ttl " + duration_option::write(chosen.min_hold));
    }
    chosen.command.assign(dashes == end ? end : dashes + 1, end);
    if (chosen.inspect != chosen.command.empty()) {
        return refuse(chosen.inspect ? "--inspect runs no command" : "no command: it comes last, after KEY and --");
    }
    return {std::move(chosen), 0};
}

} // namespace with_lock
