"""The lines that show whether the cost follows the work, and not the number of partitions."""

import os
import time
from contextlib import ExitStack
from functools import partial

from bench import scale
from bench.suite.clients import Failed, Report
from bench.suite.consume_lines import followed
from bench.suite.produce_lines import paced
from bench.suite.servers import TOPIC_PARTITIONS, Server, Topic
from bench.suite.session import FLOOR, FLUXMQ, RELEASE, Cases, Figures, Session, figures_of
from tests.support.harness import kafka_wire as wire

ALONE, TENTH = "fluxmq alone", "a tenth"
RATE = 2000  # requests per second to the busy partition


def start_with(
    session: Session, partitions: int, nodes: int, kind: str = FLUXMQ, name: str = ""
) -> tuple[Server, list[str]]:
    """A server with default settings that has finished creating the partitions, and their topics."""
    if session.shared:
        session.stop_shared()
    server = session.start(kind, nodes, name, properties={})
    topics = server.create_many(partitions)
    server.wait_until_calm(20, 0.5)
    os.sync()
    return server, topics


def busy_topic(server: Server) -> Topic:
    server.cluster.create("busy", replicas=[list(server.cluster.nodes)])
    return Topic("busy")


def idle_replicas(session: Session) -> Cases:
    sizes = {FLUXMQ: session.options.idle, ALONE: 0}
    with ExitStack() as stack:
        cases = {}
        for name, partitions in sizes.items():
            server, _ = start_with(session, partitions, 3, name=name)
            topic = busy_topic(server)
            stack.callback(server.read, topic)
            cases[name] = partial(paced, server, topic, RATE)
        return session.in_turns(cases)


def idle_in_session(session: Session) -> Cases:
    cases = {}
    for name, partitions in {FLUXMQ: session.options.idle, ALONE: 0}.items():
        server, idle = start_with(session, partitions, 1, name=name)
        cases[name] = partial(followed, server, busy_topic(server), idle_topics=idle, rate=RATE)
    return session.in_turns(cases)


def spread(session: Session) -> Cases:
    def case(server: Server, topic: Topic, seconds: float) -> Figures:
        with server.cost() as cost:
            report = session.clients.spread(server.cluster.bootstrap, topic.name, TOPIC_PARTITIONS, seconds)
        return figures_of(topic.add(report), cost)

    with ExitStack() as stack:
        cases = {}
        for kind in session.kinds(FLUXMQ, RELEASE, FLOOR):
            server, names = start_with(session, TOPIC_PARTITIONS if kind == FLOOR else session.options.spread, 3, kind)
            topic = Topic(names[0])
            stack.callback(server.read, topic)
            cases[kind] = partial(case, server, topic)
        return session.in_turns(cases, stretch=1.5)


def scale_records(positions: list[tuple[int, int]]) -> Report:
    """What a load generator would report for the records of bench/scale.py at these partitions and offsets."""
    factor = wire.crc32c(b"value") * 2 + 1
    return {"records": len(positions), "digest": factor * sum((p << 40) + offset + 1 for p, offset in positions)}


def many_partitions(session: Session) -> Cases:
    def case(server: Server, probe: Topic, _seconds: float) -> Figures:
        _, acknowledged_ms = scale.timed_start(server.first, probe.name)
        probe.add(scale_records([(0, probe.acknowledged.records)]))
        server.wait_until_calm(10, 0.5)
        figures = {"start_s": acknowledged_ms / 1000, "start_cpu_s": server.cpu_s(), "rss_mb": server.rss_mb()}
        return figures | {"stop_s": stop(server)}

    def stop(server: Server) -> float:
        began = time.monotonic()
        if server.first.stop(timeout=300) != 0:
            raise Failed("a clean stop failed:\n" + server.first.log_tail())
        return time.monotonic() - began

    def read_back(server: Server, names: list[str], probe: Topic) -> None:
        server.first.start()
        server.read(probe)
        everything = Topic("all topics")
        for _ in names:
            everything.add(scale_records([(p, 0) for p in range(TOPIC_PARTITIONS)]))
        server.read(everything, names)

    cases, checks = {}, []
    for name, partitions in {TENTH: session.options.many // 10, FLUXMQ: session.options.many}.items():
        server, names = start_with(session, partitions, 1, name=name)
        probe = busy_topic(server)
        with server.first.connect(timeout=300) as conn:
            scale.write_all(conn, names, TOPIC_PARTITIONS)
        stop(server)
        cases[name] = partial(case, server, probe)
        checks.append(partial(read_back, server, names, probe))
    results = session.in_turns(dict(reversed(cases.items())), warm_up=False)
    for check in checks:
        check()
    return results
