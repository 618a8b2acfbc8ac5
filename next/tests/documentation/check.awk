# SPDX-License-Identifier: MIT
#
# awk -f check.awk <guide>...
# Finds Markdown that does not render: tables whose rows do not match their header or that a blank line splits, code
# blocks that are not closed, and links to missing files or headings.
function complain(text) { printf "%s:%d: %s\n", FILENAME, FNR, text; bad = 1 }
function columns(row) { gsub(/\\\|/, "", row); gsub(/`[^`]*`/, "", row); return gsub(/\|/, "", row) - 1 }
function exists(path, line, found) { found = (getline line < path) >= 0; close(path); return found }
# Whether the file has a heading with this anchor, derived the way repository browsers derive it.
function has_heading(path, anchor, line, found) {
    while ((getline line < path) > 0) {
        if (line ~ /^#+ /) {
            sub(/^#+ /, "", line)
            line = tolower(line)
            gsub(/[^a-z0-9 _-]/, "", line)
            gsub(/ /, "-", line)
            found = found || line == anchor
        }
    }
    close(path)
    return found
}
function check_links(text, target, path, anchor, folder) {
    gsub(/`[^`]*`/, "", text)
    folder = FILENAME
    sub(/[^\/]*$/, "", folder)
    while (match(text, /\]\([^)]*\)/)) {
        target = substr(text, RSTART + 2, RLENGTH - 3)
        text = substr(text, RSTART + RLENGTH)
        if (target ~ /^https?:/) {
            continue
        }
        anchor = ""
        path = target
        if (target ~ /#/) {
            anchor = target
            sub(/^[^#]*#/, "", anchor)
            sub(/#.*/, "", path)
        }
        path = path == "" ? FILENAME : folder path
        if (!exists(path)) {
            complain("no such file: " target)
        } else if (anchor != "" && !has_heading(path, anchor)) {
            complain("no such heading: " target)
        }
    }
}
FNR == 1 {
    if (inside) { printf "%s: code that does not end\n", last; bad = 1 }
    inside = 0; head = 0; since = 0; last = FILENAME
}
/^```/ { inside = !inside; head = 0; next }
inside { next }
/^\|/ {
    if (!head) {
        if (since == 1) { complain("a blank line tears the table apart") }
        head = columns($0); row = 1
    } else {
        if (columns($0) != head) { complain("a row of " columns($0) " columns under a head of " head) }
        if (++row == 2 && $0 !~ /^\|( *:?-+:? *\|)+$/) { complain("a table without a line under its head") }
    }
    check_links($0)
    next
}
{ since = $0 == "" && head ? 1 : 0; head = 0; check_links($0) }
END {
    if (inside) { printf "%s: code that does not end\n", last; bad = 1 }
    exit bad
}
