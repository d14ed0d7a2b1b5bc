"""The lines that a plain `./dev bench` runs, with their targets."""

from functools import partial

from bench.lines import consume, java, produce, scale, shapes
from bench.runner.figures import ALONE, BASELINE, FLOOR, KAFKA, TENTH
from bench.runner.line import Line
from bench.runner.targets import KAFKAS_PACE, KAFKAS_RATE, Target

TURNS = {"rounds": 3, "seconds": 2, "warm": 4}
LONG = TURNS | {"seconds": 10}  # of the lines beside Kafka
BY_BYTES, BY_RECORDS, PACED = ["mb_per_s", "cpu_per_gb"], ["rate", "cpu_per_record"], ["p50", "p99", "cpu_per_record"]
NO_COST_OF_IDLE = [Target("p50", ALONE, 1.3), Target("cpu_per_record", ALONE, 1.3)]
JSON, LZ4 = "740 B records in batches of 128 KB", "100 B records in batches of 1 MB with lz4"
JAVA = "The Java producers write to three partitions with `acks=1`."
BACKLOG = "A backlog has batches of 62 KB."
FLUSHED = "With `flush.messages=1`, each producer has one 1 KB record in flight."
ON_SCHEDULE = "The producer sends on eight connections in turn."

shared = partial(Line, shared_nodes=1)


def large(what: str, shape: dict[str, int], is_warm: bool) -> Line:
    return shared(
        f"Produce {what}" + ("" if is_warm else ", into untouched memory"),
        "The producer has five requests in flight on one connection, with `acks=1`.",
        partial(produce.large_requests, shape=shape, is_warm=is_warm), LONG, BY_BYTES,
        [KAFKAS_RATE, Target("cpu_per_gb", FLOOR, 1.3), Target("cpu_per_gb", KAFKA, 1)])


def compressed(name: str, codec: int) -> Line:
    return shared(
        f"Produce JSON with {name}",
        "The producer has five requests in flight, with `acks=1`. Sizes and rates count bytes before compression.",
        partial(produce.compressed, codec=codec), LONG, BY_BYTES,
        [KAFKAS_RATE, Target("cpu_per_gb", FLOOR, 1.3), Target("cpu_per_gb", KAFKA, 1)])


def four_producers(what: str, load: java.Workload, *more: Target) -> Line:
    return shared(
        f"Four Java producers, {what}", JAVA, partial(java.compared, load=load), LONG, BY_RECORDS,
        [KAFKAS_RATE, *more])


def sustained(what: str, load: java.Workload, target: Target) -> Line:
    return shared(
        f"Four Java producers, {what}, for {{sustain}} s with retention and a consumer", JAVA,
        partial(java.sustained, load=load), {"rounds": 1, "warm": 4, "sustain": 60}, BY_RECORDS, [target])


LINES = {
    "16k": large("100 B records in requests of 16 KB", produce.REQUESTS_16K, is_warm=True),
    "16k-untouched": large("requests of 16 KB", produce.REQUESTS_16K, is_warm=False),
    "1m": large("1 KB records in requests of 1 MB", produce.REQUESTS_1M, is_warm=True),
    "1m-untouched": large("requests of 1 MB", produce.REQUESTS_1M, is_warm=False),
    "lz4": compressed("lz4", produce.LZ4),
    "zstd": compressed("zstd", produce.ZSTD),
    "small": shared(
        "Produce one 100 B record per request, on 64 connections",
        "Each of the 64 connections has one request in flight, with `acks=1`.",
        produce.small_requests, LONG, BY_RECORDS, [KAFKAS_RATE, Target("cpu_per_record", KAFKA, 1)]),
    "tail": shared(
        "To a consumer: 2,000 batches of 16 KB per second", ON_SCHEDULE,
        consume.tail, LONG, PACED, [KAFKAS_PACE, Target("cpu_per_gb", KAFKA, 0.25)]),
    "cached": shared(
        "Consume a backlog from the page cache", BACKLOG,
        partial(consume.catch_up, is_cold=False), LONG, BY_BYTES, [KAFKAS_RATE]),
    "cold": shared(
        "Consume a backlog from the disk", BACKLOG,
        partial(consume.catch_up, is_cold=True), LONG, BY_BYTES,
        [KAFKAS_RATE, Target("cpu_per_gb", KAFKA, 1), Target("cpu_per_gb", BASELINE, 1.1)], release=21),
    "beside-cold": shared(
        "To a consumer: 1,000 records of 1 KB per second, beside a reader of the disk", ON_SCHEDULE,
        consume.tail_beside_cold, LONG, PACED, [KAFKAS_PACE, Target("p99", ALONE, 2)]),
    "flush": shared(
        "16 producers with `flush.messages=1`", FLUSHED, partial(produce.flushed, producers=16), LONG, BY_RECORDS,
        [KAFKAS_RATE, Target("rate", KAFKA, 5, is_minimum=True), Target("device_kb", FLOOR, 1.5)]),
    "flush-one": shared(
        "One producer with `flush.messages=1`", FLUSHED,
        partial(produce.flushed, producers=1), LONG, BY_RECORDS, [KAFKAS_RATE, Target("device_kb", FLOOR, 1.5)]),
    "java": four_producers(JSON, java.JSON),
    "java-lz4": four_producers(LZ4, java.LZ4, Target("cpu_per_record", FLOOR, 1.3)),
    "minute": sustained("740 B", java.JSON, Target("rate", FLOOR, 0.9, is_minimum=True)),
    "minute-lz4": sustained("100 B with lz4", java.LZ4, Target("rate", None, 1_000_000, is_minimum=True)),
    "io-uring": Line(
        "With `io.uring.enable=true`", "Each of 64 connections has one request with one 100 B record in flight.",
        produce.io_uring, {"rounds": 21, "seconds": 0.2}, BY_RECORDS, relative_to=produce.WITHOUT_URING),
    "replicated": Line(
        "To three replicas (`acks=all`): 1,000 records of 100 B per second", ON_SCHEDULE,
        produce.replicated, LONG, PACED, [KAFKAS_PACE, Target("p99", KAFKA, 0.2)], shared_nodes=3),
    "idle": Line(
        "To three replicas: 2,000 records of 100 B per second, beside {idle:,} idle partitions", ON_SCHEDULE,
        shapes.idle_replicas, TURNS | {"idle": 10_000}, PACED, NO_COST_OF_IDLE),
    "consumer": Line(
        "To a consumer: 2,000 records of 100 B per second, beside {idle:,} idle partitions in its Fetch", ON_SCHEDULE,
        shapes.idle_in_session, TURNS | {"idle": 10_000}, PACED, NO_COST_OF_IDLE),
    "spread": Line(
        "Three replicas, `acks=all`: librdkafka spreads 200 B records over 500 of {spread:,} partitions",
        "librdkafka has at most 2,000 records in flight.",
        shapes.spread, TURNS | {"seconds": 3, "spread": 6_000}, BY_RECORDS,
        [Target("rate", BASELINE, 5, is_minimum=True, or_client_bound=True), Target("cpu_per_record", BASELINE, 0.2)],
        release=6),
    "many": Line(
        "{many:,} partitions", scale.START, scale.many_partitions, {"rounds": 3, "many": 100_000}, scale.OF_STARTS,
        # Ten times the partitions count as linear if they cost at most 13 times as much.
        [Target("start_s", None, 3), Target("start_s", BASELINE, 0.5), Target("rss_mb", None, 200),
         Target("start_s", TENTH, 13), Target("rss_mb", TENTH, 13)], release=10),
}
