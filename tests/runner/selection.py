"""The names of tests, and which tests a name selects.

The test `test_one[long]` in tests/cluster/faults/groups_test.py has the name `faults/groups::test_one[long]`. The names
`faults`, `groups`, `faults/groups` and `groups::test_one` select it too, and so does the file's path.
"""

import difflib
import functools
import re
from pathlib import Path

import pytest

TESTS = Path(__file__).resolve().parents[1]
C_SOURCES = {"integration": "*_test.c", "unit": "*/*_test.c", "fuzz": "*_fuzz.c"}


@functools.cache
def c_programs():
    """Returns the kind of each C test program, by its name."""
    return {path.stem: kind for kind, pattern in C_SOURCES.items() for path in sorted((TESTS / kind).glob(pattern))}


def expand(name):
    """Returns the full names that a C program, or a folder of them, stands for."""
    wanted = Path(name).stem if name.endswith(".c") else name.removeprefix("tests/").rstrip("/")
    return [f"c_programs::test_program[{program}]" for program, kind in c_programs().items()
            if wanted in (program, kind)] or [name]


def file_name(path):
    return re.sub(r"^(\./)?(tests/)?(cluster/)?|(_test)?(\.py)?/?$", "", path)


def name_of(item):
    path, _, test = item.nodeid.partition("::")
    return f"{file_name(path)}::{test}"


def has_mark(item, name):
    return item.get_closest_marker(name) is not None


def selects_file(name, path):
    return f"/{file_name(name.partition('::')[0])}/" in f"/{path.removesuffix('_test.py')}/"


def files_named(names, paths):
    for name in names:
        if not any(selects_file(name, path) for path in paths):
            files = [file_name(path) for path in paths]
            raise unknown(name, {*c_programs(), *files, *(part for file in files for part in file.split("/"))})
    return [path for path in paths if any(selects_file(name, path) for name in names)]


def unknown(name, known):
    nearest = "".join(f"; did you mean {match}?" for match in difflib.get_close_matches(name, known, 1))
    return pytest.UsageError(f"there is no test {name}{nearest or '.'} `./dev test --long --list` lists all tests.")


def selects(name, item):
    path, _, test = item.nodeid.partition("::")
    return selects_file(name, path) and name.partition("::")[2] in ("", test, test.partition("[")[0])


def select(items, names, long):
    """Slow tests are selected with `long`, or by a name that selects no other test."""
    def wanted(candidates):
        return [item for item in candidates if long or not has_mark(item, "slow")] or candidates

    if not names:
        return wanted(items)
    chosen = set()
    for name in names:
        found = [item for item in items if selects(name, item)]
        if not found:
            raise unknown(name, [name_of(item) for item in items])
        chosen.update(wanted(found))
    return [item for item in items if item in chosen]
