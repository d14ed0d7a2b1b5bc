"""Two clusters with a cluster link between them.

    with two_clusters(binary) as (source, target):
        source.create("orders", partitions=3, replication_factor=1)
        link = Link(target, source).create("--topics", "orders", "--groups", ".*")
        link.wait_caught_up(["orders"])
        assert not link.differences("orders")
        link.json("promote", "--yes")

The source may be any Cluster with a plaintext listener, also one of Apache Kafka.
"""

import contextlib
import json
import subprocess
from collections.abc import Iterator, Mapping, Sequence
from typing import Any, NamedTuple

from tests.support.harness.broker import NotReady
from tests.support.harness.cluster import Cluster
from tests.support.harness.wait import eventually
from tests.support.harness.wire import groups, schema, share
from tests.support.harness.wire import kafka as wire

PATIENCE = 120
QUICK_ROUNDS = {"link.sync.interval.ms": 200}
TRANSACTIONAL, CONTROL = 0x10, 0x20  # attributes of a batch
COMMIT_KEY = b"\0\0\0\1"


@contextlib.contextmanager
def two_clusters(binary: str, source_nodes: int = 1, target_nodes: int = 1,
                 source_properties: Mapping[str, Any] | None = None,
                 target_properties: Mapping[str, Any] | None = None,
                 kafka: str | None = None) -> Iterator[tuple[Cluster, Cluster]]:
    """Starts a source and a target. `kafka` is the directory of the jars for a source of Apache Kafka."""
    options, quick = ({"kafka": kafka}, {}) if kafka else ({"fluxmq": binary}, QUICK_ROUNDS)
    with (Cluster(source_nodes, {**quick, **(source_properties or {})}, **options) as source,
          Cluster(target_nodes, {**QUICK_ROUNDS, **(target_properties or {})}, fluxmq=binary) as target):
        target.launch()
        source.start()
        for node in target.nodes.values():
            node.wait_ready(target.patience)
        target.wait_members()
        yield source, target


def _ask_leader(cluster: Cluster, topic: str, partition: int, question: Any) -> Any:
    """Returns question(connection) of the partition's leader, and follows a change of the leader."""
    def attempt() -> list[Any]:
        info = cluster.partitions([topic]).get((topic, partition))
        if info is None or info.leader not in cluster.running():
            return []
        try:
            with cluster.nodes[info.leader].connect(timeout=PATIENCE) as conn:
                return [question(conn)]
        except (OSError, wire.WireError, wire.KafkaError):
            return []

    if not (result := eventually(attempt, cluster.patience, 0.1)):
        raise NotReady(f"no leader of {topic}-{partition} responds")
    return result[0]


def offset(cluster: Cluster, topic: str, partition: int = 0, which: int = wire.LATEST,
           read_committed: bool = False) -> int:
    """The high watermark, the last stable offset with `read_committed`, or the log start offset with wire.EARLIEST."""
    def question(conn: Any) -> int:
        error, _, found = wire.list_offsets(conn, [(topic, [(partition, which)])],
                                            read_committed=read_committed)[topic, partition]
        if error:
            raise wire.KafkaError(error, topic)
        return int(found)
    return int(_ask_leader(cluster, topic, partition, question))


def end_offsets(cluster: Cluster, topic: str) -> list[int]:
    """The high watermark of each partition. It is empty if the topic does not exist."""
    return [offset(cluster, topic, p) for _, p in sorted(cluster.partitions([topic]))]


def produce(cluster: Cluster, topic: str, values: Sequence[bytes], partition: int = 0) -> int:
    """Writes the values as one batch with acks=all, and returns its base offset."""
    batch = wire.encode_batch([(None, value, ()) for value in values])
    return int(_ask_leader(cluster, topic, partition,
                           lambda conn: wire.produce(conn, topic, partition, batch).base_offset))


def batches(cluster: Cluster, topic: str, partition: int = 0, start: int | None = None) -> list[wire.Batch]:
    """All batches up to the high watermark, with markers and aborted ones."""
    def question(conn: Any) -> list[wire.Batch]:
        # The log start offset can move, so each attempt asks for it again.
        first = offset(cluster, topic, partition, wire.EARLIEST) if start is None else start
        found: list[wire.Batch] = []
        while True:
            (answer,) = wire.fetch(conn, [(topic, [(partition, found[-1].last_offset + 1 if found else first)])])
            if answer.error:
                raise wire.KafkaError(answer.error, topic)
            if not (more := wire.split_batches(answer.records)):
                return found
            found += more

    return list(_ask_leader(cluster, topic, partition, question))


class Record(NamedTuple):
    offset: int
    key: bytes | None
    value: bytes | None
    decided_at: int  # the offset of its transaction's marker, or else its own


def committed_records(log: Sequence[wire.Batch]) -> list[Record]:
    """The records that are outside a transaction or have a commit marker. It goes by the markers, not by an index."""
    found: list[Record] = []
    undecided: dict[int, list[Record]] = {}  # by producer id
    for batch in log:
        records = [Record(at, key, value, at) for at, _, key, value, _ in wire.decode_records(batch)]
        if batch.attributes & CONTROL:
            ended = undecided.pop(batch.producer_id, [])
            if records and records[0].key == COMMIT_KEY:
                found += [record._replace(decided_at=batch.base_offset) for record in ended]
        elif batch.attributes & TRANSACTIONAL:
            undecided.setdefault(batch.producer_id, []).extend(records)
        else:
            found += records
    return sorted(found)


