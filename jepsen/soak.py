"""jepsen soak: hours of ordinary life, in which nothing may grow.

Beside the clients of every part: one writes and reads a topic whose old segments are deleted, one
makes topics, writes to them and deletes them, and every minute the next node is restarted. Each
life of a node is as long as the one before; what it takes is measured in the last moments of each:

    RSS, file descriptors, maps, and the bytes of the quorum's files on its disk

What must hold: the last life of a node takes at most 10 % more of each than the first one that ends
after 5 minutes; and nothing acknowledged is lost.
"""

import os
import sys
import threading
import time

from jepsen import trial
from jepsen.runner import sandbox
from jepsen.trial import check, checks, now, say, wire

MORE = 0.10
BULK, BULK_PARTITIONS, BULK_BYTES = "bulk", 6, 32768
BULK_CONFIGS = {"segment.bytes": "1048576", "retention.bytes": "4194304", "min.insync.replicas": "2",
                "file.delete.delay.ms": "1000"}
KEPT_TOPICS = 5
MEASURES = ("RSS MB", "descriptors", "maps", "raft MB")


class Worker(threading.Thread):
    """turn() again and again; a node that is away, or a leader that moved, is tried again."""

    def __init__(self, t, pause):
        super().__init__(daemon=True)
        self.t, self.pause, self.over, self.done, self.troubles = t, pause, False, 0, 0
        self.start()

    def run(self):
        while not self.over:
            try:
                self.turn()
                self.done += 1
            except (*trial.TROUBLE, KeyError):  # a node that does not know the topic yet
                self.troubles += 1
            time.sleep(self.pause)

    def end(self):
        self.over = True
        self.join()


class Bulk(Worker):
    """Writes to each partition in turn, and reads what is new there."""

    def __init__(self, t):
        self.batch = wire.encode_batch([(b"k", os.urandom(BULK_BYTES), [])])
        self.position = {}
        super().__init__(t, 0.05)

    def turn(self):
        p = self.done % BULK_PARTITIONS
        with self.t.nodes[self.t.leader(BULK, p)].connect(timeout=5) as conn:
            end = wire.produce(conn, BULK, p, self.batch).base_offset
            (f,) = wire.fetch(conn, [(BULK, [(p, self.position.get(p, end))])])
            batches = wire.split_batches(f.records)
            self.position[p] = batches[-1].last_offset + 1 if batches else end


class Churn(Worker):
    """Topics come and go."""

    def turn(self):
        name = "churn-%d" % self.done
        self.t.create(name, 3)
        with self.t.nodes[self.t.leader(name)].connect(timeout=5) as conn:
            wire.produce(conn, name, 0, wire.encode_batch([(b"k", b"v" * 1000, [])]))
        if self.done >= KEPT_TOPICS:
            old = "churn-%d" % (self.done - KEPT_TOPICS)
            self.t.ask(lambda conn: wire.delete_topics(conn, [old]))


def measure(b):
    """-> in the order of MEASURES"""
    with open("/proc/%d/maps" % b.pid) as f:
        maps = sum(1 for _ in f)
    raft = 0
    for folder, _, names in os.walk(os.path.join(b.log_dirs[0], "fluxmq-raft")):
        for name in names:
            try:
                raft += os.stat(os.path.join(folder, name)).st_blocks * 512
            except FileNotFoundError:
                pass  # a segment that was just deleted
    return (b.rss_kb() / 1024, len(os.listdir("/proc/%d/fd" % b.pid)), maps, raft / 1048576)


def last_moments(b, until):
    """The highest of each measure until then: files come and go."""
    highest = measure(b)
    while now() < until:
        time.sleep(0.5)
        highest = tuple(map(max, highest, measure(b)))
    return highest


def show(t, lives, settled_s):
    print("\n%-6s %8s  %s" % ("node", "at min", "  ".join("%11s" % m for m in MEASURES)))
    for i, measured in lives.items():
        for at, values in measured:
            print("%-6d %8.1f  %s" % (i, at / 60, "  ".join("%11.1f" % v for v in values)))
    for i, measured in lives.items():
        settled = [v for at, v in measured if at >= settled_s]
        if not check(len(settled) > 1, "node %d: %d lives since minute %.1f" % (
                i, len(settled), settled_s / 60)):
            continue
        for name, first, last in zip(MEASURES, settled[0], settled[-1]):
            check(last <= (1 + MORE) * first, "node %d: %s %.1f, at first %.1f (%+.1f %%)" % (
                i, name, last, first, 100 * (last / first - 1)), "more than %.0f %%" % (100 * MORE))


def main():
    p = trial.parser(__doc__)
    p.add_argument("minutes", type=float, nargs="?", default=30.0)
    p.add_argument("--every", type=float, default=60.0, metavar="S", help="between two restarts")
    p.add_argument("--settled", type=float, default=300.0, metavar="S", help="from when on to compare")
    o = p.parse_args()
    o.interval = max(o.interval, 200)  # what it writes stays
    sandbox.enter()
    with trial.Trial(o, {"log.retention.check.interval.ms": 1000}) as t:
        t.begin()
        t.create(BULK, BULK_PARTITIONS, configs=BULK_CONFIGS)
        workers = [Bulk(t), Churn(t, 0.5)]
        lives = {i: [] for i in t.nodes}
        began, k = now(), 0
        while now() < began + 60 * o.minutes:
            i = k % len(t.nodes) + 1
            k += 1
            at = began + k * o.every
            time.sleep(max(0, at - o.every / 6 - now()))
            lives[i].append((at - began, last_moments(t.nodes[i], at)))
            check(t.stop(i) == 0, "minute %.1f: node %d stops with exit code 0" % ((at - began) / 60, i))
            t.start([i])
            t.in_sync("minute %.1f" % ((at - began) / 60))
        for w in workers:
            w.end()
            say("%s: %d times, %d times something was away" % (
                type(w).__name__.lower(), w.done, w.troubles))
        show(t, lives, o.settled)
        t.end_load()
        t.judge()
    return checks.finish()


if __name__ == "__main__":
    sys.exit(main())
