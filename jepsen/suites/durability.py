"""Shows each line of docs/concepts/durability.md in a run, and runs four kinds of fault on Apache Kafka too.

A run that must lose nothing passes if it is valid with --strict. A run that shows an allowed loss passes only if it is
valid and did lose records. Apache Kafka's verdicts are only reported.
"""

from dataclasses import dataclass

from jepsen.runner import batch
from jepsen.runner.session import Result

UNSYNCED = f" --set flush.messages={2**63 - 1}"


@dataclass(frozen=True)
class Line:
    arguments: str
    loses: bool = False

    def words(self) -> list[str]:
        return ["--workload", "queue", "--fault-count", "4", "--seed", "1", *self.arguments.split(),
                *([] if self.loses else ["--strict"])]


LINES = {
    "kill": Line("--faults kill:all,kill:last-isr"),
    "one-node": Line("--faults power-loss:leader,wipe:leader"),
    "power": Line("--faults power-loss:all"),
    "two-disks": Line("--faults wipe:last-isr --nodes 5", loses=True),
    "partition": Line("--faults partition"),
    "full-disk": Line("--faults disk-full:leader,disk-full:all"),
}
LINES |= {f"{name}-unsynced": Line(line.arguments + UNSYNCED, line.loses or name == "power")
          for name, line in LINES.items()}
LINES |= {
    "acks-1": Line("--faults isolate:leader --acks 1 --fault-count 8 --set acks.one.waits.for.isr=false",
                   loses=True),
    "acks-0": Line("--faults isolate:leader --acks 0 --fault-count 8", loses=True),
    "offsets": Line("--faults power-loss:all --workload groups"),
    "metadata": Line("--faults power-loss:all --workload admin"),
    "compaction": Line("--faults kill,isolate --workload compact"),
    "damage": Line("--faults damage"),
}

SIDE_BY_SIDE = {"kill": "kill", "pause": "pause", "partitions": "partition", "power": "power-loss:all"}
BROKERS = ("fluxmq", "kafka")


def runs() -> batch.Runs:
    return {name: line.words() for name, line in LINES.items()} | {
        f"{broker}.{name}": ["--broker", broker, "--workload", "queue", "--faults", faults, "--fault-count", "5",
                             "--seed", "1", "--patience", "300"]
        for broker in BROKERS for name, faults in SIDE_BY_SIDE.items()}


def passed(name: str, result: Result) -> bool:
    if name in LINES:
        return result.verdict == "valid" and bool(result.allowed) == LINES[name].loses
    return result.verdict == "valid" or name.startswith("kafka.")


def make_table(results: dict[str, Result]) -> str:
    def cell(name: str) -> str:
        if name not in results:
            return "-"
        result = results[name]
        lost = result.allowed.get("unseen", 0)
        return ", ".join([result.verdict, *result.anomalies, *([f"{lost:,} lost"] if result.allowed else [])])

    lines = [[name, f"`{line.arguments}`", cell(name)] for name, line in LINES.items()]
    both = [[f"`{faults}`", *(cell(f"{broker}.{name}") for broker in BROKERS)] for name, faults in SIDE_BY_SIDE.items()]
    return (batch.table([["Run", "Arguments", "Result"], *lines]) + "\n\n"
            + batch.table([["Faults", "fluxmq", "Apache Kafka"], *both]))


def main() -> int:
    options = batch.make_parser("durability", __doc__, jobs=2).parse_args()
    return batch.Batch(runs(), options, passed).run(make_table)
