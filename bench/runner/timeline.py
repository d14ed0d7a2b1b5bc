"""Samples CPU, memory and device writes once a second while a line runs."""

import threading
import time
from collections.abc import Iterator
from contextlib import contextmanager

from bench.runner import machine
from bench.runner.session import Session

Timeline = dict[str, list[float]]  # "device MB/s", "NAME: cores" and "NAME: resident MB", one value for each second


def sample(session: Session, done: threading.Event, timeline: Timeline) -> None:
    cpu: dict[int, float] = {}
    written, then, seconds = machine.device_written(), time.monotonic(), 0
    while not done.wait(1):
        now, written_now = time.monotonic(), machine.device_written()
        row = {"device MB/s": (written_now - written) / 1e6 / (now - then)}
        for server in list(session.servers):
            cores, memory = f"{server.name}: cores", f"{server.name}: resident MB"
            for pid in server.pids:
                try:
                    used, resident = machine.cpu_s(pid), machine.rss_mb(pid)
                except OSError:  # The line has just stopped this node.
                    continue
                row[cores] = row.get(cores, 0) + (used - cpu.get(pid, used)) / (now - then)
                row[memory] = row.get(memory, 0) + resident
                cpu[pid] = used
        for name in sorted(timeline.keys() | row.keys()):
            value = row.get(name, 0)
            timeline.setdefault(name, [0] * seconds).append(round(value, 2) if 0 < value < 10 else round(value))
        written, then, seconds = written_now, now, seconds + 1


@contextmanager
def recorded(session: Session) -> Iterator[Timeline]:
    timeline: Timeline = {}
    done = threading.Event()
    sampler = threading.Thread(target=sample, args=(session, done, timeline))
    sampler.start()
    try:
        yield timeline
    finally:
        done.set()
        sampler.join()
