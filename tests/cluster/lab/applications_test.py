"""With its default faults, the lab catches twelve common bugs, and passes the same applications without them.

    ./dev test lab/applications --long
    ./dev test lab/applications::test_seeds --only ledger --bugs 3 --twins 1 --work /tmp/ledger
"""

import json
import math
import os
import shlex
import subprocess
import tempfile
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import NamedTuple

import pytest

from tests.cluster.lab.programs import command_of
from tests.runner.options import Option
from tests.support.harness import postgres
from tests.support.harness.checks import check

SOURCES = Path(__file__).with_name("applications")


class Bound(NamedTuple):
    twins: int  # The number of seeds for the twin.
    verdicts: tuple  # The twin must get one of these in each seed.
    seconds: float = math.inf  # A run that takes longer has missed the bug.


ALWAYS_VALID = Bound(30, ("valid",))
WITHIN_A_MINUTE = ALWAYS_VALID._replace(seconds=60)
NEVER_INVALID = Bound(10, ("valid", "unknown"))


class Application(NamedTuple):
    source: str
    promise: str
    anomaly: str  # The bug causes this one.
    bound: Bound
    options: tuple = ()
    table: str = ""  # If the output is in PostgreSQL, these are its table and the columns to compare.
    columns: str = ""


LAST_VALUES = ("--reference", "--compare", "last")
APPLICATIONS = {
    "invoices": Application("invoices.py", "at-least-once", "lost", WITHIN_A_MINUTE),
    "batcher": Application("batcher.py", "exactly-once", "repeated", WITHIN_A_MINUTE),
    "payments": Application("Payments.java", "exactly-once", "repeated", WITHIN_A_MINUTE),
    # Aborted input does not end the schedule, so this run takes as long as its twin's.
    "shipments": Application("Shipments.java", "at-least-once", "aborted", ALWAYS_VALID),
    "notifier": Application("notifier.go", "at-least-once", "lost", WITHIN_A_MINUTE),
    "ledger": Application("ledger.go", "exactly-once", "repeated", WITHIN_A_MINUTE),
    "large-orders": Application("LargeOrders.java", "at-least-once", "lost", NEVER_INVALID, ("--reference",)),
    "totals": Application("Totals.java", "exactly-once", "wrong", NEVER_INVALID, LAST_VALUES),
    "receipts": Application("Receipts.java", "at-least-once", "lost", NEVER_INVALID),
    "bookings": Application("bookings.py", "exactly-once", "repeated", NEVER_INVALID,
                            table="bookings", columns="json_build_object('id', payment, 'amount', amount)"),
    "mailer": Application("mailer.py", "at-least-once", "lost", NEVER_INVALID),
    "prices": Application("prices.py", "at-least-once", "wrong", NEVER_INVALID, (*LAST_VALUES, "--instances", "2"),
                          table="prices", columns="product, amount"),
}
OPTIONS = {
    "only": Option(",".join(APPLICATIONS), "names of applications, separated by commas"),
    "bugs": Option(10, "seeds for each application with its bug"),
    "twins": Option(-1, "seeds for each application without it, or -1 for the number in its bound"),
    "first": Option(1, "the first seed"),
    "jobs": Option(4, "labs at the same time"),
    "work": Option(None, "keep each run's output and report in this directory"),
}


def output_of(application, server):
    """Returns the lab's options for the output, and the application's variables. Each call makes its own database."""
    if not application.table:
        return ["--output", "out"], {}
    url = server.new_database((SOURCES / "schema.sql").read_text())
    return ["--output-command", shlex.join(server.psql(url, f"SELECT {application.columns} FROM {application.table}")),
            "--reset-command", shlex.join(server.psql(url, f"TRUNCATE {application.table}"))], {"DATABASE_URL": url}


