"""The Markdown that is generated from the results: one function for each marked block of the docs."""

import re
import textwrap
from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import dataclass

from bench.report.fairness import publishable
from bench.lines.core import LINES
from bench.report.results import Results, title
from bench.runner.session import FLOOR, FLUXMQ, KAFKA
from bench.lines.shapes import ALONE, TENTH
from bench.runner.targets import FIGURES, median, number

RATES = {"rate", "mb_per_s", "reader_mb_per_s"}  # More is better. Of the other compared figures, less is better.
NOT_OF_THE_BROKER = {"from_disk", "client_cpu_per_record"}
ABSENT = "–"


@dataclass(frozen=True)
class Load:
    """A row of a table. Its text may name the options of the run, as in {idle}."""

    line: str
    text: str
    case: str = FLUXMQ


BY_BYTES = [
    Load("1m", "Produce 1 KB records in requests of 1 MB, on one connection"),
    Load("1m-untouched", "Produce those 1 MB requests into untouched memory"),
    Load("16k", "Produce 100 B records in requests of 16 KB, on one connection"),
    Load("16k-untouched", "Produce those 16 KB requests into untouched memory"),
    Load("cached", "Consume a backlog from the page cache"),
    Load("cold", "Consume a backlog from the disk"),
]
BY_RECORDS = [
    Load("small", "Produce one 100 B record per request, on 64 connections"),
    Load("java", "Four Java producers, 740 B records in batches of 128 KB"),
    Load("minute", "The same in one run of {sustain} s, with retention and a consumer"),
    Load("java-lz4", "Four Java producers, 100 B records in batches of 1 MB with lz4"),
    Load("minute-lz4", "The same in one run of {sustain} s, with retention and a consumer"),
    Load("flush", "16 producers with `flush.messages=1`, each with one 1 KB record in flight"),
    Load("flush-one", "One such producer"),
    Load("spread", "Three replicas, `acks=all`: librdkafka spreads 200 B records over 500 of {spread:,} partitions"),
]
PACED = [
    Load("tail", "To a consumer: 2,000 batches of 16 KB per second"),
    Load("beside-cold", "To a consumer: 1,000 records of 1 KB per second", ALONE),
    Load("beside-cold", "The same while another consumer reads a backlog from the disk"),
    Load("consumer", "To a consumer: 2,000 records of 100 B per second", ALONE),
    Load("consumer", "The same while that consumer also fetches {idle:,} idle partitions"),
    Load("replicated", "To the acknowledgement by three replicas (`acks=all`): 1,000 records of 100 B per second"),
    Load("idle", "The same with 2,000 records per second", ALONE),
    Load("idle", "The same with 2,000 records per second, beside {idle:,} idle partitions"),
]
STARTS = [Load("many", "{tenth:,} partitions", TENTH), Load("many", "{many:,} partitions")]


def paragraph(text: str) -> str:
    return textwrap.fill(text, 120, break_on_hyphens=False)


def table(head: Sequence[str], rows: Iterable[Sequence[str]]) -> str:
    """The first column is text, and the others are numbers."""
    rule = ["---"] + ["---:"] * (len(head) - 1)
    return "\n".join(f"| {' | '.join(row)} |" for row in [head, rule, *rows])


def figure(results: Results, line: str, name: str, case: str = FLUXMQ) -> float | None:
    return median(results[line].cases, case, name) if line in results else None


