"""The lines on tiered storage: remote reads, their effect on Produce, the cache's memory, and the start."""

import threading
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import AbstractContextManager, contextmanager
from functools import partial

from bench.lines import scale
from bench.lines.schemas import AS_LEFT, FROM_SNAPSHOT, force_snapshot
from bench.runner import machine
from bench.runner.distant_store import Relay, data_objects, distant_store, plain_gets, run_when_idle
from bench.runner.figures import ALONE, FLUXMQ, PLAIN_GETS, TENTH, Cases, Figures, case_name
from bench.runner.line import Line
from bench.runner.servers import Server, Settings, Topic
from bench.runner.session import PROMPT_DELETION, Session, latency_of
from bench.runner.targets import Target
from tests.cluster.tier.tiered_cluster import EARLIEST_LOCAL, STATIC_KEYS, store_properties
from tests.support.harness.wait import patiently
from tests.support.harness.wire import kafka as wire

DELAY_MS, PATIENCE_S = 30, 600
READER_THREADS = 10  # the default of remote.log.reader.threads
CACHE_BYTES, READERS = 256 << 20, 100
WRITER_MB_PER_S, READER_MB_PER_S = 20, 100
INTERVAL = "remote.log.manager.task.interval.ms"
TIERED = {"remote.storage.enable": "true", "segment.bytes": str(32 << 20), "local.retention.ms": "1000"}
BATCHES = {"size": 1024, "batch": 60}


def a_store(session: Session, delay_ms: float = DELAY_MS) -> AbstractContextManager[Relay]:
    return distant_store(session.clients.work / "store", delay_ms)


def start_node(session: Session, store: Relay, name: str = "", more: Settings | None = None,
               registry: bool = False) -> Server:
    properties = PROMPT_DELETION | store_properties(store.url) | STATIC_KEYS | {INTERVAL: 500} | dict(more or {})
    server = session.add(FLUXMQ, name=name, properties=properties, registry=registry)
    server.cluster.start()
    return server


def wait_until_remote(server: Server, topic: Topic, pause_s: float = 0.2) -> None:
    def offsets(timestamp: int) -> list[int]:
        found = wire.list_offsets(conn, [(topic.name, [(p, timestamp) for p in range(topic.partitions)])], 9)
        return [offset for _, _, offset in found.values()]

    with server.first.connect(timeout=PATIENCE_S) as conn:
        patiently(lambda: offsets(EARLIEST_LOCAL) == offsets(wire.LATEST), PATIENCE_S, pause_s,
                  "the deletion of all local records")


def remote_topics(server: Server, count: int, mb: int) -> list[Topic]:
    """Topics whose records are only in the bucket."""
    topics = [server.create(1, TIERED) for _ in range(count)]
    for topic in topics:
        server.produce(topic, PATIENCE_S, depth=2, mb=mb, **BATCHES)
    for topic in topics:
        wait_until_remote(server, topic)
    return topics


def read_rate(session: Session) -> Cases:
    def by_consumer(_seconds: float) -> Figures:
        server.cluster.nodes[1].stop()  # A new process has an empty cache.
        server.cluster.start()
        with server.cost() as cost:
            report = server.read(topic)
        return {"mb_per_s": report["bytes"] / 1e6 / report["seconds"], "cpu_per_gb": cost.cpu_s / report["bytes"] * 1e9}

    with a_store(session) as store:
        server = start_node(session, store)
        (topic,) = remote_topics(server, 1, session.options.megabytes)
        objects = data_objects(store)
        return session.in_turns({FLUXMQ: by_consumer,
                                 PLAIN_GETS: lambda _: {"mb_per_s": plain_gets(store, objects, READER_THREADS)}})


@contextmanager
def repeated_reads(server: Server, topic: Topic, rates: list[float]) -> Iterator[None]:
    """A consumer reads the topic again and again. Like the store, it stands for a process on another machine."""
    def read() -> None:
        run_when_idle()
        while not done.is_set():
            report = server.clients.run("fetch_load", server.first.port, topic.name, f"rate={READER_MB_PER_S}")
            server.check(topic, report)
            rates.append(report["bytes"] / 1e6 / report["seconds"])

    done = threading.Event()
    with ThreadPoolExecutor(1) as pool:
        reader = pool.submit(read)
        try:
            yield
        finally:
            done.set()
        reader.result()


def produce_latency(session: Session) -> Cases:
    def timed(configs: Settings, seconds: float) -> Figures:
        with server.topic(1, configs) as topic, machine.warm_memory(int(1.5e6 * WRITER_MB_PER_S * seconds)):
            return latency_of(server.produce(topic, seconds, connections=8, size=1000, batch=WRITER_MB_PER_S,
                                             rate=1000))

    def beside(seconds: float) -> Figures:
        rates: list[float] = []
        with repeated_reads(server, old, rates):
            figures = timed(TIERED, seconds)
        return figures | {"reader_mb_per_s": sum(rates) / len(rates)}

    with a_store(session) as store:
        server = start_node(session, store)
        (old,) = remote_topics(server, 1, session.options.megabytes)
        return session.in_turns({FLUXMQ: beside, ALONE: partial(timed, {"segment.bytes": TIERED["segment.bytes"]})})


