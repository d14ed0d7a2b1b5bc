"""Installs the operator's chart, and runs the operator as a process with the rights of its service account.

No Deployment controller runs. The process takes its arguments and variables from the chart's Deployment.
"""

import os
import subprocess
import threading
from pathlib import Path

from tests.cluster.containers.control_plane import LEAN_GO, PORT
from tests.cluster.containers.pod_inputs import expand
from tests.cluster.operator.api_proxy import ApiProxy
from tests.cluster.operator.disruptions import Disruptions
from tests.support.harness import go

CHART = go.OPERATOR / "chart"
RELEASE = NAMESPACE = "fluxmq-operator"
TOKEN_SECONDS = 24 * 3600


def build():
    """Returns the binary. Go may download modules, so call it before the test leaves the machine's network."""
    if given := os.environ.get("FLUXMQ_OPERATOR"):
        return Path(given).resolve()
    return go.build_operator()


class Operator:
    def __init__(self, kubelet, binary):
        self.plane, self.binary, self.log = kubelet.plane, binary, kubelet.directory / "operator.log"
        self.process, self.lock = None, threading.RLock()
        self.disruptions = Disruptions(kubelet)
        self.proxy = ApiProxy(self.plane, self.on_write, kubelet.noting_failure)
        self.writes = []  # also those that failed or changed nothing, but no Leases and no dry runs
        self.kills, self.kills_after_writes, self.kills_before_writes, self.has_dropped = 0, False, False, False

        # A test may change these. The last two count from the next start.
        self.before_write = self.after_write = lambda write: None  # The operator waits while they run.
        self.arguments = ["--leader-elect=false"]  # Otherwise each start would wait for the old lease.
        self.uses_proxy = True  # Without the proxy, nothing is counted or watched.

    def install(self, *helm_arguments):
        """Installs or upgrades the chart, and starts the operator."""
        done = self.plane.run("helm", "upgrade", "--install", RELEASE, CHART, "-n", NAMESPACE, *helm_arguments)
        assert done.returncode == 0, done.stderr
        (deployment,) = self.plane.call("GET", f"/apis/apps/v1/namespaces/{NAMESPACE}/deployments")["items"]
        spec, path = deployment["spec"]["template"]["spec"], f"/api/v1/namespaces/{NAMESPACE}"
        self.plane.call("POST", f"{path}/pods?dryRun=All", {"metadata": {"name": RELEASE}, "spec": spec})
        (self.container,) = spec["containers"]
        self.token = self.plane.call("POST", f"{path}/serviceaccounts/{spec['serviceAccountName']}/token",
                                     {"spec": {"expirationSeconds": TOKEN_SECONDS}})["status"]["token"]
        self.start()

    def variables(self):
        """The process has no resource limits, so variables that name one stay unset."""
        fields, variables = {"metadata.namespace": NAMESPACE, "metadata.name": RELEASE}, {}
        for entry in self.container.get("env", []):
            if "valueFrom" not in entry:
                variables[entry["name"]] = entry.get("value", "")
            elif field := entry["valueFrom"].get("fieldRef"):
                variables[entry["name"]] = fields[field["fieldPath"]]
        return variables

    def start(self):
        """If the operator runs, it is killed first."""
        with self.lock, self.log.open("a") as log:
            self.stop()
            port, variables = self.proxy.server_port if self.uses_proxy else PORT, self.variables()
            kubeconfig = self.plane.write_kubeconfig("operator.kubeconfig", self.token, port, NAMESPACE)
            self.process = subprocess.Popen(
                [self.binary, *(expand(word, variables) for word in self.container.get("args", [])),
                 f"--kubeconfig={kubeconfig}", *self.arguments],
                env=variables | (LEAN_GO if self.kills_after_writes else {}),  # Its many starts are expensive.
                stdin=subprocess.DEVNULL, stdout=log, stderr=log)

    def stop(self):
        with self.lock:
            process, self.process = self.process, None
            if process:
                process.kill()
                process.wait()

    def kill_after_each_write(self, enabled=True, also_before=False):
        """After each write that changes an object, the operator is killed before it sees the response, and started.

        Events do not count, because the operator may repeat them at each start. The proxy does not see Kafka requests.
        With `also_before`, the operator is also killed when it first tries its next write, and so after such requests.
        """
        self.kills_after_writes, self.kills_before_writes = enabled, enabled and also_before

    def failures(self):
        process = self.process
        has_exited = process and process.poll() is not None and process is self.process
        return [*self.proxy.denials, *self.disruptions.violations,
                *(f"the operator has created a pod: {write}" for write in list(self.writes)
                  if (write.method, write.resource, write.name) == ("POST", "pods", "")),
                *([f"the operator has exited with {process.returncode}"] if has_exited else [])]

    def on_write(self, write, forward):
        sender = self.process
        if not self.kills_after_writes or write.resource == "events":
            self.send(write, forward)
            return
        with self.lock:
            if sender and sender is self.process and self.is_last_write(write, forward) and self.process:
                self.kills += 1
                self.start()

    def is_last_write(self, write, forward):
        """Sends or drops the write, and returns whether to kill the operator."""
        if self.kills_before_writes and not self.has_dropped:
            self.has_dropped = True
            return True
        before = write.name and self.plane.find(write.path)
        self.send(write, forward)
        if has_changed := write.has_succeeded and (not write.name or self.plane.find(write.path) != before):
            self.has_dropped = False
        return has_changed

    def send(self, write, forward):
        self.before_write(write)
        with self.disruptions.watching(write):
            write.status = forward()
        self.writes.append(write)
        self.after_write(write)
