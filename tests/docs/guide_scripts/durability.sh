# shellcheck shell=bash
# page: docs/concepts/durability.md
start_node 1
eventually fluxmq status
fluxmq topic create clicks
says '^flush.messages +1 ' fluxmq config describe --topic clicks --all

run sync-before-acknowledging.1
says '^flush.messages +9223372036854775807 ' fluxmq config describe --topic clicks
