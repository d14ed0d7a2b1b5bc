# shellcheck shell=bash
# page: docs/concepts/durability.md
start_node 1
eventually fluxmq status
fluxmq topic create orders

run sync-before-acknowledging.1
says '^flush.messages +1 ' fluxmq config describe --topic orders
