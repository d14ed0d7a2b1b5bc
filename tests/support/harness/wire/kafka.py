"""A small Kafka client that does exactly what it is told.

The tests need a client that pipelines, repeats a batch byte for byte, keeps its own sequence
numbers and sends what no library would send. Headers, Produce, Fetch and record batches are encoded
by hand, so that a mistake in fluxmq is not repeated here. The other APIs use fluxmq's schema files
through schema.py; tests/wire compares those with Kafka's own classes.

    conn = Connection("127.0.0.1", 9092)
    versions = api_versions(conn)                       # {api key: (min, max)}
    create_topics(conn, [Topic("t", 3)])
    batch = encode_batch([(b"key", b"value", [])], timestamp_ms=1)
    print(produce(conn, "t", 0, batch).base_offset)

Layers: Writer/Reader (primitives.py), Connection (frames, headers,
correlation ids, pipelining), one function per API, record batches (magic 2).
"""

import gzip
import operator
import socket
import struct
import time
from collections import namedtuple

from tests.support.harness import compression as codecs
from tests.support.harness.wire import schema
from tests.support.harness.wire.primitives import Reader, WireError, Writer, uvarint, varint

PRODUCE, FETCH, LIST_OFFSETS, METADATA = 0, 1, 2, 3
API_VERSIONS, CREATE_TOPICS, DELETE_TOPICS, DELETE_RECORDS, INIT_PRODUCER_ID = 18, 19, 20, 21, 22
DESCRIBE_CONFIGS, DESCRIBE_LOG_DIRS, ELECT_LEADERS, INCREMENTAL_ALTER_CONFIGS = 32, 35, 43, 44
ALTER_PARTITION_REASSIGNMENTS, DESCRIBE_QUORUM, REMOVE_RAFT_VOTER = 45, 55, 81

COORDINATOR_LOAD_IN_PROGRESS = 14
TOPIC_RESOURCE = 2

# The first version of each API with compact types and tagged fields (KIP-482); None: never.
FIRST_FLEXIBLE = {
    0: 9, 1: 12, 2: 6, 3: 9, 8: 8, 9: 6, 10: 3, 11: 6, 12: 4, 13: 4, 14: 4, 15: 5, 16: 3, 17: None,
    18: 3, 19: 5, 20: 4, 21: 2, 22: 2, 23: 4, 24: 3, 25: 3, 26: 3, 27: 1, 28: 3, 29: 2, 30: 2,
    31: 2, 32: 4, 33: 2, 34: 2, 35: 2, 36: 2, 37: 2, 38: 2, 39: 2, 40: 2, 41: 2, 42: 2, 43: 2,
    44: 1, 45: 0, 46: 0, 47: None, 48: 1, 49: 1, 50: 0, 51: 0, 55: 0, 57: 0, 60: 0, 61: 0, 64: 0,
    65: 0, 66: 0, 68: 0, 69: 0, 74: 0, 75: 0, 76: 0, 77: 0, 78: 0, 79: 0, 80: 0, 81: 0, 83: 0,
    84: 0, 85: 0, 86: 0, 87: 0, 88: 0, 89: 0, 90: 0, 91: 0, 92: 0, 93: 0, 94: 0,
}

