"""A confirmed acknowledgement is final and no record is skipped, when leaders move and nodes are killed."""

import time

from tests.cluster.share.scenario import FOREVER_MS, NOT_LEADER, batch_of
from tests.support.harness.cluster import Cluster
from tests.support.harness.wait import patiently
from tests.support.harness.wire import kafka as wire
from tests.support.harness.wire import share

PROPERTIES = {**share.KAFKA_DEFAULTS, "share.coordinator.state.topic.num.partitions": 3,
              "group.share.record.lock.duration.ms": 60000}


def start_queue(cluster):
    """Returns a consumer of 100 records, whose leader is node 1."""
    cluster.start()
    cluster.create("jobs", replicas=[[1, 2, 3]], configs={"min.insync.replicas": "2"})
    cluster.ask(lambda conn: share.set_group_configs(conn, "workers", {"share.auto.offset.reset": "earliest"}), [1])
    cluster.ask(lambda conn: wire.produce(conn, "jobs", 0, batch_of(100)), [1])
    return share.Consumer(cluster, "workers", "jobs")


def test_kills_repeat_only_unconfirmed_records(fluxmq):
    with Cluster(properties=PROPERTIES, fluxmq=fluxmq) as cluster, start_queue(cluster) as consumer:
        records = consumer.take(100)
        assert consumer.acknowledge(records[10:50]) == consumer.acknowledge(records[50:60], share.REJECT) == {0}
        assert consumer.acknowledge(records[:1], share.RELEASE) == {0}
        cluster.kill(1)
        killed_at = time.monotonic()
        records = consumer.take(50)
        print(f"delivery resumed {time.monotonic() - killed_at:.2f} s after the kill")
        assert [r.offset for r in records] == [*range(10), *range(60, 100)]
        assert records[0].count == 2
        assert consumer.acknowledge(records[5:45]) == {0}
        cluster.kill(2)
        cluster.kill(3)
        cluster.start()
        assert [r.offset for r in consumer.take(10)] == [*range(5), *range(95, 100)]


def test_a_former_leader_names_its_successor(fluxmq):
    with Cluster(properties=PROPERTIES, fluxmq=fluxmq) as cluster, start_queue(cluster) as consumer:
        assert consumer.acknowledge(consumer.take(100)[:90]) == {0}
        session, place = consumer.sessions[1], (consumer.topic_id, 0)
        session.send_fetch(MaxWaitMs=FOREVER_MS)
        cluster.ask(lambda conn: wire.alter_reassignments(conn, {("jobs", 0): [2, 3]}))
        assert session.receive().partitions[place].error == NOT_LEADER
        patiently(lambda: cluster.leader("jobs", by=1) == 2, what="the new leader")
        epoch = cluster.partitions(["jobs"], by=1)["jobs", 0].leader_epoch
        for response in (session.fetch(), session.acknowledge({place: [(90, 99, share.ACCEPT)]})):
            assert (response.partitions[place].error, response.partitions[place].leader) == (NOT_LEADER, (2, epoch))
            assert [(e["NodeId"], e["Port"]) for e in response.raw["NodeEndpoints"]] == [(2, cluster.nodes[2].port)]
        assert [r.offset for r in consumer.take(10)] == list(range(90, 100))
        consumer.sessions[2].send_fetch(MaxWaitMs=FOREVER_MS)
        assert cluster.stop(2) == 0
