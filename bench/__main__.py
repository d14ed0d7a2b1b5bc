"""./dev bench: fluxmq beside Apache Kafka and a floor, for every performance target.

With the defaults it takes about 20 minutes, and needs an idle machine, 12 GB of free memory and 15 GB of
disk in $TMPDIR. It writes JSON and SVG plots. `./dev bench publish` then puts them into the docs. bench/README.md
describes the method, and `./dev help all` lists the other benchmarks.

The exit code is 0 if no target is missed, 1 if one is missed, and 2 if a line failed.
"""

import argparse
import importlib.util
import math
import os
import signal
import sys
import tempfile
import time
from contextlib import closing
from dataclasses import fields
from pathlib import Path

from bench.report import results
from bench.lines.core import JAVA, LINES, SHAPES
from bench.runner.machine import ROOT
from bench.run import run
from bench.runner.servers import TOPIC_PARTITIONS
from bench.runner.session import Options, Session
from bench.runner.targets import MISSED

DEFAULTS = {"rounds": 3, "seconds": 2, "warm": 4, "sustain": 60, "idle": 10_000, "spread": 6_000, "many": 100_000}
CLEANUP_S = 10


def parse() -> argparse.Namespace:
    listing = "".join(f"\n  {name:14} {line.title.format(**DEFAULTS)}" for name, line in LINES.items())
    p = argparse.ArgumentParser(
        "./dev bench", description=__doc__, epilog="lines:" + listing, formatter_class=argparse.RawTextHelpFormatter
    )

    def add(name: str, kind: type, text: str) -> None:
        p.add_argument(f"--{name}", type=kind, metavar="S" if kind is float else "N", help=text + " (%(default)s)")

    p.set_defaults(**DEFAULTS)
    p.add_argument("--only", nargs="+", choices=LINES, metavar="LINE", help="run only these lines")
    p.add_argument("--shapes", action="store_true", help="run only " + ", ".join(SHAPES))
    p.add_argument("--resume", action="store_true", help="skip the lines that have a result in --out")
    add("rounds", int, "turns of each server in a line")
    add("seconds", float, "length of a turn")
    add("warm", float, "a JVM's warm-up before a line, at least 0.05; eight times as long after Kafka's start")
    add("sustain", int, "seconds of the lines minute and minute-lz4")
    add("idle", int, "idle partitions of the lines idle and consumer")
    add("spread", int, "partitions of the line spread")
    add("many", int, "partitions of the line many")
    release = ROOT / "build" / "release"
    p.add_argument("--fluxmq", metavar="BIN", default=str(release / "fluxmq"), help="the binary to measure")
    p.add_argument("--baseline", metavar="BIN", help="the binary of release cde9b62, for the line spread")
    p.add_argument("--kafka", metavar="DIR", help="Apache Kafka's jars; with '' Kafka and the Java lines are left out")
    p.add_argument("--tools", metavar="DIR", type=Path, default=release, help="has floor and the load generators")
    p.add_argument("--out", metavar="FILE", type=Path, default=results.OF_LAST_RUN, help="(build/bench/results.json)")
    p.add_argument("--check-options", action="store_true", help=argparse.SUPPRESS)  # ./dev asks before it builds.
    o = p.parse_args()
    if not all(0 < getattr(o, name) < math.inf for name in DEFAULTS) or min(o.seconds, o.warm) < 0.05:
        p.error("every number must be positive, and --seconds and --warm at least 0.05")
    if o.idle % TOPIC_PARTITIONS or o.spread % TOPIC_PARTITIONS or o.many % (10 * TOPIC_PARTITIONS):
        p.error(f"--idle and --spread must be multiples of {TOPIC_PARTITIONS}, and --many of {10 * TOPIC_PARTITIONS}")
    if o.check_options:
        p.exit()
    o.fluxmq, o.kafka = os.path.abspath(o.fluxmq), o.kafka or None
    for program in (o.fluxmq, o.baseline, *(o.tools / name for name in ("floor", "produce_load", "fetch_load"))):
        if program and not (os.path.isfile(program) and os.access(program, os.X_OK)):
            p.error(f"{program} is not a program")
    try:
        o.earlier = results.load(o.out)
    except (OSError, ValueError, TypeError) as error:
        p.error(f"{o.out} is not a file of results: {error}")
    return o


def run_and_summarize(session: Session, o: argparse.Namespace) -> int:
    wanted = o.only or (SHAPES if o.shapes else [name for name in LINES if o.kafka or name not in JAVA])
    done = {name: r for name, r in o.earlier.items() if o.resume and name in wanted and not r.error}
    if done:
        print(f"These lines have a result and are skipped: {', '.join(done)}.", flush=True)
    done |= run(session, [name for name in LINES if name in wanted and name not in done], o.out)
    failed = [name for name, result in done.items() if result.error]
    missed = [name for name, r in done.items() if any(t.verdict(r.cases) == MISSED for t in LINES[name].targets)]
    print(f"Missed: {', '.join(missed) or 'none'}. Failed: {', '.join(failed) or 'none'}. Results: {o.out}", flush=True)
    if importlib.util.find_spec("matplotlib"):
        from bench.report import plots

        plots.draw(results.load(o.out), o.out.parent)
    return 2 if failed else 1 if missed else 0


def handle_interrupts() -> None:
    """Ignores a second Ctrl-C for a while, because it would end the cleanup and leave the servers' logs behind."""
    ignored_until = 0.0

    def interrupt(*_: object) -> None:
        nonlocal ignored_until
        if time.monotonic() >= ignored_until:
            ignored_until = time.monotonic() + CLEANUP_S
            raise KeyboardInterrupt

    signal.signal(signal.SIGINT, interrupt)
    signal.signal(signal.SIGTERM, interrupt)


def main() -> int:
    o = parse()
    handle_interrupts()
    options = Options(**{f.name: getattr(o, f.name) for f in fields(Options)})
    try:
        with tempfile.TemporaryDirectory(prefix="bench-") as work, closing(Session(options, Path(work))) as session:
            return run_and_summarize(session, o)
    except KeyboardInterrupt:
        print(f"Interrupted. The finished lines are in {o.out}, and --resume runs the others.", file=sys.stderr)
        return 130


if __name__ == "__main__":
    sys.exit(main())
