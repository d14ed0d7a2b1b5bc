#!/bin/busybox sh
# shellcheck shell=dash
# Process 1 of the guest that guest.py boots. The kernel's command line sets ADDRESS.
[ $$ = 1 ] && [ -n "$ADDRESS" ] || exit 1
set -e
export PATH=/usr/bin:/bin GOGC=400 GODEBUG=asyncpreemptoff=1 # Fewer collections and signals save emulated work.
/bin/busybox mount -t proc proc /proc
/bin/busybox --install -s /bin
mkdir -p /sys /dev /run /tmp /var/log
mount -t sysfs sys /sys
mount -t devtmpfs dev /dev
mount -t cgroup2 cgroup /sys/fs/cgroup
mount -t tmpfs run /run
ln -s /run /var/run
for folder in /volumes/*; do
    mount -t ext4 -o noinit_itable "/dev/${folder##*/}" "$folder"
done
mount --make-rshared /

hostname -F /etc/hostname
ip link set lo up
ip addr add "$ADDRESS/24" dev eth0
ip link set eth0 up

# The kubelet can use up the emulated CPU. This weight leaves two thirds of it to the pods if they need it.
echo +cpu >/sys/fs/cgroup/cgroup.subtree_control
mkdir /sys/fs/cgroup/system
echo 20 >/sys/fs/cgroup/system/cpu.weight
echo $$ >/sys/fs/cgroup/system/cgroup.procs

containerd --config /etc/containerd.toml --log-level warn >/var/log/containerd.log 2>&1 &
until [ -S /run/containerd/containerd.sock ]; do sleep 1; done
for archive in /images/*; do
    ctr --connect-timeout 10m --namespace k8s.io images import "$archive"
done
kubelet --config /etc/kubelet.json --kubeconfig /etc/kubeconfig --node-ip "$ADDRESS" --housekeeping-interval 1m \
    >/var/log/kubelet.log 2>&1 &
exec sh
