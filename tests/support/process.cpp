// SPDX-License-Identifier: MIT
#include "support/process.hpp"

#include "support/eventually.hpp"

#include <fcntl.h>
#include <sys/prctl.h>
#include <sys/wait.h>
#include <unistd.h>

#include <cerrno>
#include <csignal>
#include <cstdlib>
#include <sstream>
#include <stdexcept>
#include <system_error>
#include <utility>

namespace distlock::test {
namespace {

std::vector<char*> pointers(std::vector<std::string>& texts) {
    std::vector<char*> out;
    for (auto& each : texts) {
        out.push_back(each.data());
    }
    out.push_back(nullptr);
    return out;
}

std::vector<std::string> environment_with(const std::map<std::string, std::string>& more) {
    std::vector<std::string> out;
    for (char* const* each = environ; *each != nullptr; ++each) {
        const std::string text = *each;
        if (!more.contains(text.substr(0, text.find('=')))) {
            out.push_back(text);
        }
    }
    for (const auto& [name, value] : more) {
        out.push_back(std::string{name}.append("=").append(value));
    }
    return out;
}

} // namespace

process::process(pid_t forked) noexcept
    : pid_{forked}
    , maker_{::getpid()} {}

process::process(const std::vector<std::string>& argv, const std::filesystem::path& output,
                 const std::map<std::string, std::string>& more_environment)
    : maker_{::getpid()} {
    const auto program = find(argv.at(0));
    if (program.empty()) {
        throw std::system_error{ENOENT, std::generic_category(), argv[0]};
    }
    // Everything that needs memory happens before the fork, because other threads may hold malloc's lock.
    auto arguments = argv;
    auto environment = environment_with(more_environment);
    const auto arguments_for_exec = pointers(arguments);
    const auto environment_for_exec = pointers(environment);
    const bool tie = ::gettid() == maker_;
    pid_ = ::fork();
    if (pid_ < 0) {
        throw std::system_error{errno, std::generic_category(), "fork"};
    }
    if (pid_ > 0) {
        return;
    }
    if (tie) {
        ::prctl(PR_SET_PDEATHSIG, SIGKILL);
        if (::getppid() != maker_) {
            ::_exit(127);
        }
    }
    sigset_t none;
    ::sigemptyset(&none);
    ::sigprocmask(SIG_SETMASK, &none, nullptr);
    const int in = ::open("/dev/null", O_RDONLY);
    const int out = ::open(output.c_str(), O_WRONLY | O_CREAT | O_APPEND, 0600);
    ::dup2(in, STDIN_FILENO);
    ::dup2(out, STDOUT_FILENO);
    ::dup2(out, STDERR_FILENO);
    // If the new program kept a client's socket open, the other side would never see it closed.
    ::close_range(STDERR_FILENO + 1, ~0U, 0);
    ::execve(program.c_str(), arguments_for_exec.data(), environment_for_exec.data());
    ::_exit(127);
}

process::process(process&& other) noexcept
    : pid_{std::exchange(other.pid_, 0)}
    , maker_{other.maker_} {}

process& process::operator=(process&& other) noexcept {
    if (this != &other) {
        kill9();
        pid_ = std::exchange(other.pid_, 0);
        maker_ = other.maker_;
    }
    return *this;
}

process::~process() { kill9(); }

bool process::is_running() {
    wait(std::chrono::milliseconds{0});
    return pid_ != 0;
}

void process::signal(int number) const {
    // In a forked child, the process belongs to the parent.
    if (pid_ > 0 && ::getpid() == maker_) {
        ::kill(pid_, number);
    }
}

void process::suspend() {
    // Without a sleep, because tests call this on an event loop, where they look for calls that block.
    for (const auto end = std::chrono::steady_clock::now() + patience; std::chrono::steady_clock::now() < end;) {
        // Sent again each time, because Linux loses a stop that another thread takes during execve(). The thread
        // sanitizer starts such a thread in each child.
        signal(SIGSTOP);
        siginfo_t info{};
        // WNOWAIT: if the process has ended instead of stopping, its status is left for wait().
        if (::waitid(P_PID, static_cast<id_t>(pid_), &info, WSTOPPED | WEXITED | WNOWAIT | WNOHANG) < 0 ||
            info.si_pid != 0) {
            return;
        }
    }
    throw std::runtime_error{"process " + std::to_string(pid_) + " does not stop"};
}

void process::resume() { signal(SIGCONT); }

void process::kill9() {
    signal(SIGKILL);
    if (pid_ > 0 && ::getpid() == maker_) {
        while (::waitpid(pid_, nullptr, 0) < 0 && errno == EINTR) {
        }
    }
    pid_ = 0;
}

std::optional<int> process::wait(std::chrono::milliseconds limit) {
    int status = 0;
    if (pid_ == 0 || !eventually([&] { return ::waitpid(pid_, &status, WNOHANG) == pid_; }, limit)) {
        return std::nullopt;
    }
    pid_ = 0;
    return status;
}

std::filesystem::path process::find(const std::string& program) {
    const auto runs = [](const std::filesystem::path& path) { return ::access(path.c_str(), X_OK) == 0; };
    if (program.contains('/')) {
        return runs(program) ? std::filesystem::path{program} : std::filesystem::path{};
    }
    const char* path = std::getenv("PATH");
    std::istringstream folders{path == nullptr ? "/usr/bin:/bin" : path};
    for (std::string folder; std::getline(folders, folder, ':');) {
        if (const auto candidate = std::filesystem::path{folder} / program; !folder.empty() && runs(candidate)) {
            return candidate;
        }
    }
    return {};
}

} // namespace distlock::test
