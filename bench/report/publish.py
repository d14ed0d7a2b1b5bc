"""./dev bench publish: puts results of the suite into the docs.

It replaces those lines of bench/results.json that the run has measured. From that file it draws the plots, and
rewrites the blocks between <!-- bench:NAME... --> and <!-- /bench --> in docs/concepts/performance.md and README.md.
bench/README.md says which of Kafka's figures appear.
"""

import argparse
import re
import subprocess
from dataclasses import replace
from pathlib import Path

from bench.report import results, tables
from bench.runner.figures import FLUXMQ
from tests.support.harness import provision

PLOTS = provision.ROOT / "docs/concepts/performance"
PAGES = [PLOTS.with_suffix(".md"), provision.ROOT / "README.md"]
BLOCK = re.compile(r"<!-- bench:([\w -]+) -->\n.*?<!-- /bench -->", re.DOTALL)


def rendered(page: str, published: results.Results) -> str:
    return BLOCK.sub(lambda m: f"<!-- bench:{m[1]} -->\n{tables.block(m[1], published)}\n\n<!-- /bench -->", page)


def draw(source: Path, folder: Path) -> None:
    python = provision.venv("bench", "bench/report/requirements.txt") / "python"
    provision.run(python, "-m", "bench.report.plots", source.resolve(), folder.resolve())


def worth_keeping(run: results.Results) -> results.Results:
    """The lines that have true figures of fluxmq, without their samples over time."""
    return {
        name: replace(r, timeline={}, command=r.command or f"./dev bench {name}")
        for name, r in run.items()
        if any(case.startswith(FLUXMQ) for case in r.cases) and not r.options.get("plant")
    }


def is_in_history(version: str) -> bool:
    commit = re.search(r"\(commit ([0-9a-f]+)\)", version)
    command = ["git", "merge-base", "--is-ancestor", commit[1] if commit else "", "HEAD"]
    return subprocess.call(command, cwd=provision.ROOT, stderr=subprocess.DEVNULL) == 0


def main(arguments: list[str]) -> int:
    p = argparse.ArgumentParser(
        "./dev bench publish", description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    p.add_argument("file", nargs="?", type=Path, help="the results of a run (build/bench/results.json, if it exists)")
    o = p.parse_args(arguments)
    if o.file and not o.file.is_file():
        p.error(f"{o.file} is not a file")
    try:
        run = results.load(o.file or results.OF_LAST_RUN)
    except (OSError, ValueError, TypeError) as error:
        p.error(f"{o.file or results.OF_LAST_RUN} is not a file of results: {error}")
    new = worth_keeping(run)
    for name in run.keys() - new.keys():
        print(f"The line {name} has no valid figures of fluxmq in this run, so it keeps its published result.")
    published = results.merge_into(results.PUBLISHED, new)
    for version in sorted({r.version for r in published.values()}):
        if not is_in_history(version):
            names = " ".join(name for name, r in published.items() if r.version == version)
            print(f"Warning: {version} is not in this branch's history. Measure these lines again: {names}")
    draw(results.PUBLISHED, PLOTS)
    for page in PAGES:
        page.write_text(rendered(page.read_text(), published))
    if new:
        print(f"Published {len(new)} new lines.")
    else:
        print(f"There are no results in {o.file or results.OF_LAST_RUN}. Run ./dev bench to measure some.")
        print("The docs were rewritten from the results that were published before.")
    return 0
