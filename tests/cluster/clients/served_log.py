"""A partition as raw Fetch requests show it, checked against its history.

tests/cluster/README.md has the rules CH1 to CH7.
"""

import functools
import itertools
import random

from tests.support.harness.wire import kafka as wire
from tests.support.harness.wire.txn import CONTROL, TRANSACTIONAL

APPEND_TIME, DELETE_HORIZON = 0x08, 0x40
LARGE_FETCH = 1 << 20
FILLER_PRODUCER_ID = 2**63 - 1  # of the marker that stands for a log's last record (docs/internals/compaction.md)


@functools.lru_cache(maxsize=20_000)
def records_of(batch):
    """Returns [(offset, timestamp, key, value, headers)]."""
    if wire.crc32c(batch.data[21:]) != batch.crc:
        raise wire.WireError(f"the CRC of {describe(batch)} is wrong")
    found = wire.decode_records(batch)
    return [(r[0], batch.max_timestamp, *r[2:]) for r in found] if batch.attributes & APPEND_TIME else found


def describe(batch):
    words = [f"{batch.base_offset}..{batch.last_offset}", f"{batch.count} records", f"epoch {batch.leader_epoch}"]
    words += [f"producer {batch.producer_id}"] * (batch.producer_id >= 0)
    words += [f"codec {batch.compression}"] * bool(batch.compression)
    flags = {"control": CONTROL, "transactional": TRANSACTIONAL, "delete horizon": DELETE_HORIZON}
    return "[" + ", ".join(words + [name for name, flag in flags.items() if batch.attributes & flag]) + "]"


