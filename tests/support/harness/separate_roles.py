"""A cluster with dedicated controllers."""

import urllib.request

from tests.support.harness.broker import NotReady
from tests.support.harness.cluster import PATIENCE, Cluster
from tests.support.harness.wait import patiently


def as_controller(node):
    listener = f"CONTROLLER://{node.host}:{node.controller_port}"
    node.properties.update(
        {"process.roles": "controller", "listeners": listener, "advertised.listeners": listener}
    )


def as_broker(node):
    node.properties.update({"process.roles": "broker", "listeners": "PLAINTEXT://" + node.bootstrap})


class SeparateRoles(Cluster):
    """The voters are dedicated controllers. The methods of Cluster ask the brokers only."""

    def __init__(self, controllers, brokers, **options):
        super().__init__(nodes=controllers, **options)
        self.controllers = list(self.nodes)
        self.brokers = list(range(controllers + 1, controllers + brokers + 1))
        for i in self.controllers:
            as_controller(self.nodes[i])
        for i in self.brokers:
            as_broker(self.add(i))

    def running(self):
        return [i for i in super().running() if i in self.brokers]

    @property
    def bootstrap(self):
        return ",".join(self.nodes[i].bootstrap for i in self.brokers)


def wait_for_ready_route(node):
    def ready():
        """/ready responds with 200"""
        if node.ended() is not None:
            raise NotReady(node.log_tail())
        try:
            with urllib.request.urlopen(f"http://127.0.0.1:{node.metrics_port}/ready", timeout=10):
                return True
        except OSError:
            return False

    patiently(ready, PATIENCE, pause=0.05)
