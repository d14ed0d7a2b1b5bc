"""With its default faults, the lab catches six classic bugs, and passes the same applications without them.

    ./dev test lab/applications --long
    ./dev test lab/applications::test_seeds --only ledger --bugs 3 --twins 1 --work /tmp/ledger
"""

import json
import subprocess
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

from tests.cluster.lab.programs import command_of
from tests.runner.options import Option
from tests.support.harness.checks import check

# The source, the promise, and the anomaly that the bug causes.
APPLICATIONS = {
    "invoices": ("invoices.py", "at-least-once", "lost"),
    "batcher": ("batcher.py", "exactly-once", "repeated"),
    "payments": ("Payments.java", "exactly-once", "repeated"),
    "shipments": ("Shipments.java", "at-least-once", "aborted"),
    "notifier": ("notifier.go", "at-least-once", "lost"),
    "ledger": ("ledger.go", "exactly-once", "repeated"),
}
OPTIONS = {
    "only": Option(",".join(APPLICATIONS), "names of applications, separated by commas"),
    "bugs": Option(10, "seeds for each application with its bug"),
    "twins": Option(30, "seeds for each application without it"),
    "first": Option(1, "the first seed"),
    "jobs": Option(4, "labs at the same time"),
    "work": Option(None, "keep each run's output and report in this directory"),
}


class Run:
    def __init__(self, fluxmq, work, name, bug, seed, *lab_options):
        source, promise, self.anomaly = APPLICATIONS[name]
        command = command_of(Path(__file__).with_name("applications") / source) + ["--bug"] * bug
        folder = work / f"{name}-{'bug' if bug else 'twin'}-{seed}"
        folder.mkdir(parents=True, exist_ok=True)
        began = time.monotonic()
        with open(folder / "stderr", "w") as log:
            done = subprocess.run(
                [fluxmq, "lab", "run", "--json", "--seed", str(seed), "--input", "in", "--output", "out", "--id",
                 "json:id", "--promise", promise, "--records", "2000", "--report", folder, *lab_options, "--",
                 *command], stdout=subprocess.PIPE, stderr=log, text=True, check=False)
        self.name, self.seed, self.code, self.seconds = name, seed, done.returncode, time.monotonic() - began
        (folder / "result.json").write_text(done.stdout)
        self.result = json.loads(done.stdout or "{}")
        print(f"{folder.name}: exit {self.code} after {self.seconds:.0f} s, {self.result.get('verdict')}", flush=True)

    def is_caught(self):
        found = self.result.get("check")
        if self.code != 1 or not found or not found["counts"][self.anomaly]:
            return False
        blamed = {fault["name"] for fault in self.result["faults"] if found["by_fault"][fault["number"]]}
        # A kill also makes the ledger repeat records, but its bug is the retry.
        return self.name != "ledger" or bool(blamed & {"lost-response", "error"})

    def is_valid(self):
        return self.code == 0 and self.result["verdict"] == "valid"


def test_a_lost_response_repeats_records_only_without_idempotence(fluxmq, tmp_path):
    bug, twin = (Run(fluxmq, tmp_path, "ledger", has_bug, 1, "--faults", "lost-response:api=Produce:nth=1")
                 for has_bug in (True, False))
    assert bug.is_caught(), bug.result
    assert bug.result["check"]["anomalies"][0]["fault"] == 1
    assert twin.is_valid(), twin.result


@pytest.mark.slow
@pytest.mark.timeout(4 * 3600)
def test_seeds(options, tmp_path, record_property):
    def start(name, bug, count):
        return [pool.submit(Run, options.fluxmq, Path(options.work or tmp_path), name, bug, options.first + i)
                for i in range(count)]

    with ThreadPoolExecutor(options.jobs) as pool:
        started = {name: (start(name, True, options.bugs), start(name, False, options.twins))
                   for name in options.only.split(",")}
    for name, futures in started.items():
        bugs, twins = ([future.result() for future in some] for some in futures)
        missed = [run.seed for run in bugs if not run.is_caught() or run.seconds > 60]
        failed = [run.seed for run in twins if not run.is_valid()]
        record_property("note", f"{name}: {len(bugs) - len(missed)} of {len(bugs)} caught, "
                                f"{len(twins) - len(failed)} of {len(twins)} twins valid")
        check(10 * len(missed) <= len(bugs), f"{name}: nine of ten seeds catch the bug within a minute", missed)
        check(not failed, f"{name}: the twin passes every seed", failed)
