"""The rows of the authorization matrix (acl_matrix.py): one request each, and the rights that it may need.

A right is "Operation Resource". It is granted on every name that starts with "a-". Names that start with "hidden"
are never granted. `w` is the World of acl_matrix.py, and `v` is the version of the request.
"""

from collections import namedtuple

from tests.support.harness.wire import kafka as wire
from tests.support.harness.wire import streams
from tests.support.harness.wire.acls import Acl

TOPICS = ["a-topic", "a-missing", "hidden", "hidden-missing"]
GROUPS = ["a-group", "a-missing", "hidden", "hidden-missing"]
TIMEOUT_MS = 30000
TOPIC, BROKER, LOGGER, METRICS, GROUP = 2, 4, 8, 16, 32  # types of config resources
UNKNOWN_NODE = 77

# A row with `ids_from` names its topics by id from that version on. `ignored` are fields of the response that have
# nothing to do with rights.
Row = namedtuple("Row", "api case rights request first last ids_from ignored")
ROWS = []


def row(api, rights, request, case="", first=0, last=99, ids_from=99, ignored=()):
    ROWS.append(Row(api, case, [right for right in rights.split(", ") if right], request, first, last, ids_from,
                    ignored))


def each_topic(w, name_field, **fields):
    return [{name_field: name, "TopicId": w.topic_id(name), **fields} for name in TOPICS]


def each_name(name_field, **fields):
    return [{name_field: name, **fields} for name in TOPICS]


# ---- records ----

def produce(w, transactional_id=None):
    producer = {"producer_id": 7777, "epoch": 0, "sequence": 0, "attributes": 0x10} if transactional_id else {}
    batch = wire.encode_batch([(None, b"value", [])], **producer)
    topics = each_topic(w, "Name", PartitionData=[{"Index": 0, "Records": batch}])
    return {"TransactionalId": transactional_id, "Acks": 1, "TimeoutMs": TIMEOUT_MS,
            "TopicData": topics[1:] if transactional_id else topics}


def fetch(w, replica_id=-1):
    topics = each_topic(w, "Topic", Partitions=[{"Partition": 0, "PartitionMaxBytes": 1}])
    return {"ReplicaId": replica_id, "Topics": topics}


row("Produce", "Write Topic", lambda w, v: produce(w), ids_from=13)
row("Produce", "Write TransactionalId, Write Topic", lambda w, v: produce(w, "a-missing"), "transactional", last=12)
row("Fetch", "Read Topic", lambda w, v: fetch(w), ids_from=13)
row("Fetch", "Read Topic", lambda w, v: fetch(w, UNKNOWN_NODE), "as a follower", last=12)
row("ListOffsets", "Describe Topic", lambda w, v: {
    "ReplicaId": -1, "Topics": each_name("Name", Partitions=[{"PartitionIndex": 0, "Timestamp": -1}])})
row("OffsetForLeaderEpoch", "Describe Topic, ClusterAction Cluster", lambda w, v: {
    "Topics": each_name("Topic", Partitions=[{"Partition": 0, "LeaderEpoch": 0}])})
row("DeleteRecords", "Delete Topic", lambda w, v: {
    "Topics": each_name("Name", Partitions=[{"PartitionIndex": 0, "Offset": 0}]), "TimeoutMs": TIMEOUT_MS})
row("DescribeProducers", "Read Topic", lambda w, v: {"Topics": each_name("Name", PartitionIndexes=[0])})
row("InitProducerId", "Write Topic, IdempotentWrite Cluster", lambda w, v: {"TransactionalId": None})

# ---- topics ----

OPERATIONS = {"IncludeClusterAuthorizedOperations": True, "IncludeTopicAuthorizedOperations": True}
row("Metadata", "Describe Topic", lambda w, v: {"Topics": each_name("Name"), "AllowAutoTopicCreation": False}, first=4)
row("Metadata", "Describe Topic", lambda w, v: {"Topics": None if v else []}, "all")
row("Metadata", "Describe Topic", lambda w, v: {
    "Topics": [{"Name": None, "TopicId": w.topic_id(name)} for name in TOPICS]}, "by id", first=12, ids_from=12)
row("Metadata", "Read Topic, AlterConfigs Topic, Alter Cluster", lambda w, v: {
    "Topics": [{"Name": "a-topic"}], **OPERATIONS}, "operations", first=8)
