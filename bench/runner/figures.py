"""The figures that a line can have, and the names of its cases."""

import statistics

FLUXMQ, KAFKA, FLOOR, BASELINE = "fluxmq", "Kafka", "floor", "baseline"
MIRROR_MAKER, MIRROR_MAKER_ALONE = "MirrorMaker 2 and its target", "MirrorMaker 2 alone"
ALONE, TENTH, PLAIN_GETS = "fluxmq alone", "a tenth", "plain GETs"

Figures = dict[str, float]
Cases = dict[str, list[Figures]]  # the figures of each round, for each case of a line

FIGURES = {
    "rate": "records/s",
    "highest_rate": "highest records/s",
    "kept_up": "kept up (1 or 0)",
    "slowest_second": "records in the slowest second",
    "mb_per_s": "MB/s",
    "cpu_per_gb": "CPU s per GB",
    "cpu_per_mb": "CPU ms per MB before compression",
    "cpu_per_record": "CPU µs per record",
    "client_cpu_per_record": "clients' CPU µs per record",
    "requests_per_record": "requests per record",
    "requests_per_mb": "requests per MB",
    "sleeps_per_record": "sleeps per record",
    "sleeps_per_mb": "sleeps per MB",
    "copies": "copies of a stored byte",
    "kernel_copies": "copies by system calls",
    "user_copies": "copies in user space",
    "zeros": "zeros written for a stored byte",
    "p50": "p50 in ms",
    "p99": "p99 in ms",
    "rss_mb": "resident MB",
    "pss_mb": "MB with shared pages counted once",
    "device_kb": "KB to the device per record",
    "device_per_byte": "bytes to the device per byte",
    "device_ios": "I/Os per record",
    "ios": "I/Os of one disk in a second",
    "device_mb_per_s": "MB/s to the device",
    "from_disk": "% read from the disk",
    "reader_mb_per_s": "cold reader's MB/s",
    "start_s": "start in s",
    "start_cpu_s": "CPU s of the start",
    "scrape_cpu_ms": "CPU ms of a scrape",
    "stop_s": "clean stop in s",
    "client_cores": "cores of the producers",
    "broker_cores": "cores of the broker",
    "consumer_cores": "cores of the checking consumer",
    "idle_cores": "idle cores",
    "p999": "p99.9 in ms",
    "replication_ms": "ms that acks=all adds to p50",
    "consume_rate": "records/s read",
    "consume_cpu_per_gb": "CPU s per GB read",
    "consume_cpu_per_record": "CPU µs per record read",
    "leader_s": "s until leaders are named",
    "acknowledged_s": "s until all acknowledge",
    "delay_s": "s that the groups add",
    "rejoin_s": "s to rejoin the ISRs",
    "crash_start_s": "start after kill -9 in s",
    "added_mb": "added MB",
    "kept_mb": "MB kept afterwards",
    "peak_mb": "peak MB",
    "consume_peak_mb": "reader's peak MB",
    "connection_kb": "KB per connection",
    "descriptors": "file descriptors",
    "maps": "memory maps",
    "map_bytes": "bytes of the idle key map",
    "gap_ms": "pause in ms",
    "usual_gap_ms": "pause before the fault in ms",
    "all_start_s": "s when all start",
    "all_start_own_ms": "the broker's ms of a start",
    "join_s": "s when one joins",
    "join_own_ms": "the broker's ms of a join",
    "crash_s": "s when one crashes",
    "crash_own_ms": "the broker's ms of a crash",
    "leave_s": "s when one leaves",
    "leave_own_ms": "the broker's ms of a leave",
    "heartbeats": "heartbeats when settled",
    "commit_rate": "offsets/s",
    "turn_ms": "longest turn of a worker in ms",
    "transaction_rate": "transactions/s",
    "cpu_per_transaction": "CPU µs per transaction",
    "visible_p50": "p50 to a consumer in ms",
    "visible_p99": "p99 to a consumer in ms",
    "cleaning_rate": "MB per CPU second",
    "compiler_share": "share of the JIT compiler",
    "cpu_s": "CPU s",
    "quota_share": "rate over quota",
    "lookups_per_cpu_s": "lookups per CPU second",
    "lookup_rate": "lookups/s",
    "cpu_ns_per_record": "CPU ns per record",
    "added_s": "added s of the start",
    "added_cpu_s": "added CPU s of the start",
    "cpu_per_offset": "CPU µs per offset",
    "device_per_offset": "bytes to the device per offset",
    "snapshots": "snapshots of one node",
    "partition_kb": "KB per partition afterwards",
    "peak_partition_kb": "peak KB per partition beyond the buffer",
    "ready_s": "s until all are ready",
    "image_kb": "KB of metadata",
    "plan_s": "s for a plan",
    "steps": "steps of the plan",
    "spread_percent": "% between the fullest and the emptiest disk",
    "moved_ratio": "bytes moved over those that had to",
    "balance_s": "s until the last move",
    "writes": "writes when settled",
    "leader_commit_us": "leader's meta thread, µs per commit",
    "bystander_commit_us": "bystander, µs per commit",
    "leader_transaction_us": "leader's meta thread, µs per transaction",
    "bystander_transaction_us": "bystander, µs per transaction",
    "leader_growth": "leader's cost of a commit over that with 3 brokers",
    "meta_turn_ms": "longest turn in ms",
    "silence_ms": "longest silence in ms",
    "elections": "leaders that the voters have newly seen",
    "refused": "refused commits",
    "busiest_share": "busiest worker over an even share",
    "worker_cores": "cores of all workers",
    "workers_cost": "CPU time over that of one worker",
}
FIGURES |= {f"max_{name}": f"{text}, worst" for name, text in FIGURES.items()}


def higher_is_better(figure: str) -> bool:
    return figure.endswith(("rate", "per_s", "per_cpu_s"))


def case_name(server: str, variant: str) -> str:
    return f"{server}: {variant}" if variant else server


def by_variant(cases: Cases) -> dict[str, Cases]:
    """A line may run several variants of its load. Only cases of the same variant are compared."""
    variants: dict[str, Cases] = {}
    for name, rounds in cases.items():
        server, _, variant = name.partition(": ")
        variants.setdefault(variant, {})[server] = rounds
    return variants


def values(cases: Cases, case: str, figure: str) -> list[float]:
    name = figure.removeprefix("max_")
    return [figures[name] for figures in cases.get(case, []) if name in figures]


def summary(cases: Cases, case: str, figure: str) -> float | None:
    """The median of the rounds, or their maximum if the figure's name begins with max_."""
    if not (found := values(cases, case, figure)):
        return None
    return max(found) if figure.startswith("max_") else statistics.median(found)


def number(value: float | None) -> str:
    """Three significant digits."""
    if value is None:
        return ""
    rounded = float(f"{value:.3g}")
    if rounded >= 100 or rounded == 0:
        return f"{rounded:,.0f}"
    return f"{rounded:#.3g}" if rounded >= 0.1 else f"{rounded:.3f}"
