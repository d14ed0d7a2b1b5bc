"""ACLs beyond the error codes of acl_matrix_test.py: revoking, hidden topics, fluxmq's own fields, the ACL file, the
audit log, `fluxmq status`, and a node that restarts with ACLs that are out of date.
"""

import json
import os
import struct
import subprocess
import tarfile
from pathlib import Path

import pytest

from tests.support.harness import broker as brokers
from tests.support.harness.checks import check
from tests.support.harness.cluster import Cluster
from tests.support.harness.wait import patiently
from tests.support.harness.wire import groups as group_wire
from tests.support.harness.wire import kafka as wire
from tests.support.harness.wire import schema as schema_wire
from tests.support.harness.wire.acls import (
    AUTHORIZER,
    CLUSTER_DENIED,
    EVERY_ACL,
    GROUP_DENIED,
    TOPIC_DENIED,
    UNKNOWN_TOPIC_ID,
    Acl,
    SecuredBroker,
    count_acls,
    create_acls,
    delete_acls,
    log_in,
    security_properties,
)
from tests.support.harness.wire.schema import TAGS, call

USERS = ["alice", "bob", "carol", "admin"]
UNSUPPORTED_VERSION, POLICY_VIOLATION, SECURITY_DISABLED, SESSION_NOT_FOUND = 35, 44, 54, 70
TAG_TOKEN, TAG_SUM, TAG_AS_OF, TAG_MEMBERS = 28001, 28012, 28013, 28020
FILE_ACL = Acl("carol", "Write", "Topic", "filed")
BATCH = wire.encode_batch([(None, b"value", [])])


def create(conn, *names):
    """-> the id of each topic"""
    return [topic_id for _, _, topic_id in wire.create_topics(conn, [wire.Topic(name) for name in names]).values()]


def produce(conn, topic):
    return wire.produce(conn, topic, 0, BATCH, check=False).error


def fetch_request(topic, topic_id, offset=0, **fields):
    partitions = [{"Partition": 0, "FetchOffset": offset, "PartitionMaxBytes": 1000}]
    return {"Topics": [{"Topic": topic, "TopicId": topic_id, "Partitions": partitions}], **fields}


def fetched(response):
    """-> [(error code, records)]"""
    return [(p["ErrorCode"], p["Records"] or b"") for topic in response["Responses"] for p in topic["Partitions"]]


def commit(conn, group, offsets):
    topics = [{"Name": name, "Partitions": [{"CommittedOffset": offset}]} for name, offset in offsets.items()]
    patiently(lambda: not any(
        topic["Partitions"][0]["ErrorCode"]
        for topic in call(conn, "OffsetCommit", 8, {"GroupId": group, "Topics": topics})["Topics"]), what="a commit")


def revoking(broker, admin):
    (topic_id,) = create(admin, "orders")
    rights = [Acl("alice", operation, "Topic", "orders") for operation in ("Read", "Write")]
    create_acls(admin, rights)
    alice, waiting, bob = broker.log_in("alice"), broker.log_in("alice"), broker.log_in("bob")
    check(produce(alice, "orders") == 0, "a granted right applies")
    first = call(alice, "Fetch", 12, fetch_request("orders", topic_id, SessionEpoch=0))
    session = {"SessionId": first["SessionId"], "SessionEpoch": 1}
    check(first["SessionId"] and fetched(first)[0][1], "a fetch session starts", first)

    stolen = call(bob, "Fetch", 12, session)
    check((stolen["ErrorCode"], stolen["Responses"]) == (SESSION_NOT_FOUND, []),
          "the session does not exist for another principal", stolen)
    call(bob, "Fetch", 12, {**session, "SessionEpoch": -1})
    check(call(alice, "Fetch", 12, session)["ErrorCode"] == 0, "another principal cannot close it")

    requests = "kafka_server_brokertopicmetrics_totalfetchrequests_total"
    before = broker.metric(requests)
    schema_wire.send(waiting, "Fetch", 16, fetch_request("orders", topic_id, 1, MaxWaitMs=600000, MinBytes=1))
    patiently(lambda: broker.metric(requests) > before, what="the fetch has started")
    delete_acls(admin, rights)
    produce(admin, "orders")
    check(fetched(schema_wire.receive(waiting)) == [(UNKNOWN_TOPIC_ID, b"")], "a waiting fetch gets no later record")
    check(fetched(call(alice, "Fetch", 12, {**session, "SessionEpoch": 2})) == [(TOPIC_DENIED, b"")],
          "revoking applies to a fetch session")
    check(produce(alice, "orders") == TOPIC_DENIED, "revoking applies to an open connection")


