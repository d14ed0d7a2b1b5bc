"""The lines of the suite, in the order in which they run, with their targets."""

from collections.abc import Callable
from dataclasses import dataclass
from functools import partial

from bench.suite import consume_lines, java_lines, produce_lines, shape_lines
from bench.lines.produce import REQUESTS_1M, REQUESTS_16K
from bench.runner.session import FLOOR, KAFKA, RELEASE, Cases, Session
from bench.lines.shapes import ALONE, TENTH
from bench.runner.targets import Target


@dataclass(frozen=True)
class Line:
    title: str  # It may name options, as in {idle}.
    measure: Callable[[Session], Cases]
    targets: list[Target]
    also_shown: tuple[str, ...] = ()

    def figures(self) -> list[str]:
        return list(dict.fromkeys([*(target.figure for target in self.targets), *self.also_shown]))


def large(size: str, shape: dict[str, int], is_warm: bool) -> Line:
    return Line(
        f"Produce, {size} requests, {'warm' if is_warm else 'untouched'} memory",
        partial(produce_lines.large_requests, shape=shape, is_warm=is_warm),
        [Target("cpu_per_gb", FLOOR, 1.3), Target("cpu_per_gb", KAFKA, 1)],
        ("mb_per_s",),
    )


def java(what: str, load: java_lines.Workload) -> Line:
    return Line(
        f"Four Java producers, {what}",
        partial(java_lines.compared, load=load),
        [Target("rate", KAFKA, 1.5, is_minimum=True, or_client_bound=True)],
        ("cpu_per_record", "client_cpu_per_record"),
    )


def sustained(what: str, load: java_lines.Workload, rate: int) -> Line:
    return Line(
        f"Four Java producers for {{sustain}} s, {what}",
        partial(java_lines.sustained, load=load),
        [Target("rate", None, rate, is_minimum=True)],
        ("slowest_second", "client_cores", "broker_cores", "consumer_cores", "idle_cores", "device_mb_per_s"),
    )


NO_COST_OF_IDLE = [Target("p50", ALONE, 1.3), Target("cpu_per_record", ALONE, 1.3)]

LINES = {
    "16k": large("16 KB", REQUESTS_16K, is_warm=True),
    "16k-untouched": large("16 KB", REQUESTS_16K, is_warm=False),
    "1m": large("1 MB", REQUESTS_1M, is_warm=True),
    "1m-untouched": large("1 MB", REQUESTS_1M, is_warm=False),
    "small": Line(
        "One 100 B record per request, 64 connections",
        produce_lines.small_requests,
        [Target("cpu_per_record", KAFKA, 0.2)],
        ("rate",),
    ),
    "tail": Line(
        "Produce and consume at the tail",
        consume_lines.tail,
        [Target("cpu_per_gb", KAFKA, 0.25)],
        ("p50", "p99"),
    ),
    "cached": Line(
        "Catch up from the page cache",
        partial(consume_lines.catch_up, is_cold=False),
        [],
        ("cpu_per_gb", "mb_per_s"),
    ),
    "cold": Line(
        "Catch up from a cold disk",
        partial(consume_lines.catch_up, is_cold=True),
        [Target("cpu_per_gb", KAFKA, 0.5)],
        ("mb_per_s", "from_disk"),
    ),
    "beside-cold": Line(
        "The tail beside a cold reader",
        consume_lines.tail_beside_cold,
        [Target("p99", ALONE, 2)],
        ("p50", "reader_mb_per_s"),
    ),
    "flush": Line(
        "`flush.messages=1`, 16 producers",
        partial(produce_lines.flushed, producers=16),
        [Target("rate", KAFKA, 5, is_minimum=True), Target("device_kb", FLOOR, 1.5)],
    ),
    "flush-one": Line(
        "`flush.messages=1`, one producer",
        partial(produce_lines.flushed, producers=1),
        [Target("device_kb", FLOOR, 1.5)],
        ("rate",),
    ),
    "java": java("740 B", java_lines.JSON),
    "java-lz4": java("100 B with lz4", java_lines.LZ4),
    "minute": sustained("740 B", java_lines.JSON, 600_000),
    "minute-lz4": sustained("100 B with lz4", java_lines.LZ4, 1_000_000),
    "replicated": Line(
        "Three replicas, `acks=all`, 1,000 records/s",
        produce_lines.replicated,
        [Target("p99", KAFKA, 0.2)],
        ("p50", "cpu_per_record", "rss_mb"),
    ),
    "idle": Line("`acks=all` beside {idle:,} idle partitions", shape_lines.idle_replicas, NO_COST_OF_IDLE),
    "consumer": Line("Fetch beside {idle:,} idle partitions", shape_lines.idle_in_session, NO_COST_OF_IDLE),
    "spread": Line(
        "Three replicas, small batches over 500 of {spread:,} partitions",
        shape_lines.spread,
        [Target("rate", RELEASE, 5, is_minimum=True, or_client_bound=True), Target("cpu_per_record", RELEASE, 0.2)],
    ),
    "many": Line(
        "{many:,} partitions on one node",
        shape_lines.many_partitions,
        # Ten times the partitions count as linear if they cost at most 13 times as much.
        [
            Target("start_s", None, 3),
            Target("rss_mb", None, 300),
            Target("start_s", TENTH, 13),
            Target("rss_mb", TENTH, 13),
        ],
        ("start_cpu_s", "stop_s"),
    ),
}
JAVA = ["java", "java-lz4", "minute", "minute-lz4"]
SHAPES = ["flush-one", "idle", "consumer", "spread", "many"]
