"""Records the fences, elections and ISR changes that a cluster shows to its clients, and the pauses of partitions."""

import threading
from collections.abc import Iterable, Iterator, Sequence
from typing import Any, NamedTuple

from jepsen.profile.background import Connections
from jepsen.runner.nodes import Nodes
from tests.support.harness.wire import kafka as wire

INTERVAL_S, TIMEOUT_S = 0.2, 1
PAUSE_MIN_S = 0.1  # a shorter one is recorded only if it is the longest of its partition


class Change(NamedTuple):
    kind: str
    text: str
    node: int | None = None


class View:
    """The newest state that any node has shown.

    Terms and leader epochs only grow, so no election is missed between two looks. A fence that is over before the next
    look still shows as an election, because the node loses its partitions.
    """

    def __init__(self) -> None:
        self.term = -1
        self.brokers: set[int] = set()
        self.partitions: dict[str, Any] = {}

    def quorum_changes(self, quorum: Any) -> Iterator[Change]:
        if quorum.term > self.term >= 0:
            yield Change("election", f"The quorum went from term {self.term} to {quorum.term}.")
        self.term = max(self.term, quorum.term)

    def metadata_changes(self, metadata: Any) -> Iterator[Change]:
        partitions = {f"{topic.name}-{p.index}": p for topic in metadata.topics for p in topic.partitions}
        if any(p.leader_epoch < self.partitions.get(name, p).leader_epoch for name, p in partitions.items()):
            return  # this node lags behind one that was asked before
        brokers = {broker.node_id for broker in metadata.brokers}
        for node in sorted(self.brokers - brokers):
            yield Change("fence", f"Node {node} was fenced.", node)
        for name, new in partitions.items():
            old = self.partitions.get(name, new)
            is_preferred_election = (new.leader_epoch == old.leader_epoch + 1
                                     and old.leader != new.leader == new.replicas[0])
            if new.leader_epoch > old.leader_epoch and not is_preferred_election:
                yield Change("election", f"{name} went from leader {old.leader} in epoch {old.leader_epoch} to leader "
                                         f"{new.leader} in epoch {new.leader_epoch}.")
            if set(new.isr) != set(old.isr):
                yield Change("isr-change", f"The ISR of {name} went from {old.isr} to {new.isr}.")
        self.brokers = brokers
        self.partitions.update(partitions)


def watch(nodes: Nodes, topics: Sequence[str], stop: threading.Event) -> None:
    """Stays with one node for as long as that responds."""
    connections, view, asked = Connections(nodes), View(), nodes.ids[0]
    while not stop.wait(INTERVAL_S):
        metadata = connections.ask(asked, lambda c: wire.metadata(c, list(topics)), TIMEOUT_S)
        quorum = metadata and connections.ask(asked, wire.describe_quorum, TIMEOUT_S)
        changes = [*(view.metadata_changes(metadata) if metadata else ()),
                   *(view.quorum_changes(quorum) if quorum else ())]
        for change in changes:
            nodes.recorder.observe("change", type=change.kind, value=change.text, node=change.node)
        if not quorum:
            asked = asked % len(nodes.ids) + 1
    connections.close()


def pauses(acknowledgements: Iterable[tuple[float, int]], since_s: float) -> list[tuple[int, float, float]]:
    """Takes (time, partition) in the order of time. Returns (partition, start, seconds) of the silences after
    `since_s`."""
    last: dict[int, float] = {}
    longest: dict[int, tuple[float, float]] = {}
    found = []
    for at, partition in acknowledgements:
        start = max(last.get(partition, since_s), since_s)
        last[partition] = at
        if at - start >= PAUSE_MIN_S:
            found.append((partition, start, at - start))
        longest[partition] = max(longest.get(partition, (0, since_s)), (at - start, start))
    return found + [(partition, start, seconds) for partition, (seconds, start) in longest.items()
                    if seconds < PAUSE_MIN_S]
