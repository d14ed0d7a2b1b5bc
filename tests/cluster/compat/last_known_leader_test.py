"""The admin client sees a partition's last known leader for as long as Kafka shows it."""

from tests.support.harness.cluster import Cluster
from tests.support.harness.wait import patiently
from tests.support.harness.wire import schema


def test_only_a_partition_without_a_leader_has_a_last_known_one(fluxmq):
    with Cluster(1, fluxmq=fluxmq) as cluster:
        cluster.add(2)
        cluster.add(3)
        cluster.start()
        cluster.create("t", replicas=[[3, 2]], configs={"min.insync.replicas": "2"})

        def last_known_under(leader):
            def described():
                with cluster.nodes[1].connect() as conn:
                    (topic,) = schema.call(conn, "DescribeTopicPartitions", 0, {"Topics": [{"Name": "t"}]})["Topics"]
                return [p for p in topic["Partitions"] if p["LeaderId"] == leader]

            return patiently(described, what=f"the leader {leader}")[0]["LastKnownElr"]

        cluster.stop(2)
        cluster.stop(3)
        assert last_known_under(-1) == [3]
        cluster.start([2])
        assert last_known_under(2) == []
