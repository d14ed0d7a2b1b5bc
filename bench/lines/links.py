"""The lines on cluster links: CPU time beside MirrorMaker 2, rate and lag over a distance, and memory.

With --baseline, each line also measures a target that runs the older binary.
"""

import socket
import threading
import time
from collections.abc import Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager
from functools import partial
from itertools import product
from pathlib import Path

from bench.lines import scale
from bench.lines.failover import private_network
from bench.runner import distance, machine
from bench.runner.clients import Failed, started
from bench.runner.figures import BASELINE, FLUXMQ, KAFKA, MIRROR_MAKER, MIRROR_MAKER_ALONE, Cases, Figures, case_name
from bench.runner.line import Line
from bench.runner.servers import Cost, Server, Topic
from bench.runner.session import Session, latency_of
from bench.runner.targets import Target
from tests.support.harness import provision
from tests.support.harness.broker import free_ports
from tests.support.harness.cluster_links import Link
from tests.support.harness.wait import patiently
from tests.support.harness.wire import kafka as wire

PARTITIONS, PATIENCE_S = 4, 300
SHAPES = {"Records of 1 KB": {"size": 1024, "batch": 60}, "Records of 100 B": {"size": 100, "batch": 600}}


def target_kinds(session: Session) -> list[str]:
    return session.kinds(FLUXMQ, BASELINE)


def start_link(session: Session, kind: str, source: Server, topics: Sequence[Topic], address: str = "") -> Server:
    """Returns the target, when it has all that the topics have."""
    target = session.start(kind)
    pattern = "|".join(topic.name for topic in topics)
    Link(target.cluster, source.cluster).create("--source", address or source.cluster.bootstrap, "--topics", pattern)
    for topic in topics:
        wait_for_copy(target, topic)
    return target


def wait_for_copy(target: Server, topic: Topic, pause_s: float = 0.02) -> None:
    def has_arrived() -> bool:
        """the copy of all acknowledged records"""
        ends = wire.list_offsets(conn, wanted).values()
        return not any(error for error, _, _ in ends) and sum(end for _, _, end in ends) >= topic.acknowledged.records

    wanted = [(topic.name, [(p, wire.LATEST) for p in range(topic.partitions)])]
    with target.first.connect(timeout=PATIENCE_S) as conn:
        patiently(has_arrived, PATIENCE_S, pause_s)


# ---- CPU time ----

# With its default batches of 16 KB, MirrorMaker 2 and its target would need more CPU time.
MIRROR_MAKER_FILE = """clusters=source,target
source.bootstrap.servers={source}
target.bootstrap.servers={target}
source->target.enabled=true
topics={topic}
emit.heartbeats.enabled=false
replication.policy.class=org.apache.kafka.connect.mirror.IdentityReplicationPolicy
target.producer.batch.size=262144
"""
REPLICATED = ("", "checkpoints.topic.", "heartbeats.topic.", "offset-syncs.topic.", "offset.storage.",
              "status.storage.", "config.storage.")


@contextmanager
def mirror_maker(session: Session, source: Server, target: Server, topic: Topic) -> Iterator[int]:
    """Gives the process id, when the target has the topic."""
    jars = provision.run("tests/support/kafka-control/setup", "--pom", "tests/support/mirror-maker", capture=True)
    text = MIRROR_MAKER_FILE.format(source=source.cluster.bootstrap, target=target.cluster.bootstrap, topic=topic.name)
    config = session.clients.work / "mm2.properties"
    config.write_text(text + "".join(f"{prefix}replication.factor=1\n" for prefix in REPLICATED))
    flags = ["-Xms1g", "-Xmx1g", "-XX:+UseG1GC", "-XX:+AlwaysPreTouch", "-Dlog4j2.level=OFF"]
    with started("java", *flags, "-cp", f"{jars}/*", "org.apache.kafka.connect.mirror.MirrorMaker", config) as process:
        wait_for_copy(target, topic, 0.2)
        yield process.pid


