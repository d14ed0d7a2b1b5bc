"""Admin clients on the controller listener (docs/reference/controller-listener.md)."""

import contextlib
import json
import socket
import struct
import subprocess

import pytest

from tests.cluster.security.tls_nodes import HOSTS, logged
from tests.support.harness import netns
from tests.support.harness.broker import Broker, NotReady
from tests.support.harness.certificates import Authority
from tests.support.harness.cluster import PATIENCE, SECRET, Cluster
from tests.support.harness.oauth_provider import Provider
from tests.support.harness.separate_roles import SeparateRoles, wait_for_ready_route
from tests.support.harness.stock_tools import ToolRunner
from tests.support.harness.wait import patiently
from tests.support.harness.wire import acls, peer, sasl, schema
from tests.support.harness.wire import kafka as wire

KEY = "controller.client.access"
PREFIX = "listener.name.controller."
SCRAM = "SCRAM-SHA-256"
BROKERS, CONTROLLERS = 1, 2
INVALID_CONFIG, INVALID_REQUEST, NOT_REGISTERED, MISMATCHED, UNSUPPORTED_TYPE = 40, 42, 102, 114, 115
METRICS_TAG = 28022
CLOSED = (OSError, wire.WireError)
APIS = {17, 18, 19, 20, 29, 30, 31, 32, 33, 36, 37, 43, 44, 45, 46, 49, 50, 51, 55, 57, 60, 64, 75, 80, 81}
LENIENT = {"authorizer.class.name": acls.AUTHORIZER, "allow.everyone.if.no.acl.found": "true",
           "super.users": "User:ANONYMOUS;User:admin;User:CN=admin"}


def speaks(protocol, mechanism=None):
    properties = {"listener.security.protocol.map": f"CONTROLLER:{protocol},PLAINTEXT:PLAINTEXT"}
    if mechanism:
        users = {"user_admin": "password"} if mechanism == "PLAIN" else {}
        properties |= {"cluster.secret": SECRET, PREFIX + "sasl.enabled.mechanisms": mechanism,
                       f"{PREFIX}{mechanism.lower()}.sasl.jaas.config": sasl.jaas(mechanism, **users)}
    return properties


def address(node):
    return f"{node.host}:{node.controller_port}"


def connect(node, tls=None):
    return wire.Connection(node.host, node.controller_port, tls=tls)


def describe(conn, kind=CONTROLLERS, version=2, tags=None):
    return schema.call(conn, "DescribeCluster", version, {"EndpointType": kind, schema.TAGS: tags or {}})


def command(node, *words, at=None):
    return subprocess.run([node.binary, *words, "--bootstrap-controller", at or address(node)],
                          capture_output=True, text=True, timeout=PATIENCE, check=False)


def assert_refused(conn, cause):
    response = describe(conn)
    assert (response["ErrorCode"], response["ClusterId"], response["Brokers"]) == (acls.CLUSTER_DENIED, "", [])
    assert cause in response["ErrorMessage"]
    assert KEY in response["ErrorMessage"]
    assert not wire.api_versions_full(conn)[1]
    with pytest.raises(CLOSED):
        wire.create_topics(conn, [wire.Topic("refused")])


def set_config(conn, node, key, value):
    resource = {"ResourceType": 4, "ResourceName": str(node), "Configs": [{"Name": key, "Value": value}]}
    return schema.call(conn, "IncrementalAlterConfigs", 1, {"Resources": [resource]})["Responses"][0]["ErrorCode"]


@pytest.mark.parametrize("properties", [{}, LENIENT], ids=["plain", "lenient"])
def test_a_listener_without_a_login_stays_closed(fluxmq, properties):
    with Broker(fluxmq, properties=properties).start() as node:
        with connect(node) as conn:
            assert_refused(conn, "admits no clients")
        assert logged(node, KEY)
        with connect(node) as conn:
            conn.sock.sendall(struct.pack(">i", 1 << 20))
            assert sasl.is_closed(conn)
        assert logged(node, "a long request")
        for name in ("status", "events"):
            done = command(node, name)
            assert (done.returncode, KEY in done.stderr) == (3, True), done.stderr
        with node.connect() as conn:
            assert not wire.metadata(conn).topics


