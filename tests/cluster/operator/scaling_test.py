"""Pools grow, shrink and go away under load, and no node leaves with a replica (O4)."""

import collections
import contextlib
import threading
from concurrent.futures import ThreadPoolExecutor

from tests.cluster.containers.clients import kcat
from tests.cluster.operator.cluster import pool
from tests.cluster.operator.marks import SCENARIO, also_killed
from tests.support.harness.checks import check
from tests.support.harness.wire import kafka as wire
from tests.support.harness.wire import schema

pytestmark = SCENARIO
TOPICS_MAX, TOPIC_INTERVAL_SECONDS = 100, 3


def registered(clients):
    """Includes the fenced brokers."""
    response = clients.ask(lambda conn: schema.call(conn, "DescribeCluster", 2, {"IncludeFencedBrokers": True}))
    return {broker["BrokerId"] for broker in response["Brokers"]}


def replica_counts(clients, topics=None):
    return collections.Counter(i for p in clients.partitions(topics).values() for i in p.replicas)


def check_brokers(clients, ids):
    found = registered(clients), replica_counts(clients)
    check(found[0] == found[1].keys() == ids, f"exactly the nodes {ids} are registered and have replicas", found)


def run_kcat(clients, topic, *words, stdin=""):
    return kcat(clients.bootstrap, *(f"-X{option}" for option in clients.options), "-t", topic, *words, stdin=stdin)


def create_with_record(clients, topic):
    """The record is the topic's name."""
    clients.ask(lambda conn: wire.create_topics(conn, [topic], check=False))  # A retry may find the topic.
    done = run_kcat(clients, topic.name, "-P", "-Xacks=all", stdin=f"{topic.name}\n")
    assert done.returncode == 0, done


def check_records(clients, names):
    lost = [name for name in names if name not in run_kcat(clients, name, "-C", "-e", "-c1").stdout.split()]
    check(names and not lost, f"each of {len(names)} new topic(s) has its record", lost)


@contextlib.contextmanager
def creating_topics(clients):
    """Creates topics with one or three replicas during the body, and then checks their records."""
    names, stop = [], threading.Event()

    def create():
        while len(names) < TOPICS_MAX and not stop.wait(TOPIC_INTERVAL_SECONDS):
            names.append(f"new-{len(names)}")
            create_with_record(clients, wire.Topic(names[-1], replication_factor=1 if len(names) % 2 else 3))

    with ThreadPoolExecutor(1) as executor:
        creator = executor.submit(create)
        try:
            yield
        finally:
            stop.set()
        creator.result()
    check_records(clients, names)


def pause_at_next_job(rig, cluster):
    """The Job runs to its end, but the operator does not take the step after it."""
    def pause(write):
        if (write.method, write.resource) == ("POST", "jobs"):
            rig.operator.after_write = lambda write: None
            cluster.patch(paused=True)

    rig.operator.after_write = pause


@also_killed
def test_grow_and_shrink(rig):
    cluster = rig.cluster().wait_settled()
    load, clients, pods = cluster.start_load(), cluster.clients(), cluster.uids()
    with creating_topics(clients):
        cluster.patch_pool(replicas=5)
        cluster.wait_settled()
        check_brokers(clients, {0, 1, 2, 3, 4})
        moved, claims = replica_counts(clients, [load.topic]), cluster.claim_uids()
        check(moved[3] + moved[4] > 0, "the new nodes have replicas of the old topic", moved)
        cluster.patch_pool(replicas=3)
        cluster.wait_settled()
    check_brokers(clients, {0, 1, 2})
    check(cluster.disrupted() == [4, 3] and cluster.uids() == pods, "no other pod has stopped", cluster.disrupted())
    check(cluster.claim_uids() == claims, "all five claims are kept")

    cluster.patch_pool(replicas=4)
    cluster.wait_settled()
    check_brokers(clients, {0, 1, 2, 3})
    check(cluster.claim_uids() == claims, "node 3 has returned with its old claim")
    cluster.check_load(load)


@also_killed
def test_node_registers_again(rig):
    cluster = rig.cluster(pools=[pool(replicas=4)]).wait_settled()
    load, clients = cluster.start_load(), cluster.clients()
    pause_at_next_job(rig, cluster)
    cluster.patch_pool(replicas=3)
    rig.wait(lambda: 3 not in registered(clients), "the Job has decommissioned node 3")
    cluster.pod(3).kill()
    rig.wait(lambda: 3 in clients.nodes, "node 3 has registered again")
    create_with_record(clients, wire.Topic("late", replicas=[[3]]))
    # This stands for the operator's own write, if its last check came just before the restart.
    rig.patch("statefulsets", "main-a", {"spec": {"replicas": 3}})
    rig.wait(lambda: 3 not in cluster.pods(), "the pod with the only replica is gone")
    cluster.patch(paused=False)
    cluster.wait_settled()
    check(cluster.disrupted() == [3], "node 3 was brought back and removed again", cluster.disrupted())
    check_brokers(clients, {0, 1, 2})
    check_records(clients, ["late"])
    cluster.check_load(load)


@also_killed
def test_blocked_and_reverted_shrink(rig):
    cluster = rig.cluster(pools=[pool(replicas=4)]).wait_settled()
    load, clients = cluster.start_load(), cluster.clients()
    create_with_record(clients, wire.Topic("wide", replication_factor=4))
    cluster.patch_pool(replicas=3)
    cluster.wait_condition("Blocked", words="wide-0")
    check(not cluster.disrupted(), "a topic with four replicas keeps the fourth node")

    pause_at_next_job(rig, cluster)
    clients.ask(lambda conn: wire.delete_topics(conn, ["wide"]))
    rig.wait(lambda: 3 not in registered(clients), "the Job has decommissioned node 3")
    rig.check_stays(lambda: not cluster.disrupted(), "a paused operator leaves the pod")
    cluster.patch(pools=[pool(replicas=4)], paused=False)
    cluster.wait_settled()
    check(cluster.disrupted() == [3], "node 3 has restarted to register again", cluster.disrupted())
    check_brokers(clients, {0, 1, 2, 3})
    cluster.check_load(load)


@also_killed
def test_swap_and_remove_pools(rig):
    cluster = rig.cluster(pools=[pool(), pool("b", firstId=10, replicas=1, voters=0)]).wait_settled()
    load, clients = cluster.start_load(), cluster.clients()
    create_with_record(clients, wire.Topic("single", replicas=[[10]]))
    cluster.patch(pools=[pool(), pool("c", firstId=20, replicas=1, voters=0)])
    cluster.wait_settled()
    check_brokers(clients, {0, 1, 2, 20})
    check_records(clients, ["single"])

    clients.ask(lambda conn: wire.delete_topics(conn, ["single"]))  # Its only replica may be on node 20.
    cluster.keep_down(20)
    cluster.patch(pools=[pool()])
    cluster.wait_settled()
    check_brokers(clients, {0, 1, 2})
    sets = [model["metadata"]["name"] for model in rig.list("statefulsets")]
    check(sets == ["main-a"], "the pool with a running node and the pool with a dead node are both gone", sets)
    check(cluster.claims().keys() == {0, 1, 2, 10, 20}, "their claims are kept")

    cluster.patch(pools=[pool(), pool("d", firstId=10, replicas=1, voters=0)])
    cluster.wait_condition("Blocked", words="NodeIDInUse")
    check(cluster.pods().keys() == {0, 1, 2}, "no pool takes the id of another pool's claim")
    cluster.check_load(load)