row("Metadata", "Describe Topic, Create Topic, Create Cluster", lambda w, v: {
    "Topics": [{"Name": w.fresh("a-new")}, {"Name": "hidden"}, {"Name": "hidden-missing"}]}, "creates", first=12,
    last=12)
row("DescribeTopicPartitions", "Describe Topic, Write Topic", lambda w, v: {"Topics": each_name("Name")})
row("DescribeTopicPartitions", "Describe Topic", lambda w, v: {}, "all")
row("CreateTopics", "Create Topic, Create Cluster, DescribeConfigs Topic", lambda w, v: {
    "Topics": each_name("Name", NumPartitions=1, ReplicationFactor=1), "timeoutMs": TIMEOUT_MS, "validateOnly": True})
row("CreatePartitions", "Alter Topic", lambda w, v: {
    "Topics": each_name("Name", Count=2, Assignments=None), "TimeoutMs": TIMEOUT_MS, "ValidateOnly": True})


def delete_topics(w, names, by_id=False):
    names = [w.new_topic("a-doomed"), *names]
    topics = [{"Name": None, "TopicId": w.topic_id(name)} if by_id else {"Name": name} for name in names]
    return {"Topics": topics, "TopicNames": names, "TimeoutMs": TIMEOUT_MS}


row("DeleteTopics", "Delete Topic, Describe Topic", lambda w, v: delete_topics(w, TOPICS[1:]), first=5)
row("DeleteTopics", "Delete Topic, Describe Topic", lambda w, v: delete_topics(w, TOPICS[1:], True), "by id", first=6,
    ids_from=6)
row("DeleteTopics", "Delete Cluster", lambda w, v: delete_topics(w, ["a-missing"]), "on the cluster", first=6)

# ---- configs ----


def config_resources(of):
    return {"Topic": [(TOPIC, name) for name in TOPICS], "Group": [(GROUP, "a-group"), (GROUP, "hidden")],
            "Cluster": [(BROKER, ""), (METRICS, "a-m")]}[of]


def alter_configs(of, **operation):
    settings = {TOPIC: ("retention.ms", "600000"), GROUP: ("consumer.session.timeout.ms", "50000"),
                BROKER: ("min.insync.replicas", "1"), METRICS: ("interval.ms", "60000")}
    return {"ValidateOnly": True, "Resources": [
        {"ResourceType": kind, "ResourceName": name,
         "Configs": [{"Name": settings[kind][0], "Value": settings[kind][1], **operation}]}
        for kind, name in config_resources(of)]}


for resource in ("Topic", "Group", "Cluster"):
    row("DescribeConfigs", f"DescribeConfigs {resource}", lambda w, v, of=resource: {"Resources": [
        {"ResourceType": kind, "ResourceName": name, "ConfigurationKeys": None}
        for kind, name in config_resources(of)]}, resource, ignored=["Configs"])
    row("AlterConfigs", f"AlterConfigs {resource}", lambda w, v, of=resource: alter_configs(of), resource)
    row("IncrementalAlterConfigs", f"AlterConfigs {resource}",
        lambda w, v, of=resource: alter_configs(of, ConfigOperation=0), resource)
row("DescribeConfigs", "DescribeConfigs Cluster", lambda w, v: {
    "Resources": [{"ResourceType": LOGGER, "ResourceName": "1", "ConfigurationKeys": None}]}, "loggers",
    ignored=["Configs"])
row("IncrementalAlterConfigs", "AlterConfigs Cluster, ClusterAction Cluster", lambda w, v: {
    "ValidateOnly": True, "Resources": [{"ResourceType": LOGGER, "ResourceName": "1", "Configs": [
        {"Name": "root", "ConfigOperation": 0, "Value": "WARN"}]}]}, "loggers")
row("ListConfigResources", "DescribeConfigs Cluster", lambda w, v: {"ResourceTypes": [TOPIC]})

# ---- groups ----


def consumer_heartbeat(w, **subscription):
    return {"GroupId": w.fresh("a-new"), "MemberId": w.fresh("member"), "MemberEpoch": 0, "RebalanceTimeoutMs": 60000,
            "TopicPartitions": [], **subscription}


def offset_fetch(w, named):
    return {"GroupId": "a-group", "Topics": each_name("Name", PartitionIndexes=[0]) if named else None, "Groups": [
        {"GroupId": "a-group", "Topics": each_topic(w, "Name", PartitionIndexes=[0]) if named else None}]}


