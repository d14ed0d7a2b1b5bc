"""The tables of the manual and the README, and its chart. All of their figures are of one build on one machine."""

import statistics
from dataclasses import dataclass

from bench.lines.bulk import FULL, PACED
from bench.lines.catalog import HEADLINE
from bench.lines.failover import LED, ORDINARY as ONE_PARTITION, RDKAFKA, WATCHFUL
from bench.report import chart
from bench.report.fairness import caveats, publishable
from bench.report.results import Results
from bench.report.tables import ABSENT, build_name, paragraph, table
from bench.runner.figures import FLUXMQ, KAFKA, case_name, higher_is_better, number, summary

CHART = "bench/plots/figures.svg"


@dataclass(frozen=True)
class Row:
    """One figure of fluxmq, and Kafka's beside it."""

    text: str  # It may name the line's options, and the load's {mb_per_s}.
    line: str
    variant: str
    figure: str
    unit: str
    in_readme: bool = False  # only if Kafka's figure may be published
    panel: str = ""  # its title in the README's chart

    def value(self, server: str, results: Results, figure: str = "") -> float | None:
        cases = results[self.line].cases if self.line in results else {}
        return summary(cases, case_name(server, self.variant), figure or self.figure)

    def cell(self, server: str, results: Results) -> str:
        value = self.value(server, results)
        return ABSENT if value is None else f"{number(value)} {self.unit}"

    def filled(self, text: str, results: Results) -> str:
        return text.format(**results[self.line].options, mb_per_s=number(self.value(FLUXMQ, results, "mb_per_s")))


PRODUCTION = "{rate:,} keyed records of 4 KB per second, with TLS and lz4"
ORDINARY = "librdkafka, {rate:,} keyed records of 500 B per second to 120 partitions"
ROWS = [
    Row("Throughput of 1 KB records", "bulk", FULL, "mb_per_s", "MB/s", True, "Throughput with three replicas"),
    Row("Throughput of 1 KB records with TLS", "bulk-tls", FULL, "mb_per_s", "MB/s", True),
    Row("CPU time per MB at full speed", "bulk", FULL, "cpu_per_mb", "ms", True, "CPU time per MB"),
    Row("CPU time per MB at full speed with TLS", "bulk-tls", FULL, "cpu_per_mb", "ms", True),
    Row("p99 from producer to consumer at {mb_per_s} MB/s", "bulk", PACED, "p99", "ms", True,
        "p99 latency at {mb_per_s} MB/s"),
    Row("p99 with TLS at {mb_per_s} MB/s", "bulk-tls", PACED, "p99", "ms"),
    Row(f"CPU time per MB: librdkafka, {PRODUCTION}", "production-librdkafka", "", "cpu_per_mb", "ms", True),
    Row("p99 of that load", "production-librdkafka", "", "p99", "ms"),
    Row("CPU time per MB: the same load from Java clients", "production-java", "", "cpu_per_mb", "ms"),
    Row("p99 of that load", "production-java", "", "p99", "ms"),
    Row(f"CPU time per record: {ORDINARY}", "ordinary-librdkafka", "", "cpu_per_record", "µs"),
    Row("p99 of that load", "ordinary-librdkafka", "", "p99", "ms"),
    Row("A librdkafka producer's pause after `kill -9` of its partition's leader", "failover-kill", ONE_PARTITION,
        "gap_ms", "ms", True, "Pause after kill -9 of a leader"),
    Row(f"A producer's pause after `kill -9` of the leader of {LED} partitions", "failover-kill", RDKAFKA, "gap_ms",
        "ms"),
    Row("A producer's pause after a silent loss of such a node", "failover-cut", RDKAFKA, "gap_ms", "ms"),
    Row("The same if the producer refreshes its metadata every 200 ms", "failover-cut", WATCHFUL, "gap_ms", "ms"),
    Row("Resident memory of an idle node", "scale-idle", "", "rss_mb", "MB", True, "Memory of an idle node"),
    Row("Start time of a node", "scale-start", "after a clean stop", "start_s", "s", True, "Start time of a node"),
    Row("Start time of `fluxmq lab` with three nodes", "lab", "", "ready_s", "s"),
    Row("Resident memory of that lab", "lab", "", "rss_mb", "MB"),
]


def of_one_build(results: Results) -> Results:
    """The publishable headline lines of the build and the machine that have the most of them."""
    origins = {name: (r.version, r.machine) for name, r in results.items() if name in HEADLINE}
    usual = [name for name, origin in origins.items() if origin == statistics.mode(origins.values())]
    return publishable({name: results[name] for name in usual})


def manual_rows(shown: Results) -> list[Row]:
    return [row for row in ROWS if row.value(FLUXMQ, shown) is not None]


def readme_rows(shown: Results) -> list[Row]:
    return [row for row in manual_rows(shown) if row.in_readme and row.value(KAFKA, shown) is not None]


def warnings(results: Results) -> list[str]:
    shown = of_one_build(results)
    in_manual, in_readme = manual_rows(shown), readme_rows(shown)
    lacking = {
        "The manual and the README lack the rows of these lines": [row for row in ROWS if row not in in_manual],
        "The README lacks rows of these lines, because Kafka did not run, was not warmed up or fell behind":
            [row for row in in_manual if row.in_readme and row not in in_readme],
    }
    return [f"{text}: {' '.join(dict.fromkeys(row.line for row in rows))}" for text, rows in lacking.items() if rows]


def of_rows(rows: list[Row], results: Results) -> str:
    if not rows:
        return "This has not been measured."
    shown = {row.line: results[row.line] for row in rows}
    first = next(iter(shown.values()))
    cells = ([row.filled(row.text, shown), row.cell(FLUXMQ, shown), row.cell(KAFKA, shown)] for row in rows)
    has_dash = any(row.figure == "p99" and row.value(KAFKA, shown) is None for row in rows)
    origin = f"These figures are of {build_name(first)}, on {first.machine}."
    return table(["Figure", FLUXMQ, KAFKA], cells) + "\n\n" + paragraph([origin, *caveats(shown, has_dash)])


def for_manual(results: Results) -> str:
    shown = of_one_build(results)
    return of_rows(manual_rows(shown), shown)


def for_readme(results: Results) -> str:
    shown = of_one_build(results)
    image = f"![Bars of fluxmq and Kafka for the main figures of the table below]({CHART})\n\n"
    return (image if readme_chart(results) else "") + of_rows(readme_rows(shown), shown)


def readme_chart(results: Results) -> str:
    """The text of CHART, which is empty if it would have no panel."""
    shown = of_one_build(results)
    panels = [
        chart.Panel(row.filled(row.panel, shown), higher_is_better(row.figure),
                    {server: (row.value(server, shown) or 0, row.cell(server, shown)) for server in (FLUXMQ, KAFKA)})
        for row in readme_rows(shown) if row.panel]
    return chart.svg(panels) if panels else ""
