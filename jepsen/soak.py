"""jepsen soak: hours of ordinary life, in which nothing may grow.

Beside the clients of every part: one writes and reads a topic whose old segments are deleted, one
makes topics, writes to them and deletes them, and every minute the next node is restarted. Each
life of a node is as long as the one before; what it takes is measured in the last moments of each:

    RSS, file descriptors, maps, and the bytes of the quorum's files on its disk

What must hold: the last life of a node takes at most 10 % more of each than the first one that ends
after 5 minutes; and nothing acknowledged is lost.

A restart hides slow growth. With --steady, only node 3 is restarted, and groups, producers, transactions and
consumers come and go too. What nodes 1 and 2 take must level off (jepsen/leveling.py).
"""

import os
import sys
import threading
import time

from jepsen import trial
from jepsen.checker import leveling
from jepsen.workloads import visits as churn
from jepsen.runner import sandbox
from jepsen.trial import check, checks, now, say, wire
from tests.support.harness.toolchains import Cache, newest_librdkafka

MORE = 0.10
BULK, BULK_PARTITIONS, BULK_BYTES = "bulk", 6, 32768
BULK_CONFIGS = {"segment.bytes": "1048576", "retention.bytes": "4194304", "min.insync.replicas": "2",
                "file.delete.delay.ms": "1000"}
KEPT_TOPICS = 5
MEASURES = ("RSS MB", "descriptors", "maps", "raft MB")
STEADY, RESTARTED = (1, 2), 3
SAMPLE_S, ROWS = 2.0, 20
# A log opens its two index files with its 512th index entry. At the default interval, the slow logs of the
# common clients would do that after an hour, which looks like a leak.
STEADY_PROPERTIES = {**churn.PROPERTIES, "log.index.interval.bytes": 0}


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
        check(self.is_alive(), "%s ran until the end" % self.title, "it ended with an exception")
        self.over = True
        self.join()

    @property
    def title(self):
        return type(self).__name__.lower()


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


class Visits(Worker):
    """Calls a function of jepsen/churn.py again and again."""

    def __init__(self, t, pause, visit, *arguments):
        self.visit, self.arguments = visit, arguments
        super().__init__(t, pause)

    def turn(self):
        self.visit(self.t, self.done + self.troubles, *self.arguments)

    @property
    def title(self):
        return self.visit.__name__


def leak_connection(t, n, kept):
    """--plant leak"""
    kept.append(t.nodes[STEADY[n % len(STEADY)]].connect(timeout=5))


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


def restart(t, i, at_s):
    check(t.stop(i) == 0, "minute %.1f: node %d stops with exit code 0" % (at_s / 60, i))
    t.start([i])
    t.in_sync("minute %.1f" % (at_s / 60))


def restart_in_turn(t, o):
    """-> {node: [(seconds, measures)]}"""
    lives = {i: [] for i in t.nodes}
    began, k = now(), 0
    while now() < began + 60 * o.minutes:
        i = k % len(t.nodes) + 1
        k += 1
        at = began + k * o.every
        time.sleep(max(0, at - o.every / 6 - now()))
        lives[i].append((at - began, last_moments(t.nodes[i], at)))
        restart(t, i, at - began)
    return lives


def start_visits(t, o):
    t.create(churn.KEYED, churn.KEYED_PARTITIONS, configs=churn.KEYED_CONFIGS)
    visits = [Visits(t, 0.25, churn.visit_group), Visits(t, 0.25, churn.visit_producer),
              Visits(t, 0.5, churn.visit_transaction, BULK), Visits(t, 0.25, churn.visit_reader, BULK, BULK_PARTITIONS)]
    return visits + ([Visits(t, 0.25, leak_connection, [])] if o.plant == "leak" else [])


def watch_steady_nodes(t, o):
    samples = {i: [] for i in STEADY}
    duration, began = 60 * o.minutes, now()
    restart_at, row_s, rows = o.every, duration / ROWS, 1
    print(leveling.heading(), flush=True)
    while (at := now() - began) < duration:
        for i in STEADY:
            rss, *others = measure(t.nodes[i])
            samples[i].append(leveling.Sample(at, (rss, leveling.heap_mb(t.nodes[i].pid), *others)))
        if at >= rows * row_s:
            rows = int(at / row_s) + 1
            for i in STEADY:
                print(leveling.row(i, at, leveling.between(samples[i], at - row_s, duration)), flush=True)
        if at >= restart_at:
            restart(t, RESTARTED, at)
            restart_at = now() - began + o.every
        time.sleep(SAMPLE_S)
    for i in STEADY:
        leveling.judge(i, samples[i], duration)


def main():
    p = trial.parser(__doc__, plants=["leak"])
    p.add_argument("minutes", type=float, nargs="?", default=30.0)
    p.add_argument("--every", type=float, default=60.0, metavar="S", help="between two restarts")
    p.add_argument("--settled", type=float, default=300.0, metavar="S", help="from when on to compare")
    p.add_argument("--workers", type=int, metavar="N", help="worker threads of each node")
    p.add_argument("--steady", action="store_true", help="keep two nodes running, and check that they level off")
    o = p.parse_args()
    if o.plant == "leak" and not o.steady:
        p.error("--plant leak needs --steady")
    o.interval = max(o.interval, 200)  # what it writes stays
    properties = {"log.retention.check.interval.ms": 1000, **(STEADY_PROPERTIES if o.steady else {})}
    if o.workers:
        properties["workers"] = o.workers
    newest_librdkafka(Cache())  # the sandbox has no network to download it
    sandbox.enter()
    with trial.Trial(o, properties) as t:
        t.begin()
        t.create(BULK, BULK_PARTITIONS, configs=BULK_CONFIGS)
        workers = [Bulk(t), Churn(t, 0.5)]
        if o.steady:
            workers += start_visits(t, o)
            watch_steady_nodes(t, o)
        else:
            show(t, restart_in_turn(t, o), o.settled)
        for w in workers:
            w.end()
            check(w.done > w.troubles, "%s: %d times, %d times something was away" % (w.title, w.done, w.troubles),
                  "it failed more often than it worked")
        t.end_load()
        t.judge()
    return checks.finish()


if __name__ == "__main__":
    sys.exit(main())
