"""Runs Compose on compose.yaml, on the guide's example, and on files in the style of those for Kafka's images."""

import json
import re
import urllib.request
from pathlib import Path

from tests.cluster.containers.clients import Clients, check_records, kcat
from tests.cluster.containers.engine import KAFKA, PLAIN
from tests.cluster.containers.image import CONTAINERFILE
from tests.cluster.containers.kafka_setups import RUNNING
from tests.support.harness.checks import check
from tests.support.harness.cluster import PATIENCE
from tests.support.harness.provision import ROOT
from tests.support.harness.wait import patiently

FILES = Path(__file__).resolve().parent / "compose_files"
BOOTSTRAP = [("127.0.0.1", port) for port in (19092, 29092, 39092)]


class Project:
    def __init__(self, engine, program, file):
        self.engine, self.command = engine, [program, "--file", file]
        model = json.loads(self.compose("config", "--format", "json"))
        self.name, self.services = model["name"], model["services"]

    def compose(self, *words):
        return self.engine.call(*self.command, *words)

    def start(self, *words, files=(), recreate=False):
        """With Podman 4.3, Compose would by default also replace containers that have not changed."""
        with self.engine.health_timer():
            self.compose(*(f"--file={file}" for file in files), "up", "--detach", "--no-build", "--pull=never",
                         "--force-recreate" if recreate else "--no-recreate", *words)

    def up(self, *words, **options):
        self.start("--wait", *words, **options)

    def container(self, service):
        return f"{self.name}-{service}-1"

    def inspect(self, service):
        return self.engine.inspect(self.container(service))

    def address(self, service):
        return self.inspect(service)["NetworkSettings"]["Networks"][f"{self.name}_default"]["IPAddress"]

    def volume(self, service):
        name = f"{self.name}_{self.services[service]['volumes'][0]['source']}"
        return Path(self.engine.podman("volume", "inspect", "--format={{.Mountpoint}}", name))

    def execute(self, service, *words):
        return self.engine.attempt(*self.command, "exec", "-T", service, *words)

    def logs(self, service):
        return self.engine.logs(self.container(service))

    def wait_for_line(self, service, text):
        patiently(lambda: text in self.logs(service), PATIENCE, 0.2, f"{service} prints '{text}'")

    def exit_code(self, service):
        return int(self.engine.podman("wait", self.container(service)))

    def stop(self, service):
        """Without a timeout, Podman 4.3 kills a service that has no stop_grace_period at once."""
        self.compose("stop", f"--timeout={PATIENCE:.0f}", service)
        return self.exit_code(service)

    def kill(self, *services):
        """Kills and removes the containers. Their named volumes stay."""
        self.compose("kill", *services)
        self.compose("rm", "--force", "--stop", "--volumes", *services)


def check_faults(project, clients, tools):
    """Replaces the containers of a cluster under load."""
    def recover():
        patiently(lambda: not clients.outside_isr(), PATIENCE, 0.1, "all replicas are in sync")
        clients.wait_for_writes(load.topic)

    def replace(victims, files=()):
        def starts():
            return [project.inspect(service)["State"]["StartedAt"] for service in services if service not in victims]

        before = starts()
        project.kill(*victims)
        if len(victims) == 1:
            clients.wait_for_writes(load.topic)
        project.up(files=files)
        recover()
        assert starts() == before, "another node has restarted"

    load = clients.start_load(tools, "compose")
    services = list(project.services)
    first, second = services[:2]
    check(project.stop(first) == 0, f"{first} stops cleanly", project.logs(first))
    project.up()
    recover()
    for victims in (*([service] for service in services), services):
        before = {service: project.address(service) for service in victims}
        replace(victims)
        check(all(project.address(service) != before[service] for service in victims),
              f"after a kill of {', '.join(victims)}, the cluster recovers with new addresses", before)
    # The nodes that keep running now find another node at each of two addresses that they know.
    swapped = {first: project.address(second), second: project.address(first)}
    override = project.engine.directory / "swapped.json"
    override.write_text(json.dumps({"services": {service: {"networks": {"default": {"ipv4_address": address}}}
                                                 for service, address in swapped.items()}}))
    replace(swapped, [override])
    check({service: project.address(service) for service in swapped} == swapped,
          "the cluster recovers after two nodes have swapped their addresses")
    project.compose("down")
    project.up()
    recover()
    clients.check_load(load)


