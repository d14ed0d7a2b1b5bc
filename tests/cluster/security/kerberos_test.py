"""Kerberos against MIT's KDC (docs/security/access.md): clients, commands, replication, links and bad input."""

import json
import os
import struct
import subprocess
import time
import urllib.request
from pathlib import Path

import pytest

from tests.cluster.clients import scenarios
from tests.cluster.operations.outage_views_test import status_says
from tests.cluster.security.sasl_nodes import add_listener, connect
from tests.support.harness import kerberos, stock_tools, toolchains
from tests.support.harness.broker import Broker, NotReady, free_ports
from tests.support.harness.certificates import Authority, replace
from tests.support.harness.cluster import SECRET, Cluster
from tests.support.harness.cluster_links import QUICK_ROUNDS, Link, end_offsets, produce
from tests.support.harness.kerberos import MODULE, REALM, jaas
from tests.support.harness.wait import patiently
from tests.support.harness.wire import gssapi, sasl
from tests.support.harness.wire import kafka as wire

pytestmark = pytest.mark.packages(*kerberos.PACKAGES)

SERVICE = "kafka/localhost"
JAAS = "listener.name.secure.gssapi.sasl.jaas.config"
RULES = "sasl.kerberos.principal.to.local.rules"
REFUSED = "Authentication failed during authentication due to invalid credentials with SASL mechanism GSSAPI"
METRIC = 'kafka_server_socket_server_metrics_%s_total{listener="SECURE"}'
AUTHORIZER = {"authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer"}


@pytest.fixture
def kdc(tmp_path):
    with kerberos.Kdc(tmp_path) as server:
        server.add(SERVICE)
        server.add("alice")
        yield server


def kerberize(node, kdc, properties=()):
    """Adds the listener SECURE. Its mechanism is the default, GSSAPI."""
    add_listener(node, {JAAS: jaas(f"{SERVICE}@{REALM}", kdc.keytab(SERVICE)), "sasl.kerberos.service.name": "kafka",
                        "connection.failed.authentication.delay.ms": 10, **dict(properties)})
    node.address = f"localhost:{node.secure_port}"
    node.properties["advertised.listeners"] = f"PLAINTEXT://{node.bootstrap},SECURE://{node.address}"
    node.environment["JAVA_TOOL_OPTIONS"] = kdc.java_option
    return node


@pytest.fixture
def node(fluxmq, kdc):
    """It has not been started. A sanitizer looks for leaks when it stops."""
    with kerberize(Broker(fluxmq=fluxmq), kdc) as broker:
        yield broker
        assert broker.process is None or broker.stop() == 0


def attempt(node, client=None, **how):
    with connect(node) as conn:
        try:
            (client or gssapi.Client(SERVICE)).login(conn, **how)
            wire.metadata(conn, [])
        except sasl.Refused as refusal:
            assert refusal.args[0] == sasl.SASL_AUTHENTICATION_FAILED and sasl.is_closed(conn)
            return refusal.args[1]
        except (wire.WireError, ConnectionError):
            return "closed"
    return "in"


def wait_logged(node, text):
    patiently(lambda: text in node.log_since_start(), what=f"the log has '{text}'")


def client_file(path, node, settings):
    settings = {"bootstrap.servers": node.address, "security.protocol": "SASL_PLAINTEXT", **settings}
    replace(path, "".join(f"{key}={value}\n" for key, value in settings.items()))
    return path


def with_keytab(principal, keytab):
    return {"sasl.kerberos.principal": principal, "sasl.kerberos.keytab": keytab}


# ---- a listener ----

