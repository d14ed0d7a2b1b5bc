"""A real Kubernetes control plane on loopback: etcd, the API server, the scheduler and some controllers.

Every helm and kubectl call goes through this class, which names its own kubeconfig and passes no variable on.
"""

import contextlib
import http.client
import json
import secrets
import subprocess

from tests.cluster.containers.network import HOST, SERVICE_RANGE
from tests.support.harness.certificates import Authority
from tests.support.harness.cluster import PATIENCE
from tests.support.harness.wait import patiently

PORT = 6443
ETCD = "http://127.0.0.1:2379"
CONTROLLERS = ("statefulset,disruption,endpointslice,serviceaccount,garbagecollector,persistentvolume-binder,"
               "pvc-protection")


class ControlPlane:
    def __init__(self, programs, directory):
        self.programs, self.directory, self.processes = programs, directory, {}
        self.environment = {"HOME": str(directory)}
        self.token, self.kubeconfig = secrets.token_hex(16), directory / "kubeconfig"
        authority = Authority(directory)
        server = authority.issue("/CN=apiserver", ["127.0.0.1"])
        self.tls = authority.client()
        (directory / "tokens.csv").write_text(f"{self.token},test,test,system:masters\n")
        self.kubeconfig.touch(0o600)
        self.kubeconfig.write_text(json.dumps({
            "apiVersion": "v1", "kind": "Config", "current-context": "test",
            "clusters": [{"name": "test", "cluster": {"server": f"https://127.0.0.1:{PORT}",
                                                      "certificate-authority": str(authority.certificate)}}],
            "users": [{"name": "test", "user": {"token": self.token}}],
            "contexts": [{"name": "test", "context": {"cluster": "test", "user": "test"}}]}))
        self.start("etcd", f"--data-dir={directory}/etcd", f"--listen-client-urls={ETCD}",
                   f"--advertise-client-urls={ETCD}", "--listen-peer-urls=http://127.0.0.1:2380")
        self.start("kube-apiserver", f"--etcd-servers={ETCD}", "--bind-address=127.0.0.1", f"--secure-port={PORT}",
                   f"--advertise-address={HOST}", "--endpoint-reconciler-type=none",
                   f"--service-cluster-ip-range={SERVICE_RANGE}", f"--token-auth-file={directory}/tokens.csv",
                   f"--tls-cert-file={server.certificate}", f"--tls-private-key-file={server.key}",
                   "--service-account-issuer=test", f"--service-account-key-file={server.certificate}",
                   f"--service-account-signing-key-file={server.key}", "--authorization-mode=RBAC",
                   "--disable-admission-plugins=TaintNodesByCondition")
        patiently(self.is_ready, 5 * PATIENCE, 0.5)
        common = (f"--kubeconfig={self.kubeconfig}", "--leader-elect=false", "--secure-port=0")
        self.start("kube-controller-manager", *common, f"--controllers={CONTROLLERS}", "--pvclaimbinder-sync-period=2s")
        self.start("kube-scheduler", *common)

    def start(self, name, *arguments):
        """The test runner kills the process at the end of the test."""
        with (self.directory / f"{name}.log").open("w") as log:
            self.processes[name] = subprocess.Popen([self.programs[name], *arguments], env=self.environment,
                                                    stdout=log, stderr=log)

    def is_ready(self):
        """the API server is ready"""
        if ended := [name for name, process in self.processes.items() if process.poll() is not None]:
            raise RuntimeError(f"{ended[0]} has exited")
        with contextlib.suppress(OSError):
            return self.request("GET", "/readyz")[0] == 200
        return False

    def request(self, method, path, body=None):
        """Returns the status and the body."""
        kind = "application/merge-patch+json" if method == "PATCH" else "application/json"
        with contextlib.closing(http.client.HTTPSConnection("127.0.0.1", PORT, timeout=PATIENCE,
                                                            context=self.tls)) as conn:
            conn.request(method, path, body and json.dumps(body),
                         {"Authorization": f"Bearer {self.token}", "Content-Type": kind})
            response = conn.getresponse()
            return response.status, response.read()

    def call(self, method, path, body=None):
        status, text = self.request(method, path, body)
        if status >= 300:
            raise RuntimeError(f"{method} {path}: {text}")
        return json.loads(text)

    def run(self, program, *arguments):
        return subprocess.run([self.programs[program], f"--kubeconfig={self.kubeconfig}", *map(str, arguments)],
                              env=self.environment, capture_output=True, text=True, timeout=10 * PATIENCE, check=False)
