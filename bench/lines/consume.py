"""The lines in which a client without a library consumes."""

import math
import threading
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager
from functools import partial

from bench.runner import machine
from bench.runner.clients import Failed
from bench.runner.figures import BASELINE, FLOOR, FLUXMQ, KAFKA, Cases, Figures
from bench.runner.servers import Server, Topic
from bench.runner.session import Parts, Session, figures_of, latency_of

BACKLOG_MB_PER_S = 250  # for each of --seconds, up to four


@contextmanager
def backlog(session: Session, server: Server) -> Iterator[Topic]:
    """A topic with batches of 62 KB, in several segments that are on the disk."""
    with server.topic(configs={"segment.bytes": 64 << 20}) as topic:
        mb = math.ceil(BACKLOG_MB_PER_S * min(session.options.seconds, 4))
        server.produce(topic, 60, size=1024, batch=60, depth=5, mb=mb)
        machine.evict(server.files(topic))
        yield topic


def catch_up(session: Session, is_cold: bool) -> Cases:
    def case(server: Server, topic: Topic, seconds: float) -> Figures:
        parts = Parts()
        while parts.seconds < seconds:
            if is_cold:
                machine.evict(server.files(topic))
            with server.cost() as cost:
                report = server.read(topic)
            parts.add(report, cost)
        figures = parts.figures() | {"from_disk": 100 * parts.cost.device_read / parts.size}
        if is_cold and figures["from_disk"] < 50:
            raise Failed(f"{server.name} read {figures['from_disk']:.0f} % from the disk; $TMPDIR must be on a disk")
        return figures

    with ExitStack() as stack:
        servers = session.single_nodes(FLUXMQ, KAFKA, FLOOR, *([BASELINE] if is_cold else []))
        cases = {s.name: partial(case, s, stack.enter_context(backlog(session, s))) for s in servers}
        return session.in_turns(cases)


def followed(server: Server, topic: Topic, seconds: float, idle_topics: list[str], **settings: int) -> Figures:
    """A paced producer and a waiting consumer. The latency is from when a record was due to its arrival."""
    with server.clients.follow(server.first.port, [topic.name, *idle_topics]) as consumer:
        with server.cost() as cost:
            report = server.produce(topic, seconds, connections=8, **settings)
        consumed = consumer.finish()
    server.check(topic, consumed)
    if consumed["session"] == 0:
        raise Failed(f"{server.name} made no fetch session")
    return figures_of(report, cost) | latency_of(consumed)


def tail(session: Session) -> Cases:
    def case(server: Server, seconds: float) -> Figures:
        with server.topic() as topic:
            server.produce(topic, 0.001)
            with machine.warm_memory(int(35e6 * seconds)):
                return followed(server, topic, seconds, [], size=1024, batch=16, rate=2000)

    return session.in_turns({s.name: partial(case, s) for s in session.single_nodes(FLUXMQ, KAFKA)})


def beside_cold_reader(server: Server, old: Topic, measure: Callable[[], Figures]) -> Figures:
    done = threading.Event()

    def read_again_and_again() -> float:
        rates: list[float] = []
        while not rates or not done.is_set():
            machine.evict(server.files(old))
            report = server.read(old)
            rates.append(report["bytes"] / 1e6 / report["seconds"])
        return sum(rates) / len(rates)

    with ThreadPoolExecutor(1) as pool:
        reader = pool.submit(read_again_and_again)
        try:
            figures = measure()
        finally:
            done.set()
        return figures | {"reader_mb_per_s": reader.result()}


def tail_beside_cold(session: Session) -> Cases:
    def case(server: Server, new: Topic, old: Topic | None, seconds: float) -> Figures:
        measure = partial(followed, server, new, seconds, [], size=1024, rate=1000)
        return beside_cold_reader(server, old, measure) if old else measure()

    with ExitStack() as stack:
        cases = {}
        for server in session.single_nodes(FLUXMQ, KAFKA):
            old, new = stack.enter_context(backlog(session, server)), stack.enter_context(server.topic())
            server.read(old)
            server.produce(new, 0.001)
            cases[server.name] = partial(case, server, new, old)
            cases[f"{server.name} alone"] = partial(case, server, new, None)
        return session.in_turns(cases, warm_up=False)
