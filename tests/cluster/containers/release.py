"""One installation of the chart, in a namespace that enforces the `restricted` Pod Security Standard."""

import base64
import json

from tests.cluster.containers.clients import Clients
from tests.cluster.containers.image import PACKAGING
from tests.cluster.containers.network import CACHE_SECONDS
from tests.support.harness import provision
from tests.support.harness.cluster import PATIENCE
from tests.support.harness.wait import patiently

CHART = PACKAGING / "helm"


def released_chart(directory, level=None):
    """Returns an archive of the last release's chart, or of the last one with that highest feature level."""
    archive = directory / "released-chart.tgz"
    provision.run("git", "archive", "--prefix=fluxmq/", "-o", archive,
                  f"{provision.release_commit(level)}:{CHART.relative_to(provision.ROOT)}")
    return archive


class Release:
    """The release and its namespace have the same name."""

    def __init__(self, kubelet, name, values, chart=CHART):
        self.kubelet, self.plane, self.namespace = kubelet, kubelet.plane, name
        self.name, self.path = f"{name}-fluxmq", f"/api/v1/namespaces/{name}"
        self.values = {"minReadySeconds": 0, **values}
        self.chart, self.flags = chart, []  # for `helm upgrade`
        self.plane.call("POST", "/api/v1/namespaces",
                        {"metadata": {"name": name, "labels": {"pod-security.kubernetes.io/enforce": "restricted"}}})

    def helm(self, verb, *arguments, stdin=""):
        return self.plane.run("helm", "-n", self.namespace, verb, self.namespace, *arguments, stdin=stdin)

    def kubectl(self, *arguments, stdin=""):
        return self.plane.run("kubectl", "-n", self.namespace, *arguments, stdin=stdin)

    def apply(self, **changes):
        """Deploys with `helm template` and kubectl. The changes are not kept."""
        rendered = self.helm("template", self.chart, "-f", "-", stdin=json.dumps({**self.values, **changes}))
        return rendered if rendered.returncode else self.kubectl("apply", "-f", "-", stdin=rendered.stdout)

    def try_upgrade(self, **changes):
        done = self.helm("upgrade", self.chart, "--install", *self.flags, "-f", "-",
                         stdin=json.dumps({**self.values, **changes}))
        if done.returncode == 0:
            self.values.update(changes)
        return done

    def upgrade(self, **changes):
        """Returns what helm has printed."""
        done = self.try_upgrade(**changes)
        if done.returncode:
            raise RuntimeError(done.stderr)
        return done.stdout

    def uninstall(self):
        self.helm("uninstall").check_returncode()
        self.wait(lambda: not self.pods())

    def wait(self, condition, restarts=0):
        """Each restart of a pod waits for the DNS."""
        def holds():
            if self.kubelet.failures:
                raise RuntimeError(self.kubelet.failures[0])
            return condition()
        return patiently(holds, 3 * PATIENCE + restarts * CACHE_SECONDS, 0.2)

    def wait_rolled_out(self):
        def rolled_out():
            model = self.stateful_set()
            status, pods = model["status"], self.pods()
            return (status.get("observedGeneration") == model["metadata"]["generation"]
                    and len(pods) == model["spec"]["replicas"] and all(self.is_ready(pod) for pod in pods.values())
                    and all(pod["metadata"]["labels"]["controller-revision-hash"] == status["updateRevision"]
                            for pod in pods.values()))
        self.wait(rolled_out, self.stateful_set()["spec"]["replicas"])

    @staticmethod
    def is_ready(pod):
        return "deletionTimestamp" not in pod["metadata"] and any(
            (c["type"], c["status"]) == ("Ready", "True") for c in pod["status"].get("conditions", []))

    def stateful_set(self):
        return self.plane.call("GET", f"/apis/apps/v1/namespaces/{self.namespace}/statefulsets/{self.name}")

    def has_formed(self):
        """Whether the chart has recorded that its single voter must form no further cluster."""
        return "data" in (self.plane.find(f"{self.path}/configmaps/{self.name}-formed") or {})

    def pods(self):
        """Node id -> the pod's object."""
        listing = self.plane.call("GET", f"{self.path}/pods?labelSelector=app.kubernetes.io/name=fluxmq")
        return {int(pod["metadata"]["labels"]["apps.kubernetes.io/pod-index"]): pod for pod in listing["items"]}

    def uids(self):
        return {i: pod["metadata"]["uid"] for i, pod in self.pods().items()}

    def pod(self, node):
        """The kubelet's latest pod of that node, or None."""
        return self.kubelet.pods.get(f"{self.name}-{node}")

    def evict(self, node):
        """Asks as `kubectl drain` does, but changes nothing. Returns the HTTP status."""
        name = f"{self.name}-{node}"
        return self.plane.request("POST", f"{self.path}/pods/{name}/eviction?dryRun=All",
                                  {"apiVersion": "policy/v1", "kind": "Eviction", "metadata": {"name": name}})[0]

    def secret(self, name, key):
        return base64.b64decode(self.plane.call("GET", f"{self.path}/secrets/{name}")["data"][key]).decode()

    def internal_addresses(self):
        return [(f"{self.name}{suffix}.{self.namespace}.svc.cluster.local", 9092) for suffix in ("", "-nodes")]

    def clients(self, bootstrap=None, authority=None, password=None):
        return Clients(bootstrap or self.internal_addresses(), lambda node: self.pod(node).volumes["data"] / "data",
                       authority, password)
