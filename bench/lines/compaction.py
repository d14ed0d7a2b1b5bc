"""The lines on the log cleaner of one node. It has its default settings, but looks for work every 100 ms."""

import os
import statistics
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from functools import partial
from pathlib import Path

from bench.runner import machine
from bench.runner.figures import ALONE, KAFKA, TENTH, Cases, Figures
from bench.runner.line import Line
from bench.runner.servers import Server, Topic
from bench.runner.session import PROMPT_DELETION, Session, latency_of, turns_of
from bench.runner.targets import Target
from tests.support.harness.wait import patiently
from tests.support.harness.wire import kafka as wire

PROPERTIES = PROMPT_DELETION | {"log.cleaner.backoff.ms": 100}
TOPIC = {"cleanup.policy": "compact", "min.cleanable.dirty.ratio": 1, "segment.bytes": 128 << 20,
         "file.delete.delay.ms": 0}
VALUES = {f"{name} records{suffix}": (size, codec)
          for name, size in (("100 B", 100), ("1 KB", 1000)) for suffix, codec in (("", "none"), (" with lz4", "lz4"))}
RECORD_OVERHEAD = 25  # the key, the lengths and the deltas
PATIENCE_S = 300


@contextmanager
def dirty_topic(server: Server, records: int, keys: int, size: int = 100, codec: str = "none") -> Iterator[Topic]:
    """A partition that is rolled and on the disk. The cleaner leaves it alone until clean() lowers its ratio."""
    with server.topic(configs=TOPIC) as topic, server.first.connect() as conn:
        wire.produce(conn, topic.name, 0, wire.encode_batch([(b"first", b"", [])], timestamp_ms=1))
        server.clients.run("keyed_load", server.first.bootstrap, topic.name, records, keys, size, codec)
        # This record is younger than segment.ms allows, so the segment rolls.
        wire.produce(conn, topic.name, 0, wire.encode_batch([(b"last", b"", [])]))
        os.sync()
        yield topic


def clean(server: Server, topic: Topic, meanwhile: Callable[[], None] = lambda: time.sleep(0.01)) -> Figures:
    """Lasts until the whole partition is clean and the old segments are deleted."""
    *closed, active = sorted(server.files(topic))
    data, size, end = Path(server.first.log_dirs[0]), sum(map(os.path.getsize, closed)), int(Path(active).stem)

    def is_clean() -> bool:
        """the end of the cleaning"""
        meanwhile()
        with suppress(FileNotFoundError):
            if server.is_kafka:
                return f"{topic.name} 0 {end}\n" in (data / "cleaner-offset-checkpoint").read_text()
            return f"cleaned_offset: {end}\n" in (data / f"{topic.name}-0/fluxmq-cleaned").read_text()
        return False

    def has_freed_space() -> bool:
        """the removal of the old segments"""
        return not [*data.glob(f"{topic.name}-0/*.deleted"), *data.glob(f"{topic.name}-0.*")]

    with machine.warm_memory(size), server.first.connect() as conn, server.cost() as cost:
        began = time.monotonic()
        wire.set_topic_configs(conn, topic.name, {"min.cleanable.dirty.ratio": "0.01"})
        patiently(is_clean, PATIENCE_S, pause=0)
        mb_per_s = size / 1e6 / (time.monotonic() - began)
        patiently(has_freed_space, PATIENCE_S)
    return {"cleaning_rate": size / 1e6 / cost.cpu_s, "cpu_s": cost.cpu_s, "mb_per_s": mb_per_s} | cost.warmth()


def rates(session: Session) -> Cases:
    def case(server: Server, value: tuple[int, str], _seconds: float) -> Figures:
        records = session.options.megabytes * 1_000_000 // (value[0] + RECORD_OVERHEAD)
        with dirty_topic(server, records, records // 4, *value) as topic:
            return clean(server, topic)

    return session.in_turns(turns_of(session.start_both(1, PROPERTIES), VALUES, case))


def with_keys(server: Server, keys: int) -> Figures:
    def sample() -> None:
        memory.append(machine.rss_mb(server.first.pid, "RssAnon"))
        time.sleep(0.01)

    memory: list[float] = []
    with dirty_topic(server, keys * 3 // 2, keys) as topic:
        sample()
        figures = clean(server, topic, sample)
    sample()
    if not server.is_kafka:
        figures |= {"added_mb": max(memory) - memory[0], "kept_mb": memory[-1] - memory[0]}
        figures["map_bytes"] = server.first.metric("fluxmq_log_cleaner_map_bytes")
    return figures


def many_keys(session: Session) -> Cases:
    keys = session.options.keys
    cases: Cases = {}
    for server in session.start_both(1, PROPERTIES):
        _warm_up, tenth, whole = (with_keys(server, count) for count in (keys // 10, keys // 10, keys))
        cases |= {server.name: [whole], f"{KAFKA}, {TENTH}" if server.is_kafka else TENTH: [tenth]}
    return cases


def latency(session: Session) -> Cases:
    def case(server: Server, cleans: bool, seconds: float) -> Figures:
        def probe() -> None:
            runs.append(latency_of(server.produce(other, 0.2, rate=2000, connections=8)))

        runs: list[Figures] = []
        with server.topic() as other, server.cost() as cost:
            if cleans:
                with dirty_topic(server, records, records // 4) as topic:
                    clean(server, topic, probe)
            else:
                for _ in range(1 + int(seconds / 0.2)):
                    probe()
        # The cleaning has ended during the last run.
        return {name: statistics.median(run[name] for run in runs[:-1] or runs) for name in runs[0]} | cost.warmth()

    records, turns = 4 * session.options.megabytes * 1_000_000 // (100 + RECORD_OVERHEAD), {}
    for server in session.start_both(1, PROPERTIES):
        turns[server.name] = partial(case, server, True)
        turns[f"{server.name} alone"] = partial(case, server, False)
    return session.in_turns(turns)


OPTIONS = {"rounds": 3, "warm": 20, "megabytes": 128}
LINES = {
    "compaction-rate": Line(
        "Cleaning {megabytes} MB",
        "The cleaner keeps a quarter of a partition's records, and its rate counts the bytes on the disk.",
        rates, OPTIONS, ["cleaning_rate"],
        [Target("mb_per_s", KAFKA, 1, is_minimum=True), Target("cleaning_rate", KAFKA, 2, is_minimum=True)]),
    "compaction-keys": Line(
        "Cleaning {keys:,} keys", "The row with many keys has 1.5 records of 100 B for each.",
        many_keys, {"keys": 2_000_000}, ["cleaning_rate", "added_mb"],
        [Target("cpu_s", TENTH, 13), Target("kept_mb", None, 2), Target("map_bytes", None, 0)]),
    "compaction-latency": Line(
        "To one replica: 2,000 records of 100 B per second, beside the log cleaner",
        "Beside the cleaner, a round is the median of runs of 400 requests.",
        latency, OPTIONS, ["p50", "p99"], [Target("p99", ALONE, 2)]),
}
