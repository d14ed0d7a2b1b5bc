"""What an administrator stores in the metadata, and the events that it leaves."""

import json
import ssl
import struct

from tests.cluster.releases.deployment import REGISTRY, SECURITY, checked
from tests.cluster.releases.state import State, plain
from tests.support.harness.registry import Registry
from tests.support.harness.wait import patiently
from tests.support.harness.wire import acls, quotas, sasl, schema
from tests.support.harness.wire import kafka as wire

BROKER_RESOURCE = 4
POLICY_VIOLATION, INVALID_RECORD = 44, 87


class Brokers(State):
    """Dynamic configs of the cluster and of one broker, and the voters."""

    def write(self):
        key = "log.index.interval.bytes" if self.is_in_tail else "message.max.bytes"
        self.set_configs(BROKER_RESOURCE, "", {key: 200_000})
        self.set_configs(BROKER_RESOURCE, "2", {key: 300_000}, node=2)

    def read(self):
        voters = self.d.ask(wire.describe_quorum).voters
        return {"cluster": self.configs(BROKER_RESOURCE, ""), "node 2": self.configs(BROKER_RESOURCE, "2", node=2),
                "voters": sorted([node, directory.hex()] for node, (directory, _) in voters.items())}

    def use(self):
        self.cluster.create(self.name, replicas=[[1], [2]])
        large = self.d.batch([(None, bytes(250_000), ())], crc=0)  # The size is checked before the CRC.
        errors = [wire.error_name(self.d.offer(self.name, large, partition).error) for partition in (0, 1)]
        assert errors == ["MESSAGE_TOO_LARGE", "CORRUPT_MESSAGE"], errors


class Users(State):
    """A SCRAM user with ACLs and quotas. A second user and a third ACL were deleted."""

    level = SECURITY

    def write(self):
        user, gone = self.name, self.name + "-deleted"
        for topic in (self.name + "-allowed", self.name + "-denied"):
            self.cluster.create(topic)
        for name, mechanism in ((user, "SCRAM-SHA-256"), (user, "SCRAM-SHA-512"), (gone, "SCRAM-SHA-256")):
            credential = sasl.credential(name, mechanism, acls.PASSWORD)
            assert not self.d.ask(lambda conn, c=credential: sasl.alter_users(conn, [c]))[name][0]
        assert not self.d.ask(lambda conn: sasl.alter_users(conn, deletions=[(gone, 1)]))[gone][0]
        revoked = acls.Acl(user, "All", "Cluster")
        self.d.ask(lambda conn: acls.create_acls(conn, [
            acls.Acl(user, "Describe", "Topic", self.name, "Prefixed"),
            acls.Acl(user, "Describe", "Topic", self.name + "-denied", permission="Deny"), revoked]))
        self.d.ask(lambda conn: checked(acls.delete_acls(conn, [revoked])[0]))
        results = self.d.ask(lambda conn: quotas.alter(conn, [
            ({"user": user}, {"producer_byte_rate": 1e6, "request_percentage": 250.5}),
            ({"user": user, "client-id": None}, {"consumer_byte_rate": 2e6}),
            ({"ip": "192.0.2.1"}, {"connection_creation_rate": 100})]))
        assert not any(error for error, _ in results), results

    def read(self):
        found = self.d.ask(lambda conn: checked(schema.call(conn, "DescribeAcls", 3, acls.EVERY_ACL.filter())))
        rules = [[r["ResourceType"], r["ResourceName"], r["PatternType"], *acl.values()]
                 for r in found["Resources"] for acl in r["Acls"]]
        limits = self.d.ask(quotas.describe)[1]
        return plain({"users": sorted(self.d.ask(sasl.describe_users).items()), "acls": sorted(rules),
                      "quotas": sorted(json.dumps(entry, sort_keys=True) for entry in limits)})

    def log_in(self, node, mechanism, user, password=acls.PASSWORD):
        """Returns the topics that the user may see, or None if the login is refused."""
        with self.d.connect_secured(node) as conn:
            try:
                sasl.login(conn, mechanism, user, password)
            except sasl.Refused:
                return None
            return [topic.name for topic in wire.metadata(conn).topics]

    def use(self):
        for node, mechanism in enumerate(sasl.SCRAM, 1):
            assert self.log_in(node, mechanism, self.name) == [self.name + "-allowed"]
        assert self.log_in(3, "SCRAM-SHA-256", self.name, "wrong") is None
        assert self.log_in(3, "SCRAM-SHA-256", self.name + "-deleted") is None


