"""One real site, and what a client can see of it."""

import functools
import json
import re
import shutil
import subprocess
from collections.abc import Callable
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any, TypeVar

from tests.support.harness import cluster_links
from tests.support.harness.cluster import Cluster
from tests.support.harness.wire import acls, groups, schema, share
from tests.support.harness.wire import kafka as wire
from tests.support.harness.wire.primitives import WireError

T = TypeVar("T")
Place = tuple[str, int]  # a topic and a partition

GROUPS = ("billing", "archive", "fraud")
QUEUE = "mailers"  # a share group
ALL_GROUPS = (*GROUPS, QUEUE)
COPIED_CONFIG = "retention.ms"
COMMAND_LIMIT_S = 180


@dataclass(frozen=True)
class Log:
    start: int
    end: int
    stable_end: int  # where the first open transaction begins
    fetch_start: int  # A fetch at the start offset gets the whole batch.
    records: dict[int, str]  # the values by offset, with aborted and undecided ones
    committed: dict[int, str]


@dataclass
class Topic:
    id: bytes
    logs: list[Log]

    def values(self) -> set[str]:
        return {value for log in self.logs for value in log.records.values()}

    def committed(self) -> set[str]:
        return {value for log in self.logs for value in log.committed.values()}


@dataclass
class View:
    """The fields are read in this order. So the logs are at least as new as what the others say about them."""

    link: dict[str, Any] = field(default_factory=dict)  # from `link describe`; empty if the site has no link
    offsets: dict[str, dict[Place, int]] = field(default_factory=dict)
    principals: set[str] = field(default_factory=set)  # of all ACLs
    topics: dict[str, Topic] = field(default_factory=dict)

    @property
    def mirrors(self) -> dict[str, Any]:
        """The link's topics, also the promoted ones."""
        return {row["name"]: row for row in self.link.get("topics", ()) if row["name"] in self.topics}

    def state(self, topic: str) -> str:
        if topic not in self.topics:
            return "absent"
        return str(self.mirrors[topic]["state"]) if topic in self.mirrors else "local"

    def in_state(self, *states: str) -> list[str]:
        return sorted(name for name in self.topics if self.state(name) in states)

    @property
    def writable(self) -> list[str]:
        return self.in_state("local", "promoted")

    def committed(self, topic: str) -> set[str]:
        return self.topics[topic].committed() if topic in self.topics else set()

    def selects(self, kind: str, name: str) -> bool:
        """Whether the link's patterns take this topic or group."""
        pattern, excluded = (self.link.get(key) or "" for key in (f"{kind}_pattern", f"exclude_{kind}_pattern"))
        return bool(re.fullmatch(pattern, name)) and not re.fullmatch(excluded, name)


@functools.lru_cache(maxsize=64)
def decode_log(start: int, end: int, data: bytes) -> Log:
    batches = wire.split_batches(data)
    records: dict[int, str] = {}
    open_since: dict[int, int] = {}
    for batch in batches:
        if batch.attributes & cluster_links.CONTROL:
            open_since.pop(batch.producer_id, None)
            continue
        if batch.attributes & cluster_links.TRANSACTIONAL:
            open_since.setdefault(batch.producer_id, batch.base_offset)
        records |= {at: value.decode() for at, _, _, value, _ in wire.decode_records(batch) if at >= start}
    committed = {r.offset: records[r.offset] for r in cluster_links.committed_records(batches) if r.offset >= start}
    stable_end = max(start, min(open_since.values(), default=end))
    return Log(start, end, stable_end, batches[0].base_offset if batches else start, records, committed)


def raise_error(code: int, what: str) -> None:
    if code:
        raise wire.KafkaError(code, what)


def read_logs(conn: Any, places: list[Place]) -> dict[Place, Log]:
    logs = {}
    for place in places:
        topic, partition = place
        (answer,) = wire.fetch(conn, [(topic, [(partition, 0)])])
        if answer.error:
            start = wire.list_offsets(conn, [(topic, [(partition, wire.EARLIEST)])])[place][2]
            (answer,) = wire.fetch(conn, [(topic, [(partition, start)])])
        raise_error(answer.error, topic)
        data = more = bytes(answer.records)
        while more and (at := wire.split_batches(more)[-1].last_offset + 1) < answer.high_watermark:
            (answer,) = wire.fetch(conn, [(topic, [(partition, at)])])
            raise_error(answer.error, topic)
            data += (more := bytes(answer.records))
        logs[place] = decode_log(answer.log_start_offset, answer.high_watermark, data)
    return logs


@functools.cache
def offers(binary: str, command: str, word: str) -> bool:
    """Whether the command's help has this option or subcommand. An older release lacks some."""
    done = subprocess.run([binary, *command.split(), "--help"], capture_output=True, text=True, check=True)
    return word in done.stdout


def queue_properties(nodes: int) -> dict[str, int]:
    return {**share.ONE_NODE, "share.coordinator.state.topic.replication.factor": nodes,
            "group.share.assignment.interval.ms": 0}


