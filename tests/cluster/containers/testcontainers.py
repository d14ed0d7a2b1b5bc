"""Starts the image's variant `kafka` with the Kafka modules of Testcontainers.

Each program in modules/ takes an image and a mode. When its module has started the container, it prints the container's
id and the bootstrap address. When its input ends, it has the module remove the container.
"""

import os
import re
import subprocess
from pathlib import Path

from tests.cluster.containers.clients import check_records, kcat
from tests.cluster.containers.engine import KAFKA
from tests.cluster.containers.kafka_setups import RUNNING
from tests.support.harness import provision, toolchains
from tests.support.harness.checks import check, say
from tests.support.harness.cluster import PATIENCE
from tests.support.harness.wait import patiently
from tests.support.harness.wire import kafka as wire

MODULES = Path(__file__).resolve().parent / "modules"
KRAFT_IMAGE = "fluxmq-kafka:7.6.0"  # The modules refuse KRaft for a tag below 7.0.0.
# Without these, the modules pull images that remove containers, check the engine and find the host's address.
SETTINGS = {"TESTCONTAINERS_RYUK_DISABLED": "true", "TESTCONTAINERS_CHECKS_DISABLE": "true",
            "TESTCONTAINERS_HOST_OVERRIDE": "127.0.0.1", "TESTCONTAINERS_CONNECTION_MODE": "docker_host"}
# A module runs its script as soon as the file exists, which can be before the engine has finished copying it. None of
# the image's scripts has run by then. Only this failure leads to another attempt.
EARLY_START = r"start\.sh: (/bin/bash: bad interpreter: )?(Permission denied|Text file busy)"
ATTEMPTS = 3


def java():
    def build(directory):
        toolchains.run(["mvn", "-q", "-B", "-f", f"{MODULES}/java/pom.xml", f"-DoutputDirectory={directory}",
                        "org.apache.maven.plugins:maven-dependency-plugin:3.11.0:copy-dependencies"])
        toolchains.run(["javac", "-cp", f"{directory}/*", "-d", directory, f"{MODULES}/java/Start.java"])

    provision.install("default-jdk-headless", "maven")
    folder = toolchains.Cache().directory("testcontainers-java", sorted(MODULES.glob("java/*.*")), build)
    return ["java", "-Xmx256m", *toolchains.SHORT_LIVED_JVM, "-Duser.home=.", "-cp", f"{folder}:{folder}/*", "Start"]


def go():
    def build(directory):
        toolchains.run(["go", "build", "-ldflags=-w", "-o", f"{directory}/start", "."], cwd=MODULES / "go",
                       env={**os.environ, "GOFLAGS": "-mod=readonly -buildvcs=false", "GOTOOLCHAIN": "local"})

    provision.install("golang-go")
    return [toolchains.Cache().directory("testcontainers-go", sorted(MODULES.glob("go/*")), build) + "/start"]


def python():
    folder = provision.venv("testcontainers", MODULES / "python/requirements.txt")
    return [folder / "python", MODULES / "python/start.py"]


# For each language, the function that installs its program, and the program's modes.
LANGUAGES = {"java": (java, ["apache", "confluent", "older", "kraft"]), "go": (go, ["default"]),
             "python": (python, ["default", "kraft"])}


def start(engine, command):
    """Returns the running program, the container's id and the bootstrap address."""
    path = engine.directory / "module.log"
    for _ in range(ATTEMPTS):
        with path.open("w") as log:
            program = subprocess.Popen(command, env={**engine.environment, **SETTINGS}, cwd=engine.directory, text=True,
                                       stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=log)
        if started := program.stdout.readline().split():
            return program, *started
        program.communicate(timeout=PATIENCE)
        logs = map(engine.logs, engine.podman("ps", "--all", "--quiet").split())
        if not re.search(EARLY_START, path.read_text() + "".join(logs)):
            break
        say("the module ran its script before the engine had copied it")
        engine.podman("rm", "--all", "--force")
    raise AssertionError("the module has not started the container")


def check_container(engine, container, bootstrap):
    host, port = bootstrap.split(":")
    with wire.Connection(host, int(port)) as conn:
        brokers = [f"{b.host}:{b.port}" for b in wire.metadata(conn).brokers]
    check(brokers == [bootstrap], "when the module returns, the node serves and advertises the published port", brokers)
    check("allow.insecure.peers" not in engine.logs(container), "a single node accepts no peers")
    check_records(bootstrap)
    # After a restart, the module's script edits the start scripts for a second time.
    engine.podman("kill", container)
    engine.podman("wait", container)
    engine.podman("start", container)
    patiently(lambda: engine.logs(container).count(RUNNING) == 2, PATIENCE, 0.2, "the second start")
    read = kcat(bootstrap, "-C", "-t", "greetings", "-e")
    check(read.stdout == "hello\n", "the record is there after a kill and a restart", read)
    done = engine.attempt("podman", "exec", container, "kafka-topics", "--bootstrap-server", "localhost:9092", "--list")
    check("greetings" in done.stdout.split(), "a tool works inside the container", done)


def check_module(engine, command, mode):
    version = engine.podman("run", "--rm", KAFKA, "fluxmq", "--version").split()[1]
    image = KRAFT_IMAGE if mode == "kraft" else f"fluxmq-kafka:{version}"  # The modules act on the tag.
    engine.tag(KAFKA, image)
    say(f"mode {mode}, image {image}")
    program, container, bootstrap = start(engine, [*command, image, mode])
    check_container(engine, container, bootstrap.removeprefix("PLAINTEXT://"))
    program.communicate(timeout=PATIENCE)
    check(program.returncode == 0 and not engine.podman("ps", "--all", "--quiet"), "the module removes the container")
