#!/usr/bin/env bash
# fetch_libraft.sh DIR [PROCESSOR] -- puts libraft 0.15.0 into DIR, for systems that ship another version.
#
# It unpacks the headers and the static library of Debian 12's package. That is the very build which
# the workarounds in raft_io_guard.h are tested against. Add DIR to CMAKE_PREFIX_PATH to use it.
set -euo pipefail

prefix=${1:?usage: fetch_libraft.sh DIR [PROCESSOR]}
[ ! -f "$prefix/lib/pkgconfig/raft.pc" ] || exit 0

case ${2:-$(uname -m)} in
    x86_64 | amd64) arch=amd64 sum=d0883ccee61281e1f406dcef1a6a296d6bd80f81abd725d24c704d7950ed4fcc ;;
    aarch64 | arm64) arch=arm64 sum=f9e6468465f90365b1039ea780ac4cd4705db83d708b58006afba1c9d4b4d305 ;;
    *)
        echo "There is no pinned libraft for ${2:-$(uname -m)}. Build libraft 0.15.0 with --prefix=$prefix." >&2
        exit 1
        ;;
esac

work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
package=debian/pool/main/r/raft/libraft-dev_0.15.0-1_$arch.deb
# The checksum authenticates the file. Debian moves a release to its archive when support ends.
curl -fsSL -o "$work/raft.deb" "http://deb.debian.org/$package" ||
    curl -fsSL -o "$work/raft.deb" "http://archive.debian.org/$package"
if ! sha256sum --check --status <<<"$sum  $work/raft.deb"; then
    echo "The download of $package does not have the expected checksum." >&2
    exit 1
fi
ar p "$work/raft.deb" data.tar.xz | tar -xJ -C "$work"

mkdir -p "$prefix/lib/pkgconfig"
prefix=$(realpath "$prefix")
cp -r "$work/usr/include" "$work/usr/share/doc/libraft-dev/copyright" "$prefix"
cp "$work"/usr/lib/*/libraft.a "$prefix/lib"
cat >"$prefix/lib/pkgconfig/raft.pc" <<PC
prefix=$prefix

Name: raft
Description: C implementation of the Raft consensus protocol
Version: 0.15.0
Requires: libuv liblz4
Libs: -L\${prefix}/lib -lraft
Cflags: -I\${prefix}/include
PC
