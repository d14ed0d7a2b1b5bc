"""Tests the image, the Compose file and the Helm chart without a container engine (docs/deploy/docker.md). Needs root.

Programs that are not on PATH are installed from conda-forge with micromamba. Each test then runs in new network and
mount namespaces, so it reaches nothing outside.
"""

import contextlib
import os
import shutil
import subprocess

import pytest

from tests.cluster.containers import chart
from tests.cluster.containers.chart_values import check_values
from tests.cluster.containers.compose import check_compose
from tests.cluster.containers.control_plane import ControlPlane
from tests.cluster.containers.image import Image, check_image
from tests.cluster.containers.kafka_image import check_kafka_image
from tests.cluster.containers.kafka_setups import check_setups
from tests.cluster.containers.kubelet import Kubelet
from tests.cluster.containers.network import Network
from tests.runner import namespaces
from tests.support.harness import checks, provision
from tests.support.harness.load.noted import Tools

pytestmark = [pytest.mark.slow, pytest.mark.root,
              pytest.mark.packages("busybox", "jq", "netcat-openbsd", "kcat", "iproute2", "openssl")]

KUBERNETES = ("helm", "kubectl", "etcd", "kube-apiserver", "kube-controller-manager", "kube-scheduler")
PACKAGES = ("kubernetes-helm", "kubernetes-server=1.34", "kubernetes-client=1.34", "etcd", "docker-compose")
LOG_LINES = 100


def find_programs(names):
    prefix = provision.CACHE / "kubernetes"
    path = f"{prefix}/bin{os.pathsep}{os.environ['PATH']}"
    if missing := [name for name in names if not shutil.which(name, path=path)]:
        if not shutil.which("micromamba"):
            pytest.fail(f"not on PATH: {', '.join(missing)}; install them, or install micromamba, which fetches them")
        subprocess.run(["micromamba", "create", "-q", "-y", "-p", prefix, "--override-channels", "-c", "conda-forge",
                        *PACKAGES], check=True)
    return {name: shutil.which(name, path=path) for name in names}


@contextlib.contextmanager
def private_network(directory):
    """Enters new namespaces, and prints the end of each log after a failure.

    The mark `namespaces` would act too early, because find_programs() may need the machine's network.
    """
    namespaces.enter(["mount", "net"])
    passed = False
    try:
        yield Network(directory)
        passed = not checks.failed
    finally:
        if not passed:
            for log in sorted(directory.glob("*.log")):
                print(f"== {log.name}", *log.read_text(errors="replace").splitlines()[-LOG_LINES:], sep="\n")


def producer_tools(directory):
    return Tools(directory, None, clients=["librdkafka"])


def check_release(scenario, binary, directory):
    programs = find_programs(KUBERNETES)
    with private_network(directory) as network:
        kubelet = Kubelet(ControlPlane(programs, directory), Image(binary, directory), network, directory)
        scenario(kubelet, producer_tools(directory))
        checks.check(not kubelet.failures, "no container has crashed or failed a liveness probe", kubelet.failures)


def test_image(fluxmq, tmp_path):
    with private_network(tmp_path) as network:
        check_image(Image(fluxmq, tmp_path), network)


def test_kafka(fluxmq, tmp_path):
    with private_network(tmp_path) as network:
        image = Image(fluxmq, tmp_path, "kafka")
        check_kafka_image(image, network)
        check_setups(image, network)


def test_compose(fluxmq, tmp_path):
    programs = find_programs(["docker-compose"])
    with private_network(tmp_path) as network:
        check_compose(Image(fluxmq, tmp_path), network, producer_tools(tmp_path), programs["docker-compose"])


def test_values(tmp_path):
    programs = find_programs(KUBERNETES)
    with private_network(tmp_path):
        check_values(ControlPlane(programs, tmp_path))


def test_plain(fluxmq, tmp_path):
    check_release(chart.check_plain, fluxmq, tmp_path)


def test_secured(fluxmq, tmp_path):
    check_release(chart.check_secured, fluxmq, tmp_path)


def test_single(fluxmq, tmp_path):
    check_release(chart.check_single, fluxmq, tmp_path)
