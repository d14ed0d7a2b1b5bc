"""A rig whose only machine is the guest of containers/guest.py. The operator is a pod there, as its chart defines it.

No proxy sees the operator's writes, so what the real kubelet reports about the pods is the evidence.
"""

import contextlib
import functools
import re
import shutil

from tests.cluster.containers import image
from tests.cluster.containers.control_plane import GUEST_CONTROLLERS
from tests.cluster.containers.guest import Guest
from tests.cluster.containers.guest_files import GuestFiles, image_config
from tests.cluster.containers.informer import Informer
from tests.cluster.containers.network import in_background
from tests.cluster.operator import process
from tests.cluster.operator.cluster import Cluster, is_ready
from tests.cluster.operator.names import NAMESPACE, NODE_LABEL
from tests.cluster.operator.rig import WAIT_SECONDS, Rig, open_kubernetes
from tests.support.harness import go
from tests.support.harness.provision import run

EXAMPLE = go.OPERATOR / "examples/cluster.yaml"
NODE_IMAGE = re.search(r"image: (\S+)", EXAMPLE.read_text())[1]
OPERATOR_REPOSITORY = "registry.example.com/fluxmq-operator"


def containers(pod):
    return pod["status"].get("initContainerStatuses", []) + pod["status"].get("containerStatuses", [])


class GuestCluster(Cluster):
    # A faster or less patient producer would use up the emulated CPU with its requests and handshakes.
    load_interval_ms = 5000
    producer_options = ["message.timeout.ms=0", "request.timeout.ms=60000", "socket.timeout.ms=90000",
                        "retry.backoff.ms=2000", "reconnect.backoff.ms=2000",
                        "topic.metadata.refresh.fast.interval.ms=2000"]

    def clients(self, bootstrap=None):
        """They copy the volumes when they first need them."""
        clients, claims = super().clients(bootstrap), self.claims()
        volumes = functools.cache(lambda: self.rig.guest.export("/volumes"))
        clients.log_dir = lambda node: volumes() / claims[node]["spec"]["volumeName"] / "data"
        return clients


class GuestRig(Rig):
    def __init__(self, kubelet, guest):
        super().__init__(kubelet, operator=None)
        self.guest, self.informer = guest, Informer(self.plane, "/api/v1/pods")
        self.history = {}  # the last state of every pod, by its UID
        self.changes = {}  # (UID, "ready" or "stops") -> the name of the node's pod, in the order of first occurrence
        in_background(kubelet.noting_failure, self.informer.follow, self.note_pods)

    def note_pods(self):
        for pod in self.informer.objects.values():
            meta = pod["metadata"]
            self.history[meta["uid"]] = pod
            if NODE_LABEL in meta.get("labels", {}) and (is_ready(pod) or "deletionTimestamp" in meta):
                self.changes.setdefault((meta["uid"], "ready" if is_ready(pod) else "stops"), meta["name"])

    def failures(self):
        return self.kubelet.failures + self.guest.failures() + [
            f"the kubelet has restarted {status['name']} of {pod['metadata']['name']}: {status['lastState']}"
            for pod in list(self.history.values()) for status in containers(pod) if status["restartCount"]]

    def wait(self, condition, what=None, timeout=4 * WAIT_SECONDS):
        return super().wait(condition, what, timeout)

    def install_operator(self):
        done = self.plane.run("helm", "install", process.RELEASE, process.CHART, "-n", process.NAMESPACE,
                              "--set", f"image.repository={OPERATOR_REPOSITORY},watchNamespaces={{{NAMESPACE}}}",
                              "--set", "resources.requests.cpu=150m")  # Three nodes and a Job request the rest.
        assert done.returncode == 0, done.stderr
        self.wait(lambda: any(is_ready(pod) for (namespace, _), pod in self.informer.objects.items()
                              if namespace == process.NAMESPACE), "the operator's pod is ready")

    def operator_log(self):
        done = self.plane.run("kubectl", "-n", process.NAMESPACE, "logs", f"deployment/{process.RELEASE}")
        assert done.returncode == 0, done.stderr
        return done.stdout

    def print_state(self, kept):
        """Copies the logs of the control plane, the guest and its pods to the folder `kept`."""
        for resource in ("events", "pods", "fluxmqclusters"):
            print(self.plane.run("kubectl", "get", resource, "--all-namespaces").stdout)
        print(f"All logs are in {kept}")
        shutil.rmtree(kept, ignore_errors=True)
        kept.mkdir(parents=True)
        run("cp", *self.directory.glob("*.log"), kept)
        if not self.guest.failures():
            shutil.move(self.guest.export("/var/log"), kept / "guest")


def make_files(fluxmq, directory):
    """The images come from the Containerfiles' scripts and last stages, so the operator is optimized."""
    files = GuestFiles(directory)
    image.make_root(fluxmq, directory / "node")
    files.add_image(NODE_IMAGE, directory / "node", image_config(image.CONTAINERFILE))
    run(*go.command("./rootfs.sh", directory / "operator", flags=()))
    files.add_image(f"{OPERATOR_REPOSITORY}:{NODE_IMAGE.partition(':')[2]}", directory / "operator",
                    image_config(go.OPERATOR / "Containerfile"))
    return files


@contextlib.contextmanager
def open_guest_rig(fluxmq, directory):
    """Yields the rig while the guest boots. The calling process stays in the new namespaces."""
    files = make_files(fluxmq, directory / "guest")
    with open_kubernetes(fluxmq, directory, GUEST_CONTROLLERS, machines={}) as kubelet, contextlib.ExitStack() as stack:
        rig = GuestRig(kubelet, stack.enter_context(contextlib.closing(Guest(kubelet.plane, files))))
        stack.callback(lambda: [load.kill() for load in rig.loads])
        for name in (process.NAMESPACE, NAMESPACE):
            rig.add_namespace(name)
        yield rig
