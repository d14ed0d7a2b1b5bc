# shellcheck shell=bash
# page: docs/operate/undo.md
start_node 1
eventually fluxmq status
has_all_records() { [ "$(fluxmq consume "$1" --until-end)" = "$(seq 1000)" ] || fail "$1 lacks records"; }
is_kept() { fluxmq topic restore | grep '^orders '; }

run undo-a-deletion.1
fluxmq topic create orders customers --partitions 1
seq 1000 | fluxmq produce orders
fluxmq topic delete orders --yes
eventually is_kept
run bring-back-a-topic.1
has_all_records orders

fluxmq topic delete-records orders --before-offset 1000 --yes
eventually is_kept
run bring-back-records.1
has_all_records orders-old

# This needs a bucket. tests/cluster/tier/borrow_test.py takes such steps.
skip bring-back-records-from-the-bucket.1

run erase-at-once.1
if fluxmq topic restore orders --yes; then fail "a purged topic came back"; fi
