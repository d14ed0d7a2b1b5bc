"""Three nodes on loopback, from three stock property files and a cluster.secret: the quorum and the
membership of real processes.

    form      three empty nodes become one cluster; each lists three brokers
    quiet     nothing happens: the connections between the nodes stay
    create    topics through each node; whoever acknowledged one shows it
    follower  kill -9 of a node that does not lead: how long until the others list two brokers
    leader    kill -9 of the quorum's leader while topics are being created through the others: the
              longest time between two acknowledged ones; then it comes back
    each      kill -9 and restart of each node
    stop      SIGTERM of each node while topics are being created: exit code 0, the time it took,
              and the longest time between two acknowledged topics
    beyond    a fourth and a fifth node that no voter list names join; they lead partitions, change the
              cluster, and go on when the quorum's leader is killed
    replaced  the machine of a voter that died is empty, under topic creation: it takes its old place,
              with another one away it votes, and the replicas come back
    all       kill -9 of all at once, and restart

What must hold at the end and after each part: every acknowledged topic is on all three nodes, with
one id; brokers, controller, leaders, ISRs are the same on all; every acknowledged record is there.
Replication factor 1: what is tested is the metadata.

Only the timed form judges how long each step takes.
"""

import re
import shutil
import threading
import time

from tests.cluster.operations.timing import untimed_and_timed
from tests.runner.options import Option
from tests.support.harness import broker as brokers
from tests.support.harness import checks
from tests.support.harness import cluster
from tests.support.harness.wire import kafka as wire
from tests.support.harness.checks import check, say
from tests.support.harness.wait import eventually, patiently

OPTIONS = {"plant": Option(False, "delete an acknowledged topic unseen; the test must fail")}
NODES = 3
PATIENCE = 30.0
QUIET_S = 4.0
PAUSE = 0.01  # between two topics of a creator


