# shellcheck shell=bash
# page: docs/operate/backup.md
own_paths='s, /backup, backup,; s,/var/lib/fluxmq/data,data-1,'
mkdir backup empty
start_node 1
eventually fluxmq status
fluxmq topic create orders
seq 100 | fluxmq produce orders

run back-up-the-metadata.1 "$own_paths"
fluxmq metadata restore backup/metadata.fmq empty --node-id 1 --dry-run

stop_node 1
run copy-all-nodes.1 "$own_paths"
fluxmq verify backup/node1/data-1

# The restores have no block. tests/cluster/operations/backup_test.py also restores to new addresses.
rm -r data-1
mv backup/node1/data-1 .
start_node 1
eventually fluxmq status
holds orders 100