def cpu_time(session: Session) -> Cases:
    def burst(target: Server, topic: Topic, shape: dict[str, int], mb: int) -> float:
        """Returns the GB of values that were copied."""
        report = source.produce(topic, 60, connections=PARTITIONS, partitions=PARTITIONS, depth=2, mb=mb, **shape)
        wait_for_copy(target, topic)
        return float(report["bytes"] / 1e9)

    def by_link(target: Server, linked: Topic, shape: dict[str, int], _seconds: float) -> Figures:
        with machine.warm_memory(int(2.4e6 * o.megabytes)), target.cost() as cost:
            gb = burst(target, linked, shape, o.megabytes)
        return {"cpu_per_gb": cost.cpu_s / gb}

    def by_mirror_maker(shape: dict[str, int], _seconds: float) -> Figures:
        with machine.warm_memory(int(2.4e6 * o.megabytes)), its_target.cost() as cost:
            cpu_s, compiler_s = machine.cpu_s(pid), machine.compiler_cpu_s(pid)
            gb = burst(its_target, mirrored, shape, o.megabytes)
            compiler_s = machine.compiler_cpu_s(pid) - compiler_s
            own = Cost(machine.cpu_s(pid) - cpu_s - compiler_s, compiler_s, is_of_jvm=True)
        return {"cpu_per_gb": (own.cpu_s + cost.cpu_s) / gb, "own_cpu_per_gb": own.cpu_s / gb} | own.warmth()

    o, source = session.options, session.start(FLUXMQ, name="source")
    topics = {kind: source.create(PARTITIONS) for kind in target_kinds(session)}
    copies = [(start_link(session, kind, source, [topic]), topic) for kind, topic in topics.items()]
    turns = {case_name(target.name, name): partial(by_link, target, topic, shape)
             for (name, shape), (target, topic) in product(SHAPES.items(), copies)}
    with ExitStack() as stack:
        if session.kinds(KAFKA):
            mirrored, its_target = source.create(PARTITIONS), session.start(FLUXMQ, name="target of MirrorMaker 2")
            pid = stack.enter_context(mirror_maker(session, source, its_target, mirrored))
            turns |= {case_name(MIRROR_MAKER, name): partial(by_mirror_maker, shape) for name, shape in SHAPES.items()}
            copies.append((its_target, mirrored))
            with machine.compilers_first([pid]):
                deadline = time.monotonic() + o.warm
                while time.monotonic() < deadline:
                    for shape in SHAPES.values():
                        burst(its_target, mirrored, shape, 20)
        cases = session.in_turns(turns)
    for server, topic in copies:
        server.read(topic)
    return cases | {name.replace(MIRROR_MAKER, MIRROR_MAKER_ALONE):
                    [r | {"cpu_per_gb": r["own_cpu_per_gb"]} for r in rounds]
                    for name, rounds in cases.items() if name.startswith(MIRROR_MAKER)}


# ---- over a distance ----

USUAL_BUFFER, LARGE_BUFFER = 4 << 20, 32 << 20
LARGE = "With a send buffer of up to 32 MiB"
SEND_BUFFERS = {LARGE: LARGE_BUFFER, "With Linux's default of up to 4 MiB": USUAL_BUFFER}
ROUND_TRIPS_MS = (30, 100)
RAMP_S = 3  # of a steady load, in which TCP opens its window


@contextmanager
def distant_link(session: Session, kind: str, ms: int, send_buffer: int,
                 partitions: int) -> Iterator[tuple[Server, Server, Topic]]:
    """Gives the source, the target and their topic. Only the link's connections are delayed."""
    with private_network(), distance.round_trip(ms):
        Path("/proc/sys/net/ipv4/tcp_wmem").write_text(f"4096 16384 {send_buffer}")
        Path("/proc/sys/net/ipv4/tcp_rmem").write_text(f"4096 131072 {LARGE_BUFFER}")
        source, (port,) = session.add(FLUXMQ, name="source"), free_ports(1)
        node = source.first
        node.properties |= {
            "listeners": f"PLAINTEXT://{node.bootstrap},CONTROLLER://{node.host}:{node.controller_port},"
                         f"FAR://{distance.NEAR}:{port}",
            "advertised.listeners": f"PLAINTEXT://{node.bootstrap},FAR://{distance.FAR}:{port}",
            "listener.security.protocol.map": "CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT,FAR:PLAINTEXT",
        }
        source.cluster.start()
        began = time.monotonic()
        socket.create_connection((distance.FAR, port), 10).close()
        if (took_ms := 1000 * (time.monotonic() - began)) < ms:
            raise Failed(f"a round trip took {took_ms:.1f} ms instead of {ms} ms")
        topic = source.create(partitions)
        source.produce(topic, 0.001, connections=partitions, partitions=partitions)
        target = start_link(session, kind, source, [topic], f"{distance.FAR}:{port}")
        yield source, target, topic
        target.read(topic)
        for server in (target, source):
            server.first.kill()


def rate(session: Session) -> Cases:
    def case(source: Server, target: Server, topic: Topic, _seconds: float) -> Figures:
        began = time.monotonic()
        report = source.produce(topic, 60, size=1024, batch=60, depth=5, mb=session.options.megabytes)
        wait_for_copy(target, topic)
        return {"mb_per_s": report["bytes"] / 1e6 / (time.monotonic() - began)}

    cases: Cases = {}
    for (name, send_buffer), kind in product(SEND_BUFFERS.items(), target_kinds(session)):
        with distant_link(session, kind, 100, send_buffer, 1) as link:
            cases |= session.in_turns({case_name(kind, name): partial(case, *link)}, warm_up=False)
    return cases