def check_exchanges(node, kdc):
    node.properties.update({"connections.max.reauth.ms": 3600_000,
                            RULES: r"RULE:[2:$2@$0](.*@FLUXMQ\\.TEST)s/@.*///L,DEFAULT"})
    node.start(timeout=240)
    kdc.kinit("alice")
    for mutual in (True, False):
        for bare in (True, False):
            assert attempt(node, gssapi.Client(SERVICE, mutual), bare=bare) == "in"
    client = gssapi.Client(SERVICE, mutual=False)
    assert [attempt(node, client), attempt(node, client)] == ["in", "closed"]
    assert attempt(node, choice=b"\4\0\1\0") == REFUSED  # It asks for encryption.
    assert attempt(node, signs=False) == REFUSED
    with connect(node) as conn:
        assert gssapi.Client(SERVICE).login(conn, choice=gssapi.NO_LAYER + f"admin@{REALM}".encode()) == 3600_000
        assert gssapi.Client(SERVICE).login(conn) == 3600_000
        kdc.add("app/Bob")
        kdc.kinit("app/Bob")
        time.sleep(1 if node.jars else 0)  # Kafka allows one re-authentication a second.
        with pytest.raises(sasl.Refused, match="from User.alice: User.bob"):
            gssapi.Client(SERVICE).login(conn)


def test_exchanges(node, kdc):
    check_exchanges(node, kdc)
    wait_logged(node, "the token is a replay")


@pytest.mark.slow
@pytest.mark.kafka
def test_exchanges_are_those_of_kafka(kafka, kdc):
    with kerberize(Broker(kafka=kafka), kdc) as broker:
        # Without this, Kafka cannot read the error's code, and treats a replay like any bad ticket.
        broker.environment["JDK_JAVA_OPTIONS"] = "--add-exports=java.security.jgss/sun.security.krb5=ALL-UNNAMED"
        check_exchanges(broker, kdc)


def test_bad_tokens(node, kdc):
    node.properties["listener.name.secure." + RULES] = "RULE:[1:$1](alice)"
    node.start()
    kdc.kinit("alice")
    client = gssapi.Client(SERVICE)
    good = client.token
    for client.token in (b"", b"\x60\x84\xff\xff\xff\xff", good[:-9], good[:-9] + bytes(9), good.ljust(65537)):
        assert attempt(node, client) == REFUSED
    wait_logged(node, "not a valid Kerberos ticket")
    wait_logged(node, "longer than 64 KiB")
    for _ in range(20):  # These clients leave while their tickets are being checked.
        with connect(node) as conn:
            sasl.handshake(conn, "GSSAPI")
            token = gssapi.Client(SERVICE).token
            conn.send(sasl.AUTHENTICATE, 1, struct.pack(">i", len(token)) + token)
    kdc.add("http/localhost")
    kdc.admin("ktadd", "-q", "-k", kdc.keytab(SERVICE), "http/localhost")
    assert attempt(node, gssapi.Client("http/localhost")) == REFUSED
    wait_logged(node, "for another service, host or realm")
    assert attempt(node) == "in"
    kdc.add("eve")
    kdc.kinit("eve")
    assert attempt(node) == REFUSED
    wait_logged(node, f"maps the principal to no user: eve@{REALM}")


def test_any_principal_of_the_default_keytab(node, kdc):
    node.properties[JAAS] = f'{MODULE} useKeyTab=true principal="*";'
    node.environment["KRB5_KTNAME"] = str(kdc.add("kafka/balancer"))
    kdc.kinit("alice")
    assert [attempt(node.start(), gssapi.Client("kafka/balancer")), attempt(node)] == ["in", REFUSED]


def test_default_rule_refuses_another_realm(node, kdc, tmp_path):
    """The node finds its krb5.conf by Java's option."""
    (tmp_path / "other.conf").write_text(kdc.config.read_text().replace(f"realm = {REALM}", "realm = OTHER.TEST"))
    node.wrapper = ["env", "-u", "KRB5_CONFIG", f"KAFKA_OPTS=-Djava.security.krb5.conf={tmp_path}/other.conf"]
    kdc.kinit("alice")
    assert attempt(node.start()) == REFUSED
    wait_logged(node, f"alice@{REALM}; the default realm is OTHER.TEST")


