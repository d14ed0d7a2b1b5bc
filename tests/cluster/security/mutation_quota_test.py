"""Only partitions that are really created cost a client its controller_mutation_rate."""

from tests.support.harness.broker import Broker
from tests.support.harness.checks import check
from tests.support.harness.wire import kafka as wire
from tests.support.harness.wire import quotas
from tests.support.harness.wire.schema import call

THROTTLING_QUOTA_EXCEEDED = 89


def create(conn, *topics):
    """Returns the first topic's error."""
    return wire.create_topics(conn, topics, check=False)[topics[0].name][0]


def add_partition_on_unknown_node(conn):
    topic = {"Name": "existing", "Count": 2, "Assignments": [{"BrokerIds": [9]}]}
    return call(conn, "CreatePartitions", 3, {"Topics": [topic], "TimeoutMs": 30000})["Results"][0]["ErrorCode"]


REFUSED_CHANGES = {
    "too-many-replicas": lambda conn: create(conn, wire.Topic("t", replication_factor=3)),
    "invalid-name": lambda conn: create(conn, wire.Topic("a name")),
    "unknown-node": add_partition_on_unknown_node,
    "automatic-creation": lambda conn: wire.metadata(conn, ["t"], auto_create=True).topics[0].error,
}


def test_a_refused_change_costs_nothing(fluxmq):
    properties = {"auto.create.topics.enable": "true", "default.replication.factor": 3}
    with Broker(fluxmq=fluxmq, properties=properties).start() as broker, broker.connect() as admin:
        assert create(admin, wire.Topic("existing")) == 0
        # One partition puts a client into debt for hours.
        assert quotas.alter(admin, [({"client-id": None}, {"controller_mutation_rate": 0.0001})]) == [(0, None)]
        for name, change in REFUSED_CHANGES.items():
            with broker.connect(client_id=name) as conn:
                assert change(conn) not in (0, THROTTLING_QUOTA_EXCEEDED)
                if check(create(conn, wire.Topic(name)) == 0, f"{name}: the next topic is created"):
                    assert create(conn, wire.Topic("more")) == THROTTLING_QUOTA_EXCEEDED