class Consumer:
    """A member of a KIP-848 group that subscribes with a regular expression."""

    def __init__(self, conn, group, regex):
        self.conn, self.group, self.epoch, self.owned, self.ever = conn, group, 0, {}, set()
        self.beat(regex=regex, rebalance_ms=60000)

    def beat(self, **options):
        beat = group_wire.consumer_heartbeat(self.conn, self.group, self.conn.client_id, self.epoch, owned=self.owned,
                                             **options)
        if beat.error:
            raise wire.KafkaError(beat.error, "ConsumerGroupHeartbeat")
        self.epoch = beat.epoch
        self.owned = self.owned if beat.assignment is None else beat.assignment
        self.ever |= set(self.owned)
        return set(self.owned)


def regular_expressions(broker, admin):
    topics = call(admin, "Metadata", 12, {"Topics": [{"Name": "log-shown"}, {"Name": "log-secret"}]})["Topics"]
    secret, shown = (topic["TopicId"] for topic in sorted(topics, key=lambda topic: topic["Name"]))
    Consumer(admin, "everything", "log-.*")  # its search for the same expression finds both
    member = Consumer(broker.log_in("alice"), "regex", "log-.*")
    patiently(lambda: member.beat() == {shown}, what="the first assignment")
    check(member.ever == {shown}, "a regular expression matches only topics that the member may describe")
    grant = Acl("alice", "Describe", "Topic", "log-secret")
    create_acls(admin, [grant])
    check(patiently(lambda: member.beat() == {shown, secret}, what="the wider assignment"), "it follows a grant")
    delete_acls(admin, [grant])
    check(patiently(lambda: member.beat() == {shown}, what="the narrower assignment"), "it follows a revocation")

    member = Consumer(broker.log_in("alice"), "mixed", "log-.*")
    other = Consumer(admin, "mixed", "log-.*")
    patiently(lambda: member.beat() is not None and other.beat() is not None and any(
        topic["TopicName"] == "log-secret"
        for m in call(admin, "ConsumerGroupDescribe", 1, {"GroupIds": ["mixed"]})["Groups"][0]["Members"]
        for topic in m["Assignment"]["TopicPartitions"]), what="the hidden topic is assigned")
    group_wire.consumer_heartbeat(admin, "mixed", admin.client_id, -1)
    patiently(lambda: member.beat() is not None and len(call(
        admin, "ConsumerGroupDescribe", 1, {"GroupIds": ["mixed"]})["Groups"][0]["Members"][0]["Assignment"]
        ["TopicPartitions"]) == 2, what="the remaining member has both")
    check(secret not in member.ever, "a member is not told of a topic that was matched for another principal")


def consumer_bytes(topic, assigned):
    """A subscription or an assignment of the classic consumer protocol."""
    w = wire.Writer(False).i16(0).count(1).string(topic)
    return (w.i32s([0]) if assigned else w).blob(None).bytes()


def classic_groups(broker, admin):
    alice = broker.log_in("alice")
    for topic in ("log-shown", "log-secret"):
        joined = group_wire.join(admin, topic, protocols=[("range", consumer_bytes(topic, False))])
        group_wire.sync(admin, topic, joined, {joined.member_id: consumer_bytes(topic, True)})
        (member,) = call(alice, "DescribeGroups", 5, {"Groups": [topic]})["Groups"][0]["Members"]
        check(all((topic.encode() in member[field]) == (topic == "log-shown")
                  for field in ("MemberMetadata", "MemberAssignment")),
              f"a classic group's description names {topic} only if it may be described", member)

    Consumer(alice, "migrating", "none")
    joined = group_wire.join(alice, "migrating", protocols=[("range", consumer_bytes("log-secret", False))])
    error, assignment = group_wire.sync(alice, "migrating", joined)
    check(error == 0 and b"log-secret" not in assignment,
          "a classic member of a KIP-848 group is not told of a hidden topic", (error, assignment))


