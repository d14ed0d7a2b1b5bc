# shellcheck shell=bash
# page: docs/operate/recovery.md
#
# Node 1 is the only voter. Node 3 is elected with 400 of the 1,000 records that node 2 has.

# These need a lost quorum. tests/cluster/operations/disaster_test.py takes such steps.
skip a-majority-of-the-voters-is-lost.{1,2} all-voters-are-lost.{1,2,3} after-the-recovery.1 \
    get-back-records-that-the-metadata-does-not-know.1 get-back-to-three-voters.1
# These need a bucket. The tests in tests/cluster/tier/ take such steps.
skip rehearse-a-restore.1 claim-the-prefix.1 restore-topics-from-the-bucket.{1,2} restore-a-topic-that-was-adopted.1

has_lost_records() { [ "$(jq -r .value orders.jsonl)" = "$(seq 401 1000)" ] || fail "the export is wrong"; }

for id in 1 2 3; do start_node "$id"; done
eventually status_says '3 of 3 serve'
fluxmq topic create orders --replica-assignment 2:3 --config min.insync.replicas=1
seq 400 | fluxmq produce orders
stop_node 3
seq 401 1000 | fluxmq produce orders
stop_node 2
start_node 3
eventually status_says '2 of 3 serve.*orders-0: no leader'
fluxmq partition elect orders --unclean --yes
run read-the-disk-of-a-stopped-node.2 's|/mnt/old|data-2|'
has_lost_records

start_node 2
eventually status_says '0 under-replicated.*orders-0: .* 1 salvage entry'
run read-the-disk-of-a-stopped-node.1 's|/var/lib/fluxmq/data|data-2|'
has_lost_records
rm orders.jsonl
run salvage-records.4
run salvage-records.1
prints '^ID +TOPIC +PARTITION +CAUSE +START +END +SIZE +EXPIRES +COPY-OF$'
prints '^2:[0-9a-f]{12} +orders +0 +election +400 +1000 '
run salvage-records.2
run salvage-records.3 's/$/ --yes/'
eventually fluxmq status
[ "$(fluxmq consume orders --until-end)" = "$(seq 1000)" ] || fail "the topic does not have its 1,000 records"
