"""Consumer groups for the raw client (kafka_wire.py): one function per API, and what is in between.

    node = find_coordinator(conn, "g")
    joined = join(conn, "g")                            # a classic member; asks twice, for its id
    error, assignment = sync(conn, "g", joined, {joined.member_id: b"..."})
    commit(conn, "g", {("t", 0): 5}, joined.generation, joined.member_id)
    consumer_heartbeat(conn, "g", member_id, 0, topics=["t"])     # KIP-848

An error code is returned, not raised. `*_body` and `read_*` are for those who pipeline.
"""

from collections import namedtuple

from tests.support.harness.wire import kafka as wire
from tests.support.harness.wire.kafka import Reader, Writer

OFFSET_COMMIT, OFFSET_FETCH, FIND_COORDINATOR, JOIN_GROUP, HEARTBEAT = 8, 9, 10, 11, 12
LEAVE_GROUP, SYNC_GROUP, DESCRIBE_GROUPS, LIST_GROUPS, DELETE_GROUPS = 13, 14, 15, 16, 42
CONSUMER_GROUP_HEARTBEAT, CONSUMER_GROUP_DESCRIBE = 68, 69
MEMBER_ID_REQUIRED = 79
# Whoever hears one of these looks for the coordinator again.
COORDINATOR_ELSEWHERE = {14: "COORDINATOR_LOAD_IN_PROGRESS", 15: "COORDINATOR_NOT_AVAILABLE",
                         16: "NOT_COORDINATOR"}


def find_coordinators(conn, groups):
    """-> {group: (error, node)}"""
    w = Writer(True).i8(0).count(len(groups))
    for g in groups:
        w.string(g)
    r = conn.call(FIND_COORDINATOR, 4, w.tags().bytes())
    r.i32()
    out = {}
    for _ in range(r.count()):
        key, node = r.string(), r.i32()
        r.string(), r.i32()
        out[key] = (r.i16(), node)
        r.string(), r.tags()
    r.tags()
    r.end()
    return out


def find_coordinator(conn, group):
    """-> the node's id; an error raises"""
    ((error, node),) = find_coordinators(conn, [group]).values()
    if error:
        raise wire.KafkaError(error, "FindCoordinator")
    return node


# ---------------------------------------------------------------- the classic protocol

Joined = namedtuple("Joined", "error generation protocol leader member_id members")


def join_body(group, member_id="", instance=None, session_ms=30000, rebalance_ms=60000,
              protocol_type="consumer", protocols=(("range", b""),)):
    w = Writer(True).string(group).i32(session_ms).i32(rebalance_ms).string(member_id)
    w.string(instance).string(protocol_type).count(len(protocols))
    for name, metadata in protocols:
        w.string(name).blob(metadata).tags()
    return w.string(None).tags().bytes()


def read_join(r):
    r.i32()
    error, generation = r.i16(), r.i32()
    r.string()
    protocol, leader = r.string(), r.string()
    r.boolean()
    member_id, members = r.string(), {}
    for _ in range(r.count()):
        member, _, metadata = r.string(), r.string(), r.blob()
        members[member] = metadata
        r.tags()
    r.tags()
    r.end()
    return Joined(error, generation, protocol, leader, member_id, members)


def join_once(conn, group, **options):
    return read_join(conn.call(JOIN_GROUP, 9, join_body(group, **options)))


def join(conn, group, **options):
    """As consumers do: with the id that the first answer gives."""
    joined = join_once(conn, group, **options)
    if joined.error == MEMBER_ID_REQUIRED:
        joined = join_once(conn, group, **{**options, "member_id": joined.member_id})
    return joined


def sync(conn, group, joined, assignments=None, instance=None):
    """assignments: {member id: bytes}, from the leader. -> (error, assignment)"""
    w = Writer(True).string(group).i32(joined.generation).string(joined.member_id).string(instance)
    w.string("consumer").string(joined.protocol).count(len(assignments or {}))
    for member, data in (assignments or {}).items():
        w.string(member).blob(data).tags()
    r = conn.call(SYNC_GROUP, 5, w.tags().bytes())
    r.i32()
    error = r.i16()
    r.string(), r.string()
    data = r.blob()
    r.tags()
    r.end()
    return error, data


