"""The requests of transactions, for kafka.Connection. They return error codes and never retry.

    error, producer = init(conn, "id")
    add_partitions(conn, producer, [("t", 0)])
    produce(conn, producer, ("t", 0), sequence=0, value=b"x")
    end(conn, producer, commit=True)
"""

from collections import namedtuple

from tests.support.harness.wire import kafka as wire
from tests.support.harness.wire import schema

FIND_COORDINATOR, ADD_PARTITIONS, ADD_OFFSETS, END_TXN, TXN_OFFSET_COMMIT = 10, 24, 25, 26, 28
UPDATE_FEATURES, DESCRIBE_TRANSACTIONS, LIST_TRANSACTIONS = 57, 65, 66
TRANSACTIONAL, CONTROL = 0x10, 0x20

Producer = namedtuple("Producer", "name id epoch")
Description = namedtuple("Description", "error state timeout_ms start_ms id epoch partitions")


def _fields(producer):
    return {"TransactionalId": producer.name, "ProducerId": producer.id, "ProducerEpoch": producer.epoch}


def find_coordinator(conn, name):
    """Returns (error, node)."""
    response = schema.call(conn, "FindCoordinator", 2, {"Key": name, "KeyType": 1})
    return response["ErrorCode"], response["NodeId"]


def init_body(name, timeout_ms=60000, had=None, version=5):
    ids = {"ProducerId": had.id, "ProducerEpoch": had.epoch} if had else {}
    return schema.encode("InitProducerId", version,
                         {"TransactionalId": name, "TransactionTimeoutMs": timeout_ms, **ids})


def read_init(r, name, version=5):
    response = schema.decode("InitProducerId", version, r)
    return response["ErrorCode"], Producer(name, response["ProducerId"], response["ProducerEpoch"])


def init(conn, name, timeout_ms=60000, had=None, version=5):
    """Returns (error, Producer). `had` is the Producer that asks for a new epoch (KIP-360)."""
    r = conn.call(wire.INIT_PRODUCER_ID, version, init_body(name, timeout_ms, had, version))
    return read_init(r, name, version)


def add_partitions(conn, producer, partitions, version=3, verify_only=False):
    """Returns {(topic, partition): error}."""
    topics = {}
    for topic, index in partitions:
        topics.setdefault(topic, []).append(index)
    transaction = {**_fields(producer), "Topics": [{"Name": t, "Partitions": p} for t, p in topics.items()]}
    if version >= 4:
        request = {"Transactions": [{**transaction, "VerifyOnly": verify_only}]}
        results = schema.call(conn, "AddPartitionsToTxn", version, request)["ResultsByTransaction"][0]["TopicResults"]
    else:
        request = {"V3AndBelow" + name: value for name, value in transaction.items()}
        results = schema.call(conn, "AddPartitionsToTxn", version, request)["ResultsByTopicV3AndBelow"]
    return {(t["Name"], p["PartitionIndex"]): p["PartitionErrorCode"] for t in results for p in t["ResultsByPartition"]}


def add_offsets(conn, producer, group, version=4):
    return schema.call(conn, "AddOffsetsToTxn", version, {**_fields(producer), "GroupId": group})["ErrorCode"]


def end(conn, producer, commit, version=4):
    """Returns (error, the Producer to continue with)."""
    response = schema.call(conn, "EndTxn", version, {**_fields(producer), "Committed": commit})
    if version >= 5 and not response["ErrorCode"]:
        producer = Producer(producer.name, response["ProducerId"], response["ProducerEpoch"])
    return response["ErrorCode"], producer


def commit_offsets(conn, producer, group, offsets, *, version=4, member=("", -1), metadata=""):
    """`offsets` is {(topic, partition): offset}, with topic ids from version 6 on. Returns their errors."""
    response = schema.call(conn, "TxnOffsetCommit", version, {
        **_fields(producer), "GroupId": group, "MemberId": member[0], "GenerationIdOrMemberEpoch": member[1],
        "Topics": [{"TopicId" if version >= 6 else "Name": topic,
                    "Partitions": [{"PartitionIndex": p, "CommittedOffset": offset, "CommittedMetadata": metadata}]}
                   for (topic, p), offset in offsets.items()]})
    return wire.by_partition(response["Topics"], "ErrorCode")


def produce(conn, producer, place, sequence, value, version=11):
    """Writes one record to `place`, a (topic, partition). Returns the error."""
    batch = wire.encode_batch([(None, value, ())], producer_id=producer.id, epoch=producer.epoch, sequence=sequence,
                              attributes=TRANSACTIONAL)
    return produce_batch(conn, producer, place, batch, version)


def produce_batch(conn, producer, place, batch, version=11):
    body = wire.produce_body([(place[0], [(place[1], batch)])], version=version, transactional_id=producer.name)
    return wire.read_produce(conn.call(wire.PRODUCE, version, body), version)[0].error


def read_committed(conn, place):
    """Returns the values that a read_committed consumer gets, and whether no transaction holds it back."""
    r = conn.call(wire.FETCH, 4, wire.fetch_body([(place[0], [(place[1], 0)])], version=4, isolation=1))
    r.i32(), r.count(), r.string(), r.count(), r.i32()
    error, high_watermark, last_stable = r.i16(), r.i64(), r.i64()
    if error:
        return [], False
    aborted, aborting, values = r.array(lambda: (r.i64(), r.i64())), set(), []
    for batch in wire.split_batches(r.blob() or b""):
        if (batch.producer_id, batch.base_offset) in aborted:
            aborting.add(batch.producer_id)
        if batch.attributes & CONTROL:
            aborting.discard(batch.producer_id)
        elif batch.producer_id not in aborting:
            values += [record[3] for record in wire.decode_records(batch)]
    return values, last_stable == high_watermark


def describe(conn, name):
    found = schema.call(conn, "DescribeTransactions", 0, {"TransactionalIds": [name]})["TransactionStates"][0]
    return Description(found["ErrorCode"], found["TransactionState"], found["TransactionTimeoutMs"],
                       found["TransactionStartTimeMs"], found["ProducerId"], found["ProducerEpoch"],
                       {(t["Topic"], index) for t in found["Topics"] for index in t["Partitions"]})


def list_transactions(conn, states=(), producer_ids=(), duration_ms=-1, pattern=None):
    """Returns (error, unknown states, {transactional id: state})."""
    response = schema.call(conn, "ListTransactions", 2, {
        "StateFilters": states, "ProducerIdFilters": producer_ids, "DurationFilter": duration_ms,
        "TransactionalIdPattern": pattern})
    listed = {t["TransactionalId"]: t["TransactionState"] for t in response["TransactionStates"]}
    return response["ErrorCode"], response["UnknownStateFilters"], listed


def set_feature(conn, name, level, downgrade=False):
    """Returns the error."""
    update = {"Feature": name, "MaxVersionLevel": level, "UpgradeType": 2 if downgrade else 1}
    return schema.call(conn, "UpdateFeatures", 2, {"timeoutMs": 30000, "FeatureUpdates": [update]})["ErrorCode"]