def own_fields(broker, admin):
    """It runs before any other group exists, because the history takes its second state only a minute later."""
    alice, bob = broker.log_in("alice"), broker.log_in("bob")
    members = {TAGS: {TAG_MEMBERS: b""}}
    check(TAGS in call(admin, "DescribeCluster", 2, members) and TAGS not in call(bob, "DescribeCluster", 2, members),
          "the list of processes needs Describe on the cluster")

    commit(admin, "history", {"log-shown": 5, "log-secret": 5})
    past = {"Groups": [{"GroupId": "history", "Topics": None}], TAGS: {TAG_AS_OF: struct.pack(">qb", 2**62, 0)}}

    def remembered(conn):
        return [(g["ErrorCode"], sorted(t["Name"] for t in g["Topics"]))
                for g in call(conn, "OffsetFetch", 9, past)["Groups"]]

    patiently(lambda: remembered(admin) == [(0, ["log-secret", "log-shown"])], what="the history has the commit")
    check((remembered(alice), remembered(bob)) == ([(0, ["log-shown"])], [(GROUP_DENIED, [])]),
          "a group's history needs the same rights as its offsets")

    topic_id = call(admin, "Metadata", 12, {"Topics": [{"Name": "orders"}]})["Topics"][0]["TopicId"]
    question = {TAG_SUM: b"\1" * 16 + topic_id + struct.pack(">qqqb", 0, 1, 1000, 0)}
    response = call(alice, "OffsetForLeaderEpoch", 4, {
        "ReplicaId": 2, "Topics": [{"Topic": "orders", "Partitions": [{TAGS: question}]}]})
    check(response["Topics"][0]["Partitions"][0]["ErrorCode"] == CLUSTER_DENIED, "a client gets no checksum of a log")


def file_acls(broker, admin):
    create(admin, "filed")
    carol = broker.log_in("carol")
    check(produce(carol, "filed") == 0 and count_acls(admin, FILE_ACL) == 1, "the file's ACL applies and is listed")
    create_acls(admin, [FILE_ACL])
    check(count_acls(admin, FILE_ACL) == 1, "an ACL of both the file and the cluster is listed once")
    (result,) = delete_acls(admin, [FILE_ACL])
    check([acl["ErrorCode"] for acl in result["MatchingAcls"]] == [0, POLICY_VIOLATION]
          and produce(carol, "filed") == 0, "DeleteAcls says that it cannot delete the file's ACL", result)
    create_acls(admin, [FILE_ACL._replace(permission="Deny", host="127.0.0.0/8")])
    check(produce(carol, "filed") == TOPIC_DENIED, "a denial of the cluster overrides the file")


def useless_acls(broker, admin):
    """Kafka accepts an ACL with a host name, so fluxmq does too."""
    denial = Acl("bob", "Write", "Topic", "filed", permission="Deny", host="build.example")
    create_acls(admin, [denial._replace(host="10.1.2.3"), denial, denial._replace(operation="Read")])
    patiently(lambda: "build.example\", expected *, an IP address" in broker.log_since_start(), what="a warning")
    check(broker.log_since_start().count("can never match") == 1 and count_acls(admin, denial) == 1,
          "an ACL that can never match is created, with one warning for the request", broker.log_tail())
    create_acls(admin, [Acl("bob ", "Write", "Topic", "filed", permission="Deny")])
    patiently(lambda: "the same unusual characters" in broker.log_since_start(), what="a padded name can match")


def bundle_names_what_is_hidden(node, *parts):
    path = f"{node.dir}/bundle-{len(parts)}.tar.gz"
    done = subprocess.run([node.binary, "debug-bundle", "--bootstrap", node.bootstrap, "--output", path, "--json"],
                          capture_output=True, text=True, check=False)
    with tarfile.open(path) as archive:
        manifest = archive.extractfile("fluxmq-debug/manifest.json").read().decode()
    check(all(part in text for part in parts for text in (done.stderr, done.stdout, manifest)),
          "debug-bundle says what it may not read", done)


