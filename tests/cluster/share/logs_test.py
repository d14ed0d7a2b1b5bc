"""Share groups on transactional, compacted, trimmed and cold logs.

    ./dev test share/logs::test_logs --kafka-broker JARS    # the scenarios that hold for Apache Kafka too
"""

import random
import select

import pytest

from tests.cluster.share import scenario
from tests.cluster.share.scenario import FOREVER_MS, RECORD_LIMIT, Queue
from tests.cluster.transactions import asking
from tests.support.harness import keyed
from tests.support.harness.certificates import Authority
from tests.support.harness.wait import patiently
from tests.support.harness.wire import kafka as wire
from tests.support.harness.wire import txn
from tests.support.harness.wire.share import RELEASE

OPTIONS = scenario.OPTIONS
COMMITTED = {"share.isolation.level": "read_committed"}
scenarios = scenario.Scenarios()


class Writer:
    """A transactional producer that writes one batch for each value."""

    def __init__(self, q, name):
        self.conn, self.place, self.sequence = q.conn, (q.name, 0), 0
        self.producer = asking.start(q.conn, q.name + name, timeout_ms=600000)

    def write(self, *values):
        assert not any(asking.ask(txn.add_partitions, self.conn, self.producer, [self.place]).values())
        for value in values:
            assert asking.ask(txn.produce, self.conn, self.producer, self.place, self.sequence, value) == 0
            self.sequence += 1
        return self

    def end(self, commit):
        assert asking.errors_of(asking.ask(txn.end, self.conn, self.producer, commit)) == {0}
        return self


def values_until(member, last, **fields):
    """Leaves out markers, which have a key and which Apache Kafka hands out."""
    values = []
    while last not in values:
        values += [r.value for r in member.drain(1, **fields) if r.key is None]
    return values


def write_interleaved(q):
    a, b = Writer(q, "a"), Writer(q, "b")
    a.write(b"1").end(True).write(b"aborted")
    b.write(b"2")
    a.write(b"aborted").end(False).write(b"3")
    b.end(True).write(b"aborted").end(False)
    a.end(True).write(b"aborted").end(False).write(b"4").end(True)


@scenarios.add(group=COMMITTED)
def aborted_records_are_not_delivered(q):
    write_interleaved(q)
    assert values_until(q.member(), b"4") == [b"1", b"2", b"3", b"4"]


@scenarios.add(group=COMMITTED)
def a_read_can_begin_inside_an_aborted_transaction(q):
    write_interleaved(q)
    assert values_until(q.member(), b"4", MaxRecords=1) == [b"1", b"2", b"3", b"4"]


@scenarios.add()
def read_uncommitted_delivers_aborted_records(q):
    write_interleaved(q)
    assert values_until(q.member(), b"4").count(b"aborted") == 4


@scenarios.add(group=COMMITTED)
def an_open_transaction_holds_back_later_records(q):
    writer, member = Writer(q, "a").write(b"open"), q.member()
    q.produce(1)
    assert member.gets_nothing()
    member.send_fetch(MaxWaitMs=FOREVER_MS, MaxRecords=2)
    writer.end(True)
    assert member.receive().acquired == [(0, 1, 1)]


@scenarios.add(like_kafka=False, group=COMMITTED)
def one_fetch_reads_through_a_long_aborted_transaction(q):
    Writer(q, "a").write(*[b"aborted"] * 600).end(False).write(b"1").end(True)
    assert q.member().fetch(MaxWaitMs=FOREVER_MS, MaxBytes=1).acquired == [(601, 601, 1)]


@scenarios.add(like_kafka=False)
def a_marker_is_finished_without_a_delivery(q):
    writer, member = Writer(q, "a").write(b"1"), q.member()
    member.drain(1)
    writer.end(True)

    def passed():
        assert member.gets_nothing()
        return q.progress() == (2, 0)
    patiently(passed, what="the start offset passes the marker")


@scenarios.add(like_kafka=False)  # Apache Kafka also delivers the deleted records 10 to 14.
def the_start_offset_follows_the_log_into_a_batch(q):
    q.produce(10, 10, 10)
    member = q.member()
    member.take(MaxRecords=10)
    assert member.settle((0, 9, RELEASE)) == 0
    assert wire.delete_records(q.conn, [(q.name, [(0, 15)])]) == {(q.name, 0): (0, 15)}
    assert [r.offset for r in member.drain(15)] == list(range(15, 30))