def open_transactions(cluster: Cluster, topics: Sequence[str]) -> list[str]:
    """Names the partitions whose last stable offset is below their high watermark."""
    return [f"{topic}-{p}" for topic, p in sorted(cluster.partitions(list(topics)))
            if offset(cluster, topic, p, read_committed=True) < offset(cluster, topic, p)]


def group_offsets(cluster: Cluster, group: str) -> dict[tuple[str, int], int]:
    """It waits until no transaction has offsets pending for the group."""
    def question(conn: Any) -> dict[tuple[str, int], int]:
        error, found = groups.fetch(conn, group, stable=True)
        if error := error or max((code for code, _ in found.values()), default=0):
            raise wire.KafkaError(error, group)
        return {place: at for place, (_, at) in found.items()}
    return dict(cluster.ask(question))


def share_starts(cluster: Cluster, group: str) -> dict[tuple[str, int], int]:
    """The start offsets of a share group."""
    def question(conn: Any) -> dict[tuple[str, int], int]:
        request = {"Groups": [{"GroupId": group, "Topics": None}], **share.WITH_PROGRESS}
        (found,) = schema.call(conn, "DescribeShareGroupOffsets", 1, request)["Groups"]
        rows = {(t["TopicName"], p["PartitionIndex"]): p for t in found["Topics"] for p in t["Partitions"]}
        if error := found["ErrorCode"] or max((p["ErrorCode"] for p in rows.values()), default=0):
            raise wire.KafkaError(error, group)
        return {place: p["StartOffset"] for place, p in rows.items()}
    return dict(cluster.ask(question))


def _without_epoch(batch: wire.Batch) -> bytes:
    return bytes(batch.data[:12]) + bytes(batch.data[16:])


class Link:
    """Runs `fluxmq link` for one link of `target`. `options` go to every command, such as --command-config."""

    def __init__(self, target: Cluster, source: Cluster, name: str = "old", options: Sequence[str] = ()) -> None:
        self.target, self.source, self.name, self.options = target, source, name, list(options)

    def command(self, action: str, *words: str) -> list[str]:
        timeout = [] if "--timeout" in words else ["--timeout", f"{PATIENCE}s"]
        return [self.target.nodes[1].binary, "link", action, self.name, *words,
                "--bootstrap", self.target.bootstrap, *timeout, *self.options]

    def run(self, action: str, *words: str) -> "subprocess.CompletedProcess[str]":
        """Does not check the exit code."""
        return subprocess.run(self.command(action, *words), stdin=subprocess.DEVNULL, capture_output=True, text=True,
                              timeout=3 * PATIENCE, check=False)

    def json(self, action: str, *words: str) -> Any:
        """The result of a command that must succeed."""
        done = self.run(action, *words, "--json")
        if done.returncode != 0:
            raise AssertionError(f"link {action} {words} exited with {done.returncode}: {done.stderr}")
        return json.loads(done.stdout)

    def create(self, *words: str) -> "Link":
        """Without such flags, it takes the source's addresses and all topics. It does not wait for a round."""
        source = [] if {"--source", "--source-config"} & set(words) else ["--source", self.source.bootstrap]
        self.json("create", *words, *source, *([] if "--topics" in words else ["--topics", ".*"]), "--no-wait")
        return self

    def describe(self) -> Any:
        return self.json("describe")

    def topics(self) -> dict[str, Any]:
        """The description of each mirror, by name."""
        return {topic["name"]: topic for topic in self.describe()["topics"]}

    def wait(self, condition: Any, what: str, timeout: float = PATIENCE) -> Any:
        """Returns the first description for which condition(description) holds."""
        last = []

        def holds() -> bool:
            last[:] = [self.describe()]
            return bool(condition(last[0]))

        if not eventually(holds, timeout, 0.1):
            raise NotReady(f"not within {timeout:.0f} s: {what}; the link is {json.dumps(last[0])[:4000]}")
        return last[0]

    def wait_state(self, topic: str, state: str, timeout: float = PATIENCE) -> Any:
        """Returns the mirror's description."""
        def find(link: Any) -> Any:
            return next((t for t in link["topics"] if (t["name"], t["state"]) == (topic, state)), None)
        return find(self.wait(find, f"{topic} is {state}", timeout))

    def wait_caught_up(self, topics: Sequence[str], timeout: float = PATIENCE) -> None:
        """Waits until the mirrors have reached the high watermarks that the source has now."""
        goals = {topic: end_offsets(self.source, topic) for topic in topics}

        def has_arrived(link: Any) -> bool:
            ends = {t["name"]: [p["high_watermark"] for p in t["partitions"]] for t in link["topics"]}
            return all(topic in ends and len(ends[topic]) >= len(goal) and
                       all(end is not None and end >= wanted for end, wanted in zip(ends[topic], goal, strict=False))
                       for topic, goal in goals.items())

        self.wait(has_arrived, f"the mirrors reach {goals}", timeout)

    def differences(self, topic: str) -> list[str]:
        """Compares all batches of both sides, apart from their leader epochs (Y1). Equal logs give no line."""
        ours, theirs = (sorted(p for _, p in c.partitions([topic])) for c in (self.target, self.source))
        if ours != theirs or not ours:
            return [f"{topic} has {len(theirs)} partitions at the source, and {len(ours)} in the mirror"]
        found = []
        for p in ours:
            source, mirror = ({b.base_offset: _without_epoch(b) for b in batches(c, topic, p)}
                              for c in (self.source, self.target))
            if wrong := sorted(at for at in source.keys() | mirror.keys() if source.get(at) != mirror.get(at)):
                found.append(f"{topic}-{p}: {len(wrong)} batches differ or are missing, from offset {wrong[0]} on")
        return found
