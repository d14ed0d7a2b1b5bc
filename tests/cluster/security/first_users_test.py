"""`fluxmq format` takes a first user's password from a file, so that no process list shows it."""

import subprocess

import pytest

from tests.support.harness.broker import CLUSTER_ID, Broker, free_ports
from tests.support.harness.wire import kafka as wire
from tests.support.harness.wire import sasl

pytestmark = pytest.mark.light

MECHANISM, PASSWORD = "SCRAM-SHA-512", "semi;colon,${x}]"


def test_a_password_in_a_file(fluxmq, tmp_path):
    (port,), file = free_ports(1), tmp_path / "password"
    with Broker(fluxmq) as node:
        listeners = f"PLAINTEXT://{node.bootstrap},SECURE://{node.host}:{port}"
        node.properties = {
            "listeners": f"{listeners},CONTROLLER://{node.host}:{node.controller_port}",
            "advertised.listeners": listeners,
            "listener.security.protocol.map": "CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT,SECURE:SASL_PLAINTEXT",
            "sasl.enabled.mechanisms": MECHANISM}
        node.write_config()
        for argument, content, refusal in [("admin", "", "NAME=FILE"), (f"admin={file}s", "", "No such file"),
                                           (f"admin={file}", "\n", "1 to 4096"),
                                           (f"admin={file}", "x" * 4097, "1 to 4096"),
                                           (f"admin={file}", PASSWORD + "\n", "")]:
            file.write_text(content)
            done = subprocess.run([fluxmq, "format", "-t", CLUSTER_ID, "-c", node.config, "--add-scram-file", argument],
                                  capture_output=True, text=True, check=False)
            assert done.returncode == (2 if refusal else 0) and refusal in done.stderr
        node.start()
        with wire.Connection(node.host, port) as conn:
            sasl.login(conn, MECHANISM, "admin", PASSWORD)
            assert wire.metadata(conn).brokers
