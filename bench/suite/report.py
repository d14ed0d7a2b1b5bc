"""The Markdown that is generated from the results: one function for each marked block of the docs."""

import textwrap
from collections import Counter
from collections.abc import Callable, Iterable, Sequence

from bench.suite.lines import LINES
from bench.suite.results import Results, title
from bench.suite.session import FLOOR, FLUXMQ, KAFKA
from bench.suite.targets import BOUND_BY_CLIENT, FIGURES, MET, MISSED, UNKNOWN, median, number

RATES = {"rate", "mb_per_s", "reader_mb_per_s"}  # More is better. Of the other compared figures, less is better.
QUEUED_MS = 50  # A median latency above this means that requests piled up.
NOT_OF_THE_BROKER = {"from_disk", "client_cpu_per_record"}


def paragraph(text: str, bullet: bool = False) -> str:
    first, rest = ("- ", "  ") if bullet else ("", "")
    return textwrap.fill(text, 120, initial_indent=first, subsequent_indent=rest, break_on_hyphens=False)


def table(head: Sequence[str], alignment: str, rows: Iterable[Sequence[str]]) -> str:
    rule = ["---:" if side == "r" else "---" for side in alignment]
    return "\n".join("|" + "".join(f" {cell} |" if cell else " |" for cell in row) for row in [head, rule, *rows])


def figure(results: Results, line: str, name: str, case: str = FLUXMQ) -> float | None:
    return median(results[line].cases, case, name) if line in results else None


def setup(results: Results) -> str:
    runs: dict[str, list[str]] = {}
    for name, r in results.items():
        sizes = " ".join(f"--{key} {r.options[key]:g}" for key in ("rounds", "seconds", "warm"))
        runs.setdefault(f"{r.version} on {r.date}, with `{sizes}`, on {r.machine}", []).append(f"`{name}`")
    parts = [f"{'The suite' if len(runs) == 1 else ', '.join(names)} measured {run}." for run, names in runs.items()]
    checked = sum(r.records_checked for r in results.values())
    parts.append(f"It read back and checked {number(checked / 1e6)} million acknowledged records.")
    if stolen := max((r.stolen_cores for r in results.values()), default=0):
        parts.append(f"The host took up to {stolen:.2f} cores away during a line.")
    compiling = [f"`{name}`" for name in results if (figure(results, name, "compiler_share", KAFKA) or 0) > 0.1]
    if compiling:
        parts.append(
            f"In {', '.join(compiling)}, Kafka's JIT compiler still took over a tenth of its CPU time. That time is "
            "not counted, but **these lines understate a Kafka that has run for long**."
        )
    if behind := [f"`{name}`" for name in results if (figure(results, name, "p50", KAFKA) or 0) > QUEUED_MS]:
        parts.append(f"In {', '.join(behind)}, Kafka did not keep up with the rate, so its latency is that of a queue.")
    return paragraph(" ".join(parts))


def verdicts(results: Results) -> Counter[str]:
    return Counter(
        target.verdict(results[name].cases if name in results else {})
        for name, line in LINES.items()
        for target in line.targets
    )


def score(results: Results) -> str:
    count = verdicts(results)
    words = [f"{count[verdict]} {verdict}" for verdict in (MET, BOUND_BY_CLIENT, MISSED, UNKNOWN) if count[verdict]]
    return f"The suite has {count.total()} targets: {', '.join(words)}."


def targets(results: Results) -> str:
    rows = []
    for name, line in LINES.items():
        cases = results[name].cases if name in results else {}
        for target in line.targets:
            rounds, verdict = target.rounds(cases), target.verdict(cases)
            rows.append(
                [
                    f"`{name}`",
                    f"{FIGURES[target.figure]} {target.text()}",
                    number(target.measured(cases)),
                    f"{number(min(rounds))} to {number(max(rounds))}" if len(rounds) > 1 else "",
                    f"**{verdict}**" if verdict == MISSED else verdict,
                ]
            )
    failed = [
        paragraph(f"The line `{name}` failed: {r.error.splitlines()[0]}") for name, r in results.items() if r.error
    ]
    body = table(["Line", "Target", "Measured", "Single rounds", "Result"], "llrrl", rows)
    return "\n\n".join([score(results), body, *failed])


