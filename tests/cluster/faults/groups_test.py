"""Consumer groups are asked what they should not be: Kafka's error codes, bounded memory, and no
other group notices.

First what has one right answer (the table EXACT), at three nodes. Then 10,000 joins at once: to one
group, by those who never come back and by those who do, and to 10,000 groups; meanwhile the
heartbeats of groups that have nothing to do with it are timed.

    ./dev test faults/groups
    ./dev test faults/groups --long                 # also with bounds on the time of heartbeats
    ./dev test faults/groups --kafka-broker JARS    # the control: the same answers; its memory is a heap
"""

import multiprocessing
import resource
import selectors
import socket
import struct
import time
from collections import Counter

import pytest

from tests.runner.options import KAFKA_BROKER, Option
from tests.support.harness import broker as brokers
from tests.support.harness import checks
from tests.support.harness.wire import groups
from tests.support.harness.wire import kafka as wire
from tests.support.harness.checks import check, say
from tests.support.harness.cluster import Cluster
from tests.support.harness.wait import patiently

OPTIONS = {"nodes": Option(None, "3 by default, and 1 for the control", type=int),
           "rounds": Option(1, "the rounds of 10,000 joins of each kind"),
           "patterns": Option(0, "instead of the joins, this many rounds of hostile and harmless patterns"),
           "plant": Option(None, "falsify one thing; the timed test must fail", choices=("code", "beat")),
           "kafka_broker": KAFKA_BROKER}

TOPIC = "t"
SUBSCRIPTION = b"\0\0" + b"\0\0\0\1" + b"\0\1t" + b"\xff\xff\xff\xff"  # of the classic consumer
JOINS = 10000
BLOB_BYTES = 20000000
METADATA_MAX = 4096  # offset.metadata.max.bytes
AT_ONCE = 500     # member ids that are asked for before they are used
PATTERNS, LONG_TOPICS = 100, 50
LINES = 100       # connections to a node, for what is answered one by one
MEMBER = {"session_ms": 20000, "rebalance_ms": 2000, "protocols": [("range", SUBSCRIPTION)]}
ANSWERED_S = 15
PAUSE_S = 0.02    # between heartbeats
BEAT_S = 2.0      # a third of the shortest session, at which members send the next one
# 10,000 connections and a request of 20 MB are there at once; --rounds shows that it ends there.
RSS_GROWTH_MB = 100
PROPERTIES = {"group.initial.rebalance.delay.ms": 0, "offsets.topic.num.partitions": 6,
              "socket.listen.backlog.size": 10000}


class Asked:
    """The cluster, and groups that are in order. is_timed: whether a late answer is a failure."""

    def __init__(self, cluster, is_timed=False):
        self.is_timed = is_timed
        self.cluster, self.nodes, self.connections, self.made = cluster, {}, {}, 0

    def at(self, group, elsewhere=False):
        """A connection to the group's coordinator, or to another node."""
        def found():
            """a coordinator"""
            ((error, node),) = self.cluster.ask(
                lambda conn: groups.find_coordinators(conn, [group])).values()
            return None if error else node
        if group not in self.nodes:
            self.nodes[group] = patiently(found, self.cluster.patience, 0.1)
        node = self.nodes[group]
        if elsewhere:
            node = node % len(self.cluster.nodes) + 1
        if node not in self.connections or self.connections[node].pending:  # it was closed
            self.connections[node] = self.cluster.nodes[node].connect()
        return self.connections[node]

    def nobody(self):
        """-> a connection to its coordinator, and the id, of a group that nobody has asked for"""
        group = self.name()
        return self.at(group), group

    def name(self):
        self.made += 1
        return "group-%d" % self.made

    def classic(self, instance=None, group=None):
        """-> (group, what its only member was told), with generation 1"""
        group = group or self.name()
        conn = self.at(group)

        def joined():
            """a group of the classic protocol"""
            j = groups.join(conn, group, instance=instance, protocols=[("range", SUBSCRIPTION)])
            if j.error in groups.COORDINATOR_ELSEWHERE:
                return None  # Kafka's coordinator has only begun
            if j.error:
                raise wire.KafkaError(j.error, "JoinGroup")
            return j
        j = patiently(joined, self.cluster.patience, 0.1)
        error, _ = groups.sync(conn, group, j, {j.member_id: b""}, instance)
        if error:
            raise wire.KafkaError(error, "SyncGroup")
        return group, j

    def consumer(self, instance=None):
        """-> (group, its only member's answer)"""
        group = self.name()
        conn = self.at(group)

        def joined():
            """a group of the consumer protocol"""
            b = groups.consumer_join(conn, group, "member-of-" + group, [TOPIC], instance=instance)
            if b.error in groups.COORDINATOR_ELSEWHERE:
                return None
            if b.error:
                raise wire.KafkaError(b.error, "ConsumerGroupHeartbeat: %s" % b.message)
            return b
        return group, patiently(joined, self.cluster.patience, 0.1)


