"""Nodes that know each other by name go on without the name server, and follow a changed address."""

import socket

import pytest

from tests.cluster.operations.tool import Tool
from tests.cluster.security.oauth_keys_test import is_accepted
from tests.support.harness import oauth_provider
from tests.support.harness.cluster import Cluster
from tests.support.harness.cluster_links import QUICK_ROUNDS, Link, produce
from tests.support.harness.name_server import NXDOMAIN, SERVFAIL, SILENT, NameServer
from tests.support.harness.wait import patiently
from tests.support.harness.wire.acls import SecuredBroker

pytestmark = [pytest.mark.namespaces("mount", "net"), pytest.mark.light]

INNER_PORT = 9094
PATIENCE = 60


@pytest.fixture
def dns(tmp_path, monkeypatch):
    """A lookup without an answer takes 150 s, which is longer than any test waits."""
    monkeypatch.setenv("RES_OPTIONS", "timeout:30 attempts:5")
    return NameServer(tmp_path)


def place(c, i, inner_address):
    node = c.nodes[i]
    node.properties["listeners"] = (f"PLAINTEXT://{node.bootstrap},INNER://{inner_address}:{INNER_PORT},"
                                    f"CONTROLLER://:{node.controller_port}")


def named_cluster(fluxmq, dns, voters, brokers):
    """The quorum and replication have different names. No timeout can stand in for a connection."""
    c = Cluster(voters, fluxmq=fluxmq, workers=3, properties={
        "listener.security.protocol.map": "PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT,INNER:PLAINTEXT",
        "inter.broker.listener.name": "INNER", "min.insync.replicas": 2,
        "broker.session.timeout.ms": 600_000, "replica.lag.time.max.ms": 600_000})
    c.properties["controller.quorum.voters"] = ",".join(
        f"{i}@quorum{i}.test:{node.controller_port}" for i, node in c.nodes.items())
    for i in range(voters + 1, brokers + 1):
        c.add(i)
    for i, node in c.nodes.items():
        dns.names.update({f"quorum{i}.test": [node.host], f"inner{i}.test": [f"127.0.1.{i}"]})
        place(c, i, f"127.0.1.{i}")
        node.properties["advertised.listeners"] = (f"PLAINTEXT://{node.bootstrap},INNER://inner{i}.test:{INNER_PORT},"
                                                   f"CONTROLLER://quorum{i}.test:{node.controller_port}")
    return c


def start(c, dns):
    """Returns when every node has had the chance to learn the others' addresses."""
    c.start()
    patiently(lambda: all(dns.asked.count(f"inner{i}.test") >= len(c.nodes) - 1 for i in c.nodes), PATIENCE,
              what="the nodes look each other up")


@pytest.mark.parametrize(("failure", "voters"), [(SILENT, 3), (SILENT, 1), (SERVFAIL, 3), (NXDOMAIN, 1)],
                         ids=["silent", "silent-observers", "servfail", "nxdomain-observers"])
def test_failover(fluxmq, dns, failure, voters):
    """No node has connected to the next leader's inter-broker listener before."""
    with named_cluster(fluxmq, dns, voters, 4) as c:
        start(c, dns)
        c.create("t", replicas=[[3, 4, 2]] * 3)
        produce(c, "t", [b"before"])
        dns.failure = failure
        c.kill(3)
        patiently(lambda: c.leader("t") in (2, 4), PATIENCE, what="a new leader")
        if voters == 1:
            assert "node 3 will be fenced: its process is gone" in c.nodes[1].log_since_start()
        for partition in range(3):
            produce(c, "t", [b"after"], partition)
        assert c.stop(4) == 0


def test_a_follower_leaves_the_broker_that_took_its_leaders_address(fluxmq, dns):
    with named_cluster(fluxmq, dns, 1, 3) as c:
        start(c, dns)
        for i in (2, 3):
            c.stop(i)
            place(c, i, f"127.0.1.{5 - i}")
            del dns.names[f"inner{i}.test"]
        c.start([2, 3])
        dns.asked.clear()
        c.create("t", replicas=[[2, 1]])
        patiently(lambda: dns.asked.count("inner2.test") >= 5, PATIENCE, what="the follower repeats its lookup")
        dns.names["inner2.test"] = ["127.0.1.3"]
        produce(c, "t", [b"replicated"])


