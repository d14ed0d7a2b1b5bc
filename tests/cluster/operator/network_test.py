"""Drains behind a DNS cache, clients at their limit, and the NetworkPolicy."""

import contextlib
import socket
import subprocess

from tests.cluster.operator import process
from tests.cluster.operator.cluster import pool
from tests.cluster.operator.marks import SCENARIO
from tests.support.harness.checks import check
from tests.support.harness.wire import kafka as wire

pytestmark = SCENARIO


def host_of(cluster, node):
    return f"{cluster.pod(node).name}.{cluster.name}-nodes.{cluster.rig.namespace}.svc.cluster.local"


def resolves(cluster, node):
    with contextlib.suppress(OSError):
        return socket.gethostbyname(host_of(cluster, node)) == cluster.pod(node).address


def in_network_of(pod, *command):
    return subprocess.check_output([*pod.kubelet.network.bridge.wrapper(pod.number), *command], text=True)


def close_reserved_port(pod):
    """As a NetworkPolicy for the ports of 0.3.0 does, it drops packets silently."""
    in_network_of(pod, "ip", "rule", "add", "ipproto", "tcp", "sport", "9091", "blackhole")


def test_a_drain_waits_for_the_dns(rig):
    cluster = rig.cluster().wait_settled()
    load = cluster.start_load()
    for node, uid in sorted(cluster.uids().items()):
        rig.wait(lambda node=node: cluster.evict(node) < 300, f"the budget lets node {node} go")
        check(all(resolves(cluster, other) for other in {0, 1, 2} - {node}), "the others' names lead to their pods")
        rig.wait(lambda node=node, uid=uid: cluster.uids().get(node, uid) != uid, "it has a new pod")
    cluster.wait_settled()
    cluster.check_load(load)


def test_clients_at_their_limit(rig):
    cluster = rig.cluster(pools=[pool(replicas=1, voters=1)], config={"max.connections": "10"}).wait_settled()
    clients = cluster.clients()
    rig.operator.stop()
    with contextlib.ExitStack() as stack:
        held = []
        with contextlib.suppress(OSError, wire.WireError):
            while len(held) <= 10:
                held.append(stack.enter_context(clients.connect(host_of(cluster, 0), 9092)))
        check(len(held) <= 10, "the limit holds for clients")
        rig.operator.start()
        rig.create("FluxmqTopic", "orders", {"cluster": cluster.name, "partitions": 4, "replicationFactor": 1})
        rig.wait_condition("fluxmqtopics", "orders", "Ready")
        cluster.patch_pool(replicas=2)
        rig.wait(lambda: any(list(p.replicas) == [1] for p in wire.metadata(held[0], ["orders"]).topics[0].partitions),
                 "the operator, its Job and a follower get through, and move a replica")


def test_a_job_behind_a_closed_reserved_port(rig):
    rig.kubelet.before_start = close_reserved_port
    cluster = rig.cluster(pools=[pool(replicas=2, voters=1)]).wait_settled()
    load = cluster.start_load(replication_factor=1)
    cluster.patch_pool(replicas=1)
    cluster.wait_settled().check_load(load)


def test_network_policy(rig):
    """The rig does not enforce policies."""
    shop = {"namespaceSelector": {"matchLabels": {"team": "shop"}}}
    cluster = rig.cluster(pools=[pool(replicas=1, voters=1)], networkPolicy={"enabled": True, "clients": [shop]})
    before = cluster.wait_settled().uids()

    def admitted(port):
        return [peer for rule in rig.get("networkpolicies", "main-nodes")["spec"]["ingress"]
                if port in [entry["port"] for entry in rule["ports"]] for peer in rule["from"]]

    own, operator = admitted(9091)
    (deployment,) = rig.plane.call("GET", f"/apis/apps/v1/namespaces/{process.NAMESPACE}/deployments")["items"]
    check(all(own["podSelector"]["matchLabels"].items() <= pod.model["metadata"]["labels"].items()
              for pod in rig.kubelet.history.values()), "the reserved port admits the nodes and the Jobs", own)
    check(operator["podSelector"]["matchLabels"].items() <= deployment["spec"]["template"]["metadata"]["labels"].items()
          and list(operator["namespaceSelector"]["matchLabels"].values()) == [process.NAMESPACE], "and the operator")
    check(admitted(9092) == [own, operator, shop] and admitted(9644) == [own, operator, {"podSelector": {}}],
          "clients and monitoring have their own peers")
    cluster.patch(networkPolicy={"clients": None})
    rig.wait(lambda: shop not in admitted(9092), "a removed peer is no longer admitted")
    cluster.patch(networkPolicy=None)
    rig.wait(lambda: not rig.list("networkpolicies"), "the policy is deleted")
    check(cluster.wait_settled().uids() == before, "no pod has restarted")
