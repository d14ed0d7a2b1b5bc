"""Checks that each tag, such as R2 or H48g, has one definition, and that each citation names one.

The table of tags in docs/internals/glossary.md lists every series, with the files that define or repeat its rules.

A tag is one or two capitals, a number from 1 to 99, and at most one small letter. Only a mutant has a higher number.
Tags are sought only in prose: in pages, comments and docstrings, and in the strings with which the simulator and the
cluster tests name a violation. So identifiers and names such as SHA256, UTF8, X509 and -O2 are never taken for tags.
If another name has the form of a tag, put it in backticks.
"""

import os
import re
import sys
from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from pathlib import Path

ROOT = Path(__file__).resolve().parent.parent
GLOSSARY = "docs/internals/glossary.md"
NOT_SOURCES = {"build", "corpus", "node_modules"}
WITH_VIOLATIONS = ("tests/sim/", "tests/cluster/")
# Well-known names that have the form of a tag. G1a and G1c are Adya's anomalies.
OTHER_NAMES = {"C11", "EC2", "G1a", "G1c", "GS2", "LZ4", "MD5", "RC2", "RC4", "RE2", "V8", "X86"}

TAG = r"(?P<tag>M[1-9]\d{2}|[A-Z]{1,2}[1-9]\d?[a-z]?)"
CITATION = re.compile(rf"`[^`\n]*`|(?<![\w%-]){TAG}\b")
# In a page, the tag begins a heading, is the bold start of a list item, or is the first cell of a row.
PAGE_DEFINITION = re.compile(rf"(?m)^(?:#+ |- \*\*|\| ){TAG}(?:[.:] (?!.*\|)|\*\*| \|)")
# In a comment, it begins a line. Two spaces or a new sentence follow, which is not so after a citation.
COMMENT_DEFINITION = re.compile(rf"(?m)^ *(?:/?\*|//|#)? *{TAG}(?:  +\S| [A-Z]| \w+\(\))")
MUTANT_DEFINITION = re.compile(r'(?m)^ +(?:X\((\d+), "|(\d+): \()')

STRING = r""""(?:\\.|[^"\\\n])*"|'(?:\\.|[^'\\\n])*'"""
C_TEXT = re.compile(rf"(?P<comment>/\*.*?\*/|//[^\n]*)|{STRING}", re.S)
SCRIPT_TEXT = re.compile(rf'(?P<comment>""".*?"""|#[^\n]*)|{STRING}', re.S)
TEXT_BY_SUFFIX = {
    ".md": re.compile(r"(?P<comment>.+)", re.S),
    **dict.fromkeys((".c", ".h", ".cc", ".proto", ".go", ".java", ".js"), C_TEXT),
    **dict.fromkeys((".py", ".sh", ".cmake", ""), SCRIPT_TEXT),
}


@dataclass(frozen=True)
class Series:
    prefix: str
    # These are files, or folders that end with a slash.
    homes: tuple[str, ...]
    repeats: tuple[str, ...]


@dataclass(frozen=True)
class Mention:
    tag: str
    file: str
    line: int
    states_rule: bool

    @property
    def prefix(self) -> str:
        return re.split(r"\d", self.tag)[0]

    @property
    def place(self) -> str:
        return f"{self.file}:{self.line}"


def listed_series(glossary: str) -> list[Series]:
    def files(cell: str) -> tuple[str, ...]:
        return tuple(re.findall(r"`([^`]+)`", cell))

    rows = re.findall(r"(?m)^\| ([A-Z]{1,2}) \|[^|]*\|([^|]*)\|([^|]*)\|$", glossary.partition("\n## Tags\n")[2])
    return [Series(prefix, files(homes), files(repeats)) for prefix, homes, repeats in rows]


def mentions(file: str, text: str) -> Iterator[Mention]:
    def line_at(offset: int) -> int:
        return text.count("\n", 0, offset) + 1

    definition = PAGE_DEFINITION if file.endswith(".md") else COMMENT_DEFINITION
    for piece in TEXT_BY_SUFFIX[Path(file).suffix].finditer(text):
        if not piece["comment"] and not file.startswith(WITH_VIOLATIONS):
            continue
        for match in CITATION.finditer(text, *piece.span()):
            if match["tag"] and match["tag"] not in OTHER_NAMES:
                stated = definition.match(text, text.rfind("\n", 0, match.start()) + 1)
                yield Mention(match["tag"], file, line_at(match.start()),
                              stated is not None and stated.start("tag") == match.start())
    if Path(file).stem in ("mutant", "mutants"):
        for match in MUTANT_DEFINITION.finditer(text):
            yield Mention(f"M{match[1] or match[2]}", file, line_at(match.start()), True)


def table_findings(table: list[Series], found: list[Mention]) -> Iterator[str]:
    prefixes = [series.prefix for series in table]
    stated = {(mention.prefix, mention.file) for mention in found if mention.states_rule}
    for prefix in sorted({prefix for prefix in prefixes if prefixes.count(prefix) > 1}):
        yield f"{GLOSSARY}: the prefix {prefix} is listed twice"
    for series in table:
        for path in series.homes + series.repeats:
            if not any(prefix == series.prefix and file.startswith(path) for prefix, file in stated):
                yield f"{GLOSSARY}: {path} states no rule of the series {series.prefix}"


def tag_findings(table: list[Series], found: list[Mention]) -> Iterator[str]:
    by_prefix = {series.prefix: series for series in table}
    definitions: dict[str, Mention] = {}
    for mention in found:
        series = by_prefix.get(mention.prefix)
        if series and mention.states_rule and mention.file.startswith(series.homes):
            first = definitions.setdefault(mention.tag, mention)
            # If both the simulator and a unit test catch a mutant, it is in both lists.
            if first is not mention and (mention.prefix != "M" or first.file == mention.file):
                yield f"{mention.place}: {mention.tag} is already defined at {first.place}"
    for mention in found:
        series = by_prefix.get(mention.prefix)
        if series is None:
            yield (f"{mention.place}: {mention.tag} has a prefix that {GLOSSARY} does not list. "
                   "If it is no tag, put it in backticks")
        elif mention.states_rule and not mention.file.startswith(series.homes + series.repeats):
            yield (f"{mention.place}: {mention.tag} is defined outside the files of its series. "
                   f"Take a free prefix, or list this file in {GLOSSARY}")
        elif mention.tag not in definitions:
            yield f"{mention.place}: {mention.tag} is not defined in {' or '.join(series.homes)}"


def findings(texts: Mapping[str, str]) -> list[str]:
    """`texts` has the text of each file by its path from the repository's root."""
    table = listed_series(texts[GLOSSARY])
    found = [mention for file in sorted(texts) for mention in mentions(file, texts[file])]
    return [*table_findings(table, found), *tag_findings(table, found)]


def sources() -> dict[str, str]:
    texts = {}
    for folder, folders, names in os.walk(ROOT):
        folders[:] = [name for name in folders if name not in NOT_SOURCES and not name.startswith(".")]
        for path in (Path(folder, name) for name in names):
            if path.suffix in TEXT_BY_SUFFIX and path.is_file():
                text = path.read_text(encoding="utf-8", errors="replace")
                if "\0" not in text:  # A program or a core file has no suffix either.
                    texts[str(path.relative_to(ROOT))] = text
    return texts


if __name__ == "__main__":
    faults = findings(sources())
    print("\n".join([*faults, f"tags: {len(faults)} findings"]))
    sys.exit(1 if faults else 0)
