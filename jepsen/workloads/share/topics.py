"""The topics that the share groups read, and the requests for a group's offsets in them."""

from collections.abc import Mapping
from typing import Any

from jepsen.checker.queues import DELIVERY_LIMIT
from jepsen.clients.settings import HEARTBEAT_INTERVAL_MS, SESSION_TIMEOUT_MS
from jepsen.workloads import keyed
from jepsen.workloads.load import PREFIX
from tests.support.harness.wire import kafka as wire
from tests.support.harness.wire import schema, share

Place = tuple[str, int]

PLAIN, TRANSACTIONAL, COMPACTED = QUEUES = [f"{PREFIX}queue-{kind}" for kind in ("plain", "txn", "compacted")]
STATE = "__share_group_state"
PARTITIONS = 2
STATE_PARTITIONS = 3
PLACES = [(topic, partition) for topic in QUEUES for partition in range(PARTITIONS)]
LOCK_MS = 2000

NODE_SETTINGS = keyed.NODE_SETTINGS | {name: str(value) for name, value in {
    "share.coordinator.state.topic.num.partitions": STATE_PARTITIONS,
    "group.share.max.delivery.count.limit": DELIVERY_LIMIT, "group.share.retry.backoff.ms": 0,
    "group.share.record.lock.duration.ms": LOCK_MS, "group.share.min.record.lock.duration.ms": LOCK_MS,
    "group.share.session.timeout.ms": SESSION_TIMEOUT_MS, "group.share.min.session.timeout.ms": SESSION_TIMEOUT_MS,
    "group.share.heartbeat.interval.ms": HEARTBEAT_INTERVAL_MS,
    "group.share.min.heartbeat.interval.ms": HEARTBEAT_INTERVAL_MS}.items()}


def name_of(place: Place) -> str:
    return f"{place[0]}-{place[1]}"


def raise_errors(response: dict[str, Any], what: str) -> None:
    topics = response.get("Responses", [])
    for part in [response, *topics, *(p for topic in topics for p in topic.get("Partitions", ()))]:
        if part.get("ErrorCode"):
            raise wire.KafkaError(part["ErrorCode"], what)


def describe_offsets(connection: Any, group: str) -> dict[Place, tuple[int, int]]:
    """Returns the start offset and the lag of each partition without an error."""
    (found,) = schema.call(connection, "DescribeShareGroupOffsets", 1,
                           {"Groups": [{"GroupId": group, "Topics": None}], **share.WITH_PROGRESS})["Groups"]
    raise_errors(found, f"the offsets of {group}")
    return {(topic["TopicName"], p["PartitionIndex"]): (p["StartOffset"], p["Lag"])
            for topic in found["Topics"] for p in topic["Partitions"] if not p["ErrorCode"]}


def reset_offsets(connection: Any, group: str, offsets: Mapping[Place, int]) -> None:
    raise_errors(schema.call(connection, "AlterShareGroupOffsets", 0, {"GroupId": group, "Topics": [
        {"TopicName": topic, "Partitions": [{"PartitionIndex": p, "StartOffset": offset}
                                            for (t, p), offset in offsets.items() if t == topic]}
        for topic in sorted({topic for topic, _ in offsets})]}), f"the reset of {group}")


def delete_offsets(connection: Any, group: str, topic: str) -> None:
    raise_errors(schema.call(connection, "DeleteShareGroupOffsets", 0,
                             {"GroupId": group, "Topics": [{"TopicName": topic}]}), f"the deletion in {group}")
