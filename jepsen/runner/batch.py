"""Runs many named runs side by side, and keeps their results so that a later call can resume."""

import argparse
import fcntl
import fnmatch
import json
import os
import shlex
import shutil
import signal
import subprocess
import sys
import time
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path

from jepsen.run import add_binary_option, positive
from jepsen.runner.plan import RESULTS, ROOT
from jepsen.runner.session import EXIT_INTERRUPTED, Result

Runs = Mapping[str, Sequence[str]]  # the arguments of `./dev jepsen run`, by the run's name


def make_parser(command: str, description: str | None, jobs: int) -> argparse.ArgumentParser:
    parser = argparse.ArgumentParser(prog=f"./dev jepsen {command}", description=description)
    add = parser.add_argument
    add("--jobs", type=positive, default=jobs, metavar="N", help=f"runs at a time (default: {jobs})")
    add("--only", nargs="+", default=["*"], metavar="NAME", help="start only these runs; a name may contain *")
    add("--rerun", nargs="+", default=[], metavar="NAME", help="repeat only these runs; `failed` names all that failed")
    add("--table", action="store_true", help="run nothing, and print the table of the results so far")
    add("--out", type=Path, default=RESULTS / command, metavar="DIR", help=f"(default: build/jepsen/{command})")
    add_binary_option(parser)
    return parser


def table(rows: Sequence[Sequence[object]]) -> str:
    return "\n".join("| " + " | ".join(map(str, row)) + " |" for row in [rows[0], ["---"] * len(rows[0]), *rows[1:]])


@dataclass
class Batch:
    runs: Runs
    options: argparse.Namespace
    passed: Callable[[str, Result], bool]

    def folder(self, name: str) -> Path:
        return Path(self.options.out, name).resolve()

    def results(self) -> dict[str, Result]:
        files = {name: self.folder(name) / "result.json" for name in self.runs}
        return {name: Result(**json.loads(path.read_text())) for name, path in files.items() if path.exists()}

    def failed(self) -> list[str]:
        return [name for name, result in self.results().items() if not self.passed(name, result)]

    def matching(self, patterns: Sequence[str]) -> list[str]:
        names: set[str] = set()
        for pattern in patterns:
            found = self.failed() if pattern == "failed" else fnmatch.filter(self.runs, pattern)
            if not found and pattern != "failed":
                sys.exit(f"No run is named {pattern}. The names are: {' '.join(self.runs)}")
            names.update(found)
        return [name for name in self.runs if name in names]

    def set_aside(self, name: str) -> None:
        """The folder of a failed run is evidence, so a rerun keeps it."""
        folder = self.folder(name)
        if name in self.failed():
            folder.rename(folder.with_name(time.strftime(f"{name}.failed-%Y%m%d-%H%M%S")))
        shutil.rmtree(folder, ignore_errors=True)

    def start(self, name: str) -> subprocess.Popen[bytes]:
        self.set_aside(name)
        with self.folder(name + ".txt").open("w") as output:
            print("./dev jepsen run", shlex.join(self.runs[name]), file=output, flush=True)
            return subprocess.Popen(["setpriv", "--pdeathsig", "TERM", sys.executable, "-m", "jepsen.run",
                                     *self.runs[name], "--fluxmq", self.options.fluxmq, "--out", self.folder(name)],
                                    cwd=ROOT, stdout=output, stderr=output, process_group=0)

    def run_all(self, names: list[str]) -> None:
        running: dict[str, subprocess.Popen[bytes]] = {}
        try:
            while names or running:
                if names and len(running) < self.options.jobs:
                    name = names.pop(0)
                    running[name] = self.start(name)
                time.sleep(0.2)
                for name in [name for name, process in running.items() if process.poll() is not None]:
                    del running[name]
                    results = self.results()
                    print(f"[{len(results)}/{len(self.runs)}] {name}: "
                          f"{results.get(name) or 'no result; see ' + str(self.folder(name + '.txt'))}", flush=True)
        finally:
            for process in running.values():
                process.terminate()
            for process in running.values():
                process.wait()

    def run(self, make_table: Callable[[dict[str, Result]], str]) -> int:
        """Returns 0 if every chosen run has passed."""
        options = self.options
        chosen = self.matching(options.rerun or options.only)
        if not options.table:
            options.out.mkdir(parents=True, exist_ok=True)
            try:
                fcntl.flock(os.open(options.out, os.O_RDONLY), fcntl.LOCK_EX | fcntl.LOCK_NB)
            except BlockingIOError:
                sys.exit(f"Another command is writing to {options.out}. Choose a different folder with --out.")
            signal.signal(signal.SIGTERM, signal.default_int_handler)
            for name in chosen if options.rerun else ():
                self.set_aside(name)
            done = self.results()
            print(f"{len(done)} of {len(self.runs)} runs already have a result in {options.out}.", flush=True)
            try:
                self.run_all([name for name in chosen if name not in done])
            except KeyboardInterrupt:
                print("Interrupted. Call the command again, without --rerun, to resume.")
                return EXIT_INTERRUPTED
        results = self.results()
        print(f"\n{make_table(results)}\n")
        print("The results are of " + ("; ".join(sorted({result.build for result in results.values()})) or "no run"))
        bad = [name for name in chosen if name not in results or not self.passed(name, results[name])]
        if bad:
            print("These runs failed or have no result: " + " ".join(bad))
        print(options.out)
        return 1 if bad else 0
