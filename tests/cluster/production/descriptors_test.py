"""A node with few file descriptors stays up, whatever its clients do.

A consumer reads many more segments than the node may open. Then clients take every connection that they can get.
At last the limit is lowered below what is open, as if the system had run out of files.
"""

import contextlib
import os
import resource
from pathlib import Path

from tests.support.harness.wire import groups as group_wire
from tests.support.harness.wire import kafka as wire
from tests.support.harness.broker import Broker, NotReady
from tests.support.harness.checks import check

LIMIT, PARTITIONS, SEGMENTS = 256, 2, 50
TOPIC = "segments"
COMMIT_PARTITIONS = 50  # each with 4,000 bytes of metadata, so five commits fill a segment of the Raft log
TROUBLE = (OSError, NotReady, wire.WireError, wire.KafkaError)


def open_log_files(node):
    count = 0
    for link in Path(f"/proc/{node.pid}/fd").iterdir():
        with contextlib.suppress(FileNotFoundError):  # it was just closed
            target = os.readlink(link)
            count += target.endswith((".log", "index")) and f"/{TOPIC}-" in target
    return count


def write_segments(node, conn, first, count):
    """The records' timestamps roll a segment after every second record. Returns the most open log files."""
    peak = 0
    for n in range(first, first + count):
        for partition in range(PARTITIONS):
            for k in range(2):
                wire.produce(conn, TOPIC, partition, wire.encode_batch([(b"k", b"v", [])], 10**12 + 2000 * n + k))
        peak = max(peak, open_log_files(node))
    return peak


def read_segments(node, conn, count):
    """Returns the most open log files."""
    peak = 0
    for partition in range(PARTITIONS):
        offset = 0
        while offset < 2 * count:
            (fetched,) = wire.fetch(conn, [(TOPIC, [(partition, offset)])])
            if fetched.error:
                raise wire.KafkaError(fetched.error, f"Fetch at offset {offset}")
            offset = max([offset] + [b.last_offset + 1 for b in wire.split_batches(fetched.records)])
            peak = max(peak, open_log_files(node))
    return peak


def commit(conn, offset):
    errors = group_wire.commit(conn, "group", {("offsets", p): offset for p in range(COMMIT_PARTITIONS)},
                               metadata="m" * 4000)
    if any(errors.values()):
        raise wire.KafkaError(max(errors.values()), "OffsetCommit")


def snapshots(node):
    return set(Path(node.log_dirs[0], "fluxmq-raft").glob("snapshot-*.meta"))


def commit_until_snapshot(node, conn):
    before = snapshots(node)
    for offset in range(500):
        commit(conn, offset)
        if offset >= 20 and snapshots(node) - before:
            return True
    return False


def is_served(node, held, client_id):
    try:
        wire.api_versions(held.enter_context(node.connect(client_id, timeout=10)))
    except (OSError, wire.WireError):
        return False
    return True


def many_segments(node, conn):
    peak = write_segments(node, conn, 0, SEGMENTS)
    check(peak <= LIMIT // 4, f"a producer rolls {PARTITIONS * SEGMENTS} segments with {peak} open log files")
    peak = read_segments(node, conn, SEGMENTS)
    check(peak <= LIMIT // 4, f"a consumer reads them with {peak} open log files")


def many_connections(node, conn):
    with contextlib.ExitStack() as held:
        count = 0
        while count < LIMIT and is_served(node, held, "client"):
            count += 1
        check(LIMIT // 8 <= count < LIMIT // 2, f"the node closes clients' connections after {count}")
        check(is_served(node, held, "fluxmq-2-0"), "a follower still connects to the same listener")
        with node.connect(timeout=30) as silent:
            check(silent.sock.recv(1) == b"", "a silent client does not keep a follower's place")
        write_segments(node, conn, SEGMENTS, 20)
        read_segments(node, conn, SEGMENTS + 20)
        check(commit_until_snapshot(node, conn), "the node rolls and reads segments, and writes a Raft snapshot")


def no_descriptors(node, conn):
    """The Raft log has two segments ready. The commit that needs a third gets no response until the limit is back."""
    resource.prlimit(node.pid, resource.RLIMIT_NOFILE, (3, LIMIT))
    conn.sock.settimeout(2)
    stalled = False
    try:
        for offset in range(1000, 1100):
            commit(conn, offset)
    except (TimeoutError, wire.KafkaError):
        stalled = True
    check(stalled and node.process.poll() is None, "without any free descriptor, the Raft log waits")
    resource.prlimit(node.pid, resource.RLIMIT_NOFILE, (LIMIT, LIMIT))
    node.wait_ready()
    with node.connect() as fresh:
        check(commit_until_snapshot(node, fresh), "with descriptors again, it takes commits and writes a snapshot")
        write_segments(node, fresh, SEGMENTS + 20, 1)
        read_segments(node, fresh, SEGMENTS + 21)


def test_the_node_stays_up(fluxmq):
    with Broker(fluxmq=fluxmq, wrapper=["prlimit", f"--nofile={LIMIT}"]) as node:
        try:
            with node.start().connect() as conn:
                configs = {"segment.ms": "1000", "retention.ms": "-1", "index.interval.bytes": "0"}
                wire.create_topics(conn, [wire.Topic(TOPIC, PARTITIONS, configs),
                                          wire.Topic("offsets", COMMIT_PARTITIONS)])
                many_segments(node, conn)
                many_connections(node, conn)
                no_descriptors(node, conn)
            check(node.stop() == 0, "the node has served everything, and stops with exit code 0")
        except TROUBLE as e:
            check(False, "the node serves its clients", f"{e!r}\n{node.log_tail(5)}")
