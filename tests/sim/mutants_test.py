"""The gate does not run the mutants, so a change could remove one from the code unnoticed."""

import re

import pytest

from jepsen.suites.planted import BUGS
from tests.support.harness.provision import ROOT
from tests.unit.mutants import MUTANTS

FOLDERS = ("broker", "protocol", "raft-meta", "replication", "storage", "tests/sim")


@pytest.mark.light
def test_each_listed_mutant_is_planted():
    listed = re.findall(r"^ +X\((\d+),", (ROOT / "protocol/base/mutant.h").read_text(), re.M)
    planted = {int(number) for folder in FOLDERS for path in (ROOT / folder).rglob("*.[ch]")
               for number in re.findall(r"MUTANT\((\d+)\)", path.read_text())}
    assert listed
    assert {*map(int, listed), *MUTANTS, *(bug.number for bug in BUGS.values())} - planted == set()