@pytest.mark.parametrize(("mechanism", "more"), [
    ("PLAIN", LENIENT), ("OAUTHBEARER", LENIENT), (SCRAM, {}), (SCRAM, LENIENT | {KEY: "none"})])
def test_a_closed_listener_checks_no_password(fluxmq, mechanism, more):
    with Broker(fluxmq, properties=speaks("SASL_PLAINTEXT", mechanism) | more).start() as node:
        with connect(node) as conn, pytest.raises(sasl.Refused, match=KEY):
            sasl.login(conn, mechanism, "admin", "password")
        with connect(node) as conn:
            assert_refused(conn, "admits no clients")


@pytest.mark.parametrize(("properties", "cause"), [
    (LENIENT, "needs a login"), (speaks("SASL_PLAINTEXT", SCRAM), "needs an authorizer"),
    (LENIENT | speaks("SASL_PLAINTEXT", "OAUTHBEARER"), KEY + " needs this")], ids=["login", "authorizer", "sasl"])
def test_a_setting_that_cannot_protect_stops_the_start(fluxmq, properties, cause):
    with Broker(fluxmq, properties=properties | {KEY: "authorized"}) as node, pytest.raises(NotReady, match=cause):
        node.start()


@pytest.mark.parametrize("protocol", ["SSL", "SASL_PLAINTEXT", "SASL_SSL"])
def test_a_login_needs_an_explicit_right(fluxmq, tmp_path, protocol):
    ca = Authority(tmp_path)
    properties = LENIENT | speaks(protocol, SCRAM if "SASL" in protocol else None)
    if "SSL" in protocol:
        properties |= ca.issue("/CN=admin", HOSTS).properties() | {"ssl.client.auth": "required"}

    def log_in(user):
        conn = connect(node, ca.client(ca.issue("/CN=" + user)) if "SSL" in protocol else None)
        if "SASL" in protocol:
            sasl.login(conn, SCRAM, user, "password")
        return conn

    with Broker(fluxmq, properties=properties, workers=3).start() as node:
        with node.connect() as conn:
            sasl.alter_users(conn, [sasl.credential(user, SCRAM, "password") for user in ("admin", "alice")])
        with log_in("admin") as admin:
            with log_in("alice") as alice:
                assert_refused(alice, "Alter on the cluster")
            right = acls.Acl("CN=alice" if protocol == "SSL" else "alice", "Alter", "Cluster")
            acls.create_acls(admin, [right])
            with log_in("alice") as alice:
                assert describe(alice, tags={1: bytes(200000)})["ControllerId"] == 1
                acls.delete_acls(admin, [right])
                assert_refused(alice, "Alter on the cluster")
            assert node.stop() == 0


def test_oauth_on_the_controller_listener_alone(fluxmq, tmp_path):
    with Provider(tmp_path) as provider:
        properties = LENIENT | speaks("SASL_PLAINTEXT", "OAUTHBEARER") | provider.properties() | {KEY: "authorized"}
        with Broker(fluxmq, properties=properties).start() as node, connect(node) as conn:
            sasl.login(conn, "OAUTHBEARER", "admin", provider.token("admin"))
            assert describe(conn)["ControllerId"] == 1
            assert "OAUTHBEARER is not in" not in node.log_since_start()


def test_a_client_needs_tls_and_a_name(fluxmq, tmp_path):
    ca = Authority(tmp_path)
    admin = ca.issue("/CN=admin", HOSTS)
    properties = {KEY: "authorized", "ssl.client.auth": "requested", "controller.plaintext.mode": "accept"}
    with Broker(fluxmq, properties=properties | LENIENT | speaks("SSL") | admin.properties()).start() as node:
        with connect(node, ca.client(admin)) as conn:
            assert describe(conn)["ControllerId"] == 1
        with connect(node, ca.client()) as conn:
            assert_refused(conn, "no anonymous clients")
        with connect(node) as conn, pytest.raises(CLOSED):
            describe(conn)
        assert logged(node, "clients must use TLS")


