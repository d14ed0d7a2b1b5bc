"""TLS on real nodes (docs/security/tls.md): clients, peers, HTTP, bad certificates and reloading."""

import json
import os
import resource
import socket
import ssl
import subprocess
import time
import urllib.request
from pathlib import Path

import pytest

from tests.cluster.security.key_updates import UpdatingClient
from tests.cluster.security.tls_nodes import (
    BROKER_RESOURCE,
    CLIENT_TLS,
    CLUSTER_AUTHORIZATION_FAILED,
    HOSTS,
    INVALID_REQUEST,
    is_served,
    logged,
    served_serial,
    start_with,
)
from tests.runner.options import Option, sizes
from tests.support.harness import checks
from tests.support.harness.broker import Broker
from tests.support.harness.certificates import Authority, replace
from tests.support.harness.checks import check
from tests.support.harness.cluster import PATIENCE, Cluster
from tests.support.harness.wait import patiently
from tests.support.harness.wire import kafka as wire

OPTIONS = {"stalled": Option(10000, "how many handshakes stall at once")}

VALUE = os.urandom(200000)
BATCH = wire.encode_batch([(None, VALUE, ())])
PREFIX = "listener.name.plaintext."
STALLED_KB_MAX = 100 * 1024


@pytest.fixture
def ca(tmp_path):
    return Authority(tmp_path)


@pytest.fixture
def foreign(tmp_path):
    return Authority(tmp_path, "/CN=foreign authority")


def audited(node, text):
    def lines():
        """an audit line"""
        whole = node.log_since_start().split("\n")[:-1]
        return [json.loads(line) for line in whole if line.startswith("{") and text in line]
    return patiently(lines, PATIENCE)[0]


def status(node, properties, *options):
    path = Path(node.dir, "client.properties")
    path.write_text("".join(f"{key}={value}\n" for key, value in properties.items()))
    done = subprocess.run([node.binary, "status", "--bootstrap", node.bootstrap, "--command-config", path, *options],
                          capture_output=True, text=True, timeout=PATIENCE, check=False)
    return done.returncode, done.stdout + done.stderr


def round_trip(conn, topic):
    first = wire.produce(conn, topic, 0, BATCH).base_offset
    for _ in range(4):
        wire.produce(conn, topic, 0, BATCH)
    (answer,) = wire.fetch(conn, [(topic, [(0, first)])])
    return answer.records.count(VALUE) == 5


def create_topic(node):
    with node.connect() as conn:
        wire.create_topics(conn, [wire.Topic("t")])

        def led():
            """a leader that accepts records"""
            return not wire.produce(conn, "t", 0, BATCH, check=False).error
        patiently(led, PATIENCE)


# ---------------------------------------------------------------- one node


def versions(node, ca):
    for version in (ssl.TLSVersion.TLSv1_2, ssl.TLSVersion.TLSv1_3):
        tls = ca.client()
        tls.minimum_version = tls.maximum_version = version
        with wire.Connection(node.host, node.port, tls=tls) as conn:
            check(round_trip(conn, "t"), f"records go and come back over {conn.sock.version()}")


def key_updates(node):
    with wire.Connection(node.host, node.port, tls=UpdatingClient()) as conn:
        for asks_node in (False, True):
            conn.sock.update_key(asks_node)
            check(round_trip(conn, "t") and conn.sock.updates_received == asks_node,
                  f"records go and come back after a key update of {'both sides' if asks_node else 'the client'}")


def plaintext(node):
    check(not any(is_served(node, None) for _ in range(3)), "a plaintext client is not served")
    check(len(logged(node, "sent plaintext")) == 1, "one log line names the cause")
    check(audited(node, "sent plaintext")["event"] == "authentication_failed", "the audit log has it")
    code, said = status(node, {})
    check(code == 3 and "--command-config" in said, "status without TLS says what to do", said)


def client_hello(tls):
    out = ssl.MemoryBIO()
    try:
        tls.wrap_bio(ssl.MemoryBIO(), out, server_hostname="localhost").do_handshake()
    except ssl.SSLWantReadError:
        pass
    return out.read()


