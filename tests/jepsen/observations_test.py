"""Each observation of the scripted suites fails with a planted fault, and passes just within its bound."""

from unittest import mock

import pytest

from jepsen.check import Unreadable, check_file
from jepsen.runner.interface import Strike
from jepsen.runner.plan import Step
from jepsen.runner.recorder import Recorder
from jepsen.runner.session import Session
from jepsen.suites import cuts
from jepsen.workloads.steady import longest_waits
from tests.jepsen.histories import correct, lines
from tests.support.harness.broker import NotReady

USAGE = dict.fromkeys(("rss-mb", "heap-mb", "descriptors", "maps", "raft-mb"), 100)


@pytest.fixture
def judge(tmp_path):
    """Returns the anomalies, or else the verdict, of a valid history with these observations."""
    def judged(*observations):
        recorder = Recorder(tmp_path)
        recorder.history.writelines(line.decode().rstrip("\n") + "\n" for line in lines(correct(1, 100)))
        for f, fields in observations:
            recorder.observe(f, **{"value": "planted", **fields})
        recorder.close()
        verdict = check_file(tmp_path)[1]
        return " ".join(verdict.anomalies) or verdict.name
    return judged


def usage(second, **values):
    return "usage", {"node": 1, "second": second, **USAGE, **values}


def test_what_the_harness_has_established(judge):
    for name in ("wrong-log", "client-error", "member-disturbed", "stalled"):
        assert judge((name, {})) == name


def test_log_end(judge):
    assert judge(("log-end", {"offset": 50, "expected": 50})) == "valid"
    assert judge(("log-end", {"offset": 1, "expected": 50})) == "wrong-log"


def test_wait(judge):
    def waits(*seconds, **bounds):
        return judge(*(("wait", {"seconds": s, **bounds}) for s in seconds))

    assert waits(99, bound=None) == waits(0, 3.9, bound=4) == waits(0, 0.9, 9, median_bound=1) == "valid"
    assert waits(0, 0, 4, bound=4) == waits(0, 1, 1, median_bound=1) == "long-wait"


def test_group(judge):
    def group(**changes):
        return "group", {"group": "g", "state": "Stable", "epoch": 3, "members": ["a: 0", "b: 1"], "size": 2, **changes}

    assert judge(group(), group(members=["b: 1", "a: 0"]), group(group="other", epoch=1)) == "valid"
    for change in ({"epoch": 4}, {"members": ["a: 1", "b: 0"]}, {"state": "Reconciling"}, {"size": 3}):
        assert judge(group(), group(**change)) == "needless-rebalance"


def test_visits(judge):
    assert judge(("visits", {"ok": 2, "failed": 1})) == "valid"
    assert judge(("visits", {"ok": 0, "failed": 0})) == judge(("visits", {"ok": 2, "failed": 3})) == "mostly-failed"


def test_the_lives_of_a_restarted_node(judge):
    rule = "leveling", {"node": 1, "settled": 300}
    for name in USAGE.keys() - {"heap-mb"}:
        assert judge(rule, usage(60, **{name: 1}), usage(300), usage(480, **{name: 109})) == "valid"
        assert judge(rule, usage(300), usage(480, **{name: 111})) == "resource-growth"
    assert judge(rule, usage(60), usage(300)) == "unknown"


def test_the_thirds_of_a_steady_node(judge):
    def run(name, last_third):
        samples = (usage(at, **{name: value}) for at, value in enumerate([1] * 10 + [100] * 10 + last_third))
        return judge(("leveling", {"node": 1, "duration": 30}), *samples)

    for name, most in zip(USAGE, (110, 110, 105, 105, 125), strict=True):
        assert run(name, [most - 1] * 10) == "valid"
        assert run(name, [most + 1] * 10) == "resource-growth"
        assert run(name, [100] * 9 + [999]) == ("resource-growth" if name == "raft-mb" else "valid")
    assert run("maps", [100] * 9) == "unknown"


def test_a_missing_field_is_refused(judge):
    for name in ("log-end", "wait", "group", "visits", "usage", "leveling"):
        with pytest.raises(Unreadable, match="is missing"):
            judge((name, {}))


def test_a_wait_belongs_to_the_fault_in_which_it_began():
    acks = [(9, 0), (9.875, 0), (10, 1), (11, 1), (12.875, 0), (20, 2), (22, 2)]
    assert longest_waits(acks, [10, 20]) == [0.875, 3, 2]


def test_the_bound_of_a_cut():
    def bounds(length):
        return {name: cuts.bound("raw", Strike(Step(kind, "leader"), [1], 0, length))
                for name, kind in cuts.KINDS.items()}

    assert bounds(8) == {"follower": 7, "followers": 5, "one-way": 7, "clients": 10}
    assert bounds(1) == dict.fromkeys(cuts.KINDS, 3)


def test_a_script_ends_at_a_step_that_has_no_effect_or_stalls():
    session = mock.Mock(plan=mock.Mock(script=[Step("kill", "1")] * 3), nemesis=mock.Mock(proven=["kill"]))
    Session.follow_script(session)
    session.give_up.assert_called_once_with("Step 2, kill, did not take effect.")
    session.recovers_from.side_effect = NotReady("no commit")
    Session.follow_script(session)
    session.recorder.observe.assert_called_once_with("stalled", value="In step 1, kill: no commit")