ERRORS = {
    -1: "UNKNOWN_SERVER_ERROR", 0: "NONE", 1: "OFFSET_OUT_OF_RANGE", 2: "CORRUPT_MESSAGE",
    3: "UNKNOWN_TOPIC_OR_PARTITION", 5: "LEADER_NOT_AVAILABLE", 6: "NOT_LEADER_OR_FOLLOWER",
    7: "REQUEST_TIMED_OUT", 10: "MESSAGE_TOO_LARGE", 12: "OFFSET_METADATA_TOO_LARGE",
    14: "COORDINATOR_LOAD_IN_PROGRESS", 15: "COORDINATOR_NOT_AVAILABLE", 16: "NOT_COORDINATOR",
    17: "INVALID_TOPIC_EXCEPTION",
    18: "RECORD_LIST_TOO_LARGE", 19: "NOT_ENOUGH_REPLICAS",
    20: "NOT_ENOUGH_REPLICAS_AFTER_APPEND", 22: "ILLEGAL_GENERATION",
    23: "INCONSISTENT_GROUP_PROTOCOL", 24: "INVALID_GROUP_ID", 25: "UNKNOWN_MEMBER_ID",
    26: "INVALID_SESSION_TIMEOUT", 27: "REBALANCE_IN_PROGRESS", 28: "INVALID_COMMIT_OFFSET_SIZE",
    35: "UNSUPPORTED_VERSION",
    36: "TOPIC_ALREADY_EXISTS", 40: "INVALID_CONFIG", 41: "NOT_CONTROLLER", 42: "INVALID_REQUEST",
    45: "OUT_OF_ORDER_SEQUENCE_NUMBER", 46: "DUPLICATE_SEQUENCE_NUMBER",
    47: "INVALID_PRODUCER_EPOCH", 56: "KAFKA_STORAGE_ERROR", 57: "LOG_DIR_NOT_FOUND",
    59: "UNKNOWN_PRODUCER_ID", 68: "NON_EMPTY_GROUP", 69: "GROUP_ID_NOT_FOUND", 74: "FENCED_LEADER_EPOCH", 75: "UNKNOWN_LEADER_EPOCH",
    76: "UNSUPPORTED_COMPRESSION_TYPE", 78: "OFFSET_NOT_AVAILABLE", 79: "MEMBER_ID_REQUIRED",
    81: "GROUP_MAX_SIZE_REACHED", 82: "FENCED_INSTANCE_ID", 87: "INVALID_RECORD",
    100: "UNKNOWN_TOPIC_ID", 110: "FENCED_MEMBER_EPOCH", 111: "UNRELEASED_INSTANCE_ID",
    112: "UNSUPPORTED_ASSIGNOR", 113: "STALE_MEMBER_EPOCH", 121: "INVALID_RECORD_STATE",
    122: "SHARE_SESSION_NOT_FOUND", 123: "INVALID_SHARE_SESSION_EPOCH", 133: "SHARE_SESSION_LIMIT_REACHED",
}


def error_name(code):
    return ERRORS.get(code, "error %d" % code)


class KafkaError(Exception):
    """The peer answered with an error code."""

    def __init__(self, code, what=""):
        super().__init__("%s%s%s" % (what, ": " if what else "", error_name(code)))
        self.code = code


# ---------------------------------------------------------------- connection


def is_flexible(api, version):
    first = FIRST_FLEXIBLE.get(api)
    return first is not None and version >= first


def encode_request(api, version, correlation_id, body, client_id="checked-client"):
    """Frame, request header v1 or v2, body."""
    client = client_id.encode()
    head = struct.pack(">hhih", api, version, correlation_id, len(client)) + client
    if is_flexible(api, version):
        head += b"\0"
    return struct.pack(">i", len(head) + len(body)) + head + body


class Connection:
    """One socket. call() waits for its answer; send() and receive() pipeline."""

    def __init__(self, host, port, client_id="checked-client", timeout=30.0, tls=None):
        self.client_id = client_id
        self.sock = socket.create_connection((host, port), timeout=timeout)
        self.sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        if self.sock.getsockname() == self.sock.getpeername():  # TCP's self-connect on loopback
            self.sock.close()
            raise ConnectionRefusedError("connected to itself")
        if tls:  # an ssl.SSLContext
            self.sock = tls.wrap_socket(self.sock, server_hostname=host)
        self.buffer = bytearray()
        self.correlation_id = 0
        self.pending = {}  # correlation id -> (api, version), in the order of sending

    def close(self):
        self.sock.close()

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.close()

    def encode(self, api, version, body):
        self.correlation_id += 1
        self.pending[self.correlation_id] = (api, version)
        return self.correlation_id, encode_request(api, version, self.correlation_id, body,
                                                   self.client_id)

    def send(self, api, version, body):
        correlation_id, frame = self.encode(api, version, body)
        self.sock.sendall(frame)
        return correlation_id

    def forget(self, correlation_id):
        """No answer will come (acks=0)."""
        del self.pending[correlation_id]

    def feed(self, data):
        """Bytes from the socket -> list of (correlation id, api, version, Reader)."""
        self.buffer += data
        out = []
        while True:
            answer = self._next_answer()
            if answer is None:
                return out
            out.append(answer)

    def _next_answer(self):
        if len(self.buffer) < 4:
            return None
        (size,) = struct.unpack_from(">i", self.buffer)
        if size < 4:
            raise WireError("answer of %d bytes" % size)
        if len(self.buffer) < 4 + size:
            return None
        frame = bytes(self.buffer[4:4 + size])
        del self.buffer[:4 + size]
        (correlation_id,) = struct.unpack_from(">i", frame)
        expected = next(iter(self.pending), None)
        if correlation_id != expected:
            raise WireError("answer to request %s, expected %s" % (correlation_id, expected))
        api, version = self.pending.pop(correlation_id)
        reader = Reader(frame, is_flexible(api, version), 4)
        if api != API_VERSIONS:  # its answer always has header version 0 (KIP-511)
            reader.tags()
        return correlation_id, api, version, reader

    def receive(self):
        """The next answer, in the order of the requests."""
        while True:
            answer = self._next_answer()
            if answer is not None:
                return answer
            data = self.sock.recv(1 << 20)
            if not data:
                raise WireError("connection closed by the peer")
            self.buffer += data

    def call(self, api, version, body):
        if self.pending:
            raise AssertionError("call() while answers are outstanding")
        self.send(api, version, body)
        return self.receive()[3]


