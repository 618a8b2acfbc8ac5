// SPDX-License-Identifier: MIT
#include "options.hpp"

#include "../duration_option.hpp"
#include "complain.hpp"
#include "exit_code.hpp"

#include <CLI/CLI.hpp>

#include <algorithm>
#include <cstdint>
#include <cstdlib>
#include <memory>
#include <string_view>

namespace with_lock {
namespace {

using namespace std::chrono_literals;

class usage : public CLI::Formatter {
    std::string make_usage(const CLI::App*, std::string) const override {
        return "Usage: with_lock [OPTION]... KEY -- COMMAND [ARGUMENT]...\n"
               "       with_lock [--url URL] [--json] --list PATTERN\n"
               "       with_lock [--url URL] [--json] --inspect KEY\n"
               "       with_lock [--url URL] [--json] --force-release KEY [--token TOKEN]\n";
    }
};

constexpr const char* description =
    R"(Runs a command on one machine at a time: flock(1) for machines that share a Redis server.
The lock is renewed for as long as the command runs, and released at its end.)";

constexpr const char* footer = R"(Durations are seconds, or have a unit: 5, 0.5, 500ms, 10s, 2min, 1h.

The command finds the lock's key in DISTLOCK_KEY, and in DISTLOCK_FENCE a number that is greater than
that of every earlier owner: storage that refuses smaller numbers is safe from late writes. (There is
none with --shared, or with any --permits.)

The command is not left running without the lock. If the lock cannot be renewed, the command and all
that it has started get TERM before the lease is over (when a quarter of the ttl is left, 10 s at
most), and KILL after half of that time. The same happens when with_lock is killed, when it stays
suspended (Ctrl-Z) for so long, and within about 2 s when the server loses the lock.

Signals that would end with_lock are passed on to the command. What the command leaves running in the
background is left alone, and has no lock. But if a signal has ended the command, or with_lock has got
TERM, that is ended too: by TERM, and by KILL after an eighth of the ttl (5 s at most). To give a
program more time, start it directly or with the shell's exec.

with_lock runs as two processes; send signals to the first. If one gets KILL, the other ends the
command and releases the lock. If both get KILL or STOP, nobody ends what the command has started, and
the lock stays taken until its ttl is over. "timeout -k" and "kill -9 %1" do that: write
"timeout --foreground -k". with_lock cannot end another user's processes: write
"sudo --preserve-env=DISTLOCK_URL with_lock", not "with_lock KEY -- sudo".

If the server is away when with_lock ends, it tries for 10 s to release the lock, whatever signals it
gets, and then warns. If it has not got the lock yet, a second Ctrl-C ends that.

Exit status: the command's own, or
  1      another owner has kept the lock (-E changes it)
  124    the lock was lost, so the command was ended or not run
  125    with_lock itself failed: bad usage, no answer from the server, ...
  126    the command cannot be run
  127    the command was not found
  128+n  the command was ended by signal n
If only the release shows that the lock was lost, with_lock warns, and the status is the command's own.

Exit status of --list, --inspect and --force-release:
  0      a lock is taken; with --force-release: its holder was freed
  1      the lock is free, or none matches
  2      nothing was freed, because the lock has changed hands
  3      nothing was freed, because that needs --token, or only --min-hold keeps the lock
  125    with_lock itself failed

They show a time since the holder or waiter asked for the lock, by its own clock. In keys and labels,
what cannot be printed is shown as \u{1b}, and invalid UTF-8 as \x{ff} (in JSON: U+FFFD).

With --json, a lock is an object with key, state (held, released or free), lease_ms, fence, holders
and waiters. Each of those has owner, token, since (Unix time) and lease_ms. A number that does not
apply is null. --list prints an array of locks. --force-release prints the lock as it was, with an
outcome: freed, free, changed or refused.

Examples:
  with_lock --wait 0 -E 0 --min-hold 20s nightly-report -- /usr/local/bin/report
  with_lock --wait 10min deploy -- ./deploy.sh production
  with_lock --permits 4 gpu -- ./train.sh
  with_lock --list 'orders:*'
  with_lock --force-release orders:42)";

/// CLI11 would read 010 as an octal number.
std::string without_leading_zeros(std::string number) {
    while (number.size() > 1 && number[0] == '0' && number[1] != 'x' && number[1] != 'X') {
        number.erase(0, 1);
    }
    return number;
}