def only(answer):
    (error,) = answer.values()
    return error


# ---------------------------------------------------------------- what has one right answer


def classic_cases(a):
    g, m = a.classic()
    member, generation = m.member_id, m.generation
    stranger = "stranger-0"
    other = m._replace(member_id=stranger)

    def join(group=g, **options):
        return groups.join_once(a.at(group), group, **options).error

    def commit(offsets=None, group=g, **options):
        return only(groups.commit(a.at(group), group, offsets or {(TOPIC, 0): 1}, **options))
    return [
        ("Heartbeat: unknown group", "UNKNOWN_MEMBER_ID",
         lambda: groups.heartbeat(*a.nobody(), 1, member)),
        ("Heartbeat: unknown member", "UNKNOWN_MEMBER_ID",
         lambda: groups.heartbeat(a.at(g), g, generation, stranger)),
        ("Heartbeat: stale generation", "ILLEGAL_GENERATION",
         lambda: groups.heartbeat(a.at(g), g, generation - 1, member)),
        ("Heartbeat: generation of the future", "ILLEGAL_GENERATION",
         lambda: groups.heartbeat(a.at(g), g, generation + 1, member)),
        ("Heartbeat: unknown static member", "UNKNOWN_MEMBER_ID",
         lambda: groups.heartbeat(a.at(g), g, generation, member, "nobody's")),
        ("Heartbeat: no group id", "INVALID_GROUP_ID",
         lambda: groups.heartbeat(a.at(g), "", generation, member)),
        ("SyncGroup: unknown member", "UNKNOWN_MEMBER_ID",
         lambda: groups.sync(a.at(g), g, other)[0]),
        ("SyncGroup: stale generation", "ILLEGAL_GENERATION",
         lambda: groups.sync(a.at(g), g, m._replace(generation=generation - 1))[0]),
        ("SyncGroup: another protocol", "INCONSISTENT_GROUP_PROTOCOL",
         lambda: groups.sync(a.at(g), g, m._replace(protocol="sticky"))[0]),
        ("SyncGroup: unknown group", "UNKNOWN_MEMBER_ID",
         lambda: groups.sync(*a.nobody(), m)[0]),
        ("JoinGroup: unknown member", "UNKNOWN_MEMBER_ID", lambda: join(member_id=stranger)),
        ("JoinGroup: unknown member of an unknown group", "UNKNOWN_MEMBER_ID",
         lambda: groups.join_once(*a.nobody(), member_id=stranger).error),
        ("JoinGroup: no group id", "INVALID_GROUP_ID", lambda: groups.join_once(a.at(g), "").error),
        ("JoinGroup: session too short", "INVALID_SESSION_TIMEOUT", lambda: join(session_ms=5999)),
        ("JoinGroup: session too long", "INVALID_SESSION_TIMEOUT",
         lambda: join(session_ms=1800001)),
        ("JoinGroup: negative session", "INVALID_SESSION_TIMEOUT", lambda: join(session_ms=-1)),
        ("JoinGroup: no protocol", "INCONSISTENT_GROUP_PROTOCOL", lambda: join(protocols=())),
        ("JoinGroup: no protocol, unknown group", "INCONSISTENT_GROUP_PROTOCOL",
         lambda: groups.join_once(*a.nobody(), protocols=()).error),
        ("JoinGroup: no protocol type, unknown group", "INCONSISTENT_GROUP_PROTOCOL",
         lambda: groups.join_once(*a.nobody(), protocol_type="").error),
        ("JoinGroup: another protocol type", "INCONSISTENT_GROUP_PROTOCOL",
         lambda: join(protocol_type="connect")),
        ("JoinGroup: no common protocol", "INCONSISTENT_GROUP_PROTOCOL",
         lambda: join(protocols=[("sticky", b"")])),
        ("LeaveGroup: unknown member", "UNKNOWN_MEMBER_ID",
         lambda: groups.leave(a.at(g), g, stranger)),
        ("LeaveGroup: unknown group", "UNKNOWN_MEMBER_ID",
         lambda: groups.leave(*a.nobody(), stranger)),
        ("LeaveGroup: unknown static member", "UNKNOWN_MEMBER_ID",
         lambda: groups.leave(a.at(g), g, "", "nobody's")),
        ("OffsetCommit: unknown member", "UNKNOWN_MEMBER_ID",
         lambda: commit(generation=generation, member_id=stranger)),
        ("OffsetCommit: stale generation", "ILLEGAL_GENERATION",
         lambda: commit(generation=generation - 1, member_id=member)),
        ("OffsetCommit: by nobody, to a group with members", "UNKNOWN_MEMBER_ID", commit),
        ("OffsetCommit: a generation of an unknown group", "GROUP_ID_NOT_FOUND",
         lambda: only(groups.commit(*a.nobody(), {(TOPIC, 0): 1}, 1, member))),
        ("OffsetCommit: unknown topic", "UNKNOWN_TOPIC_OR_PARTITION",
         lambda: commit({("nobody-made-this", 0): 1}, generation=generation, member_id=member)),
        ("OffsetCommit: unknown partition", "UNKNOWN_TOPIC_OR_PARTITION",
         lambda: commit({(TOPIC, 1000): 1}, generation=generation, member_id=member)),
        ("OffsetCommit: negative partition", "UNKNOWN_TOPIC_OR_PARTITION",
         lambda: commit({(TOPIC, -1): 1}, generation=generation, member_id=member)),
        ("OffsetCommit: metadata of the size allowed", "NONE",
         lambda: commit(generation=generation, member_id=member, metadata="x" * METADATA_MAX)),
        ("OffsetCommit: metadata too large", "OFFSET_METADATA_TOO_LARGE",
         lambda: commit(generation=generation, member_id=member,
                        metadata="x" * (METADATA_MAX + 1))),
        ("OffsetCommit: 20 MB of metadata", "closed",
         lambda: commit(generation=generation, member_id=member, metadata="x" * 20000000)),
        ("OffsetFetch: unknown group", "NONE", lambda: groups.fetch(*a.nobody())[0]),
        ("DeleteGroups: with members", "NON_EMPTY_GROUP", lambda: groups.delete(a.at(g), g)),
        ("DeleteGroups: unknown group", "GROUP_ID_NOT_FOUND",
         lambda: groups.delete(*a.nobody())),
        ("ConsumerGroupHeartbeat: unknown member of a classic group", "GROUP_ID_NOT_FOUND",
         lambda: groups.consumer_heartbeat(a.at(g), g, stranger, 1).error),
        ("Heartbeat: after all that", "NONE",
         lambda: groups.heartbeat(a.at(g), g, generation, member)),
    ]