class KeyStore(State):
    """A dynamic key gives one node another certificate."""

    level = SECURITY

    def replace(self, name):
        self.set_configs(BROKER_RESOURCE, str(self.node), node=self.node,
                         configs={"listener.name.users.ssl.keystore.location": self.d.make_key_store(name)})
        stored = (self.d.folder / f"{name}.pem").read_text()
        patiently(lambda: self.read() in stored, pause=0.05, what="the new certificate")

    @property
    def node(self):
        return 3 if self.is_in_tail else 1

    def write(self):
        self.replace(self.name)

    def read(self):
        with self.d.connect_secured(self.node) as conn:
            return ssl.DER_cert_to_PEM_cert(conn.sock.getpeercert(binary_form=True))

    def use(self):
        self.replace("static")


class Maintenance(State):
    level = 11

    def write(self):
        if self.is_in_tail:  # Only one voter can be in maintenance.
            self.d.cli("node", "maintenance", "3", "--force", "--yes")

    def read(self):
        return [config for config in self.configs(BROKER_RESOURCE, "") if config[0] == "maintenance.nodes"]

    def use(self):
        if self.is_in_tail:
            self.d.cli("node", "maintenance", "3", "--end", "--yes")
            patiently(lambda: not any(value for _, value, _ in self.read()), what="the end of the maintenance")


def record(*fields):
    return {"type": "record", "name": "Order", "fields": [{"name": f, "type": "int", "default": 0} for f in fields]}


class Schemas(State):
    """All three formats, a reference, a context, settings, a deleted version, and a topic that validates."""

    level = REGISTRY

    def registry(self):
        return Registry(self.cluster.nodes[1]).wait_ready()

    def write(self):
        subject = self.name + "-value"
        with self.registry() as r:
            r.put(f"/config/{subject}", {"compatibility": "FULL"})
            r.register(subject, record("a"))
            self.notes["id"] = r.register(subject, record("a", "b"))
            r.delete(f"/subjects/{subject}/versions/1")
            r.register(self.name + "-list", {"type": "array", "items": "Order"},
                       references=[{"name": "Order", "subject": subject, "version": 2}])
            r.register(self.name + "-json", {"type": "object", "title": self.name}, "JSON")
            r.register(self.name + "-proto", 'syntax = "proto3"; message A { map<string, int32> m = 1; message B {} }',
                       "PROTOBUF")
            r.register(":.context:" + self.name, '"string"')
            r.put(f"/mode/{self.name}-json", {"mode": "READONLY"})
        self.cluster.create(self.name, configs={"confluent.value.schema.validation": "true"})

    def read(self):
        with self.registry() as r:
            subjects = [s for s in sorted(r.get("/subjects?deleted=true&subjectPrefix=:*:")) if self.name in s]
            return [{"live": r.get(f"/subjects/{s}/versions"),
                     "versions": [r.get(f"/subjects/{s}/versions/{version}?deleted=true")
                                  for version in r.get(f"/subjects/{s}/versions?deleted=true")],
                     "config": r.get(f"/config/{s}?defaultToGlobal=true"),
                     "mode": r.get(f"/mode/{s}?defaultToGlobal=true")} for s in subjects]

    def use(self):
        subject = self.name + "-value"
        with self.registry() as r:
            used = {found["id"] for found in r.get("/schemas?deleted=true")}
            assert r.register(subject, record("a", "b")) == self.notes["id"]
            assert r.register(subject, record("a", "b", self.name.replace("-", "_"))) not in used
            assert r.call("POST", f"/subjects/{subject}/versions", {"schema": '"int"'})[0] == 409
        valid, unknown = (struct.pack(">bi", 0, schema_id) + b"\2\4" for schema_id in (self.notes["id"], 999_999))
        assert self.d.produce(self.name, valid) == 0
        assert self.d.offer(self.name, self.d.batch([(None, unknown, ())])).error == INVALID_RECORD


class Policy(State):
    level = 16

    def write(self):
        rule = {"topic.policy.name.pattern": "[a-z.-]+"} if self.is_in_tail else {"topic.policy.max.partitions": 40}
        self.set_configs(BROKER_RESOURCE, "", rule)

    def read(self):
        return [config for config in self.configs(BROKER_RESOURCE, "") if config[0].startswith("topic.policy.")]

    def use(self):
        refused = self.d.ask(lambda conn: wire.create_topics(conn, [wire.Topic("wide", 41), wire.Topic("UPPER")],
                                                             check=False))
        assert [error for error, _, _ in refused.values()] == [POLICY_VIOLATION] * 2


class Events(State):
    level = 16

    def write(self):
        self.cluster.create(self.name)
        self.set_configs(wire.TOPIC_RESOURCE, self.name, {"retention.bytes": 1 << 30})
        self.d.ask(lambda conn: wire.delete_topics(conn, [self.name]))
        patiently(lambda: len(self.read()) == 3, pause=0.1, what="three events")

    def read(self):
        return self.d.json("events", "--since", "1d", "--topic", self.name,
                           "--kind", "topic_created,config_changed,topic_deleted")["events"]

    def use(self):
        self.cluster.create(self.name)
        patiently(lambda: len(self.read()) == 4, pause=0.1, what="a new event after the stored ones")
