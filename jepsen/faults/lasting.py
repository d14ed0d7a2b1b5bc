"""Faults that the harness never heals. Each adds a chore that only waits for the cluster to do that."""

from pathlib import Path

from jepsen.faults.disks import write_error
from jepsen.faults.fault import Aim, Fault, Probe, eventually
from jepsen.faults.processes import gone
from jepsen.runner.nodes import Nodes
from tests.support.harness.wire import kafka as wire

FIRST_SEGMENT = f"{0:020}.log"
ROTTING_PARTITIONS = 3


def assigned(nodes: Nodes, i: int) -> set[str]:
    """The names of the directories of a node's replicas."""
    return {f"{topic}-{index}" for (topic, index), p in nodes.partitions().items() if i in p.replicas}


def flip_bit(aim: Aim, segment: Path, batch: int) -> bytes:
    """Returns what the file held up to and including the damaged byte."""
    with segment.open("r+b") as f:
        content = f.read()
        start = end = 0
        for _ in range(batch + 1):
            start, end = end, end + 12 + int.from_bytes(content[end + 8:end + 12])
        position = aim.rng.randrange(start + wire.BATCH_HEADER, end)
        f.seek(position)
        f.write(bytes([content[position] ^ 1 << aim.rng.randrange(8)]))
    return content[:position + 1]


def is_damaged(segment: Path, original: bytes) -> bool:
    try:
        return not segment.read_bytes().startswith(original)
    except FileNotFoundError:  # the replica has moved
        return False


def rot(aim: Aim) -> Fault:
    """One, two and three replicas of three partitions get a flipped bit, each in another batch."""
    nodes, originals = aim.nodes, {}
    places = aim.rng.sample(sorted(nodes.partitions(list(aim.topics)).items()), ROTTING_PARTITIONS)
    for count, ((topic, index), partition) in enumerate(places, 1):
        for batch, i in enumerate(partition.isr[:count]):
            for directory in nodes.nodes[i].log_dirs:
                if (segment := Path(directory, f"{topic}-{index}", FIRST_SEGMENT)).exists():
                    originals[segment] = flip_bit(aim, segment, batch)

    def damaged() -> int:
        return sum(is_damaged(*item) for item in originals.items())

    yield Probe(damaged() > 0, f"{damaged()} segments have a flipped bit")
    nodes.chores.append(("every flipped bit was repaired", lambda: not damaged()))


def dead_disk(aim: Aim) -> Fault:
    """The file system of one of the victim's two log directories fails."""
    nodes, (i,) = aim.nodes, aim.victims
    nodes.machines[i].log_disks[-1].break_it()
    failed = Path(nodes.nodes[i].log_dirs.pop())  # so that the final checks do not read it
    healthy = Path(nodes.nodes[i].log_dirs[0])
    lost = {name for name in assigned(nodes, i) if (failed / name).exists()}
    in_force = bool(lost) and eventually(lambda: write_error(failed.with_name("probe")))
    yield Probe(in_force, f"ext4 met an error under {len(lost)} replicas")
    nodes.chores.append(("the replicas of the failed directory were made again",
                         lambda: all((healthy / name).exists() for name in lost & assigned(nodes, i))))


def dead_node(aim: Aim) -> Fault:
    nodes, (i,) = aim.nodes, aim.victims
    yield gone(aim, nodes.kill_all([i]), "SIGKILL")
    nodes.ids.remove(i)
    nodes.nodes[i].log_dirs.clear()
    nodes.chores.append((f"no replica was assigned to node {i}", lambda: not assigned(nodes, i)))


def new_node(aim: Aim) -> Fault:
    nodes = aim.nodes
    i = nodes.add_machine()
    nodes.start([i])
    yield Probe(i in nodes.running(), f"every node lists node {i}")
    nodes.chores.append((f"node {i} had replicas", lambda: bool(assigned(nodes, i))))