def check_compose(engine, program, tools):
    def is_unhealthy(service, reason):
        command = project.services[service]["healthcheck"]["test"][1:]
        patiently(lambda: reason in project.execute(service, *command).stdout, PATIENCE, 0.1, reason)
        return not engine.is_healthy(project.container(service))

    project = Project(engine, program, CONTAINERFILE.with_name("compose.yaml"))
    builds = {f"{s['build']['context']}/{s['build']['dockerfile']}" for s in project.services.values()}
    check(builds == {str(CONTAINERFILE)}, "the file is valid and names the Containerfile", builds)
    for service in project.services:
        engine.tag(PLAIN, f"{project.name}-{service}")  # `compose build` would give the image this name.
    first, second, third = project.services
    project.start(first)
    check(is_unhealthy(first, "has not joined"), "while the other names do not resolve, a node waits and is unhealthy")
    project.up()
    volumes = {node: project.volume(service) / "data" for node, service in enumerate(project.services, 1)}
    clients = Clients(BOOTSTRAP, volumes.get)
    check(len(clients.voters()) == 3, "three voters answer at the published ports")
    status = (first, "fluxmq", "status", "--bootstrap", f"{second}:9092")
    patiently(lambda: "all is well" in project.execute(*status).stdout, PATIENCE, 0.1, "all is well")
    check(project.execute(*status).returncode == 0, "fluxmq status works inside a container")
    browser = urllib.request.build_opener(urllib.request.ProxyHandler({}))
    for node in volumes:
        with browser.open(f"http://127.0.0.1:{node}9644/") as page:
            check(page.headers.get_content_type() == "text/html", f"node {node} publishes the console")
        with browser.open(f"http://127.0.0.1:{node}8081/subjects") as page:
            check(json.load(page) == [], f"node {node} publishes the schema registry")
    engine.call("sh", "-c", f"kill -KILL {project.inspect(second)['State']['Pid'] or 'none'}")
    patiently(lambda: project.inspect(second)["RestartCount"] and engine.is_healthy(project.container(second)),
              PATIENCE, 0.2, "the engine restarts a node that has crashed")
    check_faults(project, clients, tools)
    project.stop(third)
    project.stop(second)
    check(is_unhealthy(first, "knows no leader"), "a node without a quorum becomes unhealthy")
    check(project.stop(first) == 0, "that node still stops cleanly")


def check_guide(engine, program, _):
    (text,) = re.findall(r"(?s)```yaml\n(.*?)```", (ROOT / "docs/reference/kafka-image.md").read_text())
    file = engine.directory / "guide.yaml"
    file.write_text(f"name: guide\n{text}")
    project = Project(engine, program, file)
    engine.tag(KAFKA, project.services["kafka"]["image"])
    project.start()
    check(project.exit_code("init") == 0, "the init service runs when the broker is healthy", project.logs("init"))
    check('"orders" with 3 partitions' in kcat("localhost:9092", "-L").stdout, "it has created the topic")
    check_records("localhost:9092", "orders")
    project.compose("kill", "kafka")
    project.up("kafka", recreate=True)
    read = kcat("localhost:9092", "-C", "-t", "orders", "-e")
    check(read.stdout == "hello\n", "after a kill, a new container finds the record in the image's own volume", read)


def check_confluent(engine, program, _):
    project = Project(engine, program, FILES / "confluent.yaml")
    project.start("init")
    project.wait_for_line("init", "waiting")
    project.up("kafka")
    check(project.exit_code("init") == 0, "an init container waits for the broker", project.logs("init"))
    local = "--bootstrap-server localhost:9092"
    for line in (*(f"{folder}kafka-topics{end} {local} --list | grep -qx orders" for end in ("", ".sh")
                   for folder in ("", "/bin/", "/usr/bin/", "/opt/kafka/bin/", "/opt/bitnami/kafka/bin/")),
                 f"kafka-broker-api-versions.sh {local} | grep -q 'id: 1'", f"kafka-cluster.sh cluster-id {local}",
                 f"kafka-console-consumer {local} --topic seeds --from-beginning --max-messages 1 | grep seed",
                 "nc -z localhost 9092", "nc -vz -w 2 kafka 29092", "! nc -z localhost 9",
                 "bash -c '</dev/tcp/localhost/9092'", "! kafka-broker-api-versions --bootstrap-server localhost:9"):
        done = project.execute("kafka", "/bin/sh", "-c", line)
        check(done.returncode == 0, line, done)
    check_records("localhost:9092", "orders")
    before = project.address("kafka")
    project.kill("kafka")
    project.up("kafka")
    project.wait_for_line("kafka", RUNNING)
    read = kcat("localhost:9092", "-C", "-t", "seeds", "-e")
    check(read.stdout == "seed\n" and project.address("kafka") != before,
          "after a kill, a container with a new address finds the record in Confluent's volume", read)
    check(project.stop("kafka") == 0, "the node is process 1, and stops cleanly on SIGTERM")
    project.start("second")
    check(project.exit_code("second") == 2 and RUNNING not in project.logs("second"),
          "a second broker of a ZooKeeper cluster is refused", project.logs("second"))


def check_bitnami(engine, program, tools):
    project = Project(engine, program, FILES / "bitnami.yaml")
    project.start("kafka-0")
    project.wait_for_line("kafka-0", "waiting for node")
    check(RUNNING not in project.logs("kafka-0"), "a node without a quorum does not say that it runs")
    project.up()
    for service in project.services:
        project.wait_for_line(service, RUNNING)
    done = project.execute("kafka-0", "sh", "-c", "cub kafka-ready -b kafka-1:9092 3 60 && kafka-topics.sh --create "
                           "--topic greetings --replication-factor 3 --bootstrap-server kafka-0:9092")
    check(done.returncode == 0, "three nodes form a cluster without a further variable", done)
    check_records("127.0.0.1:39092")
    volumes = {node: project.volume(f"kafka-{node}") / "data" for node in range(3)}
    check_faults(project, Clients(BOOTSTRAP, volumes.get), tools)


def check_apache(engine, program, tools):
    project = Project(engine, program, FILES / "apache.yaml")
    project.up()
    clients = Clients(BOOTSTRAP, {node: project.volume(f"broker-{node}") for node in (4, 5, 6)}.get)
    patiently(lambda: len(clients.nodes) == 3, PATIENCE, 0.1, "three brokers")
    check(set(clients.voters()) == {1, 2, 3}, "the dedicated controllers are the voters")
    check_faults(project, clients, tools)


KAFKA_FILES = {"guide": check_guide, "confluent": check_confluent, "bitnami": check_bitnami, "apache": check_apache}
