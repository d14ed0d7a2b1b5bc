"""bench transactions: three fluxmq nodes beside three Apache Kafka 4.3.1 nodes, in one run.

A transaction writes ten records of 100 bytes to each of two partitions with replication factor 3, and commits. Kafka's
internal topics have three replicas too. The load is txn_load.c on both sides. It speaks the protocol of the Java 4
client (KIP-890 part 2), or the older one with --protocol v1, and waits 20 ms before it retries a request. The two sides
take turns in each round, and the medians of the rounds are compared.

    back to back    1, 16 and 64 producers, with and without an offset in each transaction. The targets are 1.5 times
                    Kafka's transactions per second, and half of its CPU time per transaction over all nodes.
    one commit      The time from sending EndTxn to its response, and to the records at a waiting read_committed
                    consumer. fluxmq syncs each decision to disk and Kafka does not, so there is no target.
    idle ids        What 100,000 unused transactional ids add to the largest node: resident memory for fluxmq, and live
                    heap for Kafka. Every fluxmq node holds all ids, and a Kafka node a third. The target is 50 MB.
    no transactions The CPU time of plain Produce and Fetch. With --baseline, an older fluxmq binary runs as well, and
                    this one must not need more than 10 % above it, which is about the noise of the measurement.

The exit code is 1 if a target is missed.
"""

import argparse
import json
import re
import statistics
import subprocess
import sys
import time
from collections import defaultdict
from pathlib import Path

from bench import beside
from tests.support.harness.cluster import Cluster

RATE_RATIO, CPU_RATIO, BASELINE_RATIO = 1.5, 0.5, 1.1
IDLE_IDS, IDLE_MB = 100_000, 50
PARTITIONS = 6
KINDS = ("records", "offsets")
KAFKA_PROPERTIES = {
    "offsets.topic.replication.factor": 3,
    "transaction.state.log.replication.factor": 3,
    "transaction.state.log.min.isr": 2,
}


class Contender:
    """One cluster, and the figures of its rounds."""

    def __init__(self, side: beside.Side, options: argparse.Namespace) -> None:
        self.side, self.options = side, options
        self.figures: dict[str, list[float]] = defaultdict(list)

    def median(self, name: str) -> float:
        return statistics.median(self.figures[name])

    def load(self, kind: str, threads: int, amount: int) -> dict[str, float]:
        program = Path(self.options.fluxmq).parent / "txn_load"
        bootstrap = self.side.cluster.nodes[1].bootstrap
        command = [program, bootstrap, self.side.topic, self.options.protocol, kind, threads, amount]
        run = subprocess.run([str(word) for word in command], stdout=subprocess.PIPE, timeout=600, check=False)
        if run.returncode != 0:
            sys.exit(f"txn_load failed on {self.side.name}\n{self.side.cluster.nodes[1].log_tail()}")
        result: dict[str, float] = json.loads(run.stdout)
        return result

    def warm_up(self, seconds: int) -> None:
        self.side.fresh_topic("transactions")
        self.load("offsets", 64, seconds)

    def back_to_back(self, kind: str, producers: int) -> None:
        before = self.side.cpu_s()
        result = self.load(kind, producers, self.options.seconds)
        self.figures[f"rate {kind} {producers}"].append(result["rate"])
        self.figures[f"cpu {kind} {producers}"].append(1e6 * (self.side.cpu_s() - before) / result["transactions"])

    def one_commit(self) -> None:
        for name, us in self.load("latency", 1, self.options.commits).items():
            self.figures[name].append(us)

    def memory_mb(self) -> list[float]:
        sizes = []
        for node in self.side.cluster.nodes.values():
            if node.binary:
                sizes.append(node.rss_kb() / 1024)
                continue
            histogram = subprocess.check_output(["jcmd", str(node.pid), "GC.class_histogram"], text=True)
            sizes.append(int(re.findall(r"^Total +\d+ +(\d+)", histogram, re.MULTILINE)[0]) / 2**20)
        return sizes

    def idle_ids(self) -> None:
        before = self.memory_mb()
        self.load("idle", 128, self.options.ids)
        self.figures["idle"].append(max(now - then for now, then in zip(self.memory_mb(), before, strict=True)))

    def plain(self, number: int) -> None:
        self.side.fresh_topic(f"plain-{number}")
        records = self.options.records
        self.figures["Produce"].append(1000 * self.side.produce(records, 100, "acks=all")["cpu_per_million"])
        self.figures["Fetch"].append(1000 * self.side.consume(records)["cpu_per_million"])


class Table:
    """Prints fluxmq's figures beside those of another side, and counts the missed targets."""

    def __init__(self) -> None:
        self.missed = 0

    @staticmethod
    def heading(title: str, other: str) -> None:
        print(f"\n{title:<48} {'fluxmq':>10} {other:>10} {'ratio':>7}")

    def row(self, what: str, ours: float, theirs: float, target: str = "", met: bool = True) -> None:
        self.missed += not met
        verdict = f"  target {target}: {'ok' if met else 'MISSED'}" if target else ""
        ratio = f"{ours / theirs:.2f}" if theirs > 0 else "-"
        print(f"  {what:<46} {ours:10.1f} {theirs:10.1f} {ratio:>7}{verdict}")


