"""Checks whether the service stayed up. Its verdict stands beside that of the history.

A *disturbance* is a fault or a planned operation. It lasts from its start until the cluster has recovered. The rules:

- Outside every disturbance, there is no fence, election or ISR change.
- A planned operation gets no node fenced, other than the one that it stops.
- Outside the faults, no partition pauses for longer than the pause bound. That includes the planned operations.
- After a fault is healed, each partition acknowledges writes again within the return bound.
"""

from dataclasses import dataclass, field
from math import inf
from typing import Any

from jepsen.checker.findings import Findings
from jepsen.checker.history import integer

Event = dict[str, Any]
OBSERVATIONS = ("availability", "disturbance", "change", "pause", "measurement")
CHANGES = ("fence", "election", "isr-change")
NOTICE_NS = 1_000_000_000  # the harness may see a change this much later than the end of its disturbance
STEADY = "without a fault"


@dataclass(frozen=True)
class Disturbance:
    text: str
    phase: str
    planned: bool
    nodes: list[int]
    start_ns: int
    healed_ns: int
    end_ns: float  # infinite if the cluster never recovered


@dataclass(frozen=True)
class Pause:
    partition: str
    start_ns: int
    end_ns: int


@dataclass
class Availability:
    bounds: tuple[float, float] | None = None  # of a pause and of a return, in seconds; None if nothing was measured
    disturbances: list[Disturbance] = field(default_factory=list)
    changes: list[tuple[int, str, str, int | None]] = field(default_factory=list)  # time, kind, text, node
    pauses: list[Pause] = field(default_factory=list)
    measurements: list[str] = field(default_factory=list)
    findings: Findings = field(default_factory=Findings)
    longest: dict[str, dict[str, float]] = field(default_factory=dict)  # the pauses, by phase and partition

    def add(self, event: Event) -> None:
        f = event["f"]
        if f == "availability":
            self.bounds = float(event["pause-bound"]), float(event["return-bound"])
        elif f == "disturbance":
            end_ns = inf if event["end"] is None else integer(event["end"])
            self.disturbances.append(Disturbance(
                str(event["value"]), str(event["phase"]), bool(event["planned"]), list(event["nodes"]),
                integer(event["start"]), integer(event["healed"]), end_ns))
        elif f == "change":
            if event["type"] not in CHANGES:
                raise ValueError(f"there is no change :{event['type']}")
            self.changes.append((integer(event["time"]), str(event["type"]), str(event["value"]), event.get("node")))
        elif f == "pause":
            self.pauses.append(Pause(str(event["partition"]), integer(event["start"]), integer(event["end"])))
        else:
            self.measurements.append(str(event["value"]))

    def check_changes(self) -> None:
        for time_ns, kind, text, node in self.changes:
            during = [d for d in self.disturbances if d.start_ns <= time_ns <= d.end_ns + NOTICE_NS]
            if not during:
                self.findings.add(f"needless-{kind}", f"At {time_ns / 1e9:.1f} s, {STEADY}: {text}")
            elif kind == "fence" and all(d.planned and node not in d.nodes for d in during):
                self.findings.add("needless-fence", f"At {time_ns / 1e9:.1f} s, during {during[-1].text}: {text}")

    def check_pause(self, pause: Pause, pause_bound_s: float, return_bound_s: float) -> None:
        during = [d for d in self.disturbances if d.start_ns < pause.end_ns and pause.start_ns < d.end_ns]
        faults = [d for d in during if not d.planned]
        cause = next(iter(faults or during), None)
        by_partition = self.longest.setdefault(cause.phase if cause else STEADY, {})
        seconds = (pause.end_ns - pause.start_ns) / 1e9
        by_partition[pause.partition] = max(seconds, by_partition.get(pause.partition, 0))
        text = (f"At {pause.start_ns / 1e9:.1f} s, {pause.partition} acknowledged no write for {seconds:.2f} s, "
                + (f"during {cause.text}" if cause else STEADY))
        unexcused_ns = (faults[0].start_ns if faults else pause.end_ns) - pause.start_ns
        if unexcused_ns / 1e9 > pause_bound_s:
            self.findings.add("long-pause", f"{text}.")
        for fault in faults:
            next_fault_ns = min((d.start_ns for d in faults if d.start_ns > fault.start_ns), default=pause.end_ns)
            after_healing_s = (next_fault_ns - max(pause.start_ns, fault.healed_ns)) / 1e9
            if after_healing_s > return_bound_s:
                self.findings.add("slow-return", f"{text}, and {after_healing_s:.1f} s of that came after healing.")

    def finish(self) -> None:
        if self.bounds is None:
            return
        self.check_changes()
        for pause in sorted(self.pauses, key=lambda p: p.start_ns - p.end_ns):  # the longest become the examples
            self.check_pause(pause, *self.bounds)
        for d in self.disturbances:
            if d.end_ns == inf:
                self.findings.add("slow-return", f"The cluster did not recover from {d.text}.")

    @property
    def name(self) -> str | None:
        if self.bounds is None:
            return None
        return "unavailable" if self.findings.counts else "available" if self.pauses else "unknown"

    def summary(self) -> list[str]:
        if self.bounds is None:
            return []
        lines = list(self.measurements)
        for phase, by_partition in sorted(self.longest.items()):
            partition = max(by_partition, key=by_partition.__getitem__)
            lines.append(f"The longest pause {phase} was {by_partition[partition]:.2f} s, of {partition}.")
        for name, count in sorted(self.findings.counts.items()):
            lines += [f"{name}: {count}", *(f"    {example.text}" for example in self.findings.examples[name][:3])]
        return [*lines, f"{self.name}: the bounds were {self.bounds[0]:g} s for a pause and {self.bounds[1]:g} s for "
                        "the return after a fault"]
