"""Tests the operator's chart and process: rights, namespaces, the lease, probes, metrics and uninstalling."""

import contextlib
import signal
import urllib.request

from tests.cluster.operator.marks import SCENARIO
from tests.cluster.operator.names import NAMESPACE as SERVED
from tests.cluster.operator.process import CHART, NAMESPACE, RELEASE
from tests.support.harness.checks import check
from tests.support.harness.cluster import PATIENCE

pytestmark = SCENARIO

LEASES = f"/apis/coordination.k8s.io/v1/namespaces/{NAMESPACE}/leases"
# A dry run needs the right to create pods. Every scenario fails if the operator really creates one.
NEVER = [("create", "pods/exec"), ("create", "serviceaccounts/token"), ("delete", "namespaces"),
         ("delete", "persistentvolumes"), ("patch", "nodes"), ("patch", "fluxmqclusters", "fluxmq.io"),
         ("delete", "fluxmqtopics", "fluxmq.io"), ("create", "rolebindings", "rbac.authorization.k8s.io")]


def may(rig, namespace, verb, path, group=""):
    resource, _, subresource = path.partition("/")
    review = {"user": f"system:serviceaccount:{NAMESPACE}:{RELEASE}", "resourceAttributes": {
        "namespace": namespace, "verb": verb, "group": group, "resource": resource, "subresource": subresource}}
    answer = rig.plane.call("POST", "/apis/authorization.k8s.io/v1/subjectaccessreviews", {"spec": review})
    return answer["status"]["allowed"]


def fetch(rig, port, path):
    """`port` is the name of a port of the Deployment. Returns an empty text after an error."""
    (number,) = (entry["containerPort"] for entry in rig.operator.container["ports"] if entry["name"] == port)
    direct = urllib.request.build_opener(urllib.request.ProxyHandler({}))
    with contextlib.suppress(OSError), direct.open(f"http://127.0.0.1:{number}{path}", timeout=PATIENCE) as response:
        return response.read().decode()
    return ""


def check_rights(rig):
    check(may(rig, "default", "get", "secrets"), "by default, the operator has rights in every namespace")
    for right in NEVER:
        check(not may(rig, SERVED, *right), f"the operator may not {right[0]} {right[1]}")
    for value in ("watchNamespace={kafka}", "watchNamespaces=kafka", "watchNamespaces[0]=", "logLevel=loud"):
        done = rig.plane.run("helm", "upgrade", RELEASE, CHART, "-n", NAMESPACE, "--set", value)
        check(done.returncode and "schema" in done.stderr, f"the chart refuses {value}", done.stderr)


def check_standby(rig):
    rig.plane.call("POST", LEASES, {"metadata": {"name": RELEASE},
                                    "spec": {"holderIdentity": "another", "leaseDurationSeconds": 3600}})
    rig.add_namespace("second")
    rig.operator.arguments = []
    rig.operator.install("--set", f"watchNamespaces={{{SERVED},second}}")
    rig.wait(lambda: not may(rig, "default", "get", "secrets"), "the operator has lost its rights in other namespaces")
    for probe in (rig.operator.container[f"{kind}Probe"]["httpGet"] for kind in ("startup", "liveness", "readiness")):
        rig.wait(lambda probe=probe: fetch(rig, probe["port"], probe["path"]), f"{probe['path']} answers")
    for namespace in ("default", "second", SERVED):
        rig.namespace = namespace
        rig.create("FluxmqTopic", "orders", {"cluster": "missing", "partitions": 1})
    rig.check_stays(lambda: not rig.operator.writes, "without the lease, the operator writes nothing", 5)


def check_leader(rig):
    rig.plane.call("PATCH", f"{LEASES}/{RELEASE}", {"spec": {"holderIdentity": ""}})
    for namespace in ("second", SERVED):
        rig.namespace = namespace
        rig.wait_condition("fluxmqtopics", "orders", "Ready", "False", "missing")
    check(not any("/default/" in write.path for write in rig.operator.writes), "another namespace is left alone")
    check("controller_runtime_reconcile_total" in fetch(rig, "metrics", "/metrics"), "the operator serves metrics")
    rig.plane.processes["kube-apiserver"].send_signal(signal.SIGSTOP)
    try:
        rig.check_stays(lambda: "Failed to renew lease" not in rig.operator.log.read_text(),
                        "the operator keeps its lease while the API server stalls", 15)
    finally:
        rig.plane.processes["kube-apiserver"].send_signal(signal.SIGCONT)
    rig.kubelet.can_pull = lambda *_: False  # No node needs to run.
    rig.cluster()
    rig.wait(lambda: rig.list("secrets") and rig.list("jobs"), "the operator begins to form a cluster")

    process, rig.operator.process = rig.operator.process, None
    process.terminate()
    check(process.wait(2 * PATIENCE) == 0, "after SIGTERM, the operator exits with 0")
    check(not rig.plane.find(f"{LEASES}/{RELEASE}")["spec"].get("holderIdentity"), "it has released the lease")


def test_installation(rig):
    rig.operator.stop()
    check_rights(rig)
    check_standby(rig)
    check_leader(rig)
    done = rig.plane.run("helm", "uninstall", RELEASE, "-n", NAMESPACE)
    assert done.returncode == 0, done.stderr
    rig.check_stays(lambda: rig.get("fluxmqclusters", "main") and rig.get("fluxmqtopics", "orders"),
                    "uninstalling keeps the resources", 5)
