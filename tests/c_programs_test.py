"""Runs the tests that CMake builds, under AddressSanitizer and UndefinedBehaviorSanitizer, and as they are released."""

import os
import re
import subprocess

import pytest

from tests.runner.selection import c_programs
from tests.support.harness import checks


def ctest(*selection, preset="asan"):
    done = subprocess.run(["ctest", "--test-dir", f"build/{preset}", "--verbose", "--no-tests=error", *selection],
                          stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, errors="replace", check=False)
    print(done.stdout.partition("% tests passed")[0].rpartition("\n")[0] or done.stdout)
    checks.passed += done.stdout.count("[       OK ]")
    checks.check(done.returncode == 0, "ctest passes", set(re.findall(r"\[  FAILED  \] (\w+)$", done.stdout, re.M)))


@pytest.mark.parametrize("kind, program", [
    pytest.param(kind, program, id=program, marks=pytest.mark.build("asan", program))
    for program, kind in c_programs().items()])
def test_program(kind, program):
    if kind != "integration":  # These only compute, so the nodes of other tests go first.
        os.nice(5)
    ctest("-R", rf"^{kind}\.{program.removesuffix('_fuzz')}($|\.)")


@pytest.mark.build("release", "unit_tests")
def test_release_build():
    """The unit and integration tests, on the optimized code and the libraries that users get."""
    os.nice(5)
    ctest("-R", r"^(unit|integration)\.", "--parallel", str(len(os.sched_getaffinity(0))), preset="release")


@pytest.mark.build("asan")
def test_other_programs():
    """The simulators' own checks and the wire sample. The regression seeds and tidy have their own tests."""
    os.nice(5)
    ctest("-E", r"^(unit\.|integration\.|fuzz\.|sim\.regressions$|tidy$)")