# ---------------------------------------------------------------- one function per API


def _raise_error(code, what):
    if code:
        raise KafkaError(code, what)


def by_partition(topics, *fields):
    """Turns a response's topics into {(name or id, partition): a field's value, or a tuple of several}."""
    pick = operator.itemgetter(*fields)
    return {(t["Name"] if "Name" in t else t["TopicId"], p["PartitionIndex"]): pick(p)
            for t in topics for p in t["Partitions"]}


def api_versions(conn, version=3, software="checked-client"):
    """{api key: (min, max)}; see api_versions_full for the features."""
    return api_versions_full(conn, version, software)[0]


def api_versions_full(conn, version=3, software="checked-client"):
    request = {"ClientSoftwareName": software, "ClientSoftwareVersion": "1"}
    r = conn.call(API_VERSIONS, version, schema.encode("ApiVersions", version, request))
    _raise_error(Reader(r.data, pos=r.pos).i16(), "ApiVersions")  # A refusal may come in version 0 (KIP-511).
    response = schema.decode("ApiVersions", version, r)
    return ({k["ApiKey"]: (k["MinVersion"], k["MaxVersion"]) for k in response["ApiKeys"]},
            {f["Name"]: (f["MinVersion"], f["MaxVersion"]) for f in response.get("SupportedFeatures", ())},
            {f["Name"]: (f["MinVersionLevel"], f["MaxVersionLevel"]) for f in response.get("FinalizedFeatures", ())})


Broker = namedtuple("Broker", "node_id host port rack")
TopicInfo = namedtuple("TopicInfo", "error name topic_id partitions")
PartitionInfo = namedtuple("PartitionInfo", "error index leader leader_epoch replicas isr offline")
MetadataAnswer = namedtuple("MetadataAnswer", "brokers cluster_id controller topics")


def metadata(conn, names=None, version=12, auto_create=False):
    """names None: all topics."""
    request = {"Topics": None if names is None else [{"Name": name} for name in names],
               "AllowAutoTopicCreation": auto_create}
    return read_metadata(conn.call(METADATA, version, schema.encode("Metadata", version, request)), version)


def read_metadata(r, version):
    response = schema.decode("Metadata", version, r)
    brokers = [Broker(b["NodeId"], b["Host"], b["Port"], b["Rack"]) for b in response["Brokers"]]
    topics = []
    for t in response["Topics"]:
        partitions = [PartitionInfo(p["ErrorCode"], p["PartitionIndex"], p["LeaderId"], p.get("LeaderEpoch", -1),
                                    p["ReplicaNodes"], p["IsrNodes"], p.get("OfflineReplicas", []))
                      for p in t["Partitions"]]
        topics.append(TopicInfo(t["ErrorCode"], t["Name"], t.get("TopicId", bytes(16)), partitions))
    return MetadataAnswer(brokers, response["ClusterId"], response["ControllerId"], topics)


def _quorum_partition(conn, version):
    response = schema.call(conn, "DescribeQuorum", version, {
        "Topics": [{"TopicName": "__cluster_metadata", "Partitions": [{"PartitionIndex": 0}]}]})
    _raise_error(response["ErrorCode"], response.get("ErrorMessage", "DescribeQuorum"))
    partition = response["Topics"][0]["Partitions"][0]
    _raise_error(partition["ErrorCode"], partition.get("ErrorMessage", "DescribeQuorum"))
    return partition


