#!/usr/bin/env bash
# jsoncons_fetch.sh DIR -- puts the headers of jsoncons 1.3.2 into DIR, for systems without that version.
#
# It unpacks Debian 13's package. jsoncons.cmake looks for it in $FLUXMQ_CACHE/jsoncons-1.3.2 and in
# CMAKE_PREFIX_PATH.
set -euo pipefail

prefix=${1:?usage: jsoncons_fetch.sh DIR}
[ ! -f "$prefix/copyright" ] || exit 0

sum=17bed7e9a02838a1e64581d893a9089272e5f9e2f941a1ee4f348682a52768ab
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
package=debian/pool/main/j/jsoncons/libjsoncons-dev_1.3.2-1_all.deb
# The checksum authenticates the file. Debian moves a release to its archive when support ends.
curl -fsSL -o "$work/jsoncons.deb" "http://deb.debian.org/$package" ||
    curl -fsSL -o "$work/jsoncons.deb" "http://archive.debian.org/$package"
if ! sha256sum --check --status <<<"$sum  $work/jsoncons.deb"; then
    echo "The download of $package does not have the expected checksum." >&2
    exit 1
fi
ar p "$work/jsoncons.deb" data.tar.xz | tar -xJ -C "$work"

mkdir -p "$prefix"
cp -r "$work/usr/include" "$prefix"
# This file comes last, because it marks the copy as complete.
cp "$work/usr/share/doc/libjsoncons-dev/copyright" "$prefix"