def lag(session: Session) -> Cases:
    def case(source: Server, target: Server, topic: Topic, seconds: float) -> Figures:
        with ThreadPoolExecutor(1) as pool:
            producer = pool.submit(source.produce, topic, RAMP_S + seconds, size=1024, batch=10, rate=1000,
                                   connections=PARTITIONS, partitions=PARTITIONS)
            time.sleep(RAMP_S)
            with target.clients.follow(target.first.port, [topic.name]) as consumer:
                producer.result()
                wait_for_copy(target, topic)
                consumed = consumer.finish()
        target.check(topic, consumed)
        return latency_of(consumed)

    cases: Cases = {}
    for ms, kind in product(ROUND_TRIPS_MS, target_kinds(session)):
        with distant_link(session, kind, ms, USUAL_BUFFER, PARTITIONS) as link:
            cases |= session.in_turns({case_name(kind, f"A round trip of {ms} ms"): partial(case, *link)},
                                      warm_up=False)
    return cases


# ---- memory ----

BUFFER_BYTES = 64 << 20
PARTITION_KB_MAX = 8  # as docs/deploy/production.md states


def memory_of(session: Session, kind: str, source: Server, topics: Sequence[Topic]) -> Figures:
    def own_mb() -> float:
        return machine.rss_mb(target.pids[0], "RssAnon")

    def peak_until_done() -> float:
        peak = 0.0
        while not done.wait(0.005):
            peak = max(peak, own_mb())
        return peak

    count, done = session.options.partitions, threading.Event()
    target = session.start(kind, properties={"link.buffer.bytes": BUFFER_BYTES})
    target.has_many_partitions, empty_mb = True, own_mb()
    with ThreadPoolExecutor(1) as pool:
        sampler = pool.submit(peak_until_done)
        try:
            Link(target.cluster, source.cluster).create()
            for topic in topics:
                wait_for_copy(target, topic, 0.2)
            time.sleep(2 * scale.REST_S)
        finally:
            done.set()
    peak_mb, rest_mb = sampler.result(), own_mb()
    for topic in topics:
        target.read(topic)
    target.first.kill()
    return {"peak_mb": peak_mb, "partition_kb": 1000 * (rest_mb - empty_mb) / count,
            "peak_partition_kb": 1000 * max(0, peak_mb - empty_mb - BUFFER_BYTES / 1e6) / count}


def memory(session: Session) -> Cases:
    source = session.start(FLUXMQ, name="source")
    topics = source.create_many(session.options.partitions)
    for topic in topics:
        source.produce(topic, 60, size=1024, batch=16, connections=topic.partitions, partitions=topic.partitions,
                       mb=1 + topic.partitions // 32)
    return {kind: [memory_of(session, kind, source, topics)] for kind in target_kinds(session)}


LINES = {
    "links-cpu": Line(
        "CPU time of a copy",
        f"The source gets {{megabytes}} MB at full speed, in {PARTITIONS} partitions and in uncompressed batches of "
        "about 64 KB. A turn ends when the target has all records.",
        cpu_time, {"rounds": 3, "megabytes": 200, "warm": 45}, ["cpu_per_gb"],
        [Target("cpu_per_gb", MIRROR_MAKER, 0.2)]),
    "links-rate": Line(
        "One partition over a round trip of 100 ms",
        "One partition of the source gets {megabytes} MB at full speed, and the round trip takes 100 ms. The time runs "
        "from the first write until the mirror has all records.",
        rate, {"rounds": 3, "megabytes": 400}, ["mb_per_s"],
        [Target("mb_per_s", None, 50, is_minimum=True, variant=LARGE)]),
    "links-lag": Line(
        "Lag at a steady load",
        f"The source gets 1,000 batches of 10 KB per second in {PARTITIONS} partitions. The lag lasts from when a "
        f"record was due at the producer until a consumer of the mirror has it. The first {RAMP_S} s are left out.",
        lag, {"rounds": 3, "seconds": 6}, ["p50", "p99"],
        [Target("p99", None, 2 * ms + 20, variant=f"A round trip of {ms} ms") for ms in ROUND_TRIPS_MS]),
    "links-memory": Line(
        "{partitions:,} mirrored partitions",
        f"A new link copies about 32 KB from each partition, with a `link.buffer.bytes` of {BUFFER_BYTES >> 20} MiB. "
        "The memory is the target's, without mapped files. The figures for a partition leave out the empty node.",
        memory, {"partitions": 10_000}, ["peak_mb", "peak_partition_kb", "partition_kb"],
        [Target("peak_partition_kb", None, PARTITION_KB_MAX), Target("partition_kb", None, PARTITION_KB_MAX)]),
}