class Topics(cluster.Cluster):
    """A cluster that notes which topics and records were acknowledged."""

    def __init__(self, fluxmq, timed):
        super().__init__(NODES, fluxmq=fluxmq)
        self.topics = {}   # name: id, acknowledged
        self.records = {}  # name: value, acknowledged
        self.made = 0
        self.timed, self.trials = timed, 3
        self.lock = threading.Lock()

    def in_time(self, took, bound):
        return took < bound or not self.timed

    def join(self, i):
        """One more node, without a controller listener."""
        b = self.add(i)
        b.properties.update({"process.roles": "broker", "listeners": "PLAINTEXT://" + b.bootstrap})
        self.launch([i])
        return b.wait_ready(PATIENCE)

    def quorum(self, by):
        with self.nodes[by].connect(timeout=10) as conn:
            return wire.describe_quorum(conn)

    def look(self, i):
        with self.nodes[i].connect(timeout=10) as conn:
            return wire.metadata(conn)

    def make(self, i, partitions=1, replicas=1):
        """One topic through node i; its name when it was acknowledged."""
        with self.lock:
            self.made += 1
            name = "topic-%04d" % self.made
        with self.nodes[i].connect(timeout=PATIENCE) as conn:
            error, message, topic_id = wire.create_topics(
                conn, [wire.Topic(name, partitions, replication_factor=replicas)], check=False)[name]
            if error:
                raise wire.KafkaError(error, "%s: %s" % (name, message))
            shown = {t.name for t in wire.metadata(conn, [name]).topics if not t.error}
        with self.lock:
            self.topics[name] = topic_id
        if name not in shown:
            check(False, "the node that acknowledged shows the topic", "%s at node %d" % (name, i))
        return name

    def forget(self):
        with self.nodes[1].connect() as conn:
            wire.delete_topics(conn, list(self.topics))
        self.topics, self.records = {}, {}

    def produce(self, name):
        """One record, through whoever leads."""
        deadline = time.monotonic() + PATIENCE
        value = name.encode() * 3
        while True:
            try:
                with self.nodes[1].connect() as conn:
                    leader = wire.metadata(conn, [name]).topics[0].partitions[0].leader
                if leader > 0:
                    with self.nodes[leader].connect() as conn:
                        wire.produce(conn, name, 0, wire.encode_batch([(b"k", value, [])]))
                    self.records[name] = value
                    return
            except (OSError, wire.WireError, wire.KafkaError) as e:
                if time.monotonic() > deadline:
                    raise e
            if time.monotonic() > deadline:
                raise brokers.NotReady("nobody leads %s" % name)
            time.sleep(0.01)

    # ---------------------------------------------------------------- what must hold

    def views(self):
        out = {}
        for i in self.nodes:
            m = self.look(i)
            out[i] = (sorted(b.node_id for b in m.brokers), m.cluster_id, m.controller,
                      {t.name: (t.error, t.topic_id,
                                sorted((p.index, p.error, p.leader, p.leader_epoch,
                                        tuple(p.replicas), tuple(p.isr), tuple(p.offline))
                                       for p in t.partitions)) for t in m.topics})
        return out

    def settle(self):
        """The views once they are equal and every partition has a leader, or as they are then."""
        deadline = time.monotonic() + PATIENCE
        while True:
            views = self.views()
            first = views[1]
            settled = all(v == first for v in views.values()) and len(first[0]) == len(self.nodes) and all(
                p[2] > 0 for t in first[3].values() for p in t[2])
            if settled or time.monotonic() > deadline:
                return views, settled
            time.sleep(0.02)

    def has_record(self, topics, name):
        leader = topics.get(name, (0, 0, [(0, 0, -1)]))[2][0][2]
        if leader < 0:
            return False
        with self.nodes[leader].connect() as conn:
            got = wire.fetch(conn, [(name, [(0, 0)])])
            return self.records[name] in [r[3] for p in got for b in wire.split_batches(p.records)
                                          for r in wire.decode_records(b)]

    def verify(self, when):
        views, settled = self.settle()
        differ = [(i, [k for k in range(4) if views[i][k] != views[1][k]]) for i in views]
        check(settled, "%s: %d topics, the same on all nodes, each partition with a leader" % (
            when, len(self.topics)), [(d, views[d[0]][:3]) for d in differ])
        missing = [(n, i) for n, topic_id in self.topics.items() for i in views
                   if views[i][3].get(n, (0, None))[1] != topic_id]
        check(not missing, "%s: every acknowledged topic is there, with its id" % when, missing[:5])
        # After a start the high watermark comes back with the followers: a reader asks again.
        deadline = time.monotonic() + PATIENCE
        lost = list(self.records)
        while lost and time.monotonic() < deadline:
            lost = [name for name in lost if not self.has_record(views[1][3], name)]
            time.sleep(0.02)
        check(not lost, "%s: all %d acknowledged records are there" % (when, len(self.records)),
              lost[:5])


class Creator(threading.Thread):
    """Topics through some of the nodes in turn, one after the other, until told to end."""

    def __init__(self, topics, nodes, replicas=1):
        super().__init__(daemon=True)
        self.topics, self.nodes, self.replicas, self.over = topics, nodes, replicas, False
        self.acknowledged, self.errors = [time.monotonic()], []
        self.start()

    def run(self):
        k = 0
        while not self.over:
            k += 1
            time.sleep(PAUSE if self.topics.timed else 5 * PAUSE)
            try:
                self.topics.make(self.nodes[k % len(self.nodes)], replicas=self.replicas)
                self.acknowledged.append(time.monotonic())
            except (OSError, wire.WireError, wire.KafkaError) as e:
                self.errors.append(str(e))

    def go_on(self, seconds):
        """Waits for four more responses. The timed form also waits that long."""
        goal = len(self.acknowledged) + len(self.errors) + 4
        if self.topics.timed:
            time.sleep(seconds)
        patiently(lambda: len(self.acknowledged) + len(self.errors) >= goal, PATIENCE, what="topic creation goes on")

    def end(self):
        """-> the longest time between two acknowledged topics, in ms"""
        self.over = True
        self.join(PATIENCE)
        times = self.acknowledged + [time.monotonic()]
        return 1000 * max(b - a for a, b in zip(times, times[1:]))


