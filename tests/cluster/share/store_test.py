"""Confirmed acknowledgements survive the failures of their store, and a lost state skips no record."""

import select
import shutil
import struct
import time
import urllib.request

import pytest

from tests.cluster.share import state_topic as queue
from tests.cluster.share.offsets import offsets_of
from tests.cluster.share.state_topic import GROUP, STATE
from tests.support.harness.broker import free_ports
from tests.support.harness.certificates import Authority
from tests.support.harness.wait import patiently
from tests.support.harness.wire import acls, quotas, sasl, schema, share

pytestmark = pytest.mark.light
SHARE_TAG, CLUSTER_AUTHORIZATION_FAILED = 28070, 31


def start_with_store_on(cluster, replicas):
    """The queue is on node 1, and its offsets 0 and 1 are accepted."""
    cluster.start()
    queue.create_queue(cluster)
    assert queue.accept_as_new_member(cluster, 2) == [0, 1]
    queue.move_store(cluster, replicas)


def restart_after_kill(cluster):
    for node in cluster.running():
        cluster.kill(node)
    cluster.start()


@pytest.mark.parametrize("fault", ["kill", pytest.param("pause", marks=pytest.mark.slow),
                                   pytest.param("stop", marks=pytest.mark.slow)])
def test_the_store_fails_and_then_all_nodes(fluxmq, fault):
    with queue.queue_cluster(fluxmq) as cluster:
        start_with_store_on(cluster, [2, 3, 1])
        with queue.member(cluster) as consumer:
            held, *others = consumer.take(4)
            assert consumer.acknowledge(others[:1]) == {0}
            began = time.monotonic()
            assert not getattr(cluster, fault)(2)
            assert consumer.acknowledge(others[1:]) == {0}, "the consumer keeps its locks"
            print(f"confirmed {time.monotonic() - began:.3f} s after the {fault}")
            cluster.kill(2)
            restart_after_kill(cluster)
        assert queue.accept_as_new_member(cluster, 3) == [held.offset, 6, 7]


def test_a_slow_state_partition_delays_only_its_own_writes(fluxmq):
    """Both state partitions have the same leader, so their calls share a connection. One has a frozen follower."""
    properties = {queue.STATE_PARTITIONS: 2, "broker.session.timeout.ms": 120000, "replica.lag.time.max.ms": 120000,
                  "workers": 1}
    with queue.queue_cluster(fluxmq, 1, properties) as cluster:
        cluster.add(2)
        cluster.add(3)
        cluster.start()
        queue.create_queue(cluster, partitions=30, records=1)
        with queue.member(cluster) as consumer, cluster.nodes[1].connect() as conn:
            assert consumer.acknowledge(consumer.take(30), share.RELEASE) == {0}
            slow = consumer.topic_id, min(queue.stored_values(cluster, 0))
            fast = queue.stored_values(cluster, 1)
            queue.move_store(cluster, [2, 3], 0)
            queue.move_store(cluster, [2, 1], 1)
            waiting = share.Session(conn, GROUP)
            assert waiting.fetch([slow], MaxWaitMs=20000).acquired
            records = consumer.take(29)
            cluster.pause(3)
            waiting.send_fetch(acknowledge={slow: [(0, 0, share.ACCEPT)]})
            assert {error for r in records if r.partition in fast for error in consumer.acknowledge([r])} == {0}
            assert not select.select([conn.sock], [], [], 0.6)[0], "an unreplicated write is not confirmed (SH1)"
            cluster.resume(3)
            assert waiting.receive().partitions[slow].acknowledge_error == 0


@pytest.mark.slow
def test_nothing_is_confirmed_below_the_min_isr(fluxmq):
    with queue.queue_cluster(fluxmq, 3, {"share.coordinator.write.timeout.ms": 5000}) as cluster:
        start_with_store_on(cluster, [2, 3])
        with queue.member(cluster) as consumer:
            records = consumer.take(2)
            assert cluster.stop(3) == 0
            patiently(lambda: len(cluster.partitions([STATE], by=2)[STATE, 0].isr) == 1, what="a smaller ISR")
            assert not consumer.acknowledge(records) & {0, None}
            assert f"{STATE}-0 (leader 2) was not available" in cluster.nodes[1].log_since_start()
            consumer.poll()
            assert cluster.stop(1) == 0, "a node stops while its calls are outstanding"
        cluster.start([1, 3])
        assert queue.accept_as_new_member(cluster, 2) == [2, 3]


def elect_uncleanly(cluster):
    request = {"ElectionType": 1, "TopicPartitions": [{"Topic": STATE, "Partitions": [0]}], "TimeoutMs": 30000}
    cluster.ask(lambda conn: schema.call(conn, "ElectLeaders", 2, request))
    return cluster.leader(STATE) in cluster.running()


