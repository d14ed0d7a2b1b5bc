"""Consumer groups for the raw client (kafka.py): one function per API, and what is in between.

    node = find_coordinator(conn, "g")
    joined = join(conn, "g")                            # a classic member; asks twice, for its id
    error, assignment = sync(conn, "g", joined, {joined.member_id: b"..."})
    commit(conn, "g", {("t", 0): 5}, joined.generation, joined.member_id)
    consumer_heartbeat(conn, "g", member_id, 0, topics=["t"])     # KIP-848

An error code is returned, not raised. `*_body` and `read_*` are for those who pipeline.
"""

from collections import namedtuple

from tests.support.harness.wire import kafka as wire
from tests.support.harness.wire import schema

OFFSET_COMMIT, OFFSET_FETCH, FIND_COORDINATOR, JOIN_GROUP, HEARTBEAT = 8, 9, 10, 11, 12
LEAVE_GROUP, SYNC_GROUP, DESCRIBE_GROUPS, LIST_GROUPS, DELETE_GROUPS = 13, 14, 15, 16, 42
CONSUMER_GROUP_HEARTBEAT, CONSUMER_GROUP_DESCRIBE = 68, 69
MEMBER_ID_REQUIRED = 79
# Whoever hears one of these looks for the coordinator again.
COORDINATOR_ELSEWHERE = {14: "COORDINATOR_LOAD_IN_PROGRESS", 15: "COORDINATOR_NOT_AVAILABLE",
                         16: "NOT_COORDINATOR"}


def find_coordinators(conn, groups):
    """-> {group: (error, node)}"""
    response = schema.call(conn, "FindCoordinator", 4, {"CoordinatorKeys": groups})
    return {c["Key"]: (c["ErrorCode"], c["NodeId"]) for c in response["Coordinators"]}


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
    return schema.encode("JoinGroup", 9, {
        "GroupId": group, "SessionTimeoutMs": session_ms, "RebalanceTimeoutMs": rebalance_ms, "MemberId": member_id,
        "GroupInstanceId": instance, "ProtocolType": protocol_type,
        "Protocols": [{"Name": name, "Metadata": metadata} for name, metadata in protocols]})


def read_join(r):
    response = schema.decode("JoinGroup", 9, r)
    return Joined(response["ErrorCode"], response["GenerationId"], response["ProtocolName"], response["Leader"],
                  response["MemberId"], {m["MemberId"]: m["Metadata"] for m in response["Members"]})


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
    response = schema.call(conn, "SyncGroup", 5, {
        "GroupId": group, "GenerationId": joined.generation, "MemberId": joined.member_id, "GroupInstanceId": instance,
        "ProtocolType": "consumer", "ProtocolName": joined.protocol,
        "Assignments": [{"MemberId": member, "Assignment": data} for member, data in (assignments or {}).items()]})
    return response["ErrorCode"], response["Assignment"]


def heartbeat_body(group, generation, member_id, instance=None):
    return schema.encode("Heartbeat", 4, {
        "GroupId": group, "GenerationId": generation, "MemberId": member_id, "GroupInstanceId": instance})


def read_heartbeat(r):
    return schema.decode("Heartbeat", 4, r)["ErrorCode"]


def heartbeat(conn, group, generation, member_id, instance=None):
    return read_heartbeat(conn.call(HEARTBEAT, 4, heartbeat_body(group, generation, member_id,
                                                                 instance)))


def leave_all(conn, group, members, instance=None):
    """-> [the error of each member]; that of the group raises"""
    response = schema.call(conn, "LeaveGroup", 5, {
        "GroupId": group, "Members": [{"MemberId": m, "GroupInstanceId": instance} for m in members]})
    if response["ErrorCode"]:
        raise wire.KafkaError(response["ErrorCode"], "LeaveGroup")
    return [m["ErrorCode"] for m in response["Members"]]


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
    found = schema.call(conn, "DescribeGroups", 5, {"Groups": [group]})["Groups"][0]
    members = {m["MemberId"]: Member(m["ClientId"], None, m["MemberAssignment"], None) for m in found["Members"]}
    return Group(found["ErrorCode"], found["GroupState"], None, members)


# ---------------------------------------------------------------- the consumer protocol, KIP-848

Beat = namedtuple("Beat", "error message member_id epoch interval_ms assignment")


def consumer_heartbeat_body(group, member_id, epoch, instance=None, rebalance_ms=-1, topics=None,
                            regex=None, assignor=None, owned=None):
    """owned: {topic id: [partition]}"""
    return schema.encode("ConsumerGroupHeartbeat", 1, {
        "GroupId": group, "MemberId": member_id, "MemberEpoch": epoch, "InstanceId": instance,
        "RebalanceTimeoutMs": rebalance_ms, "SubscribedTopicNames": topics, "SubscribedTopicRegex": regex,
        "ServerAssignor": assignor,
        "TopicPartitions": None if owned is None else [{"TopicId": t, "Partitions": p} for t, p in owned.items()]})


