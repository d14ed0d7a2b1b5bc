"""A share consumer (KIP-932) that sends exactly the requests that a test asks for.

    set_group_configs(conn, "workers", {"share.auto.offset.reset": "earliest"})
    with Consumer(broker, "workers", "jobs") as consumer:       # a Broker or a Cluster
        records = consumer.take(10)
        assert consumer.acknowledge(records, ACCEPT) == {0}

Consumer joins the group, follows the leaders and reopens its sessions. Session is one share session on one connection,
and retries nothing. A *place* is (topic id, partition), and an acknowledgement is (first offset, last offset, types).
"""

import base64
import contextlib
import os
from collections import defaultdict, namedtuple

from tests.support.harness.wait import patiently
from tests.support.harness.wire import groups, schema
from tests.support.harness.wire import kafka as wire

GAP, ACCEPT, RELEASE, REJECT, RENEW = range(5)
INVALID_RECORD_STATE, SESSION_NOT_FOUND, INVALID_SESSION_EPOCH, SESSION_LIMIT_REACHED = 121, 122, 123, 133
UNKNOWN_MEMBER_ID, FENCED_MEMBER_EPOCH = 25, 110
CLOSE = -1  # the epoch that closes a session or leaves a group
GROUP_RESOURCE = 32

# With these settings of the brokers, a group without configs behaves as in Kafka.
KAFKA_DEFAULTS = {"group.share.auto.offset.reset": "latest", "group.share.delivery.count.limit": 5,
                  "group.share.isolation.level": "read_uncommitted", "group.share.retry.backoff.ms": 0}
# With these, one node of Apache Kafka serves share groups as fluxmq does, and a group may have locks of one second.
ONE_NODE = {**KAFKA_DEFAULTS,
            "share.coordinator.state.topic.replication.factor": 1, "share.coordinator.state.topic.min.isr": 1,
            "share.coordinator.state.topic.num.partitions": 2, "group.share.min.record.lock.duration.ms": 1000}

Record = namedtuple("Record", "partition offset count key value headers")  # count is the delivery count
# acquired is [(first offset, last offset, delivery count)], and leader is (id, epoch).
Partition = namedtuple("Partition", "error acknowledge_error leader acquired batches")
# With OWN_TAG_SHARE_PROGRESS, DescribeShareGroupOffsets also shows the start offset in a partition without records.
WITH_PROGRESS = {schema.TAGS: {28065: b""}}


class Response(namedtuple("Response", "error partitions raw")):
    """The response to a ShareFetch or a ShareAcknowledge. partitions is {place: Partition}."""

    @property
    def acquired(self):
        return [found for p in self.partitions.values() for found in p.acquired]

    @property
    def records(self):
        """Only the acquired records, although a batch may hold others."""
        out = []
        for (_, index), p in self.partitions.items():
            counts = {offset: count for first, last, count in p.acquired for offset in range(first, last + 1)}
            out += [Record(index, offset, counts[offset], key, value, headers) for batch in p.batches
                    for offset, _, key, value, headers in wire.decode_records(batch) if offset in counts]
        return out


def new_member_id():
    return base64.urlsafe_b64encode(os.urandom(16)).decode().rstrip("=")


def set_group_configs(conn, group, configs):
    result = schema.call(conn, "IncrementalAlterConfigs", 1, {"Resources": [
        {"ResourceType": GROUP_RESOURCE, "ResourceName": group,
         "Configs": [{"Name": name, "Value": str(value)} for name, value in configs.items()]}]})["Responses"][0]
    if result["ErrorCode"]:
        raise wire.KafkaError(result["ErrorCode"], result["ErrorMessage"])


def heartbeat(conn, group, member_id, epoch, topics=None):
    return schema.call(conn, "ShareGroupHeartbeat", 1, {
        "GroupId": group, "MemberId": member_id, "MemberEpoch": epoch, "SubscribedTopicNames": topics})


def ranges_of(offsets, kind):
    """Returns the fewest acknowledgements that cover the offsets."""
    out = []
    for offset in sorted(offsets):
        first = out.pop()[0] if out and out[-1][1] == offset - 1 else offset
        out.append((first, offset, kind))
    return out


def topics_field(acknowledgements):
    """Returns a request's Topics for {place: [acknowledgement]}. One type may stand for a list of one."""
    topics = defaultdict(list)
    for (topic_id, index), batches in acknowledgements.items():
        topics[topic_id].append({"PartitionIndex": index, "AcknowledgementBatches": [
            {"FirstOffset": first, "LastOffset": last, "AcknowledgeTypes": [types] if isinstance(types, int) else types}
            for first, last, types in batches]})
    return [{"TopicId": topic_id, "Partitions": partitions} for topic_id, partitions in topics.items()]


def _partition(p):
    return Partition(p["ErrorCode"], p.get("AcknowledgeErrorCode", p["ErrorCode"]),
                     (p["CurrentLeader"]["LeaderId"], p["CurrentLeader"]["LeaderEpoch"]),
                     [(a["FirstOffset"], a["LastOffset"], a["DeliveryCount"]) for a in p.get("AcquiredRecords", ())],
                     wire.split_batches(p.get("Records") or b""))