def report(ours: Contender, kafka: Contender, baseline: Contender | None) -> int:
    """Returns the number of missed targets."""
    table, options = Table(), ours.options
    cases = [(f"{kind} {n}", f"{n} x {kind}") for kind in KINDS for n in options.producers]
    table.heading("transactions per second (producers x load)", "kafka")
    for case, what in cases:
        a, b = ours.median(f"rate {case}"), kafka.median(f"rate {case}")
        table.row(what, a, b, f">= {RATE_RATIO} x", a >= RATE_RATIO * b)
    table.heading("CPU time per transaction, us", "kafka")
    for case, what in cases:
        a, b = ours.median(f"cpu {case}"), kafka.median(f"cpu {case}")
        table.row(what, a, b, f"<= {CPU_RATIO} x", a <= CPU_RATIO * b)
    table.heading("one commit, us", "kafka")
    for name, what in (("commit", "EndTxn to its response"), ("visible", "EndTxn to visible records")):
        for percentile in ("p50", "p99"):
            figure = f"{name}_{percentile}"
            table.row(f"{what}, {percentile}", ours.median(figure), kafka.median(figure))
    table.heading("memory of the largest node, MB", "kafka")
    a, b = ours.median("idle"), kafka.median("idle")
    if options.ids == IDLE_IDS:
        table.row(f"{options.ids} idle ids", a, b, f"< {IDLE_MB} MB", a < IDLE_MB)
    else:
        table.row(f"{options.ids} idle ids", a, b)
    table.heading("no transactions: CPU ms per million records", "kafka")
    for api in ("Produce", "Fetch"):
        table.row(api, ours.median(api), kafka.median(api))
    if baseline:
        table.heading("no transactions: CPU ms per million records", "baseline")
        for api in ("Produce", "Fetch"):
            a, b = ours.median(api), baseline.median(api)
            table.row(api, a, b, f"<= {BASELINE_RATIO} x", a <= BASELINE_RATIO * b)
    return table.missed


def in_turn(contenders: list[Contender], number: int) -> list[Contender]:
    return contenders if number % 2 == 0 else contenders[::-1]


def measure(ours: Contender, kafka: Contender, baseline: Contender | None) -> None:
    options, both = ours.options, [ours, kafka]
    ours.warm_up(1)
    kafka.warm_up(options.warm)
    for number in range(options.rounds):
        for kind in KINDS:
            for producers in options.producers:
                for contender in in_turn(both, number):
                    contender.back_to_back(kind, producers)
        print(f"round {number + 1} of {options.rounds} is done", flush=True)
    for contender in both:
        contender.one_commit()
    for number in range(options.rounds):
        for contender in in_turn(both + ([baseline] if baseline else []), number):
            contender.plain(number)
    for contender in both:
        contender.idle_ids()


def parse_options() -> argparse.Namespace:
    p = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    p.add_argument("--fluxmq", default=str(Path(beside.ROOT) / "build" / "release" / "fluxmq"))
    p.add_argument("--kafka", required=True, help="the directory of Apache Kafka's jars")
    p.add_argument("--baseline", metavar="BIN", help="an older fluxmq, for Produce and Fetch without transactions")
    p.add_argument("--protocol", choices=("v1", "v2"), default="v2")
    p.add_argument("--producers", type=int, nargs="+", default=[1, 16, 64])
    p.add_argument("--rounds", type=int, default=3)
    p.add_argument("--seconds", type=int, default=2, help="of each back-to-back load in a round")
    p.add_argument("--warm", type=int, default=60, help="seconds of transactions on Kafka before the first round")
    p.add_argument("--commits", type=int, default=200, help="isolated commits")
    p.add_argument("--ids", type=int, default=IDLE_IDS, help="idle transactional ids")
    p.add_argument("--records", type=int, default=1_000_000, help="without transactions, in each round")
    p.add_argument("--out", help="a file for the raw results as JSON")
    return p.parse_args()


def main() -> int:
    options, began = parse_options(), time.monotonic()
    with beside.Sides(options.fluxmq, options.kafka, PARTITIONS, nodes=3, heap="1g", workers=0) as sides:
        sides.sides[1].cluster.properties.update(KAFKA_PROPERTIES)
        if options.baseline:
            cluster = Cluster(fluxmq=options.baseline, workers=0)
            sides.sides.append(beside.Side("baseline", cluster, sides.sides[0].clients, PARTITIONS))
        for side in sides.sides:
            side.cluster.start()
        contenders = [Contender(side, options) for side in sides.sides]
        ours, kafka, baseline = contenders[0], contenders[1], contenders[2] if options.baseline else None
        measure(ours, kafka, baseline)
    beside.keep(options.out, {contender.side.name: contender.figures for contender in contenders})
    missed = report(ours, kafka, baseline)
    print(f"\n{missed} targets missed, in {time.monotonic() - began:.0f} s")
    return 1 if missed else 0


if __name__ == "__main__":
    sys.exit(main())
