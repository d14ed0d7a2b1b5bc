"""Two clusters with small disks run unattended, with cluster.healing=on.

In `disks`, five nodes have two disks each. Bits rot, a directory fails, a topic outgrows a disk, the controller dies
for good, and another node joins. In `racks`, six brokers in three racks are 60 % full. A topic is deleted by mistake,
one broker is in a crash loop, the disk of another hangs while a topic grows, and both return.

Every partition must end with three replicas in sync, no acknowledged record may be lost, no disk may refuse a write,
and the deleted topic must come back whole.
"""

import argparse
import re
import shutil
import subprocess
import time
from dataclasses import replace
from functools import partial
from pathlib import Path
from typing import Any

from jepsen.runner.interface import Strike
from jepsen.runner.nodes import why_no_disks
from jepsen.runner.plan import Plan, Step
from jepsen.suites import scripted
from jepsen.workloads.load import Bystander, Load
from jepsen.workloads.steady import Producers
from tests.support.harness.broker import NotReady
from tests.support.harness.cluster import Cluster
from tests.support.harness.wait import patiently
from tests.support.harness.wire import kafka as wire

NODES, REPLICAS, DISK_MEGABYTES = 5, 3, 320
GROWING, PARTITIONS, BATCH_BYTES, BYTES_PER_S = "growing", 12, 1 << 19, 2 << 20
RACKS, RACK_NODES, RACK_DISK_MEGABYTES, FULL_SHARE = 3, 6, 400, 0.6
DELETED, DELETED_BYTES, FILL_BYTES_PER_S = "deleted", 48 << 20, 32 << 20
PATIENCE_S, STILL_S = 180, 20
OFFSET_OUT_OF_RANGE = 1
FULL = re.compile("log directory .* (is full|has no space)")
SETTINGS = {"replica.scrub.interval.ms": 10_000, "replica.scrub.bytes.per.second": 4 << 20}
TIMERS = ("cluster.healing.broker.timeout.ms=15000", "cluster.healing.interval.ms=2000")


def full_disks(cluster: Cluster) -> list[str]:
    return [f"Node {i} has logged: {found[0]}." for i, node in cluster.nodes.items()
            if (found := FULL.search(node.log_since_start()))]


def command(options: argparse.Namespace, cluster: Cluster, *words: str) -> None:
    subprocess.run([options.fluxmq, *words, "--yes", "--bootstrap-server", cluster.bootstrap], check=True)


class Owner(Bystander):
    """Turns healing on before the faults, and then only looks."""

    def __init__(self, options: argparse.Namespace) -> None:
        super().__init__()
        self.options = options

    def setup(self, load: Load, number: int) -> None:
        super().setup(load, number)
        mode = "off" if self.options.plant == "off" else "on"
        command(self.options, self.context.cluster, "config", "set", "--cluster", f"cluster.healing={mode}", *TIMERS)

    def after_fault(self, strike: Strike) -> None:
        """After a node has joined or returned, waits until no replica has moved for STILL_S."""
        cluster = self.context.cluster
        last: list[Path] = []
        since = time.monotonic()

        def is_still() -> bool:
            nonlocal last, since
            now = sorted(path for node in cluster.nodes.values() for directory in node.log_dirs
                         for path in Path(directory).glob("*-[0-9]*"))
            if now != last or any(len(p.replicas) != REPLICAS for p in cluster.partitions().values()):
                last, since = now, time.monotonic()
            return time.monotonic() > since + STILL_S

        if strike.step.kind in ("new-node", "return"):
            patiently(is_still, cluster.patience, pause=0.5, what="the end of the moves")
        used = {i: [shutil.disk_usage(d).used >> 20 for d in node.log_dirs] for i, node in cluster.nodes.items()}
        print(f"The nodes' disks hold {used} MiB.", flush=True)

    def final_check(self) -> None:
        cluster, observe = self.context.cluster, self.recorder.observe
        for (topic, index), p in cluster.partitions().items():
            if not len(p.replicas) == len(set(p.isr) & set(cluster.running())) == REPLICAS:
                observe("not-healed", value=f"{topic}-{index} has the replicas {p.replicas}, and the ISR {p.isr}.")
        for text in full_disks(cluster):
            observe("disk-filled", value=text)


