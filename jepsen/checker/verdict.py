"""Runs all checks on one run, and decides whether it is valid, invalid or unknown."""

from collections.abc import Iterable
from dataclasses import dataclass

from jepsen.checker import cycles, logs, observations, order
from jepsen.checker.findings import HARMLESS, Findings
from jepsen.checker.history import History, Operation

# A run with less success than this says too little about the broker.
OK_SHARE_MIN = 0.5
RECORDS_READ_MIN = 10

EXIT_CODES = {"valid": 0, "invalid": 1, "unknown": 3, "available": 0, "unavailable": 1}


@dataclass
class Verdict:
    findings: Findings
    observed: observations.Observations
    operation_count: int
    ok_count: int
    fault_count: int  # that were proven to be in force
    doubts: list[str]  # why the run cannot be called valid, even without an anomaly
    notes: list[str]  # what was not checked; they do not change the verdict

    @property
    def allowed(self) -> frozenset[str]:
        """A run names the anomalies that docs/concepts/durability.md allows under its faults and settings."""
        return HARMLESS | frozenset(self.observed.run.get("allowed", ()))

    @property
    def anomalies(self) -> list[str]:
        return sorted(set(self.findings.counts) - self.allowed)

    @property
    def name(self) -> str:
        return "invalid" if self.anomalies else "unknown" if self.doubts else "valid"

    @property
    def exit_code(self) -> int:
        """A failure of the history or of the availability outweighs a doubt about the other."""
        codes = {EXIT_CODES[name] for name in (self.name, self.observed.availability.name) if name}
        return 1 if 1 in codes else max(codes)

    def measurements(self) -> list[str]:
        return [*self.observed.service.lines, *self.observed.leveling.lines, *self.observed.schemas.lines,
                *self.observed.queues.lines, *self.observed.handovers.lines, *self.observed.monitoring.lines]

    def summary(self) -> list[str]:
        lines = self.measurements()
        for name, count in sorted(self.findings.counts.items()):
            lines.append(f"{name}: {count}" + " (allowed)" * (name in self.allowed)
                         + " Kafka's protocol permits this." * (name in HARMLESS))
            for example in self.findings.examples[name][:3] if name not in self.allowed else ():
                where = f" See line{'s' * (len(example.lines) > 1)} {', '.join(map(str, example.lines))}."
                lines.append(f"    {example.text}{where if example.lines else ''}")
        return [*lines, *self.notes, *self.doubts, f"{self.name}: {self.operation_count} operations, "
                f"{self.ok_count} succeeded, {self.fault_count} fault{'s' * (self.fault_count != 1)} took effect",
                *self.observed.availability.summary()]


def check_operations(operations: list[Operation], exactly_once: bool, findings: Findings) -> logs.Logs:
    by_key = logs.build(operations, findings)
    logs.check_reads(operations, by_key, findings)
    logs.check_writes(operations, by_key, findings)
    order.check(operations, by_key, findings)
    order.count_redeliveries(operations, exactly_once, findings)
    cycles.check(operations, by_key, findings)
    return by_key


def judge(history: History, observation_lines: Iterable[bytes] = ()) -> Verdict:
    findings = Findings()
    observed = observations.check(observation_lines, findings)
    periods = [check_operations(operations, bool(observed.run.get("exactly-once")), findings)
               for operations in observed.handovers.periods(history.operations)]
    observed.handovers.check(history.operations, periods)
    observed.monitoring.check(history.operations)

    telling = [op for op in history.operations if op.is_telling]
    fault_count = sum(event.is_fault and event.in_force_ns is not None for event in history.nemesis)
    doubts = list(observed.incomplete)
    if sum(op.type == "ok" for op in telling) < OK_SHARE_MIN * len(telling):
        doubts.append(f"Less than {OK_SHARE_MIN:.0%} of the sends and polls succeeded.")
    if sum(len(log.reader) for by_key in periods for log in by_key.values()) < RECORDS_READ_MIN:
        doubts.append(f"Fewer than {RECORDS_READ_MIN} records were read.")
    if fault_count == 0:
        doubts.append("No fault took effect.")
    notes = []
    if observed.incomplete and findings.counts["unseen"]:
        notes.append("The run did not finish, so an unseen record may only be unread.")
    return Verdict(findings, observed, len(history.operations),
                   sum(op.type == "ok" for op in history.operations), fault_count, doubts, notes)
