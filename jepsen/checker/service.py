"""Checks what clients noticed of the faults: their waits, their groups' rebalances, and their failures."""

from collections import defaultdict
from math import inf
from statistics import median
from typing import Any

from jepsen.checker.findings import Findings
from jepsen.checker.history import integer

Event = dict[str, Any]


def bound(event: Event, name: str) -> float:
    return inf if event.get(name) is None else float(event[name])


class Service:
    def __init__(self, findings: Findings) -> None:
        self.findings = findings
        self.waits: dict[tuple[str, float], list[float]] = defaultdict(list)  # by what waited and the median's bound
        self.groups: dict[str, tuple[int | None, list[str]]] = {}  # the last epoch and members, by group
        self.lines: list[str] = []

    def wait(self, event: Event) -> None:
        what, seconds = str(event["value"]), float(event["seconds"])
        self.waits[what, bound(event, "median-bound")].append(seconds)
        if seconds >= (most := bound(event, "bound")):
            self.findings.add("long-wait", f"{what}: a wait took {seconds:.2f} s, and the bound is {most:.2f} s.")

    def group(self, event: Event) -> None:
        name, now = event["group"], (event["epoch"], sorted(event["members"]))
        before, self.groups[name] = self.groups.get(name, now), now
        if event["state"].lower() != "stable" or len(now[1]) != integer(event["size"]) or now != before:
            self.findings.add("needless-rebalance", f"{event['value']}, group {name} of {event['size']} members was "
                              f"{event['state']}. Its epoch and members were {now}, and before that {before}.")

    def visits(self, event: Event) -> None:
        self.lines.append(f"{event['value']} succeeded {event['ok']} times, and failed {event['failed']} times.")
        if integer(event["ok"]) <= integer(event["failed"]):
            self.findings.add("mostly-failed", self.lines[-1])

    def finish(self) -> None:
        for (what, most), waits in sorted(self.waits.items()):
            self.lines.append(f"{what}: the median wait was {median(waits):.2f} s, and the longest of {len(waits)} "
                              f"was {max(waits):.2f} s.")
            if median(waits) >= most:
                self.findings.add("long-wait", f"{self.lines[-1]} The bound of the median is {most:g} s.")
