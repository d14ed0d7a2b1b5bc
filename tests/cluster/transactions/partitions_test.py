"""Transactions as a partition sees them: Produce, read_committed, markers and the operator's abort.

    ./dev test transactions/partitions
    ./dev test transactions/partitions --kafka-broker JARS    # the checks that hold for Apache Kafka too
"""

import time
from pathlib import Path

import pytest

from tests.cluster.transactions import asking as codes
from tests.cluster.transactions.asking import PATIENCE, ask, expect, expect_soon, start
from tests.runner.options import KAFKA_BROKER, Option
from tests.support.harness import broker as brokers
from tests.support.harness import checks
from tests.support.harness.checks import check
from tests.support.harness.cluster import Cluster
from tests.support.harness.wait import patiently
from tests.support.harness.wire import kafka as wire
from tests.support.harness.wire import txn
from tests.support.harness.wire.kafka import Writer

OPTIONS = {"wide": Option(10000, "the partitions of the wide transaction"), "kafka_broker": KAFKA_BROKER}

WRITE_TXN_MARKERS, DESCRIBE_PRODUCERS = 27, 61
OUT_OF_ORDER_SEQUENCE, COORDINATOR_FENCED, INVALID_RECORD = 45, 52, 87


def create(conn, name, partitions=1, configs=None):
    wire.create_topics(conn, [wire.Topic(name, partitions, configs)], timeout_ms=PATIENCE * 1000)
    every = [(name, [(index, -1) for index in range(partitions)])]
    patiently(lambda: not any(found[0] for found in wire.list_offsets(conn, every).values()), PATIENCE)
    return name, 0


def write(conn, producer, place, sequence, value):
    """Enrols the partition, as in the older protocol, and writes one record."""
    errors = {*ask(txn.add_partitions, conn, producer, [place]).values(),
              ask(txn.produce, conn, producer, place, sequence, value)}
    assert errors == {0}, errors


def stable_offset(conn, place):
    return wire.list_offsets(conn, [(place[0], [(place[1], -1)])], read_committed=True)[place][2]


def fetch_body(place, offset, **options):
    return wire.fetch_body([(place[0], [(place[1], offset)])], version=11, isolation=1, **options)


def read_fetch(r):
    """Returns (last stable offset, aborted transactions, batches). An error gives no offset and no batches."""
    r.i32(), r.i16(), r.i32(), r.count(), r.string(), r.count(), r.i32(), r.i16(), r.i64()
    stable, _, aborted, _ = r.i64(), r.i64(), r.array(lambda: (r.i64(), r.i64())), r.i32()
    return stable, aborted, wire.split_batches(r.blob() or b"")


def fetch(conn, place, offset=0, **options):
    return read_fetch(conn.call(wire.FETCH, 11, fetch_body(place, offset, **options)))


def describe_producers(conn, place):
    """Returns {producer id: (epoch, coordinator epoch, start of the open transaction)}."""
    r = conn.call(DESCRIBE_PRODUCERS, 0, Writer(True).count(1).string(place[0]).i32s([place[1]]).tags().tags().bytes())
    r.i32(), r.count(), r.string(), r.count(), r.i32(), r.i16(), r.string()
    rows = r.array(lambda: (r.i64(), r.i32(), r.i32(), r.i64(), r.i32(), r.i64(), r.tags()))
    return {row[0]: (row[1], row[4], row[5]) for row in rows}


def write_marker(conn, producer, place, coordinator_epoch, commit=False):
    w = Writer(True).count(1).i64(producer.id).i16(producer.epoch).boolean(commit)
    w.count(1).string(place[0]).i32s([place[1]]).tags().i32(coordinator_epoch).tags().tags()
    r = conn.call(WRITE_TXN_MARKERS, 1, w.bytes())
    r.count(), r.i64(), r.count(), r.string(), r.count(), r.i32()
    return r.i16()


