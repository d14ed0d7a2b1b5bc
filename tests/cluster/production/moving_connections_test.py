"""Connections and fetchers move between workers, and no client notices (CW in broker/network/conn.h).

Each producer always has requests in flight, and each consumer has a long poll. They use two of the leader's four
workers, so they move whether the node packs or spreads its load. Node 1 has no fetcher and node 2 has no client, so
each node's counter shows one kind of move.
"""

import contextlib
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

from tests.cluster.faults import races_test
from tests.cluster.operations.tool import Tool
from tests.cluster.production.locks_test import secure
from tests.cluster.security.sasl_nodes import add_listener
from tests.support.harness.checks import check
from tests.support.harness.cluster import Cluster
from tests.support.harness.wait import patiently
from tests.support.harness.wire import acls, sasl
from tests.support.harness.wire import kafka as wire

WORKERS, PARTITIONS, IN_FLIGHT = 4, 4, 5
ROUNDS_MAX, ROUND_SECONDS = 30, 2
MOVES = "fluxmq_connections_moved_total"
PROPERTIES = {"num.replica.fetchers": 4 * WORKERS}
LOGIN = {"sasl.enabled.mechanisms": "PLAIN",
         "listener.name.secure.plain.sasl.jaas.config": sasl.jaas("PLAIN", user_alice="secret")}
# Every eighth batch is received in several reads, into a buffer of the worker's cache.
BATCHES = [wire.encode_batch([(None, bytes(size), ())]) for size in [100] * 7 + [100000]]


def produce(conn, topic, partition, is_over):
    """The connection checks the order of the responses, and the offsets show that of the appends."""
    sent = acknowledged = 0
    while not is_over.is_set() or acknowledged < sent:
        while not is_over.is_set() and sent - acknowledged < IN_FLIGHT:
            conn.send(wire.PRODUCE, 9, wire.produce_body([(topic, [(partition, BATCHES[sent % len(BATCHES)])])]))
            sent += 1
        if acknowledged < sent:
            (answer,) = wire.read_produce(conn.receive()[3], 9)
            assert (answer.error, answer.base_offset) == (0, acknowledged)
            acknowledged += 1
    return sent


def consume(conn, topic, partition, producer):
    offset = 0
    while not producer.done() or offset < producer.result():
        (got,) = wire.fetch(conn, [(topic, [(partition, offset)])], max_wait_ms=200, min_bytes=1)
        assert not got.error
        for batch in wire.split_batches(got.records or b""):
            assert batch.base_offset == offset
            offset += 1


def run_round(connect, topic):
    is_over = threading.Event()
    with contextlib.ExitStack() as stack, ThreadPoolExecutor(2 * PARTITIONS) as pool:
        conns = [stack.enter_context(connect()) for _ in range(WORKERS * PARTITIONS)]
        jobs = [pool.submit(produce, conns[WORKERS * p], topic, p, is_over) for p in range(PARTITIONS)]
        jobs += [pool.submit(consume, conns[WORKERS * p + 1], topic, p, jobs[p]) for p in range(PARTITIONS)]
        time.sleep(ROUND_SECONDS)
        is_over.set()
        for job in jobs:
            job.result()


def prepare(cluster, kind, directory):
    """Starts the cluster, and returns a function that connects to the leader."""
    leader = cluster.nodes[1]
    tls = secure(cluster, directory) if kind == "tls" else None
    if kind == "sasl":
        add_listener(leader, {**LOGIN, "inter.broker.listener.name": "PLAINTEXT"})
    if kind == "io_uring":
        cluster.properties["io.uring.enable"] = "true"
    cluster.start()
    if tls:  # A connection that lost its principal would lose this right.
        cluster.ask(lambda conn: acls.create_acls(conn, [acls.Acl("CN=client", "All", "Topic", "*")]), [1])

    def connect():
        conn = wire.Connection(leader.host, leader.secure_port if kind == "sasl" else leader.port, tls=tls)
        if kind == "sasl":
            sasl.login(conn, "PLAIN", "alice", "secret")
        wire.api_versions(conn)
        return conn
    return connect


def is_listed_as_gone(binary, node):
    """Cluster.create() names no library. It has a row too if it asked for the topic before a node knew it."""
    rows = Tool(binary, node.bootstrap).json("client", "list", "--topic", "t0")["clients"]
    return [row["connections"] for row in rows if row["library"]] == [0]


def move(binary, kind, directory, environment=None):
    with Cluster(2, PROPERTIES, fluxmq=binary, workers=WORKERS, environment=environment) as cluster:
        connect = prepare(cluster, kind, directory)
        leader, follower = cluster.nodes[1], cluster.nodes[2]
        for number in range(ROUNDS_MAX):
            cluster.create(f"t{number}", replicas=[[1, 2]] * PARTITIONS, configs={"min.insync.replicas": "2"})
            run_round(connect, f"t{number}")
            if leader.metric(MOVES) >= 2 * PARTITIONS and follower.metric(MOVES) > 0:
                break
        check(leader.metric(MOVES) >= 2 * PARTITIONS, "the leader's connections have moved", leader.metric(MOVES))
        check(follower.metric(MOVES) > 0, "a fetcher has moved")
        if kind == "plain":
            patiently(lambda: is_listed_as_gone(binary, leader), what="the moved connections have left the list")
        for i in (2, 1):
            code = cluster.stop(i)
            log = Path(cluster.nodes[i].log_path).read_text(errors="replace")
            _, found, report = log.partition("ThreadSanitizer")
            check(code == 0 and not found, f"node {i} stops cleanly and reports no race", f"{code} {report[:5000]}")


@pytest.mark.parametrize("kind", ["plain", "io_uring", "tls", "sasl"])
def test_connections_move(fluxmq, tmp_path, kind):
    move(fluxmq, kind, tmp_path)


@pytest.mark.build("tsan", "fluxmq")
@pytest.mark.heavy
@pytest.mark.parametrize("kind", ["plain", "tls"])
def test_no_data_race(tmp_path, kind):
    check(b"__tsan_init" in races_test.BINARY.read_bytes(), "the binary is built with ThreadSanitizer")
    move(races_test.BINARY, kind, tmp_path,
         {"TSAN_OPTIONS": f"suppressions={races_test.SUPPRESSIONS} atexit_sleep_ms=0"})
