# SPDX-License-Identifier: MIT
#
# awk [-v without=<word>,<word>...] -f extract.awk <guide>...
# Turns every snippet (```cpp) in the guides into a function, and generates a list of them. Skips snippets that contain
# one of the given words, and whole programs with a main(), which are in examples/. Also extracts the ACL SETUSER rule
# as a string.
function finish() {
    if (code !~ /int main/ && (without == "" || code !~ without)) {
        gsub(/"redis:\/\/127\.0\.0\.1:6379"/, "url", code)
        printf "static void snippet_%d([[maybe_unused]] distlock::pool<>& redis) {{\n#line %d \"%s\"\n%s}}\n", ++count, first, file, code
        list = list sprintf("    {\"%s:%d\", snippet_%d},\n", file, first, count)
    }
    code = ""
}
BEGIN { gsub(",", "|", without); print "#include \"documentation/frame.hpp\"" }
FNR == 1 { file = FILENAME; sub(/.*\/distlock\//, "distlock/", file); inside = 0 }
/^```cpp$/ { inside = 1; first = FNR + 1; next }
/^```$/ && inside { inside = 0; finish(); next }
inside { code = code $0 "\n" }
/^ACL SETUSER/ { is_rule = 1 }
/^```$/ { is_rule = 0 }
is_rule { rule = rule $0 " " }
END {
    printf "const std::string access_rule{R\"(%s)\"};\n", rule
    printf "const std::vector<snippet> snippets{\n%s};\n", list
}
