"""The example resources and the guide's first record, and the ways in which clients and Prometheus reach a cluster."""

import base64
import contextlib
import http.client
import json
import re
import shlex
import socket
import ssl
import time
from pathlib import Path

from tests.cluster.containers.clients import check_records
from tests.cluster.containers.kubelet import MACHINES
from tests.cluster.containers.network import HOST
from tests.cluster.operator.cluster import Cluster, pool
from tests.cluster.operator.marks import SCENARIO
from tests.support.harness.checks import check
from tests.support.harness.cluster import PATIENCE
from tests.support.harness.wire import kafka as wire

pytestmark = SCENARIO

ROOT = Path(__file__).resolve().parents[3]
EXAMPLES = ROOT / "broker/operator/examples"
DOMAIN = "kafka.svc.cluster.local"
RACKS = {100: "zone-a", 200: "zone-b", 300: "zone-c"}
SHORT_LIFETIME_SECONDS = 180


def apply_example(rig, name):
    done = rig.kubectl("apply", "-f", str(EXAMPLES / name))
    assert done.returncode == 0, done.stderr
    return Cluster(rig, "main").wait_settled()


def define_pod_monitors(rig):
    """Stands in for the Prometheus operator's definition, without its schema."""
    rig.plane.call("POST", "/apis/apiextensions.k8s.io/v1/customresourcedefinitions", {
        "metadata": {"name": "podmonitors.monitoring.coreos.com"},
        "spec": {"group": "monitoring.coreos.com", "scope": "Namespaced",
                 "names": {"kind": "PodMonitor", "plural": "podmonitors"},
                 "versions": [{"name": "v1", "served": True, "storage": True, "schema": {"openAPIV3Schema": {
                     "type": "object", "x-kubernetes-preserve-unknown-fields": True}}}]}})


def publish_external_names(rig):
    """Stands in for ExternalDNS."""
    rig.kubelet.aliases = {
        host: f"{service['metadata']['name']}.{DOMAIN}" for service in rig.list("services")
        if (host := service["metadata"].get("annotations", {}).get("external-dns.alpha.kubernetes.io/hostname"))}


def check_zones(cluster, outside):
    brokers = {b.node_id: (b.host, b.port, b.rack) for b in outside.ask(wire.metadata).brokers}
    check(brokers == {i: (f"kafka-{i}.example.com", 9094, rack) for i, rack in RACKS.items()},
          "only the brokers are advertised, with their external hosts and their zones as racks", brokers)
    check(sorted(outside.voters()) == [0, 1, 2], "only the dedicated controllers vote")
    zones = {i: MACHINES[model["spec"]["nodeName"]] for i, model in cluster.pods().items()}
    check(zones == RACKS | dict(enumerate(RACKS.values())), "each pod runs in its pool's zone", zones)


def check_registry(clients):
    def register(password):
        login = base64.b64encode(f"admin:{password}".encode()).decode()
        conn = http.client.HTTPSConnection(f"main.{DOMAIN}", 8081, timeout=PATIENCE, context=clients.tls)
        with contextlib.closing(conn):
            conn.request("POST", "/subjects/notes-value/versions", json.dumps({"schema": '"string"'}),
                         {"Authorization": f"Basic {login}", "Content-Type": "application/json"})
            return conn.getresponse().status

    statuses = register("wrong"), register(clients.password)
    check(statuses == (401, 200), "the registry takes a schema over HTTPS, and only with the password", statuses)


def check_metrics(rig):
    monitor = rig.wait(lambda: rig.get("podmonitors", "main"), "the PodMonitor exists")["spec"]
    (endpoint,), scraped = monitor["podMetricsEndpoints"], []
    for model in rig.list("pods", ",".join(map("=".join, monitor["selector"]["matchLabels"].items()))):
        ports = {port["name"]: port["containerPort"] for port in model["spec"]["containers"][0]["ports"]}
        _, text = rig.kubelet.pods[model["metadata"]["name"]].get(endpoint["path"], ports[endpoint["port"]], PATIENCE)
        scraped.append("fluxmq_raft_applied_index" in text)
    check(scraped == [True] * 6, "the PodMonitor leads to the metrics of all six nodes", scraped)


def served_expiry(cluster, tls):
    """When the certificate expires that all TLS ports of all nodes serve, or 0 while they differ."""
    found = set()
    for model in cluster.pods().values():
        host = f"{model['metadata']['name']}.main-nodes.{DOMAIN}"
        for port in [port for port in model["spec"]["containers"][0]["ports"] if port["name"] != "http"]:
            with (socket.create_connection((model["status"]["podIP"], port["containerPort"]), PATIENCE) as plain,
                  tls.wrap_socket(plain, server_hostname=host) as conn):
                found.add(ssl.cert_time_to_seconds(conn.getpeercert()["notAfter"]))
    return found.pop() if len(found) == 1 else 0


def check_renewal(rig, cluster, tls):
    """`tls` trusts the first authority, so each handshake also shows that the authority has stayed."""
    def served(condition, what):
        return rig.wait(lambda: (end := served_expiry(cluster, tls)) and condition(end) and end, what)

    cluster.patch(tls={"certificateLifetime": f"{SHORT_LIFETIME_SECONDS}s"})
    first = served(lambda end: end <= time.time() + SHORT_LIFETIME_SECONDS, "all ports serve a short certificate")
    served(lambda end: end > first, "all ports serve its renewal, for which nothing was edited")
    cluster.patch(tls={"certificateLifetime": None})


