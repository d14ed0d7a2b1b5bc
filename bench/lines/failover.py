"""The lines on how long a producer pauses when one node of three dies, hangs, is disconnected or stops.

The client `raw` retries at once. librdkafka and Java have their default retries (tests/cluster/producers/README.md).
The client `ordinary` is librdkafka with one partition. It has no other traffic that would refresh its metadata.
If a node is silent, the libraries wait for their timeout of 3 s. The client `watchful` is librdkafka that also asks
for metadata every 200 ms. Except for the two kills, every second trial strikes the quorum's leader.
With --baseline, the trials alternate between the two binaries.
On few cores, newly started JVMs fall behind under the load of many partitions, but not under that of `ordinary`.
"""

import ctypes
import random
import time
from argparse import Namespace
from collections.abc import Iterator
from contextlib import contextmanager, nullcontext
from functools import partial
from itertools import product
from typing import Any

from bench.runner.clients import Failed
from bench.runner.figures import BASELINE, FLUXMQ, KAFKA, Cases, Figures, case_name
from bench.runner.line import Line
from bench.runner.servers import Server
from bench.runner.session import Session
from bench.runner.targets import Target
from tests.support.harness import netns
from tests.support.harness.load.noted import NotedLoad, Tools, check_logs, plant
from tests.support.harness.toolchains import Cache, newest_librdkafka
from tests.support.harness.wait import patiently
from tests.support.harness.wire import kafka as wire

LED, FOLLOWED = 100, 20  # the victim's partitions
SESSION_MS = REQUEST_MS = 3000  # broker.session.timeout.ms, and the request timeout of librdkafka and Java
JVM_WARM_S = 5  # of load before the fault, because each trial restarts a node
RAW, RDKAFKA, JAVA, ORDINARY = "no library", "librdkafka", "Java", "one partition, librdkafka"
WATCHFUL = "refresh of 200 ms, librdkafka"
SETTINGS = {WATCHFUL: ["topic.metadata.refresh.interval.ms=200", "metadata.max.age.ms=900000"]}
CLIENTS = {  # the variant, the program, the partitions, and the ms between two records of a partition
    "raw": (RAW, "raw", LED + FOLLOWED, 20),
    "librdkafka": (RDKAFKA, "librdkafka", LED + FOLLOWED, 50),
    "java": (JAVA, "java", LED + FOLLOWED, 50),
    "ordinary": (ORDINARY, "librdkafka", 1, 5),
    "watchful": (WATCHFUL, "librdkafka", LED + FOLLOWED, 50),
}
ONLY_WITH = {"ordinary": ("kill", "raft"), "watchful": ("pause", "cut")}
SILENT = {RAW: 2000} | dict.fromkeys((RDKAFKA, JAVA), SESSION_MS + 1000 + REQUEST_MS)
FAULTS: dict[str, tuple[str, dict[str, int], dict[str, int]]] = {  # the title, and the median and longest ms allowed
    "kill": ("`kill -9`", {"": 400}, {RAW: 1000, RDKAFKA: 1000, JAVA: 1000, ORDINARY: 1200}),
    "raft": ("`kill -9` of the quorum's leader", {RAW: 600, RDKAFKA: 600, JAVA: 600, ORDINARY: 400}, {"": 1200}),
    "pause": ("A hang (SIGSTOP)", {"": 2000}, SILENT),
    "cut": ("A silent loss of all links", {"": 2000}, SILENT),
    "stop": ("A clean stop (SIGTERM)", {}, {RAW: 100, RDKAFKA: 250}),
}


@contextmanager
def private_network() -> Iterator[netns.Network]:
    """During the block, this thread and all that it starts are in a network namespace of their own."""
    libc = ctypes.CDLL(None)
    with open("/proc/thread-self/ns/net") as home:
        if libc.unshare(netns.CLONE_NEWNET):
            raise Failed("cannot create a network namespace; run this line as root")
        net = None
        try:
            yield (net := netns.Network(3))
        finally:
            libc.setns(home.fileno(), netns.CLONE_NEWNET)
            if net:
                net.remove()


