"""Clients cannot crowd nodes and commands out of inter.broker.reserved.port, and nothing depends on that port."""

import contextlib
import socket
import threading

import pytest

from tests.cluster.operations.tool import Tool
from tests.support.harness.cluster import PATIENCE, Cluster
from tests.support.harness.wait import patiently
from tests.support.harness.wire import kafka as wire

pytestmark = [pytest.mark.namespaces("net"), pytest.mark.light]

KEY, PORT = "inter.broker.reserved.port", 9091


@pytest.fixture
def cluster(fluxmq, monkeypatch):
    monkeypatch.setenv("FLUXMQ_RESERVED_PORT", str(PORT))
    with Cluster(2, {KEY: PORT, "min.insync.replicas": 2}, lambda i: {"host": f"127.0.1.{i}"}, fluxmq=fluxmq) as c:
        yield c


def assert_replicates(tool):
    """The nodes have no connection for replication before. Each leads one partition."""
    tool.out("topic", "create", "t", "--partitions", "2", "--replication-factor", "2")
    for partition in "01":
        tool.out("produce", "t", "--partition", partition, given=b"record\n")
    assert len(tool.records("t", "--from-beginning")) == 2


@pytest.mark.parametrize("limit", ["max.connections=20", "max.connections.per.ip=20",
                                   "listener.name.plaintext.max.connections=20", "descriptors"])
def test_clients_at_their_limit(cluster, fluxmq, limit):
    if limit == "descriptors":
        for node in cluster.nodes.values():
            node.wrapper = ["prlimit", "--nofile=400"]
    else:
        cluster.properties.update([limit.split("=")])
    cluster.start()
    with contextlib.ExitStack() as held:
        def is_refused(node):
            try:
                wire.metadata(held.enter_context(node.connect()))
            except (OSError, wire.WireError):
                return True
            return False

        for node in cluster.nodes.values():
            patiently(lambda node=node: is_refused(node), PATIENCE, 0, "clients reach their limit")
            for _ in range(40):  # Until these send a request, they could be followers.
                held.enter_context(socket.create_connection((node.host, node.port)))
            with wire.Connection(node.host, PORT) as conn:
                assert PORT not in [broker.port for broker in wire.metadata(conn).brokers]
        assert_replicates(Tool(fluxmq, cluster.bootstrap))


def close_each(server):
    with contextlib.suppress(OSError):
        while True:
            server.accept()[0].close()


@pytest.mark.parametrize("port", ["refuses", "closes", "is-silent"])
def test_the_advertised_port_comes_next(cluster, fluxmq, monkeypatch, port):
    """These are an older node, the same behind a service mesh, and a firewall."""
    older = cluster.nodes[1]
    older.properties[KEY] = 0
    with contextlib.ExitStack() as stack:
        if port != "refuses":
            server = stack.enter_context(socket.create_server((older.host, PORT), backlog=0))
        if port == "closes":
            threading.Thread(target=close_each, args=[server], daemon=True).start()
        if port == "is-silent":  # The kernel drops what exceeds the backlog.
            stack.enter_context(socket.create_connection((older.host, PORT)))
        cluster.start()
        Tool(fluxmq, older.bootstrap).out("topic", "list")
        monkeypatch.delenv("FLUXMQ_RESERVED_PORT")
        assert_replicates(Tool(fluxmq, cluster.bootstrap))


def test_a_wrong_variable(fluxmq, monkeypatch):
    monkeypatch.setenv("FLUXMQ_RESERVED_PORT", "70000")
    Tool(fluxmq, "127.0.0.1:9092").refuses(2, "FLUXMQ_RESERVED_PORT", "topic", "list")
