"""The tables of the manual and the README. All of their figures are of one build on one machine."""

import statistics
from collections.abc import Sequence
from dataclasses import dataclass

from bench.lines.catalog import HEADLINE
from bench.lines.commits import SYNC_MS
from bench.lines.failover import WATCHFUL
from bench.report.fairness import caveats, publishable
from bench.report.results import Results
from bench.report.tables import ABSENT, cell, paragraph, table
from bench.runner.figures import FLUXMQ, KAFKA, case_name


@dataclass(frozen=True)
class Figure:
    line: str
    name: str
    variant: str = ""
    suffix: str = ""  # of the server's name, as in "fluxmq alone"

    def of(self, server: str, results: Results) -> str:
        cases = results[self.line].cases if self.line in results else {}
        return cell(cases, case_name(server + self.suffix, self.variant), self.name)


@dataclass(frozen=True)
class Row:
    load: str  # It may name options of the first figure's line.
    unit: str
    figures: Sequence[Figure]
    in_readme: bool = False

    def is_in(self, results: Results) -> bool:
        return all(figure.of(FLUXMQ, results) != ABSENT for figure in self.figures)

    def cells(self, results: Results) -> list[str]:
        found = [[figure.of(server, results) for figure in self.figures] for server in (FLUXMQ, KAFKA)]
        numbers = [ABSENT if set(cells) == {ABSENT} else " / ".join(cells) for cells in found]
        return [self.load.format(**results[self.figures[0].line].options), self.unit, *numbers]


def of_line(line: str, *names: str, variant: str = "") -> list[Figure]:
    return [Figure(line, name, variant) for name in names]


def p99_beside(what: str, line: str) -> Row:
    return Row(f"Produce with / without {what}", "p99 in ms", [Figure(line, "p99", suffix=s) for s in ("", " alone")])


PER_MB = "CPU ms per MB / p99 in ms"
EXACTLY_ONCE, COMMITTERS = "16 producers, with an offset commit", "200 connections"
ROWS = [
    Row("Three nodes, TLS and lz4: {rate:,} keyed records of 4 KB per second, librdkafka", PER_MB,
        of_line("production-librdkafka", "cpu_per_mb", "p99"), in_readme=True),
    Row("Three nodes, TLS and lz4: {rate:,} keyed records of 4 KB per second, Java", PER_MB,
        of_line("production-java", "cpu_per_mb", "p99")),
    Row("Three nodes, 120 partitions: {rate:,} keyed records of 500 B per second, librdkafka",
        "CPU µs per record / p99 in ms", of_line("ordinary-librdkafka", "cpu_per_record", "p99"), in_readme=True),
    Row("One node: librdkafka produces records of 1 KB", "CPU µs per record / records per second",
        of_line("single-librdkafka", "cpu_per_record", "rate", variant="1 KB, `acks=all`"), in_readme=True),
    Row("One node: JSON in batches of 80 KB, with lz4 / zstd", "CPU s per GB",
        [Figure(line, "cpu_per_gb", "batches of 80 KB") for line in ("lz4", "zstd")]),
    Row("Three nodes: transactions of 16 producers, each with an offset commit", "CPU µs for each / number per second",
        of_line("transactions-rate", "cpu_per_transaction", "transaction_rate", variant=EXACTLY_ONCE), in_readme=True),
    Row("Three nodes: {groups:,} groups commit offsets", "CPU µs per offset / offsets per second",
        of_line("commits-cpu", "cpu_per_offset", "commit_rate", variant=COMMITTERS)),
    Row(f"Those transactions / offsets, if a sync takes {SYNC_MS} ms", "Number per second",
        [Figure("transactions-slow", "transaction_rate", EXACTLY_ONCE),
         Figure("commits-slow", "commit_rate", COMMITTERS)]),
    Row("`flush.messages=1` on XFS, {partitions} partitions: one small record at a time / 2,000 per second, batched",
        "Bytes written for each byte",
        [Figure("flush-xfs", "device_per_byte", variant)
         for variant in ("a producer for each partition", "librdkafka, 2,000 records/s")]),
    p99_beside("the log cleaner", "compaction-latency"),
    p99_beside("uploads and a reader of the bucket", "tier-produce"),
    Row("Failover after `kill -9` / after a silent loss of a node", "Pause in ms",
        [Figure(line, "gap_ms", "librdkafka") for line in ("failover-kill", "failover-cut")], in_readme=True),
    Row("That silent loss, if the client refreshes its metadata every 200 ms", "Pause in ms",
        of_line("failover-cut", "gap_ms", variant=WATCHFUL), in_readme=True),
    Row("An idle node with one topic", "Start in s / resident MB",
        [Figure("scale-start", "start_s", "after a clean stop"), Figure("scale-idle", "rss_mb")], in_readme=True),
    Row("`fluxmq lab` with three nodes", "Start in s / resident MB", of_line("lab", "ready_s", "rss_mb")),
]


def of_one_build(results: Results) -> Results:
    """The headline lines of the build and the machine that have the most of them."""
    origins = {name: (r.version, r.machine) for name, r in results.items() if name in HEADLINE}
    return {name: results[name] for name, origin in origins.items() if origin == statistics.mode(origins.values())}


def left_out(results: Results) -> list[str]:
    """The headline lines that lack a figure, or have it from another build or machine."""
    shown = of_one_build(results)
    return list(dict.fromkeys(f.line for row in ROWS for f in row.figures if f.of(FLUXMQ, shown) == ABSENT))


def of_rows(rows: list[Row], results: Results) -> str:
    usable = publishable(of_one_build(results))
    rows = [row for row in rows if row.is_in(usable)]
    if not rows:
        return "This has not been measured."
    shown = {figure.line: usable[figure.line] for row in rows for figure in row.figures}
    first = next(iter(shown.values()))
    body = table(["Load", "Figures", FLUXMQ, KAFKA], [row.cells(shown) for row in rows], text_columns=2)
    return f"{body}\n\n" + paragraph([f"These figures are of {first.version}, on {first.machine}.", *caveats(shown)])


def for_manual(results: Results) -> str:
    return of_rows(ROWS, results)


def for_readme(results: Results) -> str:
    return of_rows([row for row in ROWS if row.in_readme], results)
