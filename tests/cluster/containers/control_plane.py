"""A real Kubernetes control plane on loopback: etcd, the API server, the scheduler and some controllers.

Every helm and kubectl call goes through this class, which names its own kubeconfig and passes no variable on.
"""

import contextlib
import http.client
import ipaddress
import json
import secrets
import shutil
import subprocess
import time

from tests.cluster.containers.network import HOST, SERVICE_RANGE
from tests.support.harness import provision
from tests.support.harness.certificates import Authority
from tests.support.harness.cluster import PATIENCE
from tests.support.harness.wait import patiently

PROGRAMS = ("helm", "kubectl", "etcd", "kube-apiserver", "kube-controller-manager", "kube-scheduler")
PACKAGES = ("kubernetes-helm", "kubernetes-server=1.34", "kubernetes-client=1.34", "etcd")
PORT = 6443
SERVICE_ADDRESS = str(ipaddress.ip_network(SERVICE_RANGE)[1])  # of the Service `kubernetes`
ETCD = "http://127.0.0.1:2379"
CONTROLLERS = ("statefulset,job,ttl-after-finished,disruption,endpointslice,serviceaccount,garbagecollector,namespace,"
               "persistentvolume-binder,pvc-protection,pv-protection")
GUEST_CONTROLLERS = f"{CONTROLLERS},deployment,replicaset,root-ca-cert-publisher"
MERGE, STRATEGIC_MERGE = "application/merge-patch+json", "application/strategic-merge-patch+json"
IDLE_SECONDS_MAX = 30  # The API server closes a connection that has been idle for 90 seconds.
# With one thread and rare collections, a Go program needs more memory and much less CPU time.
LEAN_GO = {"GOGC": "400", "GOMAXPROCS": "1"}


def find_programs():
    """It may install them, so call it before the test leaves the machine's network."""
    path = None if all(map(shutil.which, PROGRAMS)) else provision.conda("kubernetes", *PACKAGES)
    return {name: shutil.which(name, path=path) for name in PROGRAMS}


class ApiError(RuntimeError):
    def __init__(self, status, text):
        super().__init__(text)
        self.status = status


