"""Five nodes with two small disks each run unattended, with cluster.healing=on.

Bits rot, a directory fails, a topic outgrows a disk, the controller dies for good, and another node joins. Every
partition must end with three replicas in sync, no acknowledged record may be lost, and no disk may refuse a write.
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
PATIENCE_S, STILL_S = 180, 20
OFFSET_OUT_OF_RANGE = 1
FULL = re.compile("log directory .* (is full|has no space)")
SETTINGS = {"replica.scrub.interval.ms": 10_000, "replica.scrub.bytes.per.second": 4 << 20}
TIMERS = ("cluster.healing.broker.timeout.ms=15000", "cluster.healing.interval.ms=2000")


def full_disks(cluster: Cluster) -> list[str]:
    return [f"Node {i} has logged: {found[0]}." for i, node in cluster.nodes.items()
            if (found := FULL.search(node.log_since_start()))]


class Owner(Bystander):
    """Turns healing on before the faults, and then only looks."""

    def __init__(self, options: argparse.Namespace) -> None:
        super().__init__()
        self.options = options

    def setup(self, load: Load, number: int) -> None:
        super().setup(load, number)
        mode = "off" if self.options.plant == "off" else "on"
        subprocess.run([self.options.fluxmq, "config", "set", "--cluster", f"cluster.healing={mode}", *TIMERS, "--yes",
                        "--bootstrap-server", self.context.cluster.bootstrap], check=True)

    def after_fault(self, strike: Strike) -> None:
        """After the last step, waits until no replica has moved for STILL_S."""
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

        if strike.step.kind == "new-node":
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


class Growth(Bystander):
    """Starts a topic with all its partitions on the node that has one disk left, and writes that disk's size to it."""

    def __init__(self) -> None:
        super().__init__()
        self.acknowledged: list[tuple[int, int, int]] = []  # the partition, the offset and the batch's CRC

    def ask_leader(self, partition: int, question: Any) -> Any:
        def attempt() -> Any:
            leader = self.context.cluster.leader(GROWING, partition)
            return self.load.ask(leader, question) if leader > 0 else None

        return self.load.await_result(attempt)

    def after_fault(self, strike: Strike) -> None:
        if strike.step.kind != "dead-disk":
            return
        cluster, (victim,) = self.context.cluster, strike.victims
        others = [i for i in cluster.running() if i != victim]
        cluster.create(GROWING, configs={"min.insync.replicas": "2"},
                       replicas=[[*self.rng.sample(others, REPLICAS - 1), victim] for _ in range(PARTITIONS)])
        batches = [wire.encode_batch([(None, self.rng.randbytes(BATCH_BYTES), ())]) for _ in range(PARTITIONS + 1)]
        for number in range((DISK_MEGABYTES << 20) // BATCH_BYTES):
            due = time.monotonic() + BATCH_BYTES / BYTES_PER_S
            partition, batch = number % PARTITIONS, batches[number % len(batches)]
            if full_disks(cluster):
                raise NotReady("a disk has filled while the topic grew")
            done = self.ask_leader(partition, partial(wire.produce, topic=GROWING, partition=partition, batch=batch))
            if done is None:
                raise NotReady(f"{GROWING}-{partition} accepts no batch")
            self.acknowledged.append((partition, done.base_offset, next(iter(wire.split_batches(batch))).crc))
            time.sleep(max(0, due - time.monotonic()))

    def final_check(self) -> None:
        def crcs_at(connection: Any, partition: int, offset: int) -> list[int] | None:
            (fetched,) = wire.fetch(connection, [(GROWING, [(partition, offset)])], partition_bytes=1)
            if fetched.error not in (0, OFFSET_OUT_OF_RANGE):
                return None
            return [b.crc for b in wire.split_batches(fetched.records or b"") if b.base_offset == offset]

        for partition, offset, crc in self.acknowledged:
            if self.ask_leader(partition, partial(crcs_at, partition=partition, offset=offset)) != [crc]:
                self.recorder.observe("wrong-log", value=f"{GROWING}-{partition} lacks the batch at offset {offset}.")
                return
        print(f"Compared {len(self.acknowledged)} acknowledged batches of {GROWING} with the logs.", flush=True)


def plans(options: argparse.Namespace) -> list[Plan]:
    script = [Step("rot", "all", seed=options.seed, at_s=3), Step("dead-disk", "raft-follower"),
              Step("dead-node", "raft-leader"), Step("new-node", "all")]
    plan = scripted.plan("healing", options, script, [Growth(), Owner(options), Producers(options)], SETTINGS)
    return [replace(plan, nodes=NODES, log_disks_mb=(DISK_MEGABYTES, DISK_MEGABYTES), patience_s=PATIENCE_S)]


def main() -> int:
    options = scripted.make_parser("healing", __doc__, ["off"]).parse_args()
    if reason := why_no_disks():
        raise SystemExit(f"This test cannot run here: {reason}.")
    return scripted.run(plans(options))
