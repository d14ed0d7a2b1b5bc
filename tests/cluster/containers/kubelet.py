"""Stands in for the kubelet, kube-proxy and the cluster's DNS. It runs the pods that the real scheduler has placed.

It knows only what the chart uses. Each pod gets a new address. Names and Services follow the real EndpointSlices.
"""

import base64
import contextlib
import http.client
import os
import random
import re
import subprocess
import threading
import time
import traceback
from datetime import UTC, datetime
from pathlib import Path

from tests.cluster.containers.image import Container
from tests.cluster.containers.network import HOST, in_background, publish

MACHINES, VOLUMES = 4, 16
TICK_SECONDS = 0.25


def expand(text, variables):
    return re.sub(r"\$\((\w+)\)", lambda found: variables.get(found[1], found[0]), text)


class Pod:
    """`model` is the pod's latest object. One thread runs the pod from its start to its deletion."""

    def __init__(self, kubelet, model, number):
        self.kubelet, self.plane, self.model, self.number = kubelet, kubelet.plane, model, number
        self.name, self.spec = model["metadata"]["name"], model["spec"]
        self.namespace = f"/api/v1/namespaces/{model['metadata']['namespace']}"
        self.address = kubelet.network.bridge.address(number)
        self.directory = kubelet.directory / model["metadata"]["uid"]
        self.container, self.volumes = None, {}

    def secret(self, name):
        data = self.plane.call("GET", f"{self.namespace}/secrets/{name}")["data"]
        return {key: base64.b64decode(value).decode() for key, value in data.items()}

    def prepare_volume(self, volume):
        """The volume belongs to root and to the pod's fsGroup."""
        group = self.spec["securityContext"]["fsGroup"]
        if claim := volume.get("persistentVolumeClaim"):
            bound = self.plane.call("GET", f"{self.namespace}/persistentvolumeclaims/{claim['claimName']}")
            path = self.kubelet.directory / bound["spec"]["volumeName"]
            (path / "lost+found").mkdir(0o700, parents=True, exist_ok=True)
            os.chown(path, 0, group)
            path.chmod(0o2775)
            return path
        if source := volume.get("configMap"):
            files = self.plane.call("GET", f"{self.namespace}/configmaps/{source['name']}")["data"]
        else:
            source = volume["secret"]
            files = self.secret(source["secretName"])
        if "items" in source:
            files = {item["path"]: files[item["key"]] for item in source["items"]}
        path = self.directory / volume["name"]
        (path / "..data").mkdir(parents=True)
        for name, text in files.items():
            file = path / "..data" / name
            file.write_text(text)
            os.chown(file, 0, group)
            file.chmod(source["defaultMode"])
            (path / name).symlink_to(Path("..data", name))
        return path

    def variables(self, container):
        fields = {f"metadata.labels['{key}']": value for key, value in self.model["metadata"]["labels"].items()}
        fields["status.hostIP"] = HOST
        variables = {}
        for entry in container["env"]:
            if "value" in entry:
                variables[entry["name"]] = expand(entry["value"], variables)
            elif key := entry["valueFrom"].get("secretKeyRef"):
                variables[entry["name"]] = self.secret(key["name"])[key["key"]]
            else:
                variables[entry["name"]] = fields[entry["valueFrom"]["fieldRef"]["fieldPath"]]
        return variables

    def start(self, container):
        variables, context = self.variables(container), self.spec["securityContext"]
        return Container(self.kubelet.image, self.kubelet.network, self.number, self.name,
                         [expand(word, variables) for word in container["args"]], variables,
                         {mount["mountPath"]: self.volumes[mount["name"]] for mount in container["volumeMounts"]},
                         (context["runAsUser"], context["runAsGroup"]))

    def get(self, path, port=9644, timeout=5):
        """Returns the status, or 0 without a response, and the text."""
        try:
            with contextlib.closing(http.client.HTTPConnection(self.address, port, timeout=timeout)) as conn:
                conn.request("GET", path)
                response = conn.getresponse()
                return response.status, response.read().decode()
        except (OSError, http.client.HTTPException):
            return 0, ""

    def report(self, ready):
        now = datetime.now(UTC).strftime("%Y-%m-%dT%H:%M:%SZ")
        self.plane.call("PATCH", f"{self.namespace}/pods/{self.name}/status", {"status": {
            "phase": "Running", "podIP": self.address, "podIPs": [{"ip": self.address}], "hostIP": HOST,
            "conditions": [{"type": "Ready", "status": str(ready), "lastTransitionTime": now}]}})

    def probe_until_deleted(self, container):
        ports = {port["name"]: port["containerPort"] for port in container["ports"]}
        kinds, due, failures, ready = ["startupProbe"], {}, {}, False
        while "deletionTimestamp" not in self.model["metadata"]:
            if self.container.process.poll() is not None:
                raise RuntimeError(f"{self.name} has exited with {self.container.process.returncode}")
            for kind in [kind for kind in kinds if due.get(kind, 0) <= time.monotonic()]:
                probe = container[kind]
                due[kind] = time.monotonic() + probe["periodSeconds"]
                status, _ = self.get(probe["httpGet"]["path"], ports[probe["httpGet"]["port"]], probe["timeoutSeconds"])
                failures[kind] = 0 if status == 200 else failures.get(kind, 0) + 1
                has_failed = failures[kind] >= probe["failureThreshold"]
                if kind == "readinessProbe":
                    if has_failed if ready else status == 200:
                        ready = not ready
                        self.report(ready)
                elif has_failed:
                    raise RuntimeError(f"the {kind} of {self.name} has failed")
                elif kind == "startupProbe" and status == 200:
                    kinds = ["livenessProbe", "readinessProbe"]
            time.sleep(TICK_SECONDS / 2)

    def run(self):
        self.volumes = {volume["name"]: self.prepare_volume(volume) for volume in self.spec["volumes"]}
        self.kubelet.before_start(self)
        self.report(ready=False)
        for container in self.spec["initContainers"]:
            if code := self.start(container).process.wait():
                raise RuntimeError(f"the init container of {self.name} has exited with {code}")
        (container,) = self.spec["containers"]
        self.container = self.start(container)
        self.probe_until_deleted(container)
        self.kubelet.before_stop(self)
        if code := self.container.stop(grace=self.spec["terminationGracePeriodSeconds"]):
            raise RuntimeError(f"{self.name} has stopped with {code}")
        self.kubelet.network.detach(self.number)
        self.plane.call("DELETE", f"{self.namespace}/pods/{self.name}?gracePeriodSeconds=0")


