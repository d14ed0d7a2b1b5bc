"""Waiting for a condition. A timeout only ends a test that hangs, so it should be generous."""

import time

from tests.support.harness.broker import NotReady
from tests.support.harness.checks import check


def eventually(condition, timeout=60.0, pause=0.02):
    """Returns the first true result of condition(), or its last result after the timeout."""
    deadline = time.monotonic() + timeout
    while not (result := condition()) and time.monotonic() <= deadline:
        time.sleep(pause)
    return result


def patiently(condition, timeout=60.0, pause=0.01, what=None):
    """As eventually(), but raises NotReady. The error names `what`, or else the condition's docstring."""
    result = eventually(condition, timeout, pause)
    if not result:
        raise NotReady(f"not within {timeout:.0f} s: {what or condition.__doc__ or condition.__name__}")
    return result


def check_soon(condition, what, timeout=60.0, pause=0.02):
    """As eventually(), but counts as a check."""
    return check(eventually(condition, timeout, pause), what, f"not within {timeout:.0f} s")
