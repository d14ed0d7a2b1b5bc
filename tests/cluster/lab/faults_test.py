"""Each fault of the lab has its effect, as a client and the nodes see it."""

import select
import socket
import urllib.request

import pytest

from tests.cluster.lab.by_hand import Lab, batch, state_of
from tests.support.harness.wait import patiently
from tests.support.harness.wire import groups, txn
from tests.support.harness.wire import kafka as wire

A = ("a", 0)
NOT_LEADER, TIMED_OUT, TOO_LARGE, NOT_COORDINATOR = 6, 7, 10, 16
NOT_ENOUGH_REPLICAS, UNKNOWN_MEMBER, FENCED = 19, 25, 90


@pytest.fixture
def lab(fluxmq):
    with Lab(fluxmq) as running:
        yield running


@pytest.fixture
def single(fluxmq):
    with Lab(fluxmq, "--nodes", 1) as running:
        yield running


def produce(conn, topic="a", **options):
    return wire.produce(conn, topic, 0, batch(**options), check=False).error


def send(conn, **options):
    conn.send(wire.PRODUCE, 9, wire.produce_body([("a", [(0, batch())])], **options))


def is_silent(conn):
    return not select.select([conn.sock], [], [], 0.2)[0]


def await_successor(lab, old):
    patiently(lambda: lab.partition(at=old % 3 + 1).leader not in (old, -1), what="another leader")


@pytest.mark.parametrize("name", ["kill", "stop"])
def test_a_node_ends_and_keeps_its_ports(lab, name):
    lab.fault(f"{name}:node=1")
    assert state_of(lab.nodes[1]["pid"]) is None
    assert ("stopping" in lab.log(1)) == (name == "stop")
    with pytest.raises(ConnectionRefusedError):
        lab.connect(1)
    with socket.socket() as other, pytest.raises(OSError, match="in use"):
        other.bind(("127.0.0.1", lab.port(1)))
    await_successor(lab, 1)
    with urllib.request.urlopen(lab.facts["schema_registry_url"] + "/schemas/types") as response:
        assert b"AVRO" in response.read()
    assert lab.ask("fault", "pause:node=1").returncode == 1
    lab.fault("heal")
    assert len(wire.metadata(lab.connect(1)).brokers) == 3
    assert lab.faults() == [name]


def test_pause(single):
    conn = single.connect()
    single.fault("pause")
    patiently(lambda: state_of(single.nodes[1]["pid"]) == "T")
    conn.send(wire.API_VERSIONS, 0, b"")
    assert is_silent(conn)
    single.fault("heal")
    conn.receive()
    single.fault("pause:for=100ms")
    assert wire.api_versions(conn)


@pytest.mark.light
def test_an_isolated_leader_loses_what_only_it_has(lab):
    old = lab.partition().leader
    other = old % 3 + 1
    client, inside = lab.connect(old), lab.past_relay(old)
    lab.fault(f"isolate:node={old}")
    wire.produce(inside, "a", 0, batch(), acks=1, check=False)
    client.send(wire.API_VERSIONS, 0, b"")
    await_successor(lab, old)
    assert is_silent(client)
    wire.create_topics(lab.connect(other), [wire.Topic("later")])
    assert "later" not in [topic.name for topic in wire.metadata(inside).topics]
    lab.fault("heal")
    assert "later" in [topic.name for topic in wire.metadata(inside).topics]
    assert lab.end() == 0


@pytest.mark.light
def test_an_isolated_follower_cannot_fetch(lab):
    leader = lab.partition().leader
    follower = leader % 3 + 1
    lab.fault(f"isolate:node={follower}")
    patiently(lambda: produce(lab.connect(lab.partition(at=leader).leader), value=b"unseen") == 0)
    assert follower not in lab.partition(at=leader).isr
    for node in lab.nodes:
        held = b"".join(log.read_bytes() for log in lab.dir.glob(f"node-{node}/data/a-0/*.log"))
        assert (b"unseen" in held) == (node != follower)


