"""Writes the seeded random histories of histories_test.py, and remembers what it wrote.

Each partition has its own history and its own producers. The seed decides what is written. When the cleaner runs is up
to the broker, so two runs of one seed may leave different logs.
"""

import collections
import concurrent.futures
import dataclasses
import random
import time

from tests.support.harness.wire import kafka as wire
from tests.support.harness.wire import txn as txn_wire
from tests.support.harness.wait import patiently
from tests.support.harness.keyed import EAGER_TOPIC

HOUR_MS = 3_600_000
PATIENCE = 60
TRANSACTION_TIMEOUT_MS = 900_000
# The broker is still loading, or has not finished the transaction before.
RETRIABLE = {3, 5, 6, 14, 15, 16, 19, 51}

# How a history ends. The partitions take these in turn.
ENDINGS = ("tombstone", "commit", "abort", "value", "tombstones after values", "committed tombstone", "open",
           "all keys deleted", "two aborts")

# `configs` holds the settings at the start, and `changes` those that are set after so many chapters.
Kind = collections.namedtuple("Kind", "partitions configs changes", defaults=({},))
CHAPTERS = 4
UNTIL_LATER = {**EAGER_TOPIC, "cleanup.policy": "delete"}
KINDS = {
    "eager": Kind(len(ENDINGS), EAGER_TOPIC),
    # Without a maximum lag, the active segment is never cleaned.
    "rolled": Kind(3, {name: value for name, value in EAGER_TOPIC.items() if name != "max.compaction.lag.ms"}),
    "late": Kind(3, UNTIL_LATER, {2: {"cleanup.policy": "compact"}}),
    "trimmed": Kind(5, {**EAGER_TOPIC, "cleanup.policy": "compact,delete"}, {2: {"retention.ms": 9 * HOUR_MS}}),
    "keeping": Kind(2, {**EAGER_TOPIC, "delete.retention.ms": 24 * HOUR_MS}),
    "stamped": Kind(2, {**EAGER_TOPIC, "message.timestamp.type": "LogAppendTime"}),
    "formerly": Kind(2, EAGER_TOPIC, {3: {"cleanup.policy": "delete"}}),
    # This one is cleaned only once, so its many full segments lose their records and are not merged.
    "bulky": Kind(1, {"cleanup.policy": "delete", "segment.bytes": 1 << 20, "segment.ms": 100},
                  {CHAPTERS: {"cleanup.policy": "compact"}}),
}


@dataclasses.dataclass
class Transaction:
    first_offset: int
    outcome: str = "open"  # or "commit" or "abort"
    marker_offset: int = -1


@dataclasses.dataclass
class Record:
    timestamp: int
    key: bytes | None
    value: bytes | None
    headers: list
    transaction: Transaction | None = None

    @property
    def is_committed(self):
        return self.transaction is None or self.transaction.outcome == "commit"


@dataclasses.dataclass
class Producer:
    """A plain producer has no id, and only a transactional one has a name."""
    name: str | None = None
    id: int = -1
    epoch: int = -1
    sequence: int = 0
    bumps_epoch: bool = False  # with each transaction (KIP-890)
    transaction: Transaction | None = None


def accepted(what, request):
    """Repeats request(), which returns (error, result), while its error is retriable. Returns the result."""
    deadline = time.monotonic() + PATIENCE
    while True:
        error, result = request()
        if not error:
            return result
        if error not in RETRIABLE or time.monotonic() > deadline:
            raise wire.KafkaError(error, what)
        time.sleep(0.005)


