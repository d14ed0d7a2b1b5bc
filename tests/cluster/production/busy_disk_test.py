"""Three nodes on disks that are busy, overloaded or hung, and a truncation on such a disk.

    steady    One partition takes 60 % of the disk's bandwidth. No sync is large, and no node is fenced.
    many      300 partitions share the same rate.
    overload  A producer offers several times what the disk can take. It is throttled, and no node is fenced.
    hung      A voter's disk stops under load. It is demoted, and the node names the new leader and refuses writes.
    truncate  A former leader drops records that it had sent to followers, one of which does not read its socket.
              It does not copy the segment.
"""

import time
from pathlib import Path

import pytest

from tests.support.harness.wire import kafka as wire
from tests.support.harness.checks import check, say
from tests.support.harness.cluster import LEADER_ACKS, PATIENCE, UNSYNCED
from tests.support.harness.wait import patiently
from tests.support.harness.sync_watch import CAN_MEASURE, watch_syncs

pytestmark = [pytest.mark.slow, pytest.mark.root]
measures_syncs = pytest.mark.skipif(not CAN_MEASURE, reason="it needs Linux 6.5")

MB = 1000 * 1000
MIB = 1 << 20
DISK_MB_PER_S = 125
DISK = {"mb_per_s": DISK_MB_PER_S, "latency_ms": 2, "size_mb": 16384}
SECONDS = 20  # of steady and of many
NOT_LEADER_OR_FOLLOWER = 6
# A sync writes a few pieces of 4 MiB, and the unused part of a mapped step of 16 MiB.
SYNC_BYTES_MAX = 32 * MIB
BACKLOG_BYTES_MAX = 2 * 1024 * MIB + 8 * MIB


def batch_of(size):
    return wire.encode_batch([(None, bytes(size), ())])


