# shellcheck shell=bash
# page: docs/concepts/transactions.md
# needs: --clients
start_node 1
eventually fluxmq status
fluxmq topic create orders
run timeouts-and-expiry.1

python3 - <<'END'
from confluent_kafka import Producer
producer = Producer({"bootstrap.servers": "127.0.0.1:9092", "transactional.id": "payments",
                     "transaction.timeout.ms": 900000})
producer.init_transactions()
producer.begin_transaction()
producer.produce("orders", "never committed")
producer.flush()
END
seq 3 | fluxmq produce orders
run a-transaction-holds-readers-back.1 's/abort payments/& --yes/'
prints Ongoing
eventually holds orders 3
