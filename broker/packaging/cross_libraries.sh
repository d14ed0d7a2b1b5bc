#!/usr/bin/env bash
# cross_libraries.sh ARCH DIR PACKAGE... -- unpacks Debian's packages for another processor into DIR.
#
# It uses this machine's apt sources, but installs nothing. DIR/owners.txt names the package, its version and its source
# for each file. If the same packages have been upgraded on this machine, it fetches them again.
set -euo pipefail

arch=${1:?usage: cross_libraries.sh ARCH DIR PACKAGE...} root=$2
shift 2
wanted=$(echo "with sources: $*"; dpkg-query --show "$@" 2>/dev/null || :)
[ "$(cat "$root/native.txt" 2>/dev/null)" != "$wanted" ] || exit 0

echo "dev: downloading the libraries for $arch" >&2
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
mkdir -p "$work"/{lists,archives}/partial
touch "$work/status"
apt=(apt-get -qq -y -o "APT::Architecture=$arch" -o "APT::Architectures=$arch" -o "APT::Sandbox::User=$(id -un)"
    -o "Dir::State::Lists=$work/lists" -o "Dir::State::status=$work/status" -o "Dir::Cache=$work")
"${apt[@]}" update
"${apt[@]}" install --download-only --no-install-recommends "$@" >/dev/null

rm -rf "$root"
mkdir -p "$root"
for file in "$work"/archives/*.deb; do
    # shellcheck disable=SC2016 # dpkg-deb expands these.
    owner=$(dpkg-deb --show --showformat='${Package} ${Version} ${source:Package}' "$file")
    dpkg-deb --vextract "$file" "$root" | sed "s|^\.|$owner |" >>"$root/owners.txt"
done
# A build tells new files by their times, and a package gives them old ones.
find "$root" -type f -exec touch {} +
"$(dirname "${BASH_SOURCE[0]}")/../../raft-meta/libraft/fetch_libraft.sh" "$root/usr" "$arch"
echo "$wanted" >"$root/native.txt"
