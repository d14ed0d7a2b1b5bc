"""Records what the nodes take of their machine, for checker/leveling.py."""

import contextlib
import os
import time
from collections.abc import Sequence
from pathlib import Path
from statistics import median
from typing import Any

from jepsen.checker.leveling import Usage
from jepsen.runner.plan import Step
from jepsen.workloads.load import Actor

SAMPLE_S, ROWS = 2, 20


def measure(node: Any) -> Usage:
    process, raft_bytes = Path(f"/proc/{node.pid}"), 0
    for path in Path(node.log_dirs[0], "fluxmq-raft").rglob("*"):
        with contextlib.suppress(FileNotFoundError):  # a segment has just been deleted
            raft_bytes += path.stat().st_blocks * 512
    heap_kb = int((process / "status").read_text().split("RssAnon:")[1].split()[0])
    return {"rss-mb": node.rss_kb() / 1024, "heap-mb": heap_kb / 1024, "descriptors": len(os.listdir(process / "fd")),
            "maps": (process / "maps").read_text().count("\n"), "raft-mb": raft_bytes / 2**20}


def show(i: int, second: float, usage: Usage) -> None:
    print(f"Minute {second / 60:.1f}, node {i}:", ", ".join(f"{v:.1f} {name}" for name, v in usage.items()), flush=True)


class SteadyUsage(Actor):
    """Samples nodes that keep running."""

    def __init__(self, ids: Sequence[int], duration_s: float) -> None:
        super().__init__()
        self.ids, self.duration_s = ids, duration_s

    def run(self) -> None:
        began, due = time.monotonic(), dict.fromkeys(self.ids, 0.0)
        for i in self.ids:
            self.recorder.observe("leveling", node=i, duration=self.duration_s)
        while not self.context.stop.wait(SAMPLE_S):
            for i in self.ids:
                second, usage = time.monotonic() - began, measure(self.context.cluster.nodes[i])
                self.recorder.observe("usage", node=i, second=second, **usage)
                if second >= due[i]:
                    due[i] += self.duration_s / ROWS
                    show(i, second, usage)


class LifeUsage(Actor):
    """Before a step stops a node, it records the node's peaks over `watch_s`, because files come and go."""

    def __init__(self, watch_s: float, settled_s: float) -> None:
        super().__init__()
        self.watch_s, self.settled_s = watch_s, settled_s

    def run(self) -> None:
        for i in self.context.cluster.nodes:
            self.recorder.observe("leveling", node=i, settled=self.settled_s)

    def before_fault(self, step: Step) -> None:
        i, second, end = int(step.target), round(step.at_s + self.watch_s, 3), time.monotonic() + self.watch_s
        node = self.context.cluster.nodes[i]
        samples = [measure(node)]
        while time.monotonic() < end:
            time.sleep(0.5)
            samples.append(measure(node))
        peaks = {name: max(s[name] for s in samples) for name in samples[0]}
        # Around a snapshot, the Raft log has one more segment for a moment, which only some lives would sample.
        peaks["raft-mb"] = median(s["raft-mb"] for s in samples)
        self.recorder.observe("usage", node=i, second=second, **peaks)
        show(i, second, peaks)
