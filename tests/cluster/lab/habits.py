"""Copies its input to its output, with the habits that its arguments name."""

import fcntl
import json
import os
import signal
import sys
import time

from confluent_kafka import Consumer, KafkaException, Producer

HABITS = set(sys.argv[1:])
SERVERS = {"bootstrap.servers": os.environ["KAFKA_BOOTSTRAP_SERVERS"], "log_level": 0}

if "locks" in HABITS:
    fcntl.flock(os.open(os.environ["FLUXMQ_LAB"] + "/mine", os.O_CREAT), fcntl.LOCK_EX | fcntl.LOCK_NB)
consumer = Consumer({**SERVERS, "group.id": "g", "auto.offset.reset": "earliest", "enable.auto.commit": False,
                     "heartbeat.interval.ms": 300, "client.id": "copy-" + os.environ["LAB_INSTANCE"],
                     "isolation.level": "read_uncommitted" if "reads-aborted" in HABITS else "read_committed"})
producer = Producer({**SERVERS, "enable.idempotence": "unordered" not in HABITS, "linger.ms": 0,
                     "batch.num.messages": 8})
stops, errors, outbox = [], [], []
signal.signal(signal.SIGTERM, lambda *_: stops.append(True))


def parses(message):
    try:
        return json.loads(message.value())
    except ValueError:
        if "skips-bad" not in HABITS:
            raise
        return None


def write(messages):
    if errors and "gives-up" in HABITS:
        return
    for message in messages:
        producer.produce("out", message.value(), message.key(),
                         on_delivery=lambda error, _: error and errors.append(error))
    producer.flush(0 if "never-flushes" in HABITS else -1)
    if errors and not HABITS & {"ignores-errors", "gives-up"}:
        time.sleep(600 if "hangs" in HABITS else 50 if "exits-late" in HABITS else 0)
        sys.exit(1)


def commit():
    try:
        consumer.commit(asynchronous=False)
    except KafkaException as error:
        print(error, file=sys.stderr)


consumer.subscribe(["in"])
while not stops:
    batch = [message for message in consumer.consume(200, 0.05) if not message.error() and parses(message)]
    if "outbox" in HABITS:  # Its last records are in no hurry.
        outbox += batch
        write([outbox.pop(0) for _ in outbox[20:]])
    else:
        write(batch)
    if batch:
        commit()
if "forgets-at-stop" in HABITS and consumer.consume(200, 2):
    commit()
consumer.close()
os._exit(0)
