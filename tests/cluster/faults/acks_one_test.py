"""Records that were acknowledged with acks=1 survive one failure, and every planned handover (R29, R30)."""

import re
import threading
import time
from contextlib import ExitStack, contextmanager

import pytest

from tests.cluster.operations.outage_views_test import ask
from tests.support.harness.cluster import LEADER_ACKS, UNSYNCED, Cluster
from tests.support.harness.relay import Relay
from tests.support.harness.wait import patiently
from tests.support.harness.wire import kafka as wire

BATCH = wire.encode_batch([(None, b"x", ())])


@contextmanager
def distant_cluster(fluxmq):
    """The replicas are 30 ms apart, so a follower always lacks some of the leader's records."""
    with Cluster(3, {"auto.leader.rebalance.enable": "false"}, fluxmq=fluxmq) as c:
        for node in c.nodes.values():
            relay = Relay(node.port)
            relay.round_trip_s = 0.03
            node.properties["advertised.listeners"] = f"PLAINTEXT://127.0.0.1:{relay.port}"
        c.start()
        yield c


class Producer(threading.Thread):
    """Writes numbered records with acks=1, directly to whichever node accepts them."""

    def __init__(self, c):
        super().__init__(daemon=True)
        self.cluster, self.acked, self.sent, self.stopping = c, [], 0, False

    def run(self):
        while not self.stopping:
            for node in self.cluster.nodes.values():
                try:
                    with node.connect() as conn:
                        while not self.stopping:
                            self.sent += 1
                            wire.produce(conn, "t", 0, wire.encode_batch([(None, b"<%d>" % self.sent, ())]), acks=1)
                            self.acked.append(self.sent)
                            time.sleep(0.001)
                except (OSError, wire.WireError, wire.KafkaError):
                    time.sleep(0.005)

    def __enter__(self):
        self.start()
        return self

    def __exit__(self, *_):
        self.stopping = True
        self.join()

    def write_more(self):
        wanted = len(self.acked) + 10
        patiently(lambda: len(self.acked) >= wanted, self.cluster.patience, what="further acknowledged writes")


def stored(c, acked):
    def read():
        """a high watermark after the last acknowledged record"""
        (got,) = c.ask(lambda conn: wire.fetch(conn, [("t", [(0, 0)])]), [c.leader("t")])
        found = {int(n) for n in re.findall(rb"<(\d+)>", bytes(got.records or b""))}
        return found if acked[-1] in found else None
    return patiently(read, c.patience)


def assert_nothing_lost(c, acked):
    assert set(acked) - stored(c, acked) == set()


def reassign(c, replicas):
    c.ask(lambda conn: wire.alter_reassignments(conn, {("t", 0): replicas}))


def restart(c):
    assert c.stop(1) == 0
    c.start([1])


def elect(c):
    restart(c)
    c.wait_in_sync()
    c.ask(wire.elect_preferred_leaders)


def begin_maintenance(c):
    ask(c.nodes[2], "node maintenance 1 --yes")


# Each of them moves the leadership from node 1. After `elect`, it is back there.
HANDOVERS = {
    "stop": restart,
    "election": elect,
    "maintenance": begin_maintenance,
    "reorder": lambda c: (reassign(c, [2, 1]), c.ask(wire.elect_preferred_leaders)),
    "move": lambda c: reassign(c, [3, 2]),
    "shrink": lambda c: reassign(c, [2]),
}


@pytest.mark.parametrize(
    ("event", "configs"),
    [*((name, LEADER_ACKS) for name in HANDOVERS), ("stop", {}), ("kill", {})],
    ids=[*(f"{name}_as_kafka" for name in HANDOVERS), "stop", "kill"],
)
def test_a_change_of_leaders_loses_nothing(fluxmq, event, configs):
    with distant_cluster(fluxmq) as c:
        c.create("t", replicas=[[1, 2]], configs={"min.insync.replicas": "1", **configs})
        c.wait_in_sync()
        with Producer(c) as producer:
            producer.write_more()
            HANDOVERS.get(event, lambda c: c.kill(1))(c)
            patiently(lambda: c.leader("t") > 0 and (c.leader("t") == 1) == (event == "election"), what="a new leader")
            producer.write_more()
        assert_nothing_lost(c, producer.acked)
        assert not any("may not have caught up" in c.nodes[i].log_since_start() for i in c.running())


