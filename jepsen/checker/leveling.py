"""Decides whether what a running node takes has leveled off.

The first third of a run is the warm-up, in which caches fill. The last third is compared with the second. Each third
is represented by its median, so a stall of the machine or a burst of work does not change the verdict. The files of
the Raft log grow and shrink with its snapshots, so they are represented by their peak.
"""

import statistics
from collections.abc import Callable, Iterable, Sequence
from pathlib import Path
from typing import NamedTuple

from tests.support.harness.checks import check

SAMPLES_MIN = 10  # in each third


class Measure(NamedTuple):
    name: str
    growth_max: float  # from the second third to the last
    summary: Callable[[Iterable[float]], float] = statistics.median


# The heap is the anonymous part of RSS. The rest is the program's code and the mapped ends of the logs.
MEASURES = (Measure("RSS MB", 0.10), Measure("heap MB", 0.10), Measure("descriptors", 0.05), Measure("maps", 0.05),
            Measure("raft MB", 0.25, max))


class Sample(NamedTuple):
    at_s: float
    values: Sequence[float]  # in the order of MEASURES


def heap_mb(pid: int) -> float:
    status = Path(f"/proc/{pid}/status").read_text()
    return int(status.split("RssAnon:")[1].split()[0]) / 1024


def between(samples: Sequence[Sample], from_s: float, to_s: float) -> list[Sample]:
    return [s for s in samples if from_s <= s.at_s < to_s]


def summarize(samples: Sequence[Sample]) -> list[float]:
    return [m.summary(s.values[i] for s in samples) for i, m in enumerate(MEASURES)]


def heading() -> str:
    return "minute  node" + "".join(f"{m.name:>13}" for m in MEASURES)


def row(node: int, at_s: float, samples: Sequence[Sample]) -> str:
    return f"{at_s / 60:6.1f}  {node:4}" + "".join(f"{value:13.1f}" for value in summarize(samples))


def judge(node: int, samples: Sequence[Sample], duration_s: float) -> None:
    second, last = (between(samples, k * duration_s / 3, (k + 1) * duration_s / 3) for k in (1, 2))
    if not check(min(len(second), len(last)) >= SAMPLES_MIN,
                 f"node {node}: {len(second)} samples in the second third, and {len(last)} in the last",
                 f"fewer than {SAMPLES_MIN}"):
        return
    for m, before, after in zip(MEASURES, summarize(second), summarize(last), strict=True):
        check(after <= (1 + m.growth_max) * before,
              f"node {node}: {m.name} {before:.1f} in the second third, and {after:.1f} in the last "
              f"({after / before - 1:+.1%})", f"more than {m.growth_max:.0%}")
