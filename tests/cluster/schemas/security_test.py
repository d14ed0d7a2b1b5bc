"""The schema registry with TLS, passwords, tokens, certificates, ACLs and the audit log."""

import json
import ssl
from concurrent.futures import ThreadPoolExecutor

import pytest

from tests.support.harness.certificates import Authority, replace
from tests.support.harness.oauth_provider import Key, Provider, claims_of
from tests.support.harness.registry import Registry, basic
from tests.support.harness.wait import patiently
from tests.support.harness.wire import sasl
from tests.support.harness.wire.acls import PASSWORD, Acl, SecuredBroker, create_acls

LOGINS = 'fluxmq_schema_registry_logins_total{result="%s"}'
STRING = {"schema": '"string"'}


class Node(SecuredBroker):
    """Its listener USERS has the PLAIN users `users`, and SCRAM. Its PLAINTEXT listener is the administrator's."""

    def __init__(self, fluxmq, directory, users=(), protocol="SASL_SSL", properties=None):
        self.ca, self.audit_path = Authority(directory), directory / "audit.log"
        self.identity = self.ca.issue("/CN=node", hosts=["127.0.0.1"])
        super().__init__(["admin", *users], fluxmq=fluxmq, registry=True, properties={
            **self.identity.properties(), "schema.registry.security.protocol": protocol, "audit.log": self.audit_path,
            "listener.name.users.sasl.enabled.mechanisms": "PLAIN,SCRAM-SHA-256,SCRAM-SHA-512",
            "super.users": "User:ANONYMOUS;User:admin", **(properties or {})})

    def client(self, user=None, password=PASSWORD, authorization=None, identity=None):
        return Registry(self, basic(user, password) if user else authorization, self.ca.client(identity))

    def status_of(self, *login, **options):
        with self.client(*login, **options) as r:
            return r.call("GET", "/subjects")[0]

    def set_password(self, user, password, mechanism="SCRAM-SHA-512"):
        with self.connect() as conn:
            assert sasl.alter_users(conn, [sasl.credential(user, mechanism, password)])[user][0] == 0

    def audited(self, event, *fields):
        """Stops the node, which writes all lines. Returns those fields of each of the registry's lines."""
        assert self.process is None or self.stop() == 0, self.log_tail()
        lines = map(json.loads, self.audit_path.read_text().splitlines())
        return {tuple(map(line.get, fields)) for line in lines
                if line["event"] == event and line.get("listener") == "REGISTRY"}


def test_passwords(fluxmq, tmp_path):
    with Node(fluxmq, tmp_path).start() as node:
        node.client("admin").wait_ready()
        node.set_password("alice", "first:secret")
        node.set_password("bob", "sécret", "SCRAM-SHA-256")
        assert node.status_of("bob", "sécret") == 200

        stranger = node.client()
        assert stranger.call("POST", "/subjects/a/versions", STRING)[1]["error_code"] == 401
        assert stranger.response_headers["WWW-Authenticate"] == 'Basic realm="Schema Registry"'
        refusals = [node.client(authorization=header).call("GET", "/subjects") for header in [
            basic("alice", "wrong-secret"), basic("admin", "wrong-secret"), basic("typed-secret", "x"),
            basic("admin", ""), basic("admin\0", PASSWORD), "Basic ***", "Bearer a.b.c", "Digest x"]]
        assert refusals[0][0] == 401 and all(refusal == refusals[0] for refusal in refusals)
        assert node.metric(LOGINS % "failed") == len(refusals)

        # Many clients of one user cause one verification.
        before = node.metric(LOGINS % "accepted")
        with ThreadPoolExecutor(16) as pool:
            assert set(pool.map(lambda _: node.status_of("alice", "first:secret"), range(32))) == {200}
        assert node.metric(LOGINS % "accepted") == before + 1

        # A remembered password ends with its credential, also on a connection that stays open.
        alice = node.client("alice", "first:secret")
        assert alice.call("GET", "/subjects")[0] == 200
        node.set_password("alice", "second-secret")
        assert alice.call("GET", "/subjects")[0] == 401
        assert node.status_of("alice", "second-secret") == 200
        with node.connect() as conn:
            assert sasl.alter_users(conn, deletions=[("alice", 2)])["alice"][0] == 0
        assert node.status_of("alice", "second-secret") == 401

        assert node.audited("authentication_failed", "principal", "address", "api", "detail") >= {
            ("User:alice", "127.0.0.1", "Basic", "the password is wrong"),
            ("User:ANONYMOUS", "127.0.0.1", "Basic", "the user has no credential for any enabled mechanism")}
        assert "-secret" not in node.audit_path.read_text() + node.log_since_start()