class ControlPlane:
    def __init__(self, programs, directory, controllers=CONTROLLERS):
        self.programs, self.directory, self.processes = programs, directory, {}
        self.environment = {"HOME": str(directory), **LEAN_GO}
        self.token, self.authority = secrets.token_hex(16), Authority(directory)
        self.identity = server = self.authority.issue("/CN=apiserver", ["127.0.0.1", SERVICE_ADDRESS])
        self.tls, self.idle = self.authority.client(), []  # connections, with the time of their last use
        (directory / "tokens.csv").write_text(f"{self.token},test,test,system:masters\n")
        self.kubeconfig = self.write_kubeconfig("kubeconfig", self.token)
        self.start("etcd", f"--data-dir={directory}/etcd", f"--listen-client-urls={ETCD}", "--unsafe-no-fsync",
                   f"--advertise-client-urls={ETCD}", "--listen-peer-urls=http://127.0.0.1:2380", "--log-level=error")
        self.start("kube-apiserver", f"--etcd-servers={ETCD}", "--bind-address=127.0.0.1", f"--secure-port={PORT}",
                   f"--advertise-address={HOST}", "--endpoint-reconciler-type=none",
                   f"--service-cluster-ip-range={SERVICE_RANGE}", f"--token-auth-file={directory}/tokens.csv",
                   f"--tls-cert-file={server.certificate}", f"--tls-private-key-file={server.key}",
                   "--service-account-issuer=test", f"--service-account-key-file={server.certificate}",
                   f"--service-account-signing-key-file={server.key}", "--authorization-mode=RBAC",
                   "--disable-admission-plugins=TaintNodesByCondition", "--enable-priority-and-fairness=false",
                   f"--kubelet-client-certificate={server.certificate}", f"--kubelet-client-key={server.key}",
                   "--kubelet-preferred-address-types=InternalIP", "--profiling=false")
        patiently(self.is_ready, 5 * PATIENCE, 0.5)
        common = (f"--kubeconfig={self.kubeconfig}", "--leader-elect=false", "--secure-port=0")
        self.start("kube-controller-manager", *common, f"--controllers={controllers}", "--pvclaimbinder-sync-period=2s",
                   f"--root-ca-file={self.authority.certificate}")
        self.start("kube-scheduler", *common)

    def write_kubeconfig(self, name, token, port=PORT, namespace="default"):
        file = self.directory / name
        file.touch(0o600)
        file.write_text(json.dumps({
            "apiVersion": "v1", "kind": "Config", "current-context": "test",
            "clusters": [{"name": "test", "cluster": {"server": f"https://127.0.0.1:{port}",
                                                      "certificate-authority": str(self.authority.certificate)}}],
            "users": [{"name": "test", "user": {"token": token}}],
            "contexts": [{"name": "test", "context": {"cluster": "test", "user": "test", "namespace": namespace}}]}))
        return file

    def start(self, name, *arguments):
        """Without close(), the test runner kills the process at the end of the test."""
        with (self.directory / f"{name}.log").open("w") as log:
            self.processes[name] = subprocess.Popen([self.programs[name], *arguments], env=self.environment,
                                                    stdout=log, stderr=log)

    def close(self):
        for process in self.processes.values():
            process.kill()
            process.wait()

    def check_running(self):
        if ended := [name for name, process in self.processes.items() if process.poll() is not None]:
            raise RuntimeError(f"{ended[0]} has exited: {(self.directory / f'{ended[0]}.log').read_text()[-1000:]}")

    def is_ready(self):
        """the API server is ready"""
        self.check_running()
        with contextlib.suppress(OSError):
            return self.request("GET", "/readyz")[0] == 200
        return False

    def connect(self, timeout=2 * PATIENCE):
        return http.client.HTTPSConnection("127.0.0.1", PORT, timeout=timeout, context=self.tls)

    def exchange(self, method, path, data, headers):
        """Returns the response and its body. The connection is kept for the next request of any thread."""
        try:
            conn, used_at = self.idle.pop()
        except IndexError:
            conn, used_at = self.connect(), 0
        if time.monotonic() - used_at > IDLE_SECONDS_MAX:
            conn.close()  # The request opens it again.
        conn.request(method, path, data, headers)
        response = conn.getresponse()
        body = response.read()
        self.idle.append((conn, time.monotonic()))
        return response, body

    def request(self, method, path, body=None, patch=MERGE):
        """Returns the status and the body."""
        response, text = self.exchange(method, path, body and json.dumps(body), {
            "Authorization": f"Bearer {self.token}",
            "Content-Type": patch if method == "PATCH" else "application/json"})
        return response.status, text

    def call(self, method, path, body=None, patch=MERGE, tolerate=()):
        """Returns the object, or None after a status that is to be tolerated."""
        status, text = self.request(method, path, body, patch)
        if status in tolerate:
            return None
        if status >= 300:
            raise ApiError(status, f"{method} {path}: {text.decode(errors='replace')}")
        return json.loads(text)

    def find(self, path):
        """Returns the object, or None if it does not exist."""
        return self.call("GET", path, tolerate=[404])

    def grant(self, user, namespace, rules):
        """Gives a user a Role, for use with helm's --kube-as-user."""
        path, named = f"/apis/rbac.authorization.k8s.io/v1/namespaces/{namespace}", {"metadata": {"name": user}}
        self.call("POST", f"{path}/roles", {**named, "rules": rules})
        self.call("POST", f"{path}/rolebindings",
                  {**named, "roleRef": {"kind": "Role", "name": user}, "subjects": [{"kind": "User", "name": user}]})

    def run(self, program, *arguments, stdin=""):
        return subprocess.run([self.programs[program], f"--kubeconfig={self.kubeconfig}", *map(str, arguments)],
                              env=self.environment, input=stdin, capture_output=True, text=True,
                              timeout=10 * PATIENCE, check=False)
