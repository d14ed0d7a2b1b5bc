"""The servers that a line compares, and the account of what each has acknowledged."""

import glob
import time
from collections.abc import Iterable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

from bench.runner import machine
from bench.runner.clients import Clients, Failed, Report
from bench.runner.counts import Reading
from tests.support.harness.wire import kafka as wire
from tests.support.harness.broker import Broker
from tests.support.harness.cluster import Cluster
from tests.support.harness.wait import patiently

TOPIC_PARTITIONS = 500  # of each topic that create_many() makes

Settings = Mapping[str, object]


class FloorBroker(Broker):
    ports: list[int]  # of all nodes

    def _command(self) -> list[str]:
        key_store = self.properties.get("ssl.keystore.location", "-")
        return list(map(str, [self.binary, self.ports.index(self.port) + 1, self.log_dirs[0], key_store, *self.ports]))


class FloorCluster(Cluster):
    """Its nodes share no metadata, so each is told of each topic."""

    def __init__(self, nodes: int, program: Path, **options: Any) -> None:
        self.ports: list[int] = []
        super().__init__(nodes, fluxmq=program, **options)

    def _add(self, i: int) -> Broker:
        self.nodes[i] = broker = FloorBroker(**self._options)
        self.ports.append(broker.port)
        broker.ports = self.ports
        return broker

    def create(self, name: str, partitions: int = 1, replication_factor: int = 3, configs: Settings | None = None,
               replicas: Sequence[Sequence[int]] = ()) -> None:
        topic = wire.Topic(name, partitions, configs, replication_factor, replicas)
        for i in self.nodes:
            self.ask(lambda conn: wire.create_topics(conn, [topic]), [i])


@dataclass(frozen=True)
class Total:
    """A set of records. bench/load/digest.h defines the digest."""

    records: int = 0
    digest: int = 0

    def plus(self, reports: Iterable[Report]) -> "Total":
        total = self
        for report in reports:
            total = Total(total.records + report["records"], (total.digest + report["digest"]) % 2**64)
        return total


@dataclass
class Topic:
    name: str
    partitions: int = 1
    size: int = 0
    acknowledged: Total = field(default_factory=Total)
    read_back: Total = field(default_factory=Total)

    def add(self, report: Report) -> Report:
        self.size += report.get("bytes", 0)
        self.acknowledged = self.acknowledged.plus([report])
        return report


@dataclass
class Cost:
    """What a server used while a load ran. `cpu_s` does not include `compiler_s`."""

    cpu_s: float = 0
    compiler_s: float = 0
    device_written: int = 0
    device_read: int = 0
    is_of_jvm: bool = False
    counts: dict[str, float] = field(default_factory=dict)  # of Reading.since(), if the server is counted

    def warmth(self) -> dict[str, float]:
        """Kafka's figures are published only together with this one."""
        return {"compiler_share": self.compiler_s / (self.cpu_s + self.compiler_s)} if self.is_of_jvm else {}


