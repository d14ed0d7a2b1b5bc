"""Requests with the fields that the tests of tiered reads look at."""

from typing import Any

from tests.cluster.tier.tiered_cluster import TieredCluster
from tests.support.harness.wait import patiently
from tests.support.harness.wire import kafka as wire
from tests.support.harness.wire import schema

NONE, NOT_LEADER_OR_FOLLOWER, REQUEST_TIMED_OUT, OFFSET_NOT_AVAILABLE = 0, 6, 7, 78
MAX_TIMESTAMP, EARLIEST_PENDING_UPLOAD = -3, -6
DATA = r"\.data$"
# With this, a Fetch ends only when the bucket has responded, however slow the machine is.
PATIENT = {"remote.fetch.max.wait.ms": 20000}


def fetch_request(offsets: dict[tuple[str, int], int], partition: dict[str, Any] | None = None,
                  **fields: Any) -> dict[str, Any]:
    return {"MaxWaitMs": 0, "MinBytes": 1, "Topics": [
        {"Topic": topic, "Partitions": [
            {"Partition": index, "FetchOffset": offset, "PartitionMaxBytes": 1 << 20, **(partition or {})}]}
        for (topic, index), offset in offsets.items()], **fields}


def partitions_of(response: dict[str, Any]) -> dict[tuple[str, int], dict[str, Any]]:
    """Each partition also gets "Batches"."""
    assert response.get("ErrorCode", NONE) == NONE
    return {(t["Topic"], p["PartitionIndex"]): {**p, "Batches": wire.split_batches(p["Records"] or b"")}
            for t in response["Responses"] for p in t["Partitions"]}


def fetch(conn: wire.Connection, offset: int, partition: dict[str, Any] | None = None, version: int = 12,
          **fields: Any) -> dict[str, Any]:
    """One Fetch of t-0."""
    request = fetch_request({("t", 0): offset}, partition, **fields)
    return partitions_of(schema.call(conn, "Fetch", version, request))["t", 0]


def list_offset(conn: wire.Connection, timestamp: int, timeout_ms: int = 20000) -> tuple[int, int, int, int]:
    """Returns the error, timestamp, offset and leader epoch for t-0."""
    p = schema.call(conn, "ListOffsets", 11, {"ReplicaId": -1, "TimeoutMs": timeout_ms, "Topics": [
        {"Name": "t", "Partitions": [{"PartitionIndex": 0, "Timestamp": timestamp}]}]})["Topics"][0]["Partitions"][0]
    return p["ErrorCode"], p["Timestamp"], p["Offset"], p["LeaderEpoch"]


def epoch_end(conn: wire.Connection, epoch: int) -> tuple[int, int, int]:
    """Returns the error, leader epoch and end offset for t-0."""
    p = schema.call(conn, "OffsetForLeaderEpoch", 4, {"ReplicaId": -1, "Topics": [
        {"Topic": "t", "Partitions": [{"Partition": 0, "LeaderEpoch": epoch}]}]})["Topics"][0]["Partitions"][0]
    return p["ErrorCode"], p["LeaderEpoch"], p["EndOffset"]


def offload(c: TieredCluster, topic: str = "t", partition: int = 0) -> int:
    """Waits until each replica has only its active segment, and returns the leader's local start."""
    def segments() -> int:
        return sum(f"/{topic}-{partition}/" in path for i in c.running() for path in c.nodes[i].segments())

    replicas = set(c.partitions([topic])[topic, partition].replicas) & set(c.running())
    patiently(lambda: segments() == len(replicas), what=f"one segment for each replica of {topic}-{partition}")
    return c.offset(topic, -4, partition)
