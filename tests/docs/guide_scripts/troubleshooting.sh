# shellcheck shell=bash
# page: docs/operate/troubleshooting.md
hosts one
for id in 1 2 3; do start_node "$id"; done
eventually status_says '3 of 3 serve.*all is well'
run troubleshooting.1 's/two:9092/one:9192/; s/three:9092/one:9292/'
run collect-a-debug-bundle.1
says status.json tar -tzf incident.tar.gz

fluxmq topic create orders --replica-assignment 2:3 --config min.insync.replicas=1
fluxmq topic create local --replica-assignment 1
seq 100 | fluxmq produce orders
seq 100 | fluxmq produce local
stop_node 3
stop_node 2
start_node 3
eventually status_says '2 of 3 serve.*orders-0: no leader'
run a-partition-is-offline.1 's/$/ --yes/'
eventually holds orders 100

stop_node 3
stop_node 1
run replicas-differ.1 's,/data/node,data-,g'

# The only voter has lost its metadata, and there is no backup.
rm -rf data-1/{fluxmq-raft,meta.properties,fluxmq-raft.generation}
run a-voter-is-damaged.1 's/server.properties/1.properties/; s/$/ \&/'
eventually fluxmq health
eventually holds local 100
