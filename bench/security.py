"""bench security: what TLS and ACLs cost one fluxmq node, beside Apache Kafka 4.3.1, in one run.

All loads are librdkafka's. The nodes take turns within each round, and medians of the rounds are compared.

  TLS        The broker's CPU time per GB of 1 KB records, produced and fetched over TLS 1.3.
  ACLs       The broker's CPU time per Produce of one record: a node with an authorizer and --acls ACLs,
             against a node without an authorizer. The producer is no super user.
  idle       The growth of a fresh node's RSS for each TLS connection that has sent one ApiVersions.
             Kafka's figure includes garbage that its heap has not collected yet.
  plaintext  With --old: fluxmq's CPU time per GB without TLS, against that of an older binary.

The exit code is 1 if fluxmq misses a target.
"""

import argparse
import resource
import statistics
import sys
import tempfile
import time
from collections import defaultdict
from collections.abc import Callable
from contextlib import ExitStack
from functools import partial
from typing import Any

from bench import beside
from bench.targets import Report
from tests.support.harness.wire import acls as acl_wire
from tests.support.harness.wire import kafka as wire
from tests.support.harness.broker import free_ports
from tests.support.harness.certificates import RSA, Authority
from tests.support.harness.cluster import Cluster

PARTITIONS = 4
RECORD_BYTES = 1024
ACLS_PER_REQUEST = 5000
NOISE_PERCENT = 5
# Kafka's broker reaches its own controller as User:ANONYMOUS. The cluster has no ACL, so that is allowed.
AUTHORIZER = {"authorizer.class.name": acl_wire.AUTHORIZER, "super.users": "User:CN=admin",
              "allow.everyone.if.no.acl.found": "true"}
Figures = dict[str, float]


class Node:
    """One broker with a plaintext listener and, if it has a `certificate`, a TLS listener."""

    def __init__(self, stack: ExitStack, clients: Any, certificate: Any, extra: dict[str, str], **choice: str) -> None:
        self.cluster = stack.enter_context(Cluster(nodes=1, properties=extra, heap="1g", **choice))
        self.side = beside.Side("", self.cluster, clients, PARTITIONS)
        self.broker = broker = self.cluster.nodes[1]
        self.topics = 0
        (self.tls_port,) = free_ports(1)
        if certificate:
            self.authority = certificate.authority
            advertised = f"PLAINTEXT://{broker.bootstrap},SSL://{broker.host}:{self.tls_port}"
            broker.properties.update({
                **certificate.properties(),
                "listeners": f"{advertised},CONTROLLER://{broker.host}:{broker.controller_port}",
                "advertised.listeners": advertised,
                "listener.security.protocol.map": "CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT,SSL:SSL",
                "ssl.client.auth": "requested",
            })
        self.cluster.start()

    def fresh_topic(self) -> None:
        self.topics += 1
        self.side.fresh_topic(f"bench-{self.topics}")

    def transfer(self, records: int, tls: bool) -> Figures:
        settings = [f"bootstrap.servers={self.broker.host}:{self.tls_port}", "security.protocol=SSL",
                    f"ssl.ca.location={self.authority.certificate}"] if tls else []
        self.fresh_topic()
        figures = {"produce": self.side.produce(records, RECORD_BYTES, *settings)["cpu_per_gb"],
                   "fetch": self.side.consume(records, *settings)["cpu_per_gb"]}
        self.side.delete_topic()
        return figures

    def single_requests(self, count: int) -> Figures:
        self.fresh_topic()
        return {"produce": self.side.produce(count, 100, "batch.num.messages=1", "linger.ms=0")["cpu_per_million"]}

    def idle_kb(self, count: int) -> float:
        tls = self.authority.client()
        with ExitStack() as connections:
            def connect(number: int) -> None:
                for _ in range(number):
                    conn = wire.Connection(self.broker.host, self.tls_port, tls=tls)
                    wire.api_versions(connections.enter_context(conn))

            connect(20)  # the first ones load code and tables
            before: int = self.broker.rss_kb()
            connect(count)
            return float(self.broker.rss_kb() - before) / count

    def add_acls(self, count: int) -> None:
        """One ACL admits the producer. The others are for other users, on its topics and on others."""
        acls = [acl_wire.Acl(f"user-{i % 1000}", "Write", "Topic", f"bench-{i // 10}",
                             "Prefixed" if i % 10 == 0 else "Literal") for i in range(count - 1)]
        acls.append(acl_wire.Acl("ANONYMOUS", "All", "Topic", "bench-", "Prefixed"))
        tls = self.authority.client(self.authority.issue("/CN=admin"))
        with wire.Connection(self.broker.host, self.tls_port, timeout=120, tls=tls) as conn:
            for first in range(0, count, ACLS_PER_REQUEST):
                acl_wire.create_acls(conn, acls[first:first + ACLS_PER_REQUEST])