class Trials:
    def __init__(self, server: Server, fault: str, net: Any, tools: Tools, options: Namespace) -> None:
        self.server, self.cluster, self.fault, self.net, self.tools = server, server.cluster, fault, net, tools
        self.options, self.random = options, random.Random(options.seed)

    def prepare(self, partitions: int) -> tuple[int, str]:
        """Chooses the victim, and creates a topic whose first partitions it leads."""
        leader, nodes = self.cluster.raft_leader(), set(self.cluster.nodes)
        hits_leader = {"raft": True, "kill": False}.get(self.fault, self.server.topics_made % 2 == 0)
        victim = leader if hits_leader else self.random.choice(sorted(nodes - {leader}))
        a, b = nodes - {victim}
        replicas = [[victim, a, b], [victim, b, a]] * (LED // 2) + [[a, b, victim], [b, a, victim]] * (FOLLOWED // 2)
        self.server.topics_made += 1
        topic = f"trial{self.server.topics_made}"
        self.cluster.create(topic, replicas=replicas[:partitions])
        return victim, topic

    @contextmanager
    def struck(self, fault: str, victim: int) -> Iterator[None]:
        if fault == "pause":
            self.cluster.pause(victim)
            yield
            self.cluster.resume(victim)
        elif fault == "cut":
            self.net.isolate(victim)
            yield
            self.net.heal()
        else:
            if fault == "stop" and self.cluster.stop(victim) is None:
                raise Failed(f"node {victim} did not stop after SIGTERM")
            self.cluster.kill(victim)
            yield
            self.cluster.start([victim])

    def check(self, load: NotedLoad) -> None:
        """Applies the rules NL1 to NL4 of tests/support/harness/load/noted.py."""
        self.cluster.wait_in_sync([load.topic])
        if self.options.plant not in (None, "gap"):
            plant(self.options.plant, self.cluster, load)
        wrong = [*check_logs(self.cluster, load), *(f"the application got {error[3]}" for error in load.errors)]
        if wrong and not self.server.is_kafka:
            logs = [node.log_tail(60) for node in self.cluster.nodes.values() if self.options.logs]
            raise Failed("\n".join(wrong[:20] + logs))
        for finding in wrong[:20]:
            print(f"  Kafka: {finding}")
        self.server.records_checked += load.records()
        self.cluster.ask(lambda conn: wire.delete_topics(conn, [load.topic]))

    def run(self, client: str) -> Figures:
        c, (variant, program, partitions, interval_ms) = self.cluster, CLIENTS[client]
        victim, topic = self.prepare(partitions)
        a, b = set(c.nodes) - {victim}
        load = NotedLoad(self.tools, program, c, topic, partitions, interval_ms, SETTINGS.get(variant, ()))
        try:
            load.wait_ready()
            time.sleep(JVM_WARM_S if self.server.is_kafka else 0)
            # The ordinary client must meet the fault at any phase of librdkafka's timer of one second.
            time.sleep(0.7 + self.random.random() * (1.0 if variant == ORDINARY else 0.3))
            logs, began = {i: node.log_mark_here() for i, node in c.nodes.items()}, time.monotonic()
            with self.struck(self.fault, victim):
                patiently(lambda: all(p.leader in (a, b) for p in c.partitions([topic], by=a).values()), c.patience,
                          what="other leaders for the victim's partitions")
                if self.options.plant == "gap":
                    with self.struck("pause", a), self.struck("pause", b):
                        time.sleep((SESSION_MS + REQUEST_MS) / 1000 + 2)
                time.sleep(1)
                load.end()
                if self.fault in ("pause", "cut"):  # A node that returns within its session was late, and not lost.
                    time.sleep(max(0, began + SESSION_MS / 1000 + 0.5 - time.monotonic()))
        finally:
            load.kill()
        self.check(load)
        gap_ms = 1000 * load.gap(began)[0]
        if self.options.logs and gap_ms > FAULTS[self.fault][2].get(variant, 1000):
            for i, since in logs.items():
                print(f"--- node {i}{', the victim' if i == victim else ''}\n{since()[:4000]}")
        return {"gap_ms": gap_ms, "usual_gap_ms": 1000 * load.gap(began - 0.5, began)[0], "rate": load.rate()}


def measure(session: Session, fault: str) -> Cases:
    """Kafka has its trials after fluxmq's nodes have stopped."""
    o = session.options
    cases: Cases = {}
    clients = [client for client in o.clients if fault in ONLY_WITH.get(client, FAULTS)]
    programs = {CLIENTS[client][1] for client in clients}
    library = newest_librdkafka(Cache()) if "librdkafka" in programs and o.librdkafka == "newest" else None
    tools = Tools(str(session.clients.work), str(o.tools), o.kafka, programs, library)
    # A loss of links would hit both clusters.
    ours = [FLUXMQ] if fault == "cut" else session.kinds(FLUXMQ, BASELINE)
    with private_network() if fault == "cut" else nullcontext() as net:
        for kinds, count in ((ours, o.trials), (session.kinds(KAFKA) if o.beside else [], o.beside)):
            servers = [session.add(kind, 3, properties={}, place=net and net.place) for kind in kinds]
            for server in servers:
                server.cluster.start()
            sides = [Trials(server, fault, net, tools, o) for server in servers]
            own = [client for client in clients if kinds == ours or client in (o.beside_clients or clients)]
            for client, _, trials in product(own, range(count), sides):
                cases.setdefault(case_name(trials.server.name, CLIENTS[client][0]), []).append(trials.run(client))
            for server in servers:
                for node in server.cluster.nodes:
                    server.cluster.kill(node)
    return cases


OPTIONS = {"trials": 20, "beside": 0, "beside_clients": None, "clients": list(CLIENTS), "librdkafka": "newest",
           "seed": 1, "plant": None, "logs": False}
LINES = {
    f"failover-{fault}": Line(
        title,
        f"One of three nodes fails while it leads {LED} partitions, or one. A client writes to each with idempotence "
        "and `acks=all`. The pause is the longest time in which some partition acknowledged nothing.",
        partial(measure, fault=fault), OPTIONS, ["gap_ms", "max_gap_ms"],
        [Target(figure, None, ms, variant=client)
         for figure, bounds in (("gap_ms", median), ("max_gap_ms", longest)) for client, ms in bounds.items()])
    for fault, (title, median, longest) in FAULTS.items()
}
