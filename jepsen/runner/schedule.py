"""The order, targets and durations of the faults. They depend only on the plan and its seed."""

import random
from collections.abc import Iterator, Sequence
from dataclasses import replace
from typing import TypeVar

from jepsen.faults.catalogue import KINDS
from jepsen.faults.targets import LAST_ISR
from jepsen.runner.plan import Choice, Plan, Step

T = TypeVar("T")

# A short fault ends before the nodes' session and replica timeouts of 3 seconds, and a long one outlasts them.
SHORT_S, LONG_S = (0.2, 1.5), (3.5, 5.0)
LENGTHS = (SHORT_S, SHORT_S, LONG_S)
SECOND_FAULTS = ("kill", "stop", "pause")
OVERLAP_SHARE = 0.4


def rounds(rng: random.Random, items: Sequence[T]) -> Iterator[T]:
    """Every item comes once before any comes again."""
    while items:
        yield from rng.sample(items, len(items))


def steps(plan: Plan) -> Iterator[Step]:
    rng = random.Random(plan.seed)
    targets = {choice.kind: rounds(rng, KINDS[choice.kind].usual_targets(plan)) for choice in plan.faults}
    lengths = rounds(rng, LENGTHS)

    def step(choice: Choice) -> Step:
        seconds = round(rng.uniform(*next(lengths)), 1)
        return Step(choice.kind, choice.target or next(targets[choice.kind]), seconds, rng.getrandbits(32))

    seconds = [choice for choice in plan.faults if choice.kind in SECOND_FAULTS and choice.target != LAST_ISR]
    for choice in rounds(rng, plan.faults):
        first = step(choice)
        if seconds and KINDS[choice.kind].overlaps and choice.target != LAST_ISR and rng.random() < OVERLAP_SHARE:
            first = replace(first, second=step(rng.choice(seconds)))
        yield first
