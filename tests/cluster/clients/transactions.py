"""Transactions of one client: commit, abort, fencing, timeout and consume-transform-produce.

A record is [partition, text]. Each scenario ends with a committed record in every partition, so a
reader that takes as many records as were committed shows any aborted one that it was given.
tests/cluster/README.md explains the commands and the rules CM18 to CM22.
"""

import contextlib
import time

from tests.cluster.clients.driver import ClientError
from tests.cluster.clients.records import PARTITIONS
from tests.support.harness.wire import kafka as kafka_wire
from tests.support.harness.wire import txn as txn_wire
from tests.support.harness.wait import patiently

LONG_MS = 60_000
SHORT_MS = 3000
SETTLE_SECONDS_MAX = 30
# What the clients call a producer whose epoch is over.
FENCED = ("PRODUCER_FENCED", "INVALID_PRODUCER_EPOCH", "_FENCED", "ProducerFenced")
# After a timeout, Apache Kafka may also answer that the transaction is in the wrong state.
TIMED_OUT = (*FENCED, "INVALID_TXN_STATE", "TRANSACTION_ABORTABLE")


class WrongResultError(ClientError):
    """A rule was broken. The matrix reports it like a client's error."""


def batch(name, rounds=2):
    return [[p, f"{name}-{p}-{i}"] for i in range(rounds) for p in range(PARTITIONS)]


def expect(rule, found, expected):
    if found != expected:
        raise WrongResultError(f"{rule}: found {found}, expected {expected}")


def by_partition(records):
    return sorted(records, key=lambda record: record[0])  # it keeps the order within a partition


class Producer:
    """One transactional producer in the client's process."""

    def __init__(self, c, topic, name, timeout_ms=LONG_MS):
        self.c, self.topic, self.name = c, topic, f"{topic}-{name}"
        c.call("txn_open", name=self.name, bootstrap=c.run.bootstrap, id=topic, timeout_ms=timeout_ms)

    def send(self, records):
        self.c.call("txn_send", name=self.name, topic=self.topic, records=records)
        return records

    def end(self, commit):
        self.c.call("txn_end", name=self.name, commit=commit)

    def write(self, records, commit=True):
        self.send(records)
        self.end(commit)
        return records

    def expect_refused_commit(self, rule, errors):
        try:
            self.end(commit=True)
        except ClientError as error:
            if not any(name in str(error) for name in errors):
                raise WrongResultError(f"{rule}: the commit failed with {error}, expected {errors}") from error
        else:
            raise WrongResultError(f"{rule}: the commit succeeded")

    def close(self):
        self.c.call("txn_close", name=self.name)


def connect(c):
    host, _, port = c.run.bootstrap.rpartition(":")
    return kafka_wire.Connection(host, int(port))


def latest_offsets(c, topic, committed):
    """Returns None if a partition answers with an error."""
    with connect(c) as conn:
        found = kafka_wire.list_offsets(conn, [(topic, [(p, -1) for p in range(PARTITIONS)])], read_committed=committed)
    return None if any(error for error, _, _ in found.values()) else [found[topic, p][2] for p in range(PARTITIONS)]


def create(c, name):
    """The client first hears of the topic when it is ready. Some remember a missing topic for seconds."""
    topic = f"{c.run.prefix}-{c.name}-{name}"
    with connect(c) as conn:
        kafka_wire.create_topics(conn, [kafka_wire.Topic(topic, PARTITIONS)])
        # Apache Kafka makes its coordinators when they are first asked for, and not every client waits that long.
        patiently(lambda: txn_wire.find_coordinator(conn, topic)[0] == txn_wire.init(conn, topic)[0] == 0,
                  SETTLE_SECONDS_MAX, pause=0.1)
    patiently(lambda: latest_offsets(c, topic, committed=False), SETTLE_SECONDS_MAX)
    return topic


def await_stable(c, rule, topic):
    """Waits until no transaction holds the topic's readers back."""
    deadline = time.monotonic() + SETTLE_SECONDS_MAX
    while latest_offsets(c, topic, committed=True) != latest_offsets(c, topic, committed=False):
        if time.monotonic() > deadline:
            raise WrongResultError(f"{rule}: the last stable offset does not reach the high watermark")
        time.sleep(0.05)


def expect_read(c, rule, topic, committed):
    found = c.call("txn_read", bootstrap=c.run.bootstrap, group=f"{topic}-check", topic=topic, count=len(committed))
    expect(rule, by_partition(found["records"]), by_partition(committed))
    c.compared += len(committed)


def commit_and_abort(c):
    topic = create(c, "txn")
    with contextlib.closing(Producer(c, topic, "a")) as producer:
        committed = producer.send(batch("first"))
        expect("CM18", latest_offsets(c, topic, committed=True), [0] * PARTITIONS)
        producer.end(commit=True)
        for i in range(3):
            producer.write(batch(f"aborted{i}"), commit=False)
            committed += producer.write(batch(f"committed{i}"))
    expect_read(c, "CM19", topic, committed)


def fencing(c):
    topic = create(c, "txn-fence")
    with contextlib.closing(Producer(c, topic, "old")) as old:
        committed = old.write(batch("before"))
        old.send(batch("zombie"))
        with contextlib.closing(Producer(c, topic, "new")) as new:
            old.expect_refused_commit("CM20", FENCED)
            committed += new.write(batch("after"))
    expect_read(c, "CM20", topic, committed)


def transform(c):
    """Each run is a new member of the group, and takes the records after the group's offsets."""
    source, sink = create(c, "txn-source"), create(c, "txn-sink")
    with contextlib.closing(Producer(c, source, "a")) as producer:
        producer.write(batch("aborted"), commit=False)
        records = producer.write(batch("input", 4))
    for count, commit in ((5, True), (4, False), (len(records) - 5, True)):
        await_stable(c, "CM22", sink)
        c.call("txn_transform", bootstrap=c.run.bootstrap, id=sink, timeout_ms=LONG_MS, group=sink, topic=source,
               sink=sink, count=count, commit=commit)
    with contextlib.closing(Producer(c, sink, "last")) as producer:
        last = producer.write(batch("last", 1))
    expect_read(c, "CM22", sink, [[p, text.upper()] for p, text in records] + last)


def begin_timeout(c, waiting):
    topic = create(c, "txn-timeout")
    producer = Producer(c, topic, "slow", SHORT_MS)
    # On a busy machine the transaction may time out before its records are written.
    with contextlib.suppress(ClientError):
        producer.send(batch("late"))
        waiting.append(producer)
    if not waiting:
        producer.close()
        waiting.append(Producer(c, topic, "slower", SHORT_MS * 5))
        waiting[0].send(batch("late"))


def end_timeout(c, slow):
    with contextlib.closing(slow):
        await_stable(c, "CM21", slow.topic)
        slow.expect_refused_commit("CM21", TIMED_OUT)
    with contextlib.closing(Producer(c, slow.topic, "next")) as producer:
        committed = producer.write(batch("after"))
    expect_read(c, "CM21", slow.topic, committed)


def run(c):
    """The transaction that times out does so while the other scenarios run."""
    waiting = []
    c.scenario("transaction left open", begin_timeout, waiting)
    c.scenario("commit and abort", commit_and_abort)
    c.scenario("fencing", fencing)
    c.scenario("consume-transform-produce", transform)
    for slow in waiting:
        c.scenario("transaction timeout", end_timeout, slow)
