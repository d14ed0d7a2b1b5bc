# shellcheck shell=bash
# page: docs/concepts/retention-and-compaction.md
start_node 1 log.cleaner.backoff.ms=100
eventually fluxmq status
fluxmq topic create orders

run retention.1
says '^retention.ms +86400000 ' fluxmq config describe --topic orders

run compaction.1
run compaction.2
is_compacted() { [ "$(block compaction.2 | tail -n 1 | bash)" = '3 a=2' ]; }
eventually is_compacted