class Site:
    other: "Site"

    def __init__(self, name: str, binary: str, nodes: int, round_ms: int) -> None:
        self.name, self.binary = name, binary
        self.has_queues = offers(binary, "group", "clear-dropped")  # That release is the first whose links copy them.
        self.cluster = Cluster(nodes, {
            "link.sync.interval.ms": round_ms, "auto.create.topics.enable": "true", "default.replication.factor": nodes,
            "authorizer.class.name": acls.AUTHORIZER, "super.users": "User:ANONYMOUS",
            **(queue_properties(nodes) if self.has_queues else {})}, fluxmq=binary, workers=1)
        self.folder = Path(self.cluster.nodes[1].dir)
        self.view = View()  # While the site is down, this is the last one.

    @property
    def link(self) -> str:
        return f"from-{self.other.name.lower()}"

    @property
    def is_up(self) -> bool:
        return bool(self.cluster.running())

    def start(self) -> None:
        self.cluster.start([i for i in self.cluster.nodes if i not in self.cluster.running()])
        self.cluster.wait_in_sync()

    def stop(self, kill: bool) -> None:
        for i in self.cluster.running():
            (self.cluster.kill if kill else self.cluster.stop)(i)

    def has_stored_starts(self) -> bool:
        """Whether all checkpoints have the log start offsets that the mirrors had in the last view."""
        starts = {(name, str(p)): log.start for name in self.view.mirrors
                  for p, log in enumerate(self.view.topics[name].logs) if log.start}
        for node in self.cluster.nodes.values():
            file = Path(node.log_dirs[0], "log-start-offset-checkpoint")
            rows = [line.split() for line in file.read_text().splitlines()[2:]] if file.exists() else []
            stored = {(name, p): int(start) for name, p, start in rows}
            for (name, p), start in starts.items():
                first = min((int(segment.stem) for segment in file.parent.glob(f"{name}-{p}/*.log")), default=start)
                if max(first, stored.get((name, p), 0)) < start:
                    return False
        return True

    def copy_folders(self, source: str, target: str) -> None:
        for node in self.cluster.nodes.values():
            shutil.rmtree(Path(node.dir, target), ignore_errors=True)
            subprocess.run(["cp", "-a", "--sparse=always", source, target], cwd=node.dir, check=True)

    def command(self, *words: str) -> list[str]:
        return [self.binary, *words, "--bootstrap", self.cluster.bootstrap]

    def ask(self, question: Callable[[Any], T]) -> T:
        """Tries one node after the other while the question raises an error of the protocol."""
        answer: T = self.cluster.ask(question)
        return answer

    def describe(self) -> dict[str, Any]:
        done = subprocess.run(self.command("link", "describe", self.link, "--json"), capture_output=True, text=True,
                              timeout=COMMAND_LIMIT_S, check=False)
        if done.returncode not in (0, 1):
            raise AssertionError(f"link describe exited with {done.returncode}: {done.stderr}")
        return dict(json.loads(done.stdout)) if done.returncode == 0 else {}

    def config(self, topic: str) -> list[str]:
        request = {"Resources": [{"ResourceType": wire.TOPIC_RESOURCE, "ResourceName": topic,
                                  "ConfigurationKeys": [COPIED_CONFIG]}]}
        (result,) = self.ask(lambda conn: schema.call(conn, "DescribeConfigs", 4, request))["Results"]
        return [config["Value"] for config in result["Configs"]]

    def look(self, has_link: bool, describe: bool = True) -> View:
        """Without `describe`, it keeps the last description unless the set of topics has changed."""
        ids = self.ask(self._topic_ids) if describe else {name: t.id for name, t in self.view.topics.items()}
        link = {} if not has_link else self.describe() if describe else self.view.link
        view = self.ask(lambda conn: View(link, {group: self._offsets(conn, group) for group in ALL_GROUPS},
                                          self._principals(conn), self._topics(conn)))
        # A mirror that appeared after the description would pass for a local topic.
        return view if ids == {name: t.id for name, t in view.topics.items()} else self.look(has_link)

    def _topic_ids(self, conn: Any) -> dict[str, bytes]:
        return {t.name: t.topic_id for t in self._metadata(conn)}

    def _metadata(self, conn: Any) -> list[Any]:
        topics = wire.metadata(conn).topics
        if len(self.cluster.nodes) > 1 and any(
                sorted(self.cluster.metadata(by=i).topics) != sorted(topics) for i in self.cluster.nodes):
            raise WireError("the nodes have different metadata")
        return [t for t in topics if not t.name.startswith("_")]

    def _offsets(self, conn: Any, group: str) -> dict[Place, int]:
        if group == QUEUE:
            return cluster_links.share_starts(self.cluster, group) if self.has_queues else {}
        if len(self.cluster.nodes) > 1:
            return cluster_links.group_offsets(self.cluster, group)
        error, found = groups.fetch(conn, group, stable=True)
        raise_error(error or max((code for code, _ in found.values()), default=0), group)
        return {place: at for place, (_, at) in found.items()}

    @staticmethod
    def _principals(conn: Any) -> set[str]:
        response = schema.call(conn, "DescribeAcls", 3, acls.EVERY_ACL.filter())
        raise_error(response["ErrorCode"], "DescribeAcls")
        return {acl["Principal"].removeprefix("User:") for found in response["Resources"] for acl in found["Acls"]}

    def _topics(self, conn: Any) -> dict[str, Topic]:
        topics = self._metadata(conn)
        leaders = {(t.name, p.index): p.leader for t in topics for p in t.partitions}
        if any(t.error for t in topics) or -1 in leaders.values():
            raise WireError(f"a partition has no leader: {leaders}")
        logs: dict[Place, Log] = {}
        for node in set(leaders.values()):
            places = [place for place, leader in leaders.items() if leader == node]
            with self.cluster.nodes[node].connect() as to_leader:
                if len(self.cluster.nodes) > 1:  # A new leader refuses this while its high watermark is stale.
                    for topic, p in places:
                        raise_error(wire.list_offsets(to_leader, [(topic, [(p, wire.LATEST)])])[topic, p][0], topic)
                logs |= read_logs(to_leader, places)
        return {t.name: Topic(t.topic_id, [logs[t.name, p] for p in range(len(t.partitions))]) for t in topics}
