# shellcheck shell=bash
# page: docs/security/quotas.md
start_node 1 "$(block limit-connections.1 | sed s/external/plaintext/)"
eventually fluxmq status

run set-a-quota.1
prints consumer_byte_rate
says producer_byte_rate fluxmq quota list
if says consumer_byte_rate fluxmq quota list; then fail "the deleted quota is still there"; fi