class Kubelet:
    """A pod that crashes or fails a probe is not restarted. It is noted in `failures`, which fails the test."""

    def __init__(self, plane, image, network, directory):
        self.plane, self.image, self.network, self.directory = plane, image, network, directory
        self.pods, self.failures = {}, []  # the latest pod of each name
        self.before_start = self.before_stop = lambda pod: None
        self.publishes_names = threading.Event()
        self.publishes_names.set()
        self.aliases = {}  # a name in an outside DNS -> the name of a Service
        self.targets = {}  # a published address -> the addresses of its endpoints
        for i in range(MACHINES):
            plane.call("POST", "/api/v1/nodes", {
                "metadata": {"name": f"machine-{i}", "labels": {"kubernetes.io/hostname": f"machine-{i}"}},
                "status": {"allocatable": {"cpu": "8", "memory": "8Gi", "pods": "20"}}})
        for i in range(VOLUMES):
            plane.call("POST", "/api/v1/persistentvolumes", {"metadata": {"name": f"disk-{i}"}, "spec": {
                "accessModes": ["ReadWriteOnce"], "capacity": {"storage": "20Gi"},
                "hostPath": {"path": f"{directory}/disk-{i}"}}})
        in_background(self.noting_failure, self.follow)

    def noting_failure(self, function):
        try:
            function()
        except Exception:  # The main thread reports it.
            self.failures.append(traceback.format_exc())

    def follow(self):
        while True:
            self.follow_pods()
            self.follow_services()
            time.sleep(TICK_SECONDS)

    def follow_pods(self):
        for model in self.plane.call("GET", "/api/v1/pods")["items"]:
            pod = self.pods.get(model["metadata"]["name"])
            if pod and pod.model["metadata"]["uid"] == model["metadata"]["uid"]:
                pod.model = model
            elif "nodeName" in model["spec"]:
                pod = self.pods[model["metadata"]["name"]] = Pod(self, model, self.network.attach())
                in_background(self.noting_failure, pod.run)

    def follow_services(self):
        slices, names = self.plane.call("GET", "/apis/discovery.k8s.io/v1/endpointslices")["items"], {}
        for service in self.plane.call("GET", "/api/v1/services?labelSelector=app.kubernetes.io/name")["items"]:
            meta, spec = service["metadata"], service["spec"]
            name = f"{meta['name']}.{meta['namespace']}.svc.cluster.local"
            ready = [(endpoint, {port["name"]: port["port"] for port in part["ports"]})
                     for part in slices
                     if part["ports"] and part["metadata"]["ownerReferences"][0]["uid"] == meta["uid"]
                     for endpoint in part["endpoints"] or [] if endpoint["conditions"]["ready"]]
            if spec["clusterIP"] == "None":
                names[name] = [endpoint["addresses"][0] for endpoint, _ in ready]
                names.update({f"{endpoint['hostname']}.{name}": endpoint["addresses"] for endpoint, _ in ready})
                continue
            names[name] = [spec["clusterIP"]]
            for port in spec["ports"]:
                targets = [(endpoint["addresses"][0], ports[port["name"]]) for endpoint, ports in ready]
                self.route((spec["clusterIP"], port["port"]), targets)
                if spec["type"] == "NodePort":
                    self.route((HOST, port["nodePort"]), targets)
        names.update({alias: names.get(name, []) for alias, name in self.aliases.items()})
        self.network.names = names if self.publishes_names.is_set() else {}

    def route(self, address, targets):
        is_new = address not in self.targets
        self.targets[address] = targets
        if is_new:
            subprocess.run(["ip", "addr", "replace", f"{address[0]}/24", "dev", "br0"], check=True)
            publish(address, lambda: random.choice(self.targets[address] or [None]))
