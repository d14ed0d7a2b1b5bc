"""Administrative changes under load. At the end, every node must show each change that was acknowledged."""

import time
from dataclasses import dataclass
from typing import Any

from jepsen.clients import settings
from jepsen.workloads.load import KEYS, PREFIX, Actor
from tests.support.harness.wire import kafka as wire
from tests.support.harness.wire import schema as schema_wire

SETTING, SETTING_BEFORE, SETTING_AFTER = "retention.ms", "86400001", "86400002"
KEEP, KEPT_MAX = 0.25, 20
TOPIC_RESOURCE = 2
ACKNOWLEDGED_MIN = 5


@dataclass
class Expected:
    """What the acknowledged changes of a topic require. None means that the outcome of a change is unknown."""

    exists: bool | None = None
    partitions: int | None = 1
    setting: str | None = SETTING_BEFORE


def describe(connection: Any) -> dict[str, tuple[int, str | None]]:
    """Returns (partitions, the value of SETTING) by topic, as one node knows them."""
    counts = {t.name: len(t.partitions) for t in wire.metadata(connection).topics if t.name.startswith(PREFIX)}
    results = schema_wire.call(connection, "DescribeConfigs", 4, {"Resources": [
        {"ResourceType": TOPIC_RESOURCE, "ResourceName": name, "ConfigurationKeys": [SETTING]} for name in counts]})
    values = {r["ResourceName"]: config["Value"] for r in results["Results"] for config in r["Configs"]}
    return {name: (count, values.get(name)) for name, count in counts.items()}


def differences(expected: dict[str, Expected], found: dict[str, tuple[int, str | None]]) -> list[str]:
    lost = []
    for name, topic in expected.items():
        if topic.exists is not None and topic.exists != (name in found):
            lost.append(f"{name} was created and is missing" if topic.exists else f"{name} was deleted and exists")
        elif topic.exists:
            lost += [f"{name} has {what} {has} instead of {wanted}" for what, wanted, has in zip(
                ("the partition count", SETTING), (topic.partitions, topic.setting), found[name], strict=True)
                if wanted not in (None, has)]
    return lost


class TopicChurn(Actor):
    """Creates a topic, adds a partition, changes a setting, and mostly deletes it again. A request that has failed
    may take effect at any later time, so no name is used twice and no change is made twice."""

    def __init__(self) -> None:
        super().__init__()
        self.expected: dict[str, Expected] = {}
        self.acknowledged_count = 0

    def open(self) -> None:
        self.call("open_admin", settings.common(self.context, self.library))

    def change(self, name: str, field: str, value: Any, command: str, *arguments: Any) -> None:
        setattr(self.expected[name], field, None)
        self.call(command, name, *arguments)
        setattr(self.expected[name], field, value)
        self.acknowledged_count += 1
        time.sleep(self.interval_s)

    def step(self) -> None:
        name = f"{PREFIX}churn-{len(self.expected)}"
        self.expected[name] = Expected()
        self.change(name, "exists", True, "create_topic", self.load.replica_count, {SETTING: SETTING_BEFORE})
        self.change(name, "partitions", 2, "grow_topic", 2)
        self.change(name, "setting", SETTING_AFTER, "configure_topic", SETTING, SETTING_AFTER)
        if self.rng.random() > KEEP or sum(bool(topic.exists) for topic in self.expected.values()) > KEPT_MAX:
            self.change(name, "exists", False, "delete_topic")

    def check_node(self, node: int) -> None:
        lost: list[str] = []

        def has_caught_up() -> bool | None:
            found = self.load.ask(node, describe)
            if found is not None:
                lost[:] = differences(self.expected, found)
            return True if found is not None and not lost else None
        if not self.load.await_result(has_caught_up) and not lost:
            self.recorder.observe("incomplete", value=f"Node {node} did not describe its topics.")
        for text in lost:
            self.recorder.observe("admin-change-lost", value=f"On node {node}, {text}.")

    def final_check(self) -> None:
        if self.acknowledged_count < ACKNOWLEDGED_MIN:
            self.recorder.observe("incomplete", value=f"Fewer than {ACKNOWLEDGED_MIN} changes of topics succeeded.")
        for node in self.context.cluster.running():
            self.check_node(node)


class Mover(Actor):
    """Reassigns the partitions that are under load, and elects their preferred leaders. librdkafka cannot reassign
    partitions, so it sends the requests itself."""

    interval_s = 1.0
    moved_count = 0

    def connect(self) -> None:
        pass

    def move(self, connection: Any) -> None:
        nodes = sorted(broker.node_id for broker in wire.metadata(connection, []).brokers)
        if len(nodes) >= self.load.replica_count:
            wire.alter_reassignments(
                connection, {self.rng.choice(KEYS): self.rng.sample(nodes, self.load.replica_count)}, 3000)
            self.moved_count += 1
        wire.elect_preferred_leaders(connection, 3000)

    def step(self) -> None:
        self.load.ask(self.rng.choice(list(self.context.cluster.nodes)), self.move)

    def final_check(self) -> None:
        if not self.moved_count:
            self.recorder.observe("incomplete", value="No reassignment was accepted.")