def java_realm(realm, port):
    return f"-Djava.security.krb5.realm={realm} -Djava.security.krb5.kdc=127.0.0.1:{port}"


def test_javas_realm_replaces_the_default_realm(node, kdc, tmp_path):
    (tmp_path / "other.conf").write_text(kdc.config.read_text().replace(f"realm = {REALM}", "realm = OTHER.TEST"))
    kdc.kinit("alice")
    node.environment["KAFKA_OPTS"] = java_realm("OTHER.TEST", kdc.port)
    assert attempt(node.start()) == REFUSED
    wait_logged(node, "the default realm is OTHER.TEST")
    assert node.stop() == 0
    # A node that restarts itself inherits the path of a file that it has closed.
    node.environment = {"KAFKA_OPTS": java_realm(REALM, kdc.port),
                        "KRB5_CONFIG": f"/proc/self/fd/./1:{tmp_path}/other.conf"}
    assert attempt(node.start()) == "in"
    assert "KAFKA_OPTS:" not in node.log_since_start()


def test_javas_other_options_are_named(node, tmp_path):
    node.environment["KAFKA_OPTS"] = ("-Dsun.security.krb5.rcache=none -Dsun.security.krb5.debug=true "
                                      f"-Djava.security.krb5.conf={tmp_path}/other.conf '-Djava.security.krb5.realm=A'")
    node.start()
    for text in ("KAFKA_OPTS: -Dsun.security.krb5.rcache has no effect", "KRB5_CONFIG names another file",
                 "-Djava.security.krb5.realm has no effect, because a quote precedes it"):
        wait_logged(node, text)
    assert "krb5.debug" not in node.log_since_start()
    assert node.stop() == 0
    node.wrapper = ["env", "-u", "KRB5_CONFIG"]
    node.environment["KAFKA_OPTS"] = "-Djava.security.krb5.conf={folder}/krb5.conf"
    wait_logged(node.start(), "-Djava.security.krb5.conf has no effect, because its file cannot be read")


def test_wrong_clocks_and_expired_tickets(node, kdc):
    node.start()
    kdc.add("brief", ticket_seconds=600)
    for clock, user, result, cause in [("-1h", "alice", REFUSED, "the clocks of the client and this node differ"),
                                       ("-1h", "brief", REFUSED, "the ticket has expired"),
                                       ("+1h", "alice", "closed", "not valid yet; check the clocks")]:
        kdc.stop()
        kdc.start(clock)
        kdc.kinit(user)
        assert attempt(node) == result
        wait_logged(node, cause)


def test_new_keytab_needs_no_restart(node, kdc):
    kdc.kinit("alice")
    assert attempt(node.start()) == "in"
    with_old_key, keytab = gssapi.Client(SERVICE), kdc.new_key(SERVICE)
    kdc.kinit("alice")
    assert attempt(node) == REFUSED
    wait_logged(node, "no key in the keytab decrypts the ticket")
    kdc.keytab(SERVICE).unlink()
    assert attempt(node) == "closed"
    wait_logged(node, "cannot be read from its keytab")
    keytab.replace(kdc.keytab(SERVICE))
    kdc.pause()  # The client has its ticket, and the node needs no KDC.
    assert [attempt(node), attempt(node, with_old_key)] == ["in", REFUSED]


def test_console_stays_closed_and_prefers_passwords(node):
    def session():
        with urllib.request.urlopen(f"http://127.0.0.1:{node.start().metrics_port}/api/session") as response:
            return json.load(response)

    assert session() == {"needsLogin": True, "mechanisms": []}
    assert node.stop() == 0
    listener = f",PASSWORDS://127.0.0.1:{free_ports(1)[0]}"
    node.properties.update({
        "listeners": node.properties["listeners"] + listener,
        "advertised.listeners": node.properties["advertised.listeners"] + listener,
        "listener.security.protocol.map": "CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT,SECURE:SASL_PLAINTEXT,"
                                          "PASSWORDS:SASL_PLAINTEXT",
        "listener.name.passwords.sasl.enabled.mechanisms": "SCRAM-SHA-512"})
    assert session() == {"needsLogin": True, "mechanisms": ["SCRAM-SHA-512"]}


