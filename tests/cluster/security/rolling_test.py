"""Follows docs/security/README.md and the rotation of an authority in docs/security/tls.md, under load.

Three plaintext nodes get TLS, SCRAM and ACLs by three rolling restarts, and then a new authority. At
every moment, librdkafka produces to a topic. No record may fail, be lost or be written twice.
"""

from pathlib import Path
from types import SimpleNamespace

import pytest

from tests.cluster.security.tls_nodes import is_served, logged, served_serial
from tests.support.harness import broker as brokers
from tests.support.harness import checks
from tests.support.harness.certificates import Authority, replace
from tests.support.harness.checks import check
from tests.support.harness.cluster import PATIENCE, Cluster
from tests.support.harness.load.noted import NotedLoad, Tools, check_logs
from tests.support.harness.wait import patiently
from tests.support.harness.wire import acls as acl_wire
from tests.support.harness.wire import kafka as wire
from tests.support.harness.wire import sasl as sasl_wire

PARTITIONS = 6
MECHANISM, USER, PASSWORD = "SCRAM-SHA-512", "app", "app-secret"
TOPICS = ("app-plaintext", "app-secured", "app-rotated")
SUPER_USERS = "User:CN=node;User:CN=admin"


class Migration:
    def __init__(self, cluster, tools, directory):
        self.cluster, self.tools, self.directory = cluster, tools, directory
        self.authority = Authority(directory, "/CN=first authority")
        self.ports = {i: dict(zip(("PLAINTEXT", "CLIENT", "BROKER"), (node.port, *brokers.free_ports(2)), strict=True))
                      for i, node in cluster.nodes.items()}
        self.loads = []

    def listeners(self, i, *names):
        node = self.cluster.nodes[i]
        advertised = ",".join(f"{name}://{node.host}:{self.ports[i][name]}" for name in names)
        return {"advertised.listeners": advertised,
                "listeners": f"{advertised},CONTROLLER://{node.host}:{node.controller_port}"}

    def file(self, i, name):
        return Path(self.cluster.nodes[i].dir, name)

    def roll(self, what, changes_of):
        """A value of None removes its key."""
        for i, node in self.cluster.nodes.items():
            code = self.cluster.stop(i)
            node.properties = {k: v for k, v in {**node.properties, **changes_of(i)}.items() if v is not None}
            self.cluster.start([i])
            self.cluster.wait_in_sync()
            check(code == 0, f"{what}: node {i} has restarted, and all replicas are in sync", code)

    def produce(self, topic, trusted=None):
        """Starts the next producer, and then ends the one before it."""
        listener, options = "PLAINTEXT", []
        if trusted:
            listener, options = "CLIENT", [
                "security.protocol=SASL_SSL", f"ssl.ca.location={trusted}", f"sasl.mechanism={MECHANISM}",
                f"sasl.username={USER}", f"sasl.password={PASSWORD}"]
        target = SimpleNamespace(bootstrap=",".join(f"127.0.0.1:{ports[listener]}" for ports in self.ports.values()))
        self.loads.append(NotedLoad(self.tools, "librdkafka", target, topic, PARTITIONS, 10, options))
        self.loads[-1].wait_ready()
        if len(self.loads) > 1:
            self.loads[-2].end()

    def administer_as(self, tls):
        for i, node in self.cluster.nodes.items():
            node.port, node.tls = self.ports[i]["BROKER"], tls

    def first_restart(self, i):
        self.file(i, "node.pem").write_text(self.authority.issue("/CN=node", ["127.0.0.1"]).store.read_text())
        self.file(i, "ca.pem").write_text(self.authority.certificate.read_text())
        return {
            **self.listeners(i, "PLAINTEXT", "CLIENT", "BROKER"),
            "listener.security.protocol.map": "PLAINTEXT:PLAINTEXT,CLIENT:SASL_SSL,BROKER:SSL,CONTROLLER:SSL",
            "controller.plaintext.mode": "connect",
            "ssl.keystore.type": "PEM", "ssl.keystore.location": self.file(i, "node.pem"),
            "ssl.truststore.type": "PEM", "ssl.truststore.location": self.file(i, "ca.pem"),
            "listener.name.broker.ssl.client.auth": "required",
            "listener.name.controller.ssl.client.auth": "required",
            "sasl.enabled.mechanisms": MECHANISM,
        }

    def admit_the_application(self):
        with self.cluster.nodes[1].connect() as conn:
            errors = sasl_wire.alter_users(conn, [sasl_wire.credential(USER, MECHANISM, PASSWORD)])
            check(errors[USER][0] == 0, "the administrator creates a user", errors)
            acl_wire.create_acls(conn, [acl_wire.Acl(USER, "Write", "Topic", "app-", "Prefixed")])
        for i in self.cluster.nodes:
            patiently(lambda i=i: self.cluster.ask(acl_wire.count_acls, [i]), PATIENCE)

    def secure(self):
        self.produce(TOPICS[0])
        self.roll("new listeners", self.first_restart)
        self.roll("TLS between nodes", lambda i: {
            "inter.broker.listener.name": "BROKER",
            "controller.plaintext.mode": "accept",
            "authorizer.class.name": acl_wire.AUTHORIZER,
            "super.users": SUPER_USERS + ";User:ANONYMOUS",
        })
        self.administer_as(self.authority.client(self.authority.issue("/CN=admin")))
        self.admit_the_application()
        self.produce(TOPICS[1], self.authority.certificate)
        self.roll("no plaintext", lambda i: {
            **self.listeners(i, "CLIENT", "BROKER"), "controller.plaintext.mode": None, "super.users": SUPER_USERS})

    def check_secured(self):
        node = self.cluster.nodes[1]
        check(not is_served(SimpleNamespace(host=node.host, port=node.controller_port), None)
              and logged(node, "listener CONTROLLER: the peer sent plaintext"), "the controllers refuse plaintext")
        with wire.Connection(node.host, self.ports[1]["CLIENT"], tls=self.authority.client()) as conn:
            sasl_wire.login(conn, MECHANISM, USER, PASSWORD)
            error = wire.metadata(conn, ["payroll"]).topics[0].error
            check(error == acl_wire.TOPIC_DENIED, "the user is bound by the ACLs", error)

    def trust(self, text):
        for i, node in self.cluster.nodes.items():
            counters = [f'fluxmq_tls_reloads_total{{listener="{name}"}}' for name in ("CLIENT", "BROKER", "CONTROLLER")]
            before = {name: node.metric(name) for name in counters}
            replace(self.file(i, "ca.pem"), text)
            for name, count in before.items():
                patiently(lambda node=node, name=name, count=count: node.metric(name) > count, PATIENCE, 0.05)

    def rotate(self):
        old, new = self.authority, Authority(self.directory, "/CN=second authority")
        both = Path(self.directory, "both.pem")
        both.write_text(old.certificate.read_text() + new.certificate.read_text())
        self.trust(both.read_text())
        self.produce(TOPICS[2], both)
        admin, former_admin = new.client(new.issue("/CN=admin")), new.client(old.issue("/CN=admin"))
        admin.load_verify_locations(old.certificate)
        self.administer_as(admin)
        for i, node in self.cluster.nodes.items():
            identity = new.issue("/CN=node", ["127.0.0.1"])
            replace(self.file(i, "node.pem"), identity.store.read_text())
            patiently(lambda node=node, serial=identity.serial: served_serial(node) == serial, PATIENCE, 0.05)
        check(all(is_served(node, former_admin) for node in self.cluster.nodes.values()), "both authorities count")
        self.trust(new.certificate.read_text())
        check(not any(is_served(node, former_admin) for node in self.cluster.nodes.values()),
              "the first authority counts no more, without a restart")
        self.roll("connections with the new authority", lambda i: {})

    def check_records(self):
        self.loads[-1].end()
        self.cluster.wait_in_sync()
        for load in self.loads:
            wrong = check_logs(self.cluster, load) + load.errors
            check(load.records() > 0 and not wrong,
                  f"{load.topic}: all {load.records()} records are there once, and in order", wrong[:5])
            checks.say(f"the longest pause of a partition was {load.gap()[0]:.2f} s")


@pytest.mark.slow
def test_securing_under_load(fluxmq, tmp_path):
    with Cluster(3, fluxmq=fluxmq) as cluster:
        migration = Migration(cluster, Tools(str(tmp_path), None, clients=["librdkafka"]), tmp_path)
        cluster.start()
        for topic in TOPICS:
            cluster.create(topic, PARTITIONS)
        try:
            migration.secure()
            migration.check_secured()
            migration.rotate()
            migration.check_records()
        finally:
            for load in migration.loads:
                load.kill()
