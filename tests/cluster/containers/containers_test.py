"""Tests the image, the Compose file and the Helm chart without a container engine (docs/deploy/docker.md). Needs root.

    run.py --fluxmq build/release/fluxmq [image | kafka | compose | values | plain | secured | single]...

Programs that are not on PATH are installed from conda-forge with micromamba. Everything then runs in new network,
mount and pid namespaces, so it reaches nothing outside and leaves no process behind.
"""

import argparse
import os
import shutil
import subprocess
import sys
import tempfile
from pathlib import Path

from tests.cluster.containers import chart
from tests.cluster.containers.chart_values import check_values
from tests.cluster.containers.compose import check_compose
from tests.cluster.containers.control_plane import ControlPlane
from tests.cluster.containers.image import Image, check_image
from tests.cluster.containers.kafka_image import check_kafka_image
from tests.cluster.containers.kafka_setups import check_setups
from tests.cluster.containers.kubelet import Kubelet
from tests.cluster.containers.network import Network
from tests.support.harness import broker as brokers
from tests.support.harness import checks
from tests.support.harness.load.noted import Tools

RELEASES = {"plain": chart.check_plain, "secured": chart.check_secured, "single": chart.check_single}
PARTS = ("image", "kafka", "compose", "values", *RELEASES)
KUBERNETES = ("helm", "kubectl", "etcd", "kube-apiserver", "kube-controller-manager", "kube-scheduler")
PACKAGES = ("kubernetes-helm", "kubernetes-server=1.34", "kubernetes-client=1.34", "etcd", "docker-compose")
ENTERED = "FLUXMQ_TEST_CONTAINERS"


def find_programs(names):
    prefix = Path(os.environ.get("FLUXMQ_CACHE") or Path.home() / ".cache/fluxmq", "kubernetes")
    path = f"{prefix}/bin{os.pathsep}{os.environ['PATH']}"
    if missing := [name for name in names if not shutil.which(name, path=path)]:
        if not shutil.which("micromamba"):
            sys.exit(f"not on PATH: {', '.join(missing)}; install them, or install micromamba, which fetches them")
        subprocess.run(["micromamba", "create", "-q", "-y", "-p", prefix, "--override-channels", "-c", "conda-forge",
                        *PACKAGES], check=True)
    return {name: shutil.which(name, path=path) for name in names}


def run(parts, binary, programs, directory):
    network, image = Network(directory), Image(binary, directory)
    tools, plane, kubelet = Tools(directory, None, clients=["librdkafka"]), None, None
    for part in parts:
        print(f"== {part}", flush=True)
        if part == "image":
            check_image(image, network)
        elif part == "kafka":
            variant = Image(binary, directory, "kafka")
            check_kafka_image(variant, network)
            check_setups(variant, network)
        elif part == "compose":
            check_compose(image, network, tools, programs["docker-compose"])
        elif part == "values":
            check_values(plane := plane or ControlPlane(programs, directory))
        else:
            plane = plane or ControlPlane(programs, directory)
            kubelet = kubelet or Kubelet(plane, image, network, directory)
            RELEASES[part](kubelet, tools)
            checks.check(not kubelet.failures, "no container has crashed or failed a liveness probe", kubelet.failures)


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=brokers.help_formatter)
    parser.add_argument("--fluxmq", required=True, help="the binary")
    parser.add_argument("parts", nargs="*", help="the parts to run; without any, all of them")
    options = parser.parse_args()
    if unknown := set(options.parts) - set(PARTS):
        parser.error(f"no part {unknown.pop()}; the parts are {', '.join(PARTS)}")
    if os.geteuid() != 0:
        sys.exit("this test makes namespaces and mounts, so it must run as root")
    parts = [part for part in PARTS if part in options.parts or not options.parts]
    programs = find_programs(["docker-compose"] * ("compose" in parts)
                             + list(KUBERNETES) * bool(set(parts) - {"image", "kafka", "compose"}))
    if ENTERED in os.environ:
        run(parts, options.fluxmq, programs, Path(os.environ[ENTERED]))
        return checks.finish()
    directory = tempfile.mkdtemp(prefix="fluxmq-containers-")
    code = subprocess.call(["unshare", "--net", "--mount-proc", "--pid", "--kill-child", sys.executable,
                            *sys.orig_argv[1:]], env={**os.environ, ENTERED: directory})
    if code:
        print(f"the logs are in {directory}")
    else:
        shutil.rmtree(directory)
    return code


if __name__ == "__main__":
    sys.exit(main())