def refusals(conn):
    place = create(conn, "refusals", 2)
    other = (place[0], 1)
    start(conn, "refusals")
    p = start(conn, "refusals")
    for version, error in ((9, codes.INVALID_STATE), (11, codes.ABORTABLE)):
        expect(f"Produce {version} outside a transaction", error, txn.produce, conn, p, place, 0, b"x", version)
    write(conn, p, place, 0, b"kept")
    expect("a partition that is not enrolled", codes.ABORTABLE, txn.produce, conn, p, other, 0, b"x")
    for version in (11, 12):
        for what, error, wrong in (("a lower epoch", codes.INVALID_EPOCH, p._replace(epoch=p.epoch - 1)),
                                   ("a higher epoch", codes.INVALID_EPOCH, p._replace(epoch=p.epoch + 1)),
                                   ("another producer id", codes.INVALID_MAPPING, p._replace(id=p.id + 12345)),
                                   ("an unknown transactional id", codes.INVALID_MAPPING, p._replace(name="none"))):
            expect(f"Produce {version} with {what}", error, txn.produce, conn, wrong, other, 0, b"x", version)
    marker = wire.encode_batch([(b"\0\0\0\1", bytes(6), ())], producer_id=p.id, epoch=p.epoch, attributes=txn.CONTROL)
    check(wire.produce(conn, *place, marker, check=False).error == INVALID_RECORD, "a control batch is refused")
    plain = wire.encode_batch([(None, b"x", ())], producer_id=p.id, epoch=p.epoch, sequence=1)
    check(wire.produce(conn, *place, plain, check=False).error == codes.INVALID_STATE,
          "a plain batch inside a transaction is refused")
    expect("a retry is acknowledged", 0, txn.produce, conn, p, place, 0, b"kept")
    ask(txn.end, conn, p, True)
    expect_soon("none of this has touched the transaction", ([b"kept"], True), lambda: txn.read_committed(conn, place))
    expect("a late batch opens no transaction", codes.ABORTABLE, txn.produce, conn, p, place, 1, b"late")
    expect("in the newer protocol the first sequence is 0", OUT_OF_ORDER_SEQUENCE,
           txn.produce, conn, start(conn, "refusals-2"), other, 3, b"x", 12)


def reading(conn, waiting, is_kafka):
    place = create(conn, "reading")
    p = start(conn, "reading")
    for sequence in range(3):
        write(conn, p, place, sequence, b"aborted")
        ask(txn.end, conn, p, False)
    write(conn, p, place, 3, b"committed")
    check(stable_offset(conn, place) == 6, "ListOffsets stops at the open transaction")
    aborted = fetch(conn, place, 2, partition_bytes=1)[1]
    check((p.id, 2) in aborted, "a read of one batch lists its abort", aborted)
    check(is_kafka or len(aborted) == 1, "and no other, where Apache Kafka may list more", aborted)
    check(describe_producers(conn, place)[p.id][2] == 6, "DescribeProducers shows where the transaction begins")
    waiting.send(wire.FETCH, 11, fetch_body(place, 6, min_bytes=1, max_wait_ms=2 * PATIENCE * 1000))
    ask(txn.end, conn, p, True)
    check([b.base_offset for b in read_fetch(waiting.receive()[3])[2]] == [6, 7], "the commit wakes a waiting Fetch")


def deleting(conn):
    place = create(conn, "deleting")
    p = start(conn, "deleting")
    for sequence in range(3):
        write(conn, p, place, sequence, b"aborted")
    deleted = wire.delete_records(conn, [(place[0], [(0, 2)])])[place]
    check(deleted == (0, 2), "DeleteRecords passes an open transaction", deleted)
    check(stable_offset(conn, place) == 2, "the last stable offset moves to the log start")
    ask(txn.end, conn, p, False)
    expect_soon("its remaining records are listed as aborted", (4, [(p.id, 0)]), lambda: fetch(conn, place, 2)[:2])


def operator(conn):
    place = create(conn, "operator", 2)
    other = (place[0], 1)
    p = start(conn, "operator")
    write(conn, p, place, 0, b"committed")
    ask(txn.end, conn, p, True)
    write(conn, p, place, 1, b"aborted")
    write(conn, p, other, 0, b"aborted")
    serial = describe_producers(conn, place)[p.id][1]
    check(write_marker(conn, p, place, serial, commit=True) == codes.INVALID_REQUEST, "an operator cannot commit")
    check(write_marker(conn, p._replace(epoch=7), place, serial) == codes.INVALID_EPOCH, "the epoch must be the log's")
    check(write_marker(conn, p, place, serial - 1) == COORDINATOR_FENCED, "the coordinator epoch must not be lower")
    check(write_marker(conn, p, place, serial) == 0, "an operator aborts an open transaction")
    check(txn.read_committed(conn, place) == ([b"committed"], True), "the partition is readable at once")
    expect_soon("the other partition is aborted too", ([], True), lambda: txn.read_committed(conn, other))
    check(ask(txn.end, conn, p, True)[0] != 0, "the producer cannot commit it")


