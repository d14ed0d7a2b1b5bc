"""Decides which jobs run at the same time.

Tests with real processes mostly wait, but their nodes need the CPU at once when a timer is due. Several of them run at
a time. Builds and computations do not depend on time, so they take only the CPU time that those tests leave unused.
"""

import signal
import time

from tests.runner.job import FAILED, PASSED, Result

SLOT = 3  # the weight of an ordinary test; a light test weighs 1
CLEAN_UP_S = 15


def is_background(job):
    return bool(job.marks & {"compiler", "computation"})


def weight(job):
    return 1 if "light" in job.marks else SLOT


def may_start(job, running, slots):
    if any(need.result is None for need in job.needs):
        return False
    if any("alone" in other.marks for other in (job, *running)):
        return not running
    peers = [other for other in running if is_background(other) == is_background(job)]
    if is_background(job):  # Most of these use all cores. The second fills the time in which the first uses one.
        return len(peers) < 2
    if "heavy" in job.marks and sum("heavy" in other.marks for other in peers) >= max(1, slots // 4):
        return False
    return sum(map(weight, (job, *peers))) <= slots * SLOT


def urgency(job):
    """Other jobs wait for the builds, and heavy tests wait for each other. So these start first."""
    return ("alone" in job.marks, "compiler" not in job.marks, "heavy" not in job.marks, not job.needs[1:])


def run_all(jobs, slots, on_end):
    waiting, running = sorted(jobs, key=urgency), []
    try:
        while waiting or running:
            for job in list(waiting):
                failed = [need.name for need in job.needs if need.result and need.result.outcome != PASSED]
                if failed:
                    waiting.remove(job)
                    job.result = Result(FAILED, reason=f"was not run, because {failed[0]} failed")
                    on_end(job)
                elif may_start(job, running, slots):
                    waiting.remove(job)
                    job.start(idle=is_background(job) and any(
                        not is_background(other) and job not in other.needs for other in waiting + running))
                    running.append(job)
            while running and not any(job.has_ended() for job in running):
                time.sleep(0.02)
            for job in [job for job in running if job.has_ended()]:
                running.remove(job)
                job.finish()
                on_end(job)
    finally:
        interrupt(running)


def interrupt(running):
    """Gives the jobs some time to clean up, and then kills them."""
    deadline = time.monotonic() + CLEAN_UP_S
    try:
        for job in running:
            job.send(signal.SIGINT)
        while time.monotonic() < deadline and not all(job.has_ended() for job in running):
            time.sleep(0.05)
    finally:
        for job in running:
            job.finish()
