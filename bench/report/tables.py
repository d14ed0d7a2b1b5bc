"""The Markdown that is generated from the results, for the marked blocks of the docs."""

import re
import statistics
import textwrap
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import replace

from bench.lines import clients
from bench.lines.catalog import LINES
from bench.report.fairness import caveats, publishable
from bench.report.results import Result, Results, title
from bench.runner.figures import FIGURES, FLOOR, FLUXMQ, KAFKA, MIRROR_MAKER, MIRROR_MAKER_ALONE, Cases, by_variant
from bench.runner.figures import case_name, higher_is_better, number, summary
from tests.support.harness import provision

ABSENT = "–"


def paragraph(sentences: Iterable[str]) -> str:
    """A sentence that repeats is left out."""
    return textwrap.fill(" ".join(dict.fromkeys(sentences)), 120, break_on_hyphens=False)


def table(head: Sequence[str], rows: Iterable[Sequence[str]], text_columns: int = 1) -> str:
    rule = ["---"] * text_columns + ["---:"] * (len(head) - text_columns)
    return "\n".join(f"| {' | '.join(row)} |" for row in [head, rule, *rows])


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


def commit(result: Result) -> str:
    found = re.search(r"\(commit ([0-9a-f]{1,8})[0-9a-f]*(.*)\)", result.version)
    return found[1] + found[2] if found else result.version


def build_name(result: Result) -> str:
    """A build prints the version of the release before or after it, so only the commit tells whether it is one."""
    releases = (provision.ROOT / provision.RELEASES).read_text()
    for version, prefix in re.findall(r"(?m)^\| \[?([\d.]+)[^|]*\|[^|]*\|[^|]*\| `([0-9a-f]+)` \|", releases):
        if re.search(rf"\(commit {prefix}[0-9a-f]*\)", result.version):
            return f"fluxmq {version}"
    return f"commit {commit(result)}"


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

    def shortened(method: str) -> str:
        same = [(n, other) for n, other in notes if method.startswith(f"{other} ")]
        return f"As in note {same[0][0]}.{method.removeprefix(same[0][1])}" if same else method

    items = (textwrap.fill(f"- Note {n}: {shortened(m)}", 120, subsequent_indent="  ", break_on_hyphens=False)
             for n, m in notes)
    return "\n".join(items), {m: f" (note {n})" for n, m in notes}


def of_lines(names: list[str], results: Results) -> str:
    """The methods of these lines, and one table of their figures. A column without figures is left out."""
    shown = publishable({name: as_ratios(name, results[name]) for name in names if name in results})
    methods, marks = caption(shown)
    rows = [
        (text + marks.get(r.method, ""),
         [rounds_of(r, not any(variant in text for variant in LINES[name].untimed)), commit(r)], cases)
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
    head = ["Load", *(FIGURES[figure] + unit if case == FLUXMQ else case for case, figure in columns)]
    body = table([*head, "Rounds", "Commit"],
                 ([text, *(cell(cases, *c) for c in columns), *origin] for text, origin, cases in rows))
    parts = filter(None, [methods, body, paragraph(caveats(shown))])
    return "\n\n".join(parts) if rows else "This has not been measured."


def counts(results: Results) -> str:
    """What explains the CPU time of the lines with three nodes."""
    columns = [(case, figure) for figure in ("cpu_per_mb", "requests_per_mb", "sleeps_per_mb")
               for case in (FLUXMQ, FLOOR)]
    rows = [[f"`{name}`" + (f", {variant}" if variant else ""), *(cell(cases, *c) for c in columns), commit(r)]
            for name, r in results.items() for variant, cases in by_variant(r.cases).items()
            if all(cell(cases, *c) != ABSENT for c in columns)]
    head = ["Line", *(FIGURES[figure] if case == FLUXMQ else case for case, figure in columns), "Commit"]
    return table(head, rows) if rows else "This has not been measured."


def setup(results: Results) -> str:
    machine = statistics.mode(r.machine for r in results.values())
    others = []
    for other in dict.fromkeys(r.machine for r in results.values() if r.machine != machine):
        *names, last = [f"`{name}`" for name, r in results.items() if r.machine == other]
        subject = f"lines {', '.join(names)} and {last}" if names else f"line {last}"
        others.append(f"The {subject} ran on {other}.")
    return paragraph([f"These figures were measured on {machine}.", *others])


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