def blob_cases(a):
    """More than is ever stored for a group in one piece."""
    def subscribe():
        g = a.name()
        joined = groups.join(a.at(g), g, protocols=[("range", SUBSCRIPTION + bytes(BLOB_BYTES))])
        return joined.error or groups.sync(a.at(g), g, joined, {joined.member_id: b""})[0]

    def assign():
        g = a.name()
        joined = groups.join(a.at(g), g, protocols=[("range", SUBSCRIPTION)])
        return joined.error or groups.sync(a.at(g), g, joined,
                                           {joined.member_id: bytes(BLOB_BYTES)})[0]

    # Kafka's error does not say that a limit was reached.
    error = "UNKNOWN_SERVER_ERROR" if a.cluster.nodes[1].jars else "GROUP_MAX_SIZE_REACHED"
    return [("subscription", error, subscribe), ("assignment", error, assign)]


def static_cases(a):
    """Two processes with one group.instance.id: the later one goes on, the earlier one is fenced."""
    g, old = a.classic("i")
    _, new = a.classic("i", g)
    generation = new.generation
    return [
        ("Heartbeat: fenced static member", "FENCED_INSTANCE_ID",
         lambda: groups.heartbeat(a.at(g), g, generation, old.member_id, "i")),
        ("Heartbeat: fenced static member, by its member id", "UNKNOWN_MEMBER_ID",
         lambda: groups.heartbeat(a.at(g), g, generation, old.member_id)),
        ("SyncGroup: fenced static member", "FENCED_INSTANCE_ID",
         lambda: groups.sync(a.at(g), g, new._replace(member_id=old.member_id), instance="i")[0]),
        ("JoinGroup: fenced static member", "FENCED_INSTANCE_ID",
         lambda: groups.join_once(a.at(g), g, member_id=old.member_id, instance="i").error),
        ("OffsetCommit: fenced static member", "FENCED_INSTANCE_ID",
         lambda: only(groups.commit(a.at(g), g, {(TOPIC, 0): 1}, generation, old.member_id,
                                    instance="i"))),
        ("LeaveGroup: fenced static member", "FENCED_INSTANCE_ID",
         lambda: groups.leave(a.at(g), g, old.member_id, "i")),
        ("Heartbeat: the static member that took its place", "NONE",
         lambda: groups.heartbeat(a.at(g), g, generation, new.member_id, "i")),
    ]


