"""The lines in which librdkafka and Kafka's Java clients write and read, on one node and on three."""

import json
from functools import partial

from bench.runner import machine
from bench.runner.clients import Failed, output_of
from bench.runner.figures import FLUXMQ, KAFKA, Cases, Figures, case_name
from bench.runner.line import Line
from bench.runner.servers import Server
from bench.runner.session import Session, figures_of, latency_of, turns_of
from bench.runner.targets import Target

PARTITIONS = {1: 4, 3: 6}  # by the number of nodes
SEGMENTS = {"segment.bytes": 128 << 20}
SIZES = {"100 B": (100, 1), "1 KB": (1024, 4)}  # the bytes of a value, and by what --records is divided
RATE = 1000
ONE, ALL = "`acks=1`", "`acks=all`"


def both_ways(server: Server, written: Figures, read: Figures) -> Figures:
    figures = written | {f"consume_{name}": read[name] for name in ("rate", "cpu_per_gb", "cpu_per_record")}
    if server.is_kafka:
        figures["compiler_share"] = max(written["compiler_share"], read["compiler_share"])
    return figures | {"rss_mb": server.rss_mb()}


def transfer(server: Server, records: int, size: int, producer: str = "", both: tuple[str, ...] = ()) -> Figures:
    """librdkafka fills a new topic and reads it back. `producer` and `both` are further settings."""
    nodes = len(server.pids)
    with server.topic(PARTITIONS[nodes], SEGMENTS, balanced=True) as topic:
        with machine.warm_memory(int(1.15 * nodes * records * size)), server.cost() as writing:
            written = server.rdkafka("produce", topic, f"records={records}", f"size={size}", *producer.split(), *both)
        with server.cost() as reading:
            read = server.rdkafka("consume", topic, *both)
        return both_ways(server, figures_of(written, writing), figures_of(read, reading))


def rdkafka_throughput(session: Session, nodes: int) -> Cases:
    def case(server: Server, variant: tuple[int, int, str], _seconds: float) -> Figures:
        size, divisor, acks = variant
        return transfer(server, session.options.records // divisor, size, f"request.required.acks={acks}")

    settings = ["all"] if nodes == 1 else ["1", "all"]
    variants = {f"{name}, `acks={acks}`": (*size, acks) for name, size in SIZES.items() for acks in settings}
    return session.in_turns(turns_of(session.start_both(nodes), variants, case))


def java_throughput(session: Session) -> Cases:
    def case(server: Server, variant: tuple[int, int], _seconds: float) -> Figures:
        size, records, bootstrap = variant[0], session.options.records // variant[1], server.cluster.bootstrap
        with server.topic(PARTITIONS[1], SEGMENTS) as topic:
            with machine.warm_memory(int(1.15 * records * size)), server.cost() as writing:
                written = session.clients.perf_producer(bootstrap, topic.name, records, size, "acks=all")
            with server.cost() as reading:
                read = json.loads(output_of(*consumer, bootstrap, topic.name, topic.partitions, records))
            if (read["records"], read["bytes"]) != (records, written["bytes"]):
                raise Failed(f"{server.name} got {records} records of {size} B, but the consumer reports {read}")
            topic.size = read["bytes"]
            server.records_checked += records
            return both_ways(server, figures_of(written, writing), figures_of(read, reading))

    consumer = session.clients.java("AssignedConsumer")
    return session.in_turns(turns_of(session.start_both(), {f"{name}, {ALL}": s for name, s in SIZES.items()}, case))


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
    return latency_of(report) | cost.warmth()


def latency(session: Session, nodes: int) -> Cases:
    o, variants = session.options, {ALL: (-1, "")}
    if nodes > 1:
        variants |= {ONE: (1, ""), "`flush.messages=1`": (-1, "flushed")}
        variants |= {f"no library, {ALL}": (-1, "raw"), f"no library, {ONE}": (1, "raw")}
    cases = session.in_turns(turns_of(session.start_both(nodes), variants, paced), stretch=o.paced / RATE / o.seconds)
    for waited, direct in zip(cases[case_name(FLUXMQ, ALL)], cases.get(case_name(FLUXMQ, ONE), []), strict=False):
        waited["replication_ms"] = waited["p50"] - direct["p50"]
    return cases


def ahead(prefix: str) -> list[Target]:
    """If the rates are within 10 %, the client bounds both, and fluxmq must need at most half of the CPU time."""
    cpu = f"{prefix}cpu_per_record"
    rate = Target(f"{prefix}rate", KAFKA, 1, is_minimum=True, tie=(0.1, Target(cpu, KAFKA, 0.5)))
    return [rate, Target(cpu, KAFKA, 1)]


TURNS = {"rounds": 5, "warm": 60}
RATES, PERCENTILES = ["rate", "cpu_per_record", "consume_rate", "consume_cpu_per_record"], ["p50", "p99"]
AHEAD = [*ahead(""), *ahead("consume_"), Target("rss_mb", KAFKA, 1)]
SOONER = [Target(name, KAFKA, 1) for name in ("p50", "p99", "p999")]
FILLS = "A newly started client fills or reads a topic with four partitions, or with six on three nodes."
PACES = "librdkafka sends 1,000 records of 100 B per second with `linger.ms=0`, and times each acknowledgement."

SINGLE = {
    "single-librdkafka": Line(
        "librdkafka", FILLS, partial(rdkafka_throughput, nodes=1), TURNS | {"records": 4_000_000}, RATES, AHEAD),
    "single-java": Line("Java", FILLS, java_throughput, TURNS | {"records": 4_000_000}, RATES, AHEAD),
    "single-latency": Line(
        "One replica", PACES, partial(latency, nodes=1), TURNS | {"paced": 20_000}, PERCENTILES, SOONER),
}
CLUSTER = {
    "cluster-librdkafka": Line(
        "librdkafka, three replicas", FILLS,
        partial(rdkafka_throughput, nodes=3), TURNS | {"records": 1_000_000}, RATES, AHEAD),
    "cluster-latency": Line(
        "Three replicas", PACES, partial(latency, nodes=3), TURNS | {"paced": 10_000}, PERCENTILES,
        [*SOONER, Target("replication_ms", None, 0.06, variant=ALL)]),
}
