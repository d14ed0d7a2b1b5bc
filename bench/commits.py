"""bench commits: offset commits through a quorum of three, on this machine.

A commit is one group and partition; a request commits ten of one group, and a connection has one
request under way. Many connections for the rate, few for the latency. Every round reads all offsets
back; the last one does so again after kill -9 of all three nodes. Then 100,000 groups commit until
each node has made snapshots of them all: the most memory that a node ever had, and the longest turn of
a worker, in which other processes may have had its core. Each figure stands beside its target;
exit 1 when one is missed, or an offset is not the last one that was acknowledged.
"""
import argparse
import glob
import json
import math
import os
import subprocess
import sys
import time

from tests.support.harness.broker import add_broker_options, broker_choice
from tests.support.harness.cluster import Cluster
from tests.support.harness.wait import patiently
from bench.targets import Report

TOPIC, PARTITIONS = "commits", 10  # as in commit_load.c
COMMITS_S, P50_MS = 50000, 10
MEMORY_MB, PAUSE_MS = 300, 10


def load(c, program, groups, connections, seconds, kill=False):
    """-> the figures; with `kill` also the time from the nodes' end until all is read back"""
    run = subprocess.Popen([program, c.nodes[1].bootstrap, TOPIC, str(groups), str(connections), str(seconds)],
                           stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)
    figures = run.stdout.readline()
    if figures and kill:
        began = time.monotonic()
        for i in c.nodes:
            c.kill(i)
        c.start()
        run.stdin.write("\n")
        run.stdin.flush()
        figures = run.stdout.readline() and {**json.loads(figures), "back_s": time.monotonic() - began}
    run.stdin.close()
    if run.wait() != 0:
        sys.exit("commit_load ended with %d" % run.returncode)
    return figures if kill else json.loads(figures)


def snapshots(node):
    return set(glob.glob(os.path.join(node.log_dirs[0], "fluxmq-raft", "snapshot-*.meta")))


def many_groups(report, c, program, groups, connections):
    seconds = math.ceil(groups * PARTITIONS / COMMITS_S)
    if load(c, program, groups, connections, seconds)["groups"] < groups:
        sys.exit("not all of %d groups have committed" % groups)
    before = {node: snapshots(node) for node in c.nodes.values()}

    def written():
        """a new snapshot on each node"""
        load(c, program, groups, connections, 5)
        return all(snapshots(node) - old for node, old in before.items())
    patiently(written, 300)
    report.target("%d groups: most memory of a node" % groups, max(n.rss_kb(peak=True) for n in before) / 1024,
                  "MB", MEMORY_MB)
    rare, longest = (1000 * max(n.metric('fluxmq_worker_turn_duration_seconds{quantile="%s"}' % q) for n in before)
                     for q in ("0.999", "1"))
    report.target("  longest turn of a worker (p99.9: %.1f ms)" % rare, longest, "ms", PAUSE_MS)


def main():
    p = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    add_broker_options(p)
    p.add_argument("--groups", type=int, default=1000)
    p.add_argument("--many", type=int, default=100000, help="groups in the end")
    p.add_argument("--connections", type=int, nargs=2, default=(200, 40), metavar=("RATE", "LATENCY"))
    p.add_argument("--seconds", type=int, default=5, help="of each round")
    p.add_argument("--rounds", type=int, default=3)
    o = p.parse_args()
    report = Report()
    program = os.path.join(os.path.dirname(o.fluxmq), "commit_load")
    with Cluster(workers=0, **broker_choice(o)) as c:
        c.start()
        c.create(TOPIC, replicas=[[1, 2, 3]] * PARTITIONS)
        c.wait_in_sync([TOPIC])
        few = [load(c, program, o.groups, o.connections[1], o.seconds) for _ in range(o.rounds)]
        many = [load(c, program, o.groups, o.connections[0], o.seconds, kill=i == o.rounds - 1)
                for i in range(o.rounds)]
        rss = [c.nodes[n].rss_kb() / 1024 for n in sorted(c.nodes)]
        many_groups(report, c, program, o.many, o.connections[0])
    rate = sorted(r["commits_per_s"] for r in many)[o.rounds // 2]
    report.target("%d connections: time for a commit" % o.connections[0], 1e6 / rate, "us",
                  1e6 / COMMITS_S)
    report.say("%d connections: commits a second" % o.connections[0],
               "  ".join("%d" % r["commits_per_s"] for r in many))
    report.target("%d connections: p50" % o.connections[1],
                  sorted(r["p50"] for r in few)[o.rounds // 2] / 1000, "ms", P50_MS)
    report.say("%d connections: p99, commits a second" % o.connections[1],
               "  ".join("%.1f ms %d" % (r["p99"] / 1000, r["commits_per_s"]) for r in few))
    report.say("kill -9 of all nodes: all offsets read back after", "%.1f s" % many[-1]["back_s"])
    report.say("memory of the nodes", "  ".join("%d MB" % mb for mb in rss))
    sys.exit(1 if report.missed else 0)


if __name__ == "__main__":
    main()
