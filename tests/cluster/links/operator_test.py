"""Fixed seeds of the random operator. docs/internals/testing.md says how to run new ones."""

import pytest

from tests.cluster.links.random_operator import runner


@pytest.mark.heavy
def test_fixed_seeds(fluxmq):
    failed, counts = runner.run(fluxmq, [1, 2, 8, 9, 11, 14, 193, 2061], jobs=8, turns=10)
    assert not failed
    assert counts["move to B"] and counts["move back to A"]


@pytest.mark.slow
@pytest.mark.heavy
def test_more_seeds(fluxmq):
    failed, _ = runner.run(fluxmq, range(2000, 2100), jobs=24)
    assert not failed


@pytest.mark.slow
@pytest.mark.heavy
@pytest.mark.build("mutants", "fluxmq")
def test_it_finds_a_group_that_a_truncation_leaves_ahead(monkeypatch):
    """With mutant 380, neither a reversal nor the report of a loss moves an offset back."""
    monkeypatch.setenv("FLUXMQ_MUTANT", "380")
    failed, _ = runner.run("build/mutants/fluxmq", [9, 67, 110, 112], jobs=4, turns=1)
    assert "2-group-skips-records" in failed


@pytest.mark.slow
@pytest.mark.old_release(13)
def test_it_finds_the_faults_of_level_13(old_fluxmq):
    """That release breaks each of the four rules. Timing decides which seeds show it."""
    failed, _ = runner.run(old_fluxmq, range(1, 25), jobs=24)
    assert failed.keys() >= {"1-mirror-spliced", "1-live-topic-truncated", "2-group-skips-lost-output",
                             "2-offset-removed", "3-acl-returns", "4-lag-too-low"}
