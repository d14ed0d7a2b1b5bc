"""Runs scenarios of raw share requests on one node, of fluxmq or Apache Kafka. Each gets its own topic and group."""

import contextlib
import itertools
import traceback

from tests.runner.options import KAFKA_BROKER, Option
from tests.support.harness import broker as brokers
from tests.support.harness.checks import check
from tests.support.harness.wait import patiently
from tests.support.harness.wire import kafka as wire
from tests.support.harness.wire import schema, share

OPTIONS = {"kafka_broker": KAFKA_BROKER, "only": Option("", "run only the scenarios with this in their name")}
PROPERTIES = {**share.ONE_NODE, "offsets.topic.num.partitions": 1, "transaction.state.log.num.partitions": 1,
              "group.share.assignment.interval.ms": 0, "group.share.record.lock.duration.ms": 3600000,
              "group.share.max.record.lock.duration.ms": 3600000}
UNKNOWN_PARTITION, NOT_LEADER, INVALID_REQUEST, UNKNOWN_TOPIC_ID = 3, 6, 42, 100
FOREVER_MS = 3600000  # If a fetch with this MaxWaitMs is not woken, the socket's timeout fails the test.
RECORD_LIMIT = {"ShareAcquireMode": 1}
_numbers = itertools.count()


def batch_of(count, size=1):
    return wire.encode_batch([(None, bytes(size), ())] * count)


class Member(share.Session):
    """An open session on all partitions of a Queue."""

    def __init__(self, queue, conn, **options):
        super().__init__(conn, queue.name, **options)
        self.place = queue.place
        assert self.fetch(queue.places, MaxRecords=0).error == 0

    def take(self, **fields):
        """Returns the first response that has records."""
        def delivered():
            response = self.fetch(**{"MaxWaitMs": 500} | fields)
            assert response.error == 0
            return response.acquired and response
        return patiently(delivered, 30, pause=0, what="records")

    def gets_nothing(self):
        response = self.fetch(MaxWaitMs=30)
        return not (response.error or response.acquired or any(p.error for p in response.partitions.values()))

    def settle(self, *acknowledgements, **fields):
        """Acknowledges in partition 0, and returns the error."""
        response = self.acknowledge({self.place: acknowledgements}, **fields)
        return response.error or response.partitions[self.place].error

    def drain(self, count, **fields):
        """Accepts what it acquires until it has had `count` records, and returns them."""
        records = []
        while len(records) < count:
            response = self.take(**fields)
            records += response.records
            assert self.settle(*((first, last, share.ACCEPT) for first, last, _ in response.acquired)) == 0
        return records


class Queue(contextlib.ExitStack):
    """A topic, and a share group of the same name that reads it from the start."""

    def __init__(self, broker, partitions=1, group=None, topic=None):
        super().__init__()
        self.broker, self.name = broker, f"queue-{next(_numbers)}"
        self.conn = self.connect()
        self.topic_id = wire.create_topics(self.conn, [wire.Topic(self.name, partitions, topic)])[self.name][2]
        self.places = [(self.topic_id, index) for index in range(partitions)]
        self.place = self.places[0]
        share.set_group_configs(self.conn, self.name, {"share.auto.offset.reset": "earliest", **(group or {})})
        self.enter_context(share.Consumer(broker, self.name, self.name))

    def connect(self, **options):
        return self.enter_context(self.broker.connect(**options))

    def member(self, conn=None, **options):
        return Member(self, conn or self.connect(), **options)

    def produce(self, *counts, partition=0, size=1):
        """Writes one batch for each count."""
        batches = {count: batch_of(count, size) for count in set(counts)}
        for count in counts:
            wire.produce(self.conn, self.name, partition, batches[count])

    def progress(self):
        """Returns the start offset and the lag of partition 0."""
        (group,) = schema.call(self.conn, "DescribeShareGroupOffsets", 1, {"Groups": [
            {"GroupId": self.name, "Topics": [{"TopicName": self.name, "Partitions": [0]}]}]})["Groups"]
        (partition,) = group["Topics"][0]["Partitions"]
        return partition["StartOffset"], partition["Lag"]

    def is_finished_at(self, offset):
        """Apache Kafka reports an older start offset, so only its lag counts."""
        start, lag = self.progress()
        return lag == 0 and (start == offset or bool(self.broker.jars))


class Scenarios(list):
    fixture, properties = Queue, PROPERTIES  # The tests of streams groups replace these.

    def add(self, like_kafka=True, **queue_options):
        """Decorates a function of a Queue."""
        return lambda function: self.append((function, like_kafka, queue_options))

    def run(self, options, properties=None, node=brokers.Broker):
        with node(**brokers.broker_choice(options), properties=self.properties | (properties or {})) as broker:
            broker.start(timeout=300)
            for function, like_kafka, queue_options in self:
                if (like_kafka or broker.binary) and options.only in function.__name__:
                    failure = _failure_of(function, self.fixture, broker, queue_options)
                    check(not failure, function.__name__.replace("_", " "), failure)
            if broker.binary:
                check(broker.stop() == 0, "the node stops cleanly", broker.log_tail())


def _failure_of(function, fixture, broker, queue_options):
    try:
        with fixture(broker, **queue_options) as queue:
            function(queue)
    except (AssertionError, KeyError, TimeoutError, brokers.NotReady, wire.KafkaError):
        return traceback.format_exc()
    return None
