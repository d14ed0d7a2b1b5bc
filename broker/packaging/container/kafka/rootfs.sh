#!/usr/bin/env bash
# rootfs.sh DIR -- turns the root file system that ../rootfs.sh has made into that of the variant `kafka`.
#
# It adds a shell, the scripts of this folder and the paths of Kafka's images (docs/reference/kafka-image.md).
# Run it as root on Debian, with the packages busybox, jq and netcat-openbsd.
set -euo pipefail

if [ $# != 1 ] || [ ! -x "$1/usr/bin/fluxmq" ]; then
    echo "usage: rootfs.sh DIR, where DIR is the root file system of the plain image" >&2
    exit 2
fi
root=$1 here=$(dirname "${BASH_SOURCE[0]}")
user=1000 # as in the images of Apache and Confluent

umask 022
mkdir -p "$root"/{usr/sbin,opt/{kafka,bitnami/kafka}/bin,opt/bitnami/scripts/kafka,etc/kafka/{docker,secrets}}
ln -s usr/bin "$root/bin"
# BusyBox has an nc too, but that one lacks -z and Unix sockets.
programs=(/bin/bash /bin/busybox /usr/bin/jq /bin/nc.openbsd)
for program in "${programs[@]}"; do
    install "$program" "$root/usr/bin/$(basename "$program" .openbsd)"
    ldd "$program" | grep -o '/[^ ]*' | while read -r library; do install -D "$library" "$root$library"; done
done
ln -s bash "$root/usr/bin/sh"
ln -s nc "$root/usr/bin/netcat"
for applet in $(busybox --list); do
    [ -e "$root/usr/bin/$applet" ] || ln -s busybox "$root/usr/bin/$applet"
done

install -D -m 0644 -t "$root/opt/fluxmq" "$here"/{tool,start}.bash
install -D -t "$root/opt/fluxmq/tools" "$here"/tools/*
for path in "$here"/tools/*; do
    for link in {/usr,/opt/kafka,/opt/bitnami/kafka}/bin/"${path##*/}"{,.sh}; do
        ln -s "/opt/fluxmq/tools/${path##*/}" "$root$link"
    done
done

# Testcontainers edits the start scripts as the image's user. A new volume gets the owner of its mount point.
install -d -m 0775 -o $user -g 0 "$root"/{etc/confluent/docker,home/appuser,var/lib/{fluxmq,kafka,kafka/data}} \
    "$root"/{bitnami{,/kafka,/kafka/data},tmp/{kraft-combined-logs,kafka-logs}}
install -m 0775 -o $user -g 0 -t "$root/etc/confluent/docker" "$here"/start/*
ln -s /etc/confluent/docker/{bash-config,configure,launch,run} "$root/etc/kafka/docker"
for script in run entrypoint; do
    ln -s /etc/confluent/docker/$script "$root/opt/bitnami/scripts/kafka/$script.sh"
    ln -s /etc/confluent/docker/$script "$root/$script.sh"
done
ln -s entrypoint.sh "$root/opt/bitnami/scripts/kafka/setup.sh"
# Commands for Apache's and Bitnami's images run in /, and some name a tool as ./opt/...
ln -s /opt "$root/home/appuser/opt"
# Both log.dirs and a variable for log.dir override this key.
echo log.dir=/var/lib/kafka/data >"$root/etc/kafka/kafka.properties"
echo "appuser:x:$user:$user::/home/appuser:/bin/bash" >>"$root/etc/passwd"
echo "appuser:x:$user:" >>"$root/etc/group"

licenses=$root/usr/share/doc/fluxmq/licenses
for package in bash libtinfo6 busybox jq libonig5 netcat-openbsd libbsd0 libmd0; do
    install -m 0644 "/usr/share/doc/$package/copyright" "$licenses/$package"
done
install -m 0644 -t "$licenses" /usr/share/common-licenses/GPL-{2,3}

components=$root/usr/share/fluxmq/fluxmq.cdx.json
[ -f "$components" ] || exit 0
mapfile -t libraries < <(ldd "${programs[@]}" | grep -o '/[^ ]* (' | tr -d ' (')
PYTHONPATH=$here/../../../.. python3 -B -m broker.packaging.components add "$components" "${programs[@]}" "${libraries[@]}"
