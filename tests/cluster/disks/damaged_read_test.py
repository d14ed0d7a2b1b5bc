"""No reader gets bytes that have changed on the disk of a running node (S12).

The damage is written through the page cache, so the node never sees a cold page. The scrubber is off.
"""

import time

import pytest

from tests.cluster.disks.repair_test import PATCHES, damage
from tests.cluster.operations.tool import Tool
from tests.support.harness.broker import Broker
from tests.support.harness.certificates import Authority
from tests.support.harness.cluster import Cluster
from tests.support.harness.wait import patiently
from tests.support.harness.wire import kafka as wire
from tests.support.harness.wire import share

SETTINGS = {"replica.scrub.bytes.per.second": 0}
VALUE = b"x" * 200_000
BATCH = wire.encode_batch([(None, VALUE, ())])
NOT_LEADER_OR_FOLLOWER, KAFKA_STORAGE_ERROR = 6, 56


def outlast_trust():
    """A node trusts bytes for up to ten of its ticks. A reader that asked earlier would renew that."""
    time.sleep(15)


def write(conn, topic, count):
    for _ in range(count):
        wire.produce(conn, topic, 0, BATCH)


def test_every_reader_gets_the_bytes_of_another_replica(fluxmq):
    with Cluster(3, SETTINGS | share.ONE_NODE, fluxmq=fluxmq) as c:
        c.start()
        t = Tool(fluxmq, c.bootstrap)
        topics = {"consumed": 5000, "shared": 5000, "offset": 7}
        for topic in topics:
            c.create(topic, replicas=[[1, 2, 3]], configs={"min.insync.replicas": "1"})
            c.ask(lambda conn, topic=topic: write(conn, topic, 5), [1])
        t.out("config", "set", "--group", "g", "share.auto.offset.reset=earliest")
        for topic, at in topics.items():
            damage(c.nodes[1], 0, 2, at, partition=f"{topic}-0")
        outlast_trust()
        for topic in ("consumed", "offset"):
            assert [(r["offset"], len(r["value"])) for r in t.records(topic)] == [(n, len(VALUE)) for n in range(5)]
        assert t.out("consume", "shared", "--share-group", "g", "-n", "5") == (VALUE + b"\n") * 5
        patiently(lambda: c.nodes[1].metric(PATCHES) == len(topics), pause=0.2, what="the repairs")


def test_a_sole_replica_refuses_the_reader_and_names_the_damage(fluxmq):
    with Cluster(1, SETTINGS, fluxmq=fluxmq) as c:
        c.start()
        c.create("t", replicas=[[1]])
        with c.nodes[1].connect() as conn:
            write(conn, "t", 5)
            damage(c.nodes[1], 0, 2, 5000)
            outlast_trust()
            (found,) = wire.fetch(conn, [("t", [(0, 0)])])
        assert found.error in (KAFKA_STORAGE_ERROR, NOT_LEADER_OR_FOLLOWER)
        assert not found.records
        t = Tool(fluxmq, c.bootstrap)
        patiently(lambda: b"CRC mismatch" in t.run("status").stdout, pause=0.2, what="the report")


@pytest.mark.parametrize("is_secured", [False, True], ids=["plaintext", "tls"])
def test_a_response_that_has_waited_is_checked_again(fluxmq, tmp_path, is_secured):
    """Each response is larger than the socket's buffers."""
    with Broker(fluxmq=fluxmq, properties=SETTINGS) as node:
        if is_secured:
            authority = Authority(tmp_path)
            node.properties |= authority.issue("/CN=node", [node.host]).properties() | {
                "listener.security.protocol.map": "PLAINTEXT:SSL,CONTROLLER:PLAINTEXT"} | authority.properties()
            node.tls = authority.client()
        node.start()
        with node.connect() as intact, node.connect() as damaged:
            for conn, topic in ((intact, "intact"), (damaged, "t")):
                wire.create_topics(conn, [wire.Topic(topic)])
                patiently(lambda conn=conn, topic=topic: not wire.produce(conn, topic, 0, BATCH, check=False).error)
                write(conn, topic, 119)
                conn.send(wire.FETCH, 12, wire.fetch_body([(topic, [(0, 0)])], partition_bytes=32 << 20))
                conn.buffer += conn.sock.recv(1)
            damage(node, 0, 118, 5000)
            outlast_trust()
            _, _, (found,) = wire.read_fetch(intact.receive()[3], 12)
            assert len(found.records) == 120 * len(BATCH)
            with pytest.raises((wire.WireError, OSError)):
                damaged.receive()