def status(node, admin):
    """`fluxmq status` connects to the node of `admin` as User:ANONYMOUS, which has no right so far."""
    def run():
        done = subprocess.run([node.binary, "status", "--bootstrap", node.bootstrap], capture_output=True, text=True,
                              check=False)
        return done.returncode, done.stderr

    def refusal():
        return patiently(lambda: (result := run())[0] == 3 and "lacks" in result[1] and result[1],
                         what="status names a right")

    text = refusal()
    check("Describe on the cluster, Describe on the topic '*'" in text, "status names the missing rights", text)
    bundle_names_what_is_hidden(node, "status.json", "the list of controllers", "topics.json")
    create_acls(admin, [Acl("ANONYMOUS", "Describe", "Cluster")])
    patiently(lambda: "Describe on the cluster" not in refusal(), what="the cluster may be described")
    bundle_names_what_is_hidden(node, "status.json", "a full list of topics")
    create_acls(admin, [Acl("ANONYMOUS", "Describe", "Topic", "*")])
    check(patiently(lambda: "rights: DescribeConfigs on the topic '*'." in refusal(), what="one right is left"),
          "status names the last missing right")
    create_acls(admin, [Acl("ANONYMOUS", "DescribeConfigs", "Topic", "*"),
                        Acl("ANONYMOUS", "Describe", "TransactionalId", "*")])
    check(patiently(lambda: run() == (0, ""), what="all is well"), "status works with the documented rights")


def audit_log(broker, admin, path):
    commit(admin, "history", {"log-shown": 2})
    call(admin, "IncrementalAlterConfigs", 1, {"Resources": [
        {"ResourceType": 2, "ResourceName": "orders", "Configs": [{"Name": "retention.ms", "Value": "7"}]},
        {"ResourceType": 4, "ResourceName": "1", "Configs": [
            {"Name": name, "Value": "hunter2"} for name in ("ssl.key.password", "listener.name.x.ssl.key.password")]}]})
    call(admin, "CreatePartitions", 3, {"Topics": [{"Name": "filed", "Count": 1, "Assignments": None}],
                                        "TimeoutMs": 30000})
    wire.delete_records(admin, [("orders", [(0, 0)])])
    call(admin, "DeleteGroups", 2, {"GroupsNames": ["history"]})
    call(admin, "UnregisterBroker", 0, {"BrokerId": 77})
    wire.delete_topics(admin, ["filed"])
    check(broker.stop() == 0, "the node stops cleanly", broker.log_tail())
    text = path.read_text()
    lines = {" ".join(str(event.get(field, "-")) for field in ("principal", "api", "resource_name", "result", "detail"))
             for event in map(json.loads, text.splitlines())}
    for expected in [
            "User:alice Produce orders - -",
            "User:ANONYMOUS CreateTopics orders OK create the topic; partitions 1; replication factor 1",
            "User:ANONYMOUS CreateAcls kafka-cluster OK create the ACL: Allow Read for User:alice from host * on "
            "Topic:Literal:orders",
            "User:ANONYMOUS DeleteAcls kafka-cluster OK delete the ACL: Allow Write for User:alice from host * on "
            "Topic:Literal:orders",
            "User:ANONYMOUS OffsetCommit history OK rewind log-shown-0 from offset 5 to 2",
            "User:ANONYMOUS IncrementalAlterConfigs orders OK change configs; set retention.ms=7",
            "User:ANONYMOUS CreatePartitions filed INVALID_PARTITIONS raise the number of partitions to 1",
            "User:ANONYMOUS DeleteRecords orders OK delete the records of partition 0 before offset 0",
            "User:ANONYMOUS DeleteGroups history OK delete the group and its offsets",
            "User:ANONYMOUS UnregisterBroker kafka-cluster BROKER_ID_NOT_REGISTERED unregister broker 77"]:
        check(expected in lines, "the audit log has: " + expected[:80], sorted(lines))
    check("ssl.key.password" in text and "hunter2" not in text, "the audit log names a secret's key and not its value")


