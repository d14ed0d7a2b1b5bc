"""One run of the suite: its options, the servers that are running, and the order of the rounds."""

import shutil
import time
from argparse import Namespace
from collections.abc import Callable, Mapping
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from dataclasses import dataclass, field
from functools import cached_property, partial
from pathlib import Path
from typing import Any

from bench.runner import counts, machine
from bench.runner.clients import Client, Clients, Report, started
from bench.runner.figures import BASELINE, FLOOR, FLUXMQ, KAFKA, Cases, Figures, case_name
from bench.runner.servers import Cost, FloorCluster, Server, Settings
from tests.support.harness.certificates import Authority
from tests.support.harness.cluster import UNSYNCED_NODE, Cluster

Turns = Mapping[str, Callable[[float], Figures]]  # for each case, a function that gets the length of a turn

# With these, the files of a deleted topic and those past retention go at once, so logs stay bounded.
NO_DELAY = {"log.segment.delete.delay.ms": 100, "log.deleted.retention.ms": 0}
PROMPT_DELETION = NO_DELAY | {"log.retention.check.interval.ms": 1000}


class Session:
    def __init__(self, options: Namespace, work: Path) -> None:
        self.options = options  # those of the current line
        self.clients = Clients(options.tools, work, options.kafka)
        self.servers: list[Server] = []
        self.shared: list[Server] = []
        self.jvm: Client | None = None
        self.jvm_stack = ExitStack()
        self.left_to_remove: list[Server] = []  # Removing many directories is slow, so the results come first.
        self.per_second: list[int] = []  # records in each second, if the current line counts them

    def add(self, kind: str, nodes: int = 1, name: str = "", properties: Settings | None = None, *,
            default_syncs: bool = False, **more: Any) -> Server:
        """A server that has not started yet, and ends with the line. It has its default number of threads.

        Without `default_syncs`, fluxmq opts out of synced writes, so that it does the same work as Kafka."""
        o, settings = self.options, dict(PROMPT_DELETION if properties is None else properties)
        if o.copies and kind != KAFKA:
            more["environment"] = more.get("environment", {}) | counts.copies_environment(o.tools, self.clients.work)
        if kind == FLOOR:
            cluster: Cluster = FloorCluster(nodes, o.tools / "floor", **more)
        elif kind == KAFKA:
            settings |= {
                "log.initial.task.delay.ms": 100,
                "offsets.topic.replication.factor": nodes,
                "transaction.state.log.replication.factor": nodes,
                "transaction.state.log.min.isr": min(nodes, 2),
            }
            cluster = Cluster(nodes, settings, kafka=o.kafka, heap="1g", **more)
        else:
            settings = settings if default_syncs else UNSYNCED_NODE | settings
            cluster = Cluster(nodes, settings, fluxmq=o.baseline if kind == BASELINE else o.fluxmq, workers=0, **more)
        self.servers.append(Server(name or kind, cluster, self.clients))
        return self.servers[-1]

    def start(self, kind: str, nodes: int = 1, name: str = "", properties: Settings | None = None) -> Server:
        server = self.add(kind, nodes, name, properties)
        server.cluster.start()
        return server

    @cached_property
    def authority(self) -> Authority:
        return Authority(self.clients.work)

    def start_with_tls(self, kind: str, nodes: int, properties: Settings) -> Server:
        """Its one listener for clients and replication uses TLS."""
        protocols = {"listener.security.protocol.map": "CONTROLLER:PLAINTEXT,PLAINTEXT:SSL"}
        server = self.add(kind, nodes, properties={**properties, **protocols})
        server.cluster.properties |= self.authority.issue("/CN=node", [server.first.host]).properties()
        for node in server.cluster.nodes.values():
            node.tls = self.authority.client()
        server.cluster.start()
        return server

    def start_both(self, nodes: int = 1, properties: Settings | None = None) -> list[Server]:
        """Starts fluxmq, and Kafka if this run has it."""
        return [self.start(kind, nodes, properties=properties) for kind in self.kinds(FLUXMQ, KAFKA)]

    def warmed(self, server: Server) -> Server:
        if server.is_kafka and not server.warmed_by:
            self._warm_jvm(server)
            server.warmed_by.add("many shapes")
        return server

    def _warm_jvm(self, server: Server) -> None:
        """Many requests make the JIT compile soonest. Several shapes and topics keep it from specializing on one."""
        small, larger = {"batch": 1, "acks": -1}, {"batch": 150, "depth": 5, "mb": 500}
        shapes = [small, larger, small, larger] if len(server.pids) == 1 else [small] * 2
        with machine.compilers_first(server.pids):
            for shape in shapes:
                with server.topic(4) as topic, self.clients.follow(server.first.port, [topic.name]) as consumer:
                    server.produce(topic, 8 * self.options.warm / len(shapes), connections=8, partitions=4, **shape)
                    server.check(topic, consumer.finish())

    def kinds(self, *wanted: str) -> list[str]:
        """Those of the wanted kinds for which this run has a program."""
        if self.options.against:
            return [FLUXMQ, BASELINE] if FLUXMQ in wanted else []
        missing = {KAFKA: self.options.alone or self.options.kafka is None, BASELINE: self.options.baseline is None}
        return [kind for kind in wanted if not missing.get(kind)]

    def shared_servers(self, nodes: int, *wanted: str, tls: bool = False) -> list[Server]:
        """Servers that stay for the next line, so that Kafka starts once and its JVM stays warm."""
        if any(bool(server.first.tls) != tls for server in self.shared):
            self.stop_shared()
        kinds, start = self.kinds(*wanted), self.start_with_tls if tls else self.start
        for kind in kinds:
            if not any(server.name == kind for server in self.shared):
                self.shared.append(start(kind, nodes, properties=PROMPT_DELETION if nodes == 1 else NO_DELAY))
                self.shared[-1].is_counted = nodes > 1
        return [server for kind in kinds for server in self.shared if server.name == kind]

    def single_nodes(self, *wanted: str) -> list[Server]:
        return [self.warmed(server) for server in self.shared_servers(1, *wanted)]

    def java_producers(self) -> Client:
        """Their JVM stays for the next line too."""
        if self.jvm is None:
            command = self.clients.java("FourProducers", "-Xms1g", "-XX:+UseParallelGC", "-XX:+AlwaysPreTouch")
            self.jvm = self.jvm_stack.enter_context(started(*command))
        return self.jvm

    def stop_shared(self) -> None:
        self.jvm = None
        self.jvm_stack.close()
        self.shared = []
        self.end_line()

    def end_line(self) -> None:
        ended = [server for server in self.servers if server not in self.shared]
        self.servers = list(self.shared)
        for server in ended:
            for node in server.cluster.nodes.values():
                node.kill()
        for server in ended:
            if server.has_many_partitions:
                self.left_to_remove.append(server)
            else:
                server.cluster.remove()

    def close(self) -> None:
        self.stop_shared()
        if self.left_to_remove:
            folders = " ".join(node.dir for server in self.left_to_remove for node in server.cluster.nodes.values())
            print(f"Removing many partitions, which can take minutes: {folders}", flush=True)
        for server in self.left_to_remove:
            with ThreadPoolExecutor(16) as pool:  # Each removal waits for the disk.
                for node in server.cluster.nodes.values():
                    list(pool.map(partial(shutil.rmtree, ignore_errors=True), Path(node.log_dirs[0]).iterdir()))
            server.cluster.remove()

    def in_turns(self, cases: Turns, warm_up: bool = True, stretch: float = 1, rounds: int = 0) -> Cases:
        """Runs each case once in each round, for `stretch` times --seconds. Each round begins with another case."""
        o, names = self.options, list(cases)
        if warm_up:
            self._warm_up(cases)
        results: Cases = {name: [] for name in names}
        for number in range(rounds or o.rounds):
            first = number % len(names)
            for name in names[first:] + names[:first]:
                for server in self.servers:
                    server.wait_until_calm(3 if server.is_kafka else 0.5, 0.02)
                results[name].append(cases[name](stretch * o.seconds))
        return results

    def _warm_up(self, cases: Turns) -> None:
        """Each case runs at least once, and Kafka's cases share the time of --warm.

        If earlier lines have warmed that Kafka, a quarter of a long warm-up is enough."""
        o, of_kafka = self.options, [name for name in cases if name.startswith(KAFKA)]
        jvms = [server for server in self.servers if server.is_kafka]
        total_s = max(o.warm / 4, min(o.warm, 10)) if all(server.warmed_by for server in jvms) else o.warm
        with machine.compilers_first([pid for server in jvms for pid in server.pids]):
            for name, case in cases.items():
                warm_s = total_s / len(of_kafka) if name in of_kafka else 0
                deadline = time.monotonic() + warm_s
                case(warm_s or min(o.seconds, 0.5))
                while (left := deadline - time.monotonic()) > 0.5:
                    case(left)
        for server in self.servers:
            server.warmed_by.add("a line")
            server.wait_until_calm(min(o.warm, 5))


