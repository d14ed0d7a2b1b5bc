"""Runs lines one after another. A line that fails is recorded as failed, and the next one runs."""

import datetime
import os
import resource
import subprocess
import tempfile
import time
import traceback
from argparse import Namespace
from contextlib import closing
from pathlib import Path

from bench import options
from bench.lines.catalog import LINES, SETS
from bench.report import publish, results
from bench.report.results import Result
from bench.runner import machine, timeline
from bench.runner.clients import Failed
from bench.runner.figures import BASELINE, FIGURES, FLUXMQ, Cases, by_variant, number, summary
from bench.runner.line import Line
from bench.runner.session import Session
from bench.runner.targets import MISSED
from tests.support.harness import provision

TOOLS = ("floor", "raw_producer", "count_copies")
LOADS = ("commit", "fetch", "group", "keyed", "ordinary", "plan", "produce", "rdkafka", "txn")


def provide(o: Namespace) -> None:
    """Builds or downloads the programs that the command line has not named."""
    provision.install_clients()
    provision.install("time", "libmimalloc-dev")
    o.fluxmq = o.fluxmq or str(provision.build("release", "fluxmq") / "fluxmq")
    o.tools = o.tools or provision.build("release", *TOOLS, *(f"{load}_load" for load in LOADS))
    o.kafka = getattr(o, "kafka_broker", o.kafka)
    o.kafka = provision.kafka_jars() if o.kafka is None else o.kafka or None
    levels = {LINES[name].release for name in o.lines}
    o.releases = {level: release_of(level) for level in levels if level and o.baseline is None}


def release_of(level: int) -> str | None:
    commit = provision.release_commit(level)
    if subprocess.call(["git", "cat-file", "-e", commit], cwd=provision.ROOT, stderr=subprocess.DEVNULL) == 0:
        return provision.old_release(commit)
    print(f"This copy has no commit {commit}, so the lines run without that release.")
    return None


def measure(session: Session, line: Line) -> Cases:
    """With --against, a line that has no turns for a second binary runs once for each."""
    o, cases = session.options, line.measure(session)
    if o.against and not any(case.startswith(BASELINE) for case in cases):
        session.stop_shared()
        o.fluxmq = o.against
        theirs = line.measure(session)
        cases |= {case.replace(FLUXMQ, BASELINE, 1): theirs[case] for case in theirs if case.startswith(FLUXMQ)}
    return cases


def run_line(session: Session, given: Namespace, name: str) -> Result:
    line = LINES[name]
    o = session.options = options.of_line(given, name)
    print(f"{name}: {line.title.format(**vars(o))}", flush=True)
    o.baseline = given.baseline or given.releases.get(line.release)
    if line.shared_nodes != max((len(server.pids) for server in session.shared), default=0):
        session.stop_shared()
    result = Result(
        version=subprocess.check_output([o.fluxmq, "--version"], text=True).strip(),
        machine=machine.description(),
        date=datetime.date.today().isoformat(),
        options={key: getattr(o, key) for key in line.options} | ({"copies": True} if o.copies else {}),
        command=options.command_of(given, name),
        method=line.method.format(**vars(o)),
    )
    began, stolen = time.monotonic(), machine.stolen_s()
    session.per_second = []
    for server in session.servers:
        server.records_checked = 0
    os.sync()
    try:
        with timeline.recorded(session) as result.timeline:
            cases = measure(session, line)
        for case, rounds in cases.items():
            result.cases[case] = [{key: float(f"{value:.5g}") for key, value in r.items()} for r in rounds]
        result.records_checked = sum(server.records_checked for server in session.servers)
        result.per_second = session.per_second
    except Exception as error:
        if not isinstance(error, Failed):
            traceback.print_exc()
        result.error = str(error) or repr(error)
        session.stop_shared()  # They may be in any state.
    session.end_line()
    result.stolen_cores = round((machine.stolen_s() - stolen) / (time.monotonic() - began), 2)
    result.took_s = round(time.monotonic() - began)
    return result


def show(name: str, result: Result, against: bool) -> None:
    if result.error:
        print(f"  FAILED: {result.error}", flush=True)
        return
    for variant, cases in by_variant(result.cases).items():
        print(f"  {variant:36}" + "".join(f"  {case:>12}" for case in cases))
        for figure, text in FIGURES.items():
            cells = [number(summary(cases, case, figure)).rjust(max(12, len(case))) for case in cases]
            if "".join(cells).strip() and (figure in LINES[name].shown or not figure.startswith("max_")):
                print(f"    {text:34}", *cells, sep="  ")
        for target in LINES[name].targets_of(variant, against):
            rounds = " ".join(map(number, target.rounds(cases)))
            measured = f": {number(target.measured(cases))} ({rounds})" if rounds else ""
            print(f"    {target.verdict(cases).upper()}: {target.text()}{measured}")
    checked = f"{result.records_checked:,} records were read back. " if result.records_checked else ""
    print(f"  {checked}The line took {result.took_s} s.", flush=True)


def has_missed(name: str, result: Result, against: bool) -> bool:
    line, variants = LINES[name], by_variant(result.cases).items()
    return any(t.verdict(cases) == MISSED for variant, cases in variants for t in line.targets_of(variant, against))


def run_lines(session: Session, o: Namespace) -> int:
    """Each result is saved as soon as its line ends. Returns the exit code.

    Lines that share servers run together. The line many comes last, because its files stay until the end."""
    done = {name: r for name, r in o.earlier.items() if o.resume and name in o.lines and not r.error}
    if done:
        print(f"These lines have a result and are skipped: {', '.join(done)}.", flush=True)
    for name, result in done.items():
        wanted = vars(options.of_line(o, name))
        if other := options.as_flags({key: v for key, v in result.options.items() if wanted.get(key, v) != v}):
            print(f"Warning: {name} was measured with {' '.join(other)}. To repeat it, leave out --resume.")
    for name in sorted(o.lines, key=lambda n: (-LINES[n].shared_nodes, n == "many")):
        if name not in done:
            done[name] = run_line(session, o, name)
            results.merge_into(o.out, {name: done[name]})
            show(name, done[name], bool(o.against))
    failed = [name for name, result in done.items() if result.error]
    missed = [name for name, result in done.items() if has_missed(name, result, bool(o.against))]
    print(f"Missed: {', '.join(missed) or 'none'}. Failed: {', '.join(failed) or 'none'}. Results: {o.out}", flush=True)
    return 2 if SETS["core"].keys() & failed else 1 if failed or missed else 0


def main(arguments: list[str]) -> int:
    o = options.parse(arguments)
    provide(o)
    _, descriptors = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (descriptors, descriptors))
    try:
        with tempfile.TemporaryDirectory(prefix="bench-") as work, closing(Session(o, Path(work))) as session:
            code = run_lines(session, o)
    except KeyboardInterrupt:
        if o.out.exists():
            print(f"The finished lines are in {o.out}, and --resume runs the others.")
        raise
    if SETS["core"].keys() & o.lines:
        publish.draw(o.out, o.out.parent)
    return code