MEMBER = {"GroupId": "a-group", "MemberId": "stranger"}
OFFSET = {"PartitionIndex": 0, "CommittedOffset": 0, "CommittedMetadata": ""}
row("FindCoordinator", "Describe Group", lambda w, v: {"Key": "a-group", "CoordinatorKeys": GROUPS}, "group")
row("FindCoordinator", "Describe TransactionalId", lambda w, v: {
    "KeyType": 1, "Key": "a-txn", "CoordinatorKeys": ["a-txn", "hidden"]}, "transaction", first=1)
row("JoinGroup", "Read Group", lambda w, v: {
    "GroupId": w.fresh("a-new"), "SessionTimeoutMs": 60000, "RebalanceTimeoutMs": 60000, "ProtocolType": "test",
    "Protocols": [{"Name": "test"}]})
row("Heartbeat", "Read Group", lambda w, v: MEMBER)
row("SyncGroup", "Read Group", lambda w, v: {**MEMBER, "ProtocolType": "test", "ProtocolName": "test"})
row("LeaveGroup", "Read Group", lambda w, v: {**MEMBER, "Members": [{"MemberId": "stranger"}]})
row("ConsumerGroupHeartbeat", "Read Group, Describe Topic",
    lambda w, v: consumer_heartbeat(w, SubscribedTopicNames=["a-topic"]), ignored=["Assignment"])
for topic in ("hidden", "hidden-missing"):
    row("ConsumerGroupHeartbeat", "Read Group, Describe Topic",
        lambda w, v, name=topic: consumer_heartbeat(w, SubscribedTopicNames=["a-topic", name]), topic)
row("OffsetCommit", "Read Group, Read Topic", lambda w, v: {
    "GroupId": "a-group", "Topics": each_topic(w, "Name", Partitions=[OFFSET])}, ids_from=10)
row("OffsetFetch", "Describe Group, Describe Topic", lambda w, v: offset_fetch(w, True), ids_from=10)
row("OffsetFetch", "Describe Group, Describe Topic", lambda w, v: offset_fetch(w, False), "all", first=2)
row("OffsetDelete", "Delete Group, Read Topic", lambda w, v: {
    "GroupId": w.new_group("a-doomed"), "Topics": each_name("Name", Partitions=[{"PartitionIndex": 0}])})
row("DescribeGroups", "Describe Group, Delete Group", lambda w, v: {
    "Groups": GROUPS, "IncludeAuthorizedOperations": True})
row("ConsumerGroupDescribe", "Describe Group, Describe Topic", lambda w, v: {
    "GroupIds": ["a-consumers", "a-spies", *GROUPS[1:]], "IncludeAuthorizedOperations": True})
row("ListGroups", "Describe Group, Describe Cluster", lambda w, v: {})
row("DeleteGroups", "Delete Group", lambda w, v: {"GroupsNames": [w.new_group("a-doomed"), *GROUPS[1:]]})

# ---- share groups ----


def share_heartbeat(w, topics):
    return {"GroupId": w.fresh("a-new"), "MemberId": w.fresh("member"), "SubscribedTopicNames": topics}


def share_request(w, acknowledges):
    """The administrator has opened the session. The record that it acknowledges is not held.

    Kafka fails the whole request for an unknown topic id, so share/access_test.py checks those."""
    # The error depends on whether records are in flight, and only fluxmq delivers those from before the first fetch.
    while records := w.sharer.poll(MaxWaitMs=0):
        assert w.sharer.acknowledge(records) == {0}
    member = {"GroupId": "a-sharers", "MemberId": "member"}
    w.admin("ShareFetch", 1, member)
    batches = [{"FirstOffset": 10**6, "LastOffset": 10**6, "AcknowledgeTypes": [1]}] if acknowledges else []
    return {**member, "ShareSessionEpoch": int(acknowledges), "Topics": [
        {"TopicId": w.topic_id(name), "Partitions": [{"PartitionIndex": 0, "AcknowledgementBatches": batches}]}
        for name in ("a-topic", "hidden")]}


def share_offsets(topics):
    return {"Groups": [{"GroupId": name, "Topics": topics} for name in ("a-queue", *GROUPS[2:])]}


row("ShareGroupHeartbeat", "Read Group, Describe Topic", lambda w, v: share_heartbeat(w, ["a-topic"]),
    ignored=["Assignment"])
