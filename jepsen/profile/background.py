"""The load that runs beside the workload in the production profile. It is not a part of the history."""

import contextlib
import itertools
import math
import os
import threading
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from functools import lru_cache, partial
from pathlib import Path
from typing import Any, TypeVar

from jepsen.runner.nodes import NO_ANSWER, Nodes
from jepsen.runner.plan import BUSY_TOPIC, RETAINED_S, SEGMENT_S, Profile
from tests.support.harness.load.noted import NotedLoad, Tools
from tests.support.harness.wire import groups as group_wire
from tests.support.harness.wire import kafka as wire
from tests.support.harness.wire.primitives import Reader, Writer

T = TypeVar("T")

# There is one partition for each order of the three voters. So if a voter is down, each of the others leads three.
BUSY_PARTITIONS = 6
# Most records get their own request, and requests cost more CPU time than bytes. So values grow with the load.
BUSY_INTERVAL_MS, VALUE_BYTES_MIN, VALUE_BYTES_MAX = 50, 100, 100_000
# A producer has one batch of at most 1 MB in flight for each partition, so one alone is limited by the round trip.
BUSY_PRODUCERS = 3
QUIET_TOPIC, QUIET_PARTITIONS, QUIET_INTERVAL_MS = "profile-quiet", 40, 50
TOPICS = (BUSY_TOPIC, QUIET_TOPIC)
CACHED_S = 10  # A record of the busy topic stays in the page cache for so long, on average.
COMMITS_PER_S, COMMITTERS, SEEDERS = 100, 16, 32
READ_BYTES, READ_SHARE = 1 << 20, 0.08  # of the disk's bandwidth
REQUEST_TIMEOUT_S, BACKOFF_S = 5, 0.1
OFFSET_OUT_OF_RANGE = 1
COMMIT_VERSION = 9


class Connections:
    """One thread's connection to each node."""

    def __init__(self, nodes: Nodes) -> None:
        self.nodes = nodes
        self.open: dict[int, Any] = {}

    def ask(self, i: int, question: Callable[[Any], T], timeout_s: float = REQUEST_TIMEOUT_S) -> T | None:
        """Returns None after an error. The next call then connects again."""
        try:
            if i not in self.open:
                self.open[i] = self.nodes.nodes[i].connect(timeout=timeout_s)
            return question(self.open[i])
        except NO_ANSWER:
            if i in self.open:
                self.open.pop(i).close()
            return None

    def close(self) -> None:
        for connection in self.open.values():
            connection.close()


# Without these two caches, encoding and decoding the commits would take a tenth of a core from the nodes.
@lru_cache(maxsize=64)
def commit_after_group(offset: int) -> bytes:
    """Returns an OffsetCommit request without its first field, which is the group id."""
    body: bytes = group_wire.commit_body("", {(QUIET_TOPIC, p): offset for p in range(QUIET_PARTITIONS)})
    return body.removeprefix(Writer(flexible=True).string("").bytes())


@lru_cache(maxsize=64)
def is_committed(response: bytes) -> bool:
    return not any(group_wire.read_commit(Reader(response, flexible=True)).values())


