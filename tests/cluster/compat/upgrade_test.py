"""Upgrades three nodes from an older release, with mutual TLS, cleaned logs and open transactions.

The older binary cleans a keyed topic, down to its last tombstone. The nodes then get the new binary one at a time, go
back, and get it again, and the feature level is raised. Two transactions span each restart: one is committed after it,
and one is aborted. Two more span all of them. Meanwhile librdkafka produces to another topic.

No acknowledged record may be lost, no deleted key or aborted record may appear, and kcat must read every topic.
If the older release has no schema registry, the registry refuses writes until the level is raised. Its schemas survive
the restarts.

    ./dev test compat/upgrade [--old OLD_BINARY]
"""

import os
import random
import subprocess
import tempfile

import pytest

from tests.support.harness import keyed
from tests.support.harness.wire import kafka as wire
from tests.support.harness.wire import txn
from tests.support.harness.certificates import Authority
from tests.support.harness.checks import check
from tests.support.harness.cluster import PATIENCE, Cluster
from tests.support.harness.registry import Registry
from tests.support.harness.wait import patiently
from tests.support.harness.load.noted import NotedLoad, Tools, check_logs

PARTITIONS, TIMEOUT_MS = 6, 900_000
HIGHEST_LEVEL = 22
# The transactions that span all restarts have a topic of their own, because they hold back its cleaner.
STEPS, LONG = "steps", "long"


class Transaction:
    """Writes one record when it begins, and one more before it ends."""

    def __init__(self, cluster, name, topic):
        self.cluster, self.name, self.topic = cluster, name, topic
        self.producer = self.at_coordinator(lambda conn: txn.init(conn, name, TIMEOUT_MS))
        self.at_coordinator(lambda conn: (txn.add_partitions(conn, self.producer, [(topic, 0)])[topic, 0], None))
        self.values = {}
        self.write()

    def at_coordinator(self, call):
        """call(conn) returns (error, result), and is repeated until there is no error."""
        def ask(conn):
            error, result = call(conn)
            if error:
                raise wire.KafkaError(error, self.name)
            return result
        return self.cluster.ask(ask)

    def write(self):
        key = f"{self.name}-{len(self.values)}".encode()
        batch = wire.encode_batch([(key, b"written", ())], producer_id=self.producer.id, epoch=self.producer.epoch,
                                  sequence=len(self.values), attributes=txn.TRANSACTIONAL)
        self.at_coordinator(lambda conn: (txn.produce_batch(conn, self.producer, (self.topic, 0), batch), None))
        self.values[key] = b"written"

    def end(self, commit):
        """Returns the values that consumers must get."""
        self.write()
        self.at_coordinator(lambda conn: txn.end(conn, self.producer, commit))
        return self.values if commit else {}


