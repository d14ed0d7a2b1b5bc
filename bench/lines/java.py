"""The lines in which four Java producers send as fast as they can."""

import os
import time
from dataclasses import dataclass
from functools import partial

from bench.runner import machine
from bench.runner.clients import Client, Report
from bench.runner.figures import FLOOR, FLUXMQ, KAFKA, Cases, Figures
from bench.runner.servers import Server, Topic
from bench.runner.session import Session, figures_of

PARTITIONS = 3
RETENTION = {"segment.bytes": 256 << 20, "retention.bytes": 2 << 30, "file.delete.delay.ms": 100}


@dataclass(frozen=True)
class Workload:
    size: int
    settings: str
    warm_mb_per_s: int  # about what the log grows by


JSON = Workload(740, "batch.size=131072 linger.ms=1", 600)
LZ4 = Workload(100, "batch.size=1000000 linger.ms=10 compression.type=lz4", 120)


def send(jvm: Client, server: Server, topic: Topic, load: Workload, seconds: float) -> Report:
    common = f"bootstrap.servers={server.cluster.bootstrap} acks=1 enable.idempotence=false"
    jvm.input.write(f"{topic.name} {load.size} {round(seconds * 1000)} {common} {load.settings}\n".encode())
    return topic.add(jvm.report(seconds))


def warm_producers(session: Session, server: Server, load: Workload) -> Client:
    jvm = session.java_producers()
    if load.settings not in server.warmed_by:  # The JVM and the shared servers end together.
        with server.topic(PARTITIONS) as topic, machine.compilers_first([jvm.pid]):
            send(jvm, server, topic, load, min(1.5 * session.options.warm, 10))
        server.warmed_by.add(load.settings)
    return jvm


def compared(session: Session, load: Workload) -> Cases:
    def case(jvm: Client, server: Server, seconds: float) -> Figures:
        warm_bytes = int(1e6 * load.warm_mb_per_s * min(seconds, session.options.seconds, 10))
        with server.topic(PARTITIONS) as topic, machine.warm_memory(warm_bytes):
            client_before = machine.cpu_s(jvm.pid)
            with server.cost() as cost:
                report = send(jvm, server, topic, load, min(seconds, max(session.options.seconds, 10)))
            client_s = machine.cpu_s(jvm.pid) - client_before
        return figures_of(report, cost) | {
            "client_cpu_per_record": client_s * 1e6 / report["records"],
            "device_mb_per_s": cost.device_written / 1e6 / report["seconds"],
        }

    servers = session.single_nodes(FLUXMQ, KAFKA, FLOOR)
    jvm = warm_producers(session, servers[-1], load)
    return session.in_turns({server.name: partial(case, jvm, server) for server in servers})


def sustained_turn(session: Session, jvm: Client, server: Server, load: Workload, _seconds: float) -> Figures:
    """Retention bounds the log, so a consumer checks the records while they are written."""
    os.sync()
    with (
        server.topic(PARTITIONS, RETENTION) as topic,
        session.clients.follow(server.first.port, [topic.name], stamped=False) as consumer,
    ):

        def clocks() -> Figures:
            return {
                "client_cores": machine.cpu_s(jvm.pid),
                "broker_cores": server.cpu_s(),
                "consumer_cores": machine.cpu_s(consumer.pid),
                "idle_cores": machine.idle_s(),
                "device_mb_per_s": machine.device_written() / 1e6,
                "elapsed": time.monotonic(),
            }

        before = clocks()
        with server.cost() as cost:
            report = send(jvm, server, topic, load, session.options.sustain)
            used = {key: value - before[key] for key, value in clocks().items()}
        server.check(topic, consumer.finish())
    if server.name == FLUXMQ:
        session.per_second = report["per_second"]
    elapsed = used.pop("elapsed")
    figures = figures_of(report, cost) | {key: value / elapsed for key, value in used.items()}
    return figures | {"slowest_second": min(report["per_second"])}


def sustained(session: Session, load: Workload) -> Cases:
    servers = session.single_nodes(FLUXMQ, FLOOR)
    jvm = warm_producers(session, servers[-1], load)
    return session.in_turns({s.name: partial(sustained_turn, session, jvm, s, load) for s in servers}, warm_up=False)