def test_controller_listener_admits_tickets_and_shares_the_replay_cache(node, kdc):
    node.properties.update({
        **AUTHORIZER, "super.users": "User:alice", "cluster.secret": SECRET, "controller.client.access": "authorized",
        "listener.security.protocol.map": "CONTROLLER:SASL_PLAINTEXT,PLAINTEXT:PLAINTEXT,SECURE:SASL_PLAINTEXT",
        "sasl.mechanism.controller.protocol": "GSSAPI", JAAS.replace("secure", "controller"): node.properties[JAAS]})
    kdc.kinit("alice")
    client = gssapi.Client(SERVICE, mutual=False)
    with wire.Connection(node.start().host, node.controller_port) as conn:
        client.login(conn)
        assert wire.raft_leader(conn) == 1
    assert attempt(node, client) == "closed"


def without_library(folder):
    (folder / "libgssapi_krb5.so.2").touch()
    return {"LD_LIBRARY_PATH": str(folder)}


def test_start_names_the_mistake(fluxmq, kdc, tmp_path, monkeypatch):
    monkeypatch.setenv("ASAN_OPTIONS", "detect_leaks=0")  # After a failed start, the process does not free its node.
    (tmp_path / "broken.conf").write_text("[libdefaults\n")
    (tmp_path / "options").write_text(java_realm(REALM, kdc.port))
    for properties, environment, cause in [
            ({JAAS: jaas(SERVICE, tmp_path / "absent")}, {}, "absent' not found"),
            ({JAAS: jaas(SERVICE, kdc.config)}, {}, "Unsupported key table format"),
            ({JAAS: jaas(SERVICE, kdc.keytab("alice"))}, {}, f"No key table entry found for {SERVICE}@{REALM}"),
            ({JAAS: jaas(SERVICE + "@OTHER.TEST", kdc.keytab(SERVICE))}, {}, f"found for {SERVICE}@OTHER.TEST"),
            ({RULES: "DEFAULT,RULE:[1:$2]"}, {}, "rule 2: expected a number from 0 to 1"),
            ({}, {"KRB5_CONFIG": f"{tmp_path}/broken.conf"}, "krb5.conf cannot be used"),
            ({}, {"KAFKA_OPTS": "-Djava.security.krb5.kdc=127.0.0.1"}, "needs -Djava.security.krb5.realm"),
            ({}, {"KAFKA_OPTS": java_realm('"A"', 88)}, "-Djava.security.krb5.realm: expected a realm"),
            ({}, {"KAFKA_OPTS": java_realm("A", 65536)}, "-Djava.security.krb5.kdc: expected host names"),
            ({}, {"KAFKA_OPTS_FILE": f"{tmp_path}/options"}, "-Djava.security.krb5.realm cannot be followed"),
            ({}, without_library(tmp_path), "install the package libgssapi-krb5-2")]:
        with kerberize(Broker(fluxmq=fluxmq, environment=environment), kdc, properties) as broker:
            with pytest.raises(NotReady, match=cause):
                broker.start()
            assert broker.ended() == 2
    with Broker(fluxmq=fluxmq, environment=without_library(tmp_path)) as broker:
        assert broker.start().answers()


# ---- fluxmq as a client ----

