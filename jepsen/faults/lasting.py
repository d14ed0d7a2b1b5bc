"""Faults that the harness never heals. Each adds a chore that only waits for the cluster to do that."""

import time
from pathlib import Path

from jepsen.faults.disks import end_interception, write_error
from jepsen.faults.fault import Aim, Fault, Probe, eventually
from jepsen.faults.processes import gone
from jepsen.runner.nodes import Nodes, replace_text
from tests.support.harness.broker import NotReady
from tests.support.harness.wire import kafka as wire

FIRST_SEGMENT = f"{0:020}.log"
ROTTING_PARTITIONS = 3
BACKOFF_S = 5  # of a crash loop; it is below the timeout of healing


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


def crash_loop(aim: Aim) -> Fault:
    """The victim dies just after each start, until it has no replicas. It then stays down."""
    nodes, (i,) = aim.nodes, aim.victims
    deadline, starts = time.monotonic() + nodes.patience, 0
    nodes.kill_all([i])
    while assigned(nodes, i):
        if time.monotonic() > deadline:
            raise NotReady(f"node {i} still has replicas after {starts} short runs")
        time.sleep(BACKOFF_S)
        nodes.start([i])
        nodes.kill_all([i])
        starts += 1
    yield Probe(starts > 1, f"the node was killed after each of {starts} starts")
    nodes.ids.remove(i)


def hung_disk(aim: Aim) -> Fault:
    """No write or sync in the victim's log directory returns, and its process keeps running."""
    nodes, (i,) = aim.nodes, aim.victims
    machine = nodes.machines[i]
    replace_text(machine.io_file, f"hang 0 {machine.log_dirs[0]}\n")
    yield Probe(eventually(lambda: machine.io_hits.stat().st_size > 0), "a call to the disk hangs")
    nodes.chores.append((f"no replica was assigned to node {i}", lambda: not assigned(nodes, i)))


def return_node(aim: Aim) -> Fault:
    """Ends a crash loop or a hung disk. The victim has no replicas, but its disk still has their old files."""
    nodes, (i,) = aim.nodes, aim.victims
    end_interception(aim)
    if i not in nodes.ids:
        nodes.ids.append(i)
        nodes.start([i])
    yield Probe(i in nodes.running(), f"node {i} runs, and its disk responds")
    share = sum(len(assigned(nodes, other)) for other in nodes.ids) / len(nodes.ids)
    nodes.chores.append((f"node {i} had half its share", lambda: len(assigned(nodes, i)) >= share / 2))