def measured(results: Results, loads: list[Load]) -> Iterator[tuple[Load, str]]:
    """The loads that have a result, each with its finished text."""
    for load in loads:
        if load.line in results and load.case in results[load.line].cases:
            options = results[load.line].options
            yield load, load.text.format(tenth=options["many"] // 10, **options)


def beside_kafka(results: Results, load: Load, name: str) -> list[str]:
    cases = (load.case, load.case.replace(FLUXMQ, KAFKA))
    return [number(figure(publishable(results), load.line, name, case)) or ABSENT for case in cases]


def setup(results: Results) -> str:
    runs: dict[str, list[str]] = {}
    for name, r in results.items():
        version = re.sub(r" \(.*\)", "", r.version)
        sizes = " ".join(f"--{key} {r.options[key]:g}" for key in ("rounds", "seconds", "warm"))
        runs.setdefault(f"{version} with `./dev bench {sizes}`, on {r.machine}", []).append(title(name, r))
    usual, *others = sorted(runs, key=lambda run: -len(runs[run])) or ["nothing"]
    parts = [f"The benchmark suite measured {usual}."]
    parts += [f'For the load "{load}", it measured {run}.' for run in others for load in runs[run]]
    parts += [f'The load "{title(name, r)}" failed and has no figures.' for name, r in results.items() if r.error]
    return paragraph(" ".join(parts))


def throughput(results: Results) -> str:
    def of(loads: list[Load], rate: str, cpu: str) -> str:
        rows = [
            [
                text,
                *beside_kafka(results, load, rate),
                *beside_kafka(results, load, cpu),
                number(figure(results, load.line, cpu, FLOOR)) or ABSENT,
            ]
            for load, text in measured(results, loads)
        ]
        return table(["Load", FIGURES[rate], KAFKA, FIGURES[cpu], KAFKA, "Floor"], rows)

    return of(BY_BYTES, "mb_per_s", "cpu_per_gb") + "\n\n" + of(BY_RECORDS, "rate", "cpu_per_record")


def latency(results: Results) -> str:
    shown = ("p50", "p99", "cpu_per_record")
    rows = [
        [text, *(cell for name in shown for cell in beside_kafka(results, load, name))]
        for load, text in measured(results, PACED)
    ]
    return table(["Load", *(cell for name in shown for cell in (FIGURES[name], KAFKA))], rows)


def start(results: Results) -> str:
    shown = {"start_s": "Start in s", "stop_s": "Clean stop in s", "rss_mb": "Resident memory in MB"}
    rows = [
        [text, *(number(figure(results, load.line, name, load.case)) for name in shown)]
        for load, text in measured(results, STARTS)
    ]
    parts = [table(["One node, with a record in each partition", *shown.values()], rows)]
    if memory := figure(results, "replicated", "rss_mb"):
        parts.append(f"Three nodes that replicate 1,000 records per second use {number(memory)} MB of memory together.")
    return "\n\n".join(parts)


def slower(results: Results) -> str:
    """Kafka's lead counts even if it was not warm, because warming up would only widen it."""
    bullets = []
    for name, r in results.items():
        for shown in LINES[name].figures():
            ours, theirs = figure(results, name, shown), figure(results, name, shown, KAFKA)
            if ours and theirs and shown not in NOT_OF_THE_BROKER and (ours < theirs) == (shown in RATES):
                bullets.append(f"- {title(name, r)}: {FIGURES[shown]}, at {number(ours / theirs)} times Kafka's.")
    if not bullets:
        return "In the suite's own loads, no median of fluxmq is worse than Kafka's."
    return "In the suite's own loads, these medians are worse than Kafka's:\n\n" + "\n".join(bullets)


def headline(results: Results) -> str:
    rows = [
        [load.text, *beside_kafka(results, load, name)]
        for load, name in (
            (Load("1m", "CPU seconds per GB produced in requests of 1 MB"), "cpu_per_gb"),
            (Load("small", "CPU microseconds per Produce request with one record"), "cpu_per_record"),
            (Load("java", "Records of 740 B per second from four Java producers"), "rate"),
            (Load("tail", "Median latency in ms from a producer to a consumer"), "p50"),
        )
        if figure(results, load.line, name) is not None
    ]
    return table(["Measurement on one node", FLUXMQ, KAFKA], rows)


BLOCKS: dict[str, Callable[[Results], str]] = {
    "setup": setup,
    "throughput": throughput,
    "latency": latency,
    "start": start,
    "slower": slower,
    "headline": headline,
}
