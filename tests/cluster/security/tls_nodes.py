"""Starts a node that uses TLS, and observes whom it serves and what it logs."""

from tests.support.harness.cluster import PATIENCE
from tests.support.harness.wait import patiently
from tests.support.harness.wire import kafka as wire

HOSTS = ["127.0.0.1"]
INVALID_REQUEST, CLUSTER_AUTHORIZATION_FAILED = 42, 31
BROKER_RESOURCE = 4
CLIENT_TLS = {"listener.security.protocol.map": "CONTROLLER:PLAINTEXT,PLAINTEXT:SSL"}


def logged(node, text):
    """Waits for the text, and returns the log lines that have it. Audit lines are not among them."""
    def lines():
        return [line for line in node.log_since_start().splitlines() if text in line and not line.startswith("{")]
    lines.__doc__ = f"a log line with: {text}"
    return patiently(lines, PATIENCE)


def is_served(node, tls):
    try:
        with wire.Connection(node.host, node.port, tls=tls) as conn:
            return bool(wire.api_versions(conn))
    except (OSError, wire.WireError):
        return False


def served_serial(node):
    with node.connect() as conn:
        return int(conn.sock.getpeercert()["serialNumber"], 16)


def start_with(node, tls):
    node.tls = tls
    return node.start()
