"""The fixture `rig`. With FLUXMQ_HOLD_MINUTES set, a scenario that has failed holds its rig open as hold.py does."""

import os
import signal
import time

import pytest

from tests.cluster.operator.hold import hold, write_script
from tests.cluster.operator.report import print_state
from tests.cluster.operator.rig import open_rig
from tests.support.harness import checks

REPORT_SECONDS = 60  # A scenario ends this long before the runner would kill it.


def check_end(rig):
    checks.check(not rig.failures(), "nothing has crashed, the operator has lacked no right, and it has disrupted "
                 "one node at a time", rig.failures())
    checks.check(not rig.loads, "the scenario has checked each load", [load.topic for load in rig.loads])
    if rig.operator.kills_after_writes:
        checks.check(rig.operator.kills, f"the operator was killed {rig.operator.kills} times")


@pytest.fixture
def rig(request, test_runner, fluxmq, tmp_path):
    deadline = time.monotonic() + request.node.get_closest_marker("timeout").args[0] - REPORT_SECONDS
    with open_rig(fluxmq, tmp_path) as opened:
        write_script(opened)
        opened.operator.kill_after_each_write(getattr(request, "param", None) == "killed")
        signal.signal(signal.SIGALRM, lambda *_: pytest.fail("the scenario has passed its deadline"))
        signal.alarm(max(1, int(deadline - time.monotonic())))
        yield opened
        signal.alarm(0)
        errors = [report.longreprtext for report in test_runner.reports if report.failed]
        if not errors:
            check_end(opened)
        if errors or checks.failed:
            print_state(opened, request.node.name)
            if minutes := float(os.environ.get("FLUXMQ_HOLD_MINUTES", 0)):
                print(*errors)
                hold(opened, min(minutes, (deadline - time.monotonic()) / 60))
