"""What a partition's leader does for a share group by itself: metrics, events, turns and base offsets."""

import contextlib
import os
import subprocess
import time

import pytest

from tests.cluster.operations.tool import Tool
from tests.cluster.share.offsets import add_partitions, await_offsets, offsets_of, produce, reset
from tests.support.harness.cluster import Cluster
from tests.support.harness.wait import patiently
from tests.support.harness.wire import groups, share
from tests.support.harness.wire import kafka as wire

GROUP, PARTITION = '{group="g"}', '{group="g",topic="jobs",partition="0"}'
LAG, AGE = "fluxmq_sharegroup_lag" + PARTITION, "fluxmq_sharegroup_oldest_unfinished_seconds" + PARTITION
LAG_SUM, UNKNOWN = "fluxmq_sharegroup_unfinished_records" + GROUP, "fluxmq_sharegroup_unknown_lag_partitions" + GROUP
LOST = "fluxmq_sharegroup_lost_records_total" + GROUP
APPLIED = "fluxmq_raft_applied_index"
HOUR, NO_COORDINATOR = 3600, 15


def metric(node, name):
    with contextlib.suppress(KeyError):
        return node.metric(name)
    return None


def await_metric(node, name, value):
    patiently(lambda: metric(node, name) == value, pause=0.2, what=f"{name} to be {value}")


