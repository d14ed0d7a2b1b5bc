"""Stock clients of Confluent's schema registry work unchanged, over HTTP and over HTTPS with a password.

Their programs are in clients/. The tests are marked as slow, because installing the clients takes a minute.
"""

import json
import os
import shutil
import subprocess
import sys
from contextlib import contextmanager
from pathlib import Path

import pytest

from tests.cluster.schemas.security_test import Node
from tests.support.harness import toolchains
from tests.support.harness.broker import Broker
from tests.support.harness.registry import Registry
from tests.support.harness.wire import kafka as wire

CLIENTS = Path(__file__).parent / "clients"
pytestmark = [pytest.mark.slow, pytest.mark.light,
              pytest.mark.parametrize("is_secured", [False, True], ids=["http", "https"])]


def python():
    pins = CLIENTS / "python/requirements.txt"

    def build(directory):
        toolchains.run([sys.executable, "-m", "venv", directory])
        toolchains.run([f"{directory}/bin/pip", "install", "--no-input", "--quiet", "--no-compile", "-r", str(pins)])
    return toolchains.Cache().directory("schemas-python", [pins], build, sys.version) + "/bin/python"


def go():
    def build(directory):
        toolchains.run(["go", "build", "-o", f"{directory}/client", "."], cwd=CLIENTS / "go",
                       env={**os.environ, "GOFLAGS": "-mod=readonly -buildvcs=false"})
    return [toolchains.Cache().directory("schemas-go", sorted(CLIENTS.glob("go/*")), build) + "/client"]


def node_js():
    pins = sorted(CLIENTS.glob("node/package*.json"))

    def build(directory):
        for path in pins:
            shutil.copy(path, directory)
        toolchains.run(["npm", "ci", "--prefer-offline", "--ignore-scripts", "--no-audit", "--no-fund"], cwd=directory)
    modules = toolchains.Cache().directory("schemas-node", pins, build) + "/node_modules"
    return ["env", f"NODE_PATH={modules}", "node", CLIENTS / "node/client.js"]


@contextmanager
def serving(fluxmq, directory, is_secured):
    """Starts a node, and yields the settings of the programs."""
    with (Node(fluxmq, directory, ["unused"]) if is_secured else Broker(fluxmq=fluxmq, registry=True)).start() as node:
        settings = {"url": node.registry_url, "bootstrap": node.bootstrap}
        with node.connect() as conn:
            wire.create_topics(conn, [wire.Topic(name, 1, None, 1, ()) for name in ("avro", "json", "protobuf")])
        if is_secured:
            node.set_password("admin", "scram-password")
            settings |= {"ca": str(node.ca.certificate), "user": "admin", "password": "scram-password"}
        (node.client("admin") if is_secured else Registry(node)).wait_ready().close()
        yield settings
        assert node.stop() == 0, node.log_tail()


def run(command, settings):
    return subprocess.run([*command, json.dumps(settings)], stdout=subprocess.PIPE, check=True, timeout=300).stdout


def run_python(settings):
    """Returns one record of each format, in hexadecimal."""
    return json.loads(run([python(), CLIENTS / "python/client.py"], settings))


def test_python(fluxmq, tmp_path, is_secured):
    with serving(fluxmq, tmp_path, is_secured) as settings:
        assert set(run_python(settings)) == {"avro", "json", "protobuf"}


def test_go(fluxmq, tmp_path, is_secured):
    with serving(fluxmq, tmp_path, is_secured) as settings:
        run(go(), settings)


def test_node_js(fluxmq, tmp_path, is_secured):
    with serving(fluxmq, tmp_path, is_secured) as settings:
        run(node_js(), settings | {"records": run_python(settings)})