def test_zones(rig):
    # In the rig, the operator shares its network with the Services, and its health port is also the registry's.
    rig.operator.stop()
    rig.operator.arguments.append("--health-address=127.0.0.1:8081")
    rig.operator.start()
    define_pod_monitors(rig)
    cluster = apply_example(rig, "zones.yaml")
    cluster.patch(minReadySeconds=2, moveBytesPerSecond=20_000_000)
    uids = cluster.wait_settled().uids()
    publish_external_names(rig)
    outside = cluster.clients([("kafka-bootstrap.example.com", 9094)])
    load = cluster.start_load(clients=outside)
    check_zones(cluster, outside)
    check_registry(outside)
    check_metrics(rig)
    check_renewal(rig, cluster, outside.tls)

    cluster.patch_pool("a", replicas=2)
    rig.wait(lambda: rig.get("services", "main-external-101"), "the new broker has a Service")
    publish_external_names(rig)
    cluster.wait_settled()
    replicas = [sorted(p.replicas) for p in cluster.clients([("kafka-101.example.com", 9094)]).partitions().values()]
    check(set(map(tuple, replicas)) == {(100, 200, 300), (101, 200, 300)},
          "the new broker has a certificate for its host, and shares the replicas of its zone", replicas)
    check(cluster.uids().items() > uids.items(), "neither the renewals nor the growth has restarted a pod")

    cluster.patch(restartedAt="once")
    cluster.wait_settled()
    check(sorted(cluster.disrupted()) == sorted(cluster.pods()), "a roll restarts each node once", cluster.disrupted())
    outside.wait_for_writes(load.topic)
    cluster.check_load(load)


def test_first_record(rig):
    """The rig has no `kubectl exec`, so the guide's commands enter the container directly."""
    guide = (ROOT / "docs/deploy/kubernetes-operator.md").read_text()
    check((EXAMPLES / "cluster.yaml").read_text().partition("\n")[2] in guide, "the guide shows the example")
    cluster = apply_example(rig, "cluster.yaml")
    name, options = re.search(r'exec -i (\S+) -- fluxmq "\$@" (.*); }', guide).groups()
    for stdin, words in re.findall(r"(?m)^(?:echo (\w+) \| )?fmq (.*)", guide):
        done = rig.kubelet.pods[name].container.execute("fluxmq", *shlex.split(f"{words} {options}"), stdin=stdin)
        check(done.returncode == 0, f"the guide's `{words}` succeeds", done)
    check(done.stdout == "hello\n", "the record is read back", done)
    check({len(p.replicas) for p in cluster.clients().partitions().values()} == {3}, "the topic has three replicas")


def test_own_secrets(rig):
    """The first cluster only provides a certificate with the right names."""
    single = [pool(replicas=1, voters=1, podTemplate={"secretMounts": ["mine"]})]
    first = rig.cluster(pools=single)
    issued = rig.wait(lambda: rig.get("secrets", "main-tls"), "a certificate is issued")
    first.delete()
    for name in ("main-tls", "main-ca"):
        rig.delete("secrets", name)
    rig.plane.call("POST", rig.path("secrets"), {"metadata": {"name": "mine"}, "data": issued["data"]})

    key = "sasl.oauthbearer.client.credentials.client.secret"
    cluster = rig.cluster(pools=single, tls={"existingSecret": "mine"},
                          config={key: "${dir:/etc/fluxmq/mounts/mine:password}"})
    cluster.wait_condition("Blocked", words="cannot resolve")
    cluster.patch(config={key: "${dir:/etc/fluxmq/mounts/mine:tls.key}"})
    check(list(cluster.wait_settled().clients().nodes) == [0], "the node serves the user's certificate")
    check(not rig.get("secrets", "main-ca") and rig.get("secrets", "mine")["data"] == issued["data"],
          "the operator has made no authority, and has left the user's Secret alone")


def test_one_plain_node(rig):
    cluster = rig.cluster(pools=[pool(firstId=5, replicas=1, voters=1)], tls={"enabled": False},
                          sasl={"enabled": False},
                          external={"enabled": True, "type": "NodePort", "allowWithoutSasl": True}).wait_settled()
    advertised = cluster.clients([(HOST, 30090)]).nodes[5].address
    check(advertised == (HOST, 30096), "the node advertises its machine and its node port", advertised)
    check_records(f"{HOST}:30090")

    # O6: only the container restarts, so the init container does not format the empty volume.
    pod = cluster.pod(5)
    old = pod.container
    cluster.keep_down(5)
    old.process.wait(PATIENCE)
    (pod.volumes["data"] / "data").rename(pod.volumes["data"] / "lost")
    cluster.bring_up(5)
    rig.wait(lambda: pod.container is not old and pod.get("/live")[0] == 200, "the container has restarted")
    rig.check_stays(lambda: pod.get("/ready")[0] != 200, "the only voter forms no second cluster on an empty volume")
