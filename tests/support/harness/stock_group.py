"""A consumer group of stock clients (tests/cluster/consumers) that reads and commits steadily.

    group = StockGroup(command, cluster.bootstrap, "topic", "group", "consumer", members=3)
    group.wait_ready(); mark = group.mark(); ...fault...
    group.waits(began)              # seconds of each member until its commits go on
    group.disturbed(mark)           # -> [what the clients noticed of it]
    group.end()                     # group.committed: {partition: offset}
"""

import json
import os
import subprocess
import threading
import time

from tests.support.harness.wait import patiently

QUIET_S = 0.7


def silence_after(began, ends):
    """Of events at these times: until when the longest silence after `began` lasted, in seconds
    from there on. -> None when nothing followed"""
    last, longest, until = began, 0.0, None
    for at in ends:
        if at > began:
            if at - last > longest:
                longest, until = at - last, at
            last = at
    return until and until - began


class StockGroup:
    def __init__(self, command, bootstrap, topic, name, protocol, members=3, interval_ms=50,
                 log=os.devnull, options=()):
        self.name, self.protocol, self.members = name, protocol, members
        self.commits = {i: [] for i in range(members)}  # (began, ended, error)
        self.events = []  # (member, what, ...), without commits
        self.told = time.monotonic()  # when the last event came
        self.committed = {}
        with open(log, "w") as f:
            self.process = subprocess.Popen(
                [*command, bootstrap, topic, name, protocol, str(members), str(interval_ms),
                 *options], stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=f, text=True)
        self.reader = threading.Thread(target=self._read, daemon=True)
        self.reader.start()

    def _read(self):
        for line in self.process.stdout:
            member, what, *words = line.split(" ", 2 if " committed " in line else -1)
            if what == "commit":
                began, ended, error = words
                self.commits[int(member)].append((float(began), float(ended), error.strip()))
            elif what == "committed":
                for p, offset in json.loads(words[0]).items():
                    self.committed[int(p)] = max(offset, self.committed.get(int(p), 0))
            else:
                self.told = time.monotonic()
                self.events.append((int(member), what, *map(int, words)))

    def go_on(self, since):
        """Has every member begun a commit since then, and was told that it holds?"""
        return all(any(c[0] > since and c[2] == "NONE" for c in list(all_[-20:]))
                   for all_ in self.commits.values())

    def wait_ready(self, timeout=60):
        """Until all commit, and nobody has been given other partitions for a while."""
        def ready():
            """every member of the group commits, and none is moved"""
            now = time.monotonic()
            return self.go_on(now - QUIET_S / 2) and now - self.told > QUIET_S
        patiently(ready, timeout)

    def waits(self, began):
        """-> for each member the seconds from `began` until its commits went on"""
        return [silence_after(began, [c[1] for c in list(all_) if c[2] == "NONE"])
                for all_ in self.commits.values()]

    def mark(self):
        return len(self.events)

    def disturbed(self, mark):
        """JoinGroup requests, partitions given or taken, records skipped or given twice."""
        return self.events[mark:]

    def end(self, timeout=30):
        try:
            self.process.stdin.close()
            self.process.wait(timeout)
        except (OSError, subprocess.TimeoutExpired):
            self.kill()
        self.reader.join()

    def kill(self):
        if self.process.poll() is None:
            self.process.kill()
            self.process.wait()
