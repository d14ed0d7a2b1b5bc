"""The lines that show whether the cost follows the work, and not the number of partitions."""

import os
import time
from contextlib import ExitStack
from functools import partial

from bench import scale
from bench.runner.clients import Failed, Report
from bench.lines.consume import followed
from bench.lines.produce import paced
from bench.runner.servers import TOPIC_PARTITIONS, Server, Topic
from bench.runner.session import FLOOR, FLUXMQ, RELEASE, Cases, Figures, Session, figures_of
from tests.support.harness.wire import kafka as wire
from tests.support.harness.wait import patiently

ALONE, TENTH = "fluxmq alone", "a tenth"
RATE = 2000  # requests per second to the busy partition
STEADY_RECORDS = 250_000  # of the line spread: fluxmq maps a log only after its first 128 KiB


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
            for _ in range(0 if kind == FLOOR else 4):
                if topic.acknowledged.records < STEADY_RECORDS:
                    case(server, topic, session.options.warm)
        return session.in_turns(cases, stretch=1.5)


def scale_records(positions: list[tuple[int, int]]) -> Report:
    """What a load generator would report for the records of bench/scale.py at these partitions and offsets."""
    factor = wire.crc32c(b"value") * 2 + 1
    return {"records": len(positions), "digest": factor * sum((p << 40) + offset + 1 for p, offset in positions)}


def write_one_record_each(conn: wire.Connection, topic: Topic, name: str) -> None:
    """A node that is out of file descriptors refuses a write until it has closed other logs, and clients retry."""
    batch, left = wire.encode_batch([(b"key", b"value", [])]), list(range(TOPIC_PARTITIONS))

    def is_written() -> bool:
        """a record in every partition"""
        body = wire.produce_body([(name, [(p, batch) for p in left])])
        answers = wire.read_produce(conn.call(wire.PRODUCE, 9, body), 9)
        topic.add(scale_records([(a.index, a.base_offset) for a in answers if not a.error]))
        left[:] = [a.index for a in answers if a.error]
        return not left

    patiently(is_written, 120, pause=0.1)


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

    def read_back(server: Server, names: list[str], everything: Topic, probe: Topic) -> None:
        server.first.start()
        server.read(probe)
        groups = [names[i : i + 4] for i in range(0, len(names), 4)]
        server.check(everything, *(session.clients.fetch(server.first.port, group) for group in groups))
        server.first.kill()

    cases, checks = {}, []
    for name, partitions in {TENTH: session.options.many // 10, FLUXMQ: session.options.many}.items():
        server, names = start_with(session, partitions, 1, name=name)
        probe, everything = busy_topic(server), Topic("all topics")
        with server.first.connect(timeout=300) as conn:
            for topic_name in names:
                write_one_record_each(conn, everything, topic_name)
        stop(server)
        cases[name] = partial(case, server, probe)
        checks.append(partial(read_back, server, names, everything, probe))
    results = session.in_turns(dict(reversed(cases.items())), warm_up=False)
    for check in checks:
        check()
    return results
