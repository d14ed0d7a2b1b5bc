"""`fluxmq status` names a node whose disk or connection limit keeps it from serving, until the fault ends."""

import contextlib
import errno
import os
import resource
import shutil
import socket
from pathlib import Path

import pytest

from tests.cluster.faults.disk_test import build_faultio
from tests.cluster.faults.small_disk_test import MIB, volume
from tests.cluster.operations.outage_views_test import ask, run, status_says
from tests.cluster.production.descriptors_test import LIMIT, is_served
from tests.support.harness.broker import Broker, free_ports
from tests.support.harness.cluster import Cluster
from tests.support.harness.wait import eventually
from tests.support.harness.wire import quotas

pytestmark = pytest.mark.light


def problems(node):
    """On a busy machine, any disk may be slow."""
    return [(p["node"], p["kind"]) for p in ask(node, "status")["node_problems"] if p["kind"] != "slow_disk"]


@pytest.mark.namespaces("mount")
@pytest.mark.parametrize("count", [1, 3])
def test_full_metadata_disk(fluxmq, count):
    with volume("tmpfs") as path, Cluster(count, fluxmq=fluxmq, workers=1) as c:
        node, filler = c.nodes[1], Path(path, "filler")
        c.nodes[count].properties["metadata.log.dir"] = f"{path}/metadata"
        c.start()
        status_says(node, 0, "all is well")
        with filler.open("wb") as f:
            os.posix_fallocate(f.fileno(), 0, shutil.disk_usage(path).free - MIB)
        status_says(node, 1, f"node {count} has a full disk under metadata.log.dir")
        assert problems(node) == [(count, "full_metadata_disk")]
        filler.unlink()
        status_says(node, 0, "all is well")


@pytest.mark.parametrize("limits", [{}, {"max.connections": 20}], ids=["descriptors", "max_connections"])
def test_refuses_connections(fluxmq, limits):
    """At the descriptor limit, the command itself still gets one of the places that are reserved for nodes."""
    with Cluster(2, limits, fluxmq=fluxmq, workers=1) as c:
        node, victim = c.nodes[1], c.nodes[2]
        victim.wrapper = ["prlimit", f"--nofile={LIMIT}"]
        c.start()
        with contextlib.ExitStack() as held:
            assert 0 < sum(is_served(victim, held, "client") for _ in range(LIMIT)) < LIMIT
            status_says(node, 1, "node 2 closes new connections")
            assert problems(node) == [(2, "refuses_connections")]
        status_says(node, 0, "all is well")
        assert eventually(lambda: "node 2 closed new" in run(node, "events --kind connections_refused").stdout, 40, 0.2)


def test_out_of_descriptors(fluxmq):
    """A low limit stands in for logs that have taken the connections' descriptors."""
    with Broker(fluxmq=fluxmq) as node:
        status_says(node.start(), 0, "all is well")
        soft, hard = resource.prlimit(node.pid, resource.RLIMIT_NOFILE)

        def is_reported():
            used = {int(name) for name in os.listdir(f"/proc/{node.pid}/fd")}
            resource.prlimit(node.pid, resource.RLIMIT_NOFILE, (min(set(range(len(used) + 1)) - used) + 2, hard))
            with contextlib.ExitStack() as held:
                is_refused = not is_served(node, held, "client")
            resource.prlimit(node.pid, resource.RLIMIT_NOFILE, (soft, hard))
            return is_refused and problems(node) == [(1, "out_of_descriptors")]

        assert eventually(is_reported, 40, 0.2)
        assert node.metric("fluxmq_connections_rejected_total") > 0
        status_says(node, 0, "all is well")


def test_a_refusal_by_rate_is_an_event(fluxmq):
    with Cluster(1, fluxmq=fluxmq, workers=1) as c:
        c.start()
        node = c.nodes[1]
        with node.connect() as conn:
            assert quotas.alter(conn, [({"ip": "127.0.0.9"}, {"connection_creation_rate": 1})])[0][0] == 0

        def is_reported():
            for _ in range(20):
                socket.create_connection(("127.0.0.1", node.port), source_address=("127.0.0.9", 0)).close()
            return "node 1 closed new" in run(node, "events --kind connections_refused").stdout

        assert eventually(is_reported, 40, 0.2)


@pytest.mark.parametrize("key", ["max.connections", "listener.name.outside.max.connections"])
def test_another_listener_refuses_connections(fluxmq, key):
    with Broker(fluxmq=fluxmq) as node:
        (port,) = free_ports(1)
        both = f"PLAINTEXT://{node.bootstrap},OUTSIDE://{node.host}:{port}"
        node.properties = {
            key: 5, "advertised.listeners": both,
            "listeners": f"{both},CONTROLLER://{node.host}:{node.controller_port}",
            "listener.security.protocol.map": "CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT,OUTSIDE:PLAINTEXT"}
        status_says(node.start(), 0, "all is well")
        with contextlib.ExitStack() as held:
            def fill():
                """The last command's connections may still count, and leave room when the node closes them."""
                for _ in range(10):
                    held.enter_context(socket.create_connection((node.host, port)))
                return run(node, "status").returncode == 1

            assert eventually(fill, 40, 1)
            status_says(node, 1, "node 1 closes new connections of clients on listener OUTSIDE")
        status_says(node, 0, "all is well")


def test_failed_log_directory(fluxmq, tmp_path):
    """If a checkpoint cannot be synced, the whole directory fails, with the partitions that nothing writes to."""
    rule, failing = tmp_path / "rule", str(tmp_path / "failing")
    environment = {"FAULTIO": str(rule), "LD_PRELOAD": build_faultio(tmp_path)}
    with Cluster(1, {"log.flush.offset.checkpoint.interval.ms": 200}, fluxmq=fluxmq, workers=1, environment=environment,
                 place=lambda _: {"log_dirs": [str(tmp_path / "good"), failing]}) as c:
        node = c.nodes[1]
        c.start()
        c.create("t", replicas=[[1]] * 4, configs={"flush.messages": "1"})
        for partition in range(4):
            assert run(node, f"produce t --partition {partition}", "x\n").returncode == 0
        written, idle = (path.name for path in Path(failing).glob("t-*"))
        rule.write_text(f"sync {errno.EIO} {failing}/recovery-point\n")
        run(node, f"produce t --partition {written[2:]} --timeout 1s", "x\n")
        status_says(node, 1, "2 offline", f"{idle}.*{failing}", f"disks:\n  node 1, {failing}: .*Input/output error")
        assert [(d["node"], d["directory"]) for d in ask(node, "status")["disks"] if "topic" not in d] == [(1, failing)]

        assert run(node, "topic delete t --yes").returncode == 0
        status_says(node, 1, " 0 offline", f"node 1, {failing}: ")
        rule.unlink()
        c.kill(1)
        c.start()
        status_says(node, 0, "all is well")
