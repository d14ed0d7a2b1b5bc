"""bench partitions: three nodes that hold 3,000 partitions with three replicas each.

Each figure stands beside its target; exit 1 when one is missed. What is told is the longest of the
trials.

  cold start  from before the fork of the first process until every node says that every partition
              is led and has all of its replicas in sync; after a clean stop and after a kill -9 of
              all three. Each partition holds a record.
  kill -9     of one node, each in turn, that leads a third of them: until each survivor names other
              leaders for all of these, and until each of these has acknowledged a record (acks=all).
"""
import argparse
import sys
import time
from concurrent.futures import ThreadPoolExecutor
from itertools import groupby

from tests.support.harness.wire import kafka as wire
from tests.support.harness.broker import add_broker_options, broker_choice
from tests.support.harness.cluster import Cluster
from tests.support.harness.wait import patiently
from bench.targets import Report

TOPICS = 20
START_S = 3
MOVE_S = 1
RETRY_S = 0.01


def until_all(c, topics, by, good):
    """Until good(partition) holds for every one, as node `by` says; topic by topic, for that costs
    the nodes less than to be asked for all of them again and again."""
    for topic in topics:
        def hold():
            """every partition as it should be"""
            return all(good(p) for p in c.partitions([topic], by=by).values())
        patiently(hold, c.patience)


def is_whole(p):
    return p.leader > 0 and len(p.isr) == len(p.replicas) == 3


def write_each(nodes, partitions):
    """A record into each of them, offered to each of these nodes until its leader has taken it."""
    batch = wire.encode_batch([(b"key", b"value", [])])
    left = set(partitions)

    def offer(node):
        with node.connect() as conn:
            while left:
                body = wire.produce_body([(topic, [(index, batch) for _, index in of_topic])
                                          for topic, of_topic in groupby(sorted(left), lambda p: p[0])])
                answers = wire.read_produce(conn.call(wire.PRODUCE, 9, body), 9)
                left.difference_update((a.topic, a.index) for a in answers if not a.error)
                time.sleep(RETRY_S)

    with ThreadPoolExecutor() as pool:
        list(pool.map(offer, nodes))


def cold_start(c, topics):
    began = time.monotonic()
    c.launch()
    for i in c.nodes:
        until_all(c, topics, i, is_whole)
    return time.monotonic() - began


def kill_one(c, topics, victim):
    """-> how many partitions it led, seconds until others are named, and until they acknowledge"""
    led = [p for p, info in c.partitions(topics).items() if info.leader == victim]
    others = [i for i in c.nodes if i != victim]

    def named():
        for i in others:
            until_all(c, topics, i, lambda p: p.leader not in (victim, -1))
        return time.monotonic() - began

    def acknowledged():
        write_each([c.nodes[i] for i in others], led)
        return time.monotonic() - began

    with ThreadPoolExecutor() as pool:
        began = time.monotonic()
        c.kill(victim)
        times = [pool.submit(f) for f in (named, acknowledged)]
        return len(led), *(t.result() for t in times)


def measure_starts(report, c, topics, rounds):
    for how, end in (("clean stop", c.stop), ("kill -9", c.kill)):
        times = []
        for _ in range(rounds):
            with ThreadPoolExecutor() as pool:
                list(pool.map(end, c.nodes))
            times.append(cold_start(c, topics))
            c.wait_in_sync(topics)
        report.target("cold start after %s of all" % how, max(times), "s", START_S)
        report.say("", "(%s)" % ", ".join("%.2f" % t for t in times))


def measure_kills(report, c, topics):
    for victim in c.nodes:
        c.ask(wire.elect_preferred_leaders)
        c.wait_in_sync(topics)
        what = "node %d%s" % (victim, " (leads the quorum)" if c.raft_leader() == victim else "")
        count, named, acknowledged = kill_one(c, topics, victim)
        report.target("%s killed: %d led elsewhere" % (what, count), named, "s", MOVE_S)
        report.target("  and each has acknowledged a record", acknowledged, "s", MOVE_S)
        began = time.monotonic()
        c.start([victim])
        c.wait_in_sync(topics)
        report.say("  the node is back, all in sync after", "%.2f s" % (time.monotonic() - began))


def main():
    p = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    add_broker_options(p)
    p.add_argument("--partitions", type=int, default=3000)
    p.add_argument("--rounds", type=int, default=3, help="cold starts of each kind")
    o = p.parse_args()
    report = Report()
    topics = ["many-%02d" % i for i in range(TOPICS)]
    with Cluster(workers=0, **broker_choice(o)) as c:
        c.start()
        began = time.monotonic()
        for topic in topics:
            c.create(topic, o.partitions // TOPICS)
        report.say("%d partitions with three replicas" % o.partitions,
                   "created in %.2f s" % (time.monotonic() - began))
        began = time.monotonic()
        write_each(c.nodes.values(), c.partitions(topics))
        report.say("one record in each", "written in %.2f s" % (time.monotonic() - began))
        measure_starts(report, c, topics, o.rounds)
        measure_kills(report, c, topics)
        report.say("resident memory of each node",
                   ", ".join("%.0f MB" % (b.rss_kb() / 1024) for b in c.nodes.values()))
    print("%d targets missed" % report.missed)
    return 1 if report.missed else 0


if __name__ == "__main__":
    sys.exit(main())
