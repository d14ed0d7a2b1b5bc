#!/usr/bin/env bash
# rootfs.sh BINARY DIR [STAGE] -- makes the image's root file system in DIR, which must not exist.
#
# It holds the binary, the shared libraries that the binary needs, the public certificate authorities and one user.
# STAGE is the prefix of `cmake --install`, which has the notices and the list of the libraries that are linked
# statically. Run it as root on Debian.
set -euo pipefail

if [ $# -lt 2 ] || [ $# -gt 3 ]; then
    echo "usage: rootfs.sh BINARY DIR [STAGE]" >&2
    exit 2
fi
binary=$1 root=$2
source_root=$(dirname "${BASH_SOURCE[0]}")/../../..
user=65532

umask 022
libraries=$(ldd "$binary" | grep -o '/[^ ]*')
# The C library loads this one only to print the backtrace of a crash.
libraries+=" $(dirname "$(grep /libc.so <<<"$libraries")")/libgcc_s.so.1"
# fluxmq loads this one only for GSSAPI.
kerberos=$(dirname "${libraries##* }")/libgssapi_krb5.so.2
libraries+=" $kerberos $(ldd "$kerberos" | grep -o '/[^ ]*')"
mkdir "$root"
install -D "$binary" "$root/usr/bin/fluxmq"
for library in $libraries; do
    install -D "$library" "$root$library"
done

mkdir -p "$root"/{dev,proc,sys,etc/ssl/certs,usr/lib/ssl,var/lib}
install -d -m 1777 "$root/tmp"
# Group 0 may write too, because OpenShift runs an image as a random user of that group.
install -d -m 0770 -o $user -g 0 "$root/var/lib/fluxmq"
printf '%s\n' "root:x:0:0::/:" "fluxmq:x:$user:$user::/var/lib/fluxmq:" >"$root/etc/passwd"
printf '%s\n' "root:x:0:" "fluxmq:x:$user:" >"$root/etc/group"
# The C library has both of these built in.
echo "hosts: files dns" >"$root/etc/nsswitch.conf"

# OpenSSL finds an authority by the hash of its name. An OAuth provider's certificate needs these.
cp -L /etc/ssl/certs/*.[0-9] "$root/etc/ssl/certs"
ln -s /etc/ssl/certs "$root/usr/lib/ssl/certs"

notices=$root/usr/share/doc/fluxmq
install -D -m 0644 -t "$notices" "$source_root/LICENSE" "$source_root/THIRD-PARTY.md"
for package in libc6 libgcc-s1 libgssapi-krb5-2 libcom-err2 libkeyutils1 ca-certificates; do
    install -D -m 0644 "/usr/share/doc/$package/copyright" "$notices/licenses/$package"
done
install -m 0644 -t "$notices/licenses" /usr/share/common-licenses/{LGPL-2.1,MPL-2.0}
[ $# -ge 3 ] || exit 0
cp "$3"/share/doc/fluxmq/licenses/* "$notices/licenses"
install -D -m 0644 -t "$root/usr/share/fluxmq" "$3/share/fluxmq/fluxmq.cdx.json"
# shellcheck disable=SC2086 # These paths have no spaces.
PYTHONPATH=$source_root python3 -B -m broker.packaging.components add "$root/usr/share/fluxmq/fluxmq.cdx.json" \
    $libraries /usr/share/doc/ca-certificates/copyright