class ServedLog:
    """`records` has the data records by offset, and `markers` the offsets of the control records."""

    def __init__(self, history):
        self.history, self.name = history, history.name
        self.batches, self.start = [], history.list_offset(wire.EARLIEST)
        self.end, self.last_stable = history.list_offset(wire.LATEST), history.list_offset(wire.LATEST, committed=True)
        offset = self.start
        while offset < self.end and (batches := self.fetch(offset, LARGE_FETCH)) and batches[-1].last_offset >= offset:
            self.batches += batches
            offset = batches[-1].last_offset + 1

    def fetch(self, offset, size, committed=False, version=12):
        h = self.history
        (part,) = wire.fetch(h.conn, [(h.topic, [(h.partition, offset)])], version, partition_bytes=size,
                             isolation=int(committed))
        if part.error:
            raise wire.KafkaError(part.error, f"Fetch of {h.name} at {offset}")
        return wire.split_batches(part.records)

    @functools.cached_property
    def records(self):
        return data_records(self.batches, self.start)

    @functools.cached_property
    def markers(self):
        return {b.base_offset for b in self.batches
                if b.attributes & CONTROL and b.count and b.producer_id != FILLER_PRODUCER_ID}

    def overlapping_aborts(self):
        """Returns the first offset of two aborted transactions that overlap and still have their markers, or None."""
        aborted = [t for t in self.history.aborted if t.marker_offset in self.markers]
        return min((min(a.first_offset, b.first_offset) for a, b in itertools.combinations(aborted, 2)
                    if b.first_offset < a.marker_offset), default=None)

    def limit(self, committed):
        return self.last_stable if committed else self.end

    def around(self, offset, reach=3):
        """The batches near an offset, for the report of a failure."""
        at = next((i for i, b in enumerate(self.batches) if b.last_offset >= offset), len(self.batches))
        return (f"{self.name} has offsets {self.start} to {self.end}, and near {offset}: " +
                " ".join(map(describe, self.batches[max(at - reach, 0):at + reach])))

    def differences(self):
        """Yields what breaks CH1 and CH2."""
        h = self.history
        expected = h.end, max(h.last_stable_offset, self.start)
        if (self.end, self.last_stable) != expected:
            yield f"CH1: {h.name}: the end and the last stable offset are {self.end, self.last_stable}, not {expected}"
        expired = all(r.timestamp < h.retention_edge_ms for at, r in h.written.items()
                      if h.deleted_before <= at < self.start and r.is_committed and self.is_last_value(at))
        if self.start < h.deleted_before or not expired:
            yield f"CH1: {h.name} starts at {self.start}, and DeleteRecords asked for {h.deleted_before}"
        for offset in self.markers & h.written.keys():
            yield f"CH1: a marker has the offset of a record. {self.around(offset)}"
        for offset, (timestamp, *content) in self.records.items():
            r = h.written.get(offset)
            if not r or content != [r.key, r.value, r.headers] or h.topic != "stamped" and timestamp != r.timestamp:
                yield f"CH1: {h.name}@{offset} is {(timestamp, *content)!r:.200}, but written was {r!r:.200}"
        found = last_offsets(h, self.records)
        for key, offset in self.last_written.items():
            if offset >= self.start and found.get(key) != offset:
                if h.written[offset].value is not None:
                    yield f"CH2: the last value of {key} is lost. {self.around(offset)}"
                elif key in found and h.written[found[key]].value is not None:
                    yield f"CH2: {key} was deleted at {offset} and has returned. {self.around(found[key])}"

    @functools.cached_property
    def last_written(self):
        return last_offsets(self.history, self.history.written)

    def is_last_value(self, offset):
        record = self.history.written[offset]
        return record.value is not None and self.last_written.get(record.key) == offset

    def bad_responses(self, is_frozen):
        """Yields what breaks CH3 and CH4, in a walk batch by batch and at random offsets."""
        rng = random.Random(self.name)
        requests = [(offset, 1, False) for offset in (self.start, *(b.last_offset + 1 for b in self.batches))]
        requests += [(self.start, LARGE_FETCH, committed) for committed in (False, True)]
        requests += [(rng.randint(self.start, self.end), rng.choice((1, 100, 300, 1000)), rng.random() < 0.5)
                     for _ in range(20)]
        for offset, size, committed in requests:
            if offset < self.limit(committed):
                batches = self.fetch(offset, size, committed, rng.choice((10, 12)))
                if fault := self.fault_of(batches, offset, self.limit(committed), is_frozen):
                    yield (f"{fault}: a Fetch of {size} bytes at {self.name}@{offset} returns " +
                           f"{' '.join(map(describe, batches)):.600}")

    def fault_of(self, batches, offset, limit, is_frozen):
        if not batches or batches[-1].last_offset < offset:
            return "CH3: no progress"
        if any(a.last_offset >= b.base_offset for a, b in itertools.pairwise(batches)):
            return "CH3: batches overlap"
        if batches[-1].last_offset >= limit:
            return "CH3: a batch beyond the end"
        if any(b.producer_id == FILLER_PRODUCER_ID and b.last_offset != limit - 1 for b in batches) and is_frozen:
            return "CH3: a filler before the end"
        if is_frozen and data_records(batches, offset) != {
                at: r for at, r in self.records.items() if offset <= at <= batches[-1].last_offset}:
            return "CH3: other records than in a read from the start"
        if any(b.attributes & CONTROL and not b.count for b in batches):
            return "CH4: a control batch without its record"
        if any(a.count == b.count == 0 for a, b in itertools.pairwise(batches)):
            return "CH4: two empty batches in a row"
        if not any(b.count for b in batches) and batches[-1].last_offset + 1 < limit:
            return "CH4: only empty batches before the end"
        return None


def data_records(batches, start):
    return {r[0]: r[1:] for b in batches if b.count and not b.attributes & CONTROL
            for r in records_of(b) if r[0] >= start}


def last_offsets(history, offsets):
    """Returns {key: the last of the offsets that has a committed record with this key}."""
    committed = ((at, history.written.get(at)) for at in sorted(offsets))
    return {r.key: at for at, r in committed if r and r.is_committed and r.key is not None}