def test_waiting_logins_are_bounded(fluxmq, tmp_path):
    """The long delay keeps each failed login waiting until the node stops."""
    slow = {"connection.failed.authentication.delay.ms": 300000}
    with Node(fluxmq, tmp_path, protocol="SASL_PLAINTEXT", properties=slow).start() as node:
        admin = node.client("admin").wait_ready()
        guessers = [node.client("admin", f"guess-{i}") for i in range(40)]
        for r in guessers:
            r.connection.request("GET", "/subjects", headers=r.headers)
        patiently(lambda: node.metric(LOGINS % "busy") == 8, what="32 logins of one address wait")
        assert node.status_of("admin", "one more") == 503
        assert admin.get("/subjects") == []
        other = node.client("other", "guess")
        other.connection.source_address = ("127.0.0.2", 0)
        other.connection.timeout = 0.3
        with pytest.raises(TimeoutError):
            other.call("GET", "/subjects")
        assert node.metric(LOGINS % "busy") == 9
        assert node.stop() == 0


def test_tokens(fluxmq, tmp_path):
    with Provider(tmp_path) as provider, Node(fluxmq, tmp_path, properties={
            **provider.properties(), "listener.name.users.sasl.enabled.mechanisms": "OAUTHBEARER",
            "listener.name.users.oauthbearer.sasl.jaas.config": sasl.jaas("OAUTHBEARER"),
            "sasl.oauthbearer.clock.skew.seconds": 0}).start() as node:
        def client(token):
            return node.client(authorization="Bearer " + token)

        assert client(provider.token("admin")).wait_ready().register("a", '"string"') == 1
        assert client(provider.token("alice")).call("GET", "/subjects/a/versions")[0] == 403
        assert node.status_of("admin") == 401  # PLAIN is not enabled.
        unknown = Key(tmp_path, "second")
        for token in (provider.token("admin", -60), provider.token("admin", aud="else"),
                      unknown.sign(claims_of("admin"))):
            r = client(token)
            assert r.call("GET", "/subjects")[0] == 401
            assert r.response_headers["WWW-Authenticate"] == 'Bearer realm="Schema Registry"'
        provider.keys.append(unknown)
        rotated = client(unknown.sign(claims_of("admin")))
        patiently(lambda: rotated.call("GET", "/subjects")[0] == 200, what="the node fetches the new key")
        brief = client(provider.token("admin", 3))
        patiently(lambda: brief.call("GET", "/subjects")[0] == 401, 30, 0.2, "a remembered token expires")
        assert ("User:admin", "Bearer") in node.audited("authentication_failed", "principal", "api")


