"""Forwards events in batches, exactly once.

With --bug, it keeps its unfinished batch when it loses its partitions, and so reads the same events into it again.
"""

import os
import sys
import time

from confluent_kafka import Consumer, KafkaException, Producer, TopicPartition

BUG = "--bug" in sys.argv
SERVERS = {"bootstrap.servers": os.environ["KAFKA_BOOTSTRAP_SERVERS"]}
BATCH_RECORDS, BATCH_SECONDS = 500, 1

consumer = Consumer({**SERVERS, "group.id": "batcher", "auto.offset.reset": "earliest", "enable.auto.commit": False})
# After a broker's restart, librdkafka 2.16 can wait in send_offsets_to_transaction until a connection opens or closes.
producer = Producer({**SERVERS, "transactional.id": "batcher", "connections.max.idle.ms": 5000})
batch = []


def revoked(*_):
    if not BUG:
        batch.clear()


def retrying(call, *arguments):
    """Any other error ends the process, whose next run begins at the committed offsets."""
    while True:
        try:
            return call(*arguments)
        except KafkaException as error:
            if not error.args[0].retriable():
                raise


def write_batch():
    producer.begin_transaction()
    for event in batch:
        producer.produce(os.environ["LAB_OUTPUT_TOPIC"], event.value(), event.key())
    last = {event.partition(): event for event in batch}
    offsets = [TopicPartition(event.topic(), event.partition(), event.offset() + 1) for event in last.values()]
    retrying(producer.send_offsets_to_transaction, offsets, consumer.consumer_group_metadata())
    retrying(producer.commit_transaction)
    batch.clear()


retrying(producer.init_transactions)
consumer.subscribe([os.environ["LAB_INPUT_TOPIC"]], on_revoke=revoked)
while True:
    message = consumer.poll(0.1)
    if message is not None and not message.error():
        if not batch:
            due = time.monotonic() + BATCH_SECONDS
        batch.append(message)
    if batch and (len(batch) >= BATCH_RECORDS or time.monotonic() >= due):
        write_batch()
