"""Checks the moves of the clients between two linked clusters. README.md lists the observations.

A promotion must be invisible, so the usual checks run across it. A failover loses records and uses their offsets
again, so it ends a period. The usual checks run on each period, and this module checks what the next one inherits.
"""

from collections import defaultdict
from collections.abc import Sequence
from dataclasses import dataclass
from itertools import pairwise
from math import inf
from typing import Any

from jepsen.checker.findings import Findings
from jepsen.checker.history import Operation, integer, read_records
from jepsen.checker.logs import Log, Logs

Event = dict[str, Any]
Place = tuple[int, int, int]  # key, offset, value


def read_places(by_key: dict[int, Any]) -> set[Place]:
    return {(integer(key), offset, value) for key, records in by_key.items() for offset, value in read_records(records)}


def read_offsets(by_key: dict[int, int]) -> dict[int, int]:
    return {integer(key): integer(offset) for key, offset in by_key.items()}


def describe(place: Place) -> str:
    return f"{place[2]} at offset {place[1]} of key {place[0]}"


@dataclass
class Handover:
    """What a cluster had before the clients started on it."""

    kind: str  # "failover", "promotion", or "end" for the cluster on which the run has ended
    first_process: int  # the processes before it were clients of earlier clusters
    records: set[Place]  # that are committed
    offsets: dict[int, int]  # of the group, by key
    # Only a failover has the following fields.
    cuts: dict[int, int]
    saved: set[Place] | None = None  # by `link reverse --truncate`
    undecided: frozenset[Place] = frozenset()  # below the cut, and committed by a marker beyond it


class Handovers:
    def __init__(self, findings: Findings, doubts: list[str]) -> None:
        self.findings, self.doubts = findings, doubts
        self.handovers: list[Handover] = []
        self.failovers: list[Handover] = []
        self.lines: list[str] = []

    def add(self, event: Event) -> None:
        new = Handover(str(event["type"]), integer(event["process"]), read_places(event["records"]),
                       read_offsets(event["offsets"]), {})
        self.handovers.append(new)
        if new.kind == "promotion" and new.offsets != (before := read_offsets(event["old-offsets"])):
            self.findings.add("offsets-differ", f"The group had {before} before a promotion, and then {new.offsets}.")
        if new.kind == "failover":
            self.failovers.append(new)
            new.cuts = read_offsets(event["cuts"])
            for key, copied in read_offsets(event["copied"]).items():
                if new.cuts[key] < copied:
                    self.findings.add("lost-below-cut", f"The mirror of key {key} had reached offset {copied}, and "
                                      f"the failover kept it only up to {new.cuts[key]}.")

    def surplus(self, event: Event) -> None:
        if not self.failovers:
            raise ValueError("a :surplus must follow a failover")
        self.failovers[-1].saved = read_places(event["saved"])
        self.failovers[-1].undecided = frozenset(read_places(event["undecided"]))

    def periods(self, operations: list[Operation]) -> list[list[Operation]]:
        """Each period after a failover begins with an operation that stands for the sends that the failover kept."""
        if not self.failovers:
            return [operations]
        bounds = [0, *(failover.first_process for failover in self.failovers), inf]
        periods = [[op for op in operations if low <= op.process < high] for low, high in pairwise(bounds)]
        for failover, period in zip(self.failovers, periods[1:], strict=True):
            period.insert(0, Operation(-1, "send", 0, 0, "ok", sends=[*sorted(failover.records)]))
        return periods

    def check(self, operations: list[Operation], periods: Sequence[Logs]) -> None:
        lost = [self.check_failover(number, failover, periods[number - 1])
                for number, failover in enumerate(self.failovers, 1)]
        if lost and not any(lost):
            self.doubts.append("No failover lost a record, so the checks of the loss had nothing to judge.")
        for handover in self.handovers:
            self.check_inputs(handover, [op for op in operations if op.process < handover.first_process])

    def check_failover(self, number: int, failover: Handover, old: Logs) -> int:
        """`old` has all records of the old cluster, because it was read when it had returned. Returns the loss."""
        def lines(place: Place) -> list[int]:
            return [line for line in old.get(place[0], Log()).lines_of(place[2]) if line]

        if failover.saved is None:
            self.doubts.append(f"The old cluster was not reversed after failover {number}.")
            return 0
        had = {(key, log.offset_of[value], value) for key, log in old.items() for value in log.reader
               if value in log.offset_of}
        lost = had - failover.records
        below = {place for place in lost if place[1] < failover.cuts.get(place[0], inf)}
        for name, places, text in (
                ("revived-record", failover.records - had, "kept {}, which the old cluster had not committed"),
                ("lost-below-cut", below - failover.undecided, "lost {}, which is below the cut"),
                ("wrong-surplus", lost - failover.saved, "lost {}, and link reverse did not save it"),
                ("wrong-surplus", failover.saved - lost, "did not lose {}, but link reverse saved it")):
            for place in sorted(places):
                self.findings.add(name, f"Failover {number} {text.format(describe(place))}.", *lines(place))
        self.lines.append(f"Failover {number} kept {len(failover.records)} records and lost {len(lost)}, of which "
                          f"{len(below)} were below the cut. link reverse saved {len(failover.saved)}.")
        return len(lost)

    def check_inputs(self, handover: Handover, operations: list[Operation]) -> None:
        """Y7: if the group's offset has passed a record, the cluster has all output of a transaction that polled it."""
        values = {(key, value) for key, _, value in handover.records}
        members = {op.process for op in operations if op.f == "subscribe"}
        polled_by: dict[tuple[int, int], list[Operation]] = defaultdict(list)
        for op in operations:
            for key, records in op.polls if op.process in members and op.sends and op.type != "fail" else ():
                for _, value in records:
                    polled_by[key, value].append(op)
        passed = sorted(place for place in handover.records if place[1] < handover.offsets.get(place[0], 0))
        for place in passed:
            pollers = polled_by[place[0], place[2]]
            if not any(all((key, value) in values for key, _, value in op.sends) for op in pollers):
                self.findings.add("skipped-input", f"At the {handover.kind}, the group had passed {describe(place)}, "
                                  "whose output is missing.", *(op.line for op in pollers))
        for key, cut in handover.cuts.items():
            if handover.offsets.get(key, 0) > cut:
                self.findings.add("skipped-input", f"After a failover, the group had offset {handover.offsets[key]} "
                                  f"for key {key}, which is beyond the cut {cut}.")
        if not passed:
            self.doubts.append(f"At the {handover.kind}, the group had passed no record.")
        self.lines.append(f"At the {handover.kind}, the output of {len(passed)} consumed records was checked.")
