"""A control plane, machines and the operator, in new network and mount namespaces. smallest_test.py shows its use."""

import base64
import contextlib
import ctypes
import functools
import os
import time
from pathlib import Path

from tests.cluster.containers.control_plane import CONTROLLERS, ControlPlane, find_programs
from tests.cluster.containers.image import Image
from tests.cluster.containers.kubelet import MACHINES, Kubelet
from tests.cluster.containers.network import Network
from tests.cluster.operator import process
from tests.cluster.operator.cluster import Cluster, default_spec
from tests.cluster.operator.names import API_VERSION, GROUPS, NAMESPACE
from tests.runner import namespaces
from tests.support.harness.checks import check, say
from tests.support.harness.cluster import PATIENCE
from tests.support.harness.load.noted import Tools
from tests.support.harness.wait import eventually, patiently

WAIT_SECONDS, POLL_SECONDS = 8 * PATIENCE, 0.5
PR_SET_CHILD_SUBREAPER = 36


class Rig:
    """A `resource` is a plural in lower case, such as "pods" or "fluxmqtopics"."""

    def __init__(self, kubelet, operator):
        self.kubelet, self.operator, self.plane, self.directory = kubelet, operator, kubelet.plane, kubelet.directory
        self.namespace, self.loads, self.began = NAMESPACE, [], time.monotonic()

    @functools.cached_property
    def tools(self):
        return Tools(self.directory, None, clients=["librdkafka"])

    def add_image(self, name, binary):
        self.kubelet.images[name] = Image(binary, self.directory, f"rootfs-{len(self.kubelet.images)}")

    def add_namespace(self, name):
        self.plane.call("POST", "/api/v1/namespaces",
                        {"metadata": {"name": name, "labels": {"pod-security.kubernetes.io/enforce": "restricted"}}})

    def cluster(self, name="main", **spec):
        """Creates a FluxmqCluster, and does not wait. `spec` replaces fields of default_spec()."""
        self.create("FluxmqCluster", name, {**default_spec(), **spec})
        return Cluster(self, name)

    # ---- objects ----

    def path(self, resource, name=""):
        group = f"/apis/{GROUPS[resource]}" if resource in GROUPS else "/api/v1"
        return f"{group}/namespaces/{self.namespace}/{resource}/{name}".rstrip("/")

    def create(self, kind, name, spec, **metadata):
        """Creates one of the operator's resources. Raises ApiError if the API server refuses it."""
        return self.plane.call("POST", self.path(f"{kind.lower()}s") + "?fieldValidation=Strict", {
            "apiVersion": API_VERSION, "kind": kind, "metadata": {"name": name, **metadata}, "spec": spec})

    def get(self, resource, name):
        """Returns None if the object does not exist."""
        return self.plane.find(self.path(resource, name))

    def list(self, resource, selector=""):
        return self.plane.call("GET", f"{self.path(resource)}?labelSelector={selector}")["items"]

    def patch(self, resource, name, changes):
        """A merge patch: None removes a field, and a list is replaced whole. Raises ApiError."""
        return self.plane.call("PATCH", self.path(resource, name) + "?fieldValidation=Strict", changes)

    def delete(self, resource, name):
        self.plane.call("DELETE", self.path(resource, name), {"propagationPolicy": "Background"})

    def secret(self, name):
        return {key: base64.b64decode(value).decode() for key, value in self.get("secrets", name)["data"].items()}

    def conditions(self, resource, name):
        """Returns the conditions by their type, without those that describe an older spec."""
        model = self.get(resource, name) or {}
        status = model.get("status", {})
        return {found["type"]: found for found in status.get("conditions", [])
                if found.get("observedGeneration", status.get("observedGeneration")) == model["metadata"]["generation"]}

    def kubectl(self, *words, stdin=""):
        """Returns the finished process."""
        return self.plane.run("kubectl", "-n", self.namespace, *words, stdin=stdin)

    # ---- waiting ----

    def failures(self):
        return self.kubelet.failures + self.operator.failures()

    def guarded(self, condition):
        self.plane.check_running()
        if failures := self.failures():
            raise RuntimeError(failures[0])
        return condition()

    def say(self, text):
        say(f"[{time.monotonic() - self.began:.0f} s] {text}")

    def wait(self, condition, what=None, timeout=WAIT_SECONDS):
        """Returns the first true result. A crash, a missing right or a second disruption ends the wait at once."""
        what = what or condition.__doc__ or condition.__name__
        self.say(f"waiting: {what}")
        return patiently(lambda: self.guarded(condition), timeout, POLL_SECONDS, what)

    def wait_condition(self, resource, name, kind, status="True", words=""):
        """Returns the condition. Its reason or its message must contain `words`."""
        def matching():
            found = self.conditions(resource, name).get(kind)
            return found and found["status"] == status and words in f"{found['reason']} {found['message']}" and found
        return self.wait(matching, f"{name} has {kind}={status} {words}")

    def check_stays(self, condition, what, seconds=15):
        return check(not eventually(lambda: not self.guarded(condition), seconds, POLL_SECONDS), what)

    def writes_during(self, seconds):
        before = len(self.operator.writes)
        eventually(lambda: self.guarded(lambda: False), seconds, POLL_SECONDS)
        return self.operator.writes[before:]


def living_children():
    found = []
    for file in Path("/proc").glob("[0-9]*/stat"):
        with contextlib.suppress(OSError):
            name, _, rest = file.read_text().rpartition(")")
            state, parent = rest.split()[:2]
            if int(parent) == os.getpid() and state != "Z":
                found.append(name + ")")
    return found


def check_nothing_left(directory):
    check(eventually(lambda: not living_children(), PATIENCE, POLL_SECONDS), "no process is left", living_children())
    mounts = [line for pid in (os.getpid(), os.getppid())
              for line in Path(f"/proc/{pid}/mountinfo").read_text().splitlines() if f"{directory}/" in line]
    check(not mounts, "no mount is left", mounts)


@contextlib.contextmanager
def open_kubernetes(fluxmq, directory, controllers=CONTROLLERS, machines=MACHINES):
    """Yields the stand-in for the machines. The calling process stays in the new namespaces."""
    programs = find_programs()
    namespaces.enter(["mount", "net"])
    ctypes.CDLL(None).prctl(PR_SET_CHILD_SUBREAPER, 1, 0, 0, 0)  # Orphans become children of this process.
    with contextlib.ExitStack() as stack:
        network = stack.enter_context(contextlib.closing(Network(directory)))
        plane = stack.enter_context(contextlib.closing(ControlPlane(programs, directory, controllers)))
        image = Image(fluxmq, directory)
        yield stack.enter_context(contextlib.closing(Kubelet(plane, image, network, directory, machines)))
    check_nothing_left(directory)


@contextlib.contextmanager
def open_rig(fluxmq, directory):
    binary = process.build()
    with open_kubernetes(fluxmq, directory) as kubelet, contextlib.ExitStack() as stack:
        rig = Rig(kubelet, process.Operator(kubelet, binary))
        stack.callback(rig.operator.stop)
        stack.callback(lambda: [load.kill() for load in rig.loads])
        for name in (process.NAMESPACE, NAMESPACE):
            rig.add_namespace(name)
        rig.operator.install()
        rig.wait(lambda: rig.plane.find(rig.path("fluxmqclusters")), "the API server serves the operator's resources")
        rig.say(f"the rig's logs are in {directory}")
        yield rig