for topic in ("hidden", "hidden-missing"):
    row("ShareGroupHeartbeat", "Read Group, Describe Topic",
        lambda w, v, name=topic: share_heartbeat(w, ["a-topic", name]), topic)
row("ShareGroupDescribe", "Describe Group, Describe Topic", lambda w, v: {
    "GroupIds": ["a-sharers", "a-share-spies", *GROUPS[1:]], "IncludeAuthorizedOperations": True})
row("ShareFetch", "Read Group, Read Topic", lambda w, v: {**share_request(w, False), "MaxRecords": 1}, ids_from=0)
row("ShareFetch", "Read Group, Read Topic", lambda w, v: {**share_request(w, True), "MaxRecords": 1}, "acknowledging",
    ids_from=0)
row("ShareAcknowledge", "Read Group, Read Topic", lambda w, v: share_request(w, True), ids_from=0)
row("DescribeShareGroupOffsets", "Describe Group, Describe Topic",
    lambda w, v: share_offsets(each_name("TopicName", Partitions=[0])))
row("DescribeShareGroupOffsets", "Describe Group, Describe Topic", lambda w, v: share_offsets(None), "all")
row("AlterShareGroupOffsets", "Read Group, Read Topic", lambda w, v: {
    "GroupId": "a-queue", "Topics": each_name("TopicName", Partitions=[{"PartitionIndex": 0}])})
row("DeleteShareGroupOffsets", "Delete Group, Read Topic", lambda w, v: {
    "GroupId": w.set_share_offsets(w.fresh("a-doomed")), "Topics": each_name("TopicName")})

# ---- streams groups ----


def streams_heartbeat(w, sources=(), **topics):
    """streams/access_test.py checks the right to create internal topics, because no error code shows it."""
    plan = streams.topology(streams.subtopology("0", ["a-topic", *sources], **topics))
    return {"GroupId": w.fresh("a-new"), "MemberId": w.fresh("member"), **streams.join_fields(plan, "process")}


row("StreamsGroupHeartbeat", "Read Group, Describe Topic", lambda w, v: streams_heartbeat(w))
for topic in ("hidden", "hidden-missing"):
    row("StreamsGroupHeartbeat", "Read Group, Describe Topic",
        lambda w, v, name=topic: streams_heartbeat(w, [name]), topic)
row("StreamsGroupHeartbeat", "Read Group, Describe Topic",
    lambda w, v: streams_heartbeat(w, changelogs=[streams.internal("hidden")]), "hidden changelog")
row("StreamsGroupHeartbeat", "Read Group, Describe Topic",
    lambda w, v: streams_heartbeat(w, repartition_sinks=["hidden"]), "hidden sink")
row("StreamsGroupHeartbeat", "Read Group, Describe Topic",
    lambda w, v: streams_heartbeat(w, repartition_sources=[streams.internal("hidden", 1)]), "hidden repartition")
row("StreamsGroupDescribe", "Describe Group, Describe Topic", lambda w, v: {
    "GroupIds": ["a-streams", "a-streams-spies", *GROUPS[1:]], "IncludeAuthorizedOperations": True})

# ---- transactions ----


def transaction(w):
    """A transactional id that has just been initialized."""
    name = w.fresh("a-new")
    producer = w.init_producer(name)
    return {"TransactionalId": name, "ProducerId": producer["ProducerId"], "ProducerEpoch": producer["ProducerEpoch"]}


def add_partitions(w, names):
    fields = {**transaction(w), "Topics": [{"Name": name, "Partitions": [0]} for name in names]}
    return {"Transactions": [fields], **{"V3AndBelow" + key: value for key, value in fields.items()}}


def txn_offset_commit(w):
    fields = {**transaction(w), "GroupId": "a-txn-group"}
    w.admin("AddOffsetsToTxn", 3, fields)
    return {**fields, "Topics": each_topic(w, "Name", Partitions=[OFFSET])}


row("InitProducerId", "Write TransactionalId", lambda w, v: {
    "TransactionalId": w.fresh("a-new"), "TransactionTimeoutMs": 60000}, "transactional")
row("AddPartitionsToTxn", "Write TransactionalId, Write Topic", lambda w, v: add_partitions(w, TOPICS), last=3)
row("AddPartitionsToTxn", "ClusterAction Cluster", lambda w, v: add_partitions(w, ["a-topic"]), "of a broker", first=4)
row("AddOffsetsToTxn", "Write TransactionalId, Read Group", lambda w, v: {**transaction(w), "GroupId": "a-txn-group"})
row("TxnOffsetCommit", "Write TransactionalId, Read Group, Read Topic", lambda w, v: txn_offset_commit(w), first=3,
    ids_from=6)
