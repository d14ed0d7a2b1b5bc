"""Runs scenarios of raw streams requests on one node, of fluxmq or Apache Kafka. Each gets its own topics and group."""

import contextlib
import itertools
from collections.abc import Mapping
from typing import Any

from tests.cluster.share import scenario as share_scenario
from tests.support.harness.broker import Broker
from tests.support.harness.wait import patiently
from tests.support.harness.wire import groups, schema, share, streams
from tests.support.harness.wire import kafka as wire
from tests.support.harness.wire.streams import Fields

OPTIONS = share_scenario.OPTIONS
# No session ends by itself. A refused internal topic is tried again soon, because the heartbeat interval is short.
PROPERTIES = {**streams.NO_DELAYS, "offsets.topic.num.partitions": 1, "transaction.state.log.num.partitions": 1,
              "group.initial.rebalance.delay.ms": 0, "group.streams.heartbeat.interval.ms": 200,
              "group.streams.session.timeout.ms": 3600000, "group.streams.max.session.timeout.ms": 3600000}
UNSUPPORTED_VERSION, INVALID_REQUEST, NOT_FOUND = 35, 42, 69
TOPIC_RESOURCE = 2
_numbers = itertools.count()


def stateful(source: str, **changelog: Any) -> Fields:
    """Returns a topology with one subtopology, whose changelog is SOURCE-changelog."""
    changelogs = [streams.internal(f"{source}-changelog", **changelog)]
    return streams.topology(streams.subtopology("0", [source], changelogs=changelogs))


def configs_of(conn: wire.Connection, resource: int, name: str) -> dict[str, str]:
    (result,) = schema.call(conn, "DescribeConfigs", 4, {"Resources": [
        {"ResourceType": resource, "ResourceName": name, "ConfigurationKeys": None}]})["Results"]
    return {config["Name"]: config["Value"] for config in result["Configs"]}


class Application(contextlib.ExitStack):
    """A source topic and a group id, which both are `name`. The group does not exist yet."""

    def __init__(self, broker: Broker, partitions: int = 4, group: Mapping[str, object] | None = None) -> None:
        super().__init__()
        self.broker, self.name = broker, f"app-{next(_numbers):03}"
        self.conn = self.enter_context(broker.connect())
        self.create(self.name, partitions)
        self.plan = streams.topology(streams.subtopology("0", [self.name]))
        self.tasks = streams.tasks("0", range(partitions))
        patiently(self._has_coordinator, what="a coordinator")
        if group:
            self.configure(group)

    def _has_coordinator(self) -> bool:
        found = groups.find_coordinators(self.conn, [self.name])[self.name][0] == 0
        return found and self.describe()["ErrorCode"] == NOT_FOUND

    def create(self, topic: str, partitions: int) -> None:
        wire.create_topics(self.conn, [wire.Topic(topic, partitions)])
        patiently(lambda: self.partitions(topic) == partitions, what=f"the topic {topic}")

    def add_partitions(self, topic: str, count: int) -> None:
        (result,) = schema.call(self.conn, "CreatePartitions", 3, {
            "Topics": [{"Name": topic, "Count": count, "Assignments": None}], "TimeoutMs": 30000})["Results"]
        assert result["ErrorCode"] == 0

    def partitions(self, topic: str) -> int:
        """Returns 0 if the topic does not exist."""
        return len(wire.metadata(self.conn, [topic]).topics[0].partitions)

    def configure(self, configs: Mapping[str, object]) -> None:
        share.set_group_configs(self.conn, self.name, configs)
        wanted = {(key, str(value)) for key, value in configs.items()}
        patiently(lambda: wanted <= configs_of(self.conn, share.GROUP_RESOURCE, self.name).items(), what="the configs")

    def member(self, plan: Fields | None = None, **options: Any) -> streams.Member:
        return self.enter_context(streams.Member(self.broker, self.name, plan or self.plan, **options))

    def settled(self, count: int = 1, plan: Fields | None = None) -> list[streams.Member]:
        members = [self.member(plan) for _ in range(count)]
        streams.settle(members)
        return members

    def join(self, plan: Fields | None = None, **fields: Any) -> Fields:
        return streams.join(self.conn, self.name, "joiner", plan or self.plan, **fields)

    def describe(self) -> Fields:
        return streams.describe(self.conn, self.name)

    def state(self) -> str:
        return self.describe()["GroupState"]

    def expect_problem(self, *words: str) -> None:
        """One of the problems of the group has all these words. Apache Kafka reports none."""
        if self.broker.binary:
            found = streams.problems(self.conn, self.name)
            assert any(text.endswith(".") and all(word in text for word in words) for text in found), found

    def expect_warning(self, *words: str) -> None:
        """A line of the node's log has the group's id and all these words."""
        def is_logged() -> bool:
            lines = self.broker.log_since_start().splitlines()
            return any(f"{self.name}: " in line and all(word in line for word in words) for line in lines)

        if self.broker.binary:
            patiently(is_logged, what="the warning")

    def expect_no_problem(self) -> None:
        assert streams.problems(self.conn, self.name) == []


class Scenarios(share_scenario.Scenarios):
    """add() decorates a function of an Application."""

    fixture, properties = Application, PROPERTIES
