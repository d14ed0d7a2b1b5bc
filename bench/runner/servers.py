"""The servers that a line compares, and the account of what each has acknowledged."""

import glob
import time
from collections.abc import Iterable, Iterator, Mapping
from contextlib import contextmanager
from dataclasses import dataclass, field

from bench.runner import machine
from bench.runner.clients import Clients, Failed, Report
from tests.support.harness.wire import kafka as wire
from tests.support.harness.broker import Broker
from tests.support.harness.cluster import Cluster
from tests.support.harness.wait import patiently

TOPIC_PARTITIONS = 500  # of each topic that create_many() makes


class FloorBroker(Broker):
    def _command(self) -> list[str]:
        return [str(self.binary), str(self.port), self.log_dirs[0]]


class FloorCluster(Cluster):
    def _add(self, i: int) -> Broker:
        self.nodes[i] = broker = FloorBroker(**self._options)
        return broker

    def wait_members(self, timeout: float | None = None) -> None:
        """The floor has one node."""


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


class Server:
    """One node or one cluster: fluxmq, Apache Kafka or the floor. Node 1 leads the topics of topic()."""

    def __init__(self, name: str, cluster: Cluster, clients: Clients) -> None:
        self.name, self.cluster, self.clients = name, cluster, clients
        self.first: Broker = cluster.nodes[1]
        self.topics_made = self.records_checked = 0
        self.has_many_partitions = False

    @property
    def is_kafka(self) -> bool:
        return self.first.jars is not None

    @property
    def pids(self) -> list[int]:
        return [node.pid for node in self.cluster.nodes.values() if node.pid]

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

    @contextmanager
    def cost(self) -> Iterator[Cost]:
        """The cost is known after the block. It includes work that the server does just after the load."""
        cost = Cost()
        compiler, written, read = self.compiler_s(), machine.device_written(), machine.device_read()
        cpu = self.cpu_s()
        yield cost
        self.wait_until_calm(0.3)
        cpu = self.cpu_s() - cpu
        cost.compiler_s = max(0, self.compiler_s() - compiler)
        cost.cpu_s = cpu - cost.compiler_s
        cost.device_written, cost.device_read = machine.device_written() - written, machine.device_read() - read

    def produce(self, topic: Topic, seconds: float, **settings: int) -> Report:
        return topic.add(self.clients.produce(self.first.port, topic.name, seconds, **settings))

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
    def topic(self, partitions: int = 1, configs: Mapping[str, int] | None = None) -> Iterator[Topic]:
        """A new topic with a replica on every node. After the block it is read back, checked and deleted."""
        self.topics_made += 1
        topic = Topic(f"bench{self.topics_made}")
        self.cluster.create(topic.name, replicas=[list(self.cluster.nodes)] * partitions, configs=configs)
        self._wait_until_served(topic, partitions)
        yield topic
        if topic.read_back != topic.acknowledged:
            self.read(topic)
        self.cluster.ask(lambda conn: wire.delete_topics(conn, [topic.name]))

        def is_gone() -> bool:
            """the removal of a deleted topic's files"""
            return not any(glob.glob(f"{node.log_dirs[0]}/{topic.name}-*") for node in self.cluster.nodes.values())

        if topic.size > 100e6:  # Freeing its pages would disturb the next turn.
            patiently(is_gone, 60)

    def _wait_until_served(self, topic: Topic, partitions: int) -> None:
        """Kafka names a partition's leader before that node serves it."""
        with self.first.connect() as conn:

            def is_served() -> bool:
                """a Fetch of the new topic without an error"""
                return not any(p.error for p in wire.fetch(conn, [(topic.name, [(p, 0) for p in range(partitions)])]))

            patiently(is_served, 60)

    def create_many(self, partitions: int) -> list[str]:
        """Creates that many partitions with a replica on every node. Returns the names of their topics."""
        names = [f"many{i}" for i in range(partitions // TOPIC_PARTITIONS)]
        self.has_many_partitions = bool(names)
        for name in names:
            self.cluster.create(name, TOPIC_PARTITIONS, len(self.cluster.nodes))
        return names

    def files(self, topic: Topic) -> list[str]:
        if isinstance(self.first, FloorBroker):
            return machine.unnamed_files(self.pids[0])
        return glob.glob(f"{self.first.log_dirs[0]}/{topic.name}-*/*.log")
