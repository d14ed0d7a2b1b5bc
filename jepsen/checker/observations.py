"""Checks observations.edn: what a run saw that Jepsen's history has no form for.

README.md lists the kinds of observation and their fields.
"""

from bisect import bisect_right
from collections import defaultdict
from collections.abc import Callable, Iterable
from dataclasses import dataclass, field
from math import inf
from typing import Any

from jepsen.checker.availability import OBSERVATIONS, Availability
from jepsen.checker.findings import Findings
from jepsen.checker.handovers import Handovers
from jepsen.checker.history import Malformed, integer, read_events
from jepsen.checker.leveling import Leveling
from jepsen.checker.monitoring import Monitoring
from jepsen.checker.queues import Queues
from jepsen.checker.schemas import Schemas
from jepsen.checker.service import Service

Event = dict[str, Any]
OffsetRead = tuple[str, int, int, int, int]  # group, key, offset, the floor when it was invoked, time

# The harness has established these by itself, and their :value says what it saw.
ANOMALIES = ("replicas-differ", "node-crashed", "admin-change-lost", "acl-bypassed", "committed-offset-regression",
             "wrong-log", "client-error", "member-disturbed", "stalled", "hanging-transaction", "clusters-differ")


@dataclass
class Offsets:
    """Of one group and key."""

    attempted: dict[int, int] = field(default_factory=dict)  # by offset: when its last commit completed
    uncertain: set[int] = field(default_factory=set)  # of :info commits, which may take effect at any later time
    lowest_uncertain: float = inf
    times: list[int] = field(default_factory=list)  # from each time on, the offset is at least ...
    floors: list[int] = field(default_factory=list)  # ... this one

    def raise_floor(self, time_ns: int, offset: int) -> None:
        if not self.floors or offset > self.floors[-1]:
            self.times.append(time_ns)
            self.floors.append(offset)

    def floor_at(self, time_ns: int) -> int:
        count = bisect_right(self.times, time_ns)
        return self.floors[count - 1] if count else -1

    def may_go_back_to(self, offset: int) -> bool:
        """Whether a commit that arrived late explains the offset, or a consumer that went on from such a commit."""
        passed_ns = self.times[bisect_right(self.floors, offset)]
        return offset in self.uncertain or (self.lowest_uncertain < offset
                                            and self.attempted.get(offset, -1) > passed_ns)


