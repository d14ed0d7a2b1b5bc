# shellcheck shell=bash
# page: docs/start.md

run run-one-node.1
eventually fluxmq health
run produce-and-consume.1
prints_block produce-and-consume.2
run produce-and-consume.3

run run-three-nodes.1
for n in 1 2 3; do eventually fluxmq health "http://127.0.0.1:9${n}44/ready"; done
eventually run run-three-nodes.2
prints 'all is well'
run run-three-nodes.3
prints "3 partitions and 3 replicas"

block connect-a-client.1 >client.properties
run connect-a-client.2

run kill-a-node.1
prints_block kill-a-node.2
run kill-a-node.3 's/$/ || echo "exit code $?"/'
prints '^exit code 1$'
run kill-a-node.4
eventually fluxmq status --bootstrap 127.0.0.1:9192
run clean-up.1
