"""The lines in which a client without a library produces."""

import math
import os
import time
from contextlib import ExitStack, nullcontext
from functools import partial

from bench.runner import machine
from bench.runner.clients import Failed
from bench.runner.figures import FLOOR, FLUXMQ, KAFKA, Cases, Figures
from bench.runner.servers import Server, Topic
from bench.runner.session import PROMPT_DELETION, Parts, Session, figures_of, latency_of, turns_of

WITHOUT_URING = "fluxmq without io_uring"
REQUESTS_16K = {"size": 100, "batch": 150, "depth": 5}
REQUESTS_1M = {"size": 1024, "batch": 900, "depth": 5}
LZ4, ZSTD = 3, 4
JSON_BATCHES = {"16 KB": {"size": 250, "batch": 64}, "80 KB": {"size": 4000, "batch": 20},
                "1 MB": {"size": 1000, "batch": 1000}}
COMPRESSED_MB_PER_S = 400  # about what the log grows by
TOPIC_MB = 5000  # After this much, a turn with large requests goes on in a new topic.
REPORTING_S = 2.5  # Linux reports a free page to the host of a virtual machine within about this time.


def large_requests(session: Session, shape: dict[str, int], is_warm: bool) -> Cases:
    def case(server: Server, seconds: float) -> Figures:
        parts = Parts()
        while (left := seconds - parts.seconds) > 0:
            mb = min(math.ceil(1.3 * mb_per_s[server.name] * left), TOPIC_MB)
            with server.topic() as topic:
                if not is_warm:
                    time.sleep(REPORTING_S)
                with machine.warm_memory(int(1.15e6 * mb)) if is_warm else nullcontext(), server.cost() as cost:
                    report = server.produce(topic, left + 0.01, mb=mb if is_warm else TOPIC_MB, **shape)
            parts.add(report, cost)
            mb_per_s[server.name] = parts.figures()["mb_per_s"]
        return parts.figures()

    servers = session.single_nodes(FLUXMQ, KAFKA, FLOOR)
    mb_per_s = {server.name: 500.0 for server in servers}  # The last rate says how much memory to touch.
    # The line with warm memory comes first and has the same requests, so a JVM has seen them.
    return session.in_turns({server.name: partial(case, server) for server in servers}, warm_up=is_warm)


def compressed(session: Session, codec: int) -> Cases:
    def case(server: Server, shape: dict[str, int], seconds: float) -> Figures:
        seconds = min(seconds, session.options.seconds)  # This bounds the log during a warm-up.
        warm = machine.warm_memory(int(1e6 * COMPRESSED_MB_PER_S * seconds))
        with server.topic() as topic, warm, server.cost() as cost:
            report = server.produce(topic, seconds, codec=codec, depth=5, **shape)
        return figures_of(report, cost)

    variants = {f"batches of {name}": shape for name, shape in JSON_BATCHES.items()}
    return session.in_turns(turns_of(session.single_nodes(FLUXMQ, KAFKA, FLOOR), variants, case))


def one_record_each(server: Server, seconds: float) -> Figures:
    with server.topic(4) as topic, machine.warm_memory(int(20e6 * seconds)), server.cost() as cost:
        report = server.produce(topic, seconds, connections=64, partitions=4)
    return figures_of(report, cost)


def small_requests(session: Session) -> Cases:
    return session.in_turns({s.name: partial(one_record_each, s) for s in session.single_nodes(FLUXMQ, KAFKA, FLOOR)})


def io_uring(session: Session) -> Cases:
    ring = session.start(FLUXMQ, properties={**PROMPT_DELETION, "io.uring.enable": "true"})
    if "uses io_uring" not in ring.first.log_since_start():
        raise Failed("the node runs without io_uring:\n" + ring.first.log_tail())
    plain = session.start(FLUXMQ, name=WITHOUT_URING)
    return session.in_turns({s.name: partial(one_record_each, s) for s in (ring, plain)})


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
    """Kafka handles one request of a connection at a time, so one connection would make its requests queue."""
    with server.cost() as cost:
        report = server.produce(topic, seconds, rate=rate, acks=-1, connections=8)
    return figures_of(report, cost) | latency_of(report) | {"rss_mb": server.rss_mb()}


def replicated(session: Session) -> Cases:
    with ExitStack() as stack:
        cases = {}
        for server in map(session.warmed, session.shared_servers(3, FLUXMQ, KAFKA, FLOOR)):
            topic = stack.enter_context(server.topic(configs={"min.insync.replicas": 2}))
            server.produce(topic, 0.05, acks=-1)
            cases[server.name] = partial(paced, server, topic, 1000)
        return session.in_turns(cases)
