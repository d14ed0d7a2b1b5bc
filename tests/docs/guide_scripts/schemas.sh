# shellcheck shell=bash
# page: docs/schemas/README.md

block connect-a-client.1 >server.properties
fluxmq server --host 127.0.0.1 --config server.properties 2>old.log &
eventually fluxmq health
run connect-a-client.2
prints '"subject":"orders-value"'

block change-a-schema.1 >money.avsc
block change-a-schema.2 >order.avsc
run change-a-schema.3
run produce-and-consume-json.1
prints '"cents":250'

run validate-records-in-the-broker.1
if echo text | fluxmq produce orders 2>refusal; then fail "a record without a schema is stored"; fi
grep -q INVALID_RECORD refusal || fail "$(cat refusal)"

fluxmq server --host 127.0.0.2 --data-dir new --override metrics.listener=127.0.0.2:9644 2>new.log &
eventually fluxmq health http://127.0.0.2:9644/ready
run move-from-another-registry.1 's/$/ -b 127.0.0.2:9092/'
run move-from-another-registry.2 's,https://registry,http://127.0.0.1,; s/$/ -b 127.0.0.2:9092/'
diff <(fluxmq schema list) <(fluxmq schema list -b 127.0.0.2:9092)