command_line refuse(const std::string& why) {
    complain(why + "\nRun with --help for more information.");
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
    auto* const url = app.add_option("--url", chosen.url,
                                     "The server (redis://127.0.0.1:6379): redis://user:password@host:port/db,\n"
                                     "unix:///path?db=n, redis+sentinel://host:port,host:port/master,\n"
                                     "redis+cluster://host:port,host:port, or rediss for TLS. Everybody\n"
                                     "can read a command line: passwords belong in the environment")
                          ->envname("DISTLOCK_URL")
                          ->type_name("URL");
    auto* const authorities =
        app.add_option("--tls-ca", chosen.tls_ca,
                       "Use TLS, and trust these authorities instead of the\nsystem's, in PEM format")
            ->envname("DISTLOCK_TLS_CA")
            ->type_name("FILE");
    app.add_option("--tls-cert", chosen.tls_certificate,
                   "Use TLS, and show this certificate to the server, in PEM format")
        ->envname("DISTLOCK_TLS_CERT")
        ->type_name("FILE");
    app.add_option("--tls-key", chosen.tls_key, "Its private key, not encrypted, unless that is in the same file")
        ->envname("DISTLOCK_TLS_KEY")
        ->type_name("FILE");
    app.add_option("--tls-name", chosen.tls_name,
                   "Use TLS, and expect this name in the server's certificate\ninstead of the host of the URL")
        ->envname("DISTLOCK_TLS_NAME")
        ->type_name("NAME");
    auto* const wait =
        duration_option::add(app, "-w,--wait", chosen.wait, 0ms, 24h * 365,
                             "How long to wait for the lock, or for a server that is down;\n0: do not "
                             "wait. The default is for ever, through "
                             "any outage,\nbut 10 s for a server that has never answered (60 s with\nsentinels "
                             "or a cluster). One that hangs or is not ready\nat the start gets 10 s in any case");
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
        "How long the lock stays taken at least, so that a\nshort cron job does not run "
        "again on a machine whose clock is late.\nIt does not count if the command could not be started");
    auto* const shared = app.add_flag(
        "-s,--shared", chosen.shared,
        "Run beside other commands with --shared or with --permits 2 or more,\nbut never beside any other");
    app.add_option("--permits", chosen.permits, "Run while fewer than N commands hold the lock")
        ->transform(without_leading_zeros)
        ->check(CLI::Range(std::int64_t{1}, std::int64_t{1'000'000'000}).description(""))
        ->type_name("N")
        ->excludes(shared);
    auto* const lists = app.add_flag(
        "--list", chosen.list,
        "Run nothing, show the locks that are taken and whose keys\nmatch KEY, a pattern such as 'orders:*'");
    auto* const inspects =
        app.add_flag("--inspect", chosen.inspect,
                     "Run nothing, show all holders and waiters of the lock,\nand its fencing number")
            ->excludes(lists);
    auto* const forces = app.add_flag("--force-release", chosen.force_release,
                                      "Show the same, and free the holder that is shown, never a\nlater one. It may go "
                                      "on working: end it first if you can")
                             ->excludes(lists, inspects);
    auto* const token = app.add_option("--token", chosen.token,
                                       "Free only this holder, as --inspect has shown it. Needed\nfor one of several, "
                                       "and for a key that never expires or\nhas no label of distlock")
                            ->needs(forces)
                            ->type_name("TOKEN");
    app.add_flag("--json", chosen.json, "Print JSON for --list, --inspect and --force-release");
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
    char* const* const escaped =
        std::find_if(argv + 1, dashes, [](std::string_view each) { return each.starts_with("[["); });
    if (escaped != dashes && std::find(argv, dashes, chosen.key) == dashes) {
        chosen.key = *escaped;
    }
    // With the default server instead, each machine would have a lock of its own. CLI11 ignores an empty variable.
    if (url->empty() && std::getenv("DISTLOCK_URL") != nullptr) {
        return refuse("DISTLOCK_URL is empty: set it to the server's URL");
    }
    if (chosen.tls_ca.empty() && (authorities->count() > 0 || std::getenv("DISTLOCK_TLS_CA") != nullptr)) {
        return refuse(
            "--tls-ca (DISTLOCK_TLS_CA) is empty: name a file, or leave it out to trust the system's authorities");
    }
    chosen.command.assign(dashes == end ? end : dashes + 1, end);
    if (token->count() > 0 && chosen.token.empty()) { // an unset variable must not free whoever holds the lock
        return refuse("--token is empty");
    }
    const bool runs_nothing = chosen.list || chosen.inspect || chosen.force_release;
    if (runs_nothing != chosen.command.empty()) {
        return refuse(runs_nothing ? "--list, --inspect and --force-release run no command"
                                   : "no command: it comes last, after KEY and --");
    }
    if (chosen.json && !runs_nothing) {
        return refuse("--json needs --list, --inspect or --force-release");
    }
    return {std::move(chosen), 0};
}

} // namespace with_lock