def test_moves_and_a_rolling_restart(lab):
    a, b = lab.partition("a").leader, lab.partition("b").leader
    lab.fault("move-leader:topic=a")
    await_successor(lab, a)
    assert lab.partition("b").leader == b

    assert lab.ask("fault", "move-coordinator").returncode == 1
    old = lab.coordinator("g")
    groups.commit(lab.connect(old), "g", {A: 0})
    lab.fault("move-coordinator:for=1h")
    patiently(lambda: lab.coordinator("g", at=old % 3 + 1) != old)
    lab.fault("heal")

    lab.fault("rolling-restart")
    assert [lab.log(node).count("node_started") for node in lab.nodes] == [2 + (node == old) for node in lab.nodes]
    assert lab.faults() == ["move-leader", "move-coordinator", "rolling-restart"]


def test_a_delayed_request_waits_and_is_dropped_if_its_client_leaves(single):
    patient, hasty = single.connect(), single.connect()
    single.fault("delay:api=Produce:by=1h")
    send(patient)
    send(hasty)
    hasty.sock.shutdown(socket.SHUT_WR)
    assert hasty.sock.recv(1) == b""
    assert is_silent(patient)
    assert single.end() == 0
    single.fault("heal")
    patient.receive()
    single.fault("delay:by=10ms")
    assert produce(patient) == 0
    assert single.end() == 2


def test_a_request_takes_effect_although_its_response_is_lost(single):
    conn = single.connect()
    producer = single.transaction(conn)
    for api, request in [("EndTxn", lambda c: txn.end(c, producer, True)), ("Produce", lambda c: produce(c, "b")),
                         ("OffsetCommit", lambda c: groups.commit(c, "g", {A: 7}))]:
        single.fault(f"lost-response:api={api}")
        with pytest.raises(wire.WireError, match="closed"):
            request(single.connect())
    patiently(lambda: txn.read_committed(conn, A) == ([b"v"], True))
    assert single.end("b") == 1
    assert groups.fetch(conn, "g") == (0, {A: (0, 7)})


def test_the_requests_in_flight_behind_a_lost_response_take_effect_too(single):
    conn = single.connect()
    single.fault("lost-response:api=Produce")
    conn.sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_CORK, 1)
    for _ in range(3):
        send(conn)
    conn.sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_CORK, 0)
    with pytest.raises(wire.WireError, match="closed"):
        conn.receive()
    assert single.end() == 3


def test_a_fault_hits_only_the_request_that_it_aims_at(single):
    mine, other = single.connect(client_id="mine"), single.connect()
    by_id = wire.metadata(mine, ["b"]).topics[0].topic_id
    single.fault("error:api=Produce:topic=b:client-id=mine:nth=2:error=MESSAGE_TOO_LARGE")
    assert [produce(other, "b"), produce(mine, "a"), produce(mine, "b")] == [0, 0, 0]
    assert (single.faults(), single.report()["verdict"]) == ([], "unknown")
    refused = wire.produce(mine, by_id, 0, batch(), version=13, check=False)
    assert (refused.topic, refused.error) == (by_id, TOO_LARGE)
    assert produce(mine, "b") == 0
    assert (single.end("b"), single.faults()) == (3, ["error"])


def test_an_error_agrees_with_what_has_happened(single):
    conn = single.connect()
    single.fault("error:api=Produce:when=after")
    assert (produce(conn), single.end()) == (TIMED_OUT, 1)
    single.fault("error:api=OffsetCommit")
    assert groups.commit(conn, "g", {A: 1}) == {A: NOT_COORDINATOR}
    assert groups.fetch(conn, "g") == (0, {})
    single.fault("error:api=Fetch")
    (fetched,) = wire.fetch(conn, [("a", [(0, 0)])])
    assert (fetched.error, bytes(fetched.records)) == (NOT_LEADER, b"")


def test_no_batch_overtakes_a_refused_first_batch(single):
    conn = single.connect()
    producer, epoch = wire.init_producer_id(conn)
    assert produce(conn) == 0
    single.fault("error:api=Produce")
    errors = [produce(conn, producer_id=producer, epoch=epoch, sequence=s) for s in (0, 1, 0, 1)]
    assert (errors, single.end()) == ([NOT_ENOUGH_REPLICAS, NOT_ENOUGH_REPLICAS, 0, 0], 3)