class History:
    """One partition. `written` has each record by its offset. The other offsets below `end` are markers."""

    def __init__(self, seed, topic, partition, ending):
        self.topic, self.partition, self.ending = topic, partition, ending
        self.name, self.conn = f"{topic}-{partition}", None
        self.rng = rng = random.Random(f"{seed} {self.name}")
        self.written, self.aborted, self.end, self.deleted_before = {}, [], 0, 0
        self.keys = [b"key-%d" % i for i in range(rng.choice((2, 5, 12)))]
        self.codecs = rng.choice((range(5), range(5), [rng.randrange(5)]))
        self.batch_sizes = rng.choice(((1,), (1, 1, 2, 5), (1, 3, 8, 20)))
        self.plain, self.idempotent = Producer(), [Producer(), Producer()]
        self.transactional = [Producer(f"{self.name}-{i}", bumps_epoch=rng.random() < 0.5) for i in range(2)]
        self.producers = rng.choice(([self.plain], self.idempotent, self.transactional,
                                     *[[self.plain, *self.idempotent, *self.transactional]] * 3))
        # Markers have the broker's time, and would keep retention from a segment. They also outlast all records.
        self.shows_retention = self.name == "trimmed-0"
        self.deletes_records = topic == "trimmed" and not self.shows_retention
        if self.shows_retention or (topic, ending) == ("eager", "all keys deleted"):
            self.producers = [self.plain]
        # A replay has old timestamps, whose jumps roll segments. No producer expires within these hours.
        self.replays = topic == "trimmed" or topic != "stamped" and rng.random() < 0.6
        self.clock_ms = int(time.time() * 1000) - 12 * HOUR_MS
        # Retention may delete the records that are older than this.
        self.retention_edge_ms = self.clock_ms + 3 * HOUR_MS if topic == "trimmed" else 0

    @property
    def last_stable_offset(self):
        return min((p.transaction.first_offset for p in self.transactional if p.transaction), default=self.end)

    def list_offset(self, which, committed=False):
        place = self.topic, self.partition
        return accepted(f"ListOffsets of {self.name}", lambda: wire.list_offsets(
            self.conn, [(self.topic, [(self.partition, which)])], read_committed=committed)[place][::2])

    # ---- steps ----

    def restart(self, producer):
        """A new instance of the producer. The broker aborts the transaction that the old one left open."""
        if producer is self.plain:
            return
        new = accepted(f"InitProducerId for {self.name}",
                       lambda: txn_wire.init(self.conn, producer.name, TRANSACTION_TIMEOUT_MS))
        producer.id, producer.epoch, producer.sequence = new.id, new.epoch, 0
        if producer.transaction:
            self.await_marker(producer, "abort")

    def send(self, producer, pairs, codec=None):
        if producer.id < 0:
            self.restart(producer)
        place = self.topic, self.partition
        if producer.name and not producer.transaction:
            if not producer.bumps_epoch:
                accepted(f"AddPartitionsToTxn for {self.name}",
                         lambda: (txn_wire.add_partitions(self.conn, producer, [place])[place], None))
            producer.transaction = Transaction(self.end)
        self.clock_ms += self.rng.choice((1, 1, 1000))
        now = self.clock_ms if self.replays else int(time.time() * 1000)
        records = [Record(now - self.rng.randrange(3) * (i > 0), key, value,
                          self.rng.choice(([], [], [(b"at", b"%d" % (self.end + i))])), producer.transaction)
                   for i, (key, value) in enumerate(pairs)]
        codec = self.rng.choice(self.codecs) if codec is None else codec
        payload = b"".join(wire.encode_record(i, r.timestamp - now, r.key, r.value, r.headers)
                           for i, r in enumerate(records))
        batch = wire.encode_batch(records, now, producer.id, producer.epoch,
                                  -1 if producer is self.plain else producer.sequence, codec,
                                  attributes=txn_wire.TRANSACTIONAL if producer.name else 0,
                                  payload=wire.COMPRESSORS[codec](payload))
        version = 12 if producer.bumps_epoch else 11
        body = wire.produce_body([(self.topic, [(self.partition, batch)])], version=version,
                                 transactional_id=producer.name)

        def produce():
            (answer,) = wire.read_produce(self.conn.call(wire.PRODUCE, version, body), version)
            return answer.error, answer.base_offset

        offset = accepted(f"Produce to {self.name}", produce)
        if offset != self.end:
            raise wire.WireError(f"{self.name}: a batch got offset {offset}, expected {self.end}")
        self.written.update(enumerate(records, offset))
        self.end += len(records)
        producer.sequence += len(records)

    def finish(self, producer, outcome):
        if not producer.transaction:
            return
        new = accepted(f"EndTxn for {self.name}", lambda: txn_wire.end(
            self.conn, producer, outcome == "commit", version=5 if producer.bumps_epoch else 4))
        if producer.bumps_epoch:
            producer.id, producer.epoch, producer.sequence = new.id, new.epoch, 0
        self.await_marker(producer, outcome)

    def await_marker(self, producer, outcome):
        producer.transaction.outcome, producer.transaction.marker_offset = outcome, self.end
        self.aborted += [producer.transaction] * (outcome == "abort")
        producer.transaction = None
        self.end += 1

        def is_complete():
            """the end of a transaction"""
            # A transaction that is not complete at a restart would get its marker twice.
            found = txn_wire.describe(self.conn, producer.name)
            return (not found.error and not found.state.startswith("Prepare")
                    and self.list_offset(wire.LATEST) >= self.end)
        patiently(is_complete, PATIENCE, 0.002)

    def delete_records(self):
        """Any offset will do, also one inside a batch or a transaction."""
        offset = self.rng.randint(self.deleted_before, max(self.deleted_before, self.end * 2 // 3))
        place = self.topic, self.partition
        accepted(f"DeleteRecords of {self.name}",
                 lambda: wire.delete_records(self.conn, [(self.topic, [(self.partition, offset)])])[place])
        self.deleted_before = offset

    def begin_segment(self):
        """The next batch is more than segment.ms newer than all before it."""
        self.replays = False
        time.sleep(0.15)

    def pairs(self, count, keyless=False):
        """A key that is written once keeps its batch alive, while the records around it are removed."""
        rng, pairs = self.rng, []
        for offset in range(self.end, self.end + count):
            key = b"once-%d" % offset if rng.random() < 0.12 else rng.choice(self.keys)
            value = None if rng.random() < 0.2 else b"%d " % offset * rng.choice((1, 5, 40))
            pairs.append((None if keyless and rng.random() < 0.1 else key, value))
        return pairs

    # ---- chapters ----

    def chapter(self, number):
        rng = self.rng
        if self.topic == "bulky" and number == 0:
            for size in [530_000] * 14 + [1]:
                self.send(self.plain, [(self.keys[0], b"x" * size)], wire.NONE)
        if number == 2:
            self.clock_ms += 6 * HOUR_MS  # The earlier chapters are now beyond the retention of "trimmed".
            if self.shows_retention:  # The cleaner must not merge the old segments with newer ones first.
                patiently(lambda: self.list_offset(wire.EARLIEST) > 0, PATIENCE)
        for producer in self.transactional:  # After a restart, a marker is then the first batch of its leader epoch.
            if rng.random() < 0.6:
                self.finish(producer, rng.choice(("commit", "abort")))
        for _ in range(rng.randrange(4, 20)):
            producer, luck = rng.choice(self.producers), rng.random()
            if luck < 0.1:
                self.restart(producer)
            elif luck < 0.16 and self.deletes_records:
                self.delete_records()
            else:
                self.send(producer, self.pairs(rng.choice(self.batch_sizes), self.topic == "late" and number < 2))
                if rng.random() < 0.6:
                    self.finish(producer, rng.choice(("commit", "commit", "abort")))
        if number == CHAPTERS - 1:
            self.write_ending()

    def write_ending(self):
        rng, writer = self.rng, self.transactional[0]
        simple = rng.choice((self.plain, self.idempotent[0]))
        for producer in self.transactional:
            self.finish(producer, rng.choice(("commit", "abort")))
        value, tombstone = (self.keys[0], b"last"), (self.keys[1], None)
        if self.ending == "value":
            self.send(simple, [value])
        elif self.ending == "tombstone":
            self.send(simple, [tombstone])
        elif self.ending == "tombstones after values":
            self.send(simple, [value, (self.keys[1], b"deleted"), tombstone])
        elif self.ending == "all keys deleted":
            self.send(simple, [(key, None) for key in sorted({r.key for r in self.written.values()} - {None})])
        elif self.ending == "committed tombstone":
            self.send(writer, [tombstone])
            self.finish(writer, "commit")
        elif self.ending == "two aborts":
            for producer in self.transactional:
                self.send(producer, self.pairs(2))
            self.finish(writer, "abort")
            self.restart(self.transactional[1])
        elif self.ending == "open":  # The tombstone is the last record that a read_committed consumer can get.
            self.send(simple, [tombstone])
            self.begin_segment()
            self.send(writer, self.pairs(3))
        else:
            self.send(writer, self.pairs(3))
            self.finish(writer, self.ending)
        if self.deletes_records and rng.random() < 0.6:
            self.delete_records()

    def epilogue(self):
        """What arrives while the consumers wait at the end."""
        for producer in self.transactional:
            self.finish(producer, self.rng.choice(("commit", "abort")))
        self.replays = False
        self.send(self.plain, [(b"epilogue", b"the end")])


def create(broker, seed):
    """Creates the topics, and returns the history of each partition."""
    with broker.connect() as conn:
        wire.create_topics(conn, [wire.Topic(name, kind.partitions, kind.configs) for name, kind in KINDS.items()])
        accepted("FindCoordinator", lambda: txn_wire.find_coordinator(conn, "any"))
    places = [(name, p) for name, kind in KINDS.items() for p in range(kind.partitions)]
    return [History(seed, *place, ENDINGS[(seed + i) % len(ENDINGS)]) for i, place in enumerate(places)]


def in_each(broker, histories, step):
    """Calls step(history) for several histories at a time, each with a connection."""
    def run(history):
        with broker.connect(timeout=PATIENCE) as history.conn:
            return step(history)

    with concurrent.futures.ThreadPoolExecutor(8) as pool:
        return list(pool.map(run, histories))


def write_chapter(broker, histories, number):
    in_each(broker, histories, lambda history: history.chapter(number))
    with broker.connect() as conn:
        for name, kind in KINDS.items():
            if number + 1 in kind.changes:
                wire.set_topic_configs(conn, name, kind.changes[number + 1])
