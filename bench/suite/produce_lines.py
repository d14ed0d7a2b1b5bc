"""The lines in which a client without a library produces."""

import math
import os
import time
from contextlib import ExitStack
from functools import partial

from bench.beside import touch_memory
from bench.suite.servers import Server, Topic
from bench.suite.session import FLOOR, FLUXMQ, KAFKA, Cases, Figures, Session, figures_of, latency_of, mean_of

REQUESTS_16K = {"size": 100, "batch": 150, "depth": 5}
REQUESTS_1M = {"size": 1024, "batch": 900, "depth": 5}
SLICE_MB = 500  # written to one topic, which is then read back and deleted
REPORTING_S = 3  # Linux reports a free page to the host of a virtual machine within about this time.


def large_requests(session: Session, shape: dict[str, int], is_warm: bool) -> Cases:
    def one_slice(server: Server, mb: int) -> Figures:
        with server.topic() as topic:
            if is_warm:
                touch_memory(int(1.5e6 * mb))
            else:
                time.sleep(REPORTING_S)
            with server.cost() as cost:
                report = server.produce(topic, 30, mb=mb, **shape)
        return figures_of(report, cost)

    def case(server: Server, seconds: float) -> Figures:
        mb = math.ceil(SLICE_MB * min(seconds, 1))
        return mean_of([one_slice(server, mb) for _ in range(math.ceil(seconds) if is_warm else 1)])

    servers = session.single_nodes(FLUXMQ, KAFKA, FLOOR)
    # The line with warm memory comes first and has the same requests, so a JVM has seen them.
    return session.in_turns({server.name: partial(case, server) for server in servers}, warm_up=is_warm)


def small_requests(session: Session) -> Cases:
    def case(server: Server, seconds: float) -> Figures:
        with server.topic(4) as topic:
            touch_memory(200 << 20)
            with server.cost() as cost:
                report = server.produce(topic, seconds, connections=64, partitions=4)
        return figures_of(report, cost)

    return session.in_turns({s.name: partial(case, s) for s in session.single_nodes(FLUXMQ, KAFKA, FLOOR)})


def flushed(session: Session, producers: int) -> Cases:
    def case(server: Server, seconds: float) -> Figures:
        with server.topic(configs={"flush.messages": 1}) as topic:
            server.produce(topic, 0.05, size=1000, acks=-1)
            os.sync()  # Device writes are counted for the whole machine.
            with server.cost() as cost:
                report = server.produce(topic, seconds, size=1000, connections=producers, acks=-1)
        return figures_of(report, cost) | {"device_kb": cost.device_written / 1000 / report["records"]}

    cases = {s.name: partial(case, s) for s in session.single_nodes(FLUXMQ, KAFKA, FLOOR)}
    return session.in_turns(cases, warm_up=producers > 1)


def paced(server: Server, topic: Topic, rate: int, seconds: float) -> Figures:
    with server.cost() as cost:
        report = server.produce(topic, seconds, rate=rate, acks=-1)
    return figures_of(report, cost) | latency_of(report) | {"rss_mb": server.rss_mb()}


def replicated(session: Session) -> Cases:
    session.stop_shared()
    with ExitStack() as stack:
        cases = {}
        for kind in session.kinds(FLUXMQ, KAFKA, FLOOR):
            server = session.start(kind, nodes=3)
            topic = stack.enter_context(server.topic(configs={"min.insync.replicas": 2}))
            server.produce(topic, 0.05, acks=-1)
            cases[kind] = partial(paced, server, topic, 1000)
        return session.in_turns(cases, stretch=1.5)