def turns_of(servers: list[Server], variants: Mapping[str, Any], case: Callable[..., Figures]) -> Turns:
    """A case for each server and each variant of a load. It calls case(server, variant, seconds)."""
    return {case_name(s.name, name): partial(case, s, variant) for name, variant in variants.items() for s in servers}


def figures_of(report: Report, cost: Cost) -> Figures:
    return {
        "rate": (report["records"] - report.get("untimed", 0)) / report["seconds"],
        "mb_per_s": report["bytes"] / 1e6 / report["seconds"],
        "cpu_per_gb": cost.cpu_s / (report["bytes"] / 1e9),
        "cpu_per_record": cost.cpu_s * 1e6 / report["records"],
    } | counts.figures(cost.counts, report["records"], report["bytes"]) | cost.warmth()


def latency_of(report: Report) -> Figures:
    return {name: report[f"{name}_us"] / 1000 for name in ("p50", "p99", "p999")}


@dataclass
class Parts:
    """The sum of the parts of a turn. If one topic cannot hold a whole turn, each part has a topic of its own."""

    records: int = 0
    untimed: int = 0
    size: int = 0
    seconds: float = 0
    cost: Cost = field(default_factory=Cost)

    def add(self, report: Report, cost: Cost) -> None:
        self.records += report["records"]
        self.untimed += report.get("untimed", 0)
        self.size += report["bytes"]
        self.seconds += report["seconds"]
        self.cost.cpu_s += cost.cpu_s
        self.cost.compiler_s += cost.compiler_s
        self.cost.device_read += cost.device_read
        self.cost.is_of_jvm = cost.is_of_jvm

    def figures(self) -> Figures:
        report = {"records": self.records, "untimed": self.untimed, "bytes": self.size, "seconds": self.seconds}
        return figures_of(report, self.cost)
