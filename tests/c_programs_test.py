"""Runs the tests that CMake builds, under AddressSanitizer and UndefinedBehaviorSanitizer, and as they are released."""

import os
import re
import resource
import subprocess

import pytest

from tests.runner.selection import c_programs
from tests.support.harness import checks

CPU_SECONDS_MAX = 120


def yield_cpu():
    """Lets the nodes of other tests go first. Their load then sets the wall time, so the limit is on CPU time."""
    os.nice(5)
    resource.setrlimit(resource.RLIMIT_CPU, (CPU_SECONDS_MAX, CPU_SECONDS_MAX + 1))


def ctest(*selection, preset="asan"):
    done = subprocess.run(["ctest", "--test-dir", f"build/{preset}", "--verbose", "--no-tests=error", *selection],
                          stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, errors="replace", check=False)
    print(done.stdout.partition("% tests passed")[0].rpartition("\n")[0] or done.stdout)
    checks.passed += done.stdout.count("[       OK ]")
    failures = re.findall(r"(?:\[  FAILED  \] |^\t *\d+ - )(\w+$|\S+ \(.+\))", done.stdout, re.M)
    checks.check(done.returncode == 0, "ctest passes", set(failures))


@pytest.mark.parametrize("kind, program", [
    pytest.param(kind, program, id=program, marks=pytest.mark.build("asan", program))
    for program, kind in c_programs().items()])
def test_program(kind, program):
    if kind != "integration":  # The others only compute.
        yield_cpu()
    ctest("-R", rf"^{kind}\.{program.removesuffix('_fuzz')}($|\.)")


@pytest.mark.build("release", "unit_tests")
def test_release_build():
    """The unit and integration tests, on the optimized code and the libraries that users get."""
    yield_cpu()
    ctest("-R", r"^(unit|integration)\.", "--parallel", str(len(os.sched_getaffinity(0))), preset="release")


@pytest.mark.build("asan")
def test_other_programs():
    """The simulators' own checks and the wire sample. The regression seeds and tidy have their own tests."""
    os.nice(5)
    ctest("-E", r"^(unit\.|integration\.|fuzz\.|sim\.regressions$|tidy$)")
