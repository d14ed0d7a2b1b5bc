"""Checks what the members of share groups saw. A record is known by its value, which is written only once."""

from collections import Counter, defaultdict
from dataclasses import dataclass, field
from typing import Any, NamedTuple

from jepsen.checker.findings import Findings
from jepsen.checker.history import integer

Event = dict[str, Any]

DELIVERY_LIMIT = 25  # the workload sets it, and Kafka allows no higher one
CONFIRMED_MIN = 10


class Moment(NamedTuple):
    """Moments of one partition are ordered by leader epoch first. So a leader that was cut off may deliver what its
    successor has finished, but it may confirm nothing that its successor delivers (SH2)."""

    epoch: int
    time_ns: int

    def __str__(self) -> str:
        return f"at {self.time_ns / 1e9:.3f} s in leader epoch {self.epoch}"


@dataclass
class Group:
    deliveries: Counter[int] = field(default_factory=Counter)
    may_be_finished: set[int] = field(default_factory=set)
    confirmed: set[int] = field(default_factory=set)
    first_confirmed: dict[int, Moment] = field(default_factory=dict)
    last_fetched: dict[int, Moment] = field(default_factory=dict)
    left: dict[str, Any] | None = None  # by partition that has not drained


class Queues:
    def __init__(self, findings: Findings, incomplete: list[str]) -> None:
        self.findings, self.incomplete = findings, incomplete
        self.outcomes: dict[int, str] = {}  # of the writes, by value
        self.required: dict[int, str] = {}  # the partition of each value that every group must get
        self.groups: dict[str, Group] = defaultdict(Group)
        self.lines: list[str] = []

    def write(self, event: Event) -> None:
        for value in event["values"]:
            self.outcomes[integer(value)] = event["type"]
            if event["type"] == "ok" and value not in event.get("replaceable", ()):
                self.required[value] = event["partition"]

    def poll(self, event: Event) -> None:
        group = self.groups[event["group"]]
        for _, value, count in event["records"]:
            group.deliveries[integer(value)] += 1
            if integer(count) >= DELIVERY_LIMIT:
                group.may_be_finished.add(value)
            if event.get("epoch") is not None:
                moment = Moment(integer(event["epoch"]), integer(event["invoked"]))
                group.last_fetched[value] = max(moment, group.last_fetched.get(value, moment))

    def acknowledge(self, event: Event) -> None:
        """Its values were accepted or rejected."""
        group = self.groups[event["group"]]
        if event["type"] != "fail":
            group.may_be_finished.update(event["values"])
        for value in event["values"] if event["type"] == "ok" else ():
            group.confirmed.add(value)
            if event.get("epoch") is not None:
                moment = Moment(integer(event["epoch"]), integer(event["time"]))
                group.first_confirmed[value] = min(moment, group.first_confirmed.get(value, moment))

    def end(self, event: Event) -> None:
        self.groups[event["group"]].left = dict(event["left"])

    def check_deliveries(self, name: str, group: Group) -> None:
        for value in group.deliveries:
            if value not in self.outcomes:
                self.findings.add("phantom-read", f"Group {name} got {value}, which was never written.")
            elif self.outcomes[value] == "fail":
                self.findings.add("aborted-delivery", f"Group {name} got {value}, whose transaction did not commit.")
        for value, confirmed in group.first_confirmed.items():
            if (fetched := group.last_fetched.get(value, confirmed)) > confirmed:
                self.findings.add("lost-acknowledgement", f"Group {name} finished {value} {confirmed}, and got it "
                                  f"from a fetch that began {fetched}.")

    def check_end(self, name: str, group: Group, left: dict[str, Any]) -> None:
        for partition, state in left.items():
            self.findings.add("stuck-queue", f"Group {name} did not drain {partition}: {state}.")
        for value, partition in self.required.items():
            if value not in group.may_be_finished and partition not in left:
                self.findings.add("skipped-record", f"Group {name} has passed {value} of {partition}, which no member "
                                  f"accepted or rejected. It was delivered {group.deliveries[value]} times.")

    def finish(self) -> None:
        if self.outcomes and not self.groups:
            self.incomplete.append("No share group got a record.")
        for name, group in sorted(self.groups.items()):
            self.check_deliveries(name, group)
            if group.left is not None:
                self.check_end(name, group, group.left)
            if group.left is None or len(group.confirmed) < CONFIRMED_MIN:
                self.incomplete.append(f"Group {name} finished fewer than {CONFIRMED_MIN} records, or was not drained.")
            self.lines.append(f"Share group {name}: {len(group.deliveries)} records had {group.deliveries.total()} "
                              f"deliveries. {len(group.confirmed)} were confirmed as finished, "
                              f"{len(group.first_confirmed)} of them in a known leader epoch.")