def read_consumer_heartbeat(r):
    response = schema.decode("ConsumerGroupHeartbeat", 1, r)
    assignment = response["Assignment"]
    if assignment is not None:
        assignment = {t["TopicId"]: tuple(t["Partitions"]) for t in assignment["TopicPartitions"]}
    return Beat(response["ErrorCode"], response["ErrorMessage"], response["MemberId"], response["MemberEpoch"],
                response["HeartbeatIntervalMs"], assignment)


def consumer_heartbeat(conn, group, member_id, epoch, **options):
    return read_consumer_heartbeat(conn.call(
        CONSUMER_GROUP_HEARTBEAT, 1, consumer_heartbeat_body(group, member_id, epoch, **options)))


def consumer_join(conn, group, member_id, topics, **options):
    return consumer_heartbeat(conn, group, member_id, 0, topics=topics, rebalance_ms=60000,
                              owned={}, **options)


def consumer_describe(conn, group):
    def partitions(assignment):
        return {t["TopicName"]: sorted(t["Partitions"]) for t in assignment["TopicPartitions"]}

    found = schema.call(conn, "ConsumerGroupDescribe", 1, {"GroupIds": [group]})["Groups"][0]
    members = {m["MemberId"]: Member(m["ClientId"], m["MemberEpoch"], partitions(m["Assignment"]),
                                     partitions(m["TargetAssignment"])) for m in found["Members"]}
    return Group(found["ErrorCode"], found["GroupState"], found["GroupEpoch"], members)


# ---------------------------------------------------------------- offsets


def commit_body(group, offsets, generation=-1, member_id="", instance=None, metadata="", leader_epoch=-1):
    """offsets: {(topic, partition): offset}"""
    topics = {}
    for (topic, p), offset in offsets.items():
        topics.setdefault(topic, []).append(
            {"PartitionIndex": p, "CommittedOffset": offset, "CommittedMetadata": metadata,
             "CommittedLeaderEpoch": leader_epoch})
    return schema.encode("OffsetCommit", 9, {
        "GroupId": group, "GenerationIdOrMemberEpoch": generation, "MemberId": member_id, "GroupInstanceId": instance,
        "Topics": [{"Name": topic, "Partitions": partitions} for topic, partitions in topics.items()]})


def read_commit(r):
    """-> {(topic, partition): error}"""
    return wire.by_partition(schema.decode("OffsetCommit", 9, r)["Topics"], "ErrorCode")


def commit(conn, group, offsets, generation=-1, member_id="", **options):
    """-> {(topic, partition): error}"""
    return read_commit(conn.call(OFFSET_COMMIT, 9, commit_body(group, offsets, generation,
                                                               member_id, **options)))


def fetch_body(group, asked, stable=False, member_id=None, epoch=-1):
    """asked: [(topic, partition)], one partition of each topic; None: all"""
    topics = None if asked is None else [{"Name": topic, "PartitionIndexes": [p]} for topic, p in asked]
    return schema.encode("OffsetFetch", 9, {"RequireStable": stable, "Groups": [
        {"GroupId": group, "MemberId": member_id, "MemberEpoch": epoch, "Topics": topics}]})


def read_fetch(r, metadata=False):
    """-> (error, {(topic, partition): (error, offset)}), with `metadata` (error, offset, metadata)"""
    found = schema.decode("OffsetFetch", 9, r)["Groups"][0]
    more = ["Metadata"] if metadata else []
    return found["ErrorCode"], wire.by_partition(found["Topics"], "ErrorCode", "CommittedOffset", *more)


def fetch(conn, group, asked=None, metadata=False, **options):
    return read_fetch(conn.call(OFFSET_FETCH, 9, fetch_body(group, asked, **options)), metadata)


def delete(conn, group):
    return schema.call(conn, "DeleteGroups", 2, {"GroupsNames": [group]})["Results"][0]["ErrorCode"]


def list_groups(conn):
    """Those that this node coordinates. -> {group: (state, type)}"""
    response = schema.call(conn, "ListGroups", 5, {})
    if response["ErrorCode"]:
        raise wire.KafkaError(response["ErrorCode"], "ListGroups")
    return {g["GroupId"]: (g["GroupState"], g["GroupType"]) for g in response["Groups"]}


def read_assignment(data):
    """Of the classic consumer protocol. -> {topic: [partition]}"""
    r = wire.Reader(data)
    r.i16()
    out = {}
    for _ in range(r.count()):
        topic = r.string()
        out[topic] = sorted(r.i32s())
    return out
