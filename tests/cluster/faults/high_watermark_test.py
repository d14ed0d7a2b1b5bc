"""After a burst of records, followers learn the high watermark late (F18). No client may notice that."""

import time

import pytest

from tests.support.harness.cluster import Cluster
from tests.support.harness.wait import patiently
from tests.support.harness.wire import kafka as wire
from tests.support.harness.wire import share, txn

RACKS = {"replica.selector.class": "org.apache.kafka.common.replica.RackAwareReplicaSelector"}
BURST = 20
PAUSE_S = 0.015  # Only after such pauses does a follower let the high watermark wait long.
OFFSET_NOT_AVAILABLE, NOT_LEADER_OR_FOLLOWER = 78, 6


def create(c, name, replicas):
    c.create(name, configs={"min.insync.replicas": "2"}, replicas=[replicas])
    c.wait_in_sync([name])
    c.wait_serving([name])


def burst(c, topic, leader):
    with c.nodes[leader].connect() as conn:
        for n in range(BURST):
            time.sleep(PAUSE_S)
            wire.produce(conn, topic, 0, wire.encode_batch([(None, b"%d" % n, ())]))


def first_end(c, topic, old_leader, read_committed=False):
    """Returns the first latest offset that a new leader gives. Until then, it may only ask for a retry."""
    def end():
        """the latest offset of a new leader"""
        leader = c.leader(topic)
        if leader in (-1, old_leader):
            return None
        with c.nodes[leader].connect() as conn:
            error, _, offset = wire.list_offsets(conn, [(topic, [(0, wire.LATEST)])], 7, read_committed)[topic, 0]
        assert error in (0, OFFSET_NOT_AVAILABLE, NOT_LEADER_OR_FOLLOWER)
        return None if error else [offset]
    return patiently(end, c.patience)[0]


def check_consumer_of_follower(c, topic, leader, follower):
    burst(c, topic, leader)
    with c.nodes[follower].connect() as conn:
        (got,) = wire.fetch(conn, [(topic, [(0, BURST - 1)])], max_wait_ms=20000, min_bytes=1)
    assert (got.error, got.high_watermark) == (0, BURST) and got.records


@pytest.mark.parametrize("properties", [{}, RACKS], ids=["plain", "racks"])
def test_a_late_consumer_of_a_follower_gets_the_last_record(fluxmq, properties):
    with Cluster(3, properties, fluxmq=fluxmq) as c:
        c.start()
        create(c, "t", [1, 2, 3])
        check_consumer_of_follower(c, "t", 1, 2)


@pytest.mark.parametrize("end", ["kill", "stop"])
def test_the_next_leader_serves_the_whole_burst(fluxmq, end):
    with Cluster(3, fluxmq=fluxmq) as c:
        c.start()
        for topic in ("t", "x"):
            create(c, topic, [1, 2, 3])
        with c.nodes[2].connect() as conn:
            share.set_group_configs(conn, "g", {"share.auto.offset.reset": "earliest"})
            _, coordinator = txn.find_coordinator(conn, "p")
        with c.nodes[coordinator].connect() as conn, c.nodes[1].connect() as leader:
            _, producer = txn.init(conn, "p")
            txn.add_partitions(conn, producer, [("x", 0)])
            for n in range(BURST):
                time.sleep(PAUSE_S)
                txn.produce(leader, producer, ("x", 0), n, b"v")
            txn.end(conn, producer, True)
            (got,) = wire.fetch(leader, [("x", [(0, 0)])], max_wait_ms=20000, min_bytes=1, isolation=1)
            assert got.records
        burst(c, "t", 1)
        getattr(c, end)(1)
        assert first_end(c, "t", 1) == BURST
        assert first_end(c, "x", 1, read_committed=True) == BURST + 1
        with share.Consumer(c, "g", "t") as consumer:
            assert len(consumer.take(BURST)) == BURST


def test_a_leader_below_the_min_isr_begins_with_the_whole_burst(fluxmq):
    """It cannot raise its high watermark, so the test ends node 1 only when the follower has it."""
    with Cluster(3, fluxmq=fluxmq) as c:
        c.start()
        create(c, "t", [1, 2])
        check_consumer_of_follower(c, "t", 1, 2)
        c.kill(1)
        assert first_end(c, "t", 1) == BURST


@pytest.mark.old_release
@pytest.mark.parametrize("properties", [{}, RACKS], ids=["plain", "racks"])
def test_beside_the_last_release(fluxmq, old_fluxmq, properties):
    with Cluster(3, properties, fluxmq=old_fluxmq) as c:
        c.start()
        for i in (2, 3):
            assert c.stop(i) == 0
            c.nodes[i].binary = fluxmq
            c.start([i])
        create(c, "old-leads", [1, 2, 3])
        create(c, "new-leads", [2, 1, 3])
        create(c, "t", [2, 1, 3])
        check_consumer_of_follower(c, "old-leads", 1, 2)
        check_consumer_of_follower(c, "new-leads", 2, 1)
        burst(c, "t", 2)
        c.kill(2)
        assert first_end(c, "t", 2) == BURST