def consumer_cases(a):
    g, m = a.consumer()
    member, epoch = m.member_id, m.epoch

    def beat(who=member, at=epoch, group=g, **options):
        return groups.consumer_heartbeat(a.at(group), group, who, at, **options).error

    def join(who="new", **options):
        return beat(who, 0, **{"topics": [TOPIC], "rebalance_ms": 60000, "owned": {}, **options})

    def commit(who=member, at=epoch):
        return only(groups.commit(a.at(g), g, {(TOPIC, 0): 1}, at, who))
    owned = {next(iter(m.assignment)): [0, 99]} if m.assignment else {}
    return [
        ("unknown group", "GROUP_ID_NOT_FOUND",
         lambda: groups.consumer_heartbeat(*a.nobody(), member, 1).error),
        ("no group id", "INVALID_REQUEST", 
         lambda: groups.consumer_heartbeat(a.at(g), "", member, 1).error),
        ("unknown member", "UNKNOWN_MEMBER_ID", lambda: beat("stranger")),
        ("no member id", "INVALID_REQUEST", lambda: beat("")),
        ("epoch of the future", "FENCED_MEMBER_EPOCH", lambda: beat(at=epoch + 1)),
        ("epoch long ago", "FENCED_MEMBER_EPOCH", lambda: beat(at=epoch - 1 or 1000)),
        ("epoch -3", "INVALID_REQUEST", lambda: beat(at=-3)),
        ("join without topics", "INVALID_REQUEST", lambda: join(topics=None)),
        ("join without a rebalance timeout", "INVALID_REQUEST", lambda: join(rebalance_ms=-1)),
        ("join that owns partitions", "INVALID_REQUEST", lambda: join(owned=owned)),
        ("unknown assignor", "UNSUPPORTED_ASSIGNOR", lambda: join(assignor="mine")),
        ("leave of an unknown member", "UNKNOWN_MEMBER_ID", lambda: beat("stranger", -1)),
        ("unknown static member", "UNKNOWN_MEMBER_ID", lambda: beat(instance="nobody's")),
        ("OffsetCommit: stale epoch", "STALE_MEMBER_EPOCH", lambda: commit(at=epoch + 1)),
        ("OffsetCommit: unknown member", "UNKNOWN_MEMBER_ID", lambda: commit("stranger")),
        ("OffsetFetch: stale epoch", "STALE_MEMBER_EPOCH",
         lambda: groups.fetch(a.at(g), g, [(TOPIC, 0)], member_id=member, epoch=epoch + 1)[0]),
        ("OffsetFetch: unknown member", "UNKNOWN_MEMBER_ID",
         lambda: groups.fetch(a.at(g), g, [(TOPIC, 0)], member_id="stranger", epoch=epoch)[0]),
        ("ConsumerGroupDescribe: unknown group", "GROUP_ID_NOT_FOUND",
         lambda: groups.consumer_describe(*a.nobody()).error),
        ("Heartbeat: unknown member of a consumer group", "UNKNOWN_MEMBER_ID",
         lambda: groups.heartbeat(a.at(g), g, epoch, "stranger")),
        ("after all that", "NONE", beat),
    ]


