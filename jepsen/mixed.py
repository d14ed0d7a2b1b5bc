"""jepsen mixed: nodes of two releases in one cluster.

Three nodes begin with an older binary, under load. One by one they are stopped and started with
this one; then one by one with the older one again. Each step waits until every replica is in sync;
topics are made in every mixture, through every node.

Then, two nodes newer and one older, two machines lose power and most of a partition with it, while
the third one, stopped before, has all of it: what the state machine decides about such a partition
has to be the same in both releases. At last a voter is removed under the older release, and its node
goes on with both binaries in turn.

What must hold: every start succeeds, nothing acknowledged is lost, and all nodes know the same leaders.
"""

import os
import sys
import time

from jepsen import trial
from jepsen.runner import sandbox
from jepsen.trial import check, checks, now, wire

PARTS = ["load", "power", "voter"]
EXISTS = 36  # by an attempt whose answer was lost
LOST, BATCHES = "lost", 50
PROPERTIES = {"unclean.recovery.wait.ms": 3000}
AGREE_S = 20.0


def start_with(t, i, binary):
    t.nodes[i].binary = os.path.abspath(binary)
    t.start([i])


def change(t, i, binary, name):
    """-> whether the node serves with that binary"""
    what = "node %d with the %s binary" % (i, name)
    if not check(t.stop(i) == 0, "%s: the one before it stops with exit code 0" % what):
        t.kill(i)
    began = now()
    try:
        start_with(t, i, binary)
    except trial.TROUBLE as e:
        return check(False, what + " starts", e)
    up = now() - began
    took = t.in_sync(what)
    for k in t.nodes:
        def create(conn):
            topic = wire.Topic("%s-%d-by-%d" % (name, i, k), 3, replication_factor=3)
            error, message, _ = wire.create_topics(conn, [topic], check=False)[topic.name]
            if error not in (0, EXISTS):
                raise wire.KafkaError(error, message)
        t.ask(create, [k])
    t.in_sync(what + ", new topics")
    return check(True, "%s: serves after %.1f s, in sync %.1f s later, topics through every node" % (
        what, up, took))


def retire(t, old, new):
    """A voter that was removed under the older release observes under the newer one, and again under
    the older one: it notes beside its raft files what it has given up."""
    for b in t.nodes.values():
        b.binary = os.path.abspath(old)
    t.start()
    node, directory = 3, t.ask(wire.describe_quorum).voters[3][0]
    t.ask(lambda conn: wire.remove_raft_voter(conn, node, directory))
    note = os.path.join(t.nodes[node].log_dirs[0], "fluxmq-raft.retired")

    def retired():
        """the removed voter has given up its files"""
        return os.path.exists(note)
    trial.patiently(retired, AGREE_S)
    for binary, name in ((new, "newer"), (old, "older")):
        what = "a removed voter starts with the %s binary" % name
        t.stop(node)
        try:
            start_with(t, node, binary)
            check(True, what)
        except trial.TROUBLE as e:
            check(False, what, str(e)[-600:])
            t.kill(node)


def cut_log(node):
    """What a power failure may leave: the first batch."""
    path = os.path.join(node.log_dirs[0], LOST + "-0", "%020d.log" % 0)
    with open(path, "r+b") as f:
        f.truncate(len(wire.split_batches(f.read(1 << 20))[0].data))


def agree(t, what):
    """All nodes know the same leader of the partition, and every replica in sync."""
    until = now() + AGREE_S
    while True:
        views = {i: t.partitions([LOST], by=i)[LOST, 0] for i in t.nodes}
        agreed = all(v == views[1] and len(v.isr) == len(t.nodes) for v in views.values())
        if agreed or now() > until:
            break
        time.sleep(0.1)
    return check(agreed, "%s: every node knows the same leader and ISR" % what,
                 {i: "leader %d, epoch %d, ISR %s" % (v.leader, v.leader_epoch, v.isr)
                  for i, v in views.items()})


def log_end(t):
    """Where the partition ends, as its leader says once it knows."""
    def ask(conn):
        error, _, end = wire.list_offsets(conn, [(LOST, [(0, wire.LATEST)])])[LOST, 0]
        if error:
            raise wire.KafkaError(error, LOST)
        return end
    return t.ask(ask, [t.leader(LOST)], AGREE_S)


def lose_power(t, old, new, boots):
    """Nodes 1 and 3 are newer, 2 is older. 3 stops in time; 1 and 2 lose what they had. While 2 is
    away it might have everything, so nobody leads; with it comes the decision, in both releases."""
    for b in t.nodes.values():
        b.binary = os.path.abspath(old)
    t.start()  # a cluster that the newer one forms has features that the older one lacks
    for i in (1, 3):
        t.stop(i)
        start_with(t, i, new)
    t.create(LOST, replicas=[[1, 2, 3]])
    with t.nodes[t.leader(LOST)].connect() as conn:
        for k in range(BATCHES):
            wire.produce(conn, LOST, 0, wire.encode_batch([(b"k", b"%d" % k, [])]))
    t.stop(3)
    for i in (1, 2):
        t.kill(i)
        cut_log(t.nodes[i])
        boots[i].renew()
    t.start([1, 3])
    t.start([2])
    if agree(t, "power lost by two of two releases"):
        end = log_end(t)
        check(end == BATCHES, "and the longest log leads", "it ends at %d" % end)
    t.stop(2)
    start_with(t, 2, new)
    agree(t, "and once the third has the newer binary, too")


def main():
    p = trial.parser(__doc__)
    p.add_argument("old", metavar="OLD_BINARY")
    p.add_argument("--only", nargs="+", choices=PARTS, default=PARTS)
    o = p.parse_args()
    new = o.fluxmq
    sandbox.enter()
    with trial.Trial(o, PROPERTIES) as t:
        boots = t.own_boot_ids()
        if "load" in o.only:
            for b in t.nodes.values():
                b.binary = os.path.abspath(o.old)
            t.begin()
            for binary, name in ((new, "newer"), (o.old, "older")):
                for i in t.nodes:
                    if not change(t, i, binary, name):  # on with the one that it had
                        t.kill(i)
                        change(t, i, new if binary is o.old else o.old, "other")
            t.end_load()
            t.judge()
        if "power" in o.only:
            lose_power(t, o.old, new, boots)
            for i in t.nodes:
                t.stop(i)
        if "voter" in o.only:
            retire(t, o.old, new)
    return checks.finish()


if __name__ == "__main__":
    sys.exit(main())