def test_commands(node, kdc, tmp_path):
    def run(settings, **environment):
        done = subprocess.run([node.binary, "acl", "list", "--command-config",
                               client_file(tmp_path / "client", node, settings)],
                              capture_output=True, text=True, env={**os.environ, **environment}, check=False)
        assert done.returncode in (0, 1, 2, 3) and "Sanitizer" not in done.stderr, done.stderr
        return done.stderr if done.returncode else "ok"

    node.properties.update({**AUTHORIZER, "super.users": "User:alice"})
    node.start()
    keytab = kdc.keytab("alice")
    alice = with_keytab("alice", keytab)
    (tmp_path / "jaas").write_text(f"KafkaClient {{ {jaas('alice', keytab)} }};")
    assert run(alice) == run({"sasl.jaas.config": jaas("alice", keytab)}) == "ok"
    assert run({}, KAFKA_OPTS=f"-Djava.security.auth.login.config={tmp_path}/jaas") == "ok"
    assert "sasl.mechanism" in run({"sasl.username": "bob", "sasl.password": "his"},
                                   KAFKA_OPTS=f"-Djava.security.auth.login.config={tmp_path}/jaas")
    assert run({"sasl.jaas.config": jaas("alice", keytab).replace("storeKey", "useTicketCache")}) == "ok"
    assert "run kinit" in run({"sasl.mechanisms": "GSSAPI"})
    kdc.kinit("alice")
    assert run({"sasl.mechanisms": "GSSAPI"}) == "ok"
    cache = (tmp_path / "tickets").replace(tmp_path / "moved")
    assert run({"sasl.jaas.config": f'{MODULE} useTicketCache=true ticketCache="{cache}";'}) == "ok"
    assert "AUTHORIZATION_FAILED" in run(with_keytab("bob", kdc.add("bob")))
    assert "no suitable keys for bob" in run(with_keytab("bob", keytab))
    assert "set sasl.kerberos.principal" in run({"sasl.kerberos.keytab": keytab})
    assert "absent' not found" in run(with_keytab("alice", tmp_path / "absent"))
    assert "alice@OTHER.TEST" in run(with_keytab("alice@OTHER.TEST", keytab))
    assert f"mq/localhost@{REALM} not found" in run({**alice, "sasl.kerberos.service.name": "mq"})
    assert "libgssapi-krb5-2" in run(alice, **without_library(tmp_path))
    kdc.new_key("alice")
    assert "get a current keytab" in run(alice)
    kdc.stop()
    assert "Cannot contact any KDC" in run(alice)


def test_commands_follow_javas_options(node, kdc, tmp_path):
    def run(options, principal="alice"):
        path = client_file(tmp_path / "client", node, {"sasl.jaas.config": jaas(principal, kdc.keytab("alice"))})
        done = subprocess.run([node.binary, "topic", "list", "--command-config", path], capture_output=True, text=True,
                              env={**os.environ, "KAFKA_OPTS": options}, check=False)
        return done.returncode == 0, done.stderr

    node.start()
    assert run("-Dsun.security.krb5.principal=alice", "bob") == (True, "")
    works, said = run("-Dsun.security.krb5.disableReferrals=true")
    assert works and "-Dsun.security.krb5.disableReferrals has no effect" in said
    works, said = run("-Djava.security.krb5.kdc=127.0.0.1")
    assert not works and "needs -Djava.security.krb5.realm" in said
    (unused_port,) = free_ports(1)
    works, said = run(java_realm(REALM, unused_port))
    assert not works and "Cannot contact any KDC" in said  # The KDC of krb5.conf is not asked.
    kdc.config.write_text(kdc.config.read_text().replace(REALM, "OTHER.TEST"))
    assert run(java_realm(REALM, unused_port) + f":127.0.0.1:{kdc.port}") == (True, "")


def test_leftover_keys_do_not_hinder_another_mechanism(node, tmp_path):
    leftovers = {"sasl.kerberos.service.name": '"kafka"'}
    node.properties.update({**leftovers, RULES: "nonsense", "sasl.enabled.mechanisms": "PLAIN",
                            JAAS.replace("gssapi", "plain"): sasl.jaas("PLAIN", user_a="b")})
    path = client_file(tmp_path / "client", node.start(), {
        **leftovers, "sasl.mechanism": "PLAIN", "sasl.username": "a", "sasl.password": "b",
        "sasl.kerberos.keytab": "${env:NOT_SET}", "config.providers": "env",
        "config.providers.env.class": "org.apache.kafka.common.config.provider.EnvVarConfigProvider"})
    assert subprocess.call([node.binary, "topic", "list", "--command-config", path]) == 0