def figures(results: Results) -> str:
    rows = []
    for name, r in results.items():
        if r.error or r.per_second:
            continue
        for i, shown in enumerate(LINES[name].figures()):
            medians = {case: number(median(r.cases, case, shown)) for case in r.cases}
            usual = [medians.pop(case, "") for case in (FLUXMQ, KAFKA, FLOOR)]
            others = "; ".join(f"{case}: {value}" for case, value in medians.items() if value)
            rows.append(["" if i else f"`{name}`", FIGURES[shown], *usual, others])
    return table(["Line", "Figure", FLUXMQ, KAFKA, "Floor", "Other cases"], "llrrrl", rows)


def minutes(results: Results) -> str:
    bullets = []
    for name, r in results.items():
        if not r.per_second:
            continue
        (f,), (target,) = r.cases[FLUXMQ], LINES[name].targets
        holds = "holds on average" if target.verdict(r.cases) == MET else "**does not hold**"
        below = sum(rate < target.bound for rate in r.per_second)
        users = {"the producers": f["client_cores"], "fluxmq": f["broker_cores"], "the consumer": f["consumer_cores"]}
        cores = ", ".join(f"{user} {used:.2f}" for user, used in users.items())
        if f["idle_cores"] < 0.15 * (sum(users.values()) + f["idle_cores"]):
            bound = f"The CPU bounds the rate, and the largest share goes to {max(users, key=users.__getitem__)}."
        else:
            bound = "The cores were not full, so waiting for the disk or for responses bounds the rate."
        text = (
            f"{title(name, r)}: {target.bound:,.0f} records/s {holds}. The rate was below that in {below} of "
            f"{len(r.per_second)} seconds, and the slowest second had {number(f['slowest_second'])} records. "
            f"The cores in use were: {cores}, with {f['idle_cores']:.2f} idle. The kernel's threads and the host "
            f"had the rest. The disk wrote {number(f['device_mb_per_s'])} MB/s. {bound}"
        )
        bullets.append(paragraph(text, bullet=True))
    return "\n".join(bullets) or "These lines have no results."


def slower(results: Results) -> str:
    bullets = []
    for name in results:
        for shown in LINES[name].figures():
            ours, theirs = figure(results, name, shown), figure(results, name, shown, KAFKA)
            if ours and theirs and shown not in NOT_OF_THE_BROKER and (ours < theirs) == (shown in RATES):
                bullets.append(f"- `{name}`: {FIGURES[shown]}, at {number(ours / theirs)} × Kafka's")
    if not bullets:
        return "No median above is worse than Kafka's."
    return "These medians are worse than Kafka's:\n\n" + "\n".join(bullets)


def on_paper(results: Results) -> str:
    rows = []
    for what, line, cost, per_core, unit in (
        ("Produce, 1 MB requests", "1m", "cpu_per_gb", 1, "GB/s"),
        ("Produce, 16 KB requests", "16k", "cpu_per_gb", 1, "GB/s"),
        ("Fetch from the page cache", "cached", "cpu_per_gb", 1, "GB/s"),
        ("One record per request", "small", "cpu_per_record", 1e6, "records/s"),
        ("Small batches, three replicas", "spread", "cpu_per_record", 1e6, "records/s"),
        ("One record per request and per Fetch, three replicas", "replicated", "cpu_per_record", 1e6, "records/s"),
    ):
        if measured := figure(results, line, cost):
            rows.append([what, f"`{line}`", f"{number(16 * per_core / measured)} {unit}"])
    return table(["Work", "From the line", "What 16 busy cores could do"], "llr", rows)


def headline(results: Results) -> str:
    rows = [
        [what, number(figure(results, line, name)), number(figure(results, line, name, KAFKA))]
        for what, line, name in (
            ("CPU seconds per GB produced in requests of 1 MB", "1m", "cpu_per_gb"),
            ("CPU microseconds per request with one record", "small", "cpu_per_record"),
            ("Records of 740 B per second from four Java producers", "java", "rate"),
            ("Acknowledgements per second of 16 producers with `flush.messages=1`", "flush", "rate"),
            ("Median latency in ms from a producer to a consumer", "tail", "p50"),
            ("Memory in MB of three nodes (Kafka with heaps of 1 GiB)", "replicated", "rss_mb"),
        )
        if figure(results, line, name) is not None
    ]
    return table(["Measurement", FLUXMQ, KAFKA], "lrr", rows) + "\n\n" + score(results)


BLOCKS: dict[str, Callable[[Results], str]] = {
    "setup": setup,
    "targets": targets,
    "figures": figures,
    "minutes": minutes,
    "slower": slower,
    "on-paper": on_paper,
    "headline": headline,
}
