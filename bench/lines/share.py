"""The lines on share groups: CPU time beside Kafka, the pause after a leader's death, and memory."""

import time
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from dataclasses import replace
from functools import partial

from bench.runner import machine
from bench.runner.clients import Client, Failed, Report, started
from bench.runner.figures import FLUXMQ, KAFKA, TENTH, Cases, Figures, case_name
from bench.runner.line import Line
from bench.runner.servers import Server, Topic
from bench.runner.session import NO_DELAY, Session, figures_of, latency_of
from bench.runner.targets import KAFKAS_PACE, KAFKAS_RATE, Target
from tests.support.harness.wait import patiently
from tests.support.harness.wire import share

PARTITIONS, CONSUMERS = 6, (1, 16, 100)
STEADY, BACKLOG = "A steady load", "A backlog"
TRIAL_S, KILL_AT_S = 5, 1
GROUPS = 10  # of the line on memory


class Queue:
    """A topic with its clients in bench/load/ShareLoad.java."""

    def __init__(self, jvm: Client, server: Server) -> None:
        self.jvm, self.server, self.topic = jvm, server, server.create(PARTITIONS, balanced=True)

    def begin(self, command: str, *arguments: object) -> None:
        self.jvm.input.write(f"{command} {self.server.name} {' '.join(map(str, arguments))}\n".encode())

    def finish(self, seconds: float = 0) -> Report:
        report = self.jvm.report(seconds)
        self.server.records_checked += report.get("records", 0)
        return report

    def run(self, command: str, *arguments: object, seconds: float = 0) -> Report:
        self.begin(command, *arguments)
        report = self.finish(seconds)
        if report.get("repeated") and not self.server.is_kafka:
            raise Failed(f"{self.server.name} delivered {report['repeated']} records twice without a fault")
        return report

    def steady(self, rate: int, seconds: float) -> Figures:
        with self.server.cost() as cost:
            report = self.run("steady", rate, round(1000 * seconds), seconds=seconds)
        return figures_of(report, cost) | latency_of(report)

    def backlog(self, records: int, _seconds: float) -> Figures:
        self.run("fill", records)
        self.server.wait_until_calm(2)
        with self.server.cost() as cost:
            report = self.run("drain")
        return figures_of(report, cost)


@contextmanager
def queue_on(jvm: Client, server: Server, consumers: int) -> Iterator[Queue]:
    queue = Queue(jvm, server)
    queue.run("open", server.cluster.bootstrap, queue.topic.name, PARTITIONS, consumers)
    yield queue
    queue.run("close")


def cpu_time(session: Session) -> Cases:
    o, servers = session.options, session.start_both(3, NO_DELAY)
    cases: Cases = {}
    with started(*session.clients.java("ShareLoad")) as jvm:
        for count in CONSUMERS:
            with ExitStack() as stack:
                turns, members = {}, "one consumer" if count == 1 else f"{count} consumers"
                for server in servers:
                    queue = stack.enter_context(queue_on(jvm, server, count))
                    turns[case_name(server.name, f"{STEADY}, {members}")] = partial(queue.steady, o.rate)
                    turns[case_name(server.name, f"{BACKLOG}, {members}")] = partial(queue.backlog, o.records)
                cases |= session.in_turns(turns)
    return cases


def failover(session: Session) -> Cases:
    def trial(victim: int) -> Figures:
        with queue_on(jvm, server, 4) as queue:
            usual = queue.run("steady", 1000, 2000)
            queue.begin("steady", 1000, 1000 * TRIAL_S)
            time.sleep(KILL_AT_S)
            server.cluster.kill(victim)
            report = queue.finish(TRIAL_S)
            server.cluster.start([victim])
            server.cluster.wait_in_sync()
        return {"gap_ms": report["gap_us"] / 1000, "usual_gap_ms": usual["gap_us"] / 1000}

    server = session.start(FLUXMQ, 3)
    with started(*session.clients.java("ShareLoad")) as jvm:
        return {FLUXMQ: [trial(1 + number % 3) for number in range(session.options.trials)]}


def hold_records(consumer: share.Consumer, topic: Topic) -> None:
    """Accepts one record of each partition, and keeps the locks of the others."""

    def has_all() -> bool:
        """a record of each partition"""
        firsts.extend(r for r in consumer.poll(MaxRecords=2 * topic.partitions) if r.offset == 0)
        return len(firsts) == topic.partitions

    firsts: list[share.Record] = []
    patiently(has_all, 60)
    if (errors := consumer.acknowledge(firsts)) != {0}:
        raise Failed(f"acknowledgements failed with the error codes {errors}")


def memory(session: Session) -> Cases:
    def after_group(name: str, topic: Topic) -> float:
        with server.first.connect() as conn:
            share.set_group_configs(conn, name, {"share.auto.offset.reset": "earliest"})
        hold_records(stack.enter_context(share.Consumer(server.cluster, name, topic.name)), topic)
        server.wait_until_calm(2)
        return machine.rss_mb(server.pids[0], "RssAnon")

    server = session.start(FLUXMQ)
    small, wide = server.create(1), server.create(max(1, session.options.partitions // GROUPS))
    for topic in (small, wide):
        server.rdkafka("produce", topic, f"records={topic.partitions}", "run=1")
    with ExitStack() as stack:
        first_mb = after_group("first", small)
        added = [after_group(f"group{number}", wide) - first_mb for number in range(GROUPS)]
    return {case: [{"added_mb": added[groups - 1], "partition_kb": 1000 * added[groups - 1] / groups / wide.partitions}]
            for case, groups in ((FLUXMQ, GROUPS), (TENTH, 1))}


LINES = {
    "share-cpu": Line(
        "A share group on three nodes",
        f"Java share consumers with default settings accept records of 500 B from {PARTITIONS} partitions with three "
        "replicas. The steady load has {rate:,} records/s, and its CPU time includes the writes. A backlog has "
        "{records:,} records, and its round lasts until they are delivered.",
        cpu_time, {"rounds": 3, "seconds": 10, "warm": 120, "rate": 2000, "records": 500_000},
        ["rate", "cpu_per_record"],
        [Target("cpu_per_record", KAFKA, 0.333), replace(KAFKAS_PACE, variant=STEADY),
         replace(KAFKAS_RATE, variant=BACKLOG)], untimed=(BACKLOG,)),
    "share-failover": Line(
        "A share group after kill -9",
        "Four Java share consumers get 1,000 records/s, and each of three nodes is killed in turn. The pause is the "
        "longest time in which a partition delivered no new record, so it includes the producer's failover.",
        failover, {"trials": 6}, ["gap_ms", "max_gap_ms"], [Target("max_gap_ms", None, 1000)]),
    "share-memory": Line(
        "{partitions:,} share partitions",
        f"On one node, {GROUPS} groups read the same topic, and accept a record of each partition. The memory is what "
        "they add without mapped files.",
        memory, {"partitions": 10_000}, ["added_mb", "partition_kb"], [Target("partition_kb", TENTH, 1.2)]),
}
