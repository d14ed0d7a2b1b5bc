"""A burst of consumers connects and reads a backlog, while a producer writes with acks=all.

The check compares processor times of the leader, so it does not depend on the machine's speed: no write may wait
while the leader does more than a small part of the work for the burst.
"""

import contextlib
import multiprocessing
import os
import resource
import selectors
import socket
import ssl
import tempfile
import time
from pathlib import Path

import pytest

from tests.runner.options import Option
from tests.support.harness import checks
from tests.support.harness.wire import kafka as wire
from tests.support.harness.certificates import Authority
from tests.support.harness.checks import check
from tests.support.harness.cluster import Cluster

OPTIONS = {"plaintext": Option(False, "without TLS; the bound is then only a few ticks of the CPU clock")}
BATCH = wire.encode_batch([(None, os.urandom(100000), ())])
SMALL_BATCH = wire.encode_batch([(None, b"x" * 1000, ())])
CONSUMERS = 1500
BACKLOG_BATCHES = 20
FETCH = wire.encode_request(wire.FETCH, 12, 1, wire.fetch_body([("old", [(0, 0)])]))
BURST_TIMEOUT_S = 100
WAVE = 100  # One process is too slow to finish more handshakes at once within the node's time limits.
SHARE_MAX = 0.05


def drive(sockets, step):
    """Calls step(socket) whenever the socket is readable, until it has returned True for each."""
    with selectors.DefaultSelector() as selector:
        ready = list(sockets)
        for s in sockets:
            selector.register(s, selectors.EVENT_READ)
        while selector.get_map():
            for s in ready:
                with contextlib.suppress(ssl.SSLWantReadError, BlockingIOError):
                    while not step(s):
                        pass
                    selector.unregister(s)
            ready = [key.fileobj for key, _ in selector.select(0.1)]


def connect(node, count):
    sockets = [socket.create_connection((node.host, node.port)) for _ in range(count)]
    for s in sockets:
        s.setblocking(False)
    if node.tls:
        sockets = [node.tls.wrap_socket(s, server_hostname=node.host, do_handshake_on_connect=False) for s in sockets]
        drive(sockets, lambda s: s.do_handshake() is None)
    return sockets


def burst(node, count):
    """All consumers connect, then all fetch the backlog at once."""
    sockets = [s for first in range(0, count, WAVE) for s in connect(node, min(WAVE, count - first))]
    left, buffer = dict.fromkeys(sockets, BACKLOG_BATCHES * len(BATCH)), bytearray(1 << 18)

    def read(s):
        size = s.recv_into(buffer)
        if size == 0:
            raise ConnectionError("the node closed a consumer's connection")
        left[s] -= size
        return left[s] <= 0

    for s in sockets:
        s.sendall(FETCH)
    drive(sockets, read)


def processor_s(node):
    fields = Path(f"/proc/{node.pid}/stat").read_text().rpartition(")")[2].split()
    return (int(fields[11]) + int(fields[12])) / os.sysconf("SC_CLK_TCK")


def write_beside_burst(leader, count):
    consumers = multiprocessing.get_context("fork").Process(target=burst, args=(leader, count), daemon=True)
    waits, work = [], []
    with leader.connect(timeout=BURST_TIMEOUT_S) as conn:
        for _ in range(BACKLOG_BATCHES):
            wire.produce(conn, "old", 0, BATCH)
        began_s, deadline = processor_s(leader), time.monotonic() + BURST_TIMEOUT_S
        consumers.start()
        while consumers.is_alive() and time.monotonic() < deadline:
            sent, before_s = time.monotonic(), processor_s(leader)
            wire.produce(conn, "new", 0, SMALL_BATCH)
            waits.append(time.monotonic() - sent)
            work.append(processor_s(leader) - before_s)
            time.sleep(0.01)
    total_s = processor_s(leader) - began_s
    consumers.kill()
    consumers.join()
    checks.say(f"{len(waits)} writes; the longest waited {max(waits):.2f} s")
    check(consumers.exitcode == 0, f"all {count} consumers get the backlog")
    check(max(work) <= SHARE_MAX * total_s,
          f"a write waited for at most {max(work):.2f} s of the leader's {total_s:.2f} s of processor time",
          leader.log_tail())


@pytest.mark.slow
def test_writes_go_on(options):
    _, descriptors = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (descriptors, descriptors))
    with tempfile.TemporaryDirectory() as directory:
        ca = Authority(directory)
        properties = {} if options.plaintext else {
            **ca.issue("/CN=node", ["127.0.0.1"]).properties(),
            "listener.security.protocol.map": "CONTROLLER:PLAINTEXT,PLAINTEXT:SSL",
        }
        with Cluster(3, properties, fluxmq=options.fluxmq, workers=2) as cluster:
            for node in cluster.nodes.values():
                node.tls = None if options.plaintext else ca.client()
            cluster.start()
            cluster.create("old", replicas=[[1]])
            cluster.create("new", replicas=[[1, 2, 3]], configs={"min.insync.replicas": "3"})
            write_beside_burst(cluster.nodes[1], CONSUMERS)