def raft_leader(conn):
    """The node that leads the metadata quorum, -1 for none."""
    return _quorum_partition(conn, 0)["LeaderId"]


class Topic(namedtuple("Topic", "name partitions configs replication_factor replicas")):
    """replicas: who holds each partition, the preferred leader first; it makes the two numbers void."""

    def __new__(cls, name, partitions=1, configs=None, replication_factor=1, replicas=()):
        return super().__new__(cls, name, -1 if replicas else partitions, configs or {},
                               -1 if replicas else replication_factor, replicas)


def create_topics(conn, topics, timeout_ms=30000, version=7, check=True):
    """-> {name: (error, message, topic id)}; with check an error raises."""
    response = schema.call(conn, "CreateTopics", version, {"timeoutMs": timeout_ms, "Topics": [
        {"Name": t.name, "NumPartitions": t.partitions, "ReplicationFactor": t.replication_factor,
         "Assignments": [{"PartitionIndex": index, "BrokerIds": nodes} for index, nodes in enumerate(t.replicas)],
         "Configs": [{"Name": name, "Value": str(value)} for name, value in t.configs.items()]} for t in topics]})
    if check:
        for t in response["Topics"]:
            _raise_error(t["ErrorCode"], "CreateTopics %s: %s" % (t["Name"], t["ErrorMessage"]))
    return {t["Name"]: (t["ErrorCode"], t["ErrorMessage"], t.get("TopicId", bytes(16))) for t in response["Topics"]}


def alter_reassignments(conn, moves, timeout_ms=30000, version=0):
    """moves: {(topic, partition): the replicas it is to have, None to cancel}. An error raises."""
    response = schema.call(conn, "AlterPartitionReassignments", version, {"TimeoutMs": timeout_ms, "Topics": [
        {"Name": topic, "Partitions": [{"PartitionIndex": partition, "Replicas": replicas}]}
        for (topic, partition), replicas in moves.items()]})
    for result in [response, *(p for t in response["Responses"] for p in t["Partitions"])]:
        _raise_error(result["ErrorCode"], "AlterPartitionReassignments: %s" % result["ErrorMessage"])


def elect_preferred_leaders(conn, timeout_ms=30000, version=2):
    """Of all partitions. -> how many it was necessary for"""
    response = schema.call(conn, "ElectLeaders", version, {"TopicPartitions": None, "TimeoutMs": timeout_ms})
    elected = [p for t in response["ReplicaElectionResults"] for p in t["PartitionResult"]]
    for result in [response, *elected]:
        _raise_error(result["ErrorCode"], "ElectLeaders")
    return len(elected)


def delete_topics(conn, names, timeout_ms=30000, version=5):
    """-> {name: error}"""
    response = schema.call(conn, "DeleteTopics", version, {
        "TopicNames": names, "Topics": [{"Name": name} for name in names], "TimeoutMs": timeout_ms})
    return {t["Name"]: t["ErrorCode"] for t in response["Responses"]}


def init_producer_id(conn, version=4, transactional_id=None, patience_s=10):
    """-> (producer id, epoch); asks again while the block of ids is being fetched."""
    deadline = time.monotonic() + patience_s
    while True:
        response = schema.call(conn, "InitProducerId", version,
                               {"TransactionalId": transactional_id, "TransactionTimeoutMs": 60000})
        error = response["ErrorCode"]
        if not error:
            return response["ProducerId"], response["ProducerEpoch"]
        if error != COORDINATOR_LOAD_IN_PROGRESS or time.monotonic() > deadline:
            raise KafkaError(error, "InitProducerId")
        time.sleep(0.05)


ProduceAnswer = namedtuple("ProduceAnswer", "topic index error base_offset log_start_offset message")


def produce_body(topics, acks=-1, timeout_ms=30000, version=9, transactional_id=None):
    """topics: [(name, or 16 byte topic id from version 13 on, [(partition, batch)])]"""
    w = Writer(is_flexible(PRODUCE, version))
    w.string(transactional_id).i16(acks).i32(timeout_ms).count(len(topics))
    for topic, partitions in topics:
        if version >= 13:
            w.raw(topic)
        else:
            w.string(topic)
        w.count(len(partitions))
        for index, records in partitions:
            w.i32(index).blob(records).tags()
        w.tags()
    return w.tags().bytes()