@pytest.mark.light
def test_one_node(fluxmq):
    with SecuredBroker(USERS, fluxmq=fluxmq) as broker:
        acl_file, audit_path = Path(broker.dir, "acls.json"), Path(broker.dir, "audit.log")
        acl_file.write_text(json.dumps({"version": 1, "acls": [{
            "principal": "User:carol", "resource_type": "Topic", "resource_name": "filed", "operation": "Write",
            "permission": "Allow"}]}))
        broker.properties.update({"acl.config.file": acl_file, "audit.log": audit_path,
                                  "group.consumer.assignment.interval.ms": 0})
        broker.start()
        admin = broker.connect(client_id="admin")
        create(admin, "log-shown", "log-secret")
        create_acls(admin, [Acl("alice", "Read", "Group", "*"), Acl("alice", "Describe", "Topic", "log-shown")])
        for case in (revoking, own_fields, regular_expressions, classic_groups, file_acls, useless_acls):
            case(broker, admin)
        audit_log(broker, admin, audit_path)


@pytest.mark.parametrize("version", [12, 16])
def test_remembered_partitions(fluxmq, version):
    """A connection remembers the idle partitions of a Fetch without a session, and must not hide changes (R22)."""
    by_id = version >= 13
    right = Acl("alice", "Read", "Topic", "orders")
    with SecuredBroker(USERS, fluxmq=fluxmq, workers=4) as broker:
        broker.start()
        with broker.connect() as admin, broker.log_in("alice") as alice:
            (topic_id,) = create(admin, "orders")

            def poll():
                (partition,) = wire.fetch(alice, [(topic_id if by_id else "orders", [(0, 1)])], version)
                return partition.error, partition.high_watermark, bool(partition.records)

            patiently(lambda: produce(admin, "orders") == 0, what="the first record")
            create_acls(admin, [Acl("alice", "Describe", "Topic", "orders"), right])
            assert poll() == poll() == (0, 1, False)
            delete_acls(admin, [right])
            assert poll() == (TOPIC_DENIED, -1, False)
            create_acls(admin, [right])
            assert poll() == poll() == (0, 1, False)

            assert wire.delete_topics(admin, ["orders"]) == {"orders": 0}
            create(admin, "orders")
            for _ in range(2):
                patiently(lambda: produce(admin, "orders") == 0, what="a record in the new topic")
            assert poll() == ((UNKNOWN_TOPIC_ID, -1, False) if by_id else (0, 2, True))


def test_without_an_authorizer(fluxmq):
    with brokers.Broker(fluxmq=fluxmq) as broker:
        conn = broker.start().connect()
        codes = [call(conn, "DescribeAcls", 3, EVERY_ACL.filter())["ErrorCode"],
                 call(conn, "CreateAcls", 3, {"Creations": [FILE_ACL.creation()]})["Results"][0]["ErrorCode"],
                 delete_acls(conn, [EVERY_ACL])[0]["ErrorCode"]]
        check(codes == [SECURITY_DISABLED] * 3, "without an authorizer the ACL APIs say SECURITY_DISABLED", codes)


