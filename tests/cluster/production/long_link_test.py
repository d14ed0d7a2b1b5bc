"""On a link with a high latency, a follower copies a lagging partition in few round trips (F17)."""

import pytest

from tests.support.harness.cluster import LEADER_ACKS, Cluster
from tests.support.harness.relay import Relay
from tests.support.harness.wait import patiently
from tests.support.harness.wire import kafka as wire

BATCH = wire.encode_batch([(None, bytes(500_000), ())])
USUAL_FETCHES = 20  # Two batches fit into replica.fetch.max.bytes.


@pytest.mark.parametrize("is_configured", [False, True], ids=["default", "configured"])
def test_fetches_of_a_lagging_follower(fluxmq, is_configured):
    properties = {"replica.fetch.wait.max.ms": 10000, "replica.fetch.max.bytes": 1 << 20 if is_configured else None}
    with Cluster(2, properties, fluxmq=fluxmq, workers=1) as cluster:
        leader, follower = cluster.nodes.values()
        relay = Relay(leader.port)
        relay.round_trip_s = 0.3
        leader.properties["advertised.listeners"] = f"PLAINTEXT://127.0.0.1:{relay.port}"
        cluster.start()
        cluster.create("t", replicas=[[1, 2]], configs=LEADER_ACKS)
        with leader.connect() as conn:
            for _ in range(2 * USUAL_FETCHES):
                wire.produce(conn, "t", 0, BATCH, acks=1)

        def copied():
            """the follower has fetched all records"""
            fetched = follower.metric("kafka_server_brokertopicmetrics_replicationbytesin_total")
            return fetched >= 2 * USUAL_FETCHES * len(BATCH)
        patiently(copied, cluster.patience, pause=0.2)
        fetches = follower.metric("fluxmq_replica_fetcher_requests_total")
        print(f"{fetches:.0f} fetches")
        assert (fetches >= USUAL_FETCHES) == is_configured
