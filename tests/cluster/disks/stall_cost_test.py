"""With synced topics, a stalled disk delays writes only briefly, and no unsynced record is acknowledged (R31).

The slow tests measure the delays. The others show that the leader needs no verdict of the controller."""

import threading
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack

import pytest

from tests.cluster.disks.journal_test import write_through_journal
from tests.cluster.production.flush_test import Gate
from tests.support.harness.cluster import Cluster
from tests.support.harness.wait import patiently
from tests.support.harness.wire import kafka as wire

pytestmark = pytest.mark.root

BATCH = wire.encode_batch([(None, b"x", ())])
SYNCED = {"flush.messages": "1", "min.insync.replicas": "2"}
PARTITIONS = 20
# With these, neither the controller nor the lag time removes a follower.
PATIENT = {"broker.session.timeout.ms": 600_000, "replica.lag.time.max.ms": 600_000}
REQUEST_TIMED_OUT = 7


def start(disk_cluster, properties=None, **options):
    c = disk_cluster(3, properties, **options)
    c.start()
    return c


def create(c, replicas):
    c.create("t", replicas=[replicas] * PARTITIONS, configs=SYNCED)
    c.wait_in_sync()
    write_to_each(c)


def write_to_each(c):
    """One partition after the other, with retries on every node. Returns how long that took."""
    began = time.monotonic()
    for partition in range(PARTITIONS):
        c.ask(lambda conn, partition=partition: wire.produce(conn, "t", partition, BATCH))
    return time.monotonic() - began


def isrs(c):
    return {tuple(sorted(p.isr)) for p in c.partitions(["t"], by=1).values()}


def shrinks(c):
    return sum(node.metric("kafka_server_replicamanager_isrshrinks_total") for node in c.nodes.values())


def try_write(c, acks):
    with c.nodes[1].connect() as conn:
        body = wire.produce_body([("t", [(0, BATCH)])], acks=acks, timeout_ms=3000)
        return wire.read_produce(conn.call(wire.PRODUCE, 9, body), 9)[0].error


def test_the_leader_drops_a_stalled_follower(disk_cluster):
    c = start(disk_cluster, PATIENT, metadata_dir=True)
    create(c, [1, 2, 3])
    with c.disks[3][0].stalled():
        write_to_each(c)
        assert isrs(c) == {(1, 2)}
    c.wait_in_sync()
    write_to_each(c)


@pytest.mark.parametrize("stalled", [[1], [2, 3]], ids=["leader", "both_followers"])
def test_without_enough_disks_nothing_is_acknowledged_or_dropped(disk_cluster, stalled):
    c = start(disk_cluster, PATIENT, metadata_dir=True)
    create(c, [1, 2, 3])
    with ExitStack() as stack:
        for i in stalled:
            stack.enter_context(c.disks[i][0].stalled())
        assert try_write(c, acks=1) == REQUEST_TIMED_OUT
        assert isrs(c) == {(1, 2, 3)}
    write_to_each(c)


@pytest.mark.slow
@pytest.mark.parametrize("leads_quorum", [False, True], ids=["voter", "quorum_leader"])
@pytest.mark.parametrize(("role", "bound_s"), [("follower", 2), ("leader", 6)])
def test_the_delay_is_bounded(disk_cluster, fs, role, bound_s, leads_quorum):
    """The Raft log is on the stalled disk too."""
    c = start(disk_cluster)
    ill = c.raft_leader() if leads_quorum else c.raft_leader() % 3 + 1
    others = [i for i in c.nodes if i != ill]
    create(c, [ill, *others] if role == "leader" else [*others, ill])
    usual_s = write_to_each(c)
    with c.disks[ill][0].stalled():
        delay_s = write_to_each(c) - usual_s
    print(f"delayed by {delay_s:.2f} s")
    assert delay_s < bound_s


@pytest.mark.slow
@pytest.mark.parametrize("is_busy", [False, True], ids=["idle", "busy"])
def test_a_hung_journal_delays_no_longer_than_a_hung_disk(fluxmq, is_busy):
    """The leader's disk completes its probes, and if it is busy, also the syncs of large batches."""
    def write_large_batches():
        large = wire.encode_batch([(None, bytes(500_000), ())])
        while is_busy and not stop.wait(0.05):
            c.ask(lambda conn: wire.produce(conn, "large", 0, large))

    stop = threading.Event()
    with Cluster(3, fluxmq=fluxmq) as c, ThreadPoolExecutor(1) as pool:
        gate = Gate(c.nodes[1])
        (gate.dir / "journal.works").touch()
        c.start()
        c.create("large", replicas=[[1, 2, 3]])
        create(c, [1, 2, 3])
        write_through_journal(c.nodes[1], PARTITIONS)
        writer = pool.submit(write_large_batches)
        try:
            usual_s = write_to_each(c)
            (gate.dir / "journal.hold").touch()
            delay_s = write_to_each(c) - usual_s
        finally:
            stop.set()
            (gate.dir / "journal.hold").unlink(missing_ok=True)
        writer.result()
        print(f"delayed by {delay_s:.2f} s")
        assert c.leader("t") != 1 and delay_s < 6


@pytest.mark.slow
@pytest.mark.parametrize(("latency_ms", "most"), [(100, 0), (1200, 4)])
def test_a_slow_disk_does_not_make_the_isr_flap(disk_cluster, latency_ms, most):
    c = start(disk_cluster, PATIENT, metadata_dir=True)
    c.create("t", replicas=[[1, 2, 3]], configs=SYNCED)
    c.wait_serving()
    assert try_write(c, acks=-1) == 0
    c.disks[3][0].set(latency_ms=latency_ms)
    with c.nodes[1].connect() as conn:
        end = time.monotonic() + 14  # The controller demotes a slow disk after 20 s.
        while time.monotonic() < end:
            wire.produce(conn, "t", 0, BATCH)
            time.sleep(0.15)
    print(f"{shrinks(c):.0f} shrinks")
    assert shrinks(c) <= most
    c.disks[3][0].set(latency_ms=0)
    patiently(lambda: isrs(c) == {(1, 2, 3)}, what="the follower's return")
