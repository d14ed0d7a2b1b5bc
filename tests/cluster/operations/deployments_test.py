"""Nodes start as people deploy them: from variables, side by side, and without kernel AIO."""
import os
import platform
import subprocess
import sys

import pytest

from tests.support.harness.wire import kafka as wire
from tests.support.harness.wire import sasl
from tests.support.harness.broker import CLUSTER_ID, Broker
from tests.support.harness.checks import check
from tests.support.harness.cluster import Cluster

pytestmark = pytest.mark.light

SECRET = "hunter2-and-long-enough-for-a-cluster"
WITHOUT_AIO = os.path.join(os.path.dirname(__file__), "without_aio.py")


class ContainerBroker(Broker):
    """Configured by KAFKA_* variables alone, with the default metrics port."""

    def _command(self):
        with open(self.config) as f:
            for key, value in (line.rstrip("\n").split("=", 1) for line in f):
                self.environment["KAFKA_" + key.upper().replace(".", "_")] = value
        return [self.binary, "server"]


class BitnamiBroker(Broker):
    """Configured by KAFKA_CFG_* variables alone."""

    def _command(self):
        with open(self.config) as f:
            for key, value in (line.rstrip("\n").split("=", 1) for line in f):
                self.environment["KAFKA_CFG_" + key.upper().replace(".", "_")] = value
        return [self.binary, "server", "--metrics-port", str(self.metrics_port)]

    def connect(self, client_id="checked-client", timeout=30.0):
        conn = super().connect(client_id, timeout)
        sasl.login(conn, "SCRAM-SHA-256", "ann", SECRET)
        return conn


class ContainerCluster(Cluster):
    def _add(self, i):
        b = self.nodes[i] = ContainerBroker(**self._options, **self._place(i))
        b.properties = {"node.id": i}
        return b


@pytest.mark.namespaces("net")  # It needs the default metrics port.
def test_from_variables(fluxmq):
    properties = {
        "config.providers": "env",
        "config.providers.env.class": "org.apache.kafka.common.config.provider.EnvVarConfigProvider",
        "cluster.secret": "${env:PEER_SECRET}",
    }

    def place(_):
        return {"environment": {"CLUSTER_ID": CLUSTER_ID, "PEER_SECRET": SECRET,
                                "KAFKA_PORT": "tcp://127.0.0.1:1", "KAFKA_HEAP_OPTS": "-Xmx1G"}}

    with ContainerCluster(3, properties, place, fluxmq=fluxmq) as cluster:
        cluster.start()
        cluster.create("t")
        found = cluster.metadata().cluster_id
        check(found == CLUSTER_ID, "three nodes form the cluster that CLUSTER_ID names", found)
        logs = [b.log_since_start() for b in cluster.nodes.values()]
        check(sum("runs without /metrics" in log for log in logs) == 2,
              "the two nodes that find the default metrics port taken warn and go on", logs)
        check(not any(SECRET in log for log in logs), "no node logs the secret")

        with Broker(fluxmq=fluxmq) as fourth:
            fourth.metrics_port = 9644
            fourth.start(wait=False)
            check(fourth.process.wait(60) == 1 and "metrics listener" in fourth.log_tail(),
                  "a configured metrics port that is taken stops the start", fourth.log_tail())

        node = cluster.nodes[1]
        cluster.kill(1)
        node.environment["CLUSTER_ID"] = "b3RoZXItY2x1c3Rlci0wMA"
        cluster.start([1])
        check(cluster.metadata(by=1).cluster_id == CLUSTER_ID
              and "CLUSTER_ID" in node.log_since_start(),
              "a node with data keeps its cluster id and warns", node.log_since_start())


def test_from_bitnami_variables(fluxmq):
    properties = {"listener.security.protocol.map": "CONTROLLER:SASL_PLAINTEXT,PLAINTEXT:SASL_PLAINTEXT",
                  "sasl.mechanism.inter.broker.protocol": "SCRAM-SHA-512",
                  "sasl.mechanism.controller.protocol": "PLAIN", "raft.founding.wait.ms": 0}
    with BitnamiBroker(fluxmq=fluxmq, properties=properties) as node:
        node.environment = {"KAFKA_CLIENT_USERS": "ann", "KAFKA_CLIENT_PASSWORDS": SECRET,
                            "KAFKA_INTER_BROKER_PASSWORD": SECRET + "-2", "KAFKA_CONTROLLER_PASSWORD": SECRET + "-3"}
        node.start()
        for login in (("PLAIN", "ann", SECRET), ("SCRAM-SHA-512", "user", SECRET + "-2")):
            with Broker.connect(node) as conn:
                sasl.login(conn, *login)
                check(bool(wire.metadata(conn, []).brokers), f"Bitnami's variables give {login[1]} a {login[0]} login")
        with Broker.connect(node) as conn:
            conn.send(wire.METADATA, 1, bytes(4))
            check(sasl.is_closed(conn), "a client without a login is refused")
        check(SECRET not in node.log_since_start(), "the node logs no password")


def test_arguments_are_not_repeated(fluxmq):
    for args in (["--override", "cluster.secret", SECRET], ["--cluster-secret=" + SECRET],
                 ["--override", "cluster.secret=a", SECRET], ["cluster.secret=" + SECRET],
                 ["--override", "cluster.secret=a", "-" + SECRET],
                 ["--overide=cluster.secret=" + SECRET]):
        p = subprocess.run([fluxmq, "server", "--print-config", *args], capture_output=True,
                           text=True, timeout=60, check=False)
        check(p.returncode == 2 and SECRET not in p.stdout + p.stderr,
              "refused without the secret: " + " ".join(args).replace(SECRET, "SECRET"), p.stderr)
    p = subprocess.run([fluxmq, "server", "--print-config", "--override=cluster.secret=" + SECRET],
                       capture_output=True, text=True, timeout=60, check=False)
    check(p.returncode == 0 and SECRET not in p.stdout + p.stderr, "--override=KEY=SECRET is not repeated", p.stderr)


@pytest.mark.skipif(platform.machine() != "x86_64", reason="running without kernel AIO is built for x86-64 only")
def test_without_kernel_aio(fluxmq):
    """Each start finds the topics that the earlier ones acknowledged before their kill -9."""
    with Broker(fluxmq=fluxmq) as broker:
        created = set()
        for name in ("ENOSYS", "EPERM", "EAGAIN", None):
            broker.wrapper = [sys.executable, WITHOUT_AIO, name] if name else []
            with broker.start().connect() as conn:
                found = {t.name for t in wire.metadata(conn).topics}
                check(found == created, "starts with all topics where io_setup gives %s"
                      % (name or "a context"), found)
                for i in range(20):
                    topic = "%s-%d" % (name, i)
                    wire.create_topics(conn, [wire.Topic(topic)])
                    created.add(topic)
            broker.kill()
