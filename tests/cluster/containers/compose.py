"""Forms a cluster from what `docker-compose config` makes of compose.yaml."""

import json
import signal
import subprocess
import urllib.request

from tests.cluster.containers.clients import Clients
from tests.cluster.containers.image import PACKAGING, Container
from tests.cluster.containers.network import publish
from tests.support.harness.checks import check
from tests.support.harness.cluster import PATIENCE
from tests.support.harness.wait import patiently


class Project:
    def __init__(self, image, network, model):
        self.image, self.network, self.services = image, network, model["services"]
        self.volumes = {name: image.new_volume(name) for name in model["volumes"]}
        self.containers, self.numbers, self.bootstrap = {}, {}, []
        for name, service in self.services.items():
            for port in service["ports"]:
                address = (port["host_ip"], int(port["published"]))
                publish(address, lambda name=name, port=port: self.target(name, port["target"]))
                if "HOST://{}:{}".format(*address) in service["environment"]["KAFKA_ADVERTISED_LISTENERS"]:
                    self.bootstrap.append(address)

    def target(self, name, port):
        addresses = self.network.names.get(name)
        return addresses and (addresses[0], port)

    def up(self, name):
        """As in Docker, the name resolves only while the container exists."""
        service, number = self.services[name], self.network.attach()
        self.numbers[name] = number
        self.network.names = {**self.network.names, name: [self.network.bridge.address(number)]}
        mounts = {volume["target"]: self.volumes[volume["source"]] for volume in service["volumes"]}
        self.containers[name] = Container(self.image, self.network, number, service["hostname"],
                                          service.get("command"), service["environment"], mounts)

    def down(self, name, how=signal.SIGTERM):
        code = self.containers.pop(name).stop(how)
        self.network.names = {n: a for n, a in self.network.names.items() if n != name}
        self.network.detach(self.numbers.pop(name))
        return code

    def health(self, name):
        return self.containers[name].execute(*self.services[name]["healthcheck"]["test"][1:])

    def wait_healthy(self):
        patiently(lambda: all(self.health(name).returncode == 0 for name in self.containers), PATIENCE, 0.2)

    def log_dir(self, node):
        (service,) = [s for s in self.services.values() if s["environment"]["KAFKA_NODE_ID"] == str(node)]
        return self.volumes[service["volumes"][0]["source"]] / "data"


def check_compose(image, network, tools, program):
    # Reading the file needs no engine. These variables keep the program from looking for one.
    environment = {"HOME": str(image.directory), "DOCKER_HOST": f"unix://{image.directory}/no-engine"}
    model = json.loads(subprocess.check_output(
        [program, "-f", PACKAGING / "container/compose.yaml", "config", "--format", "json"], env=environment))
    builds = {f"{s['build']['context']}/{s['build']['dockerfile']}" for s in model["services"].values()}
    check(builds == {str(PACKAGING / "container/Containerfile")}, "the file is valid and builds the image", builds)
    project = Project(image, network, model)
    first, second, third = project.services
    project.up(first)
    patiently(lambda: "has not joined" in project.health(first).stdout, PATIENCE, 0.1)
    check(project.health(first).returncode == 1, "while the other names do not resolve, a node waits and is unhealthy")
    project.up(second)
    project.up(third)
    project.wait_healthy()
    clients = Clients(project.bootstrap, project.log_dir)
    check(len(clients.voters()) == 3, "three voters answer at the published ports")
    status = ("fluxmq", "status", "--bootstrap", f"{second}:9092")
    patiently(lambda: "all is well" in project.containers[first].execute(*status).stdout, PATIENCE, 0.1)
    check(project.containers[first].execute(*status).returncode == 0, "fluxmq status works inside a container")
    with urllib.request.build_opener(urllib.request.ProxyHandler({})).open("http://127.0.0.1:19644/") as page:
        check(page.headers.get_content_type() == "text/html", "the console is served at the published port")
    load = clients.start_load(tools, "compose")
    for name, how in ((first, signal.SIGTERM), (second, signal.SIGKILL)):
        project.down(name, how)
        project.up(name)
        project.wait_healthy()
    clients.check_load(load)
    project.down(third)
    project.down(second)
    patiently(lambda: "knows no leader" in project.health(first).stdout, PATIENCE, 0.1)
    check(project.health(first).returncode == 1, "a node without a quorum becomes unhealthy")
    check(project.down(first) == 0, "that node still stops cleanly")
