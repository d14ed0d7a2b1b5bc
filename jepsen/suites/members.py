"""Adds two nodes and spreads the partitions over all five. Then it replaces a voter's machine with an empty one.

No write may wait for 4 s. The new machine must vote under a new directory, and be in sync in all its partitions.
"""

import argparse
import os

from jepsen.runner.interface import Strike
from jepsen.runner.plan import Plan, Step
from jepsen.suites import scripted
from jepsen.workloads.load import Bystander, Load
from jepsen.workloads.steady import Producers
from tests.support.harness.wire import kafka as wire

BULK, BULK_PARTITIONS, BULK_BATCHES, BULK_BYTES = "bulk", 6, 40, 500_000
WAIT_S = 4  # the nodes' session timeout, and a second


class Ballast(Bystander):
    """Fills a topic, so that its move takes a while. After each step, every node must hold a part of it."""

    def setup(self, load: Load, number: int) -> None:
        super().setup(load, number)
        cluster, batch = self.context.cluster, wire.encode_batch([(b"k", os.urandom(BULK_BYTES), ())])
        cluster.create(BULK, BULK_PARTITIONS)
        for partition in range(BULK_PARTITIONS):
            with cluster.nodes[cluster.leader(BULK, partition)].connect() as connection:
                for _ in range(BULK_BATCHES):
                    wire.produce(connection, BULK, partition, batch)

    def after_fault(self, strike: Strike) -> None:
        cluster = self.context.cluster
        for i in set(cluster.nodes) - {i for p in cluster.partitions([BULK]).values() for i in p.isr}:
            self.recorder.observe("admin-change-lost", value=f"Node {i} is in no ISR of {BULK}.")


class NoReplacement(Bystander):
    """--plant away: the empty machine runs no node."""

    def during_fault(self, strike: Strike) -> None:
        if strike.step.kind == "wipe":
            self.context.cluster.nodes[strike.victims[0]].wrapper = ["sh", "-c", "exec sleep infinity"]


def plans(options: argparse.Namespace) -> list[Plan]:
    script = [Step("join", "all", seed=options.seed), Step("wipe", "raft-follower")]
    actors = [Producers(options, lambda *_: WAIT_S), Ballast(), *([NoReplacement()] if options.plant == "away" else [])]
    return [scripted.plan("members", options, script, actors, {})]


def main() -> int:
    return scripted.run(plans(scripted.make_parser("members", __doc__, ["away"]).parse_args()))