def consumer_static_cases(a):
    g, m = a.consumer("i")

    def beat(who, at, **options):
        return groups.consumer_heartbeat(a.at(g), g, who, at, **options).error

    def take_over():
        """The first leaves for a while (-2), the second takes its place, the first wakes."""
        beat(m.member_id, -2, instance="i")
        return groups.consumer_join(a.at(g), g, "later", [TOPIC], instance="i").error
    return [
        ("static id that is in use", "UNRELEASED_INSTANCE_ID",
         lambda: groups.consumer_join(a.at(g), g, "later", [TOPIC], instance="i").error),
        ("static id of another member", "FENCED_INSTANCE_ID",
         lambda: beat("stranger", m.epoch, instance="i")),
        ("static member takes another's place", "NONE", take_over),
        ("fenced static member", "FENCED_INSTANCE_ID",
         lambda: beat(m.member_id, m.epoch, instance="i")),
        ("fenced static member leaves", "FENCED_INSTANCE_ID",
         lambda: beat(m.member_id, -1, instance="i")),
    ]


def moved_cases(a):
    """Asked of a node that does not coordinate the group."""
    g, m = a.classic()
    conn = a.at(g, elsewhere=True)
    offset = {(TOPIC, 0): 1}
    return [(what, "NOT_COORDINATOR", ask) for what, ask in (
        ("JoinGroup", lambda: groups.join_once(conn, g).error),
        ("SyncGroup", lambda: groups.sync(conn, g, m)[0]),
        ("Heartbeat", lambda: groups.heartbeat(conn, g, m.generation, m.member_id)),
        ("LeaveGroup", lambda: groups.leave(conn, g, m.member_id)),
        ("OffsetCommit", lambda: only(groups.commit(conn, g, offset, m.generation, m.member_id))),
        ("OffsetFetch", lambda: groups.fetch(conn, g)[0]),
        ("DescribeGroups", lambda: groups.describe(conn, g).error),
        ("DeleteGroups", lambda: groups.delete(conn, g)),
        ("ConsumerGroupHeartbeat", lambda: groups.consumer_join(conn, g, "m", [TOPIC]).error),
        ("ConsumerGroupDescribe", lambda: groups.consumer_describe(conn, g).error))]


EXACT = {"": classic_cases, "20 MB: ": blob_cases, "static: ": static_cases, "KIP-848: ": consumer_cases,
         "KIP-848, static: ": consumer_static_cases, "asked elsewhere: ": moved_cases}


