"""The stand-in for the kubelet shows the faults that the tests of the chart and of the operator rely on. Needs root."""

import shutil

import pytest

from tests.cluster.containers.control_plane import ControlPlane, find_programs
from tests.cluster.containers.image import Image
from tests.cluster.containers.kubelet import Kubelet
from tests.cluster.containers.network import Network
from tests.cluster.containers.pod import CRASHING_IMAGE, MISSING_IMAGE
from tests.runner import namespaces
from tests.support.harness.checks import check
from tests.support.harness.cluster import PATIENCE
from tests.support.harness.wait import patiently

pytestmark = [pytest.mark.slow, pytest.mark.root, pytest.mark.packages("iproute2", "openssl")]
CORE, JOBS = "/api/v1/namespaces/default", "/apis/batch/v1/namespaces/default/jobs"
CLAIM = f"{CORE}/persistentvolumeclaims/data"


def expect(kubelet, condition, what):
    patiently(lambda: kubelet.failures or condition(), 3 * PATIENCE, 0.5, what)
    assert check(not kubelet.failures, what, "\n".join(kubelet.failures))


def pod_spec(image="fluxmq", **container):
    return {"containers": [{"name": "main", "image": image, "terminationMessagePolicy": "FallbackToLogsOnError",
                            **container}]}


def create(kubelet, path, name, **fields):
    kubelet.plane.call("POST", path, {"metadata": {"name": name}, **fields})


def status(kubelet, pod):
    return kubelet.plane.call("GET", f"{CORE}/pods/{pod}")["status"].get("containerStatuses", [{}])[0]


def check_jobs(kubelet):
    for name, argument in (("complete", "--version"), ("failed", "no-such-command")):
        create(kubelet, JOBS, name, spec={
            "backoffLimit": 0, "template": {"spec": {"restartPolicy": "Never", **pod_spec(args=[argument])}}})
        expect(kubelet, lambda name=name: name.title() in [
            found["type"] for found in kubelet.plane.find(f"{JOBS}/{name}")["status"].get("conditions", [])],
            f"a Job ends as {name}")
    state = status(kubelet, next(name for name in kubelet.pods if name.startswith("failed")))["state"]["terminated"]
    check(state["exitCode"] == 2 and "no-such-command" in state["message"], "its pod has the code and the log", state)


def check_images(kubelet):
    for image, reason in ((MISSING_IMAGE, "ImagePullBackOff"), (CRASHING_IMAGE, "CrashLoopBackOff")):
        create(kubelet, f"{CORE}/pods", "bad", spec=pod_spec(image))
        expect(kubelet, lambda reason=reason: reason in str(status(kubelet, "bad")), f"{image} gives {reason}")
        kubelet.plane.call("DELETE", f"{CORE}/pods/bad")
        expect(kubelet, lambda: not kubelet.plane.find(f"{CORE}/pods/bad"), "its pod can be deleted")


def start_server(kubelet):
    create(kubelet, f"{CORE}/secrets", "files", stringData={"key": "old"})
    create(kubelet, f"{CORE}/persistentvolumeclaims", "data",
           spec={"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}})
    create(kubelet, f"{CORE}/pods", "server", spec={
        "securityContext": {"fsGroup": 65532},
        "volumes": [{"name": "data", "persistentVolumeClaim": {"claimName": "data"}},
                    {"name": "files", "secret": {"secretName": "files"}}],
        **pod_spec(env=[{"name": "KAFKA_METRICS_LISTENER", "value": "0.0.0.0:9644"}],
                   readinessProbe={"httpGet": {"path": "/ready", "port": 9644}, "periodSeconds": 1},
                   volumeMounts=[{"name": "data", "mountPath": "/var/lib/fluxmq"},
                                 {"name": "files", "mountPath": "/files", "readOnly": True}])})
    expect(kubelet, lambda: status(kubelet, "server").get("ready"), "a pod gets a new volume, and becomes ready")
    return kubelet.pods["server"]


def check_volumes(kubelet, pod):
    kubelet.plane.call("PATCH", f"{CORE}/secrets/files", {"stringData": {"key": "new"}})
    expect(kubelet, lambda: (pod.volumes["files"] / "key").read_text() == "new", "a mounted Secret is refreshed")
    check(shutil.disk_usage(pod.volumes["data"]).total == 1 << 30, "a volume has the size of its claim")
    kubelet.plane.call("PATCH", CLAIM, {"spec": {"resources": {"requests": {"storage": "2Gi"}}}})
    expect(kubelet, lambda: kubelet.plane.find(CLAIM)["status"]["capacity"]["storage"] == "2Gi", "a claim grows")
    check(shutil.disk_usage(pod.volumes["data"]).total == 2 << 30, "and so does its volume")
    kubelet.storage.lost.add(pod.volumes["data"].name)
    expect(kubelet, lambda: not status(kubelet, "server")["ready"], "a lost volume stops its pod")
    kubelet.storage.lost.clear()
    expect(kubelet, lambda: status(kubelet, "server")["ready"], "the pod returns with its volume")
    found = status(kubelet, "server")
    check((found["restartCount"], found["lastState"]["terminated"]["exitCode"]) == (1, 137), "it has restarted", found)
    for path in (CLAIM, pod.path):
        kubelet.plane.call("DELETE", path)
    expect(kubelet, lambda: not pod.volumes["data"].exists(), "deleting a claim deletes its files")


def check_cache(network):
    network.cache_seconds, network.names = 3600, {"old": ["1"]}
    first = [network.answer(name, []) for name in ("old", "new")]
    network.names = {"old": ["2"], "new": ["3"]}
    check([network.answer(name, []) for name in ("old", "new")] == first == [["1"], []], "the DNS keeps its answers")
    network.cache_seconds = 0
    check(network.answer("new", []) == ["3"], "until they expire")


def test_faults(fluxmq, tmp_path):
    programs = find_programs()
    namespaces.enter(["mount", "net"])
    network = Network(tmp_path)
    check_cache(network)
    kubelet = Kubelet(ControlPlane(programs, tmp_path), Image(fluxmq, tmp_path), network, tmp_path)
    check_jobs(kubelet)
    check_volumes(kubelet, start_server(kubelet))
    check_images(kubelet)
    create(kubelet, f"{CORE}/pods", "exits", spec=pod_spec(args=["--version"]))
    patiently(lambda: kubelet.failures, 3 * PATIENCE, 0.5, "a failure")
    check("has exited with 0" in kubelet.failures[0], "a server that exits by itself fails the test", kubelet.failures)