class Groups:
    """Groups that each commit an offset for every quiet partition. One thread at a time works on a group."""

    def __init__(self, nodes: Nodes, offsets: float) -> None:
        self.nodes = nodes
        self.names = [f"profile-group-{number}" for number in range(math.ceil(offsets / QUIET_PARTITIONS))]
        self.acknowledged = dict.fromkeys(self.names, 0)  # the offset, which is also the number of commits
        self.coordinators: dict[str, int] = {}

    def ask(self, connections: Connections, group: str, question: Callable[[Any], T | None]) -> T | None:
        """Asks the coordinator. If the result is None, the next call looks for the coordinator again."""
        found = (connections.ask(i, partial(group_wire.find_coordinator, group=group)) for i in self.nodes.running())
        node = self.coordinators.pop(group, None) or next(filter(None, found), None)
        result = connections.ask(node, question) if node else None
        if node and result is not None:
            self.coordinators[group] = node
        else:
            time.sleep(BACKOFF_S)
        return result

    def commit(self, connections: Connections, group: str) -> bool:
        offset = self.acknowledged[group] + 1
        body = Writer(flexible=True).string(group).raw(commit_after_group(offset)).bytes()

        def send(connection: Any) -> bool | None:
            response = connection.call(group_wire.OFFSET_COMMIT, COMMIT_VERSION, body)
            return is_committed(bytes(response.data[response.pos:])) or None

        if not self.ask(connections, group, send):
            return False
        self.acknowledged[group] = offset
        return True

    def check(self, connections: Connections, group: str) -> bool:
        def read(connection: Any) -> list[int] | None:
            error, found = group_wire.fetch(connection, group)
            return None if error else [offset for _, offset in found.values()]

        offsets = self.ask(connections, group, read)
        if offsets is not None and (len(offsets) < QUIET_PARTITIONS or min(offsets) < self.acknowledged[group]):
            self.nodes.recorder.observe("committed-offset-regression", value=(
                f"Group {group} has {len(offsets)} offsets of {min(offsets, default=-1)} or more, after it committed "
                f"{self.acknowledged[group]} for {QUIET_PARTITIONS} partitions."))
        return offsets is not None

    def for_each(self, attempt: Callable[[Connections, str], bool]) -> bool:
        """Returns False if the attempts for one group kept failing for the run's patience."""
        def work(first: int) -> bool:
            connections = Connections(self.nodes)
            try:
                for group in self.names[first::SEEDERS]:
                    deadline = time.monotonic() + self.nodes.patience
                    while not attempt(connections, group):
                        if time.monotonic() > deadline:
                            return False
                return True
            finally:
                connections.close()

        with ThreadPoolExecutor(SEEDERS) as pool:
            return all(pool.map(work, range(SEEDERS)))

    def commit_steadily(self, first: int, stop: threading.Event) -> None:
        connections, due = Connections(self.nodes), time.monotonic()
        for group in itertools.cycle(self.names[first::COMMITTERS]):
            due = max(due + COMMITTERS / COMMITS_PER_S, time.monotonic() - 1)
            if stop.wait(due - time.monotonic()):
                break
            self.commit(connections, group)
        connections.close()

    def commit_count(self) -> int:
        return sum(self.acknowledged.values())


def read_old_records(nodes: Nodes, bytes_per_s: float, value_bytes: int, stop: threading.Event) -> None:
    """Reads the busy partitions more slowly than they grow, so it soon falls out of the cache."""
    connections = Connections(nodes)
    positions, leaders = [0] * BUSY_PARTITIONS, [nodes.ids[0]] * BUSY_PARTITIONS

    def read(partition: int, connection: Any) -> bool:
        (got,) = wire.fetch(connection, [(BUSY_TOPIC, [(partition, positions[partition])])], partition_bytes=READ_BYTES)
        if got.error == OFFSET_OUT_OF_RANGE:
            found = wire.list_offsets(connection, [(BUSY_TOPIC, [(partition, wire.EARLIEST)])])
            positions[partition] = max(0, found[BUSY_TOPIC, partition][2])
        elif not got.error:
            positions[partition] += len(got.records) // value_bytes
        return got.error in (0, OFFSET_OUT_OF_RANGE)

    for partition in itertools.cycle(range(BUSY_PARTITIONS)):
        if stop.wait(READ_BYTES / bytes_per_s):
            break
        if not connections.ask(leaders[partition], partial(read, partition)):
            leaders[partition] = leaders[partition] % len(nodes.ids) + 1
    connections.close()


def evict_old_segments(nodes: Nodes, stop: threading.Event) -> None:
    """The machine's page cache would hold the whole busy topic. What a node reads back is evicted again later."""
    due: dict[Path, float] = {}
    while not stop.wait(1):
        now = time.monotonic()
        with contextlib.suppress(FileNotFoundError):  # A node has deleted it meanwhile.
            due = {segment: due.get(segment, now + CACHED_S - SEGMENT_S / 2) for machine in nodes.machines.values()
                   for partition in machine.data.glob(f"{BUSY_TOPIC}-?")
                   for segment in sorted(partition.glob("*.log"))[:-1]}
            for segment in (segment for segment in due if due[segment] <= now):
                due[segment] = now + CACHED_S
                with segment.open("rb") as file:
                    os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)


