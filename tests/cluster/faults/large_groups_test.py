"""A group whose members each subscribe to many topics works in both protocols.

On three nodes the group forms, rebalances and is described. Then its coordinator is killed, and
then all nodes are restarted; each time the same members must still have the same partitions.
"""

import contextlib
import os
import random
import resource
import struct
import time

import pytest

from tests.runner.options import KAFKA_BROKER, Option
from tests.support.harness import broker as brokers
from tests.support.harness.checks import check, say
from tests.support.harness.cluster import Cluster
from tests.support.harness.wait import patiently
from tests.support.harness.wire import groups
from tests.support.harness.wire import kafka as wire

OPTIONS = {"members": Option(1000, "the members of each group"),
           "existing": Option(1000, "how many of the topics are created"),
           "name_bytes": Option(60, "the length of a topic's name"),
           "shuffle": Option(False, "no two members have the same list"),
           "cpu": Option([200, 2000, 20000], "the sizes of the groups that join and leave", type=int, nargs="+"),
           "kafka_broker": KAFKA_BROKER}

LONG_MS = 600000  # sessions: no member may time out, however slow the machine is
PROPERTIES = {"group.initial.rebalance.delay.ms": 0, "socket.listen.backlog.size": 10000,
              "group.consumer.session.timeout.ms": LONG_MS,
              "group.consumer.max.session.timeout.ms": LONG_MS}
TOPICS = 1000  # that each member subscribes to
PARTITIONS = 2  # of each topic that exists


def coordinator(c, group):
    """-> the id of the running node that serves the group"""
    def serves():
        """a coordinator that answers"""
        node = c.ask(lambda conn: groups.find_coordinator(conn, group))
        if node not in c.running():
            return None
        error = c.ask(lambda conn: groups.heartbeat(conn, group, 0, "none"), [node])
        return node if error not in groups.COORDINATOR_ELSEWHERE else None
    return patiently(serves, c.patience)


def described(conn, describe, group):
    def answered():
        """a description"""
        answer = describe(conn, group)
        return answer if answer.error not in groups.COORDINATOR_ELSEWHERE else None
    return patiently(answered, 60, 0.1)


class ConsumerGroup:
    """Members of KIP-848, which share one connection."""
    name = "consumer"

    def __init__(self, c, topics_of, partitions):
        self.c, self.topics_of, self.partitions = c, topics_of, partitions
        self.members, self.conn = {}, None  # id: [epoch, owned]

    def connect(self):
        self.conn = self.c.nodes[coordinator(self.c, self.name)].connect(timeout=120)

    def take(self, member, beat):
        """-> whether the member's epoch or partitions changed"""
        if beat.error:
            raise wire.KafkaError(beat.error, "ConsumerGroupHeartbeat: %s" % beat.message)
        before = self.members.get(member, [0, {}])
        owned = before[1] if beat.assignment is None else beat.assignment
        self.members[member] = [beat.epoch, owned]
        return self.members[member] != before

    def join(self, numbers):
        for n in numbers:
            member = "member-%05d" % n
            self.take(member, groups.consumer_join(self.conn, self.name, member, self.topics_of(n)))

    def beat(self):
        """-> whether any member was told something new"""
        return sum(
            self.take(m, groups.consumer_heartbeat(self.conn, self.name, m, epoch, owned=owned))
            for m, (epoch, owned) in list(self.members.items())) > 0

    def leave(self, count):
        for member in list(self.members)[-count:]:
            groups.consumer_heartbeat(self.conn, self.name, member, -1)
            del self.members[member]

    def settle(self):
        def settled():
            """no member has anything left to do"""
            return not self.beat() and described(
                self.conn, groups.consumer_describe, self.name).state == "Stable"
        patiently(settled, 120, 0.1)
        owned = [(t, p) for _, mine in self.members.values() for t in mine for p in mine[t]]
        check(len(owned) == len(set(owned)) == self.partitions,
              "consumer: each partition has one owner among %d members" % len(self.members))

    def is_intact(self):
        group = described(self.conn, groups.consumer_describe, self.name)
        return not self.beat() and group.state == "Stable" and {
            m: sum(map(len, d.assignment.values())) for m, d in group.members.items()} == {
            m: sum(map(len, owned.values())) for m, (_, owned) in self.members.items()}