@pytest.mark.light
def test_brokers_log_in_at_each_other_and_bear_a_silent_kdc(fluxmq, kdc):
    properties = {**AUTHORIZER, "super.users": "User:ANONYMOUS", "inter.broker.listener.name": "SECURE",
                  "connections.max.reauth.ms": 2000, "min.insync.replicas": 1}
    with Cluster(3, properties, fluxmq=fluxmq, workers=1) as cluster:
        for broker in cluster.nodes.values():
            kerberize(broker, kdc)
        kdc.pause()
        cluster.start()
        cluster.create("copied", replicas=[[1, 2, 3]])
        cluster.create("local", replicas=[[2]])
        for i in (2, 3):
            wait_logged(cluster.nodes[i], "the KDC has not responded")
        status_says(cluster.nodes[1], 1, "node 2 cannot fetch from node 1 .* cannot log in")
        assert produce(cluster, "local", [b"served"]) == 0
        assert cluster.stop(3) == 0
        kdc.resume()
        cluster.start([3])
        produce(cluster, "copied", [b"first"])
        cluster.wait_in_sync()
        patiently(lambda: cluster.nodes[1].metric(METRIC % "successful_reauthentication"), pause=0.2)
        assert cluster.stop(2) == 0


def copy_by_link(source, fluxmq, kdc, tmp_path):
    def copies():
        end = produce(source, "t", [b"record"]) + 1
        return patiently(lambda: end_offsets(target, "t") == [end], 120, 0.2, "the mirror has the record")

    with source, Cluster(1, {**QUICK_ROUNDS, "link.config.dir": tmp_path}, fluxmq=fluxmq) as target:
        broker = kerberize(source.nodes[1], kdc, {"connections.max.reauth.ms": 2000})
        client_file(tmp_path / "old", broker, with_keytab("link", kdc.add("link", ticket_seconds=8).name))
        keytab = kdc.new_key("link")
        target.start()
        source.start()
        source.create("t", replication_factor=1)
        link = Link(target, source, "old").create("--source-config", "old", "--topics", "t")
        link.wait(lambda d: "get a current keytab" in (d["reason"] or ""), "the link names the wrong keytab")
        keytab.replace(kdc.keytab("link"))
        copies()
        first = kdc.issued("link")
        patiently(lambda: copies() and kdc.issued("link") > 2 * first, what="new tickets")
        if broker.binary:  # The link's tickets become useless long before they expire.
            kdc.add("lasting")
            client_file(tmp_path / "old", broker, {"sasl.jaas.config": jaas("lasting", kdc.keytab("lasting"))})
            for _ in range(2):
                assert source.stop(1) == 0
                kdc.new_key(SERVICE).replace(kdc.keytab(SERVICE))
                source.start()
                copies()
        assert target.stop(1) == 0


@pytest.mark.light
def test_link(fluxmq, kdc, tmp_path):
    copy_by_link(Cluster(1, fluxmq=fluxmq), fluxmq, kdc, tmp_path)


@pytest.mark.slow
@pytest.mark.kafka
def test_link_from_kafka(kafka, fluxmq, kdc, tmp_path):
    copy_by_link(Cluster(1, kafka=kafka), fluxmq, kdc, tmp_path)


@pytest.mark.light
def test_link_bears_a_silent_kdc(node, fluxmq, kdc, tmp_path):
    with Cluster(1, {**QUICK_ROUNDS, "link.config.dir": tmp_path}, fluxmq=fluxmq, workers=1) as target:
        client_file(tmp_path / "old", node.start(), with_keytab("alice", kdc.keytab("alice")))
        target.start()
        kdc.pause()
        link = Link(target, None, "old").create("--source-config", "old", "--topics", "t")
        link.wait(lambda d: "the KDC has not responded" in (d["reason"] or ""), "the link names the KDC")
        assert target.stop(1) == 0