@pytest.mark.light
def test_three_nodes(fluxmq):
    """The brokers are User:ANONYMOUS, which has no right at all."""
    with Cluster(fluxmq=fluxmq, workers=1, properties={**security_properties(USERS), "super.users": "User:admin"}) as c:
        ports = dict(zip(c.nodes, brokers.free_ports(3), strict=True))
        for i, node in c.nodes.items():
            clients = f"PLAINTEXT://{node.bootstrap},USERS://{node.host}:{ports[i]}"
            node.properties.update({"listeners": f"{clients},CONTROLLER://{node.host}:{node.controller_port}",
                                    "advertised.listeners": clients})
        c.start()
        host = c.nodes[1].host
        admin = log_in(host, ports[1], "admin")
        topic = wire.Topic("t", -1, {"min.insync.replicas": 3}, -1, [[1, 2, 3]])
        topic_id = wire.create_topics(admin, [topic])["t"][2]
        producers = [log_in(host, port, "admin") for port in ports.values()]
        check(patiently(lambda: any(produce(conn, "t") == 0 for conn in producers), what="acks=all"),
              "followers replicate without an ACL")

        stranger = c.nodes[1].connect()
        for name, tags in [("a made-up token", {TAG_TOKEN: b"\1" * 16}), ("no token", {})]:
            follower = {"ReplicaState": {"ReplicaId": 2}, TAGS: tags}
            responses = [call(stranger, "Fetch", 16, fetch_request("t", asked, **follower))
                         for asked in (topic_id, b"\2" * 16)]
            partitions = [r["Responses"][0]["Partitions"] for r in responses]
            check(partitions[0] == partitions[1] and partitions[0][0]["ErrorCode"]
                  and "NodeEndpoints" not in responses[0],
                  f"a client with {name} is no follower, and learns nothing of the topic", responses)

        status(c.nodes[1], admin)
        describe = {"Topics": [{"Name": "t"}]}
        with c.nodes[3].connect() as conn:
            patiently(lambda: not call(conn, "Metadata", 12, describe)["Topics"][0]["ErrorCode"],
                      what="node 3 has the ACL")
        c.stop(3)
        patiently(lambda: not delete_acls(admin, [EVERY_ACL])[0]["ErrorCode"], what="the ACLs are deleted")
        c.kill(1)
        c.kill(2)
        c.launch([3])

        def connect():
            try:
                return c.nodes[3].connect(timeout=120)
            except OSError:
                return None

        early = patiently(connect, what="node 3 listens")
        schema_wire.send(early, "Metadata", 12, describe)
        c.launch([1, 2])
        check(schema_wire.receive(early)["Topics"][0]["ErrorCode"] == TOPIC_DENIED,
              "a restarted node does not respond from the ACLs that it had before")


@pytest.mark.slow
@pytest.mark.old_release(6)
def test_below_the_level(fluxmq, old_fluxmq):
    with brokers.Broker(fluxmq=old_fluxmq) as broker:
        broker.start()
        create(broker.connect(), "t")
        broker.stop()
        broker.binary = os.path.abspath(fluxmq)
        broker.properties = {"authorizer.class.name": AUTHORIZER}
        check(produce(broker.start().connect(), "t") == TOPIC_DENIED, "the authorizer denies below level 10")
        broker.stop()
        broker.properties["super.users"] = "User:ANONYMOUS"
        conn = broker.start().connect()
        (result,) = call(conn, "CreateAcls", 3, {"Creations": [FILE_ACL.creation()]})["Results"]
        check(result["ErrorCode"] == UNSUPPORTED_VERSION and "fluxmq.version 10" in result["ErrorMessage"],
              "CreateAcls names the level that it needs", result)
        call(conn, "UpdateFeatures", 2, {"FeatureUpdates": [{"Feature": "fluxmq.version", "MaxVersionLevel": 10}]})
        create_acls(conn, [FILE_ACL])
        broker.kill()
        check(count_acls(broker.start().connect()) == 1, "at level 10 an ACL is stored")


def test_the_kept_list_of_all_topics_shows_each_user_its_own(fluxmq):
    """The list has more than 1,000 partitions, so all users get it from the same encoded bytes."""
    with SecuredBroker(USERS, fluxmq=fluxmq) as broker:
        broker.start()
        with broker.connect() as admin, broker.log_in("alice") as alice, broker.log_in("bob") as bob:
            create(admin, "a", "c", "d")
            wire.create_topics(admin, [wire.Topic("b", 1001)])
            create_acls(admin, [Acl("alice", "Describe", "Topic", name) for name in "ac"])
            assert [t.name for t in wire.metadata(admin).topics] == list("abcd")
            assert wire.metadata(alice).topics == wire.metadata(alice, ["a", "c"]).topics
            assert not wire.metadata(bob).topics
            create_acls(admin, [Acl("bob", "Describe", "Topic", "*")])
            assert wire.metadata(bob).topics == wire.metadata(bob, list("abcd")).topics
