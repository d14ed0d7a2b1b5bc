"""The requests of transactions, for kafka_wire.Connection. They return error codes and never retry.

    error, producer = init(conn, "id")
    add_partitions(conn, producer, [("t", 0)])
    produce(conn, producer, ("t", 0), sequence=0, value=b"x")
    end(conn, producer, commit=True)
"""

from collections import namedtuple

from tests.support.harness.wire import kafka as wire
from tests.support.harness.wire.kafka import Writer, is_flexible

FIND_COORDINATOR, ADD_PARTITIONS, ADD_OFFSETS, END_TXN, TXN_OFFSET_COMMIT = 10, 24, 25, 26, 28
UPDATE_FEATURES, DESCRIBE_TRANSACTIONS, LIST_TRANSACTIONS = 57, 65, 66
TRANSACTIONAL, CONTROL = 0x10, 0x20

Producer = namedtuple("Producer", "name id epoch")
Description = namedtuple("Description", "error state timeout_ms start_ms id epoch partitions")


def _writer(api, version):
    return Writer(is_flexible(api, version))


def _producer(w, p):
    return w.string(p.name).i64(p.id).i16(p.epoch)


def _topics(w, partitions):
    topics = {}
    for topic, index in partitions:
        topics.setdefault(topic, []).append(index)
    w.count(len(topics))
    for topic, indexes in topics.items():
        w.string(topic).i32s(indexes).tags()
    return w


def _read_errors(r, by_id=False):
    """Returns {(topic, partition): error}."""
    out = {}
    for _ in range(r.count()):
        topic = bytes(r.raw(16)) if by_id else r.string()
        for _ in range(r.count()):
            index = r.i32()
            out[topic, index] = r.i16()
            r.tags()
        r.tags()
    return out


def find_coordinator(conn, name):
    """Returns (error, node)."""
    r = conn.call(FIND_COORDINATOR, 2, Writer(False).string(name).i8(1).bytes())
    r.i32()
    error = r.i16()
    r.string()
    return error, r.i32()


def init_body(name, timeout_ms=60000, had=None, version=5):
    w = _writer(wire.INIT_PRODUCER_ID, version).string(name).i32(timeout_ms)
    if version >= 3:
        w.i64(had.id if had else -1).i16(had.epoch if had else -1)
    return w.tags().bytes()


def read_init(r, name):
    r.i32()
    return r.i16(), Producer(name, r.i64(), r.i16())


def init(conn, name, timeout_ms=60000, had=None, version=5):
    """Returns (error, Producer). `had` is the Producer that asks for a new epoch (KIP-360)."""
    return read_init(conn.call(wire.INIT_PRODUCER_ID, version, init_body(name, timeout_ms, had, version)), name)


def add_partitions(conn, producer, partitions, version=3, verify_only=False):
    """Returns {(topic, partition): error}."""
    w = _writer(ADD_PARTITIONS, version)
    if version >= 4:
        _topics(_producer(w.count(1), producer).boolean(verify_only), partitions).tags()
    else:
        _topics(_producer(w, producer), partitions)
    r = conn.call(ADD_PARTITIONS, version, w.tags().bytes())
    r.i32()
    if version >= 4:
        r.i16(), r.count(), r.string()
    return _read_errors(r)


def add_offsets(conn, producer, group, version=4):
    r = conn.call(ADD_OFFSETS, version, _producer(_writer(ADD_OFFSETS, version), producer).string(group).tags().bytes())
    r.i32()
    return r.i16()


def end(conn, producer, commit, version=4):
    """Returns (error, the Producer to continue with)."""
    r = conn.call(END_TXN, version, _producer(_writer(END_TXN, version), producer).boolean(commit).tags().bytes())
    r.i32()
    error = r.i16()
    return error, Producer(producer.name, r.i64(), r.i16()) if version >= 5 and not error else producer


