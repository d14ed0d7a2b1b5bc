"""Runs a scenario in two forms, because its bounds of time hold only on a quiet machine."""

import pytest

untimed_and_timed = pytest.mark.parametrize("timed", [
    pytest.param(False, id="untimed"),
    pytest.param(True, id="timed", marks=[pytest.mark.slow, pytest.mark.alone])])
