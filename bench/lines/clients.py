"""The lines in which librdkafka and Kafka's Java clients write and read, on one node and on three."""

import json
import math
from collections.abc import Callable
from functools import partial

from bench.runner import machine
from bench.runner.clients import Failed, Report, output_of
from bench.runner.figures import FLOOR, FLUXMQ, KAFKA, Cases, Figures, case_name
from bench.runner.line import Line
from bench.runner.servers import Server, Topic
from bench.runner.session import Parts, Session, figures_of, latency_of, turns_of
from bench.runner.targets import KAFKAS_PACE, KAFKAS_RATE, KAFKAS_READ_RATE, Target

PARTITIONS = {1: 4, 3: 6}  # by the number of nodes
SEGMENTS = {"segment.bytes": 128 << 20}
SIZES = {"100 B": (100, 1), "1 KB": (1024, 4)}  # the bytes of a value, and by what --records is divided
RATE, SECONDS = 1000, 10
ONE, ALL = "`acks=1`", "`acks=all`"


def both_ways(server: Server, written: Figures, read: Figures) -> Figures:
    figures = written | {f"consume_{name}": read[name] for name in ("rate", "cpu_per_gb", "cpu_per_record")}
    if server.is_kafka:
        figures["compiler_share"] = max(written["compiler_share"], read["compiler_share"])
    return figures | {"rss_mb": server.rss_mb()}


def fill_and_read(
    server: Server, records: int, size: int, seconds: float,
    write: Callable[[Topic, int], Report], read: Callable[[Topic, int], Report],
) -> Figures:
    """Fills topics with at most `records` each and reads them, until each direction has taken `seconds`."""
    nodes, written, fetched = len(server.pids), Parts(), Parts()
    count = math.ceil(records * min(1, seconds / SECONDS))
    while written.seconds < seconds:
        with server.topic(PARTITIONS[nodes], SEGMENTS, balanced=True) as topic:
            with machine.warm_memory(int(1.15 * nodes * count * size)), server.cost() as cost:
                report = write(topic, count)
            written.add(report, cost)
            is_read = False
            while not is_read or fetched.seconds < min(written.seconds, seconds):
                with server.cost() as cost:
                    report, is_read = read(topic, count), True
                fetched.add(report, cost)
            figures = both_ways(server, written.figures(), fetched.figures())
        count = min(records, math.ceil(figures["rate"] * (1.1 * seconds - written.seconds)))
    return figures


def transfer(
    server: Server, seconds: float, records: int, size: int, producer: str = "", both: tuple[str, ...] = ()
) -> Figures:
    """A turn of librdkafka. `producer` and `both` are further settings."""

    def write(topic: Topic, count: int) -> Report:
        return server.rdkafka("produce", topic, f"records={count}", f"size={size}", *producer.split(), *both)

    return fill_and_read(server, records, size, seconds, write, lambda t, _: server.rdkafka("consume", t, *both))