def test_apis_and_endpoint_types(fluxmq):
    with Broker(fluxmq, properties={KEY: "all"}).start() as node, connect(node) as conn, node.connect() as broker:
        assert set(wire.api_versions(conn)) == APIS
        assert describe(conn, BROKERS)["ErrorCode"] == describe(broker)["ErrorCode"] == MISMATCHED
        assert describe(conn, BROKERS, version=0)["ErrorCode"] == INVALID_REQUEST
        assert describe(conn, 3)["ErrorCode"] == UNSUPPORTED_TYPE
        assert schema.TAGS in describe(broker, BROKERS, tags={METRICS_TAG: b""})
        assert schema.TAGS not in describe(conn, tags={METRICS_TAG: b""})
        wire.create_topics(conn, [wire.Topic("t")])
        for ask in (wire.metadata, lambda c: wire.fetch(c, [("t", [(0, 0)])]),
                    lambda c: wire.produce(c, "t", 0, wire.encode_batch([(None, b"", ())]))):
            with connect(node) as other, pytest.raises(CLOSED):
                ask(other)
        assert "this is a controller listener" in command(node, "topic", "list").stderr
        assert command(node, "topic", "list", at=f"{address(node)},{node.bootstrap}").returncode == 0


def test_dedicated_controllers_serve_without_a_broker(fluxmq):
    with SeparateRoles(3, 1, fluxmq=fluxmq, properties={KEY: "all"}) as cluster:
        cluster.launch(cluster.controllers)
        cluster.start([4])
        for node in cluster.nodes.values():
            wait_for_ready_route(node)
        cluster.create("t", replication_factor=1)
        node, directory = cluster.nodes[1], cluster.nodes[4].log_dirs[0]
        patiently(lambda: "1 partitions: 0 offline" in command(node, "status").stdout, what="a leader in the report")
        with connect(node) as conn:
            assert set_config(conn, 4, "cordoned.log.dirs", directory) == INVALID_CONFIG
            tiered = wire.Topic("tiered", configs={"remote.storage.enable": "true"})
            assert "disabled in broker 4" in wire.create_topics(conn, [tiered], check=False)["tiered"][1]
            assert cluster.ask(lambda broker: set_config(broker, 4, "cordoned.log.dirs", directory)) == 0
            cluster.kill(4)
            patiently(lambda: "1 offline" in command(node, "status").stdout, what="an offline partition")
            assert {b["BrokerId"]: b["Port"] for b in describe(conn)["Brokers"]} == {
                i: cluster.nodes[i].controller_port for i in cluster.controllers}
            for name, key, value, error in [
                    (4, "cordoned.log.dirs", directory, 0), (4, "cordoned.log.dirs", "", 0),
                    ("04", "max.connections", "77", 0), (4, "max.connections", "many", INVALID_REQUEST),
                    (9, "max.connections", "77", NOT_REGISTERED),
                    (4, PREFIX + "ssl.keystore.location", "missing.pem", INVALID_REQUEST)]:
                assert set_config(conn, name, key, value) == error, (key, value)
        done = command(node, "status", "--json")
        assert done.returncode == 1
        assert [(n["id"], n["fenced"]) for n in json.loads(done.stdout)["nodes"]] == [(4, True)]
        events = json.loads(command(node, "events", "--json").stdout)["events"]
        assert {e["node"] for e in events if e["kind"] == "node_started"} >= set(cluster.controllers)
        assert "node 4 has are missing: it lacks this listener" in command(node, "events").stderr
        done = subprocess.run([node.binary, "status", "-X", f"bootstrap.controllers={address(node)}"],
                              capture_output=True, text=True, timeout=PATIENCE, check=False)
        assert "node 4 is fenced" in done.stdout
        cluster.start([4])
        resource = {"ResourceType": 4, "ResourceName": "4", "ConfigurationKeys": ["max.connections"]}
        response = cluster.ask(lambda broker: schema.call(broker, "DescribeConfigs", 4, {"Resources": [resource]}))
        assert response["Results"][0]["Configs"][0]["Value"] == "77"


def test_a_new_broker_knows_the_quorum_when_it_serves(fluxmq):
    with Cluster(1, fluxmq=fluxmq) as cluster:
        cluster.start()
        for i in (2, 3, 4):
            cluster.add(i)
            cluster.start([i])
            with cluster.nodes[i].connect() as conn:
                (topic,) = schema.call(conn, "DescribeQuorum", 2, {
                    "Topics": [{"TopicName": "__cluster_metadata", "Partitions": [{"PartitionIndex": 0}]}]})["Topics"]
            (own,) = (o for o in topic["Partitions"][0]["Observers"] if o["ReplicaId"] == i)
            assert min(own["LogEndOffset"], own["LastFetchTimestamp"], own["LastCaughtUpTimestamp"]) > 0


