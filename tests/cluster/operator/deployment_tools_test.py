"""Helm and Prometheus see whether a cluster has reached its spec."""

import json
import urllib.request

from tests.cluster.containers.pod import MISSING_IMAGE
from tests.cluster.operator.cluster import Cluster, default_spec, pool
from tests.cluster.operator.marks import SCENARIO
from tests.cluster.operator.names import API_VERSION
from tests.support.harness.checks import check

pytestmark = SCENARIO
ONE = [pool(replicas=1, voters=1)]


def deploys(rig, seconds, **spec):
    chart = rig.directory / "team-chart"
    (chart / "templates").mkdir(parents=True, exist_ok=True)
    (chart / "Chart.yaml").write_text("{apiVersion: v2, name: team, version: 1.0.0}")
    (chart / "templates/cluster.yaml").write_text(json.dumps({
        "apiVersion": API_VERSION, "kind": "FluxmqCluster", "metadata": {"name": "main"},
        "spec": {**default_spec(), "pools": ONE, **spec}}))
    done = rig.plane.run("helm", "upgrade", "--install", "team", chart, "-n", rig.namespace, "--wait",
                         f"--timeout={seconds}s")
    assert done.returncode == 0 or "not ready" in done.stderr, done.stderr
    return done.returncode == 0


def exported():
    """Returns the conditions that the operator's metric calls true."""
    with urllib.request.urlopen("http://127.0.0.1:8080/metrics", timeout=30) as response:
        return {line.split('"')[-2] for line in response.read().decode().splitlines()
                if line.startswith("fluxmq_operator_cluster_condition{") and line.endswith(" 1")}


def test_helm_waits(rig):
    cluster = Cluster(rig, "main")
    rig.operator.stop()
    check(not deploys(rig, 5, image=MISSING_IMAGE), "a resource that no operator has seen is no success")
    rig.operator.start()
    cluster.wait_condition("Stalled", words="cannot be pulled")
    check(not deploys(rig, 5, image=MISSING_IMAGE), "a stalled cluster is no success")
    check(exported() == {"Blocked", "Stalled"}, "the metric shows it", exported())
    check(deploys(rig, 280) and cluster.is_settled(), "with a good image, Helm returns when the cluster has settled")
    check(exported() == {"Available", "Ready"}, "the metric follows", exported())
    check(deploys(rig, 280, paused=True), "a pause alone is a success")
    cluster.patch(restartedAt="now")
    cluster.wait_condition("Ready", "False", "Paused")
    cluster.delete()
    rig.wait(lambda: not exported(), "the deleted cluster has no series")
