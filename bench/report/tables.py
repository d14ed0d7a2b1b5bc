"""The Markdown that is generated from the results, for the marked blocks of the docs."""

import re
import statistics
import textwrap
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import replace

from bench.lines import clients, ordinary
from bench.lines.catalog import LINES
from bench.report.fairness import caveats, publishable
from bench.report.results import Result, Results, title
from bench.runner.figures import FIGURES, FLOOR, FLUXMQ, KAFKA, MIRROR_MAKER, MIRROR_MAKER_ALONE, Cases, by_variant
from bench.runner.figures import case_name, higher_is_better, number, summary

ABSENT = "–"
ON_THREE_NODES = [
    row
    for client, fixed, highest in (("librdkafka", "ordinary-librdkafka", "ordinary-highest"),
                                   ("Java", "ordinary-java", "ordinary-java-highest"))
    for row in (
        (fixed, "cpu_per_record", f"{client}, {{rate:,}} records/s: the brokers' CPU microseconds per record"),
        (fixed, "p50", f"{client}, {{rate:,}} records/s: median latency to a consumer in ms"),
        (fixed, "p99", f"{client}, {{rate:,}} records/s: p99 in ms"),
        (highest, "highest_rate", f"{client}: most records/s with a p99 under {ordinary.BOUND_MS} ms"),
    )
]
ORDINARY = (f"One producer sends keyed records of 500 B to {ordinary.PARTITIONS} partitions with three replicas, and "
            "two consumer groups read them. The clients have default settings and idempotence. All nodes and "
            "clients share the cores. That is hard on three JVMs, so the gaps may be smaller on larger machines.")
ON_ONE_NODE = [
    ("1m", "cpu_per_gb", "CPU seconds per GB produced in requests of 1 MB"),
    ("small", "cpu_per_record", "CPU microseconds per Produce request with one record"),
    ("java", "rate", "Records of 740 B per second from four Java producers"),
    ("tail", "p50", "Median latency in ms from a producer to a consumer"),
]


def paragraph(sentences: Iterable[str]) -> str:
    """A sentence that repeats is left out."""
    return textwrap.fill(" ".join(dict.fromkeys(sentences)), 120, break_on_hyphens=False)


def table(head: Sequence[str], rows: Iterable[Sequence[str]]) -> str:
    return "\n".join(f"| {' | '.join(row)} |" for row in [head, ["---"] + ["---:"] * (len(head) - 1), *rows])


def cell(cases: Cases, case: str, figure: str) -> str:
    value = summary(cases, case, figure)
    return "None" if figure == "highest_rate" and value == 0 else number(value) or ABSENT


def rounds_of(result: Result, is_timed: bool = True) -> str:
    """Their number, and their length if an option sets it."""
    count = min(len(rounds) for case, rounds in result.cases.items() if case.startswith(FLUXMQ))
    o = result.options
    seconds = o.get("sustain") or o.get("seconds") or o.get("paced", 0) / clients.RATE
    return f"{count} × {seconds:g} s" if seconds and is_timed else str(count)


def as_ratios(name: str, result: Result) -> Result:
    """Another line has the absolute cost of the same load, and figures of different runs would seem to disagree."""
    line, cases = LINES[name], {}
    if not line.relative_to:
        return result
    for variant, found in by_variant(result.cases).items():
        pairs = zip(found[FLUXMQ], found[line.relative_to], strict=True)
        cases[case_name(FLUXMQ, variant)] = [{f: ours[f] / other[f] for f in line.shown} for ours, other in pairs]
    return replace(result, cases=cases)


def version(result: Result) -> str:
    return re.sub(r"^fluxmq | \(.*\)", "", result.version)


def rows_of(name: str, result: Result, needs_title: bool) -> Iterator[tuple[str, Cases]]:
    """A row for each variant. A case such as "fluxmq alone" has a further row, together with "Kafka alone"."""
    for variant, cases in by_variant(result.cases).items():
        separator = ": " if variant[:1].isupper() else ", "
        text = separator.join(filter(None, [title(name, result) if needs_title or not variant else "", variant]))
        for suffix in [case.removeprefix(FLUXMQ) for case in cases if case.startswith(FLUXMQ)]:
            own = {case.removesuffix(suffix): rounds for case, rounds in cases.items() if case.endswith(suffix)}
            if any(cell(own, FLUXMQ, figure) != ABSENT for figure in LINES[name].shown):
                yield f"The same{suffix}" if suffix else text, own