def test_rebalance_and_fence(single):
    assert [single.ask("fault", name).returncode for name in ("rebalance", "fence-producer")] == [1, 1]
    conn = single.connect()
    classic = groups.join(conn, "classic")
    groups.sync(conn, "classic", classic, {classic.member_id: b""})
    newer = groups.consumer_join(conn, "newer", "member", ["a"])
    single.fault("rebalance")
    assert groups.heartbeat(conn, "classic", classic.generation, classic.member_id) == UNKNOWN_MEMBER
    assert groups.consumer_heartbeat(conn, "newer", "member", newer.epoch).error == UNKNOWN_MEMBER

    producer = single.transaction(conn)
    single.fault("fence-producer:api=EndTxn")
    assert txn.end(conn, producer, True)[0] == FENCED
    patiently(lambda: txn.read_committed(conn, A) == ([], True))
    assert single.faults() == ["rebalance", "fence-producer"]


@pytest.mark.parametrize(("when", "committed"), [("before", {}), ("after", {A: (0, 5)})])
def test_kill_app_at_a_commit(fluxmq, tmp_path, when, committed):
    pids = tmp_path / "pids"
    pids.touch()
    with Lab(fluxmq, "--nodes", 1, "--", "sh", "-c", 'sleep 600 & echo $! >>"$0"; wait', pids) as lab:
        patiently(pids.read_text)
        groups.consumer_join(lab.connect(), "members", "member", ["a"])
        lab.fault(f"kill-app:api=OffsetCommit:when={when}")
        with pytest.raises(wire.WireError, match="closed"):
            groups.commit(lab.connect(), "g", {A: 5})
        patiently(lambda: [state_of(pid) for pid in pids.read_text().split()] == [None, "S"])
        assert groups.fetch(lab.connect(), "g") == (0, committed)
        assert not groups.consumer_describe(lab.connect(), "members").members


def test_the_writes_of_an_application_wait_after_stop_app(fluxmq, tmp_path):
    ready = tmp_path / "ready"
    with Lab(fluxmq, "--nodes", 1, "--", "sh", "-c", 'trap "" TERM; touch "$0"; sleep 600', ready) as lab:
        patiently(ready.exists)
        conn = lab.connect()
        lab.fault("stop-app:for=1h")
        assert wire.api_versions(conn)
        send(conn)
        assert (is_silent(conn), lab.end()) == (True, 0)


def test_good_records_surround_the_bad_one(fluxmq):
    with Lab(fluxmq, "--nodes", 1, "--input", "a", "--output", "b", "--records", 1000, "--", "sleep", 600) as lab:
        lab.fault("bad-input")
        with lab.past_relay(1) as conn:
            values, _ = txn.read_committed(conn, A)
        (bad,) = [at for at, value in enumerate(values) if not value.startswith(b"{")]
        assert 0 < bad < len(values) - 1


def test_aborted_input_and_risky_settings(fluxmq):
    with Lab(fluxmq, "--nodes", 1, "--input", "a", "--output", "b") as lab:
        conn = lab.connect(client_id="careless")
        for topic in "ab":
            wire.produce(conn, topic, 0, batch(), acks=1)
        lab.fault("aborted-input")
        patiently(lambda: txn.read_committed(conn, A) == ([b"v"], True))
        (fetched,) = wire.fetch(conn, [("a", [(0, 0)])])
        assert len(list(wire.split_batches(fetched.records))) >= 3
        report = lab.report()
        assert report["verdict"] == "valid"
        assert {(risk["setting"], risk["client_id"]) for risk in report["risks"]} == {
            (text, "careless") for text in ("enable.idempotence=false", "isolation.level=read_uncommitted")}
        wire.set_topic_configs(conn, "b", {"acks.one.waits.for.isr": "false"})
        assert ("acks=1", "careless") in {(risk["setting"], risk["client_id"]) for risk in lab.report()["risks"]}
