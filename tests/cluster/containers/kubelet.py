"""Stands in for the machines of a Kubernetes cluster. It runs the pods that the real scheduler has placed.

It knows only what the chart and the operator use. Each pod gets a new address.
"""

import threading
import time
import traceback

from tests.cluster.containers.informer import Informer
from tests.cluster.containers.network import in_background
from tests.cluster.containers.pod import TICK_SECONDS, Pod
from tests.cluster.containers.services import Services
from tests.cluster.containers.storage import VOLUMES, ZONE, Storage
from tests.support.harness.cluster import PATIENCE

ZONES = ("zone-a", "zone-b", "zone-c")
MACHINES = {f"machine-{i}": ZONES[i % len(ZONES)] for i in range(9)}


class Kubelet:
    """If a server crashes or fails a probe, it is restarted and noted in `failures`, which fails the test.

    A server is a pod with `restartPolicy: Always`. The pod of a Job or of a Helm hook may fail.
    """

    def __init__(self, plane, image, network, directory, machines=MACHINES):
        self.machines = machines
        self.plane, self.image, self.network, self.directory = plane, image, network, directory
        self.pods = {}  # the latest pod of each name
        self.history = {}  # every pod, by its UID
        self.failures, self.threads, self.is_closed = [], [], False
        self.storage, self.services = Storage(plane, directory, MACHINES), Services()

        # A test may change these at any time.
        self.before_start = self.before_stop = lambda pod: None  # only for servers
        self.images = {}  # name -> Image; other names get `image`, except the faulty ones of pod.py
        self.can_pull = lambda pod, image: True
        self.kept_down = set()  # the names of pods that neither start nor restart
        self.allows_crashes = False
        self.publishes_names = threading.Event()
        self.publishes_names.set()
        self.aliases = {}  # a name in an outside DNS -> the name of a Service

        for name, zone in machines.items():
            plane.call("POST", "/api/v1/nodes", {
                "metadata": {"name": name, "labels": {"kubernetes.io/hostname": name, ZONE: zone}},
                "status": {"allocatable": {"cpu": "8", "memory": "8Gi", "pods": "20"},
                           "conditions": [{"type": "Ready", "status": "True"}]}})
        self.threads.append(in_background(self.noting_failure, self.follow))

    def close(self):
        """Kills all containers."""
        self.is_closed = True
        self.threads[0].join(PATIENCE)
        for pod in self.history.values():
            pod.is_gone = True
            pod.kill()
        for thread in self.threads:
            thread.join(PATIENCE)
        self.storage.close()

    def note_crash(self, text):
        if not self.allows_crashes:
            self.failures.append(text)

    def noting_failure(self, function, *arguments):
        try:
            function(*arguments)
        except Exception:  # The main thread reports it.
            if not self.is_closed:
                self.failures.append(traceback.format_exc())

    def watch(self, path, on_change=lambda: None):
        """Returns a function that gives the current objects."""
        informer = Informer(self.plane, path)
        in_background(self.noting_failure, informer.follow, on_change)
        return lambda: informer.objects.values()

    def follow(self):
        pods, services, slices, claims, volumes = map(self.watch, [
            "/api/v1/pods", "/api/v1/services", "/apis/discovery.k8s.io/v1/endpointslices",
            "/api/v1/persistentvolumeclaims", VOLUMES])
        for path in ("/api/v1/secrets", "/api/v1/configmaps"):
            self.watch(path, self.outdate_files)
        while not self.is_closed:
            self.follow_pods({model["metadata"]["uid"]: model for model in pods()})
            self.storage.serve(claims(), volumes())
            names = self.services.route(services(), slices())
            names.update({alias: names.get(name, []) for alias, name in self.aliases.items()})
            self.network.names = names if self.publishes_names.is_set() else {}
            time.sleep(TICK_SECONDS)

    def outdate_files(self):
        for pod in list(self.history.values()):
            pod.has_old_files = True

    def follow_pods(self, models):
        for uid, pod in self.history.items():
            pod.model, pod.is_gone = models.get(uid, pod.model), uid not in models
        for uid, model in models.items():
            if uid not in self.history and model["spec"].get("nodeName") in self.machines:
                pod = Pod(self, model, self.network.attach())
                self.pods[pod.name] = self.history[uid] = pod
                self.threads.append(in_background(self.noting_failure, pod.run))