row("EndTxn", "Write TransactionalId", lambda w, v: {"TransactionalId": "a-missing", "ProducerId": 7777})
row("WriteTxnMarkers", "Alter Cluster, ClusterAction Cluster", lambda w, v: {"Markers": [
    {"ProducerId": 7777, "Topics": [{"Name": "a-missing", "PartitionIndexes": [0]}]}]})
row("DescribeTransactions", "Describe TransactionalId, Describe Topic", lambda w, v: {
    "TransactionalIds": ["a-txn", *TOPICS[1:]]})
row("ListTransactions", "Describe TransactionalId", lambda w, v: {})

# ---- the cluster ----

AN_ACL = Acl("nobody", "Read", "Topic", "a-acl")
QUOTA = {"Entity": [{"EntityType": "user", "EntityName": "nobody"}],
         "Ops": [{"Key": "producer_byte_rate", "Value": 1000}]}
VOTER = {"ClusterId": "not-this-cluster", "VoterId": UNKNOWN_NODE, "VoterDirectoryId": b"\1" * 16}
row("ApiVersions", "", lambda w, v: {"ClientSoftwareName": "matrix", "ClientSoftwareVersion": "1"},
    ignored=["SupportedFeatures", "FinalizedFeatures"])
row("DescribeCluster", "Describe Cluster, AlterConfigs Cluster", lambda w, v: {
    "IncludeClusterAuthorizedOperations": True})
row("DescribeAcls", "Describe Cluster", lambda w, v: AN_ACL._replace(name="a-missing").filter())
row("CreateAcls", "Alter Cluster", lambda w, v: {"Creations": [AN_ACL.creation()]})
row("DeleteAcls", "Alter Cluster", lambda w, v: {"Filters": [AN_ACL._replace(name="a-missing").filter()]})
row("AlterReplicaLogDirs", "Alter Cluster", lambda w, v: {
    "Dirs": [{"Path": "/missing", "Topics": [{"Name": "hidden", "Partitions": [0]}]}]})
row("DescribeLogDirs", "Describe Cluster", lambda w, v: {"Topics": [{"Topic": "hidden", "Partitions": [0]}]})
row("ElectLeaders", "Alter Cluster", lambda w, v: {
    "TopicPartitions": each_name("Topic", Partitions=[0]), "TimeoutMs": TIMEOUT_MS})
row("AlterPartitionReassignments", "Alter Cluster", lambda w, v: {
    "Topics": each_name("Name", Partitions=[{"PartitionIndex": 0, "Replicas": None}])})
row("ListPartitionReassignments", "Describe Cluster", lambda w, v: {"Topics": None})
row("DescribeClientQuotas", "DescribeConfigs Cluster", lambda w, v: {})
row("AlterClientQuotas", "AlterConfigs Cluster", lambda w, v: {"Entries": [QUOTA], "ValidateOnly": True})
row("DescribeUserScramCredentials", "Describe Cluster", lambda w, v: {"Users": []})
row("AlterUserScramCredentials", "Alter Cluster", lambda w, v: {"Deletions": [{"Name": "a-missing", "Mechanism": 1}]})
row("DescribeQuorum", "Describe Cluster", lambda w, v: {
    "Topics": [{"TopicName": "__cluster_metadata", "Partitions": [{"PartitionIndex": 0}]}]})
row("UpdateFeatures", "Alter Cluster", lambda w, v: {
    "FeatureUpdates": [{"Feature": "a-missing", "MaxVersionLevel": 1}]}, first=2)
row("UnregisterBroker", "Alter Cluster", lambda w, v: {"BrokerId": UNKNOWN_NODE})
row("AddRaftVoter", "Alter Cluster", lambda w, v: {**VOTER, "TimeoutMs": TIMEOUT_MS}, last=0)
row("RemoveRaftVoter", "Alter Cluster", lambda w, v: VOTER)
# Every user logs in with these two before it has any right. Afterwards they are out of place.
row("SaslHandshake", "", lambda w, v: {"Mechanism": "PLAIN"}, last=0)
row("SaslAuthenticate", "", lambda w, v: {})
