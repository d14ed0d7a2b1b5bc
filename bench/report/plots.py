"""Draws the results as SVG files. It needs matplotlib, so publish.draw() runs it as a program."""

import math
import sys
import textwrap
from pathlib import Path
from typing import Any

import matplotlib  # type: ignore[import-not-found]
from matplotlib.figure import Figure  # type: ignore[import-not-found]

from bench.lines.core import LINES
from bench.report.fairness import publishable
from bench.report.results import PUBLISHED, Results, load, title
from bench.runner.figures import FIGURES, FLOOR, FLUXMQ, KAFKA, number, summary, values

COLORS = {FLUXMQ: "#0072b2", KAFKA: "#e69f00", FLOOR: "#999999"}
OTHER_COLOR = "#009e73"
STYLE = {
    "svg.fonttype": "none",  # Text stays text, which keeps the files small.
    "svg.hashsalt": "fluxmq",
    "font.size": 8,
    "axes.titlesize": 8,
    "axes.spines.top": False,
    "axes.spines.right": False,
}


def bars(results: Results) -> Any:
    """For each core line that compares cases, its first figure: the medians as bars and the rounds as dots."""
    compared = {name: r for name, r in results.items() if name in LINES and len(r.cases) > 1}
    if not compared:
        return None
    rows = math.ceil(len(compared) / 3)
    page = Figure(figsize=(10, 1.6 * rows), layout="constrained")
    for place, (name, r) in enumerate(compared.items(), 1):
        axes, figure = page.add_subplot(rows, 3, place), LINES[name].shown[0]
        for row, case in enumerate(r.cases):
            rounds, middle = values(r.cases, case, figure), summary(r.cases, case, figure)
            axes.barh(row, middle, color=COLORS.get(case, OTHER_COLOR))
            axes.plot(rounds, [row] * len(rounds), "k.", markersize=3)
            axes.annotate(number(middle), (max(rounds), row), (4, 0), textcoords="offset points", va="center")
        axes.set_title(textwrap.fill(title(name, r).replace("`", ""), 44), loc="left")
        axes.set_yticks(range(len(r.cases)), list(r.cases))
        axes.set(xticks=[], xlabel=FIGURES[figure], xmargin=0.25)
        axes.invert_yaxis()
    return page


def minutes(results: Results) -> Any:
    """The rate of the sustained runs, second by second."""
    sustained = {name: r for name, r in results.items() if r.per_second}
    if not sustained:
        return None
    page = Figure(figsize=(10, 2.4), layout="constrained")
    for place, (name, r) in enumerate(sustained.items(), 1):
        axes = page.add_subplot(1, len(sustained), place)
        seconds = range(1, len(r.per_second) + 1)
        axes.plot(seconds, [rate / 1e6 for rate in r.per_second], color=COLORS[FLUXMQ])
        axes.set(title=title(name, r), xlabel="second", ylabel="million records/s", ylim=(0, None))
    return page


def timeline(results: Results) -> Any:
    """CPU, memory and device writes of all lines, one line after another."""
    page = Figure(figsize=(10, 6), layout="constrained")
    panels = dict(zip(("cores", "resident MB", "device MB/s"), page.subplots(3, sharex=True), strict=True))
    began, middles, labelled = 0, {}, set()
    for name, r in results.items():
        length = max(map(len, r.timeline.values()), default=0)
        for series, samples in r.timeline.items():
            server, _, unit = series.rpartition(": ")
            label = server if server in COLORS else "other case"
            panels[unit].plot(
                range(began, began + length),
                [sample or math.nan for sample in samples] if unit == "resident MB" else samples,
                color=COLORS.get(server, OTHER_COLOR) if server else "black",
                linewidth=0.8,
                label=None if (unit, label) in labelled else label,
            )
            labelled.add((unit, label))
        middles[name] = began + length / 2
        began += length
        for axes in panels.values():
            axes.axvline(began, color="#dddddd", linewidth=0.5, zorder=0)
    if not labelled:
        return None
    for unit, axes in panels.items():
        axes.set(ylabel=unit, xmargin=0)
    panels["resident MB"].set_yscale("log")
    panels["resident MB"].minorticks_off()
    page.legend(*panels["cores"].get_legend_handles_labels(), loc="outside upper center", ncols=4, frameon=False)
    panels["device MB/s"].set_xticks(list(middles.values()), list(middles), rotation=90)
    panels["device MB/s"].set_xlabel(f"{began} seconds, with the set-up and the warm-up of each line")
    return page


def draw(results: Results, folder: Path) -> None:
    with matplotlib.rc_context(STYLE):
        for plot in (bars, minutes, timeline):
            if page := plot(results):
                page.savefig(folder / f"{plot.__name__}.svg", metadata={"Date": None, "Creator": None})


if __name__ == "__main__":
    source = Path(sys.argv[1])
    draw(publishable(load(source)) if source == PUBLISHED else load(source), Path(sys.argv[2]))
