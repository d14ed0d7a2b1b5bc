"""The hot paths take no more instructions than their baseline (./dev bench check).

If a rise is intended, run `./dev bench check --update` and commit the baseline.
"""

import json
import subprocess
import threading
import time

import pytest

from bench.profile import check, token_groups


@pytest.mark.heavy
@pytest.mark.packages("valgrind")
@pytest.mark.timeout(3600)  # If the tools differ from the baseline's, it builds another commit.
def test_no_hot_path_has_regressed(fluxmq, record_property):
    try:
        reference = check.reference_for(fluxmq, check.HOT_PATHS)
    except check.NoReference as reason:
        print(json.dumps(check.count_all(fluxmq, check.HOT_PATHS), indent=2))
        record_property("note", f"The instructions were counted but NOT COMPARED. {reason}")
        return
    counts = check.count_all(fluxmq, check.HOT_PATHS)
    check.report(counts, reference)
    assert check.regressions(counts, reference) == []


@pytest.mark.packages("valgrind")
def test_pauses_do_not_change_the_counts(fluxmq, monkeypatch):
    """With a real clock, a leader sends the high watermark on its own if the next record is more than 10 ms late."""
    fast = check.producing([check.COUNTED, check.PLAIN], check.batch_of(1))

    def slow(cluster, clock, topic):
        produce = fast(cluster, clock, topic)

        def step():
            time.sleep(0.03)
            cluster.pause(check.PLAIN)  # The leader then waits for its follower in the middle of the step.
            resuming = threading.Timer(0.03, cluster.resume, [check.PLAIN])
            resuming.start()
            produce()
            resuming.join()

        return step

    def instructions(prepare):
        monkeypatch.setattr(check, "HOT_PATHS", [check.HotPath("path", prepare, {"all": check.THREAD}, steps=20)])
        return check.count_all(fluxmq, check.HOT_PATHS)["path: all"]

    assert instructions(slow) == pytest.approx(instructions(fast), rel=0.005)


@pytest.mark.packages("valgrind")
def test_groups_in_a_token_cost_a_produce_little(fluxmq, record_property):
    without_groups, with_groups = token_groups.count(fluxmq)
    record_property("note", f"Produce takes {with_groups} instructions with 200 groups, and {without_groups} without.")
    assert 0 < with_groups <= 1.05 * without_groups


def test_the_hot_functions_lie_together(fluxmq):
    symbols = subprocess.check_output(["nm", "--numeric-sort", "--just-symbols", fluxmq], text=True).split()
    hot = [symbols.index(name) for name in ("handle_produce", "handle_fetch", "log_append", "tls_send", "mutex_lock")]
    assert max(hot) - min(hot) < 1000
    assert symbols.index("handle_create_topics") > max(hot)


@pytest.mark.packages("git")
def test_other_tools_compare_with_the_commit_of_the_baseline(monkeypatch, tmp_path):
    def git(*words):
        command = ["git", "-c", "user.name=test", "-c", "user.email=test@example.com", *words]
        return subprocess.check_output(command, cwd=tmp_path, text=True).strip()

    def reference_in(root):
        monkeypatch.setattr(check, "ROOT", root)
        monkeypatch.setattr(check, "BASELINE", root / "baseline")
        return check.reference_for("fluxmq", [])

    git("init", "-q")
    for name in ("before", "baseline", "after"):
        (tmp_path / name).write_text(json.dumps({"tools": {"compiler": "old"}, "instructions": {}}))
        git("add", name)
        git("commit", "-qm", name)
    git("clone", "-q", "--depth=1", tmp_path.as_uri(), "shallow")
    monkeypatch.setattr(check, "tools_of", lambda _: {"compiler": "new"})
    monkeypatch.setattr(check, "old_release", lambda commit: commit)
    monkeypatch.setattr(check, "count", lambda binary, *_: {binary: 1})
    assert reference_in(tmp_path) == {git("rev-parse", "HEAD~1"): 1}
    with pytest.raises(check.NoReference):
        reference_in(tmp_path / "shallow")
