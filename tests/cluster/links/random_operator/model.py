"""What the clients and the operator have done, and what they were told.

The model does not predict the states of a link. It remembers facts, against which every state can be judged. Each
record has a value of its own and each ACL a principal of its own, so these facts hold at any offset and in either site.
"""

import re
from collections import Counter, defaultdict
from dataclasses import dataclass, field
from typing import NamedTuple

from tests.cluster.links.random_operator.sites import Place, Site

APPLICATION, INPUT, OUTPUT = "billing", "orders", "invoices"  # The group turns each input into one output.


def names(text: str, name: str) -> bool:
    return bool(re.search(rf"\b{re.escape(name)}\b", text))


def input_of(output: str) -> str:
    return output.partition("<")[2]


class Write(NamedTuple):
    site: Site
    time: float  # after the acknowledgement, by the wall clock


@dataclass
class SiteFacts:
    """These go back with the site's metadata when a backup is restored."""

    has_link: bool = False
    own_offsets: set[tuple[str, Place]] = field(default_factory=set)  # which a group has committed in this site
    revoked: set[str] = field(default_factory=set)  # while this site had the newest copy of the ACL's topic
    deleted_topics: dict[str, set[str]] = field(default_factory=dict)  # promoted ones, with their records
    returned: set[str] = field(default_factory=set)  # deleted topics that a failover has brought back
    unmirrored: set[bytes] = field(default_factory=set)  # source topics that the link has named as not mirrored
    overtaken: dict[tuple[bytes, int], int] = field(default_factory=dict)  # source starts beyond a paused mirror's end
    heard: dict[bytes, set[str]] = field(default_factory=dict)  # by mirror: the source's records before a whole round


@dataclass
class Model:
    facts: dict[Site, SiteFacts] = field(default_factory=lambda: defaultdict(SiteFacts))
    writes: dict[str, Write] = field(default_factory=dict)
    # For a record at an offset, the records that came directly before it in a log that took writes.
    predecessors: dict[tuple[int, str], set[str]] = field(default_factory=lambda: defaultdict(set))
    deleted: set[str] = field(default_factory=set)  # records that the operator has deleted in any site
    held_before_restore: set[str] = field(default_factory=set)  # the records that a site had when it was restored
    saved: set[str] = field(default_factory=set)  # records in the file of `reverse --truncate`
    read: dict[str, set[str]] = field(default_factory=lambda: defaultdict(set))  # by group
    waived_output: set[str] = field(default_factory=set)  # input that was read, and whose output the operator gave up
    deleted_groups: set[str] = field(default_factory=set)
    grants: dict[str, str] = field(default_factory=dict)  # the topic of each principal's ACL
    owner: dict[str, Site] = field(default_factory=dict)  # the site in which a topic last became writable
    disturbed: set[str] = field(default_factory=set)  # topics whose mirror has a reason to stop
    restored: set[Site] = field(default_factory=set)


class Finding(NamedTuple):
    kind: str
    text: str
    line: int  # the length of the transcript at that time


@dataclass
class Report:
    seed: int
    transcript: list[str] = field(default_factory=list)
    findings: list[Finding] = field(default_factory=list)  # the first of each kind
    counts: Counter[str] = field(default_factory=Counter)

    def check(self, kind: str, holds: object, text: str) -> None:
        """Call it only if the check has something to judge, because it also counts that."""
        self.counts[f"check {kind}"] += 1
        if not holds and all(finding.kind != kind for finding in self.findings):
            self.transcript.append(f"!!! {kind}: {text}")
            self.findings.append(Finding(kind, text, len(self.transcript)))


def some(values: set[str]) -> str:
    return f"{len(values)} ({', '.join(sorted(values)[:4])})" if values else "0"
