// SPDX-License-Identifier: MIT
#pragma once

#include <sys/types.h>

#include <chrono>
#include <filesystem>
#include <map>
#include <optional>
#include <string>
#include <vector>

namespace distlock::test {

/// A program that this process has started. Signals go to that process only, and it ends with this object. It also ends
/// with this process, if it was started from the main thread (the kernel ties it to the thread).
class process {
public:
    process() = default;
    /// `argv[0]` is looked up in PATH. Output goes to the file `output`. Throws std::system_error if the program cannot
    /// be run at all.
    process(const std::vector<std::string>& argv, const std::filesystem::path& output,
            const std::map<std::string, std::string>& more_environment = {});
    process(process&& other) noexcept;
    process& operator=(process&& other) noexcept;
    ~process();

    /// 0 if there is no process.
    pid_t pid() const noexcept { return pid_; }
    bool is_running();
    void signal(int number) const;
    /// Suspends the process, and returns when it has stopped. Throws std::runtime_error if it does not stop.
    void suspend();
    void resume();
    /// Kills the process, and waits for its end.
    void kill9();
    /// Waits for the end of the process. Returns its status as waitpid(2) does, or nullopt after `limit`.
    std::optional<int> wait(std::chrono::milliseconds limit);

    /// Returns the path of an executable program, which is searched in PATH if its name has no slash. Empty if there is
    /// none.
    static std::filesystem::path find(const std::string& program);

private:
    friend class child_process;
    explicit process(pid_t forked) noexcept;

    pid_t pid_ = 0;
    pid_t maker_ = 0;
};

} // namespace distlock::test
