# shellcheck shell=bash
# page: docs/concepts/share-groups.md
fluxmq server --host 127.0.0.1 >server.log 2>&1 &
eventually fluxmq status

run try-it.1
prints '^3$'
prints_block try-it.2
run settings.1
run operate-a-group.1
prints '^workers +Empty +share'
prints '^Deleted group workers'
