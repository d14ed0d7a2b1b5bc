"""jepsen members: machines come, and one is replaced, while clients write.

Three nodes serve two topics under load. A fourth and a fifth join; every partition is moved so that
each of the five holds its share. Then the machine of one of the first three dies and an empty one
takes its place under the same node id; it votes in the quorum under a new directory.

What must hold: acks=all writes go on meanwhile; in the end every replica is in sync, the new
machine's too; nothing acknowledged is lost, and all logs are equal.
"""

import os
import shutil
import sys

from jepsen import trial
from jepsen.runner import sandbox
from jepsen.trial import check, checks, now, patiently, say, wire

FIRST, LATER = 3, (4, 5)
MOVED_S = 60.0
BULK, BULK_PARTITIONS, BULK_BATCHES = "bulk", 6, 40  # so that a move takes its time
BATCH = wire.encode_batch([(b"k", os.urandom(500000), ())])
GAP_S = 4.0  # as for a node that falls silent: the session time-out and a second


def fill(t):
    t.create(BULK, BULK_PARTITIONS)
    for p in range(BULK_PARTITIONS):
        with t.nodes[t.leader(BULK, p)].connect() as conn:
            for _ in range(BULK_BATCHES):
                wire.produce(conn, BULK, p, BATCH)


def join(t):
    for i in LATER:
        t.net.add(i)
        t.add(i)
    took = t.start(LATER)
    check(True, "nodes 4 and 5 have joined after %.1f s" % took)


def share_out(t):
    """Each node gets as many replicas as any other."""
    nodes = sorted(t.nodes)
    plan = {k: [nodes[(n + r) % len(nodes)] for r in range(3)]
            for n, k in enumerate(sorted(t.partitions()))}
    began = now()
    t.ask(lambda conn: wire.alter_reassignments(conn, plan))

    def moved():
        """every partition where it is to be"""
        return all(p.replicas == plan[k] and len(p.isr) == 3 for k, p in t.partitions().items())
    patiently(moved, MOVED_S)
    held = [sum(i in replicas for replicas in plan.values()) for i in nodes]
    check(True, "%d partitions have moved after %.1f s; the nodes hold %s" % (
        len(plan), now() - began, held))


def replace(t, victim, plant):
    """Its disks are gone with it."""
    before = t.ask(wire.describe_quorum).voters[victim][0]
    t.kill(victim)
    for d in t.nodes[victim].log_dirs:
        shutil.rmtree(d)
    if plant != "away":
        t.start([victim])

    def votes():
        """the new machine among the voters, and the old one not"""
        voters = t.ask(wire.describe_quorum).voters
        return len(voters) == FIRST and voters.get(victim, (before,))[0] != before
    began = now()
    patiently(votes, trial.IN_SYNC_S)
    say("node %d votes under a new directory after %.1f s" % (victim, now() - began))
    took = t.in_sync("an empty machine for node %d" % victim)
    held = [k for k, p in t.partitions().items() if victim in p.isr]
    check(len(held) > 0, "it is in sync in all its %d partitions after %.1f s" % (
        len(held), took))


def main():
    p = trial.parser(__doc__, plants=["away"])
    o = p.parse_args()
    sandbox.enter()
    with trial.Trial(o) as t:
        t.begin()
        fill(t)
        join(t)
        share_out(t)
        leader = t.raft_leader()
        replace(t, next(i for i in range(1, FIRST + 1) if i != leader), o.plant)
        t.end_load()
        for load in t.loads:
            gap, partition = load.gap()
            check(gap < GAP_S, "%s: writes go on; the longest wait for an acknowledgement is %.2f s" % (
                load.client, gap), "partition %d" % partition)
        t.judge()
    return checks.finish()


if __name__ == "__main__":
    sys.exit(main())
