"""Finds the highest rate at which a server keeps a bound on its latency."""

import math
from collections.abc import Callable

LOWEST, STEPS_PER_DOUBLING = 125, 4
FIRST_STEP, LAST_STEP, STRIDE = 16, 44, 8  # These are 2,000 and 256,000 per second, and a factor of four.


def rate_of(step: int) -> int:
    return round(LOWEST * math.pow(2, step / STEPS_PER_DOUBLING))


def highest_rate(holds_briefly: Callable[[int], bool], holds: Callable[[int], bool]) -> int:
    """At most eight short probes choose a rate, which counts only if it also `holds` for a whole turn.

    If it does not, at most nine lower rates get a whole turn. Returns 0 if not even the lowest rate holds.
    """
    good, bad, step = -1, LAST_STEP + 1, FIRST_STEP
    while bad - good > 1:
        if holds_briefly(rate_of(step)):
            good = step
        else:
            bad = step
        if good < 0:
            step = max(bad - STRIDE, 0)
        else:
            step = min(good + STRIDE, LAST_STEP) if bad > LAST_STEP else (good + bad) // 2
    step, stride = max(good, 0), 1
    while not holds(rate_of(step)):
        if step == 0:
            return 0
        step, stride = max(step - stride, 0), stride + 1
    return rate_of(step)