@dataclass
class Observations:
    findings: Findings
    run: Event = field(default_factory=dict)
    incomplete: list[str] = field(default_factory=list)
    availability: Availability = field(default_factory=Availability)
    recovery_s: list[float] = field(default_factory=list)
    offsets: dict[tuple[str, int], Offsets] = field(default_factory=lambda: defaultdict(Offsets))
    offset_reads: list[OffsetRead] = field(default_factory=list)
    owners: dict[tuple[str, int, int], str] = field(default_factory=dict)
    last_written: dict[str, int | None] = field(default_factory=dict)
    maybe_written: dict[str, set[int | None]] = field(default_factory=lambda: defaultdict(set))

    def __post_init__(self) -> None:
        self.service, self.leveling = Service(self.findings), Leveling(self.findings, self.incomplete)
        self.schemas = Schemas(self.findings, self.incomplete)
        self.queues = Queues(self.findings, self.incomplete)
        self.handovers = Handovers(self.findings, self.incomplete)
        self.monitoring = Monitoring(self.findings, self.incomplete)
        self.handlers: dict[str, Callable[[Event], None]] = {
            "commit": self.commit, "committed": self.committed, "owns": self.owns,
            "keyed-write": self.keyed_write, "keyed-read": self.keyed_read,
            "recovery": self.recovery, "run": self.run.update, "log-end": self.log_end,
            "wait": self.service.wait, "group": self.service.group, "visits": self.service.visits,
            "schema-write": self.schemas.write, "schema-lookup": self.schemas.lookup,
            "schema-read": self.schemas.read, "schema-versions": self.schemas.versions,
            "queue-write": self.queues.write, "queue-poll": self.queues.poll,
            "queue-ack": self.queues.acknowledge, "queue-end": self.queues.end,
            "handover": self.handover, "surplus": self.handovers.surplus,
            "failing": self.monitoring.failing, "incident": self.monitoring.incident,
            "calm": self.monitoring.calm, "planned": self.monitoring.planned,
            "leveling": self.leveling.expect, "usage": self.leveling.usage}

    def add(self, event: Event) -> None:
        f = event["f"]
        if f in ANOMALIES:
            self.findings.add(f, str(event["value"]))
        elif f == "incomplete":
            self.incomplete.append(str(event["value"]))
        elif f in OBSERVATIONS:
            self.availability.add(event)
        elif f in self.handlers:
            self.handlers[f](event)
        else:
            raise ValueError(f"there is no observation :{f}")

    def commit(self, event: Event) -> None:
        for key, offset in event["offsets"].items() if event["type"] != "fail" else ():
            known = self.offsets[event["group"], key]
            known.attempted[offset] = integer(event["time"])
            if event["type"] == "ok":
                known.raise_floor(event["time"], integer(offset))
            else:
                known.uncertain.add(offset)
                known.lowest_uncertain = min(known.lowest_uncertain, offset)

    def committed(self, event: Event) -> None:
        for key, offset in event["offsets"].items():
            known = self.offsets[event["group"], key]
            floor = known.floor_at(integer(event["invoked"]))
            self.offset_reads.append((event["group"], key, integer(offset), floor, integer(event["time"])))
            known.raise_floor(event["time"], offset)

    def owns(self, event: Event) -> None:
        for key in event["keys"]:
            owner = self.owners.setdefault((event["group"], event["generation"], key), event["member"])
            if owner != event["member"]:
                self.findings.add("two-owners", f"In generation {event['generation']} of group "
                                  f"{event['group']}, {owner} and {event['member']} owned key {key}.")

    def handover(self, event: Event) -> None:
        self.owners.clear()  # each cluster counts its own generations
        self.handovers.add(event)

    def keyed_write(self, event: Event) -> None:
        if event["type"] == "ok":
            self.last_written[event["key"]] = event["value"]
        elif event["type"] == "info":  # it may take effect at any later time
            self.maybe_written[event["key"]].add(event["value"])

    def keyed_read(self, event: Event) -> None:
        for key in sorted({*self.last_written, *event["values"]}):
            found, expected = event["values"].get(key), self.last_written.get(key)
            if found == expected or found in self.maybe_written.get(key, ()):
                continue
            if expected is not None:
                self.findings.add("lost-last-value", f"On {event['replica']}, key {key} has {found}. "
                                  f"Its last acknowledged value is {expected}.")
            elif key in self.last_written:
                self.findings.add("resurrected-key",
                                  f"On {event['replica']}, key {key} has {found}, but it was deleted.")
            else:
                self.findings.add("phantom-read",
                                  f"On {event['replica']}, key {key} has {found}, which was never written.")

    def log_end(self, event: Event) -> None:
        if integer(event["offset"]) != integer(event["expected"]):
            self.findings.add("wrong-log", f"{event['value']} ends at {event['offset']}, not at {event['expected']}.")

    def recovery(self, event: Event) -> None:
        if event["seconds"] is not None:
            self.recovery_s.append(float(event["seconds"]))
        if event["seconds"] is None or event["seconds"] > event["bound"]:
            self.findings.add("slow-recovery", f"After healing, it took more than {event['bound']} s "
                              f"until {event['value']}.")

    def finish(self) -> None:
        """A commit is written when it completes, which can be after a read that saw it."""
        for group, key, offset, floor, time_ns in self.offset_reads:
            known = self.offsets[group, key]
            if offset < floor and not (offset >= 0 and known.may_go_back_to(offset)):
                self.findings.add("committed-offset-regression", f"At {time_ns / 1e9:.3f} s, group {group} had "
                                  f"offset {offset} for key {key}, after it had {floor}.")
            if offset >= 0 and offset not in known.attempted:
                self.findings.add("committed-offset-invented", f"Group {group} had offset {offset} for key {key}, "
                                  "which no consumer has committed.")


def check(lines: Iterable[bytes], findings: Findings) -> Observations:
    observations = Observations(findings)
    for line, event in read_events(lines):
        try:
            observations.add(event)
        except KeyError as e:
            raise Malformed(line, f":{e.args[0]} is missing") from None
        except (ValueError, TypeError, AttributeError) as e:
            raise Malformed(line, str(e)) from None
    observations.finish()
    observations.availability.finish()
    observations.service.finish()
    observations.leveling.finish()
    observations.schemas.finish()
    observations.queues.finish()
    return observations