def test_a_late_answer_ends_a_connection_to_the_former_address(fluxmq, dns):
    with socket.create_server(("127.0.1.9", INNER_PORT)) as stranger, named_cluster(fluxmq, dns, 1, 2) as c:
        c.properties.update({"request.timeout.ms": 600_000, "replica.socket.timeout.ms": 600_000})
        dns.names["inner1.test"] = ["127.0.1.9"]
        start(c, dns)
        dns.failure = SERVFAIL
        c.create("t", replicas=[[1, 2]])
        stranger.settimeout(PATIENCE)
        with stranger.accept()[0] as kept_open:
            kept_open.settimeout(PATIENCE)
            assert kept_open.recv(1), "the follower fetches from the address that it knows"
            dns.names["inner1.test"] = ["127.0.1.1"]
            dns.failure = 0
            produce(c, "t", [b"replicated"])


@pytest.mark.parametrize("addresses", [["127.0.1.1"], ["127.0.1.9", "127.0.1.8", "127.0.1.1"]], ids=["moved", "added"])
def test_a_silent_address_gives_way(fluxmq, dns, addresses):
    address = ("127.0.1.9", INNER_PORT)
    with (socket.create_server(address, backlog=0), socket.create_connection(address),  # this fills the backlog
          named_cluster(fluxmq, dns, 1, 2) as c):
        dns.names["inner1.test"] = [address[0]]
        start(c, dns)
        dns.names["inner1.test"] = addresses
        c.create("t", replicas=[[1, 2]])
        produce(c, "t", [b"replicated"])


def test_silent_names_delay_no_other_name_and_no_stop(fluxmq, dns):
    dns.silent = {f"silent{i}.test" for i in range(20)}
    with named_cluster(fluxmq, dns, 1, 2) as c:
        c.start([1])
        overrides = ",".join(f"{name}:5" for name in dns.silent)
        Tool(fluxmq, c.nodes[1].bootstrap).out("config", "set", "--broker", "1", "--yes",
                                               f"max.connections.per.ip.overrides={overrides}")
        patiently(lambda: dns.silent <= set(dns.asked), PATIENCE, what="all lookups run at once")
        c.start([2])
        c.create("t", replicas=[[2, 1]])
        produce(c, "t", [b"replicated"])
        assert c.stop(1) == 0


def test_a_link_follows_a_failover_of_its_source(fluxmq, dns):
    with named_cluster(fluxmq, dns, 1, 3) as source, Cluster(1, QUICK_ROUNDS, fluxmq=fluxmq) as target:
        start(source, dns)
        target.start()
        source.create("t", replicas=[[3, 2, 1]])
        produce(source, "t", [b"before"])
        link = Link(target, source).create("--source", f"inner3.test:{INNER_PORT}", "--topics", "t")
        link.wait_caught_up(["t"])
        dns.failure = SILENT
        source.kill(3)
        produce(source, "t", [b"after"])
        link.wait_caught_up(["t"])
        assert target.stop(1) == 0


def test_oauth_keys(fluxmq, dns, tmp_path):
    dns.names["provider.test"] = ["127.0.0.1"]
    with oauth_provider.Provider(tmp_path) as provider:
        properties = {"listener.name.users.sasl.enabled.mechanisms": "PLAIN,OAUTHBEARER", **provider.properties()}
        key = "sasl.oauthbearer.jwks.endpoint.url"
        properties[key] = properties[key].replace("127.0.0.1", "provider.test")
        with SecuredBroker(["unused"], properties, fluxmq=fluxmq).start() as node:
            assert is_accepted(node, provider.token("alice"))
            assert "provider.test" in dns.asked
            dns.failure = SILENT
            provider.keys = [oauth_provider.Key(tmp_path, "next")]
            patiently(lambda: is_accepted(node, provider.token("alice")), PATIENCE, what="the new key is fetched")
            assert node.stop(PATIENCE) == 0
            assert node.start().stop(PATIENCE) == 0, "a stop ends the wait for a name that was never known"
