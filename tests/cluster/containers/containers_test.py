"""Tests the images under Podman, Compose and Testcontainers, and the Helm chart without a kubelet. Needs root.

Each test installs its programs, and then runs in new network and mount namespaces, so it reaches nothing outside.
"""

import contextlib

import pytest

from tests.cluster.containers import chart, chart_upgrades
from tests.cluster.containers.chart_guards import GUARDS
from tests.cluster.containers.chart_values import RENDERINGS
from tests.cluster.containers.compose import KAFKA_FILES, check_compose
from tests.cluster.containers.control_plane import ControlPlane, find_programs
from tests.cluster.containers.engine import KAFKA, PACKAGES, PLAIN, Engine
from tests.cluster.containers.image import Image
from tests.cluster.containers.kafka_setups import check_setups
from tests.cluster.containers.kubelet import Kubelet
from tests.cluster.containers.network import Network
from tests.cluster.containers.plain_image import check_image
from tests.cluster.containers.testcontainers import LANGUAGES, check_module
from tests.runner import namespaces
from tests.support.harness import checks, provision
from tests.support.harness.load.noted import Tools

pytestmark = [pytest.mark.slow, pytest.mark.root, pytest.mark.packages("kcat", "librdkafka-dev", "iproute2", "openssl")]
needs_engine = pytest.mark.packages(*PACKAGES)

COMPOSE = "docker-compose=5.5.1"
LOG_LINES = 100


@contextlib.contextmanager
def isolated(directory):
    """Enters new namespaces, and prints the end of each log after a failure.

    The mark `namespaces` would act too early, because an installation needs the machine's network.
    """
    namespaces.enter(["mount", "net"])
    passed = False
    try:
        yield
        passed = not checks.failed
    finally:
        if not passed:
            for log in sorted(directory.glob("*.log")):
                print(f"== {log.name}", *log.read_text(errors="replace").splitlines()[-LOG_LINES:], sep="\n")


@contextlib.contextmanager
def private_network(directory):
    with isolated(directory):
        yield Network(directory)


@contextlib.contextmanager
def engine_with(image, binary, directory):
    with isolated(directory), contextlib.closing(Engine(directory)) as engine:
        engine.build(binary, image)
        try:
            yield engine
        finally:
            engine.save_logs()


def producer_tools(directory):
    return Tools(directory, None, clients=["librdkafka"])


def check_without_pods(scenarios, directory):
    programs = find_programs()
    with private_network(directory):
        plane = ControlPlane(programs, directory)
        for scenario in scenarios:
            scenario(plane)


def check_release(scenario, binary, directory, old_binary=None):
    programs = find_programs()
    with private_network(directory) as network:
        kubelet = Kubelet(ControlPlane(programs, directory), Image(binary, directory), network, directory)
        if old_binary:
            kubelet.images[f"fluxmq:{chart_upgrades.OLD_TAG}"] = Image(old_binary, directory, "old-rootfs")
        scenario(kubelet, producer_tools(directory))
        checks.check(not kubelet.failures, "no container has crashed or failed a liveness probe", kubelet.failures)


def check_project(scenario, image, binary, directory):
    program = provision.conda("compose", COMPOSE) / "docker-compose"
    with engine_with(image, binary, directory) as engine:
        scenario(engine, program, producer_tools(directory))


@needs_engine
def test_image(fluxmq, tmp_path):
    with engine_with(PLAIN, fluxmq, tmp_path) as engine:
        check_image(engine)


@needs_engine
def test_kafka(fluxmq, tmp_path):
    with engine_with(KAFKA, fluxmq, tmp_path) as engine:
        check_setups(engine)


@needs_engine
@pytest.mark.parametrize("language", LANGUAGES)
def test_testcontainers(language, fluxmq, tmp_path):
    install, modes = LANGUAGES[language]
    command = install()
    with engine_with(KAFKA, fluxmq, tmp_path) as engine:
        for mode in modes:
            check_module(engine, command, mode)


@needs_engine
def test_compose(fluxmq, tmp_path):
    check_project(check_compose, PLAIN, fluxmq, tmp_path)


@needs_engine
@pytest.mark.parametrize("style", KAFKA_FILES)
def test_compose_files(style, fluxmq, tmp_path):
    check_project(KAFKA_FILES[style], KAFKA, fluxmq, tmp_path)


def test_values(tmp_path):
    check_without_pods(RENDERINGS, tmp_path)


def test_guards(tmp_path):
    check_without_pods(GUARDS, tmp_path)


def test_plain(fluxmq, tmp_path):
    check_release(chart.check_plain, fluxmq, tmp_path)


def test_secured(fluxmq, tmp_path):
    check_release(chart.check_secured, fluxmq, tmp_path)


def test_single(fluxmq, tmp_path):
    check_release(chart.check_single, fluxmq, tmp_path)


def test_one_voter(fluxmq, tmp_path):
    check_release(chart.check_one_voter, fluxmq, tmp_path)


@pytest.mark.old_release
def test_reused(fluxmq, options, tmp_path):
    check_release(chart_upgrades.check_reused_values, fluxmq, tmp_path, options.old)


@pytest.mark.old_release
def test_rendered(fluxmq, options, tmp_path):
    check_release(chart_upgrades.check_rendered, fluxmq, tmp_path, options.old)