class Session:
    """In each request, `fields` replace the schema's fields of that name, as in fetch(MaxRecords=1)."""

    def __init__(self, conn, group, member_id=None, version=2):
        self.conn, self.group, self.version = conn, group, version
        self.member_id = member_id or new_member_id()
        self.epoch = self._sent_epoch = 0

    def _send(self, name, fields):
        request = {"GroupId": self.group, "MemberId": self.member_id, "ShareSessionEpoch": self.epoch, **fields}
        self._sent_epoch = request["ShareSessionEpoch"]
        schema.send(self.conn, name, self.version, request)

    def send_fetch(self, add=(), acknowledge=None, forget=(), **fields):
        self._send("ShareFetch", {
            "MaxWaitMs": 0, "MinBytes": 1, "MaxRecords": 500, "BatchSize": 500,
            "Topics": topics_field(dict.fromkeys(add, ()) | (acknowledge or {})),
            "ForgottenTopicsData": [{"TopicId": topic_id, "Partitions": [index]} for topic_id, index in forget],
            **fields})

    def receive(self):
        raw = schema.receive(self.conn)
        if not raw["ErrorCode"]:
            self.epoch = self._sent_epoch + 1
        return Response(raw["ErrorCode"], {(t["TopicId"], p["PartitionIndex"]): _partition(p)
                                           for t in raw["Responses"] for p in t["Partitions"]}, raw)

    def fetch(self, add=(), acknowledge=None, forget=(), **fields):
        self.send_fetch(add, acknowledge, forget, **fields)
        return self.receive()

    def acknowledge(self, acknowledgements, **fields):
        self._send("ShareAcknowledge", {"Topics": topics_field(acknowledgements), **fields})
        return self.receive()

    def close(self):
        return self.acknowledge({}, ShareSessionEpoch=CLOSE)


class Consumer:
    """A member that reads all partitions of one topic, whatever it is assigned. It sends a heartbeat with each poll.

    connect: a function from a Broker to a connection, for a listener that needs a login."""

    def __init__(self, brokers, group, topic, connect=None):
        self.nodes = getattr(brokers, "nodes", {1: brokers})
        self.group, self.topic = group, topic
        self.member_id, self.member_epoch, self.assignment = new_member_id(), 0, []
        self.sessions, self.leaders, self.topic_id = {}, {}, None
        self._connect = connect or (lambda node: node.connect())
        self._running = getattr(brokers, "running", lambda: [1])
        patiently(lambda: self.heartbeat() and self.assignment, pause=0.05, what=f"an assignment in {group}")

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.close()

    def _ask(self, node, question):
        """Returns question(session), or None if the node does not respond."""
        try:
            if node not in self.sessions and node in self._running():
                self.sessions[node] = Session(self._connect(self.nodes[node]), self.group, self.member_id)
            return question(self.sessions[node]) if node in self._running() else None
        except (OSError, wire.WireError):
            if node in self.sessions:
                self.sessions.pop(node).conn.close()
            return None

    def _find_nodes(self, session):
        """Notes the leaders, and returns the coordinator."""
        (topic,) = wire.metadata(session.conn, [self.topic]).topics
        self.topic_id, self.leaders = topic.topic_id, {p.index: p.leader for p in topic.partitions}
        return groups.find_coordinators(session.conn, [self.group])[self.group][1]

    def heartbeat(self):
        """Returns whether the coordinator accepted it."""
        coordinator = self._ask(min(self._running(), default=None), self._find_nodes)
        response = self._ask(coordinator, lambda s: heartbeat(
            s.conn, self.group, self.member_id, self.member_epoch, None if self.member_epoch else [self.topic]))
        if not response or response["ErrorCode"] in groups.COORDINATOR_ELSEWHERE:
            return False
        if response["ErrorCode"] in (UNKNOWN_MEMBER_ID, FENCED_MEMBER_EPOCH):
            self.member_epoch = 0
            return False
        if response["ErrorCode"]:
            raise wire.KafkaError(response["ErrorCode"], response["ErrorMessage"])
        self.member_epoch = response["MemberEpoch"]
        if response["Assignment"]:
            self.assignment = sorted(p for t in response["Assignment"]["TopicPartitions"] for p in t["Partitions"])
        return True

    def _fetch(self, node, fields):
        places = {(self.topic_id, index) for index in self.leaders}
        led = {place for place in places if self.leaders[place[1]] == node}
        response = self._ask(node, lambda s: s.fetch(sorted(led), forget=places - led if s.epoch else (), **fields))
        if response and response.error in (SESSION_NOT_FOUND, INVALID_SESSION_EPOCH):
            self.sessions[node].epoch = 0
        elif response and response.error:
            raise wire.KafkaError(response.error, "ShareFetch")
        return response.records if response else []

    def poll(self, **fields):
        """Sends one ShareFetch to each leader, and returns the acquired Records."""
        self.heartbeat()
        return [r for node in sorted(set(self.leaders.values())) for r in self._fetch(node, {"MaxWaitMs": 50} | fields)]

    def take(self, count):
        """Polls until it has acquired exactly `count` Records."""
        records = []

        def has_all():
            self.heartbeat()
            for node in sorted(set(self.leaders.values())):
                if missing := count - len(records):
                    records.extend(self._fetch(node, {"MaxWaitMs": 50, "MaxRecords": missing, "ShareAcquireMode": 1}))
            return len(records) >= count
        patiently(has_all, what=f"{count} records for {self.group}")
        return records

    def acknowledge(self, records, kind=ACCEPT):
        """Returns the set of the partitions' error codes, with None for a node that did not respond."""
        errors = set()
        for index in sorted({r.partition for r in records}):
            place = self.topic_id, index
            ranges = {place: ranges_of((r.offset for r in records if r.partition == index), kind)}
            response = self._ask(self.leaders[index], lambda s, a=ranges: s.acknowledge(a, IsRenewAck=kind == RENEW))
            errors.add(response and (response.error or response.partitions[place].error))
        return errors

    def close(self):
        """Closes the sessions, which releases what they hold, and leaves the group."""
        for node in [node for node, session in self.sessions.items() if session.epoch]:
            self._ask(node, Session.close)
        self.member_epoch = CLOSE
        with contextlib.suppress(wire.KafkaError):
            self.heartbeat()
        while self.sessions:
            self.sessions.popitem()[1].conn.close()