def produce(broker, partitions, batch, mb_per_s, until):
    """Writes to the partitions of topic t in turn, with acks=all, until until(bytes written) is true."""
    began, written = time.monotonic(), 0
    with broker.connect() as conn:
        while not until(written):
            wire.produce(conn, "t", written // len(batch) % partitions, batch)
            written += len(batch)
            time.sleep(max(0, began + written / (mb_per_s * MB) - time.monotonic()))


def fences(cluster):
    return [line for b in cluster.nodes.values() for line in b.log_since_start().splitlines()
            if "will be fenced" in line]


def check_disks(cluster, largest, what):
    say("%s: the largest sync wrote %.1f MB, and the longest request took %d ms" % (
        what, largest / MB, max(disk.counters().longest_wait_ms for disk in cluster.all_disks())))
    check(largest <= SYNC_BYTES_MAX, what + ": no sync is large", largest)
    check(not fences(cluster), what + ": no node is fenced", fences(cluster))


def at_sixty_percent(disk_cluster, what, partitions, batch):
    rate = 0.6 * DISK_MB_PER_S
    with disk_cluster(disk=DISK) as cluster:
        largest_sync = watch_syncs(cluster)
        cluster.start()
        cluster.create("t", replicas=[[1, 2, 3]] * partitions, configs={"retention.bytes": str(1024 * MIB)})
        produce(cluster.nodes[1], partitions, batch, rate, lambda written: written >= SECONDS * rate * MB)
        check_disks(cluster, largest_sync(), what)
        check(all(disk.counters().written_bytes >= SECONDS * rate * MB / 2 for disk in cluster.all_disks()),
              what + ": each disk has written at least half of the records")


@measures_syncs
def test_steady(disk_cluster):
    at_sixty_percent(disk_cluster, "steady", 1, batch_of(500_000))


@measures_syncs
def test_many(disk_cluster):
    at_sixty_percent(disk_cluster, "many", 300, batch_of(250_000))


@measures_syncs
def test_overload(disk_cluster):
    with disk_cluster(disk=DISK | {"mb_per_s": 20}) as cluster:
        largest_sync = watch_syncs(cluster)
        cluster.start()
        cluster.create("t", replicas=[[1]])
        leader, backlogs, throttled = cluster.nodes[1], [], []

        def enough(written):
            if written // MB % 20 == 0:
                backlogs.append(leader.metric("fluxmq_log_write_back_backlog_bytes"))
                throttled.append(leader.metric("fluxmq_log_throttled_partitions"))
            return sum(throttled) >= 2 or written > 2 * BACKLOG_BYTES_MAX
        produce(leader, 1, batch_of(MB), 1000, enough)
        check(sum(throttled) > 0 and max(backlogs) <= BACKLOG_BYTES_MAX, "overload: the producer is throttled",
              max(backlogs))
        check_disks(cluster, largest_sync(), "overload")


def hang_a_voter(disk_cluster, what, leads_quorum):
    with disk_cluster(disk=DISK) as cluster:
        observers = [4, 5, 6]
        for i in observers:
            cluster.add(i)
        cluster.start([1, 2, 3])
        while not leads_quorum and cluster.raft_leader() == 1:
            cluster.stop(1)
            cluster.start([1])
        cluster.start(observers)  # They prefer node 1 as their source, and must leave it when its disk hangs.
        victim = cluster.raft_leader() if leads_quorum else 1
        successor, small = victim % 3 + 1, batch_of(100)
        cluster.create("t", replicas=[[victim, successor, successor % 3 + 1]])
        cluster.wait_in_sync()
        cluster.disks[victim][0].stall()
        produce(cluster.nodes[victim], 1, batch_of(MB), 50, lambda written: written > 5 * MB)

        def demoted():
            """a demotion of the directory whose disk hangs"""
            return f"node {victim} has a stalled disk" in cluster.nodes[successor].log_since_start()

        def moved():
            """the new leader in the Metadata of every node"""
            return all(cluster.leader("t", 0, by=i) == successor for i in cluster.nodes)

        def refused():
            """NOT_LEADER_OR_FOLLOWER from the node whose disk hangs"""
            with cluster.nodes[victim].connect() as conn:
                return wire.produce(conn, "t", 0, small, acks=1, check=False).error == NOT_LEADER_OR_FOLLOWER
        try:
            check(patiently(demoted, PATIENCE, pause=0.1), what + ": the directory is demoted")
            check(patiently(moved, PATIENCE, pause=0.1), what + ": every node names the new leader")
            check(patiently(refused, PATIENCE, pause=0.1), what + ": the node refuses acks=1 writes")
        finally:
            cluster.disks[victim][0].resume()
        cluster.wait_members()
        cluster.wait_in_sync()


def test_hung_follower(disk_cluster):
    hang_a_voter(disk_cluster, "hung follower of the quorum", leads_quorum=False)


def test_hung_leader(disk_cluster):
    hang_a_voter(disk_cluster, "hung leader of the quorum", leads_quorum=True)


def test_truncate(disk_cluster):
    segment_bytes, small = 200 * MB, batch_of(30_000)
    patient = {"broker.session.timeout.ms": 60000, "replica.fetch.wait.max.ms": 20000}
    with disk_cluster(properties=patient, disk={"latency_ms": 2}) as cluster:
        cluster.add(4)
        cluster.add(5)
        cluster.start()
        cluster.create("t", replicas=[[1, 4, 5]],
                       configs={"max.message.bytes": str(16 * MB), **LEADER_ACKS, **UNSYNCED})
        leader, large = cluster.nodes[1], batch_of(8 * MB)
        produce(leader, 1, batch_of(MB), 1000, lambda written: written >= segment_bytes)
        (segment,) = map(Path, leader.segments())
        inode = segment.stat().st_ino
        with leader.connect() as conn:
            wire.alter_reassignments(conn, {("t", 0): [4, 1, 5]})
            wire.produce(conn, "t", 0, small)
            time.sleep(1)  # for the followers' next Fetch
            cluster.pause(4)
            wire.produce(conn, "t", 0, small, acks=1)  # the response to node 4's last Fetch
            time.sleep(1)
            cluster.pause(5)
            wire.produce(conn, "t", 0, large, acks=1)  # more than node 5's socket takes
            cluster.disks[1][0].reset_counters()
            wire.elect_preferred_leaders(conn)
        patiently(lambda: "may not have caught up" in leader.log_since_start(), what="the end of the handover")
        cluster.resume(4)

        def truncated():
            """the former leader's truncation"""
            return segment.stat().st_size < segment_bytes + len(large)
        patiently(truncated, PATIENCE, pause=0.1)
        written = cluster.disks[1][0].counters().written_bytes
        say("truncate: the former leader wrote %.1f MB" % (written / MB))
        check(segment.stat().st_ino == inode, "truncate: the segment is not copied", written)
        cluster.resume(5)
        produce(cluster.nodes[4], 1, small, 1, lambda written: written > 0)
        cluster.wait_in_sync()
        check(all("offline" not in b.log_since_start() for b in cluster.nodes.values()),
              "truncate: acks=all goes on, and no replica is offline")
