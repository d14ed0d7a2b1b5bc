"""Queues a mail for each order, at least once, and stops cleanly on SIGTERM. An error ends the process.

With --bug, it stops in the middle of a batch, and its last commit still covers the whole batch.
"""

import json
import os
import signal
import sys
import threading

from confluent_kafka import Consumer, KafkaException, Producer

BUG = "--bug" in sys.argv
SERVERS = {"bootstrap.servers": os.environ["KAFKA_BOOTSTRAP_SERVERS"]}

consumer = Consumer({**SERVERS, "group.id": "mailer", "auto.offset.reset": "earliest", "enable.auto.commit": False})
producer = Producer({**SERVERS, "enable.idempotence": True})
stopping = threading.Event()


def delivered(error, _):
    if error:
        raise KafkaException(error)


def queue_mail(order):
    mail = {"id": json.loads(order.value())["id"], "subject": "Thank you for your order"}
    producer.produce(os.environ["LAB_OUTPUT_TOPIC"], json.dumps(mail), order.key(), on_delivery=delivered)
    producer.flush()


signal.signal(signal.SIGTERM, lambda *_: stopping.set())
consumer.subscribe([os.environ["LAB_INPUT_TOPIC"]])
while not stopping.is_set():
    orders = [message for message in consumer.consume(100, timeout=0.1) if not message.error()]
    if not orders:
        continue
    for order in orders:
        if BUG and stopping.is_set():
            break
        queue_mail(order)
    try:
        consumer.commit(asynchronous=False)
    except KafkaException as error:
        print("the commit failed:", error, file=sys.stderr)
consumer.close()
