"""With advertised.host.addresses, a node counts as back only when other machines can reach it by name."""

import contextlib
import http.client
import socket
import subprocess

import pytest

from tests.cluster.faults.name_server_test import PATIENCE, named_cluster, place
from tests.support.harness.cluster_links import produce
from tests.support.harness.name_server import NameServer
from tests.support.harness.wait import patiently

pytestmark = [pytest.mark.namespaces("mount", "net"), pytest.mark.light]

NEVER_MS = 3_600_000
NEW_ADDRESS = "127.0.1.9"


@pytest.fixture
def dns(tmp_path):
    """A test can also put names into /etc/hosts, where a pod finds its own."""
    (tmp_path / "hosts").write_text("127.0.0.1 localhost\n")
    subprocess.run(["mount", "--bind", tmp_path / "hosts", "/etc/hosts"], check=True)
    return NameServer(tmp_path)


def wait_for_answer(node, words):
    def in_sync():
        with contextlib.suppress(OSError), contextlib.closing(
                http.client.HTTPConnection("127.0.0.1", node.metrics_port, timeout=PATIENCE)) as conn:
            conn.request("GET", "/in-sync")
            return words in conn.getresponse().read().decode()
    patiently(in_sync, PATIENCE, what=f"/in-sync says {words}")


@contextlib.contextmanager
def formed(fluxmq, dns, count=3):
    """New nodes do not wait for caches."""
    with named_cluster(fluxmq, dns, count, count) as c:
        for i, node in c.nodes.items():
            node.properties.update({"advertised.host.addresses": f"::1,127.0.1.{i}",
                                    "advertised.host.cache.ms": NEVER_MS})
        c.start()
        for node in c.nodes.values():
            wait_for_answer(node, "in sync")
        c.create("t", replicas=[list(c.nodes)])
        yield c


def move_first_node(c, cache_ms):
    assert c.stop(1) == 0
    patiently(lambda: all(1 not in c.partitions(["t"], by=i)["t", 0].isr for i in c.running()), what="a smaller ISR")
    place(c, 1, NEW_ADDRESS)
    c.nodes[1].properties.update({"advertised.host.addresses": NEW_ADDRESS, "advertised.host.cache.ms": cache_ms})
    c.launch([1])
    wait_for_answer(c.nodes[1], "waits until the DNS")


def assert_stays_out(c, dns):
    dns.asked.clear()
    patiently(lambda: dns.asked.count("inner1.test") >= 4, PATIENCE, what="the node repeats its lookup")
    assert sorted(c.partitions(["t"], by=2)["t", 0].isr) == [2, 3]
    with socket.create_connection((c.nodes[1].host, c.nodes[1].port), PATIENCE) as client:
        assert client.recv(1) == b"", "a client is not kept waiting"


def test_a_node_waits_for_its_name(fluxmq, dns, tmp_path):
    with formed(fluxmq, dns) as c:
        with (tmp_path / "hosts").open("a") as hosts:
            hosts.write(f"{NEW_ADDRESS} inner1.test\n")
        move_first_node(c, 1)
        assert_stays_out(c, dns)
        dns.names["inner1.test"] = [NEW_ADDRESS]
        wait_for_answer(c.nodes[1], "in sync")


@pytest.mark.parametrize("lacking", ["name", "time"])
def test_a_needed_node_joins_but_allows_no_eviction(fluxmq, dns, lacking):
    with formed(fluxmq, dns) as c:
        move_first_node(c, 1 if lacking == "name" else NEVER_MS)
        assert_stays_out(c, dns)
        if lacking == "time":
            dns.names["inner1.test"] = [NEW_ADDRESS]
        c.stop(3)
        patiently(lambda: sorted(c.partitions(["t"], by=2)["t", 0].isr) == [1, 2], PATIENCE, what="the node joins")
        wait_for_answer(c.nodes[1], "waits until the DNS")
        assert c.stop(1) == 0


def test_a_full_restart_takes_writes_without_the_wait(fluxmq, dns):
    with formed(fluxmq, dns) as c:
        for i in c.nodes:
            c.kill(i)
        c.launch()
        produce(c, "t", [b"after"])


def test_a_lone_node_serves_at_once(fluxmq, dns):
    with formed(fluxmq, dns, 1) as c:
        move_first_node(c, NEVER_MS)
        produce(c, "t", [b"after"])
        dns.names["inner1.test"] = [NEW_ADDRESS]
        wait_for_answer(c.nodes[1], "in sync")


def test_a_name_is_no_address(fluxmq):
    done = subprocess.run([fluxmq, "server", "--override", "advertised.host.addresses=pod.test", "--print-config"],
                          capture_output=True, text=True, check=False)
    assert done.returncode == 2 and "expected IP addresses" in done.stderr