def medians(loads: dict[str, Callable[[], Figures]], rounds: int, warm_s: float) -> dict[str, Figures]:
    """Each load runs at least once before the rounds, and Kafka's for `warm_s`."""
    seen: dict[str, dict[str, list[float]]] = {name: defaultdict(list) for name in loads}
    for name, load in loads.items():
        end = time.monotonic() + (warm_s if name.startswith("kafka") else 0)
        while load() and time.monotonic() < end:
            pass
    for number in range(rounds):
        for name in list(loads)[::1 if number % 2 == 0 else -1]:
            for line, value in loads[name]().items():
                seen[name][line].append(value)
    return {name: {line: statistics.median(v) for line, v in lines.items()} for name, lines in seen.items()}


def percent_more(a: float, b: float) -> float:
    return 100 * (a / b - 1)


def measure_tls(report: Report, nodes: dict[str, Node], o: argparse.Namespace) -> None:
    report.target("idle TLS connection", nodes["fluxmq"].idle_kb(o.connections), "KB", 40)
    report.say("  Kafka", f"{nodes['kafka'].idle_kb(o.connections):9.2f} KB")
    cpu = medians({name: partial(node.transfer, o.records, True) for name, node in nodes.items()}, o.rounds, o.warm)
    for line in ("produce", "fetch"):
        ours, theirs = cpu["fluxmq"][line], cpu["kafka"][line]
        report.target(f"{line} over TLS, CPU as a share of Kafka's", 100 * ours / theirs, "%", 50)
        report.say("  CPU-s/GB", f"{ours:9.2f}      Kafka {theirs:.2f}")


def measure_acls(report: Report, nodes: dict[str, Node], guarded: dict[str, Node], o: argparse.Namespace) -> None:
    for node in guarded.values():
        node.add_acls(o.acls)
    both = {**nodes, **{f"{name} with ACLs": node for name, node in guarded.items()}}
    cpu = medians({name: partial(node.single_requests, o.requests) for name, node in both.items()},
                  o.rounds, o.warm / 2)
    us = {name: (cpu[f"{name} with ACLs"]["produce"], cpu[name]["produce"]) for name in nodes}
    report.target(f"{o.acls:,} ACLs, more CPU for a Produce", percent_more(*us["fluxmq"]), "%", 5)
    for name, (with_acls, without) in us.items():
        report.say(f"  {name}, CPU-us with and without", f"{with_acls:9.2f} {without:.2f}")


def measure_plaintext(report: Report, new: Node, old: Node, o: argparse.Namespace) -> None:
    def load(node: Node) -> Figures:
        return {**node.transfer(o.records, False), "one-record Produce": node.single_requests(o.requests)["produce"]}

    cpu = medians({"new": partial(load, new), "old": partial(load, old)}, o.rounds, 0)
    for line, now in cpu["new"].items():
        report.target(f"plaintext {line}, more CPU than --old", percent_more(now, cpu["old"][line]), "%", NOISE_PERCENT)


def main() -> int:
    p = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    p.add_argument("--fluxmq", required=True, help="the binary")
    p.add_argument("--kafka", required=True, help="the folder of Apache Kafka's jars")
    p.add_argument("--old", help="an older binary of fluxmq")
    p.add_argument("--rounds", type=int, default=5)
    p.add_argument("--warm", type=float, default=20, help="seconds of load on Kafka before the first round")
    p.add_argument("--records", type=int, default=500000, help="of 1 KB, in each round")
    p.add_argument("--requests", type=int, default=100000, help="of one record, in each round")
    p.add_argument("--acls", type=int, default=100000)
    p.add_argument("--connections", type=int, default=1000)
    o = p.parse_args()
    _, descriptors = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (descriptors, descriptors))
    report = Report()
    kinds = {"fluxmq": {"fluxmq": o.fluxmq}, "kafka": {"kafka": o.kafka}}
    with tempfile.TemporaryDirectory(prefix="bench-security-") as work:
        clients = beside.Clients(work, o.kafka, o.fluxmq)
        certificate = Authority(work).issue("/CN=node", ["127.0.0.1"], kind=RSA)
        with ExitStack() as stack:
            nodes = {name: Node(stack, clients, certificate, {}, **kind) for name, kind in kinds.items()}
            measure_tls(report, nodes, o)
            guarded = {name: Node(stack, clients, certificate, AUTHORIZER, **kind) for name, kind in kinds.items()}
            measure_acls(report, nodes, guarded, o)
        if o.old:
            with ExitStack() as stack:
                new, old = (Node(stack, clients, None, {}, fluxmq=binary) for binary in (o.fluxmq, o.old))
                measure_plaintext(report, new, old, o)
    return 1 if report.missed else 0


if __name__ == "__main__":
    sys.exit(main())
