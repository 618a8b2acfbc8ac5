# SPDX-License-Identifier: MIT
# run.sh <case> <plugin of this version> <plugin of the next> <loads_a_plugin> <links_two_versions>
source "$(dirname "$0")/../examples/common.sh"
declare -A plugins=([this]=$2 [next]=$3)

start_server
case $1 in
error_code)
    for version in this next; do
        run "$4" "${plugins[$version]}" "with_${version}_version" "unix://nobody:wrong@$folder/socket"
        expect "the error from $version version" "$code $out$err" '0 refused by the server'
    done
    ;;
two_versions)
    run "$5" "unix://$folder/socket"
    expect 'exit code and locks that are left' "$code$err $(cli exists held other)" '0 0'
    # The dynamic linker would give both the same code for a name that they share, whatever their layouts.
    for version in this next; do
        nm --dynamic --defined-only "${plugins[$version]}" | awk '/distlock/ { print $NF }' |
            sort -u >"$folder/$version"
        [[ -s $folder/$version ]] || fail "$version version exports nothing of distlock, so this proves nothing"
    done
    expect 'shared symbols' "$(comm -12 "$folder/this" "$folder/next")" ''
    ;;
*) fail "no such case: $1" ;;
esac
