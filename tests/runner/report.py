"""Prints a line for each step, the cause of each failure, and the counts."""

import os
import time
from collections import Counter, defaultdict

from tests.runner.job import FAILED, PASSED, SKIPPED

EXCERPT_LINES = 20


def excerpt(log):
    """Returns the first failed checks of a log, and its end without the checks that passed."""
    lines = [line for line in log.read_text(errors="replace").strip().splitlines() if not line.startswith("ok ")]
    failures = [line for line in lines[:-EXCERPT_LINES] if line.startswith("FAIL")]
    return [line[:300] for line in failures[:5] + lines[-EXCERPT_LINES:]]


class Report:
    """A step is a build or a test file. With `each_test`, each test is a step."""

    def __init__(self, jobs, each_test):
        self.jobs, self.each_test, self.began = jobs, each_test, time.monotonic()
        self.steps = defaultdict(list)
        for job in jobs:
            self.steps[self.step_of(job)].append(job)

    def step_of(self, job):
        return job.name if self.each_test else job.name.partition("::")[0]

    def on_end(self, job):
        if not job.wall_s:  # Its build has failed, which is reported once.
            return
        if job.result.outcome != PASSED or job.result.reason:
            print(f"{job.result.outcome.upper()} {job.name} {job.result.reason}")
        if job.result.outcome == FAILED:
            print(*(f"    | {line}" for line in excerpt(job.log)), sep="\n")
            if job.node_logs.exists():
                print(f"    nodes:  {os.path.relpath(job.node_logs)}")
            print(f"    log:    {os.path.relpath(job.log)}\n    repeat: {job.command}")
        step = self.steps[self.step_of(job)]
        if all(j.result for j in step):
            outcomes, checks = {j.result.outcome for j in step}, sum(j.result.checks for j in step)
            word = "FAIL" if FAILED in outcomes else "ok" if PASSED in outcomes else "skip"
            done = sum(all(j.result for j in jobs) for jobs in self.steps.values())
            print(f"[{done:2}/{len(self.steps)}] {word:4} {self.step_of(job):34} {sum(j.wall_s for j in step):4.0f} s "
                  f"{sum(j.cpu_s for j in step):4.0f} s of CPU" + (f" {checks:6} checks" if checks else ""))

    def summarize(self, logs):
        """Returns the number of failed jobs."""
        failed = [job for job in self.jobs if job.result.outcome == FAILED]
        if failed:
            print("\nThese commands repeat the failures:", *(job.command for job in failed if job.wall_s), sep="\n    ")
        if unbuilt := sum(not job.wall_s for job in failed):
            print(f"{unbuilt} tests could not run, because their build failed.")
        minutes, seconds = divmod(round(time.monotonic() - self.began), 60)
        print(f"\nThe run took {minutes} min {seconds} s, and counted {sum(j.result.checks for j in self.jobs)} checks."
              f" The logs are in {os.path.relpath(logs)}.")
        counts = Counter(job.result.outcome for job in self.jobs if "compiler" not in job.marks)
        print(f"{counts[PASSED]} passed, {counts[FAILED]} failed, {counts[SKIPPED]} skipped")
        return len(failed)