def others(i):
    return [k for k in range(1, NODES + 1) if k != i]


def form(c):
    say("formed in %.0f ms" % (1000 * c.start()))
    views = c.views()
    check(all(v[0] == [1, 2, 3] for v in views.values()), "form: each node lists three brokers", views)
    check(len({v[1] for v in views.values()}) == 1 and views[1][1], "form: one cluster id", views)


def create(c):
    for i in c.nodes:
        for _ in range(4):
            c.make(i, partitions=3)
    for name in list(c.topics)[:9]:
        c.produce(name)
    c.verify("create")


def follower(c):
    times = []
    for k in range(c.trials):
        watcher = c.raft_leader()
        victim = others(watcher)[k % 2]
        conn = c.nodes[watcher].connect()
        began = time.monotonic()
        c.kill(victim)
        while len(wire.metadata(conn, []).brokers) == NODES and time.monotonic() - began < PATIENCE:
            time.sleep(0.001)
        times.append(1000 * (time.monotonic() - began))
        conn.close()
        c.start([victim])
    say("fenced on evidence after %s ms" % ", ".join("%.0f" % t for t in times))
    check(max(times) < 1000 * PATIENCE, "follower: it is fenced", times)
    if c.timed:
        check(max(times) < 500, "follower: fenced long before its session is over", times)
    c.verify("follower")


def leader(c):
    gaps, errors = [], []
    for _ in range(c.trials):
        victim = c.raft_leader()
        creator = Creator(c, others(victim))
        creator.go_on(0.5)
        c.kill(victim)
        creator.go_on(2.5)
        gaps.append(creator.end())
        errors += creator.errors
        c.start([victim])
    say("topics went on %s ms after the leader's kill -9, %d refused" % (
        ", ".join("%.0f" % g for g in gaps), len(errors)))
    check(c.in_time(max(gaps), 2000), "leader: topic creation goes on", gaps)
    check(not errors, "leader: nobody is refused", errors[:5])
    c.verify("leader")


def each(c):
    for i in c.nodes:
        c.kill(i)
        c.start([i])
        c.make(i)
    c.verify("each")


def stop(c):
    for i in c.nodes:
        creator = Creator(c, others(i))
        creator.go_on(0.3)
        leads = c.raft_leader() == i
        began = time.monotonic()
        code = c.stop(i, PATIENCE)
        took = time.monotonic() - began
        creator.go_on(0.7)
        gap = creator.end()
        say("node %d%s stopped in %.0f ms; longest time between two topics %.0f ms" % (
            i, ", which led," if leads else "", 1000 * took, gap))
        check(code == 0 and c.in_time(took, 3), "stop: node %d ends with exit code 0" % i, (code, took))
        check(not creator.errors, "stop: no topic is refused", creator.errors[:3])
        check(c.in_time(gap, 1000), "stop: topic creation goes on", gap)
        c.start([i])
    c.verify("stop")


def beyond(c):
    c.make(1, partitions=6)  # before they come
    took = [c.join(i) for i in (4, 5)]
    say("node 4 and 5 joined after %s ms" % ", ".join("%.0f" % (1000 * t) for t in took))
    c.wait_members()
    q = c.quorum(5)
    check(sorted(q.voters) == [1, 2, 3], "beyond: a new node knows who votes", q)
    eventually(lambda: len(c.quorum(5).observers) == 2, 0.6 if c.timed else PATIENCE)  # the leader tells how far everybody is
    q = c.quorum(5)
    check(sorted(q.voters) == [1, 2, 3] and sorted(q.observers) == [4, 5],
          "beyond: the quorum has three voters and two observers", q)
    names = [c.make(i, partitions=5) for i in c.nodes]
    leaders = {p.leader for t in c.look(4).topics if t.name in names for p in t.partitions}
    check(leaders == {1, 2, 3, 4, 5}, "beyond: new nodes lead partitions", leaders)
    for name in names:
        c.produce(name)
    victim = c.quorum(1).leader
    creator = Creator(c, [4, 5])
    creator.go_on(0.3)
    c.nodes[victim].kill()
    creator.go_on(2)
    gap = creator.end()
    say("topics through them went on %.0f ms after the leader's kill -9" % gap)
    check(c.in_time(gap, 2000) and not creator.errors, "beyond: they go on with the next leader",
          (gap, creator.errors[:3]))
    c.start([victim])
    for i in (4, 5):
        c.nodes[i].kill()
        c.start([i])
    c.wait_members()
    c.verify("beyond")