@pytest.mark.parametrize("event", ["stop", "election", "move"])
def test_a_planned_handover_keeps_no_record_that_it_has_refused(fluxmq, event):
    """The producer would write such a record again."""
    with distant_cluster(fluxmq) as c:
        c.create("t", replicas=[[1, 2, 3]])
        c.wait_in_sync()
        with Producer(c) as producer:
            producer.write_more()
            HANDOVERS[event](c)
            patiently(lambda: c.leader("t") > 0 and (c.leader("t") == 1) == (event == "election"), what="a new leader")
            producer.write_more()
        assert stored(c, producer.acked) == set(producer.acked)


def test_writes_below_the_min_isr_survive_the_next_failure(fluxmq):
    """The follower is in the ISR again only when it has them, although they lie above the high watermark."""
    with distant_cluster(fluxmq) as c:
        c.create("t", replicas=[[1, 2]], configs={"min.insync.replicas": "2"})
        c.wait_in_sync()
        c.stop(2)
        with c.nodes[1].connect() as conn:
            patiently(lambda: wire.produce(conn, "t", 0, BATCH, check=False).error == 19, what="NOT_ENOUGH_REPLICAS")
            for n in range(40):
                wire.produce(conn, "t", 0, wire.encode_batch([(None, b"<%d>" % n + bytes(150_000), ())]), acks=1)
        c.launch([2])
        patiently(lambda: len(c.partitions(["t"], by=1)["t", 0].isr) == 2, pause=0.001, what="the follower's return")
        c.kill(1)
        patiently(lambda: c.leader("t") == 2, what="the follower as the leader")
        c.start([1])
        assert_nothing_lost(c, list(range(40)))


def test_the_key_decides_whether_a_write_waits(fluxmq):
    """Only the leader of a synced topic drops the silent follower by itself (R31)."""
    with Cluster(3, {"broker.session.timeout.ms": 600_000}, fluxmq=fluxmq) as c, ExitStack() as stack:
        c.start()
        leader, follower = [c.raft_leader(), c.raft_leader() % 3 + 1]
        for name, configs in (("waits", UNSYNCED), ("alone", LEADER_ACKS), ("drops", {})):
            c.create(name, replicas=[[leader, follower]], configs={"min.insync.replicas": "2", **configs})
        c.wait_serving()
        conn = stack.enter_context(c.nodes[leader].connect())
        wire.produce(conn, "drops", 0, BATCH)
        c.pause(follower)
        stack.callback(c.resume, follower)
        body = wire.produce_body([("waits", [(0, BATCH)]), ("alone", [(0, BATCH)])], acks=1, timeout_ms=0)
        began = time.monotonic()
        assert [answer.error for answer in wire.read_produce(conn.call(wire.PRODUCE, 9, body), 9)] == [7, 0]
        assert time.monotonic() - began > 2.9, "a client may send any timeout with acks=1"
        patiently(lambda: wire.produce(conn, "drops", 0, BATCH, acks=1), 20, what="a write below the min ISR")


def test_a_successor_that_cannot_catch_up_leads_after_the_bound(fluxmq):
    with Cluster(3, fluxmq=fluxmq) as c:
        relay = Relay(c.nodes[1].port)
        relay.bytes_per_s = 10_000
        c.nodes[1].properties["advertised.listeners"] = f"PLAINTEXT://127.0.0.1:{relay.port}"
        c.start()
        c.create("t", replicas=[[1, 2]], configs={"min.insync.replicas": "1", **LEADER_ACKS})
        c.wait_serving()
        with c.nodes[1].connect() as conn:
            wire.produce(conn, "t", 0, wire.encode_batch([(None, bytes(900_000), ())]), acks=1)
        assert c.stop(1) == 0
        assert "may not have caught up within 2 s" in c.nodes[1].log_since_start()
        c.ask(lambda conn: wire.produce(conn, "t", 0, BATCH), [2])
