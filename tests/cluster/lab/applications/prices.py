"""Keeps the latest price of each product in PostgreSQL.

With --bug, it updates a row whatever its version is. So an instance that has lost its partitions during a pause writes
old prices over newer ones.
"""

import json
import os
import sys

import psycopg
from confluent_kafka import Consumer, KafkaException

UPSERT = """INSERT INTO prices (product, amount, version) VALUES (%s, %s, %s)
            ON CONFLICT (product) DO UPDATE SET amount = excluded.amount, version = excluded.version"""
if "--bug" not in sys.argv:
    UPSERT += " WHERE prices.version < excluded.version"

database = psycopg.connect(os.environ["DATABASE_URL"], autocommit=True)
consumer = Consumer({"bootstrap.servers": os.environ["KAFKA_BOOTSTRAP_SERVERS"], "group.id": "prices",
                     "auto.offset.reset": "earliest", "enable.auto.commit": False})

consumer.subscribe([os.environ["LAB_INPUT_TOPIC"]])
while True:
    changes = [message for message in consumer.consume(100, timeout=0.1) if not message.error()]
    if not changes:
        continue
    for change in changes:
        database.execute(UPSERT, (change.key().decode(), json.loads(change.value())["amount"], change.offset()))
    try:
        consumer.commit(asynchronous=False)
    except KafkaException as error:
        print("the commit failed:", error, file=sys.stderr)
