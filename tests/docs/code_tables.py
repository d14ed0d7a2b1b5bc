"""The reference's tables of rights, findings, events, routes and JSON fields, whose rows come from the C sources.

The code gives each table its names, and the columns that it knows, such as a right or an exit code. The last column is
an explanation that is written in the page, and is kept. Names whose cells are all equal share a row.

Other tables are written by hand, and only checked. Those of FIELD_SOURCES show a part of a command's JSON, which the
code builds in several places. The code has no table of each command's rights either, so
tests/cluster/security/command_rights_test.py runs each command with the rights of its row.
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
    notes = matches(r'#define NOTES[\s\\]+"(.*?)"', "broker/status/problems.c")[0][1].split()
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
    arguments = matches(rf'json_pack\(\s*"[^"]*"(,\s+"{first}",.*?);', path)[0][1]
    return only_names(re.findall(r',\s+"(\w+)"', arguments))


def link_checks() -> Facts:
    sources = "broker/commands/link/link_check*.c"
    calls = [(match[2], match[1]) for match in matches(r'link_check_add\(\s*c,([^,]*),\s+"(\w+)"', sources)]
    calls += [(name, "WARNING") for name in words(r'compare\(c, \w+, ("\w+")', sources)]
    calls += [(name, "BLOCKING WARNING NOTE") for name in words(r'check = ("\w+");', sources)]
    severities: dict[str, str] = {}
    for name, argument in calls:
        severities[name] = severities.get(name, "") + argument.lower()
    return {f"`{name}`": (", ".join(word for word in ("blocking", "warning", "note") if word in severities[name]),)
            for name in sorted(severities)}


def lab_fields() -> Facts:
    """The keys after "traffic" are those of its own object."""
    timeline = list(packed_fields("duration_ms", "broker/lab/timeline.c"))
    outer = timeline[:timeline.index("`traffic`") + 1]
    return packed_fields("verdict", "broker/lab/report.c") | dict.fromkeys(outer, ())


def lab_check_fields() -> Facts:
    source = "broker/lab/verdict.c"
    return packed_fields("input", source) | only_names(words(r'json_object_set_new\(check, ("\w+")', source))


def audit_fields() -> Facts:
    source = "broker/security/audit.c"
    printed = [match[1] for match in matches(r'\\"(\w+)\\":', source)]
    return only_names(sorted(printed + words(r'add_field\(f, ("\w+")', source)))


def record_fields() -> Facts:
    suffixes = words(r'set_member\(object, p, ("\w+")', "broker/commands/record_decoder.c")
    return only_names([f"value{suffix}" for suffix in ("", *suffixes)])


def routes() -> Facts:
    return only_names(sorted(words(r'("/api/[a-z-]+")', "broker/console/console.c")))


FINDINGS, EVENTS = "docs/reference/findings.md", "docs/reference/events.md"
LINKS, LAB = "docs/reference/link-reports.md", "docs/reference/lab-verdict.md"
CODE_TABLES = [
    CodeTable("docs/reference/rights.md", "rights", ("API", "Right", "Further rules"), rights,
              needs_explanations=False),
    CodeTable(FINDINGS, "node-problems", ("Kind", "Exit code", "What the line says, and what to do"), node_problems),
    CodeTable(FINDINGS, "tier-findings", ("Kind", "Cause and remedy"), tier_findings),
    CodeTable(FINDINGS, "status-fields", ("Field", "Content"), status_fields),
    CodeTable(LINKS, "link-findings", ("Kind", "Also in", "Meaning"), link_findings),
    CodeTable(EVENTS, "events", ("Kind", "What happened"), event_kinds),
    CodeTable(EVENTS, "timeline-fields", ("Field", "Content"),
              lambda: packed_fields("events", "broker/client/timeline_reader.c")),
    CodeTable(EVENTS, "event-fields", ("Field", "Content"), lambda: packed_fields("id", "broker/client/timeline.c")),
    CodeTable("docs/reference/console.md", "routes", ("Route", "Response"), routes),
    CodeTable(LINKS, "link-checks", ("`check`", "Severity", "What it has found"), link_checks),
    CodeTable(LINKS, "link-check-fields", ("Field", "Content"),
              lambda: packed_fields("source_cluster_id", "broker/commands/link/link_check.c")),
    CodeTable(LAB, "lab-fields", ("Field", "Meaning"), lab_fields),
    CodeTable(LAB, "lab-check-fields", ("Field of `check`", "Meaning"), lab_check_fields),
    CodeTable("docs/reference/audit-log.md", "audit-fields", ("Field", "Meaning"), audit_fields),
    CodeTable("docs/reference/schema-records.md", "record-fields", ("Member", "Meaning"), record_fields),
]

# A page of the reference, the start of a table's first line, and the sources in broker/ that write those fields.
FIELD_SOURCES = [
    ("command-details.md", "| Part | In JSON", ["commands/group*.c"]),
    ("command-details.md", "| Field of `client list`", ["client/client_*.c"]),
    ("lab-verdict.md", "| Field of an anomaly", ["lab/verdict_list.c"]),
    ("link-promotion.md", "| Column | In JSON", ["commands/link/link_plan_print.c"]),
    ("link-promotion.md", "| In JSON", ["commands/link/link_copy_back*.c"]),
    ("link-reports.md", "| Field | Content", ["client/links_json.c"]),
    ("moves.md", "| Columns | JSON", ["moves/report.c"]),
    ("plans.md", "| Field of `loss`", ["client/plan_calls.c", "commands/loss.c"]),
    ("share-groups.md", "| Field | Meaning", ["client/share_offsets.c", "commands/group_share.c"]),
]


def unknown_fields(text: str, header: str, sources: list[str]) -> set[str]:
    """The names in the first table with that header that are no string in the sources."""
    table = text[text.index(f"\n{header}"):].partition("\n\n")[0]
    strings = {match[1] for match in matches(r'"(\w+)\\?"', *(f"broker/{source}" for source in sources))}
    return set(re.findall(r"`([a-z][a-z_]*)`", table)) - strings
