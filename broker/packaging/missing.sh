#!/usr/bin/env bash
# missing.sh PACKAGE... -- for a system without apt: names what it lacks of these Debian packages, and then exits with 1.
set -uo pipefail

missing=()

program() { # program NAME...
    local name
    for name in "$@"; do
        command -v "$name" >/dev/null || missing+=("the program $name (in Debian's package $package)")
    done
}

library() { # library MODULE [VERSION]: the module's name is that of pkg-config
    pkg-config --exists "$1${2:+ >= $2}" 2>/dev/null ||
        missing+=("the library $1${2:+ $2 or later}, with its headers (in Debian's package $package)")
}

header() { # header FILE
    g++ -E -xc++ - <<<"#include <$1>" &>/dev/null || missing+=("the header $1 (in Debian's package $package)")
}

cxx_compiler() {
    program g++
    [ "$(g++ -print-file-name=libstdc++.a 2>/dev/null)" != libstdc++.a ] ||
        missing+=("the static library libstdc++.a (in Fedora's package libstdc++-static)")
}

recent_cmake() {
    [[ $(cmake --version 2>/dev/null) =~ version\ ([0-9]+)\.([0-9]+) ]] &&
        ((BASH_REMATCH[1] * 100 + BASH_REMATCH[2] >= 325)) || missing+=("the program cmake, version 3.25 or later")
}

for package in "$@"; do
    case $package in
        gcc) program gcc ar objcopy readelf ;;
        g++) cxx_compiler ;;
        cmake) recent_cmake ;;
        ninja-build) program ninja ;;
        protobuf-c-compiler) program protoc-c ;;
        xz-utils) program xz tar ;;
        pkg-config | python3 | git | curl | kcat | openssl) program "$package" ;;
        ca-certificates) ;; # The downloads have checksums.
        libcmocka-dev) ;; # Only the tests need it.
        libuv1-dev) library libuv 1.44 ;;
        libssl-dev) library libssl 3.0 ;;
        libevent-dev) library libevent_openssl 2.1 ;;
        libprotobuf-dev) library protobuf 3.21 ;;
        libprotoc-dev) header google/protobuf/compiler/parser.h ;;
        libxxhash-dev) header xxhash.h ;;
        libkrb5-dev) header gssapi/gssapi_ext.h ;;
        zlib1g-dev) library zlib ;;
        libexpat1-dev) library expat ;;
        libpcre2-dev) library libpcre2-8 ;;
        libsnappy-dev | libre2-dev | libjansson-dev | libcjose-dev) name=${package#lib} && library "${name%-dev}" ;;
        libzstd-dev | liblz4-dev | libprotobuf-c-dev | liburing-dev) library "${package%-dev}" ;;
        *) missing+=("Debian's package $package; this command of ./dev works only on Debian") ;;
    esac
done

[ ${#missing[@]} -gt 0 ] || exit 0
echo "dev: this system has no apt, so nothing is installed for you. Install these, and run the command again:" >&2
printf '  %s\n' "${missing[@]}" >&2
exit 1
