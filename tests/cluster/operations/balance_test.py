"""`fluxmq cluster rebalance` weighs what real brokers report."""

import pytest

from tests.cluster.operations.racks import TOPIC_TYPE, Site
from tests.support.harness.cluster import Cluster
from tests.support.harness.wait import patiently
from tests.support.harness.wire import kafka as wire

BATCH = wire.encode_batch([(None, bytes(1_000_000), ())])


def write(cluster, topic, partition, batches=1):
    for _ in range(batches):
        cluster.ask(lambda conn: wire.produce(conn, topic, partition, BATCH), [cluster.leader(topic, partition)])


def planned(site, field):
    return [node[field] for node in site.succeeds("a plan", "cluster", "rebalance", "--dry-run")["nodes"]]


def test_bytes_are_spread_unless_they_are_pinned(fluxmq, cluster):
    site = Site(fluxmq, cluster)
    cluster.create("large", replicas=[[1]] * 3, configs={"healing.pinned": "true"})
    cluster.create("small", replicas=[[2], [3]] * 3)
    for partition in range(3):
        write(cluster, "large", partition, 6)
    each = 6 * len(BATCH)
    assert planned(site, "size_bytes") == planned(site, "size_after_bytes") == [3 * each, 0, 0]
    site.set_config(TOPIC_TYPE, "large", "healing.pinned", "false")
    done = site.succeeds("the rebalance", "cluster", "rebalance", "--yes")
    assert done["copy_bytes"] == 2 * each
    assert planned(site, "size_bytes") == [each] * 3
    assert planned(site, "replicas") == [3] * 3


def check_without_load_reports(fluxmq, program):
    with Cluster(**program) as cluster:
        cluster.start()
        site, each = Site(fluxmq, cluster), 6 * len(BATCH)
        cluster.create("large", replicas=[[1]] * 3)
        cluster.create("small", replicas=[[2], [3]] * 3)
        for partition in range(3):
            write(cluster, "large", partition, 6)
        assert planned(site, "size_bytes") == [3 * each, 0, 0]
        assert site.succeeds("the rebalance", "cluster", "rebalance", "--yes")["copy_bytes"] == 2 * each
        patiently(lambda: planned(site, "size_bytes") == [each] * 3, what="even disks")
        assert planned(site, "replicas") == [3] * 3


@pytest.mark.slow
@pytest.mark.kafka
def test_bytes_are_spread_in_kafka(fluxmq, kafka):
    check_without_load_reports(fluxmq, {"kafka": kafka})


@pytest.mark.slow
@pytest.mark.old_release
def test_bytes_are_spread_in_the_last_release(fluxmq, old_fluxmq):
    check_without_load_reports(fluxmq, {"fluxmq": old_fluxmq})


def test_a_follower_knows_the_write_rate_of_a_lost_leader(fluxmq, cluster):
    site = Site(fluxmq, cluster)
    cluster.create("busy", replicas=[[1, 2]])
    cluster.wait_serving()
    write(cluster, "busy", 0)
    planned(site, "traffic_bytes")  # The first sample of a log only notes its end.
    write(cluster, "busy", 0, 3)
    cluster.stop(1)
    cluster.start([1])
    cluster.wait_in_sync()
    traffic = planned(site, "traffic_bytes")
    assert 0 < traffic[0] <= 4 * len(BATCH) / 10 and traffic[1:] == [0, 0]

    def reads_count():
        """a rate that the writes alone cannot give"""
        for _ in range(30):
            cluster.ask(lambda conn: wire.fetch(conn, [("busy", [(0, 0)])]), [cluster.leader("busy")])
        return planned(site, "traffic_bytes")[0] > 4 * len(BATCH) / 10
    patiently(reads_count, cluster.patience)