def replaced(c):
    c.forget()  # what has one replica goes with its disk
    names = [c.make(1, partitions=3, replicas=3) for _ in range(3)]
    for name in names:
        c.produce(name)
    victim = others(c.quorum(1).leader)[0]
    rest = others(victim)
    before = c.quorum(rest[0]).voters[victim][0]
    creator = Creator(c, rest, replicas=3)
    c.nodes[victim].kill()
    for d in c.nodes[victim].log_dirs:
        shutil.rmtree(d)
    began = time.monotonic()
    c.start([victim])
    deadline = began + PATIENCE
    while time.monotonic() < deadline:
        q = c.quorum(rest[0])
        if q.voters.get(victim, (before,))[0] != before and len(q.voters) == NODES:
            break
        time.sleep(0.01)
    took = time.monotonic() - began
    creator.go_on(0)
    gap = creator.end()
    say("an empty machine took its place after %.0f ms; longest time between two topics %.0f ms" % (
        1000 * took, gap))
    check(q.voters.get(victim, (before,))[0] != before and len(q.voters) == NODES,
          "replaced: it votes under its new directory", q)
    check(not creator.errors and c.in_time(gap, 2000), "replaced: topic creation goes on", creator.errors[:3])
    away = [i for i in rest if i != q.leader][0]
    c.nodes[away].kill()
    c.make(victim, replicas=3)
    check(True, "replaced: with another one away its vote counts")
    c.start([away])
    c.wait_members()
    c.verify("replaced")


def quiet(c):
    """Longer than the silence after which a connection is given up."""
    def dialed():
        return [b.metric("fluxmq_peer_connections_total") for b in c.nodes.values()]
    before = dialed()
    time.sleep(QUIET_S)
    after = dialed()
    check(after == before, "quiet: the connections between the nodes stay for %.0f s" % QUIET_S,
          (before, after))


def everyone(c):
    for b in c.nodes.values():
        b.process.kill()
    for b in c.nodes.values():
        b.kill()
    c.launch([1])
    patiently(lambda: "waiting for a majority" in c.nodes[1].log_since_start(), PATIENCE, 0.1)
    check(re.search(r"2 of 3 are needed, and this node cannot reach node 2 at \S+, node 3 at ",
                    c.nodes[1].log_since_start()), "all: a voter that is alone names the missing voters")
    c.kill(1)
    say("all back after %.0f ms" % (1000 * c.start()))
    for i in c.nodes:
        c.make(i)
    c.verify("all")
    took = []
    for b in c.nodes.values():
        b.process.terminate()
    for b in c.nodes.values():
        began = time.monotonic()
        took.append((b.stop(timeout=PATIENCE), time.monotonic() - began))
    say("all stopped together in %.0f ms" % (1000 * sum(t for _, t in took)))
    check(all(code == 0 for code, _ in took), "all: they stop together with exit code 0", took)
    if c.timed:
        check(sum(t for _, t in took) < 8, "all: nobody waits long for a quorum that is gone", took)
    c.start()
    c.verify("all, again")


@untimed_and_timed
def test_quorum(options, timed):
    with Topics(options.fluxmq, timed) as c:
        try:
            for part in (form, quiet, create, follower, leader, each, stop, replaced, beyond):
                part(c)
            if options.plant:
                with c.nodes[2].connect() as conn:
                    wire.delete_topics(conn, [next(iter(c.topics))])
            everyone(c)
        except (brokers.NotReady, OSError, wire.WireError, wire.KafkaError) as e:
            check(False, "the run", e)
        if checks.failed:
            for i, b in c.nodes.items():
                print("--- node %d\n%s" % (i, b.log_tail(60)))
