"""./dev bench publish: puts results of the suite into the docs.

It merges the lines of a run into docs/concepts/performance/results.json. From that file it draws the plots, and
rewrites the blocks between <!-- bench:NAME --> and <!-- /bench --> in docs/concepts/performance.md and README.md.
Kafka's figures appear only where Kafka was warm, kept up with the load, and ran as many rounds as fluxmq.
"""

import argparse
import re
import sys
from pathlib import Path

from bench.suite import report, results
from bench.report.fairness import publishable
from bench.runner.machine import ROOT

PUBLISHED = ROOT / "docs" / "concepts" / "performance" / "results.json"
PAGES = [ROOT / "docs" / "concepts" / "performance.md", ROOT / "README.md"]
BLOCK = re.compile(r"<!-- bench:([\w-]+) -->\n.*?<!-- /bench -->", re.DOTALL)


def rendered(page: str, published: results.Results) -> str:
    return BLOCK.sub(lambda m: f"<!-- bench:{m[1]} -->\n{report.BLOCKS[m[1]](published)}\n\n<!-- /bench -->", page)


def main() -> int:
    p = argparse.ArgumentParser(
        "./dev bench publish", description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    p.add_argument("file", nargs="?", type=Path, help="the results of a run (build/bench/results.json, if it exists)")
    o = p.parse_args()
    if o.file and not o.file.is_file():
        p.error(f"{o.file} is not a file")
    try:
        new = results.load(o.file or results.OF_LAST_RUN)
    except (OSError, ValueError, TypeError) as error:
        p.error(f"{o.file or results.OF_LAST_RUN} is not a file of results: {error}")
    from bench.report import plots  # The test imports this module without matplotlib.

    published = results.merge_into(PUBLISHED, new)
    plots.draw(publishable(published), PUBLISHED.parent)
    for page in PAGES:
        page.write_text(rendered(page.read_text(), published))
    if new:
        print(f"Published {len(new)} new lines.")
    else:
        print(f"There are no results in {o.file or results.OF_LAST_RUN}. Run ./dev bench to measure some.")
        print("The docs were rewritten from the results that were published before.")
    return 0


if __name__ == "__main__":
    sys.exit(main())
