"""`cluster.healing` on real nodes: a new broker gets its share, `off` stops moves, and failed brokers are replaced."""

import json
import time

import pytest

from tests.cluster.operations.racks import BROKER_TYPE, SLOW, TOPIC, Site
from tests.support.harness.cluster import Cluster
from tests.support.harness.wait import patiently
from tests.support.harness.wire import kafka as wire

PARTITIONS, BATCHES = 8, 3
RATE = "follower.replication.throttled.rate"
TIMEOUT = "cluster.healing.broker.timeout.ms"


def configure(s, key, value):
    s.set_config(BROKER_TYPE, "", key, str(value))


def await_report(s, what, holds):
    def report():
        found = json.loads(s.run("status", "--json").stdout or "{}").get("healing")
        return found if found and holds(found) else None
    return patiently(report, s.c.patience, pause=0.1, what=what)


def replicas(s, topic=TOPIC):
    return [sorted(p.replicas) for p in s.c.partitions([topic], by=s.node).values()]


def gauges(s, name):
    return sorted(s.c.nodes[i].metric(f"fluxmq_healing_{name}") for i in s.c.running())


def fill(s):
    s.c.create(TOPIC, replicas=[[1 + (p + k) % 3 for k in range(3)] for p in range(PARTITIONS)])
    s.c.create("pinned", replicas=[[1, 2, 3]], configs={"healing.pinned": "true"})
    records = wire.encode_batch([(None, b"." * 5000, ())])
    for p in [*range(PARTITIONS)] * BATCHES:
        s.c.ask(lambda conn, p=p: wire.produce(conn, TOPIC, p, records))


def report_only(s):
    s.c.add(4)
    s.c.start([4])
    report = await_report(s, "a plan for the new broker", lambda r: any(4 in m["to"] for m in r["moves"]))
    assert report["mode"] == "report"
    patiently(lambda: "healing: with cluster.healing=on, it would move" in s.run("status").stdout, what="the note")
    assert replicas(s) == [[1, 2, 3]] * PARTITIONS
    s.refuses(1, "off, report, on", "config", "set", "--cluster", "cluster.healing=true")


def off_stops_the_moves(s):
    configure(s, RATE, 1)
    configure(s, "cluster.healing", "on")
    report = await_report(s, "some progress", lambda r: any(0 < m["copied_bytes"] < m["bytes"] for m in r["moves"]))
    assert [t["node"] for t in report["throttles"]] == [4]
    assert s.moving()
    assert s.succeeds("a drain only turns the moves back", "node", "drain", 4, "--dry-run")["copy_bytes"] == 0
    assert "Healing is on" in s.run("partition", "cancel", TOPIC, "--yes").stdout
    patiently(s.moving, s.c.patience, what="the same moves again")
    configure(s, "cluster.healing", "off")
    assert replicas(s) == [[1, 2, 3]] * PARTITIONS
    patiently(lambda: TOPIC in s.run("events", "--kind", "move_cancelled").stdout, what="the event")


def a_new_broker_gets_its_share(s):
    configure(s, RATE, 2**63 - 1)
    configure(s, "cluster.healing", "on")
    patiently(lambda: sum(4 in r for r in replicas(s)) >= 5 and not s.moving(), s.c.patience, what="its share")
    await_report(s, "the end of the moves", lambda r: r["mode"] == "on" and not r["moves"])


def a_drained_broker_stays_empty(s):
    s.succeeds("node 4 is drained", "node", "drain", 4, "--yes", "--throttle", 0)
    for mode in ("report", "on"):
        configure(s, "cluster.healing", mode)
        report = await_report(s, "a new round", lambda r, mode=mode: r["mode"] == mode)
        assert not any(4 in m["to"] for m in report["moves"])
    assert replicas(s) == [[1, 2, 3]] * PARTITIONS
    s.succeeds("its cordon is lifted", "config", "delete", "--broker", 4, "cordoned.log.dirs")