def crash(broker):
    """The aborted record lies below the newest producer snapshot."""
    with broker.connect(timeout=PATIENCE) as conn:
        place = create(conn, "crash", configs={"segment.bytes": "1048576"})
        p = start(conn, "crash", timeout_ms=900000)
        write(conn, p, place, 0, b"aborted")
        ask(txn.end, conn, p, False)
        for sequence in (1, 2):
            write(conn, p, place, sequence, bytes(600_000))
    directory = Path(broker.log_dirs[0], "crash-0")
    patiently(lambda: any(path.stat().st_size for path in directory.glob("*.snapshot")), PATIENCE)
    broker.kill()
    (directory / "00000000000000000000.txnindex").unlink()
    broker.start(timeout=240)
    with broker.connect(timeout=PATIENCE) as conn:
        expect_soon("a missing .txnindex is rebuilt, and the open transaction stays open", (2, [(p.id, 0)]),
                    lambda: fetch(conn, place)[:2])
        ask(txn.end, conn, p, True)
        expect_soon("it commits after the restart", 5, lambda: stable_offset(conn, place))


@pytest.mark.light
def test_three_nodes(fluxmq):
    place = ("t", 0)
    with Cluster(3, fluxmq=fluxmq) as cluster:
        cluster.start()
        cluster.create("t", replicas=[[1, 2]], configs={"min.insync.replicas": "1"})

        def at(find_node, request, *arguments):
            def answered():
                node = find_node()
                if node not in cluster.running():
                    return None
                with cluster.nodes[node].connect(timeout=PATIENCE) as conn:
                    answer = request(conn, *arguments)
                return None if codes.errors_of(answer) & codes.RETRIABLE else [answer]
            return patiently(answered, PATIENCE)[0]

        def coordinator():
            return cluster.ask(lambda conn: txn.find_coordinator(conn, "moving"))[1]

        def produce(producer, sequence, value):
            assert at(lambda: cluster.leader("t"), txn.produce, producer, place, sequence, value, 12) == 0

        def everywhere(what, stable, aborted, nodes):
            for node in nodes:
                expect_soon(f"{what} (node {node})", (stable, aborted),
                            lambda node=node: cluster.ask(lambda conn: fetch(conn, place)[:2], ids=[node]))

        _, p = at(coordinator, txn.init, "moving", 900000)
        aborted = [(p.id, 0)]
        produce(p, 0, b"aborted")
        _, p = at(coordinator, txn.end, p, False, 5)
        produce(p, 0, b"committed")
        everywhere("leader and follower stop at the open transaction", 2, aborted, [1, 2])
        cluster.ask(lambda conn: wire.alter_reassignments(conn, {place: [3, 2]}))
        patiently(lambda: list(cluster.partitions(["t"])[place].replicas) == [3, 2], PATIENCE)
        everywhere("a reassignment takes it along", 2, aborted, [3])
        cluster.wait_in_sync(["t"])
        cluster.kill(patiently(lambda: max(cluster.leader("t"), 0), PATIENCE))
        check(at(coordinator, txn.end, p, True, 5)[0] == 0, "it commits after its partition's leader was killed")
        everywhere("the new leader writes the marker", 4, aborted, {2, 3} & set(cluster.running()))


def wide(broker, count):
    with broker.connect(timeout=10 * PATIENCE) as conn:
        name, _ = create(conn, "wide", count)
        p = start(conn, "wide", timeout_ms=900000)
        batch = wire.encode_batch([(None, b"x", ())], producer_id=p.id, epoch=p.epoch, sequence=0,
                                  attributes=txn.TRANSACTIONAL)
        w = Writer(True).string(p.name).i16(-1).i32(PATIENCE * 1000).count(1).string(name).count(count)
        for index in range(count):
            w.i32(index).blob(batch).tags()
        body = w.tags().tags().bytes()
        expect_soon(f"one Produce enrols and writes {count} partitions", {0},
                    lambda: {a.error for a in wire.read_produce(conn.call(wire.PRODUCE, 12, body), 12)})
        began = time.monotonic()
        expect("the transaction commits", 0, txn.end, conn, p, True, 5)
        everything = [(name, [(index, -1) for index in range(count)])]
        expect_soon("every partition has its marker", {2},
                    lambda: {found[2] for found in wire.list_offsets(conn, everything, read_committed=True).values()})
        checks.say(f"all partitions were readable {time.monotonic() - began:.2f} s after the commit was sent")
        expect("the markers are retired for the next producer", 0, txn.init, conn, p.name)


@pytest.mark.slow
@pytest.mark.heavy
def test_wide_transaction(options):
    with brokers.Broker(**brokers.broker_choice(options), properties=codes.PROPERTIES) as broker:
        wide(broker.start(timeout=240), options.wide)


def test_one_node(options):
    with brokers.Broker(**brokers.broker_choice(options), properties=codes.PROPERTIES) as broker:
        broker.start(timeout=240)
        with broker.connect(timeout=PATIENCE) as conn, broker.connect(timeout=PATIENCE) as waiting:
            refusals(conn)
            reading(conn, waiting, is_kafka=not broker.binary)
            deleting(conn)
            if broker.binary:
                operator(conn)
        if broker.binary:
            crash(broker)