def stalled(node, count):
    """A third each sends nothing, half a ClientHello, and a whole one."""
    hello, before = client_hello(node.tls), node.rss_kb()
    with node.connect() as established:
        sockets = []
        for i in range(count):
            sockets.append(socket.create_connection((node.host, node.port), timeout=PATIENCE))
            sockets[-1].sendall(hello[:len(hello) * (i % 3) // 2])
        began = time.monotonic()
        check(patiently(lambda: is_served(node, node.tls), PATIENCE) and round_trip(established, "t"),
              f"clients are served beside {count} stalled handshakes")
        checks.say(f"that took {time.monotonic() - began:.2f} s")
        check(logged(node, "the handshake "), "the node closes stalled handshakes, and says so")
    grown = node.rss_kb(peak=True) - before
    check(grown < STALLED_KB_MAX, f"memory stays bounded: {grown} KB more", grown)
    for s in sockets:
        s.close()


def reloading(node, ca, foreign, files):
    """The two files change one after the other, as they do in practice."""
    def install(identity):
        replace(files.certificate, identity.certificate.read_text())
        replace(files.key, identity.key.read_text())

    trust = {"security.protocol": "SSL", **ca.properties()}
    code, said = status(node, trust)
    check(code == 0 and "certificates:" not in said, "status connects by --command-config", said)
    code, said = status(node, {**trust, **foreign.properties()})
    check(code == 3 and "not issued by an authority" in said, "status refuses a foreign certificate", said)

    renewed = ca.issue("/CN=node", HOSTS, days=5)
    with node.connect() as old:
        install(renewed)
        patiently(lambda: served_serial(node) == renewed.serial, PATIENCE, 0.05)
        check(round_trip(old, "t"), "a changed certificate is served, and open connections stay")
    patiently(lambda: not node.metric('fluxmq_tls_reload_failed{listener="PLAINTEXT"}'), PATIENCE)
    left = node.metric('fluxmq_tls_certificate_expiry_timestamp_seconds{listener="PLAINTEXT",store="key"}')
    check(4 < (left - time.time()) / 86400 <= 5, "the metric has the time of expiry", left)
    code, said = status(node, trust)
    check(code == 0 and "expires in 5.0 days" in said, "status warns of the expiry", said)

    install(ca.issue("/CN=node", HOSTS, days=-1))
    logged(node, "keeps its current certificates: the new certificate has expired")
    check(served_serial(node) == renewed.serial, "an expired certificate does not replace the current one")
    patiently(lambda: node.metric('fluxmq_tls_reload_failed{listener="PLAINTEXT"}'), PATIENCE)
    code, said = status(node, trust, "--json")
    check(code == 1 and json.loads(said)["certificates"][0]["reload_failed"], "status reports that", said)


@sizes(short={"stalled": 600}, long={})
def test_one_node(options, ca, foreign):
    _, descriptors = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (descriptors, descriptors))
    files = ca.issue("/CN=node", HOSTS)
    flags = ["sh", "-c", f'exec "$@" --enable-tls --tls-cert {files.certificate} --tls-key {files.key}', "sh"]
    with Broker(fluxmq=options.fluxmq, wrapper=flags, workers=1) as node:
        create_topic(start_with(node, ca.client()))
        versions(node, ca)
        key_updates(node)
        plaintext(node)
        reloading(node, ca, foreign, files)
        stalled(node, options.stalled)
        with socket.create_connection((node.host, node.port)) as s:
            s.sendall(client_hello(node.tls))
            check(node.stop() == 0, "the node stops cleanly during a handshake", node.log_tail())


# ---------------------------------------------------------------- client certificates


def alter(node, key, value, tls=None):
    """IncrementalAlterConfigs of the broker. Returns the error and its message."""
    w = wire.Writer(True).count(1).i8(BROKER_RESOURCE).string("1").count(1)
    w.string(key).i8(0).string(str(value)).tags().tags().boolean(False).tags()
    with wire.Connection(node.host, node.port, tls=tls or node.tls) as conn:
        r = conn.call(wire.INCREMENTAL_ALTER_CONFIGS, 1, w.bytes())
        r.i32(), r.count()
        return r.i16(), r.string()


def bad_clients(node, ca, foreign):
    for what, identity, cause in [
        ("no certificate", None, "sent no certificate"),
        ("an expired certificate", ca.issue("/O=staff/CN=old", days=-1), '"CN=old,O=staff" has expired'),
        ("a foreign certificate", foreign.issue("/O=staff/CN=Admin"), "not issued by an authority"),
        ("a name without a rule", ca.issue("/CN=Admin"), "no rule of ssl.principal.mapping.rules"),
    ]:
        check(not is_served(node, ca.client(identity)) and len(logged(node, cause)) == 1,
              f"a client with {what} is refused, and the log says why")
    check(audited(node, "has expired")["principal"] == "User:CN=old,O=staff", "the audit log names the certificate")


def dynamic_configs(node, ca):
    key = PREFIX + "ssl.keystore.location"
    before, renewed = served_serial(node), ca.issue("/CN=node", HOSTS)
    answer = alter(node, key, "/nowhere", ca.client(ca.issue("/O=staff/CN=Bob")))
    check(answer[0] == CLUSTER_AUTHORIZATION_FAILED and audited(node, '"denied"')["principal"] == "User:bob",
          "the mapped name of the certificate is the principal", answer)
    for changed, value, cause in [
        (key, "/nowhere", "No such file"),
        (key, ca.issue("/CN=other", HOSTS).store, "ssl.allow.dn.changes"),
        (key, ca.issue("/CN=node", ["localhost"]).store, "ssl.allow.san.changes"),
        ("listener.name.controller.ssl.keystore.location", renewed.store, "no listener controller that uses TLS"),
        (PREFIX + "ssl.client.auth", "none", "Cannot update these configs dynamically"),
    ]:
        error, message = alter(node, changed, value)
        check(error == INVALID_REQUEST and cause in message and served_serial(node) == before,
              f"kafka-configs is refused: {cause}", message)
    check(alter(node, key, renewed.store)[0] == 0 and alter(node, PREFIX + "ssl.key.password", "hunter2")[0] == 0,
          "kafka-configs sets a key store")
    patiently(lambda: served_serial(node) == renewed.serial, PATIENCE, 0.05)
    with node.connect() as conn:
        w = wire.Writer(True).count(1).i8(BROKER_RESOURCE).string("1").count(-1).tags().boolean(True).boolean(False)
        described = bytes(conn.call(wire.DESCRIBE_CONFIGS, 4, w.tags().bytes()).data)
    audited(node, "ssl.key.password")
    check(bytes(renewed.store) in described and b"hunter2" not in described and "hunter2" not in node.log_since_start(),
          "DescribeConfigs and the logs show the store, but not its password")
    node.stop()
    node.start()
    check(patiently(lambda: served_serial(node) == renewed.serial, PATIENCE, 0.05), "the change survives a restart")


def https(node, ca):
    address = f"127.0.0.1:{node.metrics_port}/metrics"
    with urllib.request.urlopen("https://" + address, context=ca.client(), timeout=PATIENCE) as page:
        check(b'fluxmq_tls_failures_total{listener="PLAINTEXT"} ' in page.read(), "HTTPS serves the metrics")
    try:
        urllib.request.urlopen("http://" + address, timeout=PATIENCE)
        check(False, "plain HTTP is refused")
    except OSError:
        check(True, "plain HTTP is refused")


def test_client_certificates(fluxmq, ca, foreign):
    properties = {
        **CLIENT_TLS, **ca.issue("/CN=node", HOSTS).properties(),
        "ssl.client.auth": "required",
        "ssl.principal.mapping.rules": "RULE:^CN=(.*),O=staff$/$1/L",
        "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
        "super.users": "User:admin",
        "metrics.security.protocol": "SSL",
    }
    with Broker(fluxmq=fluxmq, properties=properties) as node:
        start_with(node, ca.client(ca.issue("/O=staff/CN=Admin")))
        bad_clients(node, ca, foreign)
        https(node, ca)
        dynamic_configs(node, ca)
        check(node.stop() == 0, "the node stops cleanly", node.log_tail())


# ---------------------------------------------------------------- between nodes


def test_peers(fluxmq, ca):
    """Nodes 4 and 5 do not vote. Node 4 is no super user, and node 5 has a certificate for another host."""
    own = ca.issue("/CN=node", HOSTS)
    properties = {
        **own.properties(),
        "listener.security.protocol.map": "CONTROLLER:SSL,PLAINTEXT:SSL",
        "ssl.client.auth": "required",
        "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
        "super.users": "User:CN=node",
    }
    with Cluster(3, properties, fluxmq=fluxmq, workers=1) as cluster:
        cluster.add(4).properties.update(ca.issue("/CN=client", HOSTS).properties())
        cluster.add(5).properties.update(ca.issue("/CN=node", ["elsewhere.example"]).properties())
        for node in cluster.nodes.values():
            node.properties["cluster.secret"] = ""
            node.tls = ca.client(own)
        cluster.nodes[5].tls.check_hostname = False
        cluster.start([1, 2, 3, 5])
        cluster.create("t", replicas=[[1, 2, 3]], configs={"min.insync.replicas": "3"})
        check(cluster.ask(lambda conn: round_trip(conn, "t"), [1, 2, 3]),
              "three nodes replicate over mutual TLS, without cluster.secret")

        loaded = Path("/proc/net/tls_stat").exists()
        check(logged(cluster.nodes[1], "uses kernel TLS" if loaded else "module tls is not loaded"),
              "a node says whether it uses kernel TLS")
        warning = "does not name its advertised host"
        check(logged(cluster.nodes[5], warning) and warning not in cluster.nodes[1].log_since_start(),
              "a node warns at its start if its certificate is for another host")
        cluster.create("wrong-host", replicas=[[5, 1]])
        check(logged(cluster.nodes[1], "is not for this host name"), "a follower refuses a leader for another host")
        cluster.launch([4])
        check(logged(cluster.nodes[1], "User:CN=client is not in super.users"), "a client's certificate cannot join")
        check(4 not in [b.node_id for b in cluster.metadata([], by=1).brokers], "it is not registered")
        check([cluster.stop(i) for i in (5, 3)] == [0, 0], "nodes stop cleanly")
