"""A key that Kafka reads on the controller works in a controller's file, and a conflict is named."""

import pytest

from tests.cluster.operations.outage_views_test import ask, run, status_says
from tests.support.harness.cluster import Cluster
from tests.support.harness.separate_roles import SeparateRoles, as_broker, wait_for_ready_route
from tests.support.harness.wait import patiently
from tests.support.harness.wire import kafka as wire

pytestmark = pytest.mark.light
UNKNOWN_TOPIC, DELETION_DISABLED, THROTTLED = 3, 73, 89
AUTOMATIC = {"auto.create.topics.enable": "true"}


def start(c, ids):
    c.launch(ids)
    for i in ids:
        wait_for_ready_route(c.nodes[i])


def create(c, by, name, partitions=-1):
    topic = wire.Topic(name, partitions, None, -1, ())
    return c.ask(lambda conn: wire.create_topics(conn, [topic], check=False), [by])[name][0]


def shape(c, by, name):
    """The counts of partitions and replicas. A missing topic is created automatically."""
    partitions = patiently(
        lambda: c.ask(lambda conn: wire.metadata(conn, [name], auto_create=True), [by]).topics[0].partitions)
    return len(partitions), len(partitions[0].replicas)


def delete(c, by, name):
    return c.ask(lambda conn: wire.delete_topics(conn, [name]), [by])[name]


def conflicts(node):
    return [p["text"] for p in ask(node, "status")["node_problems"] if p["kind"] == "config_conflict"]


def test_a_broker_inherits_what_it_does_not_set(fluxmq):
    with SeparateRoles(1, 2, properties=AUTOMATIC, fluxmq=fluxmq, workers=1) as c:
        controller, plain, own = c.nodes.values()
        controller.properties.update({
            "delete.topic.enable": "False", "num.partitions": 3, "default.replication.factor": 1,
            "group.consumer.max.session.timeout.ms": 90000, "controller.quota.window.num": 100000})
        own.properties.update({
            "delete.topic.enable": "true", "num.partitions": 2, "default.replication.factor": "01",
            "group.consumer.max.session.timeout.ms": 60000, "controller.quota.window.num": 1,
            "unclean.leader.election.enable": "true"})
        start(c, [2, 3, 1])
        assert create(c, 2, "asked") == 0
        assert [shape(c, 2, "asked"), shape(c, 2, "automatic"), shape(c, 3, "own")] == [(3, 1), (3, 1), (2, 1)]
        assert [delete(c, 2, "asked"), delete(c, 3, "asked")] == [DELETION_DISABLED, 0]
        assert "a controller has delete.topic.enable=false" in run(plain, "topic delete automatic --yes").stderr

        text = "node 3 has delete.topic.enable=true, but controller 1 has false"
        status_says(plain, 0, text, "node 3 has unclean.leader.election.enable=true, but controller 1 has false")
        assert len(conflicts(plain)) == 5
        assert own.log_since_start().count(text) == 1
        assert "using num.partitions=3 from a controller's file" in plain.log_since_start()

        assert run(plain, "quota set --client-defaults controller_mutation_rate=0.001").returncode == 0
        assert [create(c, 2, name, 1) for name in "abc"] == [0, 0, 0]
        patiently(lambda: c.metadata(["c"], by=3).topics[0].partitions)
        assert [create(c, 3, name, 1) for name in "de"] == [0, THROTTLED]

        c.stop(3)
        assert run(plain, "config set --group g consumer.session.timeout.ms=90000").returncode == 0
        assert "45000 to 90000" in run(plain, "config set --group g consumer.session.timeout.ms=90001").stderr


def test_controllers_that_disagree(fluxmq):
    with SeparateRoles(3, 1, properties=AUTOMATIC, fluxmq=fluxmq, workers=1) as c:
        broker = c.nodes[4]
        c.nodes[1].properties.update({"delete.topic.enable": "true", "num.partitions": 2})
        c.nodes[3].properties.update({"delete.topic.enable": "false", "num.partitions": 3})
        start(c, [1, 2, 3, 4])
        status_says(broker, 0, "controller 3 has delete.topic.enable=false, but controller 1 has true",
                    "controller 1 has num.partitions=2, but controller 3 has 3")
        assert shape(c, 4, "first") == (2, 1)

        c.stop(1)
        assert shape(c, 4, "while-down") == (2, 1)
        del c.nodes[1].properties["num.partitions"]
        start(c, [1])
        patiently(lambda: len(conflicts(broker)) == 1)
        assert shape(c, 4, "another-file") == (3, 1)

        c.kill(3)
        c.stop(4)
        start(c, [4])
        assert delete(c, 4, "first") == DELETION_DISABLED
        patiently(lambda: run(broker, "quorum remove-voter 3 --yes").returncode == 0)
        patiently(lambda: delete(c, 4, "first") == 0)
        assert conflicts(broker) == []


def test_a_combined_voter_is_the_controller_of_a_plain_broker(fluxmq):
    with Cluster(2, fluxmq=fluxmq, workers=1) as c:
        c.nodes[1].properties["delete.topic.enable"] = "false"
        as_broker(c.add(3))
        c.start()
        assert [delete(c, i, "t") for i in c.nodes] == [DELETION_DISABLED, UNKNOWN_TOPIC, DELETION_DISABLED]