class ClassicGroup:
    """Static members, each with a connection, that name two assignors as the Java client does."""
    name = "classic"

    def __init__(self, c, topics_of, assignment_bytes):
        self.c, self.topics_of, self.assignment_bytes = c, topics_of, assignment_bytes
        self.members, self.conns = {}, {}  # by number: the last Joined, the connection
        self.node = self.conn = None

    def connect(self):
        for conn in self.conns.values():
            conn.close()
        self.node, self.conns = self.c.nodes[coordinator(self.c, self.name)], {}
        self.conn = self.node.connect(timeout=120)

    def subscription(self, n):
        topics = self.topics_of(n)
        return (struct.pack(">hi", 0, len(topics))
                + b"".join(struct.pack(">h", len(t)) + t.encode() for t in topics)
                + struct.pack(">ii", 4, n))

    def assignment(self, n):
        return struct.pack(">i", n) * (self.assignment_bytes // 4)

    def ask_to_join(self, n):
        if n not in self.conns:
            self.conns[n] = self.node.connect(timeout=120)
        said = self.subscription(n)
        self.conns[n].send(groups.JOIN_GROUP, 9, groups.join_body(
            self.name, self.members[n].member_id if n in self.members else "", "i%d" % n,
            LONG_MS, LONG_MS, protocols=[("range", said), ("cooperative-sticky", said)]))

    def read_joined(self, n):
        self.members[n] = groups.read_join(self.conns[n].receive()[-1])
        if self.members[n].error:
            raise wire.KafkaError(self.members[n].error, "JoinGroup")

    def join(self, numbers):
        """The rebalance stays open until the first member has joined again, in settle()."""
        for n in numbers:
            self.ask_to_join(n)
            if not self.members:
                self.read_joined(n)
        new = [n for n in numbers if n not in self.members]
        patiently(lambda: len(described(self.conn, groups.describe, self.name).members)
                  == len(self.members) + len(new), 120, 0.1)

    def leave(self, count):
        for n in list(self.members)[-count:]:
            groups.leave(self.conn, self.name, self.members.pop(n).member_id)
            self.conns.pop(n).close()

    def settle(self):
        for n in self.members:
            self.ask_to_join(n)
        for n in self.conns:
            self.read_joined(n)
        ids = {j.member_id: n for n, j in self.members.items()}
        leader = self.members[ids[self.members[0].leader]]
        check(leader.members.keys() == ids.keys()
              and all(leader.members[m] == self.subscription(n) for m, n in ids.items()),
              "classic: the leader gets all %d subscriptions as they were sent" % len(ids))
        error, _ = groups.sync(self.conn, self.name, leader,
                               {m: self.assignment(n) for m, n in ids.items()})
        if error:
            raise wire.KafkaError(error, "SyncGroup")
        leader.members.clear()
        for joined in self.members.values():
            groups.sync(self.conn, self.name, joined)

    def is_intact(self):
        """A follower that joins again with what it said before is answered without a rebalance."""
        last = max(self.members)
        generation = self.members[last].generation
        self.ask_to_join(last)
        self.read_joined(last)
        group = described(self.conn, groups.describe, self.name)
        return (group.state == "Stable" and self.members[last].generation == generation
                and {m: d.assignment for m, d in group.members.items()}
                == {j.member_id: self.assignment(n) for n, j in self.members.items()}
                and not any(groups.heartbeat(self.conn, self.name, generation, j.member_id)
                            for j in self.members.values()))


def create(c, names, partitions):
    c.ask(lambda conn: wire.create_topics(conn, [wire.Topic(t, partitions) for t in names]))


def has_snapshot(node):
    files = os.listdir(os.path.join(node.log_dirs[0], "fluxmq-raft"))
    return any(f.startswith("snapshot-") for f in files)


def survive(c, o):
    names = [("company.orders.%05d." % i).ljust(o.name_bytes, "x") for i in range(TOPICS)]
    create(c, names[:o.existing], PARTITIONS)

    def topics_of(n):
        """With --shuffle each member has its own order, and one name that the others lack."""
        return random.Random(n).sample(names, len(names)) + ["own-%d" % n] if o.shuffle else names

    both = [ConsumerGroup(c, topics_of, o.existing * PARTITIONS),
            ClassicGroup(c, topics_of, (6 << 20) // o.members)]
    for g in both:
        g.connect()
        g.join(range(o.members + 1))
        g.settle()
        g.leave(1)
        g.settle()
        check(g.is_intact(), "%s: %d members of %d topics form, rebalance and are described"
              % (g.name, o.members, TOPICS))
    say("peak memory of the nodes, MB: %s" % [b.rss_kb(peak=True) >> 10 for b in c.nodes.values()])
    for g in both:
        node = coordinator(c, g.name)
        c.kill(node)
        g.connect()
        check(g.is_intact(), "%s: the next coordinator has the same group" % g.name)
        c.start([node])
        g.connect()
        g.join([o.members])
        g.settle()
    patiently(lambda: all(map(has_snapshot, c.nodes.values())), c.patience)
    for node in c.nodes:
        c.kill(node)
    c.start()
    for g in both:
        g.connect()
        check(g.is_intact(), "%s: the group is the same after a restart of all nodes" % g.name)


def cpu_seconds(node):
    tasks = "/proc/%d/task/" % node.pid
    total = 0
    for task in os.listdir(tasks):
        with open(tasks + task + "/schedstat") as f:
            total += int(f.read().split()[0])
    return total / 1e9


def measure(c, counts):
    """Prints the CPU times, and puts no bound on them. Twenty requests are in flight at a time."""
    node, names = c.nodes[1], ["t%02d" % i for i in range(20)]
    create(c, names, 100)
    coordinator(c, "g")
    conns = [node.connect(timeout=600) for _ in range(20)]
    time.sleep(3)  # until the partitions are open

    def each(api, version, read, bodies):
        before, answers = cpu_seconds(node), []
        for at in range(0, len(bodies), len(conns)):
            busy = list(zip(conns, bodies[at:at + len(conns)], strict=False))
            for conn, body in busy:
                conn.send(api, version, body)
            answers += [read(conn.receive()[-1]) for conn, _ in busy]
        for a in answers:
            if a.error:
                raise wire.KafkaError(a.error)
        return answers, cpu_seconds(node) - before

    def beats(bodies):
        return each(groups.CONSUMER_GROUP_HEARTBEAT, 1, groups.read_consumer_heartbeat, bodies)

    body = groups.consumer_heartbeat_body
    for size in counts:
        for how, said in (("names", {"topics": names}), ("regex", {"regex": "t.*"})):
            g, ids = "%s-%d" % (how, size), ["member-%d" % n for n in range(size)]
            joined, join_s = beats([body(g, m, 0, rebalance_ms=LONG_MS, owned={}, **said)
                                    for m in ids])
            _, beat_s = beats([body(g, j.member_id, j.epoch) for j in joined])
            _, leave_s = beats([body(g, m, -1) for m in ids])
            state = described(conns[0], groups.consumer_describe, g).state
            check(state == "Empty", "%d members join by %s and leave an empty group" % (size, how), state)
            say("%6d members by %s, CPU: join %.2f s, heartbeat %.2f s, leave %.2f s"
                % (size, how, join_s, beat_s, leave_s))


@contextlib.contextmanager
def started(nodes, o):
    hard = resource.getrlimit(resource.RLIMIT_NOFILE)[1]
    resource.setrlimit(resource.RLIMIT_NOFILE, (hard, hard))
    with Cluster(nodes, PROPERTIES, **brokers.broker_choice(o)) as c:
        c.start()
        try:
            yield c
        except (OSError, wire.KafkaError, wire.WireError, brokers.NotReady):
            for i, b in c.nodes.items():
                print("--- node %d\n%s" % (i, b.log_tail()))
            raise


@pytest.mark.parametrize("options", [
    pytest.param({"members": 100, "existing": 10}, id="short"),
    pytest.param({}, id="long", marks=[pytest.mark.slow, pytest.mark.heavy]),
    pytest.param({"name_bytes": 249}, id="long-names", marks=[pytest.mark.slow, pytest.mark.heavy]),
    pytest.param({"shuffle": True}, id="shuffled", marks=[pytest.mark.slow, pytest.mark.heavy])], indirect=True)
def test_groups_survive(options):
    with started(3, options) as c:
        survive(c, options)


@pytest.mark.slow
@pytest.mark.heavy
def test_joining_and_leaving(options):
    with started(1, options) as c:
        measure(c, options.cpu)
