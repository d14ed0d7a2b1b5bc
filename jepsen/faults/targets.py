"""Finds the nodes that a fault is aimed at."""

import random

from jepsen.runner.interface import Workload
from jepsen.runner.nodes import Nodes
from tests.support.harness.wire import groups as group_wire
from tests.support.harness.wire import kafka as wire
from tests.support.harness.wire import txn as txn_wire

ONE_NODE = ("random", "leader", "raft-leader", "coordinator")
SEVERAL_NODES = ("majority", "all")
LAST_ISR = "last-isr"  # the two replicas that remain in a partition's ISR while the third is paused


def coordinator(nodes: Nodes, workload: Workload, rng: random.Random) -> tuple[int | None, str]:
    asked = rng.choice(nodes.ids)
    groups, ids = workload.groups(), workload.transactional_ids()
    if ids and (not groups or rng.random() < 0.5):
        name = rng.choice(ids)
        return (nodes.ask_once(asked, lambda c: txn_wire.find_coordinator(c, name)[1]),
                f"the coordinator of transactional id {name}")
    if not groups:
        return None, ""
    group = rng.choice(groups)
    return nodes.ask_once(asked, lambda c: group_wire.find_coordinator(c, group)), f"the coordinator of group {group}"


def resolve(target: str, nodes: Nodes, workload: Workload, rng: random.Random) -> tuple[list[int], str]:
    """Returns the nodes and their role. If no node has the role just now, it returns a random node.

    A script may also aim at a node's id, or at `raft-follower`.
    """
    if target.isdecimal():
        return [int(target)], "by the script"
    if target == "raft-follower":
        return [min(set(nodes.voters) - {nodes.raft_leader()})], "a Raft follower"
    if target == "all":
        return list(nodes.ids), "all"
    if target == "majority":
        return rng.sample(nodes.ids, len(nodes.ids) // 2 + 1), "a majority"
    node, role = None, ""
    if target in ("leader", LAST_ISR):
        (topic, index), partition = rng.choice(sorted(nodes.partitions(list(workload.topics())).items()))
        node, role = partition.leader, f"the leader of {topic}-{index}"
        if target == LAST_ISR:  # the leader comes first, so the node to pause is a follower
            return sorted(partition.replicas, key=lambda i: i != node)[:3], f"the last ISR of {topic}-{index}"
    elif target == "raft-leader":
        node, role = nodes.ask_once(rng.choice(nodes.ids), wire.raft_leader), "the Raft leader"
    elif target == "coordinator":
        node, role = coordinator(nodes, workload, rng)
    return ([node], role) if node is not None and node in nodes.ids else ([rng.choice(nodes.ids)], "at random")
