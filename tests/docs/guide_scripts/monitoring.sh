# shellcheck shell=bash
# page: docs/operate/monitoring.md
fluxmq server --host 127.0.0.1 --broker-id 2 --data-dir data 2>node.log &
eventually fluxmq health http://127.0.0.1:9644/in-sync
eventually says '^kafka.*offlinepartitionscount 0' curl -s http://127.0.0.1:9644/metrics
run monitoring.1
prints offlinepartitionscount

fluxmq topic create orders
fluxmq topic delete orders --yes
eventually says orders fluxmq events --dir data --kind topic_deleted
run events.1 '/until Ctrl-C/d; s,/var/lib/fluxmq/,,'
[ "$(grep -c topic_deleted "$GUIDE/output")" = 4 ] || fail "not each command shows the deletion"

run logs.1
says 'debug|DEBUG' fluxmq node log-level 2