def heartbeat_body(group, generation, member_id, instance=None):
    return Writer(True).string(group).i32(generation).string(member_id).string(
        instance).tags().bytes()


def read_heartbeat(r):
    r.i32()
    return r.i16()


def heartbeat(conn, group, generation, member_id, instance=None):
    return read_heartbeat(conn.call(HEARTBEAT, 4, heartbeat_body(group, generation, member_id,
                                                                 instance)))


def leave_all(conn, group, members, instance=None):
    """-> [the error of each member]; that of the group raises"""
    w = Writer(True).string(group).count(len(members))
    for m in members:
        w.string(m).string(instance).string(None).tags()
    r = conn.call(LEAVE_GROUP, 5, w.tags().bytes())
    r.i32()
    error, errors = r.i16(), []
    if error:
        raise wire.KafkaError(error, "LeaveGroup")
    for _ in range(r.count()):
        r.string(), r.string()
        errors.append(r.i16())
        r.tags()
    return errors


def leave(conn, group, member_id="", instance=None):
    """-> the error of the group, or else of the member"""
    try:
        return leave_all(conn, group, [member_id], instance)[0]
    except wire.KafkaError as e:
        return e.code


Member = namedtuple("Member", "client_id epoch assignment target")  # epoch: of KIP-848 alone
Group = namedtuple("Group", "error state epoch members")


def describe(conn, group):
    """A classic group; its generation is not told."""
    r = conn.call(DESCRIBE_GROUPS, 5, Writer(True).count(1).string(group).boolean(False).tags()
                  .bytes())
    r.i32(), r.count()
    error, _, state = r.i16(), r.string(), r.string()
    r.string(), r.string()
    members = {}
    for _ in range(r.count()):
        member = r.string()
        r.string()
        client = r.string()
        r.string(), r.blob()
        members[member] = Member(client, None, r.blob(), None)
        r.tags()
    return Group(error, state, None, members)


# ---------------------------------------------------------------- the consumer protocol, KIP-848

Beat = namedtuple("Beat", "error message member_id epoch interval_ms assignment")


def _read_partitions(r):
    """-> {topic id: (partition, ...)}"""
    out = {}
    for _ in range(r.count()):
        topic = bytes(r.raw(16))
        out[topic] = tuple(r.i32s())
        r.tags()
    return out


def consumer_heartbeat_body(group, member_id, epoch, instance=None, rebalance_ms=-1, topics=None,
                            regex=None, assignor=None, owned=None):
    """owned: {topic id: [partition]}"""
    w = Writer(True).string(group).string(member_id).i32(epoch).string(instance).string(None)
    w.i32(rebalance_ms).count(None if topics is None else len(topics))
    for t in topics or ():
        w.string(t)
    w.string(regex).string(assignor).count(None if owned is None else len(owned))
    for topic, partitions in (owned or {}).items():
        w.raw(topic).i32s(partitions).tags()
    return w.tags().bytes()


def read_consumer_heartbeat(r):
    r.i32()
    head = r.i16(), r.string(), r.string(), r.i32(), r.i32()
    assignment = None
    if r.i8() >= 0:
        assignment = _read_partitions(r)
        r.tags()
    r.tags()
    r.end()
    return Beat(*head, assignment)


def consumer_heartbeat(conn, group, member_id, epoch, **options):
    return read_consumer_heartbeat(conn.call(
        CONSUMER_GROUP_HEARTBEAT, 1, consumer_heartbeat_body(group, member_id, epoch, **options)))


def consumer_join(conn, group, member_id, topics, **options):
    return consumer_heartbeat(conn, group, member_id, 0, topics=topics, rebalance_ms=60000,
                              owned={}, **options)