def test_clients_leave_room_for_nodes(fluxmq):
    with Cluster(1, {KEY: "all"}, fluxmq=fluxmq) as cluster, contextlib.ExitStack() as held:
        cluster.start()
        node = cluster.nodes[1]
        clients = []
        for _ in range(256):
            clients.append(held.enter_context(connect(node)))
            wire.api_versions(clients[-1], 0)
        with connect(node) as conn, pytest.raises(CLOSED):
            describe(conn)
        assert logged(node, "too many clients")
        cluster.add(2)
        cluster.start([2])
        assert describe(clients[0])["ControllerId"] == 1


@pytest.mark.root
def test_admitting_remote_clients_admits_no_remote_node(fluxmq):
    netns.unshare()
    net = netns.Network(1)
    with Broker(fluxmq, properties={KEY: "all", "controller.quorum.voters": ""}, **net.place(1)).start() as node:
        with connect(node) as conn:
            cluster_id = describe(conn)["ClusterId"]
            assert cluster_id
        with connect(node) as conn:
            conn.sock.sendall(peer.frame(peer.HELLO, peer.hello(cluster_id, 2, bytes(range(16)))))
            assert sasl.is_closed(conn)
        assert logged(node, "does not come from loopback")


def test_a_burst_from_one_host_spares_the_handshake_of_another(broker):
    def dial(host):
        return held.enter_context(socket.create_connection((broker.host, broker.controller_port), PATIENCE, (host, 0)))

    with contextlib.ExitStack() as held:
        broker.pause()
        dial("127.0.0.2").sendall(peer.frame(peer.HELLO, b"")[:4])
        for _ in range(100):
            dial("127.0.0.1")
        broker.resume()
        assert "127.0.0.1:" in logged(broker, "exceeds the limit on connections")[0]


@pytest.mark.slow
@pytest.mark.old_release(19)
def test_an_upgrade_admits_no_client_until_the_level_is_raised(fluxmq, old_fluxmq):
    def log_in():
        conn = connect(node)
        sasl.login(conn, SCRAM, "admin", "password")
        return conn

    with Cluster(3, LENIENT | speaks("SASL_PLAINTEXT", SCRAM), fluxmq=old_fluxmq) as cluster:
        cluster.start()
        cluster.ask(lambda conn: sasl.alter_users(conn, [sasl.credential("admin", SCRAM, "password")]))
        cluster.nodes[1].properties[KEY] = "authorized"
        for i, node in cluster.nodes.items():
            cluster.stop(i)
            node.binary = str(fluxmq)
            cluster.start([i])
            with log_in() as conn:
                if i == 1:
                    wire.create_topics(conn, [wire.Topic("beside-older-nodes")])
                else:
                    assert_refused(conn, "admits no clients")
        assert command(node, "feature", "upgrade", "--yes", at=node.bootstrap).returncode == 0
        with log_in() as conn:
            patiently(lambda: describe(conn)["ErrorCode"] == 0, what="an admitted client")


@pytest.mark.slow
@pytest.mark.kafka
def test_kafkas_tool_logs_in_or_shows_the_cause(fluxmq, kafka, tmp_path):
    ca = Authority(tmp_path)
    properties = LENIENT | ca.issue("/CN=node", HOSTS).properties()
    path = tmp_path / "client.properties"
    with contextlib.closing(ToolRunner(kafka)) as tools:
        for protocol, access, wanted in [("SSL", "auto", KEY), ("SASL_SSL", "auto", KEY),
                                         ("SASL_SSL", "authorized", "CurrentVoters")]:
            client = {"security.protocol": protocol, "sasl.mechanism": "PLAIN", **ca.properties(),
                      "sasl.jaas.config": sasl.jaas("PLAIN", username="admin", password="password")}
            path.write_text("".join(f"{key}={value}\n" for key, value in client.items()))
            own = speaks(protocol, "PLAIN" if "SASL" in protocol else None) | {KEY: access}
            with Broker(fluxmq, properties=properties | own).start() as node:
                _, out, err = tools.run("org.apache.kafka.tools.MetadataQuorumCommand", "", [
                    "--bootstrap-controller", address(node), "--command-config", str(path), "describe", "--status"])
                assert wanted in out + err
