"""Runs sequences of the random operator against two real sites. It exits with 1 if a check fails."""

import argparse
import functools
import multiprocessing
import os
import shutil
import signal
import sys
import traceback
from collections import Counter, defaultdict
from collections.abc import Iterable
from pathlib import Path

from tests.cluster.links.random_operator.choices import operate
from tests.cluster.links.random_operator.model import Report
from tests.cluster.links.random_operator.world import Abandoned, World

TURNS = 16
PATIENCE_S = 60
JOBS_PER_CORE = 16  # A sequence mostly waits.


def run_sequence(binary: str, turns: int, folder: Path | None, seed: int) -> Report:
    signal.signal(signal.SIGINT, signal.default_int_handler)  # Commands would inherit an ignored signal.
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    report = Report(seed)
    w = World(os.path.abspath(binary), report, PATIENCE_S)
    with w.sites[0].cluster, w.sites[1].cluster:
        try:
            operate(w, turns)
        except Abandoned:
            pass
        except Exception as error:  # A site that does not serve its clients fails this seed, and not the whole run.
            report.transcript.append(traceback.format_exc())
            report.check("sequence-broke-off", False, repr(error))
        if folder and report.findings:
            (folder / f"{seed}.txt").write_text("\n".join(report.transcript) + "\n")
            for site in w.sites:
                for i, node in site.cluster.nodes.items():
                    if node.starts:
                        shutil.copy(node.log_path, folder / f"{seed}-{site.name}{i}.log")
    signal.signal(signal.SIGTERM, signal.SIG_DFL)
    return report


def print_counts(counts: Counter[str]) -> None:
    rows = defaultdict(list)
    for key, count in sorted(counts.items()):
        name, _, ending = key.partition(": ")
        rows[name].append(f"{count} {ending}".strip())
    for name, cells in rows.items():
        print(f"{name:45} {', '.join(cells)}")


def run(binary: str, seeds: Iterable[int], jobs: int, turns: int = TURNS,
        folder: Path | None = None) -> tuple[dict[str, list[int]], Counter[str]]:
    """Returns the failed seeds by the kind of finding, and the counts of the steps and checks."""
    failed: dict[str, list[int]] = defaultdict(list)
    counts: Counter[str] = Counter()
    with multiprocessing.get_context("fork").Pool(jobs, maxtasksperchild=1) as pool:
        for report in pool.imap_unordered(functools.partial(run_sequence, binary, turns, folder), seeds):
            counts += report.counts
            counts[f"sequences: {'failed' if report.findings else 'passed'}"] += 1
            if report.findings and not folder:
                print("\n".join(report.transcript[:report.findings[-1].line]))
            for finding in report.findings:
                failed[finding.kind].append(report.seed)
                print(f"seed {report.seed}: {finding.kind}: {finding.text}", flush=True)
            if not report.findings:
                print(f"seed {report.seed} passed", flush=True)
        pool.close()  # Idle workers have inherited the caller's handler of SIGTERM, so they must end without it.
        pool.join()
    print_counts(counts)
    for kind, found in sorted(failed.items()):
        print(f"FAILED {kind}: seeds {' '.join(map(str, sorted(found)))}")
    return dict(failed), counts


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("seed", type=int, nargs="*", help="run these seeds instead of a range")
    parser.add_argument("--fluxmq", default="build/release/fluxmq", help="the binary (default: %(default)s)")
    parser.add_argument("--first", type=int, default=1, help="the first seed (default: %(default)s)")
    parser.add_argument("--seeds", type=int, default=30, help="how many sequences (default: %(default)s)")
    parser.add_argument("--turns", type=int, default=TURNS, help="the length of each (default: %(default)s)")
    parser.add_argument("--jobs", type=int, default=JOBS_PER_CORE * len(os.sched_getaffinity(0)),
                        help="how many run at a time (default: %(default)s)")
    parser.add_argument("--out", type=Path, help="put a failed seed's steps and node logs here, instead of printing")
    options = parser.parse_args()
    seeds = options.seed or range(options.first, options.first + options.seeds)
    if options.out:
        options.out.mkdir(parents=True, exist_ok=True)
    failed, _ = run(options.fluxmq, seeds, min(options.jobs, len(seeds)), options.turns, options.out)
    return 1 if failed else 0


if __name__ == "__main__":
    sys.exit(main())
