"""Runs real nodes with one planted bug each (protocol/base/mutant.h), and requires the anomaly that it must cause.

Whether a fault hits a bug depends on timing, so a bug that a run has missed gets further runs with other seeds.
"""

import os
import subprocess
from dataclasses import dataclass

from jepsen.runner import batch
from jepsen.runner.plan import ROOT
from jepsen.runner.session import Result

SEEDS = (1, 2, 3)
COMMON = "--strict --fault-count 6 --patience 60 --rate 300"


@dataclass(frozen=True)
class Bug:
    number: int
    text: str
    arguments: str
    anomalies: tuple[str, ...]  # one of them must be found


ATOMICITY = ("G1a", "lost-write", "torn-transaction")
BUGS = {f"M{bug.number}": bug for bug in [
    Bug(1, "acks=all does not wait for the followers", "--workload compact --faults halves:leader",
        ("lost-last-value", "resurrected-key")),
    Bug(4, "A follower does not truncate", "--workload queue --faults isolate:leader", ("replicas-differ",)),
    Bug(10, "Consumers read past the high watermark", "--workload queue --faults isolate:leader",
        ("inconsistent-offsets",)),
    Bug(12, "Sequence numbers are not checked", "--workload queue --faults pause:random", ("duplicate",)),
    Bug(13, "A retried batch gets a new offset", "--workload queue --faults pause:random", ("duplicate",)),
    Bug(28, "A retried batch is acknowledged too early", "--workload queue --faults isolate:leader", ("lost-write",)),
    Bug(37, "An offset commit that was not stored is acknowledged",
        "--workload groups --faults halves:coordinator --set offsets.commit.timeout.ms=500 --fault-count 12",
        ("committed-offset-regression",)),
    Bug(112, "Producers and their open transactions are forgotten in a restart", "--workload txn --faults kill:all",
        (*ATOMICITY, "duplicate")),
    # M15 only delays those markers until the partition's next transaction, so a history under load cannot show it.
    Bug(115, "A new leader does not write the transaction markers that are due",
        "--workload txn --faults kill:all --fault-count 12", (*ATOMICITY, "unseen", "slow-recovery")),
    Bug(41, "A new leader repeats a transaction marker", "--workload txn --faults kill:all", ATOMICITY),
    Bug(301, "A share group's acknowledgement is confirmed before it is replicated",
        "--workload share --faults halves:leader --fault-count 12", ("lost-acknowledgement",)),
    Bug(304, "A share partition without stored state starts at the end of the log",
        "--workload share --faults kill:leader --fault-count 1", ("skipped-record",)),
]}


def runs(seed: int) -> batch.Runs:
    return {name: f"{COMMON} --seed {seed} {bug.arguments}".split() for name, bug in BUGS.items()}


def found(name: str, result: Result) -> bool:
    return any(anomaly in result.anomalies for anomaly in BUGS[name].anomalies)


class PlantedBatch(batch.Batch):
    def start(self, name: str) -> subprocess.Popen[bytes]:
        os.environ["FLUXMQ_MUTANT"] = str(BUGS[name].number)  # the run passes it on to its nodes
        return super().start(name)

    def run_all(self, names: list[str]) -> None:
        for seed in SEEDS:
            self.runs = runs(seed)
            super().run_all(list(names))
            results = self.results()
            names = [name for name in names if name not in results or not found(name, results[name])]


def make_table(results: dict[str, Result]) -> str:
    def cell(name: str) -> str:
        if name not in results:
            return "-"
        counts = results[name].anomalies
        return ", ".join(f"{counts[a]:,} `{a}`" for a in BUGS[name].anomalies if a in counts) or "NOT FOUND"

    rows = [[name, bug.text, *bug.arguments.split()[1:4:2], cell(name)] for name, bug in BUGS.items()]
    return batch.table([["Bug", "What is broken", "Workload", "Faults", "Found"], *rows])


def main() -> int:
    parser = batch.make_parser("planted", __doc__, jobs=2)
    parser.set_defaults(fluxmq=str(ROOT / "build/mutants/fluxmq"))
    return PlantedBatch(runs(SEEDS[0]), parser.parse_args(), found).run(make_table)