class Run:
    def __init__(self, fluxmq, work, name, bug, seed, *lab_options, server=None):
        application = APPLICATIONS[name]
        command = command_of(SOURCES / application.source) + ["--bug"] * bug
        output, variables = output_of(application, server)
        folder = work / f"{name}-{'bug' if bug else 'twin'}-{seed}"
        folder.mkdir(parents=True, exist_ok=True)
        began = time.monotonic()
        # A killed JVM leaves the libraries that it has unpacked.
        with open(folder / "stderr", "w") as log, tempfile.TemporaryDirectory() as unpacked:
            done = subprocess.run(
                [fluxmq, "lab", "run", "--json", "--seed", str(seed), "--input", "in", *output, "--id", "json:id",
                 "--promise", application.promise, "--records", "2000", "--report", folder, *application.options,
                 *lab_options, "--", *command], stdout=subprocess.PIPE, stderr=log, text=True, check=False,
                env={**os.environ, **variables, "JAVA_TOOL_OPTIONS": f"-Djava.io.tmpdir={unpacked}"})
        self.name, self.seed, self.code, self.seconds = name, seed, done.returncode, time.monotonic() - began
        (folder / "result.json").write_text(done.stdout)
        self.result = json.loads(done.stdout or "{}")
        print(f"{folder.name}: exit {self.code} after {self.seconds:.0f} s, {self.result.get('verdict')}", flush=True)

    def is_caught(self):
        found = self.result.get("check")
        if self.code != 1 or not found or not found["counts"][APPLICATIONS[self.name].anomaly]:
            return False
        blamed = {fault["name"] for fault in self.result["faults"] if found["by_fault"][fault["number"]]}
        # A kill also makes the ledger repeat records, but its bug is the retry.
        return self.name != "ledger" or bool(blamed & {"lost-response", "error"})

    def is_one_of(self, *verdicts):
        verdict = self.result.get("verdict")
        return verdict in verdicts and self.code == {"valid": 0, "unknown": 3}[verdict]


def times_of(runs):
    seconds = [run.seconds for run in runs]
    return f"{min(seconds, default=0):.0f} to {max(seconds, default=0):.0f} s"


def test_a_lost_response_repeats_records_only_without_idempotence(fluxmq, tmp_path):
    bug, twin = (Run(fluxmq, tmp_path, "ledger", has_bug, 1, "--faults", "lost-response:api=Produce:nth=1")
                 for has_bug in (True, False))
    assert bug.is_caught(), bug.result
    assert bug.result["check"]["anomalies"][0]["fault"] == 1
    assert twin.is_one_of("valid"), twin.result


@pytest.mark.slow
@pytest.mark.timeout(8 * 3600)
@pytest.mark.packages(*postgres.PACKAGES)
def test_seeds(options, tmp_path, record_property):
    def start(name, bug, count):
        return [pool.submit(Run, options.fluxmq, Path(options.work or tmp_path), name, bug, options.first + i,
                            server=server) for i in range(count)]

    with postgres.Postgres() as server, ThreadPoolExecutor(options.jobs) as pool:
        started = {name: (start(name, True, options.bugs),
                          start(name, False, APPLICATIONS[name].bound.twins if options.twins < 0 else options.twins))
                   for name in options.only.split(",")}
    for name, futures in started.items():
        bound = APPLICATIONS[name].bound
        bugs, twins = ([future.result() for future in some] for some in futures)
        missed = [run.seed for run in bugs if not run.is_caught() or run.seconds > bound.seconds]
        failed = [run.seed for run in twins if not run.is_one_of(*bound.verdicts)]
        valid = sum(run.is_one_of("valid") for run in twins)
        record_property("note", f"{name}: {len(bugs) - len(missed)} of {len(bugs)} caught ({times_of(bugs)}), "
                                f"{valid} of {len(twins)} twins valid ({times_of(twins)})")
        in_time = f" within {bound.seconds} s" if bound.seconds < math.inf else ""
        check(10 * len(missed) <= len(bugs), f"{name}: nine of ten seeds catch the bug{in_time}", missed)
        check(not failed, f"{name}: the twin is {' or '.join(bound.verdicts)} in every seed", failed)
