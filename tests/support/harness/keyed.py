"""Keyed records in partition 0 of a compacted topic, and what its log must contain."""

from tests.support.harness.wire import kafka as wire
from tests.support.harness.cluster import PATIENCE
from tests.support.harness.wait import patiently

# With these, a log is cleaned within about a second of a write.
EAGER_BROKER = {"log.cleaner.backoff.ms": 50}
EAGER_TOPIC = {"cleanup.policy": "compact", "segment.ms": "100", "max.compaction.lag.ms": "200",
               "min.cleanable.dirty.ratio": "0", "delete.retention.ms": "100"}
ANY_REPLICA = (-2, -1)


def read_log(conn, topic, partition=0):
    """-> [(offset, key, value)] up to the high watermark of the replica behind `conn`"""
    records, offset = [], 0
    while True:
        (part,) = wire.fetch(conn, [(topic, [(partition, offset)])], replica=ANY_REPLICA)
        if part.error:
            raise wire.KafkaError(part.error, topic)
        for batch in wire.split_batches(part.records):
            records += [(at, key, value) for at, _, key, value, _ in wire.decode_records(batch) if at >= offset]
            offset = batch.last_offset + 1
        if offset >= part.high_watermark:
            return records


def last_values(records):
    """-> {key: value} without the deleted keys"""
    values = {key: value for _, key, value in records}
    return {key: value for key, value in values.items() if value is not None}


def is_compacted(records):
    """Whether each key has one record at most, and none is a tombstone. A tombstone that ends the log stays."""
    ends_with_tombstone = bool(records) and records[-1][2] is None
    return len(records) - ends_with_tombstone == len(last_values(records))


def await_compacted(broker, topic):
    """-> the records, once no superseded record and no tombstone is left"""
    found = []

    def compacted():
        """a log without superseded records and tombstones"""
        with broker.connect() as conn:
            found[:] = read_log(conn, topic)
        return is_compacted(found)
    patiently(compacted, PATIENCE, 0.05)
    return found


class KeyedTopic:
    """Writes to the topic, and remembers the last acknowledged value of each key."""

    def __init__(self, name):
        self.name, self.values, self.written = name, {}, 0

    def write(self, conn, pairs, compression=wire.NONE):
        """pairs: [(key, value)]; a value of None is a tombstone"""
        batch = wire.encode_batch([(key, value, ()) for key, value in pairs], compression=compression)
        wire.produce(conn, self.name, 0, batch)
        self.written += len(pairs)
        for key, value in pairs:
            if value is None:
                self.values.pop(key, None)
            else:
                self.values[key] = value

    def write_random(self, conn, rng, count, keys):
        """Low keys are written often, and one record in five is a tombstone."""
        pairs = [(b"key-%d" % rng.randrange(1 + rng.randrange(keys)),
                  None if rng.random() < 0.2 else b"%d " % (self.written + i) * 10) for i in range(count)]
        self.write(conn, pairs, rng.choice([wire.NONE, wire.GZIP]))

    def differences(self, records):
        """-> {key: (found, expected)} for at most five keys"""
        found = last_values(records)
        wrong = [key for key in found.keys() | self.values.keys() if found.get(key) != self.values.get(key)]
        return {key: (found.get(key), self.values.get(key)) for key in sorted(wrong)[:5]}