def commit_offsets(conn, producer, group, offsets, *, version=4, member=("", -1), metadata=""):
    """`offsets` is {(topic, partition): offset}, with topic ids from version 6 on. Returns their errors."""
    w = _writer(TXN_OFFSET_COMMIT, version).string(producer.name).string(group).i64(producer.id).i16(producer.epoch)
    if version >= 3:
        w.i32(member[1]).string(member[0]).string(None)
    w.count(len(offsets))
    for (topic, index), offset in offsets.items():
        (w.raw if version >= 6 else w.string)(topic).count(1).i32(index).i64(offset)
        if version >= 2:
            w.i32(-1)
        w.string(metadata).tags().tags()
    r = conn.call(TXN_OFFSET_COMMIT, version, w.tags().bytes())
    r.i32()
    return _read_errors(r, version >= 6)


def produce(conn, producer, place, sequence, value, version=11):
    """Writes one record to `place`, a (topic, partition). Returns the error."""
    batch = wire.encode_batch([(None, value, ())], producer_id=producer.id, epoch=producer.epoch, sequence=sequence,
                              attributes=TRANSACTIONAL)
    return produce_batch(conn, producer, place, batch, version)


def produce_batch(conn, producer, place, batch, version=11):
    w = Writer(True).string(producer.name).i16(-1).i32(30000)
    w.count(1).string(place[0]).count(1).i32(place[1]).blob(batch).tags().tags()
    return wire.read_produce(conn.call(wire.PRODUCE, version, w.tags().bytes()), version)[0].error


def read_committed(conn, place):
    """Returns the values that a read_committed consumer gets, and whether no transaction holds it back."""
    r = conn.call(wire.FETCH, 4, wire.fetch_body([(place[0], [(place[1], 0)])], version=4, isolation=1))
    r.i32(), r.count(), r.string(), r.count(), r.i32()
    error, high_watermark, last_stable = r.i16(), r.i64(), r.i64()
    if error:
        return [], False
    aborted, aborting, values = r.array(lambda: (r.i64(), r.i64())), set(), []
    for batch in wire.split_batches(r.blob() or b""):
        if (batch.producer_id, batch.base_offset) in aborted:
            aborting.add(batch.producer_id)
        if batch.attributes & CONTROL:
            aborting.discard(batch.producer_id)
        elif batch.producer_id not in aborting:
            values += [record[3] for record in wire.decode_records(batch)]
    return values, last_stable == high_watermark


def describe(conn, name):
    r = conn.call(DESCRIBE_TRANSACTIONS, 0, Writer(True).count(1).string(name).tags().bytes())
    r.i32(), r.count()
    error, _, *fields = r.i16(), r.string(), r.string(), r.i32(), r.i64(), r.i64(), r.i16()
    partitions = set()
    for _ in range(r.count()):
        topic = r.string()
        partitions |= {(topic, index) for index in r.i32s()}
        r.tags()
    return Description(error, *fields, partitions)


def list_transactions(conn, states=(), producer_ids=(), duration_ms=-1, pattern=None):
    """Returns (error, unknown states, {transactional id: state})."""
    w = Writer(True).count(len(states))
    for state in states:
        w.string(state)
    w.count(len(producer_ids))
    for producer_id in producer_ids:
        w.i64(producer_id)
    r = conn.call(LIST_TRANSACTIONS, 2, w.i64(duration_ms).string(pattern).tags().bytes())
    r.i32()
    error, unknown = r.i16(), r.array(r.string)
    listed = r.array(lambda: (r.string(), r.i64(), r.string(), r.tags()))
    return error, unknown, {name: state for name, _, state, _ in listed}


def set_feature(conn, name, level, downgrade=False):
    """Returns the error."""
    w = Writer(True).i32(30000).count(1).string(name).i16(level).i8(2 if downgrade else 1).tags()
    r = conn.call(UPDATE_FEATURES, 2, w.boolean(False).tags().bytes())
    r.i32()
    return r.i16()
