"""A topic of ten times the size of each node's disk, on SeaweedFS, read whole by every client of the matrix.

Nodes are killed and the store is down for a while, both while the topic is written and while each client reads it.
"""

import json
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from pathlib import Path

import pytest

from tests.cluster.clients import scenarios
from tests.cluster.clients.driver import Driver
from tests.cluster.clients.histories_test import CLIENTS
from tests.cluster.faults.small_disk_test import volume
from tests.cluster.tier.tiered_cluster import (BATCHES_IN_A_MIB, LARGE_VALUE, MIB, RECORDS_IN_A_BATCH, TieredCluster,
                                               filled_batch)
from tests.runner.options import Option
from tests.support.harness import checks
from tests.support.harness.wait import patiently
from tests.support.harness.wire import kafka as wire

OPTIONS = {"clients": Option(",".join(CLIENTS), "names with commas")}
DISK_MIB, TOPIC = 24, "long"
BATCHES = 10 * DISK_MIB * BATCHES_IN_A_MIB
CLIENTS_AT_A_TIME, STALL_SECONDS_MAX = 5, 180
TOLD_OF_FAILOVER = ("sarama", "kafkajs", "kcat")
LARGE_HEX = LARGE_VALUE.hex()


def kill_the_leader(cluster):
    leader = cluster.leader(TOPIC)
    cluster.kill(leader)
    cluster.start([leader])


class Writer:
    """`names` has the name of each acknowledged batch by its base offset."""

    def __init__(self, cluster):
        self.cluster, self.names = cluster, {}

    def offer(self, conn):
        name = b"batch %d" % len(self.names)
        self.names[wire.produce(conn, TOPIC, 0, filled_batch(name)).base_offset] = name.hex()

    def write_until(self, count):
        def some(conn):
            for _ in range(min(BATCHES_IN_A_MIB, count - len(self.names))):
                self.offer(conn)

        while len(self.names) < count:
            self.cluster.on_leader(TOPIC, 0, some)

    def fill_the_disk(self):
        """If a follower's disk is full first, it leaves the ISR, and the leader's disk fills a little later."""
        def is_refused():
            with self.cluster.nodes[self.cluster.leader(TOPIC)].connect(timeout=60) as conn:
                try:
                    self.offer(conn)
                except wire.KafkaError:
                    return True
            return False

        patiently(is_refused, 300, 0, "a refusal of the full disk")


class Reader:
    """Checks a client's notes as they grow."""

    def __init__(self, name, argv, cluster, work, names):
        self.name, self.names, self.offset, self.out = name, names, 0, work / f"{name}.jsonl"
        self.driver = Driver(argv, cluster.nodes[1].bootstrap, work / f"{name}.log")

    def check_line(self, line):
        if "position" in line:
            return
        if self.name == "kafkajs" and line["offset"] < self.offset:  # It goes back to its commit after a failover.
            return
        assert line["offset"] == self.offset, f"{self.name} got offset {line['offset']} instead of {self.offset}"
        place = self.offset % RECORDS_IN_A_BATCH
        wanted = LARGE_HEX if place == RECORDS_IN_A_BATCH - 1 else self.names.get(self.offset - place, line["value"])
        assert line["value"] == wanted, f"{self.name} got another value at offset {self.offset}"
        self.offset += 1

    def read_until(self, end):
        self.out.touch()
        self.driver.allow(3600)
        self.driver.send("follow", bootstrap=self.driver.bootstrap, group=self.name, committed=True, fetch_bytes=MIB,
                         out=str(self.out), until=f"{self.out}.end",
                         starts=[{"topic": TOPIC, "partition": 0, "offset": 0}],
                         **{"failover": True} if self.name in TOLD_OF_FAILOVER else {})
        try:
            with open(self.out, "rb") as notes:
                text, deadline = b"", time.monotonic() + STALL_SECONDS_MAX
                while self.offset < end:
                    text += notes.readline()
                    if text.endswith(b"\n"):
                        self.check_line(json.loads(text))
                        text, deadline = b"", time.monotonic() + STALL_SECONDS_MAX
                        continue
                    assert not self.driver.has_answered(), f"{self.name} ended: {self.driver.receive('follow')}"
                    assert time.monotonic() < deadline, f"{self.name} stays at offset {self.offset}"
                    time.sleep(0.05)
        finally:
            Path(f"{self.out}.end").touch()
            self.driver.stop()
            self.out.unlink()


def read_through_faults(cluster, readers, end):
    """The store is down before the first record, and the faults come again when a client has a third of the topic."""
    def is_under_way():
        return any(reader.offset > end // 3 for reader in readers) or any(run.done() for run in runs)

    cluster.store.kill()
    with ThreadPoolExecutor(len(readers)) as pool:
        runs = [pool.submit(reader.read_until, end) for reader in readers]
        time.sleep(8)
        cluster.store.start()
        patiently(is_under_way, 600)
        cluster.store.kill()
        kill_the_leader(cluster)
        cluster.store.start()
    for reader, run in zip(readers, runs, strict=True):
        checks.check(run.exception() is None, f"{reader.name} reads {end:,} records", repr(run.exception()))


@pytest.mark.slow
@pytest.mark.heavy
@pytest.mark.namespaces("mount")
def test_ten_times_the_disk(fluxmq, seaweedfs, options, tmp_path):
    ready = scenarios.prepare(options.clients, CLIENTS)
    with ExitStack() as stack:
        disks = [stack.enter_context(volume("tmpfs", DISK_MIB)) for _ in range(3)]
        cluster = stack.enter_context(TieredCluster(
            seaweedfs, 3, {"log.dir.reserve.bytes": 2 * MIB, "remote.log.cache.bytes": 64 * MIB}, fluxmq=fluxmq,
            place=lambda i: {"log_dirs": [f"{disks[i - 1]}/logs"]}))
        for i, node in cluster.nodes.items():
            node.properties["metadata.log.dir"] = str(tmp_path / f"metadata-{i}")
        cluster.patience = 180
        cluster.start()
        cluster.create_tiered(TOPIC, configs={"min.insync.replicas": 2})
        writer = Writer(cluster)
        writer.write_until(BATCHES // 4)
        kill_the_leader(cluster)
        writer.write_until(BATCHES // 2)
        seaweedfs.kill()
        writer.fill_the_disk()
        kill_the_leader(cluster)
        seaweedfs.start()
        writer.write_until(BATCHES)
        end = cluster.offset(TOPIC, wire.LATEST)
        assert cluster.offset(TOPIC, wire.EARLIEST) == 0 and end > max(writer.names)
        readers = [Reader(name, argv, cluster, tmp_path, writer.names) for name, argv in ready.items()]
        for first in range(0, len(readers), CLIENTS_AT_A_TIME):
            read_through_faults(cluster, readers[first:first + CLIENTS_AT_A_TIME], end)
