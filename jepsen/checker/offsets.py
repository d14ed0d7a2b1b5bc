"""Checks that a group's committed offsets go back only by a late commit, or to where a log has lost its end."""

from bisect import bisect_right
from collections import defaultdict
from dataclasses import dataclass, field
from math import inf
from typing import Any

from jepsen.checker.findings import Findings
from jepsen.checker.history import integer

Event = dict[str, Any]


@dataclass(frozen=True)
class Read:
    offset: int
    invoked_ns: int
    time_ns: int


@dataclass(frozen=True)
class LogLoss:
    """Between these times, a new leader has moved the groups of a key back to one of these offsets."""

    offsets: frozenset[int]
    invoked_ns: int
    time_ns: int


@dataclass
class Offsets:
    """Of one group and key."""

    attempted: dict[int, int] = field(default_factory=dict)  # by offset: when its last commit completed
    uncertain: set[int] = field(default_factory=set)  # of :info commits, which may take effect at any later time
    acknowledged: list[Read] = field(default_factory=list)
    reads: list[Read] = field(default_factory=list)

    def floors(self, after: LogLoss | None) -> tuple[list[int], list[int]]:
        """From each of the times on, the offset is at least the floor with the same index.

        After a loss, a late commit is acknowledged but stored as the log's end, and a consumer that has noticed the
        loss commits a lower offset. So commits count again only once a read has shown an offset that came after it.
        """
        known = self.reads + self.acknowledged
        if after:
            known = [read for read in self.reads if read.invoked_ns > after.time_ns]
            passed_ns = min((read.time_ns for read in known if read.offset not in after.offsets
                             and self.attempted.get(read.offset, -1) > after.time_ns), default=inf)
            known = [read for read in known + self.acknowledged if read.time_ns >= passed_ns]
        times: list[int] = []
        floors: list[int] = []
        for read in sorted(known, key=lambda read: read.time_ns):
            if not floors or read.offset > floors[-1]:
                times.append(read.time_ns)
                floors.append(read.offset)
        return times, floors

    def is_late(self, offset: int, passed_ns: int) -> bool:
        """Whether a commit that arrived late explains the offset, or a consumer that went on from such a commit."""
        return offset in self.uncertain or (min(self.uncertain, default=inf) < offset
                                            and self.attempted.get(offset, -1) > passed_ns)

    def lost_floor(self, read: Read, times: list[int], floors: list[int]) -> int | None:
        """Returns the floor that the read is below, unless a late commit explains that."""
        count = bisect_right(times, read.invoked_ns)
        if not count or read.offset >= floors[count - 1]:
            return None
        is_late = read.offset >= 0 and self.is_late(read.offset, times[bisect_right(floors, read.offset)])
        return None if is_late else floors[count - 1]


class CommittedOffsets:
    def __init__(self, findings: Findings) -> None:
        self.findings = findings
        self.offsets: dict[tuple[str, int], Offsets] = defaultdict(Offsets)
        self.losses: dict[int, list[LogLoss]] = defaultdict(list)  # by key

    def commit(self, event: Event) -> None:
        for key, offset in event["offsets"].items() if event["type"] != "fail" else ():
            known, time_ns = self.offsets[event["group"], key], integer(event["time"])
            known.attempted[integer(offset)] = time_ns
            if event["type"] == "ok":
                known.acknowledged.append(Read(offset, time_ns, time_ns))
            else:
                known.uncertain.add(offset)

    def committed(self, event: Event) -> None:
        for key, offset in event["offsets"].items():
            self.offsets[event["group"], key].reads.append(
                Read(integer(offset), integer(event["invoked"]), integer(event["time"])))

    def log_loss(self, event: Event) -> None:
        self.losses[integer(event["key"])].append(
            LogLoss(frozenset(map(integer, event["offsets"])), integer(event["invoked"]), integer(event["time"])))

    def finish(self) -> None:
        """A commit is written when it completes, which can be after a read that saw it."""
        for (group, key), known in self.offsets.items():
            floors = {loss: known.floors(loss) for loss in (None, *self.losses[key])}
            for read in known.reads:
                losses = [loss for loss in self.losses[key] if loss.invoked_ns <= read.time_ns]
                is_end = any(read.offset in loss.offsets for loss in losses)
                floor = known.lost_floor(read, *floors[None])
                if floor is not None and losses and (is_end or known.attempted.get(read.offset, -1)
                                                     >= losses[0].invoked_ns):
                    floor = known.lost_floor(read, *floors[losses[-1]])
                if floor is not None:
                    self.findings.add("committed-offset-regression", f"At {read.time_ns / 1e9:.3f} s, group {group} "
                                      f"had offset {read.offset} for key {key}, after it had {floor}.")
                if read.offset >= 0 and read.offset not in known.attempted and not is_end:
                    self.findings.add("committed-offset-invented", f"Group {group} had offset {read.offset} for key "
                                      f"{key}, which no consumer has committed.")