def memory(session: Session) -> Cases:
    def own_mb() -> float:
        return machine.rss_mb(server.pids[0], "RssAnon")

    def case(_seconds: float) -> Figures:
        server.cluster.nodes[1].stop()  # The uploads' memory does not count.
        server.cluster.start()
        began, before = time.monotonic(), own_mb()
        peak = before
        with ThreadPoolExecutor(READERS) as pool:
            readers = [pool.submit(server.read, topic) for topic in topics]
            while not all(reader.done() for reader in readers):
                peak = max(peak, own_mb())
                time.sleep(0.005)
        total = sum(reader.result()["bytes"] for reader in readers)
        return {"added_mb": peak - before, "mb_per_s": total / 1e6 / (time.monotonic() - began)}

    with a_store(session) as store:
        server = start_node(session, store, more={"remote.log.cache.bytes": CACHE_BYTES})
        topics = remote_topics(server, READERS, session.options.megabytes)
        return session.in_turns({FLUXMQ: case}, warm_up=False)


def start_time(session: Session) -> Cases:
    def filled(name: str, uploads: int) -> Server:
        server = start_node(session, store, name, {INTERVAL: 20, "log.retention.check.interval.ms": 20,
                                                   "remote.log.storage.s3.prefix": f"uploads{uploads}"},
                            registry=True)
        topic = server.create(session.options.partitions, TIERED | {"local.retention.ms": "1"})
        for _ in range(uploads):
            scale.write_each(server, topic)
            wait_until_remote(server, topic, 0.02)
        server.read(topic)
        probes[name] = server.create()
        return server

    def case(server: Server, _seconds: float) -> Figures:
        scale.timed_stop(server)
        figures = scale.timed_start(server, probes[server.name])
        return figures | {"image_kb": server.first.metric('fluxmq_metadata_bytes{kind="topics"}') / 1000}

    def measured(variant: str) -> Cases:
        cases = session.in_turns({server.name: partial(case, server) for server in servers})
        return {case_name(name, variant): rounds for name, rounds in cases.items()}

    probes: dict[str, Topic] = {}
    with a_store(session, 0) as store:
        servers = [filled(FLUXMQ, 100), filled(TENTH, 10)]
        as_left = measured(AS_LEFT)
        for server in servers:
            force_snapshot(server)
        return as_left | measured(FROM_SNAPSHOT)


STORE = f"The store is SeaweedFS on the same machine, with {DELAY_MS} ms added to each request."
LINES = {
    "tier-read": Line(
        "One consumer of a tiered partition",
        f"{STORE} The consumer reads {{megabytes:,}} MB that are only in the bucket. The ratio is to "
        f"{READER_THREADS} threads that only download the same objects, in ranges of 4 MiB.",
        read_rate, {"rounds": 3, "megabytes": 1000}, ["mb_per_s"],
        [Target("mb_per_s", PLAIN_GETS, 0.7, is_minimum=True)], relative_to=PLAIN_GETS),
    "tier-produce": Line(
        "Produce beside uploads and a remote reader",
        f"A producer sends 1,000 batches of {WRITER_MB_PER_S} KB per second to a tiered topic, while a consumer reads "
        f"{{megabytes:,}} MB from the bucket again and again, at {READER_MB_PER_S} MB/s. The ratio is to the same "
        "producer without tiering and without that consumer. The store and the consumer run only on an idle core.",
        produce_latency, {"rounds": 5, "seconds": 6, "megabytes": 600}, ["p50", "p99"],
        [Target("p99", ALONE, 2), Target("reader_mb_per_s", None, 0.95 * READER_MB_PER_S, is_minimum=True)],
        relative_to=ALONE),
    "tier-memory": Line(
        f"{READERS} remote readers",
        f"Each consumer reads {{megabytes}} MB of its own topic from the bucket. The cache has its default limit of "
        f"{CACHE_BYTES / 1e6:.0f} MB. The memory is the node's peak, without mapped files.",
        memory, {"rounds": 3, "megabytes": 20}, ["added_mb", "mb_per_s"],
        [Target("added_mb", None, round(CACHE_BYTES / 1e6))]),
    "tier-start": Line(
        "Ten times the objects",
        "A node with {partitions} tiered partitions starts after a clean stop. The ratio is of 100 objects in each "
        "partition to 10. Each upload is an entry of the metadata log until the next snapshot.",
        start_time, {"rounds": 21, "partitions": 50}, ["start_s", "image_kb"],
        [Target("start_s", TENTH, 1.1, variant=variant) for variant in (AS_LEFT, FROM_SNAPSHOT)]
        + [Target("image_kb", TENTH, 1, variant=AS_LEFT)], relative_to=TENTH),
}