@pytest.mark.slow
def test_a_lost_state_topic_skips_nothing(fluxmq):
    with queue.queue_cluster(fluxmq) as cluster:
        start_with_store_on(cluster, [2, 3, 1])
        cluster.ask(lambda conn: share.set_group_configs(conn, GROUP, {"share.auto.offset.reset": "latest"}))
        with queue.member(cluster) as consumer:
            assert consumer.acknowledge(consumer.take(5)[1:]) == {0}
        for node in cluster.running():
            cluster.kill(node)
        for node in cluster.nodes.values():
            shutil.rmtree(queue.state_directory(node))
        cluster.start()
        patiently(lambda: elect_uncleanly(cluster), pause=0.2, what="a leader of the state topic")
        with queue.member(cluster) as consumer:
            assert offsets_of(consumer.take(98)) in ([*range(98)], [*range(2, 100)]), "it resumes at the base offset"


@pytest.mark.slow
def test_an_unclean_election_keeps_what_the_leader_knows(fluxmq):
    """Each write holds the whole state, so the next one repairs a store that has lost records."""
    with queue.queue_cluster(fluxmq, 1, {"share.coordinator.state.topic.min.isr": 1}) as cluster:
        cluster.add(2)
        cluster.add(3)
        start_with_store_on(cluster, [2, 3])
        with queue.member(cluster) as consumer:
            assert cluster.stop(3) == 0
            assert queue.accept(consumer, 2) == [2, 3]
            cluster.kill(2)
            cluster.start([3])
            patiently(lambda: elect_uncleanly(cluster), pause=0.2, what="a leader of the state topic")
            assert queue.accept(consumer, 2) == [4, 5]
        restart_after_kill(cluster)
        assert queue.accept_as_new_member(cluster, 2) == [6, 7]


@pytest.mark.slow
def test_a_corrupt_replica_does_not_serve(fluxmq):
    with queue.queue_cluster(fluxmq, 3, {"share.coordinator.state.topic.min.isr": 1}) as cluster:
        start_with_store_on(cluster, [1, 2, 3])
        assert queue.accept_as_new_member(cluster, 2) == [2, 3]
        with next(queue.state_directory(cluster.nodes[2]).glob("*.log")).open("r+b") as segment:
            segment.seek(segment.read().rindex(GROUP.encode()))
            segment.write(b"X")
        assert cluster.stop(1) == 0
        patiently(lambda: cluster.leader(STATE) == 3, pause=0.1, what="the intact replica as the leader")
        cluster.start([1])
        assert queue.accept_as_new_member(cluster, 2) == [4, 5]


def secure(node, authority, identity):
    """The brokers' user has no ACL, and must log in again every second."""
    (port,) = free_ports(1)
    advertised = f"PLAINTEXT://{node.bootstrap},BROKER://{node.host}:{port}"
    node.properties |= identity.properties() | authority.properties() | {
        "advertised.listeners": advertised, "listeners": f"{advertised},CONTROLLER://{node.host}:{node.controller_port}",
        "listener.security.protocol.map": "PLAINTEXT:PLAINTEXT,BROKER:SASL_SSL,CONTROLLER:PLAINTEXT",
        "inter.broker.listener.name": "BROKER", "sasl.enabled.mechanisms": "PLAIN",
        "sasl.mechanism.inter.broker.protocol": "PLAIN", "connections.max.reauth.ms": 1000,
        "listener.name.broker.plain.sasl.jaas.config": sasl.jaas(
            "PLAIN", username="node", password="node-secret", user_node="node-secret"),
        "authorizer.class.name": acls.AUTHORIZER, "super.users": "User:ANONYMOUS"}


def test_a_secured_cluster(fluxmq, tmp_path):
    authority = Authority(tmp_path)
    identity = authority.issue("/CN=node", ["127.0.0.1"])
    with queue.queue_cluster(fluxmq, 2) as cluster:
        for node in cluster.nodes.values():
            secure(node, authority, identity)
        start_with_store_on(cluster, [2, 1])
        limit = [({"user": "node"}, {"request_percentage": 0.0001})]
        assert cluster.ask(lambda conn: quotas.alter(conn, limit), [2])[0][0] == 0
        with queue.member(cluster) as consumer:
            for offset in range(2, 17):
                assert queue.accept(consumer, 1) == [offset]
                time.sleep(0.1)
        with urllib.request.urlopen(f"http://127.0.0.1:{cluster.nodes[2].metrics_port}/metrics") as page:
            assert b'user="node"' not in page.read(), "no quota throttles the calls between brokers"


def test_only_brokers_may_call(fluxmq):
    with queue.queue_cluster(fluxmq, 2) as cluster:
        cluster.start()
        for call in (b"", struct.pack(">i16sqqBB", 2, bytes(16), 1, 1, 1, 0)):
            with cluster.nodes[1].connect() as conn:
                response = schema.call(conn, "DescribeCluster", 0, {schema.TAGS: {SHARE_TAG: call}})
                assert response[schema.TAGS][SHARE_TAG] == struct.pack(">hBB", CLUSTER_AUTHORIZATION_FAILED, 1, 0)
                assert sasl.is_closed(conn)