def test_certificates_and_renewal(fluxmq, tmp_path):
    with Node(fluxmq, tmp_path, protocol="SSL", properties={
            "ssl.client.auth": "required", "ssl.principal.mapping.rules": "RULE:^CN=(.*)$/$1/"}).start() as node:
        admin = node.ca.issue("/CN=admin")
        patiently(lambda: "ready after" in node.log_since_start())
        r = node.client(identity=admin)
        assert r.register("a", '"string"') == 1
        assert node.client(identity=node.ca.issue("/CN=alice")).call("DELETE", "/subjects/a")[0] == 403
        assert node.status_of(identity=node.ca.issue("/O=unmapped")) == 401
        for identity in (None, Authority(tmp_path, "/CN=other").issue("/CN=admin")):
            with pytest.raises((ssl.SSLError, ConnectionError)):
                node.status_of(identity=identity)
        with pytest.raises(ConnectionError):
            Registry(node.registry_url.replace("https", "http")).get("/subjects")

        renewed = node.ca.issue("/CN=node", hosts=["127.0.0.1"])
        replace(node.identity.store, renewed.store.read_text())

        def shows_new_certificate():
            with node.client(identity=admin) as new:
                new.connection.connect()
                return int(new.connection.sock.getpeercert()["serialNumber"], 16) == renewed.serial
        patiently(shows_new_certificate, pause=0.2)
        assert r.get("/subjects") == ["a"]
        assert node.metric('fluxmq_tls_failures_total{listener="REGISTRY"}') == 4
        assert node.audited("denied", "principal", "operation") == {("User:alice", "Delete")}
        assert len(node.audited("authentication_failed", "api", "detail")) == 4


def test_acls(fluxmq, tmp_path):
    """A subject has the rights of its topic. Each user is named after its one right on the topic `orders`."""
    rights = ["Describe", "Write", "Delete", "AlterConfigs"]
    with Node(fluxmq, tmp_path, [*rights, "none", "cluster", "elsewhere"]).start() as node:
        with node.connect() as conn:
            create_acls(conn, [*(Acl(right, right, "Topic", "orders") for right in rights),
                               Acl("cluster", "AlterConfigs", "Cluster"),
                               Acl("elsewhere", "All", "Topic", "orders", host="192.0.2.1")])
        clients = {user: node.client(user) for user in [*rights, "none", "cluster", "elsewhere"]}
        admin = node.client("admin").wait_ready()
        shared, hidden = admin.register("orders-value", '"string"'), admin.register("payroll-value", '"long"')
        admin.register("payroll-key", '"string"')
        readers = {"Describe", "Write", "Delete"}  # As in Kafka, Write and Delete imply Describe.
        for allowed, *call in [
            (readers, "GET", "/subjects/orders-value/versions/1"),
            (readers, "POST", "/subjects/orders-value", STRING),
            (readers, "GET", f"/schemas/ids/{shared}"),
            (set(), "GET", f"/schemas/ids/{hidden}"),
            ({"Write"}, "POST", "/subjects/orders-key/versions", STRING),
            ({"Write"}, "POST", "/subjects/orders/versions", STRING),
            (set(), "POST", "/subjects/orders-other/versions", STRING),
            ({"AlterConfigs"}, "PUT", "/config/orders-value", {"compatibility": "NONE"}),
            ({"cluster"}, "PUT", "/config", {"compatibility": "FULL"}),
            ({"cluster"}, "PUT", "/mode", {"mode": "READWRITE"}),
            (set(), "PUT", "/mode/orders?force=true", {"mode": "IMPORT"}),
            ({"Delete"}, "DELETE", "/subjects/orders-key"),
        ]:
            found = {user: r.call(*call)[0] for user, r in clients.items()}
            assert found == {user: 200 if user in allowed else 403 for user in clients}, call
        assert clients["Describe"].get("/subjects") == ["orders", "orders-value"]
        assert clients["Describe"].get(f"/schemas/ids/{shared}/subjects") == ["orders", "orders-value"]
        assert clients["none"].get("/subjects") == clients["none"].get("/schemas") == []

        fields = "principal", "address", "operation", "resource_name"
        assert ("User:none", "127.0.0.1", "Write", "orders") in node.audited("denied", *fields)
        assert {line[0][5:] for line in node.audited("change", *fields)} == {"admin", "cluster", *rights[1:]}