def read_produce(r, version):
    """-> [ProduceAnswer]"""
    out = []
    for _ in range(r.count()):
        topic = bytes(r.raw(16)) if version >= 13 else r.string()
        for _ in range(r.count()):
            index, error, base = r.i32(), r.i16(), r.i64()
            r.i64()
            start = r.i64() if version >= 5 else -1
            message = None
            if version >= 8:
                for _ in range(max(r.count(), 0)):
                    r.i32(), r.string(), r.tags()
                message = r.string()
            r.tags()
            out.append(ProduceAnswer(topic, index, error, base, start, message))
        r.tags()
    r.i32()
    r.tags()
    r.end()
    return out


def produce(conn, topic, partition, batch, acks=-1, version=9, check=True):
    r = conn.call(PRODUCE, version, produce_body([(topic, [(partition, batch)])], acks, 30000,
                                                 version))
    (answer,) = read_produce(r, version)
    if check and answer.error:
        raise KafkaError(answer.error, "Produce %s-%d" % (topic, partition))
    return answer


FetchPartition = namedtuple("FetchPartition",
                            "topic index error high_watermark log_start_offset records")


def fetch_body(topics, max_wait_ms=0, min_bytes=0, max_bytes=64 << 20, partition_bytes=8 << 20,
               version=12, session_id=0, session_epoch=-1, isolation=0, replica=(-1, -1)):
    """topics: [(name, or topic id from version 13 on, [(partition, offset)])]
    replica: the broker that it claims to come from, and its epoch (from version 15 on)"""
    w = Writer(is_flexible(FETCH, version))
    if version <= 14:
        w.i32(replica[0])
    w.i32(max_wait_ms).i32(min_bytes).i32(max_bytes).i8(isolation)
    if version >= 7:
        w.i32(session_id).i32(session_epoch)
    w.count(len(topics))
    for topic, partitions in topics:
        if version >= 13:
            w.raw(topic)
        else:
            w.string(topic)
        w.count(len(partitions))
        for index, offset in partitions:
            w.i32(index)
            if version >= 9:
                w.i32(-1)
            w.i64(offset)
            if version >= 12:
                w.i32(-1)
            if version >= 5:
                w.i64(-1)
            w.i32(partition_bytes).tags()
        w.tags()
    if version >= 7:
        w.count(0)
    if version >= 11:
        w.string("")
    if version >= 15 and replica[0] >= 0:
        state = Writer(True).i32(replica[0]).i64(replica[1]).tags().bytes()
        return w.raw(b"\1\1" + uvarint(len(state)) + state).bytes()
    return w.tags().bytes()


def read_fetch(r, version):
    """-> (error, session id, [FetchPartition])"""
    r.i32()
    error, session_id = (r.i16(), r.i32()) if version >= 7 else (0, 0)
    out = []
    for _ in range(r.count()):
        topic = bytes(r.raw(16)) if version >= 13 else r.string()
        for _ in range(r.count()):
            index, perror, high_watermark = r.i32(), r.i16(), r.i64()
            r.i64()
            start = r.i64() if version >= 5 else -1
            for _ in range(max(r.count(), 0)):
                r.i64(), r.i64(), r.tags()
            if version >= 11:
                r.i32()
            records = r.blob() or b""
            r.tags()
            out.append(FetchPartition(topic, index, perror, high_watermark, start, records))
        r.tags()
    r.tags()
    r.end()
    return error, session_id, out


def fetch(conn, topics, version=12, **options):
    """-> [FetchPartition]"""
    error, _, out = read_fetch(conn.call(FETCH, version,
                                         fetch_body(topics, version=version, **options)), version)
    if error:
        raise KafkaError(error, "Fetch")
    return out


LATEST, EARLIEST = -1, -2


def list_offsets(conn, topics, version=7, read_committed=False, replica_id=-1):
    """topics: [(name, [(partition, timestamp)])] -> {(name, partition): (error, timestamp, offset)}"""
    response = schema.call(conn, "ListOffsets", version, {
        "ReplicaId": replica_id, "IsolationLevel": int(read_committed), "TimeoutMs": 30000,
        "Topics": [{"Name": name, "Partitions": [{"PartitionIndex": p, "Timestamp": at} for p, at in partitions]}
                   for name, partitions in topics]})
    return by_partition(response["Topics"], "ErrorCode", "Timestamp", "Offset")


