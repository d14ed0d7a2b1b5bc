"""One of two linked clusters, which share a network and a history."""

import random
from collections.abc import Callable
from dataclasses import replace
from typing import Any

from jepsen.faults.fault import Aim
from jepsen.runner.interface import Workload
from jepsen.runner.nemesis import Nemesis
from jepsen.runner.nodes import Nodes
from jepsen.runner.plan import Step
from jepsen.workloads.load import KEY_OF, KEYS
from tests.support.harness import cluster_links
from tests.support.harness.cluster_links import Link, Record
from tests.support.harness.netns import Network
from tests.support.harness.wire import groups


class SiteNetwork(Network):
    """A cluster's part of a network. It places the nodes by their ids, and its other methods take host numbers."""

    def __init__(self, whole: Network, ids: range) -> None:
        self.whole, self.hosts = whole, ids

    def host(self, i: int) -> int:
        return self.hosts[i - 1]

    def other_hosts(self) -> list[int]:
        return [host for host in self.whole.holders if host not in self.hosts]

    def address(self, i: int) -> str:  # type: ignore[override]
        return str(self.whole.address(self.host(i)))

    def wrapper(self, i: int) -> list[str]:
        return list(self.whole.wrapper(self.host(i)))

    def drop(self, a: int, b: int) -> None:
        self.whole.drop(a, b)

    def heal(self) -> None:
        self.whole.heal()

    def prove(self) -> list[str]:
        return list(self.whole.prove())


class Site(Nemesis):
    """`link` copies the other cluster into this one."""

    link: Link

    def __init__(self, name: str, nodes: Nodes, workload: Workload, say: Callable[[str], None]) -> None:
        super().__init__(nodes, workload, say)
        self.name = name

    def aim(self, step: Step) -> Aim:
        aim = super().aim(step)
        return replace(aim, role=f"{aim.role}, in cluster {self.name}")

    def link_coordinator(self) -> int:
        return int(self.nodes.ask(lambda connection: groups.find_coordinator(connection, self.link.name)))

    def leader_without_rounds(self, topic: str, rng: random.Random) -> int:
        """A leader of the topic that is not the link's coordinator, if there is one."""
        leaders = {partition.leader for partition in self.nodes.partitions([topic]).values()}
        return int(rng.choice(sorted(leaders - {self.link_coordinator()} or leaders)))

    def records(self) -> dict[int, list[Record]]:
        """The committed records, by key."""
        return {key: cluster_links.committed_records(cluster_links.batches(self.nodes, *place))
                for key, place in enumerate(KEYS)}

    def offsets(self, group: str) -> dict[int, int]:
        return {KEY_OF[place]: offset for place, offset in cluster_links.group_offsets(self.nodes, group).items()}

    def high_watermarks(self) -> dict[int, int]:
        return {key: cluster_links.offset(self.nodes, *place) for key, place in enumerate(KEYS)}

    def cuts(self) -> dict[int, Any]:
        return {KEY_OF[name, partition["partition"]]: partition["cut"]
                for name, topic in self.link.topics().items() for partition in topic["partitions"]}