def consumer_describe(conn, group):
    def partitions():
        out = {}
        for _ in range(r.count()):
            r.raw(16)
            name = r.string()
            out[name] = sorted(r.i32s())
            r.tags()
        r.tags()
        return out

    r = conn.call(CONSUMER_GROUP_DESCRIBE, 1, Writer(True).count(1).string(group).boolean(False)
                  .tags().bytes())
    r.i32(), r.count()
    error = r.i16()
    r.string(), r.string()
    state, epoch = r.string(), r.i32()
    r.i32(), r.string()
    members = {}
    for _ in range(r.count()):
        member = r.string()
        r.string(), r.string()
        own_epoch, client = r.i32(), r.string()
        r.string(), r.array(r.string), r.string()
        members[member] = Member(client, own_epoch, partitions(), partitions())
        r.i8(), r.tags()
    return Group(error, state, epoch, members)


# ---------------------------------------------------------------- offsets


def commit_body(group, offsets, generation=-1, member_id="", instance=None, metadata=""):
    """offsets: {(topic, partition): offset}"""
    w = Writer(True).string(group).i32(generation).string(member_id).string(instance)
    w.count(len(offsets))
    for (topic, partition), offset in offsets.items():
        w.string(topic).count(1).i32(partition).i64(offset).i32(-1).string(metadata).tags().tags()
    return w.tags().bytes()


def read_commit(r):
    """-> {(topic, partition): error}"""
    r.i32()
    out = {}
    for _ in range(r.count()):
        topic = r.string()
        for _ in range(r.count()):
            partition = r.i32()
            out[topic, partition] = r.i16()
            r.tags()
        r.tags()
    r.tags()
    r.end()
    return out


def commit(conn, group, offsets, generation=-1, member_id="", **options):
    """-> {(topic, partition): error}"""
    return read_commit(conn.call(OFFSET_COMMIT, 9, commit_body(group, offsets, generation,
                                                               member_id, **options)))


def fetch_body(group, asked, stable=False, member_id=None, epoch=-1):
    """asked: [(topic, partition)], one partition of each topic; None: all"""
    w = Writer(True).count(1).string(group).string(member_id).i32(epoch)
    w.count(None if asked is None else len(asked))
    for topic, partition in asked or ():
        w.string(topic).i32s([partition]).tags()
    return w.tags().boolean(stable).tags().bytes()


def read_fetch(r, metadata=False):
    """-> (error, {(topic, partition): (error, offset)}), with `metadata` (error, offset, metadata)"""
    r.i32(), r.count(), r.string()
    out = {}
    for _ in range(r.count()):
        topic = r.string()
        for _ in range(r.count()):
            partition, offset = r.i32(), r.i64()
            r.i32()
            text = r.string()
            out[topic, partition] = (r.i16(), offset, text) if metadata else (r.i16(), offset)
            r.tags()
        r.tags()
    return r.i16(), out


def fetch(conn, group, asked=None, metadata=False, **options):
    return read_fetch(conn.call(OFFSET_FETCH, 9, fetch_body(group, asked, **options)), metadata)


def delete(conn, group):
    r = conn.call(DELETE_GROUPS, 2, Writer(True).count(1).string(group).tags().bytes())
    r.i32(), r.count(), r.string()
    return r.i16()


def list_groups(conn):
    """Those that this node coordinates. -> {group: (state, type)}"""
    r = conn.call(LIST_GROUPS, 5, Writer(True).count(0).count(0).tags().bytes())
    r.i32()
    error = r.i16()
    if error:
        raise wire.KafkaError(error, "ListGroups")
    out = {}
    for _ in range(r.count()):
        name = r.string()
        r.string()
        out[name] = r.string(), r.string()
        r.tags()
    return out


def read_assignment(data):
    """Of the classic consumer protocol. -> {topic: [partition]}"""
    r = Reader(data)
    r.i16()
    out = {}
    for _ in range(r.count()):
        topic = r.string()
        out[topic] = sorted(r.i32s())
    return out