def delete_records_body(topics, timeout_ms=30000):
    """topics: [(name, [(partition, offset)])]"""
    return schema.encode("DeleteRecords", 2, {"TimeoutMs": timeout_ms, "Topics": [
        {"Name": name, "Partitions": [{"PartitionIndex": p, "Offset": offset} for p, offset in partitions]}
        for name, partitions in topics]})


def read_delete_records(r):
    """-> {(name, partition): (error, low watermark)}"""
    return by_partition(schema.decode("DeleteRecords", 2, r)["Topics"], "ErrorCode", "LowWatermark")


def delete_records(conn, topics, version=2):
    return read_delete_records(conn.call(DELETE_RECORDS, version, delete_records_body(topics)))


Quorum = namedtuple("Quorum", "leader term high_watermark voters observers")


def describe_quorum(conn, version=2):
    """Voters and observers: {node id: (directory id, log end offset)}"""
    def nodes(replicas):
        return {r["ReplicaId"]: (r["ReplicaDirectoryId"], r["LogEndOffset"]) for r in replicas}

    p = _quorum_partition(conn, version)
    return Quorum(p["LeaderId"], p["LeaderEpoch"], p["HighWatermark"], nodes(p["CurrentVoters"]), nodes(p["Observers"]))


def remove_raft_voter(conn, node, directory, version=0):
    response = schema.call(conn, "RemoveRaftVoter", version,
                           {"ClusterId": None, "VoterId": node, "VoterDirectoryId": directory})
    _raise_error(response["ErrorCode"], "RemoveRaftVoter: %s" % response["ErrorMessage"])


def set_topic_configs(conn, topic, configs):
    result = schema.call(conn, "IncrementalAlterConfigs", 1, {"Resources": [
        {"ResourceType": TOPIC_RESOURCE, "ResourceName": topic,
         "Configs": [{"Name": name, "Value": str(value)} for name, value in configs.items()]}]})["Responses"][0]
    _raise_error(result["ErrorCode"], "IncrementalAlterConfigs %s: %s" % (topic, result["ErrorMessage"]))


def describe_log_dirs(conn, version=4):
    """-> [(error, path, {(topic, partition): (size, offset lag)})]"""
    return [(d["ErrorCode"], d["LogDir"], by_partition(d["Topics"], "PartitionSize", "OffsetLag"))
            for d in schema.call(conn, "DescribeLogDirs", version, {"Topics": None})["Results"]]


# ---------------------------------------------------------------- record batches

NONE, GZIP, SNAPPY, LZ4, ZSTD = range(5)
BATCH_HEADER = 61


def _crc_table():
    table = []
    for n in range(256):
        for _ in range(8):
            n = n >> 1 ^ 0x82F63B78 if n & 1 else n >> 1
        table.append(n)
    return tuple(table)


_CRC = _crc_table()


def crc32c(data, crc=0):
    """CRC-32C (Castagnoli), one table step a byte: about 10 MB/s."""
    table = _CRC
    crc ^= 0xFFFFFFFF
    for b in data:
        crc = table[(crc ^ b) & 0xFF] ^ crc >> 8
    return crc ^ 0xFFFFFFFF


class Filler:
    """Constant bytes at the end of a batch, whose part of the CRC is worked out once.

    The register after the filler is linear in the register before it, so four table look-ups
    stand for any length; without this a test in Python could not write megabytes a second.
    """

    def __init__(self, data):
        self.data = data
        zero = self._run(0)
        basis = [self._run(1 << bit) ^ zero for bit in range(32)]
        self.zero = zero
        self.tables = []
        for byte in range(4):
            table = [0] * 256
            for value in range(256):
                for bit in range(8):
                    if value >> bit & 1:
                        table[value] ^= basis[byte * 8 + bit]
            self.tables.append(table)

    def _run(self, register):
        table = _CRC
        for b in self.data:
            register = table[(register ^ b) & 0xFF] ^ register >> 8
        return register

    def extend(self, crc):
        """The CRC of (what `crc` covers) + the filler."""
        r, t = crc ^ 0xFFFFFFFF, self.tables
        r = self.zero ^ t[0][r & 255] ^ t[1][r >> 8 & 255] ^ t[2][r >> 16 & 255] ^ t[3][r >> 24]
        return r ^ 0xFFFFFFFF