class Bulk(Bystander):
    """Writes large batches, and compares them with the logs at the end."""

    def __init__(self) -> None:
        super().__init__()
        self.acknowledged: list[tuple[str, int, int, int]] = []  # the topic, the partition, the offset and the CRC

    def ask_leader(self, topic: str, partition: int, question: Any) -> Any:
        def attempt() -> Any:
            leader = self.context.cluster.leader(topic, partition)
            return self.load.ask(leader, partial(question, topic=topic, partition=partition)) if leader > 0 else None

        return self.load.await_result(attempt)

    def write(self, topic: str, size_bytes: float, bytes_per_s: int = BYTES_PER_S) -> None:
        partitions = len(self.context.cluster.partitions([topic]))
        batches = [wire.encode_batch([(None, self.rng.randbytes(BATCH_BYTES), ())]) for _ in range(partitions + 1)]
        for number in range(int(size_bytes) // BATCH_BYTES):
            due = time.monotonic() + BATCH_BYTES / bytes_per_s
            partition, batch = number % partitions, batches[number % len(batches)]
            if full_disks(self.context.cluster):
                raise NotReady("a disk has filled while the topic grew")
            done = self.ask_leader(topic, partition, partial(wire.produce, batch=batch))
            if done is None:
                raise NotReady(f"{topic}-{partition} accepts no batch")
            self.acknowledged.append((topic, partition, done.base_offset, next(iter(wire.split_batches(batch))).crc))
            time.sleep(max(0, due - time.monotonic()))

    def final_check(self) -> None:
        def crcs_at(connection: Any, topic: str, partition: int, offset: int) -> list[int] | None:
            (fetched,) = wire.fetch(connection, [(topic, [(partition, offset)])], partition_bytes=1)
            if fetched.error not in (0, OFFSET_OUT_OF_RANGE):
                return None
            return [b.crc for b in wire.split_batches(fetched.records or b"") if b.base_offset == offset]

        for topic, partition, offset, crc in self.acknowledged:
            if self.ask_leader(topic, partition, partial(crcs_at, offset=offset)) != [crc]:
                self.recorder.observe("wrong-log", value=f"{topic}-{partition} lacks the batch at offset {offset}.")
                return
        print(f"Compared {len(self.acknowledged)} acknowledged large batches with the logs.", flush=True)


class Growth(Bulk):
    """Starts a topic with all its partitions on the node that has one disk left, and writes that disk's size to it."""

    def after_fault(self, strike: Strike) -> None:
        if strike.step.kind != "dead-disk":
            return
        cluster, (victim,) = self.context.cluster, strike.victims
        others = [i for i in cluster.running() if i != victim]
        cluster.create(GROWING, configs={"min.insync.replicas": "2"},
                       replicas=[[*self.rng.sample(others, REPLICAS - 1), victim] for _ in range(PARTITIONS)])
        self.write(GROWING, DISK_MEGABYTES << 20)


class Tenant(Bulk):
    """Fills the disks and deletes a topic by mistake. Its other topic grows by a quarter while a disk hangs."""

    def __init__(self, options: argparse.Namespace) -> None:
        super().__init__()
        self.options, self.size_bytes = options, 0.0

    def setup(self, load: Load, number: int) -> None:
        super().setup(load, number)
        cluster = self.context.cluster
        for topic, partitions in (DELETED, RACK_NODES), (GROWING, 4 * PARTITIONS):
            cluster.create(topic, partitions, configs={"min.insync.replicas": "2"})
        self.write(DELETED, DELETED_BYTES, FILL_BYTES_PER_S)
        disks = [shutil.disk_usage(node.log_dirs[0]) for node in cluster.nodes.values()]
        self.size_bytes = sum(FULL_SHARE * (d.used + d.free) - d.used for d in disks) / REPLICAS
        self.write(GROWING, self.size_bytes, FILL_BYTES_PER_S)
        cluster.ask(lambda connection: wire.delete_topics(connection, [DELETED]))

    def after_fault(self, strike: Strike) -> None:
        if strike.step.kind == "hung-disk":
            self.write(GROWING, self.size_bytes / 4)

    def final_check(self) -> None:
        command(self.options, self.context.cluster, "topic", "restore", DELETED)
        self.context.cluster.wait_in_sync()
        super().final_check()


def disks_plan(options: argparse.Namespace) -> Plan:
    script = [Step("rot", "all", seed=options.seed, at_s=3), Step("dead-disk", "raft-follower"),
              Step("dead-node", "raft-leader"), Step("new-node", "all")]
    plan = scripted.plan("healing", options, script, [Growth(), Owner(options), Producers(options)], SETTINGS)
    return replace(plan, nodes=NODES, log_disks_mb=(DISK_MEGABYTES, DISK_MEGABYTES), patience_s=PATIENCE_S)


def racks_plan(options: argparse.Namespace) -> Plan:
    """Node 6 has no vote, and node 2 has one."""
    script = [Step("crash-loop", "6", at_s=3), Step("return", "6"), Step("hung-disk", "2"), Step("return", "2")]
    plan = scripted.plan("healing-racks", options, script, [Tenant(options), Owner(options), Producers(options)], {})
    return replace(plan, nodes=RACK_NODES, racks=RACKS, log_disks_mb=(RACK_DISK_MEGABYTES,), patience_s=PATIENCE_S)


RUNS = {"disks": disks_plan, "racks": racks_plan}


def main() -> int:
    parser = scripted.make_parser("healing", __doc__, ["off"])
    parser.add_argument("--only", choices=RUNS, help="one of the two runs")
    options = parser.parse_args()
    if reason := why_no_disks():
        raise SystemExit(f"This test cannot run here: {reason}.")
    return scripted.run([make(options) for name, make in RUNS.items() if options.only in (None, name)])