def exact(a, plant):
    wrong, count = [], 0
    for where, cases in EXACT.items():
        if cases is moved_cases and len(a.cluster.nodes) == 1:
            say("one node: none is asked that does not coordinate the group")
            continue
        for what, right, ask in cases(a):
            count += 1
            try:
                got = wire.error_name(ask())
            except socket.timeout:
                got = "silent"
            except (OSError, wire.WireError) as e:
                got = "closed" if "closed" in str(e) or isinstance(e, OSError) else str(e)
            if plant == "code" and count == 1:
                right = "NONE"
            if got != right:
                wrong.append("%s%s: %s, not %s" % (where, what, got, right))
    check(not wrong, "%d requests that are wrong in one way each: Kafka's error codes" % count,
          "\n      ".join([str(len(wrong))] + wrong))


# ---------------------------------------------------------------- 10,000 joins at once


class Beating:
    """A process with a member of a group at each node, whose heartbeats it times."""

    def __init__(self, a):
        members = {}
        while len(members) < len(a.cluster.nodes):
            g, m = a.classic()
            members.setdefault(a.nodes[g], (g, m.generation, m.member_id))
        at = [(a.cluster.nodes[n].host, a.cluster.nodes[n].port, *m) for n, m in members.items()]
        forking = multiprocessing.get_context("fork")
        self.over = forking.Event()
        self.queue = forking.Queue()
        self.process = forking.Process(target=self._beat, args=(at,), daemon=True)
        self.process.start()

    def _beat(self, members):
        """-> [(when it was due, seconds, error)]"""
        conns = [(wire.Connection(host, port), m) for host, port, *m in members]
        took = []
        while not self.over.wait(PAUSE_S):
            for conn, m in conns:
                began = time.monotonic()
                error = groups.heartbeat(conn, *m)
                took.append((began, time.monotonic() - began, error))
        self.queue.put(took)

    def end(self):
        self.over.set()
        took = self.queue.get()
        self.process.join()
        return took


def each(a, names, request, read):
    """Asks the coordinator of each of these groups, pipelined. request(i) -> (api, version, body).
    -> [read(answer)]"""
    lines, out = {}, [None] * len(names)
    for i, g in enumerate(names):
        lines.setdefault((a.nodes[g], i % LINES), []).append(i)
    conns = {key: a.cluster.nodes[key[0]].connect() for key in lines}
    for key, line in lines.items():
        for i in line:
            conns[key].send(*request(i))
    for key, line in lines.items():
        for i in line:
            out[i] = read(conns[key].receive()[3])
        conns[key].close()
    return out


def join_each(a, names, member_ids=None, **options):
    """-> ({error name: how many}, [member id])"""
    joined = each(a, names, lambda i: (groups.JOIN_GROUP, 9, groups.join_body(
        names[i], member_ids[i] if member_ids else "", **MEMBER | options)), groups.read_join)
    return Counter(wire.error_name(j.error) for j in joined), [j.member_id for j in joined]


