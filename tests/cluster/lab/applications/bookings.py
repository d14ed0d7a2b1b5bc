"""Books each payment in PostgreSQL, exactly once.

With --bug, a booking's key is random, and so does not stop a second booking of the same payment.
"""

import json
import os
import sys
import uuid

import psycopg
from confluent_kafka import Consumer, KafkaException

BUG = "--bug" in sys.argv

database = psycopg.connect(os.environ["DATABASE_URL"], autocommit=True)
consumer = Consumer({"bootstrap.servers": os.environ["KAFKA_BOOTSTRAP_SERVERS"], "group.id": "bookings",
                     "auto.offset.reset": "earliest", "enable.auto.commit": False})


def book(payment):
    key = str(uuid.uuid4()) if BUG else f"payment-{payment['id']}"
    database.execute("INSERT INTO bookings (key, payment, amount) VALUES (%s, %s, %s) ON CONFLICT (key) DO NOTHING",
                     (key, payment["id"], payment["amount"]))


consumer.subscribe([os.environ["LAB_INPUT_TOPIC"]])
while True:
    messages = [message for message in consumer.consume(100, timeout=0.1) if not message.error()]
    if not messages:
        continue
    for message in messages:
        book(json.loads(message.value()))
    try:
        consumer.commit(asynchronous=False)
    except KafkaException as error:
        print("the commit failed:", error, file=sys.stderr)