def await_age(node, hours):
    patiently(lambda: (metric(node, AGE) or 0) // HOUR == hours, pause=0.2, what=f"an age of {hours} hours")


def produce_old(cluster, count, hours):
    batch = wire.encode_batch([(None, b"job", ())] * count, timestamp_ms=int((time.time() - hours * HOUR) * 1000))
    cluster.ask(lambda conn: wire.produce(conn, "jobs", 0, batch))


def configure(cluster, configs):
    cluster.ask(lambda conn: share.set_group_configs(conn, "g", configs))


@pytest.fixture
def one(fluxmq):
    properties = share.ONE_NODE | {"metrics.consumergroup.series.max": 1}
    with Cluster(nodes=1, fluxmq=fluxmq, properties=properties) as cluster:
        cluster.start()
        cluster.create("jobs", replication_factor=1)
        yield cluster
        assert cluster.stop(1) == 0


@pytest.mark.light
def test_metrics_stay_true_without_consumers(one, fluxmq):
    node = one.nodes[1]
    for hours in (9, 3, 2):
        produce_old(one, 10, hours)
    configure(one, {"share.auto.offset.reset": "by_duration:PT5H"})
    with share.Consumer(one, "g", "jobs") as consumer:
        records = consumer.take(6)
        assert offsets_of(records) == list(range(10, 16))
        assert consumer.acknowledge(records[1:4]) == consumer.acknowledge(records[4:], share.REJECT) == {0}
    assert (node.metric(LAG), node.metric(LOST)) == (15, 0)
    assert node.metric('kafka_server_sharegroupmetrics_recordacknowledgements_total{acktype="Accept"}') == 3
    assert node.metric("kafka_server_sharepartitionmetrics_inflightmessagecount" + PARTITION) == 1
    assert node.metric("fluxmq_sharegroup_archived_records_total" + GROUP) == 2

    one.kill(1)
    one.start()
    await_age(node, 3)
    assert (node.metric(LAG), node.metric(UNKNOWN)) == (15, 0)

    one.ask(lambda conn: wire.delete_records(conn, [("jobs", [(0, 22)])]))
    await_age(node, 2)
    assert (node.metric(LAG), node.metric(LOST)) == (8, 7)
    tool = Tool(fluxmq, one.bootstrap)
    patiently(lambda: b"deleted 7 unfinished records" in tool.out("events"), pause=0.5, what="the event of the loss")

    add_partitions(one, "jobs", 2)
    produce(one, "jobs", 3, partition=1)
    await_offsets(one, "g", {("jobs", 0): (22, 8), ("jobs", 1): (0, 3)})
    await_metric(node, LAG_SUM, 11)
    assert node.metric("fluxmq_sharegroup_series_omitted") == 1
    one.ask(lambda conn: groups.delete(conn, "g"))
    assert metric(node, LAG_SUM) is None


@pytest.mark.light
def test_a_deletion_right_after_a_reset_is_a_loss(one):
    produce(one, "jobs", 5)
    assert reset(one, "g", "jobs", {0: 0}) == [0]
    one.ask(lambda conn: wire.delete_records(conn, [("jobs", [(0, 3)])]))
    await_metric(one.nodes[1], LOST, 3)


@pytest.mark.light
def test_every_waiting_fetch_gets_its_turn(one):
    assert reset(one, "g", "jobs", {0: 0}) == [0]
    place = one.metadata(["jobs"]).topics[0].topic_id, 0
    with contextlib.ExitStack() as stack:
        sessions = [share.Session(stack.enter_context(one.nodes[1].connect()), "g") for _ in range(20)]
        for session in sessions:
            session.send_fetch([place], MaxWaitMs=600000, MaxRecords=1, ShareAcquireMode=1)
        produce(one, "jobs", 20)
        assert offsets_of(r for session in sessions for r in session.receive().records) == list(range(20))


@pytest.mark.slow
def test_a_lock_expires_without_any_request(one):
    configure(one, {"share.auto.offset.reset": "earliest", "share.record.lock.duration.ms": 1000})
    produce(one, "jobs", 4)
    with share.Consumer(one, "g", "jobs") as consumer:
        consumer.take(4)
        await_metric(one.nodes[1], "kafka_server_sharepartitionmetrics_acquisitionlocktimeout_total" + GROUP, 4)
        assert {r.count for r in consumer.take(4)} == {2}


@pytest.mark.slow
def test_a_clean_stop_uses_up_no_delivery(one):
    configure(one, {"share.auto.offset.reset": "earliest"})
    add_partitions(one, "jobs", 16)
    for partition in range(16):
        produce(one, "jobs", 1, partition)
    for _ in range(3):
        with share.Consumer(one, "g", "jobs") as first, share.Consumer(one, "g", "jobs") as second:
            assert {r.count for r in first.take(8) + second.take(8)} == {1}
            assert one.stop(1) == 0
        one.start()


@pytest.mark.slow
def test_a_lost_state_resumes_at_the_base_offset(one, fluxmq):
    """SH4. The base offset moves once a minute, and nothing else writes to the quorum here."""
    node = one.nodes[1]
    configure(one, {"share.auto.offset.reset": "earliest"})
    produce(one, "jobs", 10)
    with share.Consumer(one, "g", "jobs") as consumer:
        records = consumer.take(10)
        patiently(lambda: metric(node, AGE), pause=0.2, what="the leader's first round, which starts the minute")
        assert consumer.acknowledge([r for r in records if r.offset != 6]) == {0}
    index = node.metric(APPLIED)
    patiently(lambda: node.metric(APPLIED) > index, 180, pause=1, what="the command with the base offset")
    assert one.stop(1) == 0
    for path in node.segments():
        if "__share_group_state" in str(path):
            os.truncate(path, 0)
    subprocess.run([fluxmq, "repair", "--yes", *node.log_dirs], check=True)
    one.start()
    with share.Consumer(one, "g", "jobs") as consumer:
        assert offsets_of(consumer.take(4)) == [6, 7, 8, 9]


@pytest.mark.slow
def test_a_failing_store_is_counted_and_confirms_nothing(fluxmq):
    properties = {"share.coordinator.state.topic.num.partitions": 1, "share.coordinator.state.topic.min.isr": 3}
    with Cluster(fluxmq=fluxmq, properties=properties) as cluster:
        cluster.start()
        cluster.create("jobs", -1, -1, replicas=[[1, 2]])
        produce_old(cluster, 10, 1)
        assert reset(cluster, "g", "jobs", {0: 0}) == [0]
        with share.Consumer(cluster, "g", "jobs") as consumer:
            records = consumer.take(4)
            assert consumer.acknowledge(records[:2]) == {0}
            assert cluster.stop(3) == 0
            assert consumer.acknowledge(records[2:]) == {NO_COORDINATOR}
            assert cluster.nodes[1].metric("fluxmq_share_state_write_failures_total") >= 1
            assert (metric(cluster.nodes[1], LAG), metric(cluster.nodes[1], UNKNOWN)) == (None, 1)
        cluster.start([3])
        await_metric(cluster.nodes[1], LAG, 8)

        cluster.kill(1)
        patiently(lambda: cluster.leader("jobs") == 2, what="a new leader")
        cluster.start([1])
        await_age(cluster.nodes[2], 1)
        assert (metric(cluster.nodes[1], LAG), metric(cluster.nodes[2], LAG)) == (None, 8)