def a_dead_broker_is_replaced(s):
    dead = 2 if s.c.raft_leader() == 2 else 1
    s.c.kill(dead)
    await_report(s, "the wait for the timeout", lambda r: f"node {dead} keeps its replicas" in str(r["notes"]))
    configure(s, TIMEOUT, 1000)
    patiently(lambda: replicas(s) == [s.c.running()] * PARTITIONS, s.c.patience, what="new replicas")
    await_report(s, "a note on the pinned topic", lambda r: "the topic is pinned" in str(r["notes"]))
    assert replicas(s, "pinned") == [[1, 2, 3]]
    await_report(s, "the pinned replica as unrepaired", lambda r: r["unrepaired_replicas"] == 1)
    assert "it cannot replace 1 replica" in s.run("status").stdout
    patiently(lambda: gauges(s, "unrepaired_replicas") == [0, 0, 1], what="the controller's metric")
    assert "by healing, to replace a broker that is gone" in s.run("events", "--kind", "move_started").stdout


def test_healing(fluxmq):
    with Cluster(fluxmq=fluxmq, properties={**SLOW, "cluster.healing.interval.ms": 200}) as cluster:
        cluster.start()
        site = Site(fluxmq, cluster)
        for step in (fill, report_only, off_stops_the_moves, a_new_broker_gets_its_share,
                     a_drained_broker_stays_empty, a_dead_broker_is_replaced):
            step(site)


def test_a_crash_loop_is_replaced(fluxmq):
    """Node 4 is in sync after each start, and the test ends each of its stops at half a timeout."""
    timeout_s = 4
    properties = {"cluster.healing": "on", "cluster.healing.interval.ms": 100, TIMEOUT: timeout_s * 1000}
    with Cluster(fluxmq=fluxmq, properties=properties) as c:
        c.add(4)
        c.start()
        site = Site(fluxmq, c)
        c.create(TOPIC, replicas=[[1, 2, 4]])

        def crash():
            c.kill(4)
            time.sleep(timeout_s / 2)
            if replicas(site) == [[1, 2, 3]]:
                return True
            c.start([4])
            c.wait_in_sync([TOPIC])
            return False
        patiently(crash, c.patience, what="a new replica")


@pytest.mark.slow
def test_a_target_that_copies_nothing_is_given_up(fluxmq):
    """Node 4 asks for a batch, and its throttle then stops it for longer than the controller expects."""
    properties = {"cluster.healing.interval.ms": 100, TIMEOUT: 2000, "replication.quota.window.num": 1}
    with Cluster(fluxmq=fluxmq, properties=properties) as c:
        c.add(4).properties.update(SLOW)
        c.add(5)
        c.start()
        site = Site(fluxmq, c)
        c.create(TOPIC, replicas=[[1, 2, 3, 5]])
        for _ in range(20):
            c.ask(lambda conn: wire.produce(conn, TOPIC, 0, wire.encode_batch([(None, b"." * 5000, ())])))
        configure(site, RATE, 1)
        c.kill(5)
        configure(site, "cluster.healing", "on")
        await_report(site, "the failed target", lambda r: "node 4 gets no replicas for now" in str(r["notes"]))
        c.add(6)
        c.start([6])
        patiently(lambda: replicas(site) == [[1, 2, 3, 6]], c.patience, what="a replica on the new broker")


def test_a_restored_topic_that_waits_for_a_broker_does_not_stop_healing(fluxmq):
    with Cluster(fluxmq=fluxmq, properties={"cluster.healing.interval.ms": 200}) as c:
        c.start()
        s = Site(fluxmq, c)
        c.create("old", replicas=[[2, 3]], configs={"min.insync.replicas": "1"})
        c.kill(3)
        c.ask(lambda conn: wire.produce(conn, "old", 0, wire.encode_batch([(None, b"x", ())])), [2])
        c.ask(lambda conn: wire.delete_topics(conn, ["old"]))
        c.start([3])
        c.stop(2)
        patiently(lambda: s.run("topic", "restore", "old", "--yes", "--timeout", "3s") and c.partitions(["old"]),
                  c.patience, what="the restored topic")
        configure(s, "cluster.healing", "on")
        assert await_report(s, "a round", lambda r: r["mode"] == "on")["waits"] is None
        assert c.leader("old") == -1
