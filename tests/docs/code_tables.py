"""The reference's tables of rights, findings, events, routes and JSON fields, whose rows come from the C sources.

The code gives each table its names, and the columns that it knows, such as a right or an exit code. The last column is
an explanation that is written in the page, and is kept. Names whose cells are all equal share a row.
"""

import re
from collections.abc import Callable
from dataclasses import dataclass

from tests.docs.product import ROOT

Facts = dict[str, tuple[str, ...]]  # a name as the page prints it -> its cells from the code


class UnexplainedError(Exception):
    """The code has a name for which the page has no explanation."""


@dataclass(frozen=True)
class CodeTable:
    page: str
    name: str
    columns: tuple[str, ...]
    facts: Callable[[], Facts]
    needs_explanations: bool = True

    def rows(self, old_table: str) -> list[str]:
        explanations: dict[str, str] = {}
        for line in old_table.strip().splitlines()[2:]:
            old = [cell.strip() for cell in line[1:-1].split("|")]
            explanations |= dict.fromkeys(old[0].split(", "), old[-1])
        merged: dict[tuple[str, ...], list[str]] = {}
        for name, cells in self.facts().items():
            if self.needs_explanations and not explanations.get(name):
                raise UnexplainedError(f"add a row that explains {name} to the table {self.name} of {self.page}")
            merged.setdefault((*cells, explanations.get(name, "")), []).append(name)
        rows = [self.columns, ("---",) * len(self.columns)]
        rows += [(", ".join(names), *cells) for cells, names in merged.items()]
        return ["| " + " | ".join(row) + " |" for row in rows]


def matches(pattern: str, *globs: str) -> list[re.Match[str]]:
    """Each glob must have a match, so that code which has moved does not silently shorten a table."""
    found = []
    for glob in globs:
        text = "".join(path.read_text() for path in sorted(ROOT.glob(glob)))
        in_glob = list(re.finditer(pattern, text, re.S))
        if not in_glob:
            raise LookupError(f"nothing in {glob} matches {pattern}")
        found += in_glob
    return found


def words(pattern: str, *globs: str) -> list[str]:
    """The string literals of one word in the pattern's first group."""
    return [word for match in matches(pattern, *globs) for word in re.findall(r'"([a-z_/-]+)"', match[1])]


def only_names(names: list[str]) -> Facts:
    return {f"`{name}`": () for name in names}


def camel_case(constant: str) -> str:
    return constant.title().replace("_", "")


def rights() -> Facts:
    facts: Facts = {}
    for match in matches(r"\n +API\((\w+),\s+\w+,\s+\w+(?:\((\w+)(?:,\s+(\w+))?)?", "broker/handlers/api_table.c"):
        api, operation, resource = match.groups()
        resource = (resource or "CLUSTER").lower().replace("_", " ")
        facts[camel_case(api)] = (f"`{camel_case(operation)}` on the {resource}" if operation else "None",)
    return facts


def bucket_findings() -> list[str]:
    return words(r'X\(\w+, ("\w+")', "broker/tier/tier_findings.h")


def node_problems() -> Facts:
    kinds = words(r"status_problems_add\((?:[^,]*,){3}([^,]*),", "broker/status/*.c")
    kinds += words(r"add_problem\(\s*v,([^,]*),", "broker/handlers/cluster/node_view.c")
    kinds += [f"tier_{kind}" for kind in bucket_findings()]
    notes = matches(r'#define NOTES "(.*?)"', "broker/status/problems.c")[0][1].split()
    return {f"`{kind}`": ("0" if kind in notes else "1",) for kind in sorted(kinds)}


def tier_findings() -> Facts:
    kinds = words(r"add_finding\(\s*s,([^,]*),", "broker/commands/**/tier_status.c")
    return only_names(sorted(kinds + bucket_findings()))


def link_findings() -> Facts:
    places = {"IN_PLANS": "plans", "NOTE": "note", "PROBLEM": "problem"}
    return {f"`{match[1]}`": (", ".join(place for flag, place in places.items() if flag in match[2]),)
            for match in matches(r"\n +X\((\w+),([^,]*),", "broker/client/link_findings.h")
            if "ON_DEMAND" not in match[2]}


def status_fields() -> Facts:
    return only_names(words(r'(?:put|json_object_set_new)\(report,\s+("\w+")',
                            "broker/status/print_json.c", "broker/status/notes.c"))


def event_kinds() -> Facts:
    return only_names(words(r'\[EVENT_\w+\] = \{("\w+")', "broker/events/event.c"))


def packed_fields(first: str, path: str) -> Facts:
    """The keys of the json_pack() call whose first key is `first`. A literal after ? or : is a value."""
    arguments = matches(rf'json_pack\("[^"]*"(,\s+"{first}",.*?);', path)[0][1]
    return only_names(re.findall(r',\s+"(\w+)"', arguments))


def routes() -> Facts:
    return only_names(sorted(words(r'("/api/[a-z-]+")', "broker/console/console.c")))


FINDINGS, EVENTS = "docs/reference/findings.md", "docs/reference/events.md"
CODE_TABLES = [
    CodeTable("docs/reference/rights.md", "rights", ("API", "Right", "Further rules"), rights,
              needs_explanations=False),
    CodeTable(FINDINGS, "node-problems", ("Kind", "Exit code", "What the line says, and what to do"), node_problems),
    CodeTable(FINDINGS, "tier-findings", ("Kind", "Cause and remedy"), tier_findings),
    CodeTable(FINDINGS, "status-fields", ("Field", "Content"), status_fields),
    CodeTable("docs/reference/link-reports.md", "link-findings", ("Kind", "Also in", "Meaning"), link_findings),
    CodeTable(EVENTS, "events", ("Kind", "What happened"), event_kinds),
    CodeTable(EVENTS, "timeline-fields", ("Field", "Content"),
              lambda: packed_fields("events", "broker/client/timeline_reader.c")),
    CodeTable(EVENTS, "event-fields", ("Field", "Content"), lambda: packed_fields("id", "broker/client/timeline.c")),
    CodeTable("docs/reference/console.md", "routes", ("Route", "Response"), routes),
]
