"""Rolling restarts change cluster.secret under load (docs/security/README.md)."""

import os
import socket
from contextlib import contextmanager

import pytest

from tests.support.harness.cluster import SECRET as OLD
from tests.support.harness.cluster import Cluster
from tests.support.harness.load.noted import NotedLoad, Tools, check_logs
from tests.support.harness.wait import patiently
from tests.support.harness.wire import peer

NEW, NEWER = "the-second-long-secret", "the-third-long-secret"
IN_USE = "fluxmq_peer_previous_secret_connections"
REFUSAL = "has another cluster.secret"


@contextmanager
def loaded_cluster(binary, folder):
    """Three voters and an observer. No write may fail or be lost."""
    with Cluster(fluxmq=binary, workers=1) as c:
        c.add(4)
        c.start()
        c.create("t", partitions=4, configs={"min.insync.replicas": "2"})
        load = NotedLoad(Tools(str(folder), None, clients=["librdkafka"]), "librdkafka", c, "t", 4, interval_ms=20)
        try:
            load.wait_ready()
            yield c
            load.end()
        finally:
            load.kill()
        c.wait_in_sync()
        assert not load.errors
        assert not check_logs(c, load)


def stop_and_set(c, node, secret, previous):
    assert c.stop(node) == 0
    c.nodes[node].properties.update({"cluster.secret": secret, "cluster.previous.secret": previous})


def roll(c, nodes, secret, previous=""):
    for node in nodes:
        stop_and_set(c, node, secret, previous)
        c.start([node])
        c.wait_in_sync()


def accepts(node, secret):
    """Whether one of two calls gets in."""
    replies = []
    for _ in range(2):
        dialer = peer.Dialer(secret, "", 99, b"d" * 16)
        with socket.create_connection((node.host, node.controller_port), timeout=30) as s:
            s.sendall(peer.frame(peer.HELLO, dialer.hello))
            s.sendall(peer.frame(peer.PROOF, dialer.proof(peer.read_frame(s)[1])))
            replies.append(peer.read_frame(s)[0])
    return peer.PROOF in replies


def await_use(c, expected):
    patiently(lambda: {n: c.nodes[n].metric(IN_USE) for n in expected} == expected, what=f"{IN_USE}: {expected}")


def change(c):
    roll(c, [1], NEW, OLD)
    await_use(c, {1: 5})  # two with each voter, and one with the observer
    assert "node 4 still uses cluster.previous.secret" in c.nodes[1].log_since_start()
    roll(c, [4, 2], NEW, OLD)
    await_use(c, {1: 2, 2: 2, 4: 1})
    roll(c, [3], NEW, OLD)
    await_use(c, dict.fromkeys(c.nodes, 0))
    for node in c.nodes.values():
        assert not [text for text in (OLD, NEW, REFUSAL) if text in node.log_since_start()]
    assert accepts(c.nodes[1], OLD) and not accepts(c.nodes[1], os.urandom(8).hex())
    roll(c, c.nodes, NEW)
    for node in (1, 2, 3):
        assert accepts(c.nodes[node], NEW) and not accepts(c.nodes[node], OLD)


def test_two_rolling_restarts(fluxmq, tmp_path):
    with loaded_cluster(fluxmq, tmp_path) as c:
        change(c)


@pytest.mark.slow
@pytest.mark.old_release(19)
def test_the_first_restart_is_also_an_upgrade(fluxmq, old_fluxmq, tmp_path):
    with loaded_cluster(old_fluxmq, tmp_path) as c:
        for node in c.nodes.values():
            node.binary = fluxmq
        change(c)


def test_mistakes(fluxmq, tmp_path):
    with loaded_cluster(fluxmq, tmp_path) as c:
        for previous in ("", "a-mistyped-old-secret"):
            stop_and_set(c, 1, NEW, previous)
            c.launch([1])
            patiently(lambda: f"refuses this node: it {REFUSAL}" in c.nodes[1].log_since_start(), what="the refusal")
        roll(c, [1], NEW, OLD)
        # Nodes connect if they share any secret, whichever key has it.
        roll(c, [2], OLD, NEWER)
        roll(c, [3], NEWER, OLD)
        await_use(c, {1: 5})
        roll(c, [4], OLD, OLD)
        await_use(c, {1: 5, 4: 0})
