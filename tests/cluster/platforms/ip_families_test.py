"""A port without a host takes both IP families, or IPv4 alone if the kernel has no IPv6."""

import contextlib
import functools
import socket
from pathlib import Path

import pytest

from tests.cluster.platforms.preloaded import Preloaded
from tests.support.harness.broker import Broker
from tests.support.harness.wait import patiently

pytestmark = [pytest.mark.namespaces("net"), pytest.mark.light]

ONLY_IPV6 = Path("/proc/sys/net/ipv6/bindv6only")  # Each network namespace has its own.


def accepts(host, port):
    with contextlib.suppress(ConnectionRefusedError), socket.create_connection((host, port)):
        return True


def assert_listens(fluxmq, hosts, environment=None):
    with Broker(fluxmq, environment=environment, metrics_host="[]") as node:  # That is the empty host.
        node.properties = {"listeners": f"PLAINTEXT://:{node.port},CONTROLLER://{node.host}:{node.controller_port}",
                           "inter.broker.reserved.port": 9091,
                           "schema.registry.listener": ":8081", "schema.registry.security.protocol": "PLAINTEXT"}
        node.start()
        for host in hosts:
            for port in (node.port, 9091, node.metrics_port, 8081):
                patiently(functools.partial(accepts, host, port), what=f"{host} has the port {port}")


@pytest.mark.skipif(not ONLY_IPV6.exists(), reason="it needs IPv6")
def test_both_families(fluxmq):
    ONLY_IPV6.write_text("1")
    assert_listens(fluxmq, ["127.0.0.1", "::1"])


def test_a_kernel_without_ipv6(fluxmq, tmp_path):
    kernel = Preloaded("no_ipv6", tmp_path)
    assert_listens(fluxmq, ["127.0.0.1"], kernel.environment)
    assert "IPv6 refused" in kernel.notes()
