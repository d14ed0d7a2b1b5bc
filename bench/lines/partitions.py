"""The line in which three nodes with many partitions start, and in which each of them is killed."""

import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from typing import Any

from bench.lines.scale import ENDINGS, write_each
from bench.lines.shapes import start_with
from bench.runner.figures import FLUXMQ, KAFKA, Cases, Figures, case_name
from bench.runner.line import Line
from bench.runner.servers import Server, Topic
from bench.runner.session import Session, turns_of
from bench.runner.targets import Target
from tests.support.harness.wait import patiently
from tests.support.harness.wire import kafka as wire

STARTED, KILLED = "All start", "One node is killed"


def time_when(server: Server, topics: list[Topic], is_good: Callable[[Any], bool]) -> float:
    """Waits until every running node describes every partition as good. Asking by topic costs the nodes least."""

    def holds(node: int, topic: Topic) -> bool:
        found = server.cluster.partitions([topic.name], by=node)
        return len(found) == topic.partitions and all(map(is_good, found.values()))

    for node in server.cluster.running():
        for topic in topics:
            patiently(partial(holds, node, topic), server.cluster.patience, what=f"the leaders of {topic.name}")
    return time.monotonic()


def restart_all(topics: list[Topic], server: Server, crashes: bool, _seconds: float) -> Figures:
    c = server.cluster
    with ThreadPoolExecutor() as pool:
        list(pool.map(c.kill if crashes else c.stop, c.nodes))
    began = time.monotonic()
    c.launch()
    in_sync = time_when(server, topics, lambda p: p.leader > 0 and len(p.isr) == 3)
    c.wait_in_sync()
    return {"start_s": in_sync - began, "rss_mb": server.rss_mb()}


def kill_one(topics: list[Topic], server: Server, victim: int) -> Figures:
    c = server.cluster
    c.ask(wire.elect_preferred_leaders)
    c.wait_in_sync()
    led = [[p.index for p in c.partitions([t.name]).values() if p.leader == victim] for t in topics]
    with ThreadPoolExecutor(1 + len(topics)) as pool:
        began = time.monotonic()
        c.kill(victim)
        named = pool.submit(time_when, server, topics, lambda p: p.leader not in (victim, -1))
        list(pool.map(partial(write_each, server), topics, led))
        figures = {"acknowledged_s": time.monotonic() - began, "leader_s": named.result() - began}
    return figures | {"rejoin_s": c.start([victim]) + c.wait_in_sync()}


def measure(session: Session) -> Cases:
    o = session.options
    server, topics = start_with(session, o.partitions, 3, KAFKA if o.kafka_broker else FLUXMQ)
    for topic in topics:
        write_each(server, topic)
    endings = {f"{STARTED} {name}": crashes for name, crashes in ENDINGS.items()}
    cases = session.in_turns(turns_of([server], endings, partial(restart_all, topics)), warm_up=False)
    cases[case_name(server.name, KILLED)] = [kill_one(topics, server, victim) for victim in server.cluster.nodes]
    for topic in topics:
        server.read(topic)
    return cases


LINES = {
    "partitions": Line(
        "Three nodes with {partitions:,} partitions",
        "Three nodes hold {partitions:,} partitions with three replicas. Their start lasts until all replicas are in "
        "sync. When a node is killed, each partition that it led must acknowledge a record.",
        measure, {"rounds": 3, "partitions": 3000, "kafka_broker": None}, ["max_start_s", "max_acknowledged_s"],
        [Target("max_start_s", None, 3, variant=STARTED), Target("max_leader_s", None, 1, variant=KILLED),
         Target("max_acknowledged_s", None, 1, variant=KILLED)]),
}
