"""./dev bench publish: puts results of the suite into the docs.

It replaces those lines of bench/results.json that the run has measured, if they are in the set `documented`. From that
file it draws the plots, and rewrites the blocks between <!-- bench:NAME... --> and <!-- /bench --> in bench/RESULTS.md,
README.md and docs/concepts/performance.md. bench/README.md says which of Kafka's figures appear.

The last two pages show the set `headline`, of one commit on one machine. If a run would replace only a part of that
set with figures of another, nothing is published and the exit code is 1.
"""

import argparse
import re
import subprocess
import sys
from dataclasses import replace
from pathlib import Path

from bench.lines.catalog import DOCUMENTED, HEADLINE
from bench.report import headline, results, tables
from bench.runner.figures import FLUXMQ
from tests.support.harness import provision

PLOTS = provision.ROOT / "bench/plots"
CHART = provision.ROOT / headline.CHART
PAGES = [provision.ROOT / page for page in ("bench/RESULTS.md", "docs/concepts/performance.md", "README.md")]
BLOCK = re.compile(r"<!-- bench:([\w -]+) -->\n.*?<!-- /bench -->", re.DOTALL)
BLOCKS = {"setup": tables.setup, "slower": tables.slower, "headline": headline.for_manual,
          "readme": headline.for_readme, "counts": tables.counts}


def block(names: str, published: results.Results) -> str:
    """`names` is a key of BLOCKS, or a list of lines."""
    return BLOCKS[names](published) if names in BLOCKS else tables.of_lines(names.split(), published)


def rendered(page: str, published: results.Results) -> str:
    return BLOCK.sub(lambda m: f"<!-- bench:{m[1]} -->\n{block(m[1], published)}\n\n<!-- /bench -->", page)


def draw(source: Path, folder: Path) -> None:
    python = provision.venv("bench", "bench/report/requirements.txt") / "python"
    provision.run(python, "-m", "bench.report.plots", source.resolve(), folder.resolve())


def worth_keeping(run: results.Results) -> results.Results:
    """The lines that have true figures of fluxmq, without their samples over time."""
    return {
        name: replace(r, timeline={}, command=r.command or f"./dev bench {name}")
        for name, r in run.items()
        if any(case.startswith(FLUXMQ) for case in r.cases)
        and not r.options.get("plant") and not r.options.get("copies")
    }


def is_in_history(version: str) -> bool:
    commit = re.search(r"\(commit ([0-9a-f]+)\)", version)
    command = ["git", "merge-base", "--is-ancestor", commit[1] if commit else "", "HEAD"]
    return subprocess.call(command, cwd=provision.ROOT, stderr=subprocess.DEVNULL) == 0


def mixture(new: results.Results, earlier: results.Results) -> list[str]:
    """If publishing `new` would leave the headline lines with several origins, a sentence for each."""
    origins: dict[str, list[str]] = {}
    for name, r in (earlier | new).items():
        if name in HEADLINE:
            origins.setdefault(f"{r.version} on {r.machine}", []).append(name)
    is_mixed = len(origins) > 1 and new.keys() & HEADLINE
    return [f"{origin}: {' '.join(names)}" for origin, names in origins.items() if is_mixed]


def main(arguments: list[str]) -> int:
    p = argparse.ArgumentParser(
        "./dev bench publish", description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    p.add_argument("file", nargs="?", type=Path, help="the results of a run (build/bench/results.json, if it exists)")
    p.add_argument("--partial", action="store_true",
                   help="publish anyway; those two pages keep only the rows of the commit with the most lines")
    o = p.parse_args(arguments)
    if o.file and not o.file.is_file():
        p.error(f"{o.file} is not a file")
    try:
        run = results.load(o.file or results.OF_LAST_RUN)
    except (OSError, ValueError, TypeError) as error:
        p.error(f"{o.file or results.OF_LAST_RUN} is not a file of results: {error}")
    if others := [name for name in run if name not in DOCUMENTED]:
        print(f"These lines are not in the set documented, so they are not published: {' '.join(others)}")
    run = {name: result for name, result in run.items() if name in DOCUMENTED}
    new = worth_keeping(run)
    for name in run.keys() - new.keys():
        print(f"The line {name} has no valid figures of fluxmq in this run, so it keeps its published result.")
    if not o.partial and (origins := mixture(new, results.load(results.PUBLISHED))):
        print("Nothing was published, because the set headline would mix commits or machines:", *origins,
              "Run all of `./dev bench headline` with one binary, or add --partial.", sep="\n", file=sys.stderr)
        return 1
    published = results.merge_into(results.PUBLISHED, new)
    for warning in headline.warnings(published):
        print(f"Warning: {warning}")
    for version in sorted({r.version for r in published.values()}):
        if not is_in_history(version):
            names = " ".join(name for name, r in published.items() if r.version == version)
            print(f"Warning: {version} is not in this branch's history. Measure these lines again: {names}")
    draw(results.PUBLISHED, PLOTS)
    if chart := headline.readme_chart(published):
        CHART.write_text(chart)
    else:
        CHART.unlink(missing_ok=True)
    for page in PAGES:
        page.write_text(rendered(page.read_text(), published))
    if new:
        print(f"Published {len(new)} new lines.")
    else:
        print(f"There are no results in {o.file or results.OF_LAST_RUN}. Run ./dev bench to measure some.")
        print("The docs were rewritten from the results that were published before.")
    return 0