class Background:
    def __init__(self, nodes: Nodes, profile: Profile) -> None:
        self.nodes, self.profile = nodes, profile
        self.groups = Groups(nodes, profile.offsets)
        value_bytes = round(profile.load_mb_per_s * 1000 * BUSY_INTERVAL_MS / (BUSY_PRODUCERS * BUSY_PARTITIONS))
        self.value_bytes = min(max(value_bytes, VALUE_BYTES_MIN), VALUE_BYTES_MAX)
        self.producers: list[Any] = []
        self.stop = threading.Event()
        self.threads: list[threading.Thread] = []

    def create_topics(self) -> None:
        """The busy partitions share their disks with the Raft log. The voters also hold more than their share of the
        quiet partitions, so that a rebalance has work to do."""
        def rotated(ids: list[int], count: int) -> list[list[int]]:
            return [[ids[(first + k) % len(ids)] for k in range(3)] for first in range(count)]

        nodes, skewed = self.nodes, QUIET_PARTITIONS // 4
        bytes_per_s = round(self.profile.load_mb_per_s * 1e6 / BUSY_PARTITIONS)
        nodes.create(BUSY_TOPIC, replicas=list(map(list, itertools.permutations(nodes.voters))), configs={
            "min.insync.replicas": "2", "segment.bytes": str(max(1 << 20, SEGMENT_S * bytes_per_s)),
            "retention.bytes": str(RETAINED_S * bytes_per_s), "file.delete.delay.ms": "0"})
        nodes.create(QUIET_TOPIC, configs={"min.insync.replicas": "2"},
                     replicas=rotated(nodes.ids, QUIET_PARTITIONS - skewed) + rotated(nodes.voters, skewed))

    def spawn(self, work: Callable[[], None]) -> None:
        self.threads.append(threading.Thread(target=work, daemon=True))
        self.threads[-1].start()

    def start(self, guarded: Callable[[Callable[[], None]], None]) -> None:
        profile = self.profile
        tools = Tools(str(self.nodes.scratch), str(profile.tools), clients=["raw"])
        interval_ms = BUSY_PRODUCERS * BUSY_PARTITIONS * self.value_bytes / (profile.load_mb_per_s * 1000)
        self.producers = [NotedLoad(tools, "raw", self.nodes, QUIET_TOPIC, QUIET_PARTITIONS, QUIET_INTERVAL_MS),
                          *(NotedLoad(tools, "raw", self.nodes, BUSY_TOPIC, BUSY_PARTITIONS, interval_ms,
                                      [f"value.bytes={self.value_bytes}"]) for _ in range(BUSY_PRODUCERS))]
        for producer in self.producers:
            producer.wait_ready(self.nodes.patience)
        for first in range(COMMITTERS):
            self.spawn(partial(guarded, partial(self.groups.commit_steadily, first, self.stop)))
        read_rate = min(READ_SHARE * profile.disk_mb_per_s, profile.load_mb_per_s / 4) * 1e6
        self.spawn(partial(guarded, partial(read_old_records, self.nodes, read_rate, self.value_bytes, self.stop)))
        self.spawn(partial(guarded, partial(evict_old_segments, self.nodes, self.stop)))

    def busy_bytes(self) -> int:
        """Returns the size of the values that the busy topic has acknowledged."""
        def end_offset(index: int, connection: Any) -> int:
            error, _, offset = wire.list_offsets(connection, [(BUSY_TOPIC, [(index, wire.LATEST)])])[BUSY_TOPIC, index]
            if error:
                raise wire.KafkaError(error, BUSY_TOPIC)
            return int(offset)

        return self.value_bytes * sum(int(self.nodes.ask(partial(end_offset, i))) for i in range(BUSY_PARTITIONS))

    def end(self) -> None:
        self.stop.set()
        for thread in self.threads:
            thread.join()
        for producer in self.producers:
            producer.end()
