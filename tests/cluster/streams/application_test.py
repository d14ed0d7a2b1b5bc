"""Kafka Streams works with group.protocol=streams, changes its protocol, and reports the errors that it does on Kafka.

    ./dev test streams/application --long
    ./dev test streams/application --long --kafka-broker JARS     # the control
"""

import re
from argparse import Namespace
from pathlib import Path

import pytest

from tests.cluster.streams.application import (GROUP, INTERNAL_TOPICS, PARTITIONS, PATIENCE_S, Application,
                                               application)
from tests.runner.options import KAFKA_BROKER
from tests.support.harness.wait import patiently
from tests.support.harness.wire import schema

OPTIONS = {"kafka_broker": KAFKA_BROKER}
pytestmark = pytest.mark.kafka
# A classic instance does not leave its group when it closes, so its session must expire.
CLASSIC = {"group.protocol": "classic", "session.timeout.ms": 6000, "heartbeat.interval.ms": 1000}
# The messages in this file are those that the application gets from Apache Kafka 4.3.1.
WRONG_COUNTS = {
    "payments": "Following topics do not have the same number of partitions: [{orders=4, payments=3}]",
    "shop-sums-changelog": "Existing topic shop-sums-changelog has different number of partitions: expected 4, found 3"}
CHANGED_TOPOLOGY = ("InvalidRequestException", "Topology updates are not supported yet.")


def listed(app: Application) -> list[tuple[str, str]]:
    """Returns the type and the state of each group."""
    response = app.cluster.ask(lambda conn: schema.call(conn, "ListGroups", 5, {}))
    return [(group["GroupType"].lower(), group["GroupState"]) for group in response["Groups"]]


def input_offsets(app: Application) -> dict[tuple[str, int], int]:
    return {key: offset for key, offset in app.offsets().items() if key[0] in ("orders", "payments")}


def failure_of(app: Application, name: str) -> tuple[str, str]:
    """Waits until the instance has ended in the state ERROR. Returns the type and the message of the first cause."""
    patiently(lambda: app.ask(name, "status")["state"] == "ERROR", PATIENCE_S, 0.3, f"the failure of {name}")
    error = app.ask(name, "status")["errors"][0]
    del app.instances[name]
    return error["type"], error["message"]


def failures_at_start(app: Application, options: Namespace) -> list[tuple[str, str]]:
    """Starts an instance without application.server, and one with it.

    If the topics are wrong, Apache Kafka 4.3.1 gives the second one UNKNOWN_SERVER_ERROR, so the control omits it.
    """
    instances = {"plain": {"application.server": ""}, **({} if options.kafka_broker else {"queryable": {}})}
    for name, properties in instances.items():
        app.start(name, properties)
    return [failure_of(app, name) for name in instances]


def test_exact_totals(options: Namespace, tmp_path: Path) -> None:
    with application(options, tmp_path) as app:
        app.create_topics()
        app.write(range(100))
        app.start("a", {"dsl.store.suppliers.class":
                        "org.apache.kafka.streams.state.BuiltInDslStoreSuppliers$InMemoryDslStoreSuppliers"})
        assert app.wait_settled()["topics"] == ["orders", "payments", *INTERNAL_TOPICS]
        app.assert_exact(100)
        app.stop("a")
        patiently(lambda: listed(app) == [("streams", "Empty")], PATIENCE_S, what="an empty streams group")


@pytest.mark.slow
def test_change_of_protocol_keeps_offsets_and_state(options: Namespace, tmp_path: Path) -> None:
    """Each run pays the orders that the previous run has stored. The last two start without a state directory."""
    with application(options, tmp_path) as app:
        app.create_topics()
        app.write(range(100), range(0))
        runs = [("a", "classic"), ("a", "streams"), ("a", "classic"), ("b", "streams"), ("c", "classic")]
        for number, (name, protocol) in enumerate(runs):
            before, paid = input_offsets(app), 100 * number
            app.start(name, CLASSIC if protocol == "classic" else {})
            app.wait(lambda name=name: app.ask(name, "status")["state"] == "RUNNING", f"a {protocol} instance")
            assert [kind for kind, _ in listed(app)] == [protocol]
            assert number == 0 or input_offsets(app) == before
            app.write(range(paid + 100, paid + 200), range(paid, paid + 100))
            app.assert_exact(paid + 100)
            app.wait(lambda paid=paid: sum(input_offsets(app).values()) == 2 * paid + 300, "the last commit")
            app.stop(name)
            app.wait(lambda protocol=protocol: listed(app) == [(protocol, "Empty")], "an empty group")


@pytest.mark.slow
def test_missing_source_topic(options: Namespace, tmp_path: Path) -> None:
    """The client waits for two heartbeat intervals, so a shorter interval would leave less time to create the topic."""
    with application(options, tmp_path, properties={"group.streams.heartbeat.interval.ms": 2000}) as app:
        app.create_topics(("orders", "totals"))
        for kind, message in failures_at_start(app, options):
            assert kind == "MissingSourceTopicException"
            detail, waited_ms = re.fullmatch(r"(.*)\. Timeout exceeded after (\d+)ms\.", message).groups()
            assert detail == "Missing source topics: Source topics payments are missing."
            assert int(waited_ms) >= 4000
        app.create_topics()
        app.write(range(100))
        app.start("b")
        app.assert_exact(100)


@pytest.mark.slow
@pytest.mark.parametrize("topic", WRONG_COUNTS)
def test_wrong_partition_count(options: Namespace, tmp_path: Path, topic: str) -> None:
    with application(options, tmp_path) as app:
        app.cluster.create(topic, PARTITIONS - 1, 1)
        app.create_topics()
        for failure in failures_at_start(app, options):
            assert failure == ("TopologyException", f"Invalid topology: {WRONG_COUNTS[topic]}")


@pytest.mark.slow
def test_changed_topology(options: Namespace, tmp_path: Path) -> None:
    """The group refuses the new topology, also when it is empty, until it is deleted."""
    with application(options, tmp_path) as app:
        app.create_topics()
        app.start("a")
        before = app.wait_settled()
        app.start("b", store="renamed")
        assert failure_of(app, "b") == CHANGED_TOPOLOGY
        assert app.wait_settled() == before
        app.write(range(100))
        app.assert_exact(100)

        app.stop("a")
        app.wait(lambda: listed(app) == [("streams", "Empty")], "an empty group")
        app.start("c", store="renamed")
        assert failure_of(app, "c") == CHANGED_TOPOLOGY

        deleted = app.cluster.ask(lambda conn: schema.call(conn, "DeleteGroups", 2, {"GroupsNames": [GROUP]}))
        assert deleted["Results"][0]["ErrorCode"] == 0
        app.start("d", store="renamed")
        assert "shop-renamed-changelog" in app.wait_settled()["topics"]
