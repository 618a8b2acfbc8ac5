# SPDX-License-Identifier: MIT
#
# awk -f extract.awk <page>...
# Turns the C++ in these pages into functions, and lists them, and the rules for access rights too. A snippet with a
# main() is a whole program, and one with co_await is the body of a coroutine.
function finish(    place) {
    gsub(/"redis:\/\/127\.0\.0\.1:6379"/, "url", code)
    place = sprintf("#line %d \"%s\"\n", first, FILENAME)
    printf "namespace snippet_%d {\n", ++count
    if (sub(/int main\(\)/, "int program()", code)) {
        sub(/\n\} catch/, "\n    return 0; } catch", code)
        printf "%s%svoid run(distlock::pool<>&) { expect_success(program()); }\n", place, code
    } else if (code ~ /co_await/) {
        printf "asio::awaitable<void> body(distlock::asio_pool& redis) {{\n%s%s}}\n", place, code
        print "void run(distlock::pool<>&) { run_coroutine(body); }"
    } else {
        printf "void run([[maybe_unused]] distlock::pool<>& redis) {{\n%s%s}}\n", place, code
    }
    print "}"
    snippets = snippets sprintf("    {\"%s:%d\", snippet_%d::run},\n", FILENAME, first, count)
    code = ""
}
BEGIN { print "#include \"documentation/frame.hpp\"\nnamespace distlock_manual {" }
/^```(cpp|c\+\+)$/ { inside = 1; first = FNR + 1; next }
/^```$/ && inside { inside = 0; finish(); next }
inside { code = code (/^#include/ ? "" : $0) "\n" }
/^ACL SETUSER/ { is_rule = 1; rule = "" }
/^```$/ && is_rule { is_rule = 0; rules = rules sprintf("    {\"%s\", R\"(%s)\"},\n", FILENAME, rule) }
is_rule { rule = rule $0 " " }
END {
    printf "std::vector<snippet> snippets() { return {\n%s}; }\n", snippets
    printf "std::vector<access_rule> access_rules() { return {\n%s}; }\n}\n", rules
}