def encode_record(offset_delta, timestamp_delta, key, value, headers=()):
    body = bytearray(b"\0")
    body += varint(timestamp_delta) + varint(offset_delta)
    body += varint(-1) if key is None else varint(len(key)) + key
    body += varint(-1) if value is None else varint(len(value)) + value
    body += varint(len(headers))
    for name, data in headers:
        body += varint(len(name)) + name
        body += varint(-1) if data is None else varint(len(data)) + data
    return varint(len(body)) + bytes(body)


COMPRESSORS = {NONE: lambda b: b, GZIP: lambda b: gzip.compress(b, 1, mtime=0),
               SNAPPY: codecs.snappy_compress, LZ4: codecs.lz4_compress, ZSTD: codecs.zstd_compress}
DECOMPRESSORS = {NONE: lambda b: b, GZIP: gzip.decompress, SNAPPY: codecs.snappy_decompress,
                 LZ4: codecs.lz4_decompress, ZSTD: codecs.zstd_decompress}


def encode_batch(records, timestamp_ms=None, producer_id=-1, epoch=-1, sequence=-1,
                 compression=NONE, base_offset=0, leader_epoch=-1, count=None, magic=2,
                 attributes=0, crc=None, last_offset_delta=None, payload=None):
    """records: [(key, value, headers)]. The last arguments exist to tell lies."""
    if timestamp_ms is None:
        timestamp_ms = int(time.time() * 1000)
    if payload is None:
        payload = b"".join(encode_record(i, 0, k, v, h) for i, (k, v, h) in enumerate(records))
        payload = COMPRESSORS[compression](payload)
    n = len(records) if count is None else count
    last = len(records) - 1 if last_offset_delta is None else last_offset_delta
    tail = struct.pack(">hiqqqhii", attributes | compression, last, timestamp_ms, timestamp_ms,
                       producer_id, epoch, sequence, n) + payload
    if crc is None:
        crc = crc32c(tail)
    return struct.pack(">qiibI", base_offset, 9 + len(tail), leader_epoch, magic, crc) + tail


def encode_filled_batch(first_record, filler, count, timestamp_ms, producer_id, epoch, sequence):
    """An uncompressed batch of `count` records: `first_record` as encode_record() gives it, and
    the others, already encoded, in `filler`."""
    tail = struct.pack(">hiqqqhii", 0, count - 1, timestamp_ms, timestamp_ms, producer_id, epoch,
                       sequence, count) + first_record
    crc = filler.extend(crc32c(tail))
    return (struct.pack(">qiibI", 0, 9 + len(tail) + len(filler.data), -1, 2, crc) + tail +
            filler.data)


Batch = namedtuple("Batch", "base_offset last_offset count compression attributes first_timestamp "
                            "max_timestamp producer_id epoch sequence magic leader_epoch crc data")


def split_batches(records):
    """The batches of a Fetch answer; one that was cut off at its end is left out."""
    out, pos = [], 0
    while len(records) - pos >= BATCH_HEADER:
        base, size, leader_epoch, magic, crc = struct.unpack_from(">qiibI", records, pos)
        if size < BATCH_HEADER - 12:
            raise WireError("batch of %d bytes at %d" % (size, pos))
        if len(records) - pos < 12 + size:
            break
        attributes, last, first_ts, max_ts, pid, epoch, seq, n = struct.unpack_from(
            ">hiqqqhii", records, pos + 21)
        out.append(Batch(base, base + last, n, attributes & 7, attributes, first_ts, max_ts, pid,
                         epoch, seq, magic, leader_epoch, crc, records[pos:pos + 12 + size]))
        pos += 12 + size
    return out


def decode_records(batch):
    """-> [(offset, timestamp, key, value, headers)]"""
    if batch.compression not in DECOMPRESSORS:
        raise WireError("compression %d is not for this reader" % batch.compression)
    r, out = Reader(DECOMPRESSORS[batch.compression](batch.data[BATCH_HEADER:])), []

    def signed():
        v = r.uvarint()
        return v >> 1 ^ -(v & 1)

    def data():
        n = signed()
        return None if n < 0 else bytes(r.raw(n))

    for _ in range(batch.count):
        end = signed() + r.pos
        r.i8()
        ts, delta, key, value = signed(), signed(), data(), data()
        headers = [(data(), data()) for _ in range(signed())]
        if r.pos != end:
            raise WireError("record length is wrong at offset %d" % (batch.base_offset + delta))
        out.append((batch.base_offset + delta, batch.first_timestamp + ts, key, value, headers))
    r.end()
    return out