# ---- other clients ----

@pytest.mark.slow
@pytest.mark.light
@pytest.mark.kafka
@pytest.mark.packages("kcat", "libsasl2-modules-gssapi-mit")
@pytest.mark.parametrize("client", ["java", "librdkafka"])
def test_clients_work_across_renewals(client, node, kafka, kdc, tmp_path):
    """Sessions are shorter than tickets, so the consumer logs in with each new ticket. kcat reconnects for that."""
    keytab = kdc.add("app", ticket_seconds=20)
    node.properties.update({**AUTHORIZER, "super.users": "User:app;User:ANONYMOUS", "connections.max.reauth.ms": 3000})
    common = {"sasl.kerberos.service.name": "kafka", "sasl.kerberos.min.time.before.relogin": 2000}
    kcat = ["kcat", "-F", client_file(tmp_path / "kcat", node, {**common, **with_keytab("app", keytab)}), "-t", "t"]
    java = [*stock_tools.java(kafka, kdc.java_option), "org.apache.kafka.tools.consumer.ConsoleConsumer",
            "--bootstrap-server", node.address, "--topic", "t", "--from-beginning", "--command-config",
            client_file(tmp_path / "java", node, {**common, "sasl.jaas.config": jaas("app", keytab),
                                                  "sasl.kerberos.ticket.renew.window.factor": 0.5})]
    output, sent = tmp_path / "consumed", []

    def round_trip():
        sent.append(str(len(sent)))
        subprocess.run([node.binary, "produce", "t", "--bootstrap", node.bootstrap], input=sent[-1].encode(),
                       check=True)
        patiently(lambda: [line for line in output.read_text().split("\n") if line.isdigit()] == sent, 120, 0.2)

    with node.start().connect() as conn, output.open("w") as out:
        wire.create_topics(conn, [wire.Topic("t", 1)])
        consumer = subprocess.Popen(java if client == "java" else [*kcat, "-C", "-u", "-E"], stdout=out)
    try:
        round_trip()
        end = time.monotonic() + 45  # Two lives of a ticket.
        while time.monotonic() < end or kdc.issued("app") < 3:
            time.sleep(1)
            round_trip()
        assert kdc.issued("app", SERVICE) >= 3
        assert node.metric(METRIC % "failed_authentication") == node.metric(METRIC % "failed_reauthentication") == 0
    finally:
        consumer.kill()
        consumer.wait()


@pytest.mark.slow
@pytest.mark.parametrize("name", ["sarama", "kafka-python", "aiokafka"])
def test_more_clients_over_tls(name, node, kdc, tmp_path):
    authority, path = Authority(tmp_path), tmp_path / "security.json"
    node.properties.update({
        **authority.issue("/CN=node", ["localhost"]).properties(),
        "listener.security.protocol.map": "CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT,SECURE:SASL_SSL"})
    path.write_text(json.dumps({"authority": authority.certificate, "mechanism": "GSSAPI", "user": "alice",
                                "password": "", "keytab": kdc.keytab("alice"), "realm": REALM,
                                "kerberosConfig": kdc.config}, default=str))
    kdc.kinit("alice")
    venv = toolchains.python_packages(toolchains.Cache(), Path(__file__).with_name("requirements.txt"))
    (modules,) = Path(venv).glob("lib/python*/site-packages")
    with node.start().connect() as conn:
        wire.create_topics(conn, [wire.Topic("t", scenarios.PARTITIONS)])
    client = scenarios.Client(name, scenarios.Run(node.address, str(tmp_path)),
                              ["env", f"MATRIX_SECURITY={path}", f"PYTHONPATH={modules}",
                               *scenarios.prepare(name)[name]])
    client.driver.allow(scenarios.CLIENT_SECONDS_MAX)
    scenarios.greet(client)
    client.scenario("GSSAPI", lambda c: c.keep("t", c.produce("t", c.plan("t", 60))))
    client.driver.stop()
    scenarios.report([client])