class Server:
    """One node or one cluster: fluxmq, Apache Kafka or the floor."""

    def __init__(self, name: str, cluster: Cluster, clients: Clients) -> None:
        self.name, self.cluster, self.clients = name, cluster, clients
        self.first: Broker = cluster.nodes[1]
        self.topics_made = self.records_checked = 0
        self.has_many_partitions = False
        self.is_counted = False  # Its costs include requests and sleeps.
        self.warmed_by: set[str] = set()  # the loads for which its JVM needs no further warm-up

    @property
    def is_kafka(self) -> bool:
        return self.first.jars is not None

    @property
    def is_floor(self) -> bool:
        return isinstance(self.first, FloorBroker)

    @property
    def pids(self) -> list[int]:
        return [process.pid for node in self.cluster.nodes.values() if (process := node.process)]

    def cpu_s(self) -> float:
        return sum(machine.cpu_s(pid) for pid in self.pids)

    def compiler_s(self) -> float:
        return sum(machine.compiler_cpu_s(pid) for pid in self.pids) if self.is_kafka else 0

    def rss_mb(self) -> float:
        return sum(machine.rss_mb(pid) for pid in self.pids)

    def wait_until_calm(self, limit_s: float, step_s: float = 0.05) -> None:
        """Waits until the server uses less than a tenth of a core, or for `limit_s`."""
        deadline = time.monotonic() + limit_s
        while time.monotonic() < deadline:
            before = self.cpu_s()
            time.sleep(step_s)
            if self.cpu_s() - before < step_s / 10:
                return

    def check_running(self) -> None:
        """Clients survive the death of a node, but the figures would then be those of a smaller cluster."""
        for i, node in self.cluster.nodes.items():
            if node.process and (code := node.process.poll()) is not None:
                raise Failed(f"node {i} of {self.name} ended with {code} during the load")

    def _reading(self) -> Reading:
        return Reading.of([node for node in self.cluster.nodes.values() if node.process], self.is_floor)

    @contextmanager
    def cost(self) -> Iterator[Cost]:
        """The cost is known after the block. It includes work that the server does just after the load."""
        cost = Cost(is_of_jvm=self.is_kafka)
        before = self._reading() if self.is_counted else None  # The CPU time leaves out both readings.
        compiler, written, read = self.compiler_s(), machine.device_written(), machine.device_read()
        cpu = self.cpu_s()
        yield cost
        self.check_running()
        self.wait_until_calm(0.3)
        cpu = self.cpu_s() - cpu
        cost.compiler_s = max(0, self.compiler_s() - compiler)
        cost.cpu_s = cpu - cost.compiler_s
        cost.device_written, cost.device_read = machine.device_written() - written, machine.device_read() - read
        if before:
            cost.counts = self._reading().since(before)

    def produce(self, topic: Topic, seconds: float, **settings: int | str) -> Report:
        return topic.add(self.clients.produce(self.first.port, topic.name, seconds, **settings))

    def rdkafka(self, mode: str, topic: Topic, *settings: str) -> Report:
        """Runs bench/load/rdkafka_load.c. The consumer reads the whole topic, and checks it."""
        words = [mode, self.cluster.bootstrap, topic.name, f"partitions={topic.partitions}", *settings]
        if mode == "produce":
            return topic.add(self.clients.run("rdkafka_load", *words))
        report = self.clients.run("rdkafka_load", *words, f"records={topic.acknowledged.records}")
        self.check(topic, report)
        return report

    def read(self, topic: Topic) -> Report:
        """Reads the topic from its leaders, and checks it. Returns the report of node 1."""
        reports = [self.clients.fetch(node.port, [topic.name]) for node in self.cluster.nodes.values()]
        self.check(topic, *reports)
        return reports[0]

    def check(self, topic: Topic, *reports: Report) -> None:
        """The reports are of consumers that together have read the whole topic."""
        found, wanted = Total().plus(reports), topic.acknowledged
        if found != wanted:
            raise Failed(
                f"{self.name} acknowledged {wanted.records} records with digest {wanted.digest:x} in {topic.name}, "
                f"but {found.records} with digest {found.digest:x} were read back"
            )
        self.records_checked += found.records - topic.read_back.records
        topic.read_back = found

    @contextmanager
    def topic(self, partitions: int = 1, configs: Settings | None = None, balanced: bool = False) -> Iterator[Topic]:
        """A topic of create(). After the block it is read back, checked and deleted."""
        topic = self.create(partitions, configs, balanced)
        yield topic
        if topic.read_back != topic.acknowledged:
            self.read(topic)
        for ids in [[i] for i in self.cluster.nodes] if self.is_floor else [None]:
            self.cluster.ask(lambda conn: wire.delete_topics(conn, [topic.name]), ids)

        def is_gone() -> bool:
            """the removal of a deleted topic's files"""
            return not any(glob.glob(f"{node.log_dirs[0]}/{topic.name}-*") for node in self.cluster.nodes.values())

        if topic.size > 100e6:  # Freeing its pages would disturb the next turn.
            patiently(is_gone, 60)

    def create(self, partitions: int = 1, configs: Settings | None = None, balanced: bool = False) -> Topic:
        """A new topic with a replica on every node. Unless it is balanced, node 1 leads all of its partitions."""
        self.topics_made += 1
        topic, ids = Topic(f"bench{self.topics_made}", partitions), list(self.cluster.nodes)
        shifts = [p % len(ids) if balanced else 0 for p in range(partitions)]
        self.cluster.create(topic.name, replicas=[ids[shift:] + ids[:shift] for shift in shifts], configs=configs)
        for shift in set(shifts):
            self._wait_until_served(ids[shift], topic, [p for p in range(partitions) if shifts[p] == shift])
        return topic

    def _wait_until_served(self, leader: int, topic: Topic, partitions: list[int]) -> None:
        """Kafka names a partition's leader before that node serves it."""
        wanted = [(topic.name, [(p, 0) for p in partitions])]
        with self.cluster.nodes[leader].connect() as conn:
            patiently(lambda: not any(p.error for p in wire.fetch(conn, wanted)), what="a Fetch of the new topic")

    def create_many(self, partitions: int) -> list[Topic]:
        """Creates that many partitions with a replica on every node."""
        firsts = range(0, partitions, TOPIC_PARTITIONS)
        topics = [Topic(f"many{i}", min(TOPIC_PARTITIONS, partitions - first)) for i, first in enumerate(firsts)]
        self.has_many_partitions = bool(topics)
        for topic in topics:
            self.cluster.create(topic.name, topic.partitions, len(self.cluster.nodes))
        return topics

    def files(self, topic: Topic) -> list[str]:
        if self.is_floor:
            return machine.unnamed_files(self.pids[0])
        return glob.glob(f"{self.first.log_dirs[0]}/{topic.name}-*/*.log")
