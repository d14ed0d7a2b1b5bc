"""A group of stock clients that reads and commits every 50 ms, and must not notice that its coordinator fails.

For each fault, a raw member forms a second group with the same coordinator.
"""

import argparse
import itertools
import time
from typing import Any

from jepsen.clients.agents import JAVA_CLIENT_VERSION, LIBRDKAFKA
from jepsen.runner.interface import Strike
from jepsen.runner.plan import ROOT, Step
from jepsen.workloads.load import Bystander
from jepsen.workloads.raw_member import RawMember
from jepsen.workloads.steady import RAW
from tests.support.harness import toolchains
from tests.support.harness.stock_group import StockGroup, silence_after
from tests.support.harness.wait import patiently
from tests.support.harness.wire import groups
from tests.support.harness.wire import kafka as wire

PLANTS = ("join", "stale", "wait")
KILL_MEDIAN_S = 1
PAUSE_S = 4  # the nodes' session timeout, and a second
REQUEST_S = 3  # a stock client also waits until its request has timed out
GOES_ON_S = 60
LATE_MIN = 100  # so many requests must have waited in a paused node


class QuietGroup(Bystander):
    def __init__(self, options: argparse.Namespace, protocol: str) -> None:
        super().__init__()
        self.options, self.protocol, self.numbers = options, protocol, itertools.count()
        self.group: Any = None

    def prepare(self) -> None:
        cache, sources = toolchains.Cache(), ROOT / "tests/cluster/consumers"
        if self.options.client == LIBRDKAFKA:
            self.command = [f"{toolchains.python_packages(cache)}/bin/python", str(sources / "confluent_members.py")]
            return
        jars, source = toolchains.java_jars(cache, JAVA_CLIENT_VERSION), str(sources / "JavaMembers.java")
        classes = cache.directory("jepsen-members", [source], lambda directory: toolchains.run(
            ["javac", "-cp", f"{jars}/*", "-d", directory, source]), jars)
        self.command = ["java", "-Xmx256m", "-XX:+UseSerialGC", "-cp", f"{classes}:{jars}/*", "JavaMembers"]

    def groups(self) -> list[str]:
        return [self.group.name]

    def coordinator(self) -> Any:
        cluster = self.context.cluster

        def agreed() -> Any:
            said = {cluster.ask(lambda c: groups.find_coordinator(c, self.group.name), [i]) for i in cluster.running()}
            return said.pop() if len(said) == 1 else None
        return patiently(agreed, cluster.patience, what="all nodes name the same coordinator")

    def name_at(self, node: int, prefix: str) -> Any:
        def found() -> str | None:
            names = [f"{prefix}-{next(self.numbers)}" for _ in range(200)]
            at = self.context.cluster.ask(lambda c: groups.find_coordinators(c, names))
            return next((name for name in names if at[name] == (0, node)), None)
        return patiently(found, self.context.cluster.patience, 0.2, f"node {node} coordinates a new group")

    def gather(self, name: str) -> None:
        o, log = self.options, self.context.folder / f"clients-{name}.log"
        self.group = StockGroup(self.command, self.context.cluster.bootstrap, RAW, name, self.protocol, o.members,
                                log=log, options=[f"debug={o.debug}"] if o.debug else [])
        self.group.wait_ready()

    def describe(self, when: str) -> None:
        classic, cluster = self.protocol == "classic", self.context.cluster
        ask = groups.describe if classic else groups.consumer_describe

        def described() -> Any:
            said = cluster.ask(lambda c: ask(c, self.group.name), [self.coordinator()])
            return None if said.error in groups.COORDINATOR_ELSEWHERE else said
        said = patiently(described, cluster.patience, what="the coordinator describes the group")
        members = [f"{name} of {m.client_id}, epoch {m.epoch}: "
                   f"{groups.read_assignment(m.assignment) if classic else (m.assignment, m.target)}"
                   for name, m in said.members.items()]
        self.recorder.observe("group", value=when, group=self.group.name, size=self.options.members, epoch=said.epoch,
                              state=wire.error_name(said.error) if said.error else said.state, members=members)

    def before_fault(self, step: Step) -> None:
        cluster, at_leader = self.context.cluster, self.options.leader
        if not self.group or (at_leader and self.coordinator() != cluster.raft_leader()):
            self.final_check()
            node = cluster.raft_leader() if at_leader else self.rng.choice(list(cluster.nodes))
            self.gather(self.name_at(node, self.protocol))
        self.mark = self.group.mark()
        self.describe("Before a fault")
        self.raw = RawMember(self.context, self.name_at(self.coordinator(), RAW), self.protocol)
        patiently(lambda: len(self.raw.acks) > 20, cluster.patience, what="the raw member commits")
        time.sleep(self.rng.random() / 2)
        self.victim = self.coordinator()
        self.logs = {i: node.log_mark_here() for i, node in cluster.nodes.items()}

    def await_commits(self) -> None:
        since = time.monotonic() + 0.05
        patiently(lambda: self.group.go_on(since) and self.raw.acks[-1] > since, GOES_ON_S, what="all members commit")
        time.sleep(0.3)

    def plant_wait(self) -> None:
        running = [self.context.cluster.nodes[i] for i in self.context.cluster.running()]
        for node in running:
            node.pause()
        time.sleep(PAUSE_S + REQUEST_S + 1)
        for node in running:
            node.resume()
        self.await_commits()

    def during_fault(self, strike: Strike) -> None:
        if self.victim not in strike.victims:
            self.recorder.observe("incomplete", value="A fault missed the coordinator.")
        self.await_commits()
        if self.options.plant == "wait":
            self.plant_wait()
        kind, raw_s = strike.step.kind, silence_after(strike.began, list(self.raw.acks))
        for client, seconds in [(RAW, raw_s), *((self.options.client, s) for s in self.group.waits(strike.began))]:
            most = PAUSE_S if client == RAW else PAUSE_S + REQUEST_S
            self.recorder.observe("wait", value=f"Commits of {client}, {kind}", seconds=round(seconds, 4),
                                  **({"median_bound": KILL_MEDIAN_S} if kind == "kill" else {"bound": most}))
        if self.options.logs and raw_s > (KILL_MEDIAN_S if kind == "kill" else PAUSE_S):
            print(*(f"--- node {i}\n{text()[:6000]}" for i, text in self.logs.items()), sep="\n", flush=True)
        self.describe(f"While node {self.victim} was away")
        if self.options.plant == "stale":
            self.raw.planted = 10**6

    def after_fault(self, strike: Strike) -> None:
        self.raw.end()
        if self.options.plant == "join":
            self.group.end()
            self.gather(self.group.name)
        self.describe(f"When node {self.victim} was back")
        for event in self.group.disturbed(self.mark):
            self.recorder.observe("member-disturbed", value=f"In {self.group.name}: member {' '.join(map(str, event))}")
        if not self.raw.reads:
            self.recorder.observe("incomplete", value="No node returned the raw member's offset.")
        if strike.step.kind == "pause" and self.raw.late < LATE_MIN:
            self.recorder.observe("incomplete", value=f"Only {self.raw.late} requests waited in the paused node.")

    def final_check(self) -> None:
        """Ends the group. The last offsets that were acknowledged to its members must be there."""
        if not self.group:
            return
        self.group.end()
        _, found = self.context.cluster.ask(lambda c: groups.fetch(c, self.group.name), [self.coordinator()])
        if not self.group.committed:
            self.recorder.observe("incomplete", value=f"The members of {self.group.name} reported no commit.")
        for partition, offset in self.group.committed.items():
            if (there := found.get((RAW, partition), (0, -1))[1]) < offset:
                self.recorder.observe("committed-offset-regression", value=f"Group {self.group.name} ended with offset "
                                      f"{there} for partition {partition}, after {offset} was acknowledged.")
