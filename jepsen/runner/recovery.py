"""Waits until the cluster and the clients have recovered from a fault, and records how long that took."""

import time
from collections.abc import Callable, Sequence

from jepsen.runner.nodes import AGREED, Nodes
from tests.support.harness.wire import kafka as wire

# The clients have recovered when this many operations have succeeded since the cluster was whole.
SUCCESSES = 20


class InSync:
    """Becomes true once every node has shown every partition with a leader and a full ISR.

    The partitions need not be in sync at the same moment, because a workload may keep reassigning them.
    """

    def __init__(self, nodes: Nodes, topics: Sequence[str]) -> None:
        self.nodes, self.topics = nodes, list(topics)
        self.waiting = set(nodes.ids)
        self.seen: set[tuple[int, str, int]] = set()

    def __call__(self) -> bool:
        self.waiting = {i for i in self.waiting if not self.shown_by(i)}
        return not self.waiting

    def shown_by(self, i: int) -> bool:
        view = self.nodes.ask_once(i, lambda connection: wire.metadata(connection, self.topics))
        if not view or len(view.brokers) < len(self.nodes.ids) or any(topic.error for topic in view.topics):
            return False
        partitions = {(i, topic.name, p.index): p for topic in view.topics for p in topic.partitions}
        self.seen |= {key for key, p in partitions.items() if p.leader > 0 and len(p.isr) == len(p.replicas)}
        return self.seen >= partitions.keys()


def wait_until(nodes: Nodes, condition: Callable[[], bool], deadline: float) -> bool:
    """A node that crashes meanwhile is recorded and restarted, once."""
    restarted: set[int] = set()
    while not condition():
        exited = set(nodes.collect_exited())
        if exited & restarted or time.monotonic() > deadline:
            return False
        restarted |= exited
        nodes.launch_missing(exited)
        time.sleep(0.1)
    return True


def recover(nodes: Nodes, topics: Sequence[str]) -> float | None:
    """Returns the seconds since the call, or None if recovery took longer than the run's patience."""
    began, recorder = time.monotonic(), nodes.recorder

    def reach(what: str, condition: Callable[[], bool], timed: bool = False) -> bool:
        reached = wait_until(nodes, condition, began + nodes.patience)
        if timed or not reached:
            recorder.observe("recovery", value=what, bound=nodes.patience,
                             seconds=round(time.monotonic() - began, 3) if reached else None)
        return reached

    nodes.launch_missing(nodes.ids)
    chores, nodes.chores = nodes.chores, []
    if not all(reach(*chore) for chore in chores):
        return None
    if not reach("every replica was in sync", InSync(nodes, topics), timed=True):
        return None
    if nodes.plan.script and not reach(AGREED, nodes.agree):
        return None
    goal = recorder.ok_count + SUCCESSES
    if not reach("the clients succeeded again", lambda: recorder.ok_count >= goal, timed=True):
        return None
    return time.monotonic() - began
