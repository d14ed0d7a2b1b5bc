"""The lines that show whether the cost follows the work, and not the number of partitions."""

import os
from contextlib import ExitStack
from functools import partial

from bench.lines.consume import followed
from bench.lines.produce import paced
from bench.runner.figures import ALONE, BASELINE, FLOOR, FLUXMQ, Cases, Figures
from bench.runner.servers import TOPIC_PARTITIONS, Server, Topic
from bench.runner.session import Session, figures_of

RATE = 2000  # requests per second to the busy partition
SPREAD = ("size=200", "run=1", "queue.buffering.max.messages=2000")
STEADY_RECORDS = 250_000  # of the line spread: fluxmq maps a log only after its first writes


def start_with(
    session: Session, partitions: int, nodes: int, kind: str = FLUXMQ, name: str = ""
) -> tuple[Server, list[Topic]]:
    """A server with default settings that has finished creating the partitions, and their topics."""
    server = session.start(kind, nodes, name, properties={})
    topics = server.create_many(partitions)
    server.wait_until_calm(20, 0.5)
    os.sync()
    return server, topics


def idle_replicas(session: Session) -> Cases:
    sizes = {FLUXMQ: session.options.idle, ALONE: 0}
    with ExitStack() as stack:
        cases = {}
        for name, partitions in sizes.items():
            server, _ = start_with(session, partitions, 3, name=name)
            topic = server.create()
            stack.callback(server.read, topic)
            cases[name] = partial(paced, server, topic, RATE)
        return session.in_turns(cases)


def idle_in_session(session: Session) -> Cases:
    cases = {}
    for name, partitions in {FLUXMQ: session.options.idle, ALONE: 0}.items():
        server, idle = start_with(session, partitions, 1, name=name)
        cases[name] = partial(followed, server, server.create(), idle_topics=[t.name for t in idle], rate=RATE)
    return session.in_turns(cases)


def spread(session: Session) -> Cases:
    def case(server: Server, topic: Topic, seconds: float) -> Figures:
        with server.cost() as cost:
            report = server.rdkafka("produce", topic, f"ms={round(seconds * 1000)}", *SPREAD)
        return figures_of(report, cost)

    with ExitStack() as stack:
        cases = {}
        for kind in session.kinds(FLUXMQ, BASELINE, FLOOR):
            # One node of the floor shows what the client can send.
            partitions, nodes = (TOPIC_PARTITIONS, 1) if kind == FLOOR else (session.options.spread, 3)
            server, many = start_with(session, partitions, nodes, kind)
            topic = many[0]
            stack.callback(server.read, topic)
            cases[kind] = partial(case, server, topic)
            for _ in range(0 if kind == FLOOR else 4):
                if topic.acknowledged.records < STEADY_RECORDS:
                    case(server, topic, session.options.warm)
        return session.in_turns(cases)
