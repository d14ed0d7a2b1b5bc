# shellcheck shell=bash
# page: docs/links/README.md

hosts one kafka
fluxmq server --host 127.0.0.1 --data-dir new 2>new.log &
fluxmq server --host 127.0.0.2 --data-dir old --override metrics.listener=kafka:9644 2>old.log &
eventually fluxmq health
eventually fluxmq health http://kafka:9644/ready
fluxmq topic create orders -b kafka:9092
echo first | fluxmq produce orders -b kafka:9092

is_copied() { [ "$(fluxmq consume orders --until-end)" = first ]; }
run create-a-link.1
eventually is_copied

skip a-secured-source.2 # tests/cluster/links/commands_test.py links to a secured source
run remove-a-mirror-or-a-link.1
if fluxmq link describe old; then fail "the link still exists"; fi