class Upgrade:
    def __init__(self, options, cluster, directory):
        self.options, self.cluster, self.rng = options, cluster, random.Random(1)
        authority = Authority(directory)
        client = authority.issue("/CN=client")
        self.tls = ["security.protocol=SSL", f"ssl.ca.location={authority.certificate}",
                    f"ssl.certificate.location={client.certificate}", f"ssl.key.location={client.key}"]
        for node in cluster.nodes.values():
            node.tls = authority.client(client)
            node.properties.update({
                **authority.issue("/CN=node", ["127.0.0.1"]).properties(), "ssl.client.auth": "required",
                "listener.security.protocol.map": "PLAINTEXT:SSL,CONTROLLER:SSL"})
        self.quiet, self.busy = keyed.KeyedTopic("quiet"), keyed.KeyedTopic("busy")
        self.committed = {STEPS: {}, LONG: {}}
        self.restarts = 0

    def write_random(self, topic):
        with self.cluster.nodes[self.cluster.leader(topic.name)].connect() as conn:
            for _ in range(5):
                topic.write_random(conn, self.rng, 40, 100)

    def replica(self, i, name):
        return self.cluster.ask(lambda conn: keyed.read_log(conn, name), [i])

    def prepare(self, old_keeps_last_record):
        for name in (self.quiet.name, self.busy.name, STEPS, LONG):
            self.cluster.create(name, configs=keyed.EAGER_TOPIC)
        self.cluster.create("load", PARTITIONS)
        self.write_random(self.quiet)
        self.cluster.ask(lambda conn: self.quiet.write(conn, [(b"key-0", None)]))
        if old_keeps_last_record:  # K20
            self.cluster.ask(lambda conn: self.quiet.write(conn, [(b"last", b"record")]))

        def cleaned():
            """the older binary has removed every tombstone"""
            return all(len(self.replica(i, self.quiet.name)) == len(self.quiet.values) for i in self.cluster.nodes)
        patiently(cleaned, PATIENCE, 0.1)

    def restart(self, i, binary, what):
        self.restarts += 1
        pair = [Transaction(self.cluster, f"step-{self.restarts}-{n}", STEPS) for n in range(2)]
        self.write_random(self.busy)
        code = self.cluster.stop(i)
        self.cluster.nodes[i].binary = os.path.abspath(binary)
        self.cluster.start([i])
        self.cluster.wait_in_sync()
        self.committed[STEPS] |= pair[0].end(True) | pair[1].end(False)
        check(code == 0, f"{what}: node {i} has restarted, and its transactions have ended", code)

    def roll(self, binary, what):
        for i in self.cluster.nodes:
            self.restart(i, binary, what)

    def kcat(self, topic):
        """Returns the last value of each key, as a read_committed consumer sees it."""
        words = [word for option in self.tls for word in ("-X", option)]
        done = subprocess.run(["kcat", "-b", self.cluster.bootstrap, *words, "-C", "-t", topic, "-e", "-q", "-Z",
                               "-f", "%k=%s\n"], capture_output=True, timeout=PATIENCE, check=True)
        values = dict(line.split(b"=") for line in done.stdout.splitlines())
        return {key: value for key, value in values.items() if value != b"NULL"}

    def check_topics(self, what):
        for topic in (self.quiet, self.busy):
            wrong = {i: topic.differences(self.replica(i, topic.name)) for i in self.cluster.nodes}
            check(not any(wrong.values()), f"{what}: each replica of {topic.name} has the last values", wrong)
            check(self.kcat(topic.name) == topic.values, f"{what}: kcat reads them")
        for name, values in self.committed.items():
            def settled(name=name, values=values):
                """kcat reads the committed records and no others"""
                found = self.kcat(name)
                if found.keys() - values.keys():
                    raise AssertionError(f"aborted records in {name}: {found.keys() - values.keys()}")
                return found == values
            patiently(settled, PATIENCE, 0.1)
            check(True, f"{what}: kcat reads the {len(values)} committed records of {name}, and no aborted one")
        with self.cluster.nodes[self.cluster.leader(self.quiet.name)].connect() as conn:
            (part,) = wire.fetch(conn, [(self.quiet.name, [(0, self.quiet.written - 1)])])
        batches = wire.split_batches(part.records)
        check([(b.last_offset, b.count) for b in batches] == [(self.quiet.written - 1, 1)],
              f"{what}: a consumer gets the last record, or a marker in its place", batches)

    def check_registry_refuses(self):
        for i, node in self.cluster.nodes.items():
            with Registry(node).wait_ready() as registry:
                for method, path, body in (("POST", "/subjects/early/versions", {"schema": '"int"'}),
                                           ("PUT", "/config", {"compatibility": "FULL"})):
                    status, error = registry.call(method, path, body)
                    check(status >= 400 and "fluxmq feature upgrade" in error["message"],
                          f"below its level, node {i} refuses {method} {path} and names the remedy", error)
                check(registry.get("/subjects") == [], "the registry is empty")

    def register_schemas(self):
        """Returns the schemas by their ids."""
        schemas = {}
        for node, schema in zip(self.cluster.nodes.values(), ('"int"', '"long"', '"double"'), strict=True):
            with Registry(node).wait_ready() as registry:
                schemas[registry.register("late", schema)] = schema
        return schemas

    def check_schemas(self, schemas):
        for i, node in self.cluster.nodes.items():
            with Registry(node).wait_ready() as registry:
                versions = [registry.get(f"/subjects/late/versions/{version}") for version in (1, 2, 3)]
            check({v["id"]: v["schema"] for v in versions} == schemas, f"node {i} has all schemas", versions)

    def run(self, old_has_registry):
        new, old = self.options.fluxmq, self.options.old
        pair = [Transaction(self.cluster, f"long-{n}", LONG) for n in range(2)]
        schemas = self.register_schemas() if old_has_registry else None
        self.roll(new, "upgrade")
        if not old_has_registry:
            self.check_registry_refuses()
        self.roll(old, "rollback")
        self.roll(new, "second upgrade")

        def raised():
            """the cluster accepts the highest level"""
            return self.cluster.ask(lambda conn: txn.set_feature(conn, "fluxmq.version", HIGHEST_LEVEL)) == 0
        patiently(raised, PATIENCE, 0.1)
        self.committed[LONG] |= pair[0].end(True) | pair[1].end(False)
        self.check_topics("at the highest level")
        schemas = schemas or self.register_schemas()
        self.roll(new, "restart")
        self.check_schemas(schemas)
        self.check_topics("after another restart")


@pytest.mark.slow
@pytest.mark.parametrize("release", [pytest.param("last", marks=pytest.mark.old_release),
                                     pytest.param("level-10", marks=pytest.mark.old_release(10))])
def test_upgrade_and_rollback(options, release):
    with (tempfile.TemporaryDirectory() as directory,
          Cluster(fluxmq=options.old, properties=keyed.EAGER_BROKER, registry=True) as cluster):
        upgrade = Upgrade(options, cluster, directory)
        cluster.start()
        old_level = cluster.ask(lambda conn: wire.api_versions_full(conn)[-1]["fluxmq.version"][1])
        print(f"the {release} release has level {old_level}")
        upgrade.prepare(old_level > 10)
        load = NotedLoad(Tools(directory, None, clients=["librdkafka"]), "librdkafka", cluster, "load", PARTITIONS, 10,
                         upgrade.tls)
        try:
            load.wait_ready()
            upgrade.run(old_level >= 12)
            load.end()
        finally:
            load.kill()
        cluster.wait_in_sync()
        wrong = check_logs(cluster, load) + load.errors
        check(load.records() > 0 and not wrong, f"all {load.records()} records of the load are there once", wrong[:5])
