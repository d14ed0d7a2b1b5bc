"""Checks what clients saw of the schema registry. The workload deletes nothing.

A schema is known by a number. It can read the data of another schema if its rank is not lower.
"""

from collections import Counter
from itertools import pairwise
from math import inf
from typing import Any

from jepsen.checker.findings import Findings
from jepsen.checker.history import integer

Event = dict[str, Any]
Entry = tuple[str, int]  # a subject and a schema

RANKS = 4
ACKNOWLEDGED_MIN = 10
OK, NOT_FOUND, UNAVAILABLE = 200, 404, 503


def rank(schema: int) -> int:
    return schema % RANKS


class Schemas:
    def __init__(self, findings: Findings, incomplete: list[str]) -> None:
        self.findings, self.incomplete = findings, incomplete
        self.schema_of: dict[int, int] = {}  # by id
        self.id_of: dict[int, int] = {}  # by schema
        self.version_of: dict[Entry, int] = {}
        self.acknowledged: dict[Entry, int] = {}  # the time of the first acknowledgement
        self.possible: set[Entry] = set()  # registered, or with an unknown outcome
        self.listed: dict[int, dict[Entry, int]] = {}  # the final versions, by node
        self.counts: Counter[str] = Counter()
        self.lines: list[str] = []

    def note_id(self, schema_id: int, schema: int) -> None:
        if (known := self.schema_of.setdefault(schema_id, schema)) != schema:
            self.findings.add("schema-id-reused", f"The id {schema_id} named the schemas {known} and {schema}.")
        if (known := self.id_of.setdefault(schema, schema_id)) != schema_id:
            self.findings.add("schema-changed", f"Schema {schema} had the ids {known} and {schema_id}.")

    def note_version(self, entry: Entry, version: int) -> None:
        if (known := self.version_of.setdefault(entry, version)) != version:
            self.findings.add("schema-changed", f"Schema {entry[1]} was version {known} and {version} of {entry[0]}.")

    def write(self, event: Event) -> None:
        entry = event["subject"], integer(event["schema"])
        self.counts[event["type"]] += 1
        if event["type"] != "fail":
            self.possible.add(entry)
        if event["type"] == "ok":
            self.acknowledged.setdefault(entry, integer(event["time"]))
            self.note_id(integer(event["id"]), entry[1])

    def lookup(self, event: Event) -> None:
        entry = event["subject"], integer(event["schema"])
        if event["status"] == OK:
            self.note_id(integer(event["id"]), entry[1])
            self.note_version(entry, integer(event["version"]))
        elif event["status"] == NOT_FOUND and self.acknowledged.get(entry, inf) < event["invoked"]:
            self.findings.add("stale-schema-read", f"Node {event['node']} did not find schema {entry[1]} in "
                              f"{entry[0]}, after its registration was acknowledged.")

    def read(self, event: Event) -> None:
        """A client reads only ids that it was given. With :miss, the node has served the id before."""
        schema_id, status = integer(event["id"]), event["status"]
        has_no_quorum = event.get("miss") == UNAVAILABLE
        if status == OK:
            self.note_id(schema_id, integer(event["schema"]))
            self.counts["without a quorum"] += has_no_quorum
        elif status == NOT_FOUND:
            self.findings.add("stale-schema-read", f"Node {event['node']} did not find the id {schema_id}.")
        elif has_no_quorum:
            self.findings.add("schema-unavailable", f"Without a quorum, node {event['node']} gave "
                              f"{status or 'no response'} for the id {schema_id}, which it had served before.")

    def versions(self, event: Event) -> None:
        listed = self.listed.setdefault(integer(event["node"]), {})
        for subject, rows in event["subjects"].items():
            for version, schema_id, schema in rows:
                self.note_id(integer(schema_id), integer(schema))
                self.note_version((subject, schema), integer(version))
                listed[subject, schema] = version
            for (_, _, older), (version, _, newer) in pairwise(sorted(rows)):
                if rank(newer) < rank(older):
                    self.findings.add("incompatible-schema", f"On node {event['node']}, version {version} of "
                                      f"{subject} cannot read the version before it.")

    def finish(self) -> None:
        if not self.counts:
            return
        expected = {*self.acknowledged, *self.version_of}
        for node, listed in sorted(self.listed.items()):
            for subject, schema in sorted(expected - listed.keys()):
                self.findings.add("lost-schema", f"On node {node}, {subject} lacks schema {schema}.")
            for subject, schema in sorted(listed.keys() - self.possible):
                self.findings.add("refused-schema", f"On node {node}, {subject} has schema {schema}, "
                                  "which was refused or never sent.")
        if not self.listed or len(self.acknowledged) < ACKNOWLEDGED_MIN:
            self.incomplete.append(f"Fewer than {ACKNOWLEDGED_MIN} schemas were registered, or no node listed them.")
        self.lines.append(f"Schemas: {self.counts['ok']} registrations were acknowledged, {self.counts['fail']} were "
                          f"refused and {self.counts['info']} have an unknown outcome. "
                          f"{self.counts['without a quorum']} reads by id succeeded on a node without a quorum.")
