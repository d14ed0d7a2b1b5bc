"""An application for reference_test.py. Its first argument is the shape of its output.

copy     passes each value on as it is
offsets  writes each record's offset
filter   drops the small amounts, and stamps the others with the time
total    writes each key's sum so far, and resumes from its file
insert   adds a row to the table
upsert   does so by the record's id

It works at least once. With --commits-first, it works at most once.
With --own-offsets, it commits none, and stores them in the database after the rows.
If a write of `filter` fails and it has --dead-letters, it sends the record to the topic `dead`.
"""

import json
import os
import sqlite3
import sys
import time

from confluent_kafka import Consumer, KafkaException, Producer

SHAPE = sys.argv[1]
OWNS_OFFSETS = "--own-offsets" in sys.argv
SERVERS = {"bootstrap.servers": os.environ["KAFKA_BOOTSTRAP_SERVERS"]}

consumer = Consumer({**SERVERS, "group.id": "shapes", "auto.offset.reset": "earliest", "enable.auto.commit": False,
                     "session.timeout.ms": 6000 if OWNS_OFFSETS else 45000,
                     "isolation.level": "read_uncommitted" if "--reads-aborted" in sys.argv else "read_committed"})
producer = Producer({**SERVERS, "enable.idempotence": True})
database = sqlite3.connect("state.db", timeout=60)
database.execute(f"create table if not exists orders (id {'unique' * (SHAPE == 'upsert')}, key, amount)")
database.execute("create table if not exists offsets (part unique, next)")


def on_delivery(error, message):
    if error and "--dead-letters" in sys.argv:
        producer.produce("dead", message.value(), message.key())


def is_kept(order):
    return order["amount"] > 50


def work(messages):
    if SHAPE in ("copy", "offsets"):
        for message in messages:
            producer.produce("out", message.value() if SHAPE == "copy" else json.dumps({"offset": message.offset()}),
                             message.key())
        messages = []
    orders = [json.loads(message.value()) for message in messages]
    with database:
        database.executemany("insert or replace into orders values (:id, :key, :amount)", orders)
    if SHAPE == "filter":
        for order in orders:
            if is_kept(order):
                producer.produce("out", json.dumps({**order, "audit": {"at": time.time()}}), order["key"],
                                 on_delivery=on_delivery)
    if SHAPE == "total":
        rows = "(select distinct * from orders)" if "--deduplicates" in sys.argv else "orders"
        for key, total in database.execute(f"select key, sum(amount) from {rows} group by key"):
            producer.produce("out", json.dumps({"total": total}), key)
    producer.flush()


def commit():
    try:
        consumer.commit(asynchronous=False)
    except KafkaException as error:
        print("the commit failed:", error, file=sys.stderr)


def resume(_, partitions):
    stored = dict(database.execute("select * from offsets"))
    for p in partitions:
        p.offset = stored.get(p.partition, 0)
    consumer.assign(partitions)


def poll():
    return [message for message in consumer.consume(100, timeout=0.1) if not message.error()]


def batches():
    """Tests aim a fault at the first commit, which must therefore cover some output that can be lost or repeated.
    The first poll may return so few records that a filter drops them all, so a filter polls until it keeps one."""
    first = poll()
    while SHAPE == "filter" and not any(is_kept(json.loads(message.value())) for message in first):
        first += poll()
    yield first
    while True:
        yield poll()


consumer.subscribe(os.environ["LAB_INPUT_TOPIC"].split(","), **({"on_assign": resume} if OWNS_OFFSETS else {}))
for batch in batches():
    if batch and OWNS_OFFSETS:
        work(batch)
        with database:
            database.executemany("insert or replace into offsets values (?, ?)",
                                 [(message.partition(), message.offset() + 1) for message in batch])
    elif batch and "--commits-first" in sys.argv:
        commit()
        work(batch)
    elif batch:
        work(batch)
        commit()
