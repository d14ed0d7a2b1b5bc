"""Checks observations.edn: what a run saw that Jepsen's history has no form for.

README.md lists the kinds of observation and their fields.
"""

from collections import defaultdict
from collections.abc import Callable, Iterable
from dataclasses import dataclass, field
from typing import Any

from jepsen.checker.availability import OBSERVATIONS, Availability
from jepsen.checker.findings import Findings
from jepsen.checker.handovers import Handovers
from jepsen.checker.history import Malformed, integer, read_events
from jepsen.checker.leveling import Leveling
from jepsen.checker.monitoring import Monitoring
from jepsen.checker.offsets import CommittedOffsets
from jepsen.checker.queues import Queues
from jepsen.checker.schemas import Schemas
from jepsen.checker.service import Service

Event = dict[str, Any]

# The harness has established these by itself, and their :value says what it saw.
ANOMALIES = ("replicas-differ", "node-crashed", "admin-change-lost", "acl-bypassed", "committed-offset-regression",
             "wrong-log", "client-error", "member-disturbed", "stalled", "hanging-transaction", "clusters-differ",
             "not-healed", "disk-filled")


@dataclass
class Observations:
    findings: Findings
    run: Event = field(default_factory=dict)
    incomplete: list[str] = field(default_factory=list)
    availability: Availability = field(default_factory=Availability)
    recovery_s: list[float] = field(default_factory=list)
    owners: dict[tuple[str, int, int], str] = field(default_factory=dict)
    last_written: dict[str, int | None] = field(default_factory=dict)
    maybe_written: dict[str, set[int | None]] = field(default_factory=lambda: defaultdict(set))

    def __post_init__(self) -> None:
        self.service, self.leveling = Service(self.findings), Leveling(self.findings, self.incomplete)
        self.offsets = CommittedOffsets(self.findings)
        self.schemas = Schemas(self.findings, self.incomplete)
        self.queues = Queues(self.findings, self.incomplete)
        self.handovers = Handovers(self.findings, self.incomplete)
        self.monitoring = Monitoring(self.findings, self.incomplete)
        self.handlers: dict[str, Callable[[Event], None]] = {
            "commit": self.offsets.commit, "committed": self.offsets.committed, "log-loss": self.offsets.log_loss,
            "owns": self.owns,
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


def check(lines: Iterable[bytes], findings: Findings) -> Observations:
    observations = Observations(findings)
    for line, event in read_events(lines):
        try:
            observations.add(event)
        except KeyError as e:
            raise Malformed(line, f":{e.args[0]} is missing") from None
        except (ValueError, TypeError, AttributeError) as e:
            raise Malformed(line, str(e)) from None
    observations.offsets.finish()
    observations.availability.finish()
    observations.service.finish()
    observations.leveling.finish()
    observations.schemas.finish()
    observations.queues.finish()
    return observations
