"""Runs the linters, and the checks of formatting and of the dependencies between folders."""

import subprocess
import sys

import pytest

from tests.lint.run import PACKAGES

pytestmark = pytest.mark.computation


@pytest.mark.packages(*PACKAGES)
@pytest.mark.build("asan", "fluxmq_generated", "commit_header")
def test_linters():
    assert subprocess.call([sys.executable, "-m", "tests.lint.run", "--build", "build/asan", "--quick"]) == 0


@pytest.mark.slow
@pytest.mark.packages(*PACKAGES)
@pytest.mark.build("asan", "fluxmq_generated", "commit_header")
def test_linters_in_depth():
    assert subprocess.call([sys.executable, "-m", "tests.lint.run", "--build", "build/asan"]) == 0


@pytest.mark.packages("clang-format-14")
@pytest.mark.build("asan", "fluxmq")
def test_layout():
    assert subprocess.call([sys.executable, "tests/tidy.py", "build/asan"]) == 0