def write_keys(q, *keys):
    return wire.produce(q.conn, q.name, 0, wire.encode_batch([(key, b"v", ()) for key in keys])).base_offset


@scenarios.add(like_kafka=False, topic=keyed.EAGER_TOPIC)
def released_records_that_were_compacted_away_are_finished(q):
    def first_stored():
        batches = wire.split_batches(wire.fetch(q.conn, [(q.name, [(0, 0)])])[0].records)
        return wire.decode_records(batches[0])[0][0]
    member = q.member()
    write_keys(q, b"a", b"b")
    write_keys(q, b"c", b"kept", b"d")
    assert member.take().acquired == [(0, 4, 1)]
    assert member.settle((0, 4, RELEASE)) == 0
    write_keys(q, b"a", b"b", b"c", b"d")
    patiently(lambda: first_stored() == 3, pause=0.1, what="compaction")
    assert [(r.offset, r.count) for r in member.drain(5)] == [(3, 2), (5, 1), (6, 1), (7, 1), (8, 1)]
    patiently(lambda: q.progress() == (9, 0), what="no lag")


@scenarios.add(like_kafka=False, topic=keyed.EAGER_TOPIC)
def a_delivery_begins_with_a_record_that_compaction_has_kept(q):
    for codec in (wire.NONE, wire.GZIP):
        keys = (b"hot", b"a%d" % codec, b"hot", b"hot", b"b%d" % codec, b"hot")
        wire.produce(q.conn, q.name, 0, wire.encode_batch([(key, b"v", ()) for key in keys], compression=codec))
        write_keys(q, b"hot")
    kept = [1, 4, 8, 11, 13]
    patiently(lambda: [r[0] for r in keyed.read_log(q.conn, q.name)] == kept, pause=0.1, what="compaction")
    member = q.member()
    for offset in kept:
        assert member.take(MaxRecords=1, **RECORD_LIMIT).acquired == [(offset, offset, 1)]


def test_logs(options):
    scenarios.run(options, keyed.EAGER_BROKER)


@pytest.mark.parametrize("protocol", ["PLAINTEXT", pytest.param("SSL", marks=pytest.mark.slow)])
@pytest.mark.root
def test_a_cold_read_does_not_block_the_worker(disk_cluster, tmp_path, protocol):
    value = random.Random(1).randbytes(30000)
    batch = wire.encode_batch([(None, value, ())] * 3)
    with disk_cluster(1, workers=1) as cluster:
        node, (disk,) = cluster.nodes[1], cluster.disks[1]
        node.properties |= scenario.PROPERTIES
        if protocol == "SSL":
            authority = Authority(tmp_path)
            node.tls = authority.client()
            node.properties |= {**authority.issue("/CN=node", ["127.0.0.1"]).properties(),
                                "listener.security.protocol.map": "CONTROLLER:PLAINTEXT,PLAINTEXT:SSL"}
        with Queue(node.start(), topic={"segment.bytes": str(1 << 20)}) as q:
            for _ in range(40):
                wire.produce(q.conn, q.name, 0, batch)
            assert node.stop() == 0
            node.start()
            member = q.member()
            records = member.drain(1, MaxRecords=1, **RECORD_LIMIT)
            disk.evict()
            disk.set(read_ms=FOREVER_MS)
            member.send_fetch(MaxWaitMs=FOREVER_MS, MaxRecords=2)
            while select.select([member.conn.sock], [], [], 0.2)[0]:  # A page that a socket has used can stay cached.
                records += member.receive().records
                assert len(records) < 100
                member.send_fetch(MaxWaitMs=FOREVER_MS, MaxRecords=2)
            assert node.answers(timeout=30)
            disk.set(read_ms=1)
            records += member.receive().records
            records += member.drain(120 - len(records), MaxRecords=20, **RECORD_LIMIT)
            assert [(r.offset, r.value == value) for r in records] == [(offset, True) for offset in range(120)]
