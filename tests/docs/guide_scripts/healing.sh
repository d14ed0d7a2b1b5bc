# shellcheck shell=bash
# page: docs/operate/healing.md
# needs: --long
#
# A new controller waits for one broker session before it plans.
start_node 1 cluster.healing.interval.ms=1000
eventually fluxmq status
fluxmq topic create orders --partitions 4
start_node 2
eventually status_says '2 of 2 serve.*healing:.*all is well'

run turn-it-on.1
prints '^healing:'
is_balanced() {
    fluxmq topic describe orders --json | jq -e '[.. | .replicas? | arrays] | sort == [[1], [1], [2], [2]]'
}
eventually is_balanced
eventually fluxmq status
run watch-it.1
prints orders

run keep-it-away.1
