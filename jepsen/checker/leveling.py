"""Checks that what a node takes has leveled off.

A node that is restarted has one sample at the end of each life. Its last life is compared with the first settled one.

For a node that keeps running, the first third of the run is the warm-up, in which caches fill. The last third is
compared with the second. Each third is represented by its median, so a stall of the machine or a burst of work does not
change the verdict. The files of the Raft log grow and shrink with its snapshots, so they are represented by their peak.
"""

from collections import defaultdict
from statistics import median
from typing import Any

from jepsen.checker.findings import Findings
from jepsen.checker.history import integer

Usage = dict[str, float]
# The share by which each measure may grow. The heap is the anonymous part of RSS.
STEADY_GROWTH = {"rss-mb": 0.10, "heap-mb": 0.10, "descriptors": 0.05, "maps": 0.05, "raft-mb": 0.25}
LIFE_GROWTH = dict.fromkeys(("rss-mb", "descriptors", "maps", "raft-mb"), 0.10)
SAMPLES_MIN = 10  # in each third


def summarize(samples: list[Usage]) -> Usage:
    return {name: median(s[name] for s in samples) for name in STEADY_GROWTH} | {
        "raft-mb": max(s["raft-mb"] for s in samples)}


class Leveling:
    def __init__(self, findings: Findings, doubts: list[str]) -> None:
        self.findings, self.doubts = findings, doubts
        self.rules: dict[int, tuple[bool, float]] = {}  # by node: is it steady; the duration, or when it has settled
        self.samples: dict[int, list[tuple[float, Usage]]] = defaultdict(list)
        self.lines: list[str] = []

    def expect(self, event: dict[str, Any]) -> None:
        steady = "duration" in event
        self.rules[integer(event["node"])] = steady, float(event["duration" if steady else "settled"])

    def usage(self, event: dict[str, Any]) -> None:
        values = {name: float(event[name]) for name in STEADY_GROWTH}
        self.samples[integer(event["node"])].append((float(event["second"]), values))

    def compare(self, node: int, before: Usage, after: Usage, growth: dict[str, float]) -> None:
        for name, most in growth.items():
            self.lines.append(f"On node {node}, {name} went from {before[name]:.1f} to {after[name]:.1f}.")
            if after[name] > (1 + most) * before[name]:
                self.findings.add("resource-growth", f"{self.lines[-1]} It may grow by {most:.0%}.")

    def finish(self) -> None:
        for node, (steady, seconds) in self.rules.items():
            samples = self.samples[node]
            second, last = ([s for at, s in samples if k * seconds <= 3 * at < (k + 1) * seconds] for k in (1, 2))
            lives = [s for at, s in samples if at >= seconds]
            if steady and min(len(second), len(last)) >= SAMPLES_MIN:
                self.compare(node, summarize(second), summarize(last), STEADY_GROWTH)
            elif not steady and len(lives) > 1:
                self.compare(node, lives[0], lives[-1], LIFE_GROWTH)
            else:
                self.doubts.append(f"The run was too short to tell whether node {node} levels off.")
