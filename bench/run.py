"""Runs lines one after another. A line that fails is recorded as failed, and the next one runs."""

import datetime
import os
import subprocess
import time
import traceback
from pathlib import Path

from bench.suite import machine, results, timeline
from bench.runner.clients import Failed
from bench.lines.core import LINES
from bench.report.results import Result, Results
from bench.runner.session import Session
from bench.runner.targets import FIGURES, median, number


def run_line(session: Session, name: str) -> Result:
    o = session.options
    result = Result(
        version=subprocess.check_output([o.fluxmq, "--version"], text=True).strip(),
        machine=machine.description(),
        date=datetime.date.today().isoformat(),
        options={key: value for key, value in vars(o).items() if isinstance(value, int | float)},
    )
    began, stolen = time.monotonic(), machine.stolen_s()
    session.per_second = []
    for server in session.servers:
        server.records_checked = 0
    os.sync()
    try:
        with timeline.recorded(session) as result.timeline:
            cases = LINES[name].measure(session)
        for case, rounds in cases.items():
            result.cases[case] = [{key: float(f"{value:.5g}") for key, value in r.items()} for r in rounds]
        result.records_checked = sum(server.records_checked for server in session.servers)
        result.per_second = session.per_second
    except (Exception, SystemExit) as error:  # bench/scale.py raises SystemExit.
        if not isinstance(error, Failed):
            traceback.print_exc()
        result.error = str(error) or repr(error)
        session.stop_shared()  # They may be in any state.
    session.end_line()
    result.stolen_cores = round((machine.stolen_s() - stolen) / (time.monotonic() - began), 2)
    result.took_s = round(time.monotonic() - began)
    return result


def show(name: str, result: Result) -> None:
    line, cases = LINES[name], result.cases
    if result.error:
        print(f"  FAILED: {result.error}", flush=True)
        return
    print(f"  {'':32}" + "".join(f"{case:>14}" for case in cases))
    for figure in line.figures():
        print(f"  {FIGURES[figure]:32}" + "".join(f"{number(median(cases, case, figure)):>14}" for case in cases))
    for target in line.targets:
        measured = f"{number(target.measured(cases))} ({' '.join(map(number, target.rounds(cases)))})"
        print(f"  {target.verdict(cases).upper()}: {FIGURES[target.figure]} {target.text()}: {measured}")
    print(f"  {result.records_checked:,} records were read back. The line took {result.took_s} s.", flush=True)


def run(session: Session, names: list[str], out: Path) -> Results:
    """Each result is saved as soon as its line ends."""
    done: Results = {}
    for name in names:
        print(f"{name}: {LINES[name].title.format(**vars(session.options))}", flush=True)
        done[name] = run_line(session, name)
        results.merge_into(out, {name: done[name]})
        show(name, done[name])
    return done
