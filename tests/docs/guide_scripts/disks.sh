# shellcheck shell=bash
# page: docs/operate/disks.md
own_paths="s,/disk2/fluxmq,$PWD/disk2,"
start_node 1 "log.dirs=$PWD/data-1,$PWD/disk2"
eventually fluxmq status
fluxmq topic create orders
seq 100 | fluxmq produce orders
[ -d data-1/orders-0 ] || fail "the replica does not begin on the first disk"

run move-replicas-between-disks.1 "$own_paths"
[ -d disk2/orders-0 ] || fail "the replica has not moved"

run empty-a-disk.1 "$own_paths"
stop_node 1
start_node 1
eventually fluxmq status
fluxmq config delete --broker 1 cordoned.log.dirs
holds orders 100

# tests/cluster/faults/small_disk_test.py has a disk that is really full.
run when-the-disk-is-full.1 's/$/ --yes/'
if fluxmq topic describe orders; then fail "the topic still exists"; fi
