"""Checks from outside that the operator disrupts one node of a cluster at a time (O1).

A disruption begins when the operator evicts or deletes a pod, or shrinks or deletes its StatefulSet. It ends when a
later pod of that name has been ready, or when the pod has stopped and the StatefulSet does not want it back. Until
then, the operator must not disrupt another node that serves. It may replace a pod that does not serve (O3).
"""

import contextlib
import threading

from tests.cluster.operator.names import CLUSTER_LABEL, node_id
from tests.support.harness.checks import say


def cluster_of(pod):
    return pod.namespace, pod.model["metadata"].get("labels", {}).get(CLUSTER_LABEL)


def set_of(pod):
    return pod.name.rpartition("-")[0]


class Disruptions:
    def __init__(self, kubelet):
        self.kubelet, self.lock = kubelet, threading.Lock()
        self.pods, self.violations = [], []  # the pods that the operator has disrupted, in order

    def is_wanted(self, pod):
        model = self.kubelet.plane.find(
            f"/apis/apps/v1/namespaces/{pod.model['metadata']['namespace']}/statefulsets/{set_of(pod)}")
        if not model or "deletionTimestamp" in model["metadata"]:
            return False
        return 0 <= node_id(pod.model) - model["spec"].get("ordinals", {}).get("start", 0) < model["spec"]["replicas"]

    def is_over(self, pod):
        namesakes = [other for other in list(self.kubelet.history.values()) if other.path == pod.path]
        later = namesakes[namesakes.index(pod) + 1:]
        return any(other.was_ready for other in later) or (pod.has_ended and not self.is_wanted(pod))

    def at_risk(self, write):
        pods = [pod for pod in list(self.kubelet.history.values()) if pod.is_server and not pod.is_deleted
                and pod not in self.pods and pod.model["metadata"]["namespace"] == write.namespace]
        if write.resource == "pods" and (write.method == "DELETE" or write.subresource == "eviction"):
            return [pod for pod in pods if write.name in (pod.name, "")]
        return [pod for pod in pods if write.resource == "statefulsets" and set_of(pod) == write.name]

    @contextlib.contextmanager
    def watching(self, write):
        """The body sends the write to the API server."""
        serves = {pod: pod.running and pod.get("/ready")[0] == 200 for pod in self.at_risk(write)}
        yield
        for pod in serves:
            if write.has_succeeded and (write.resource == "pods" or not self.is_wanted(pod)):
                with self.lock:
                    self.note(pod, serves[pod], write)

    def note(self, pod, serves, write):
        say(f"the operator stops {pod.name}: {write}")
        down = [other.name for other in self.pods
                if other.name != pod.name and cluster_of(other) == cluster_of(pod) and not self.is_over(other)]
        if serves and down:
            self.violations.append(f"the operator has stopped {pod.name} before {down[0]} was back")
        self.pods.append(pod)
