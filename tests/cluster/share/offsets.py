"""The three APIs of a share group's start offsets, sent to its coordinator."""

from tests.support.harness.wait import patiently
from tests.support.harness.wire import groups, schema, share
from tests.support.harness.wire import kafka as wire


def call(cluster, group, api, request, version=0):
    """Returns the response, or its only group."""
    def attempt():
        node = cluster.ask(lambda conn: groups.find_coordinators(conn, [group])[group][1])
        if node not in cluster.running():
            return None
        with cluster.nodes[node].connect() as conn:
            response = schema.call(conn, api, version, request)
        response = response.get("Groups", [response])[0]
        return response["ErrorCode"] not in groups.COORDINATOR_ELSEWHERE and response
    return patiently(attempt, pause=0.05, what=f"the coordinator of {group}")


def describe(cluster, group, topics=None, tags=share.WITH_PROGRESS):
    """Returns {(topic, partition): (start offset, lag) or an error}, or the group's error."""
    named = topics and [{"TopicName": name, "Partitions": partitions} for name, partitions in topics.items()]
    request = {"Groups": [{"GroupId": group, "Topics": named}], **tags}
    found = call(cluster, group, "DescribeShareGroupOffsets", request, 1)
    return found["ErrorCode"] or {(t["TopicName"], p["PartitionIndex"]): p["ErrorCode"] or (p["StartOffset"], p["Lag"])
                                  for t in found["Topics"] for p in t["Partitions"]}


def await_offsets(cluster, group, expected):
    """For the time after a failover, in which a lookup may fail or see a low high watermark."""
    patiently(lambda: describe(cluster, group) == expected, pause=0.1, what=f"the offsets {expected} of {group}")


def reset(cluster, group, topic, offsets):
    """offsets is {partition: offset}. Returns the list of the partitions' errors, or the request's error."""
    response = call(cluster, group, "AlterShareGroupOffsets", {"GroupId": group, "Topics": [
        {"TopicName": topic, "Partitions": [{"PartitionIndex": p, "StartOffset": o} for p, o in offsets.items()]}]})
    return response["ErrorCode"] or [p["ErrorCode"] for p in response["Responses"][0]["Partitions"]]


def delete(cluster, group, *topics):
    """Returns the list of the topics' errors, or the request's error."""
    response = call(cluster, group, "DeleteShareGroupOffsets",
                    {"GroupId": group, "Topics": [{"TopicName": name} for name in topics]})
    return response["ErrorCode"] or [t["ErrorCode"] for t in response["Responses"]]


def produce(cluster, topic, count, partition=0, timestamp_ms=None):
    batch = wire.encode_batch([(None, b"job", ())] * count, timestamp_ms)
    cluster.ask(lambda conn: wire.produce(conn, topic, partition, batch))


def add_partitions(cluster, topic, count):
    request = {"Topics": [{"Name": topic, "Count": count, "Assignments": None}], "TimeoutMs": 30000}
    assert cluster.ask(lambda conn: schema.call(conn, "CreatePartitions", 3, request))["Results"][0]["ErrorCode"] == 0


def offsets_of(records):
    return sorted(record.offset for record in records)
