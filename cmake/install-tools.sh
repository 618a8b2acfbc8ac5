# SPDX-License-Identifier: MIT
# shellcheck shell=bash disable=SC2034
#
# Sourced by tests/run, .ci/run and the other build scripts: functions to install missing tools, configure and build.

root=$(cd "$(dirname "${BASH_SOURCE[0]}")/.." && pwd)

say() { printf '== %s\n' "$*" >&2; }
die() { printf '%s\n' "$*" >&2; exit 1; }

# Succeeds if the contents of this Debian package are already available, however they were installed.
have() {
    case $1 in
    ninja-build | pkg-config | redis-server | clang-22 | clang-format-22 | clang-tidy-22 | git | strace | doxygen | python3 | openssl)
        command -v "${1%-build}" >/dev/null ;;
    libhiredis-dev) pkg-config --exists hiredis 2>/dev/null ;;
    libgtest-dev) pkg-config --exists gtest 2>/dev/null ;;
    libssl-dev) pkg-config --exists openssl 2>/dev/null ;;
    libbenchmark-dev) pkg-config --exists benchmark 2>/dev/null ;;
    libcli11-dev) pkg-config --exists CLI11 2>/dev/null ;;
    liblua5.1-0-dev) pkg-config --exists lua5.1 2>/dev/null ;;
    libclang-rt-*-dev) compgen -G "$(clang-22 -print-resource-dir 2>/dev/null)/lib/*/libclang_rt.tsan*.a" >/dev/null ;;
    *) dpkg-query -W -f '${db:Status-Status}' "$1" 2>/dev/null | grep -qx installed ;;
    esac
}

# install_tools <Debian package>...: installs those that are missing. (With systemd, installing redis-server also starts
# a server on port 6379. Nothing here uses it, so you can run `systemctl disable --now redis-server`.)
install_tools() {
    local missing=() package apt=(apt-get)
    for package in "$@"; do
        have "$package" || missing+=("$package")
    done
    ((${#missing[@]})) || return 0
    ((EUID == 0)) || apt=(sudo -n apt-get)
    if ! command -v apt-get >/dev/null || { ((EUID != 0)) && ! sudo -n true 2>/dev/null; }; then
        die "These are missing, and apt-get as root is not to be had here: ${missing[*]} (the names are Debian's)"
    fi
    say "installing ${missing[*]}"
    export DEBIAN_FRONTEND=noninteractive
    { "${apt[@]}" update -q && "${apt[@]}" install -qy --no-install-recommends "${missing[@]}"; } >&2 ||
        die "apt-get could not install: ${missing[*]}"
}

# The compiler and CMake are not among them, because Debian 12's are too old. CMakeLists.txt checks their versions.
build_tools=(ninja-build pkg-config libhiredis-dev)

# configure <build folder> <cmake argument>...
configure() {
    local build=$1 generator=()
    shift
    command -v cmake >/dev/null || die "cmake is missing. distlock needs CMake 4.4 and GCC 16: see README.md."
    if command -v ninja >/dev/null && [[ ! -e $build/CMakeCache.txt ]]; then
        generator=(-G Ninja)
    fi
    cmake -S "$root" -B "$build" "${generator[@]}" "$@" >&2
}

# build <build folder> <target>...
build() {
    local build=$1
    shift
    cmake --build "$build" --parallel "$(nproc)" ${1:+--target "$@"} >&2
}