def rdkafka_throughput(session: Session, nodes: int) -> Cases:
    def case(server: Server, variant: tuple[int, int, str], seconds: float) -> Figures:
        size, divisor, acks = variant
        return transfer(server, seconds, session.options.records // divisor, size, f"request.required.acks={acks}")

    settings = ["all"] if nodes == 1 else ["1", "all"]
    variants = {f"{name}, `acks={acks}`": (*size, acks) for name, size in SIZES.items() for acks in settings}
    kinds = [FLUXMQ, KAFKA, FLOOR] if nodes == 1 else [FLUXMQ, KAFKA]
    return session.in_turns(turns_of(session.shared_servers(nodes, *kinds), variants, case))


def java_throughput(session: Session) -> Cases:
    def case(server: Server, variant: tuple[int, int], seconds: float) -> Figures:
        def write(topic: Topic, count: int) -> Report:
            topic.size = count * size
            server.records_checked += count
            return session.clients.perf_producer(bootstrap, topic.name, count, size, "acks=all")

        def read(topic: Topic, count: int) -> Report:
            report = dict(json.loads(output_of(*consumer, bootstrap, topic.name, topic.partitions, count)))
            if (report["records"], report["bytes"]) != (count, topic.size):
                raise Failed(f"{server.name} got {count} records of {size} B, but the consumer reports {report}")
            return report

        (size, divisor), bootstrap = variant, server.cluster.bootstrap
        return fill_and_read(server, session.options.records // divisor, size, seconds, write, read)

    consumer, servers = session.clients.java("AssignedConsumer"), session.shared_servers(1, FLUXMQ, KAFKA)
    return session.in_turns(turns_of(servers, {f"{name}, {ALL}": s for name, s in SIZES.items()}, case))


def paced(server: Server, variant: tuple[int, str], seconds: float) -> Figures:
    acks, kind = variant
    configs = {"flush.messages": 1} if kind == "flushed" else {}
    with server.topic(PARTITIONS[len(server.pids)], configs, balanced=True) as topic:
        server.rdkafka("produce", topic)  # After this write with acks=all, the followers are fetching.
        with server.cost() as cost:
            if kind == "raw":
                report = server.produce(topic, seconds, rate=RATE, acks=acks, connections=8)
            else:
                load = f"ms={round(1000 * seconds)} rate={RATE} run=1 linger.ms=0 request.required.acks={acks}"
                report = server.rdkafka("produce", topic, *load.split())
        server.rdkafka("consume", topic)
    return figures_of(report, cost) | latency_of(report)


def latency(session: Session, nodes: int) -> Cases:
    o, variants = session.options, {ALL: (-1, "")}
    if nodes > 1:
        variants |= {ONE: (1, ""), "`flush.messages=1`": (-1, "flushed")}
        variants |= {f"no library, {ALL}": (-1, "raw"), f"no library, {ONE}": (1, "raw")}
    servers = session.shared_servers(nodes, FLUXMQ, KAFKA)
    cases = session.in_turns(turns_of(servers, variants, paced), stretch=o.paced / RATE / o.seconds)
    for waited, direct in zip(cases[case_name(FLUXMQ, ALL)], cases.get(case_name(FLUXMQ, ONE), []), strict=False):
        waited["replication_ms"] = waited["p50"] - direct["p50"]
    return cases


TURNS = {"rounds": 3, "warm": 60}
TIMED = TURNS | {"seconds": SECONDS}
RATES, PERCENTILES = ["rate", "cpu_per_record", "consume_rate", "consume_cpu_per_record"], ["p50", "p99"]
AHEAD = [KAFKAS_RATE, KAFKAS_READ_RATE]
AHEAD += [Target(name, KAFKA, 1) for name in ("cpu_per_record", "consume_cpu_per_record", "rss_mb")]
SOONER = [KAFKAS_PACE, *(Target(name, KAFKA, 1) for name in ("p50", "p99", "p999"))]
FILLS = "A newly started client fills or reads a topic with four partitions, or with six on three nodes."
PACES = "librdkafka sends 1,000 records of 100 B per second with `linger.ms=0`, and times each acknowledgement."

SINGLE = {
    "single-librdkafka": Line(
        "librdkafka", FILLS,
        partial(rdkafka_throughput, nodes=1), TIMED | {"records": 16_000_000}, RATES,
        [*AHEAD, Target("cpu_per_record", FLOOR, 1.2, variant="1 KB")], shared_nodes=1),
    "single-java": Line("Java", FILLS, java_throughput, TIMED | {"records": 4_000_000}, RATES, AHEAD, shared_nodes=1),
    "single-latency": Line(
        "One replica", PACES,
        partial(latency, nodes=1), TURNS | {"paced": 10_000}, PERCENTILES, SOONER, shared_nodes=1),
}
CLUSTER = {
    "cluster-librdkafka": Line(
        "librdkafka, three replicas", FILLS,
        partial(rdkafka_throughput, nodes=3), TIMED | {"records": 5_000_000}, RATES, AHEAD, shared_nodes=3),
    "cluster-latency": Line(
        "Three replicas", PACES, partial(latency, nodes=3), TURNS | {"paced": 10_000}, PERCENTILES,
        [*SOONER, Target("replication_ms", None, 0.06, variant=ALL)], shared_nodes=3),
}