def flood_topics(a):
    """One member subscribes to 100,000 topics that nobody made, in 20 MB."""
    group = a.name()
    beat = groups.consumer_join(a.at(group), group, "m",
                                ["%0200d" % i for i in range(BLOB_BYTES // 200)])
    return True, beat.error


def subscribe(a, pattern):
    """For 2 s, 100 members at a time."""
    errors, end = Counter(), time.monotonic() + 2
    while time.monotonic() < end:
        names = [a.name() for _ in range(PATTERNS)]
        for g, (_, node) in a.cluster.ask(lambda conn: groups.find_coordinators(conn, names)).items():
            a.nodes[g] = node
        errors.update(wire.error_name(beat.error) for beat in each(a, names, lambda i: (
            groups.CONSUMER_GROUP_HEARTBEAT, 1, groups.consumer_heartbeat_body(
                names[i], "m", 0, regex=pattern(i),
                topics=[], rebalance_ms=60000, owned={})), groups.read_consumer_heartbeat))
    return set(errors) <= {"NONE", "INVALID_REGULAR_EXPRESSION"}, errors


def flood_members_by_pattern(a):
    """For 2 s, 100 members at a time subscribe by harmless regular expressions."""
    return subscribe(a, "t%d.*".__mod__)


def flood_hostile_patterns(a):
    """The same by some that take all the time and memory they may."""
    return subscribe(a, lambda i: "(a|b|ab|ba)*(.{%d}|[ab]{%d})*c" % (i % 50 + 50, i + 100))


def flood_one(a):
    """10,000 ask for a member id and never come back."""
    group = a.name()
    a.at(group)
    errors, _ = join_each(a, [group] * JOINS)
    return errors == {"MEMBER_ID_REQUIRED": JOINS}, errors


def flood_members(a):
    """10,000 join one group, each on a connection of its own: nobody is answered before all have
    come, or the rebalance timeout has passed. Then all leave by one request."""
    group = a.name()
    conn = a.at(group)
    node = a.cluster.nodes[a.nodes[group]]
    waiting, socks, members, errors = selectors.DefaultSelector(), [], [], Counter()
    for _ in range(JOINS):
        socks.append(socket.create_connection((node.host, node.port)))
    while len(members) < JOINS:
        _, new = join_each(a, [group] * AT_ONCE)
        for member, s in zip(new, socks[len(members):]):
            s.sendall(wire.encode_request(groups.JOIN_GROUP, 9, 1, groups.join_body(
                group, member, **MEMBER)))
            waiting.register(s, selectors.EVENT_READ)
        members += new
    deadline = time.monotonic() + (ANSWERED_S if a.is_timed else a.cluster.patience)
    while waiting.get_map() and time.monotonic() < deadline:
        for key, _ in waiting.select(0.1):
            waiting.unregister(key.fileobj)
            head = key.fileobj.recv(15)  # length, correlation id, no tags, throttle time, error
            errors[wire.error_name(struct.unpack(">h", head[13:])[0]) if len(head) == 15 else
                   "closed"] += 1
    errors["unanswered"] = len(waiting.get_map())
    left = Counter(map(wire.error_name, groups.leave_all(conn, group, members)))
    for s in socks:
        s.close()
    return errors["unanswered"] == errors["closed"] == 0 and sum(left.values()) == JOINS, (+errors,
                                                                                          left)


def flood_groups(a):
    """10,000 groups get a member each, which is then silent."""
    names = [a.name() for _ in range(JOINS)]
    for i in range(0, JOINS, 1000):
        for g, (error, node) in a.cluster.ask(
                lambda conn: groups.find_coordinators(conn, names[i:i + 1000])).items():
            if error:
                raise wire.KafkaError(error, "FindCoordinator")
            a.nodes[g] = node
    # A member id expires if it is not used within the session, which bounds the time of this flood.
    first, members = join_each(a, names, session_ms=MEMBER["session_ms"] if a.is_timed else 600000)
    second, _ = join_each(a, names, members)
    return (first, second) == ({"MEMBER_ID_REQUIRED": JOINS}, {"NONE": JOINS}), (first, second)


def calm(_):
    """Nothing happens."""
    time.sleep(1)
    return True, None


def stall(a):
    """Planted: a node stands still."""
    a.cluster.pause(1)
    time.sleep(2 * BEAT_S)
    a.cluster.resume(1)
    return True, None


def rss_mb(a):
    return [b.rss_kb() / 1024 for b in a.cluster.nodes.values()]


def beside_heartbeats(a, events):
    """One after the other. -> {event: p99 of others' heartbeats meanwhile, ms}"""
    beating, spans, p99 = Beating(a), {event: [] for event in events}, {}
    for event in events:
        began = time.monotonic()
        ok, detail = event(a)
        spans[event].append((began, time.monotonic()))
        if event is not calm:
            check(ok, "%s (%.1f s; memory of the nodes: %s MB)" % (
                " ".join(event.__doc__.split()), time.monotonic() - began,
                ", ".join("%.0f" % r for r in rss_mb(a))), detail)
    beats = beating.end()
    for event, times in spans.items():
        took = sorted(1000 * t for at, t, _ in beats if any(since <= at < until for since, until in times))
        took = took or [float("nan")]
        p99[event] = took[len(took) * 99 // 100]
        say("heartbeats, %-25s %5d: median %.1f ms, 99th percentile %.1f ms, longest %.1f ms" % (
            event.__name__ + ":", len(took), took[len(took) // 2], p99[event], took[-1]))
    wrong = Counter(wire.error_name(e) for _, _, e in beats if e)
    check(beats and not wrong, "no other group notices: %d heartbeats, each answered without error" % len(beats),
          wrong)
    if a.is_timed:
        late = [round(t, 2) for _, t, _ in beats if t > BEAT_S]
        check(not late, "each heartbeat is answered within %.0f s" % BEAT_S, late[:10])
    return p99


def long_topics(a):
    for i in range(LONG_TOPICS):
        a.cluster.create("%s%03d" % ("ab" * 100, i), 1, 1)


def patterns(a, rounds, plant):
    """A measurement, for a quiet machine: what hostile patterns cost others, beside as many harmless ones."""
    long_topics(a)
    hostile = stall if plant == "beat" else flood_hostile_patterns
    p99 = beside_heartbeats(a, [calm, flood_members_by_pattern, hostile] * rounds)
    check(p99[hostile] <= 2 * p99[flood_members_by_pattern],
          "hostile patterns at most double the p99 of others' heartbeats", p99[hostile])


def floods(a, rounds, plant):
    long_topics(a)
    before = rss_mb(a)
    kinds = [flood_members_by_pattern, flood_hostile_patterns, flood_topics, flood_one, flood_members, flood_groups]
    beside_heartbeats(a, [calm, *kinds * rounds, stall if plant == "beat" else calm])
    grown = max(now - then for now, then in zip(rss_mb(a), before))
    check(grown < RSS_GROWTH_MB, "no node has grown by more than %d MB" % RSS_GROWTH_MB, grown)


def run(o, is_timed):
    hard = resource.getrlimit(resource.RLIMIT_NOFILE)[1]
    resource.setrlimit(resource.RLIMIT_NOFILE, (hard, hard))
    nodes = o.nodes or (1 if o.kafka_broker else 3)
    with Cluster(nodes, PROPERTIES, **brokers.broker_choice(o)) as c:
        c.start()
        c.create(TOPIC, 3, nodes)
        a = Asked(c, is_timed)
        exact(a, o.plant)
        if o.patterns:
            patterns(a, o.patterns, o.plant)
        elif not o.kafka_broker:
            floods(a, o.rounds, o.plant)
        if checks.failed and not o.plant:
            for i, b in c.nodes.items():
                lines = [x for x in b.log_since_start().split("\n") if "rebalance after" not in x]
                print("--- node %d\n%s" % (i, "\n".join(lines[-20:])))


@pytest.mark.heavy
def test_errors_and_floods(options):
    run(options, is_timed=False)


@pytest.mark.slow
@pytest.mark.alone
def test_timed_floods(options):
    run(options, is_timed=True)


@pytest.mark.slow
@pytest.mark.alone
@pytest.mark.options(patterns=10)
def test_timed_patterns(options):
    run(options, is_timed=True)


@pytest.mark.light
@pytest.mark.parametrize("key, value, assignor, expected", [
    pytest.param("group.consumer.assignors", "range", "range", "NONE", id="listed-assignor"),
    pytest.param("group.consumer.assignors", "range", "uniform", "UNSUPPORTED_ASSIGNOR", id="other-assignor"),
    pytest.param("group.coordinator.rebalance.protocols", "classic", None, "UNSUPPORTED_VERSION", id="classic-only")])
def test_settings(options, key, value, assignor, expected):
    """What a node is told not to do."""
    with Cluster(1, {**PROPERTIES, key: value}, **brokers.broker_choice(options)) as c:
        c.start()
        c.create(TOPIC, 3, 1)
        a = Asked(c)
        error = wire.error_name(groups.consumer_join(a.at("g"), "g", "m", [TOPIC], assignor=assignor).error)
        check(error == expected, "%s=%s: a member that asks for the assignor %s hears %s" % (
            key, value, assignor, expected), error)
