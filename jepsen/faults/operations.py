"""What an operator does to a running cluster: a change of release, and more nodes."""

from functools import partial
from pathlib import Path

from jepsen.faults.fault import Aim, Fault, Probe, eventually, named
from jepsen.runner.nodes import Nodes
from tests.support.harness.cluster import TOPIC_ALREADY_EXISTS
from tests.support.harness.wire import kafka as wire

JOINING, NODES_MAX = 2, 7
MOVED_S = 60


def creates_topic(nodes: Nodes, i: int, name: str) -> bool:
    topic = wire.Topic(name, 3, replication_factor=3)
    error = nodes.ask_once(i, lambda c: wire.create_topics(c, [topic], check=False)[name][0])
    return error in (0, TOPIC_ALREADY_EXISTS)  # the response to an earlier attempt may have been lost


def upgrade(aim: Aim) -> Fault:
    """Each victim restarts with the other of the plan's two binaries, and keeps it. So a second upgrade goes back."""
    nodes, plan = aim.nodes, aim.nodes.plan
    victims = [nodes.nodes[i] for i in aim.victims]
    nodes.stop_all(aim.victims)
    for node in victims:
        node.binary = str(plan.fluxmq if node.binary == str(plan.old) else plan.old)
    nodes.launch_missing(aim.victims)
    in_force = eventually(lambda: all(Path(f"/proc/{n.pid}/exe").resolve() == Path(n.binary) for n in victims))
    yield Probe(in_force, "the kernel shows the binary " + ", ".join(sorted({node.binary for node in victims})))
    nodes.probe_count += 1
    for i in nodes.ids:
        name = f"upgrade-{nodes.probe_count}-by-{i}"
        nodes.chores.append((f"node {i} created a topic", partial(creates_topic, nodes, i, name)))


def join(aim: Aim) -> Fault:
    """Nodes without a vote join and stay, up to NODES_MAX. All partitions are then spread evenly over all nodes."""
    nodes = aim.nodes
    if new := [nodes.add_machine() for _ in range(min(JOINING, NODES_MAX - len(nodes.ids)))]:
        nodes.start(new)
    ring = aim.rng.sample(nodes.ids, len(nodes.ids))
    goal = {key: [ring[(n + r) % len(ring)] for r in range(len(partition.replicas))]
            for n, (key, partition) in enumerate(sorted(nodes.partitions().items()))}
    nodes.ask(lambda connection: wire.alter_reassignments(connection, goal))

    def moved() -> bool:
        now = nodes.partitions()
        return all(now[key].replicas == ids and len(now[key].isr) == len(ids) for key, ids in goal.items())

    if not (in_force := eventually(moved, MOVED_S)):
        nodes.recorder.observe("stalled", value=f"The partitions had not moved after {MOVED_S} s.")
    yield Probe(in_force, f"{named(new) if new else 'no node'} joined, and {len(goal)} partitions were reassigned")
