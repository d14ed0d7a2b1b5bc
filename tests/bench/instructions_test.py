"""The hot paths take no more instructions than their baseline (./dev bench check).

If a rise is intended, run `./dev bench check --update` and commit the baseline.
"""

import itertools
import json
import subprocess
from collections import Counter

import pytest

from bench.profile import check


@pytest.mark.heavy
@pytest.mark.packages("valgrind")
@pytest.mark.timeout(3600)  # If the tools differ from the baseline's, it builds another commit.
def test_no_hot_path_has_regressed(fluxmq, record_property):
    try:
        reference = check.reference_for(fluxmq, check.HOT_PATHS)
    except check.NoReference as reason:
        print(json.dumps(check.count_all(fluxmq, check.HOT_PATHS, {}), indent=2))
        record_property("note", f"The instructions were counted but NOT COMPARED. {reason}")
        return
    counts = check.count_all(fluxmq, check.HOT_PATHS, reference)
    check.report(counts, reference)
    assert check.regressions(counts, reference) == []


def test_further_rounds_clear_only_a_false_regression():
    path, reference = check.HotPath("path", None, {"part": "function"}, steps=1), {"path: part": 100}
    for pattern, expected in (([150] * 19 + [100], []), ([150, 104], ["path: part"])):
        rounds = (Counter(function=instructions) for instructions in itertools.cycle(pattern))
        assert check.regressions(check.count_path(path, rounds.__next__, reference), reference) == expected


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
