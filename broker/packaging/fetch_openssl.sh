#!/usr/bin/env bash
# fetch_openssl.sh DIR MACHINE -- puts the newest OpenSSL 3.5 of Debian 13 into DIR, for x86_64 or aarch64.
#
# It unpacks the headers and the static libraries, and installs nothing. apt verifies the package's checksum with
# Debian's signature. If the download fails, DIR stays as it was.
set -euo pipefail

prefix=${1:?usage: fetch_openssl.sh DIR MACHINE} machine=$2
arch=amd64
[ "$machine" = x86_64 ] || arch=arm64
triplet=$machine-linux-gnu

mkdir -p "$(dirname "$prefix")"
work=$(mktemp -d "$prefix.XXXXXX")
trap 'rm -rf "$work"' EXIT
cd "$work"
mkdir -p lists/partial none
touch status
key='[signed-by=/usr/share/keyrings/debian-archive-keyring.gpg]'
printf '%s\n' "deb $key http://deb.debian.org/debian trixie main" \
    "deb $key http://deb.debian.org/debian-security trixie-security main" >sources.list
apt=(apt-get -qq -o "APT::Architecture=$arch" -o "APT::Architectures=$arch" -o "APT::Sandbox::User=$(id -un)"
    -o "Dir::State::Lists=$work/lists" -o "Dir::State::status=$work/status" -o "Dir::Cache=$work"
    -o Dir::Cache::pkgcache=cache.bin -o "Dir::Etc::SourceList=$work/sources.list" -o "Dir::Etc::SourceParts=$work/none"
    -o "Dir::Etc::Preferences=$work/status" -o "Dir::Etc::PreferencesParts=$work/none" -o APT::Default-Release=
    -o Acquire::Languages=none -o Acquire::GzipIndexes=false
    -o Acquire::IndexTargets::deb::DEP-11::DefaultEnabled=false)
"${apt[@]}" update --error-on=any
"${apt[@]}" download libssl-dev

version=$(dpkg-deb --field libssl-dev_*.deb Version)
if [[ $version != 3.5.* ]]; then
    echo "Debian 13 offers OpenSSL $version, but fluxmq expects the series 3.5." >&2
    exit 1
fi
! grep -qsF " $version " "$prefix/owners.txt" || exit 0

dpkg-deb --extract libssl-dev_*.deb package
mkdir -p new/{include,lib}
cp -r package/usr/include/{,"$triplet/"}openssl new/include
cp package/usr/share/doc/libssl-dev/copyright new
for library in lib/libcrypto.a lib/libssl.a; do
    # Debian 13's headers give strtol a new name, which an older glibc lacks. The two differ only in the prefix 0b.
    "$triplet-objcopy" --redefine-sym __isoc23_strtol=strtol "package/usr/lib/$triplet/${library#lib/}" "new/$library"
    echo "libssl-dev $version openssl /$library" >>new/owners.txt
done
printf '%s\n' ID=debian VERSION_ID=13 >new/os-release
chmod -R a+rX new
rm -rf "$prefix"
mv new "$prefix"
