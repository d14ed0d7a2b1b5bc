"""Looks for new inputs with libFuzzer. tests/c_programs_test.py replays the stored ones."""

import subprocess

import pytest


@pytest.mark.slow
def test_each_target_for_a_minute():
    assert subprocess.call(["./dev", "fuzz", "60"]) == 0