def caption(shown: Results) -> tuple[str, dict[str, str]]:
    """If the lines differ in their methods, these become numbered notes. Also returns each method's mark for a row."""
    methods = list(dict.fromkeys(r.method for r in shown.values()))
    if len(methods) <= 1:
        return paragraph(methods), {}
    notes = list(enumerate(filter(None, methods), 1))
    items = (textwrap.fill(f"- Note {n}: {m}", 120, subsequent_indent="  ", break_on_hyphens=False) for n, m in notes)
    return "\n".join(items), {m: f" (note {n})" for n, m in notes}


def of_lines(names: list[str], results: Results) -> str:
    """The methods of these lines, and one table of their figures. A column without figures is left out."""
    usual = statistics.mode(map(version, results.values()))
    shown = publishable({name: as_ratios(name, results[name]) for name in names if name in results})
    methods, marks = caption(shown)
    rows = [
        ((text if version(r) == usual else f"{text} (version {version(r)})") + marks.get(r.method, ""),
         rounds_of(r, not any(variant in text for variant in LINES[name].untimed)), cases)
        for name, r in shown.items()
        for text, cases in rows_of(name, r, len(names) > 1 or bool(LINES[name].relative_to))
    ]
    columns = [
        (case, figure)
        for figure in dict.fromkeys(figure for name in names for figure in LINES[name].shown)
        for case in (FLUXMQ, KAFKA, "kcat", MIRROR_MAKER, MIRROR_MAKER_ALONE, FLOOR)
        if any(cell(cases, case, figure) != ABSENT for _, _, cases in rows)
        and (case != FLOOR or "cpu" in figure or figure == "rate")
    ]
    unit = ", as a ratio" if all(LINES[name].relative_to for name in names) else ""
    head = ["Load", *(FIGURES[figure] + unit if case == FLUXMQ else case for case, figure in columns), "Rounds"]
    body = table(head, ([text, *(cell(cases, *c) for c in columns), rounds] for text, rounds, cases in rows))
    parts = filter(None, [methods, body, paragraph(caveats(shown))])
    return "\n\n".join(parts) if rows else "This has not been measured."


def setup(results: Results) -> str:
    usual = statistics.mode(map(version, results.values()))
    machine = statistics.mode(r.machine for r in results.values())
    others = []
    for other in dict.fromkeys(r.machine for r in results.values() if r.machine != machine):
        *names, last = [f"`{name}`" for name, r in results.items() if r.machine == other]
        subject = f"lines {', '.join(names)} and {last}" if names else f"line {last}"
        others.append(f"The {subject} ran on {other}.")
    builds = {r.version for name, r in results.items() if LINES[name].shown}
    source = f"These figures are of {min(builds)}." if len(builds) == 1 else (
        f"These figures are of {len(builds)} development builds, whose commits are in `bench/results.json`. Their "
        f"version is {usual} unless a row names another.")
    return paragraph([source, f"They were measured on {machine}.", *others])


def slower(results: Results) -> str:
    """Kafka's lead is named even if it was not warm, because warming up would only widen it."""
    bullets = []
    for name, r in results.items():
        for text, cases in rows_of(name, r, needs_title=True):
            pairs = [(f, summary(cases, FLUXMQ, f), summary(cases, KAFKA, f)) for f in LINES[name].shown]
            worse = [FIGURES[f] for f, ours, theirs in pairs
                     if ours is not None and theirs is not None and number(ours) != number(theirs)
                     and (ours < theirs) == higher_is_better(f)]
            if worse:
                bullets.append(f"- {text.replace('The same', title(name, r) + ', but')}: {', '.join(worse)}.")
    if not bullets:
        return "In the loads that ran beside Kafka, no median of fluxmq is worse than Kafka's."
    return "In the loads that ran beside Kafka, these medians are worse than Kafka's:\n\n" + "\n".join(bullets)


def headline(results: Results) -> str:
    """The ordinary load comes first. A table without results is left out."""

    def beside_kafka(head: str, wanted: list[tuple[str, str, str]]) -> str:
        rows = [[text.format(**r.options), cell(r.cases, FLUXMQ, figure), cell(r.cases, KAFKA, figure), rounds_of(r)]
                for name, figure, text in wanted if (r := shown.get(name))]
        return table([head, FLUXMQ, KAFKA, "Rounds"], rows) if rows else ""

    shown = publishable(results)
    first = beside_kafka("The ordinary load on three nodes", ON_THREE_NODES)
    parts = [first, first and paragraph([ORDINARY, *caveats(shown)]), beside_kafka("On one node", ON_ONE_NODE)]
    return "\n\n".join(filter(None, parts))


BLOCKS = {"setup": setup, "slower": slower, "headline": headline}


def block(names: str, results: Results) -> str:
    """`names` is a key of BLOCKS, or a list of lines."""
    return BLOCKS[names](results) if names in BLOCKS else of_lines(names.split(), results)
