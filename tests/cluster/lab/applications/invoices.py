"""Writes an invoice for each order, at least once.

With --bug, it commits its offsets before it does the work.
"""

import json
import os
import sys

from confluent_kafka import Consumer, KafkaException, Producer

BUG = "--bug" in sys.argv
SERVERS = {"bootstrap.servers": os.environ["KAFKA_BOOTSTRAP_SERVERS"]}

consumer = Consumer({**SERVERS, "group.id": "invoices", "auto.offset.reset": "earliest", "enable.auto.commit": False})
producer = Producer({**SERVERS, "enable.idempotence": True})


def delivered(error, _):
    if error:
        raise KafkaException(error)


def write_invoices(orders):
    for order in orders:
        invoice = {**json.loads(order.value()), "invoiced": True}
        producer.produce(os.environ["LAB_OUTPUT_TOPIC"], json.dumps(invoice), order.key(), on_delivery=delivered)
    producer.flush()


def commit():
    try:
        consumer.commit(asynchronous=False)
    except KafkaException as error:
        print("the commit failed:", error, file=sys.stderr)


consumer.subscribe([os.environ["LAB_INPUT_TOPIC"]])
while True:
    orders = [message for message in consumer.consume(100, timeout=0.1) if not message.error()]
    if not orders:
        continue
    if BUG:
        commit()
        write_invoices(orders)
    else:
        write_invoices(orders)
        commit()
