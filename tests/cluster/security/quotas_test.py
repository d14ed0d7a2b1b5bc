"""Client quotas on three real nodes (docs/security/quotas.md).

A busy machine only makes things slower, so the checks put lower bounds on time, never upper ones.
`./dev bench quotas` measures how close real clients come to their quota.
"""

import contextlib
import select
import struct
import time

import pytest

from tests.support.harness import stock_tools
from tests.support.harness.checks import check
from tests.support.harness.cluster import Cluster
from tests.support.harness.wait import patiently
from tests.support.harness.wire import acls as acl_wire
from tests.support.harness.wire import kafka as wire
from tests.support.harness.wire import quotas
from tests.support.harness.wire.schema import call

INVALID_REQUEST, THROTTLING_QUOTA_EXCEEDED = 42, 89
BATCH = wire.encode_batch([(None, b"x" * 50000, ())])
PRODUCE = wire.produce_body([("t", [(0, BATCH)])])

INVALID = [
    ({}, {"producer_byte_rate": 1}),
    ({"group": "g"}, {"producer_byte_rate": 1}),
    ({"user": ""}, {"producer_byte_rate": 1}),
    ({"user": "a", "ip": "192.0.2.1"}, {"producer_byte_rate": 1}),
    ({"ip": "192.0.2.2"}, {"producer_byte_rate": 1}),
    ({"ip": "192.0.2.3"}, {"connection_creation_rate": 2.0**31}),
    ({"user": "b"}, {"connection_creation_rate": 1}),
    ({"user": "c"}, {"no_such_rate": 1}),
    ({"user": "d"}, {"producer_byte_rate": -1}),
    ({"user": "e"}, {"producer_byte_rate": 1.5}),
]
STORED = [
    ({"user": "alice"}, {"producer_byte_rate": 1024, "request_percentage": 12.5}),
    ({"user": "alice", "client-id": "a/b=c"}, {"consumer_byte_rate": 2048}),
    ({"user": "alice", "client-id": None}, {"controller_mutation_rate": 0.1}),
    ({"client-id": "größe"}, {"producer_byte_rate": 3}),
    ({"ip": "192.0.2.1"}, {"connection_creation_rate": 5}),
]
FILTERS = [
    ([], False), ([], True),
    ([("user", quotas.EXACT, "alice")], False), ([("user", quotas.EXACT, "alice")], True),
    ([("client-id", quotas.ANY, None)], False), ([("client-id", quotas.DEFAULT, None)], False),
    ([("ip", quotas.ANY, None)], True),
    ([("ip", quotas.ANY, None), ("user", quotas.ANY, None)], False),
    ([("user", quotas.ANY, None), ("user", quotas.ANY, None)], False),
    ([("user", quotas.EXACT, None)], False), ([("user", 7, None)], False),
    ([("group", quotas.ANY, None)], False),
]
TOOL_RUNS = [
    "--alter --entity-type users --entity-name bob --add-config producer_byte_rate=1024,request_percentage=50",
    "--alter --entity-type users --entity-name bob --entity-type clients --entity-default "
    "--add-config consumer_byte_rate=99",
    "--alter --entity-type clients --entity-name x --add-config producer_byte_rate=0",
    "--alter --entity-type ips --entity-default --add-config connection_creation_rate=100000",
    "--describe --entity-type users --entity-name bob",
    "--describe --entity-type users --entity-type clients",
    "--describe --entity-type clients",
    "--describe --entity-type ips",
    "--alter --entity-type users --entity-name bob --delete-config request_percentage",
    "--describe --entity-type users",
]


def unordered(entries):
    return sorted((sorted(entity.items()), sorted(values.items())) for entity, values in
                  [({k: v or "" for k, v in e.items()}, values) for e, values in entries])


def wait_for(cluster, entity, values):
    """Waits until every node describes these quotas for the entity."""
    components = [(kind, quotas.DEFAULT if name is None else quotas.EXACT, name)
                  for kind, name in entity.items()]
    expected = {key: value for key, value in values.items() if value is not None}
    for node in cluster.nodes.values():
        with node.connect() as conn:
            patiently(lambda conn=conn: quotas.describe(conn, components, True)[1]
                      == ([(entity, expected)] if expected else []), cluster.patience)


def set_quota(cluster, entity, **values):
    with cluster.nodes[1].connect() as conn:
        ((error, message),) = quotas.alter(conn, [(entity, values)])
    if error:
        raise wire.KafkaError(error, message)
    wait_for(cluster, entity, values)


def client(cluster, client_id):
    conn = cluster.nodes[cluster.leader("t", 0)].connect()
    conn.client_id = client_id
    return conn


def produce(conn):
    """Returns the throttle time in milliseconds."""
    r = conn.call(wire.PRODUCE, 9, PRODUCE)
    (answer,) = wire.read_produce(r, 9)
    if answer.error:
        raise wire.KafkaError(answer.error)
    return struct.unpack(">i", r.data[-5:-1])[0]


def fetch(conn):
    """Returns (the throttle time in milliseconds, the bytes of records)."""
    r = conn.call(wire.FETCH, 12, wire.fetch_body([("t", [(0, 0)])]))
    (throttle_ms,) = struct.unpack_from(">i", r.data, r.pos)
    return throttle_ms, sum(len(p.records) for p in wire.read_fetch(r, 12)[2])


def is_silent(conn):
    """Whether no response comes. A connection that the node closes has none either."""
    return not select.select([conn.sock], [], [], 0.2)[0] or not conn.sock.recv(1)


def is_muted(conn):
    conn.send(wire.API_VERSIONS, 0, b"")
    return not select.select([conn.sock], [], [], 0.2)[0]


def api_answers(cluster):
    """Stores STORED, and returns what a client can compare between two kinds of broker."""
    with cluster.nodes[1].connect() as conn:
        errors = [error for error, _ in quotas.alter(conn, INVALID + STORED)]
        errors += [error for error, _ in quotas.alter(
            conn, [({"user": "tried"}, {"producer_byte_rate": 1})], validate_only=True)]
        for entity, values in STORED:
            wait_for(cluster, entity, values)
        found = [quotas.describe(conn, *f) for f in FILTERS]
    return errors, [(error, unordered(entries)) for error, entries in found]


def storing(cluster):
    errors, found = api_answers(cluster)
    check(errors == [INVALID_REQUEST] * len(INVALID) + [0] * (len(STORED) + 1),
          "invalid entries are refused one by one", errors)
    check(found[0] == (0, unordered(STORED)), "only the valid entries are stored", found[0])
    counts = [(error, len(entries)) for error, entries in found[1:]]
    check(counts == [(0, 0), (0, 3), (0, 1), (0, 3), (0, 1), (0, 1)] + [(42, 0)] * 4 + [(35, 0)],
          "filters select and are validated", counts)
    with cluster.nodes[1].connect() as conn:
        refused = quotas.alter(conn, [({"user": "u" * 495}, {"producer_byte_rate": 1}),
                                      ({"user": "u\0"}, {"producer_byte_rate": 1}),
                                      ({"user": "u"}, {"request_percentage": float("nan")}),
                                      ({"ip": "not an address"}, {"connection_creation_rate": 1})])
    check({error for error, _ in refused} == {INVALID_REQUEST}, "our own limits refuse", refused)


def producing(cluster):
    set_quota(cluster, {"client-id": "slow"}, producer_byte_rate=10)
    with client(cluster, "slow") as slow, client(cluster, "other") as other:
        throttle_ms = produce(slow)
        check(4_000_000 < throttle_ms < 5_100_000, "50 KB at 10 B/s cost 5,000 s", throttle_ms)
        check(is_muted(slow), "the connection is muted")
        check(produce(other) == 0, "another client is served and not throttled")
    with client(cluster, "slow") as again, client(cluster, "other") as other:
        again.send(wire.PRODUCE, 9, PRODUCE)
        check(is_silent(again), "the debt outlives the connection")
        stored = wire.produce(other, "t", 0, BATCH).base_offset
        check(stored == 2, "reconnecting stores no records", stored)

    set_quota(cluster, {"client-id": "job"}, producer_byte_rate=100_000)
    began = time.monotonic()
    for _ in range(4):
        with client(cluster, "job") as conn:
            produce(conn)
    seconds = time.monotonic() - began
    check(seconds >= 0.5, "a client with a connection for each request is slowed", seconds)

    set_quota(cluster, {"client-id": "hasty"}, producer_byte_rate=33_000)
    with client(cluster, "hasty") as first, client(cluster, "hasty") as second:
        produce(first)
        second.send(wire.PRODUCE, 9, wire.produce_body([("t", [(0, BATCH)])], acks=1, timeout_ms=2))
        try:  # on a slow machine, the debt has been repaid
            errors = {wire.read_produce(second.receive()[3], 9)[0].error}
        except (OSError, wire.WireError):
            with client(cluster, "hasty") as third:
                errors = {wire.produce(third, "t", 0, BATCH).error}
        check(errors == {0}, "a request that cannot wait is closed, and its retry succeeds", errors)

    set_quota(cluster, {"client-id": "paced"}, producer_byte_rate=200_000)
    with client(cluster, "paced") as conn:
        began = time.monotonic()
        for _ in range(9):  # it ignores the throttle times and pipelines
            conn.send(wire.PRODUCE, 9, PRODUCE)
        errors = {wire.read_produce(conn.receive()[3], 9)[0].error for _ in range(9)}
        seconds = time.monotonic() - began
    check(errors == {0} and seconds >= 1, "a client that ignores throttle times is slowed", seconds)


def fetching(cluster):
    set_quota(cluster, {"client-id": "reader"}, consumer_byte_rate=10)
    with client(cluster, "reader") as conn:
        throttle_ms, size = fetch(conn)
        check(size == len(BATCH) and throttle_ms > 4_000_000, "a Fetch gets one batch",
              (throttle_ms, size))
        check(is_muted(conn), "the consumer is muted")
    with client(cluster, "reader") as conn:
        throttle_ms, size = fetch(conn)
        check(size == 0 and throttle_ms > 4_000_000, "reconnecting brings no records",
              (throttle_ms, size))

    set_quota(cluster, {"client-id": "poller"}, consumer_byte_rate=1)
    with client(cluster, "poller") as conn:
        throttle_ms = call(conn, "Fetch", 12, {"Topics": []})["ThrottleTimeMs"]
        check(throttle_ms > 0, "a response without records counts too", throttle_ms)

    # Followers are User:ANONYMOUS too, and acks=all needs them to fetch.
    set_quota(cluster, {"user": None}, consumer_byte_rate=1)
    with client(cluster, "writer") as conn:
        check([produce(conn) for _ in range(5)] == [0] * 5, "replication is not throttled")
    check(len(cluster.partitions(["t"])["t", 0].isr) == 3, "the followers stay in sync")
    set_quota(cluster, {"user": None}, consumer_byte_rate=None)


def request_time(cluster):
    set_quota(cluster, {"client-id": "greeter"}, request_percentage=1e-6)
    with client(cluster, "greeter") as conn:
        for _ in range(2):
            call(conn, "SaslHandshake", 1, {"Mechanism": "PLAIN"})
    name = 'fluxmq_quota_throttled_total{quota="request_percentage"}'
    check(any(node.metric(name) for node in cluster.nodes.values()),
          "without SASL, a handshake is charged like any request")

    set_quota(cluster, {"client-id": "busy"}, request_percentage=1e-6)
    began = time.monotonic()
    with client(cluster, "busy") as conn:
        throttles = [fetch(conn)[0] for _ in range(2)]
    check(0 < throttles[1] <= 1000, "request time is throttled for at most one sample", throttles)
    with client(cluster, "busy") as conn:
        fetch(conn)
    seconds = time.monotonic() - began
    check(seconds >= 0.9, "a new connection waits for the request time too", seconds)


def mutations(cluster):
    set_quota(cluster, {"client-id": "admin"}, controller_mutation_rate=0.01)
    with client(cluster, "admin") as conn:
        found = wire.create_topics(conn, [wire.Topic("m1", 20), wire.Topic("m2", 1)], check=False)
    errors = [found[name][0] for name in ("m1", "m2")]
    check(errors == [0, THROTTLING_QUOTA_EXCEEDED], "a topic beyond the quota is refused", errors)
    with client(cluster, "admin") as conn:
        deleted = wire.delete_topics(conn, ["t"])
    check(deleted == {"t": THROTTLING_QUOTA_EXCEEDED}, "a deletion is refused too", deleted)
    set_quota(cluster, {"client-id": "older"}, controller_mutation_rate=0.01)
    with client(cluster, "older") as conn:
        wire.create_topics(conn, [wire.Topic("m3", 1)], version=5)
        check(is_muted(conn), "an older client is served and muted")
    with client(cluster, "older") as conn:
        conn.sock.settimeout(0.3)
        try:
            created = wire.create_topics(conn, [wire.Topic("m4", 1)], version=5)
        except (OSError, wire.WireError):
            created = None
    check(created is None, "an older client gains nothing by reconnecting", created)


def restart(cluster):
    with cluster.nodes[1].connect() as conn:
        before = quotas.describe(conn)
    for node in cluster.nodes:
        cluster.stop(node)
    cluster.start()
    with cluster.nodes[2].connect() as conn:
        check(quotas.describe(conn) == before, "quotas survive a restart of all nodes")


def is_served(conn):
    try:
        wire.api_versions(conn)
    except (OSError, wire.WireError):
        return False
    return True


def connections(cluster):
    node = cluster.nodes[1]
    with node.connect() as admin:
        entity = {"ip": admin.sock.getsockname()[0]}
        quotas.alter(admin, [(entity, {"connection_creation_rate": 1})])
        began = time.monotonic()
        opened = [node.connect() for _ in range(60)]
        served = sum(is_served(conn) for conn in opened)
        check(served <= 11 + time.monotonic() - began and served < 60,
              "connections beyond the rate of an address are closed", served)
        for conn in opened:
            conn.close()
        quotas.alter(admin, [(entity, {"connection_creation_rate": None})])
        quotas.alter(admin, [({"ip": "[2001:db8::1]"}, {"connection_creation_rate": 7})])
        found = [quotas.describe(admin, [("ip", quotas.EXACT, name)]) for name in ("[2001:db8::1]", "2001:db8::1")]
        check(found == 2 * [(0, [({"ip": "2001:db8::1"}, {"connection_creation_rate": 7})])],
              "an IPv6 address may stand in brackets", found)
    with node.connect() as conn:
        check(is_served(conn), "they are accepted once the quota is removed")


@pytest.mark.light
def test_three_nodes(cluster):
    cluster.create("t")
    cluster.wait_in_sync()
    cluster.wait_serving()
    for part in (storing, producing, fetching, request_time, mutations, restart, connections):
        part(cluster)


@pytest.mark.light
def test_node_connection_rate(fluxmq):
    properties = {"max.connection.creation.rate": 20, "quota.window.num": 2}
    with Cluster(1, properties, fluxmq=fluxmq) as cluster:
        cluster.start()
        began = time.monotonic()
        opened = [cluster.nodes[1].connect() for _ in range(41)]
        served = sum(is_served(conn) for conn in opened)
        seconds = time.monotonic() - began
        for conn in opened:
            conn.close()
    check(served == 41 and seconds >= 0.95, "the node's rate delays connections", (served, seconds))


@pytest.mark.light
def test_listener_limits(fluxmq):
    key = "listener.name.users.max.connections"
    properties = {key: 2, "listener.name.users.max.connection.creation.rate": 50, "quota.window.num": 2}
    with acl_wire.SecuredBroker(["alice"], properties, fluxmq=fluxmq) as broker, contextlib.ExitStack() as opened:
        broker.start()
        admin = opened.enter_context(broker.connect())

        def served(count, port=broker.users_port):
            return sum(is_served(opened.enter_context(wire.Connection(broker.host, port))) for _ in range(count))

        def change(resource, name, value):
            config = {"Name": name, "ConfigOperation": int(value is None), "Value": value}
            (result,) = call(admin, "IncrementalAlterConfigs", 1, {"Resources": [
                {"ResourceType": 4, "ResourceName": resource, "Configs": [config]}]})["Responses"]
            if result["ErrorCode"]:
                raise wire.KafkaError(result["ErrorCode"], result["ErrorMessage"])

        check(served(4) == 2, "a listener has its own max.connections")
        check(served(4, broker.port) == 4, "another listener does not share it")
        change("", key, "3")
        check(served(3) == 1, "the cluster's dynamic value replaces the static one")
        change("1", "listener.name.USERS.max.connections", "4")
        check(served(3) == 1, "the broker's dynamic value replaces the cluster's")
        change("1", key, "6")
        check(served(3) == 2, "it is changed in any letter case")
        opened.close()
        patiently(lambda: served(1), what="a closed connection frees its place")
        admin = opened.enter_context(broker.connect())
        change("1", key, "1000")
        began = time.monotonic()
        count = served(76)
        seconds = time.monotonic() - began
        check(count == 76 and seconds >= 0.45, "a listener's own rate delays its connections", (count, seconds))


def tool_outputs(cluster, runner):
    name, flag = stock_tools.TOOLS["configs"][:2]
    outputs = []
    for run in TOOL_RUNS:
        if run.startswith("--describe"):
            time.sleep(1)  # Kafka's broker learns of a change after its controller has answered
        code, out, err = runner.run(name, "", [flag, cluster.bootstrap, *run.split()])
        outputs.append((code, sorted(out.splitlines()), "InvalidRequestException" in err))
    return outputs


@pytest.mark.slow
@pytest.mark.kafka
@pytest.mark.heavy
def test_beside_kafka(fluxmq, kafka):
    """kafka-configs and the two APIs answer as they do on Apache Kafka."""
    runner = stock_tools.ToolRunner(kafka)
    results = []
    for broker in ({"fluxmq": fluxmq}, {"kafka": kafka}):
        with Cluster(1, **broker) as cluster:
            cluster.start()
            errors, found = api_answers(cluster)
            results.append([errors, *found, *tool_outputs(cluster, runner)])
    runner.close()
    for what, ours, theirs in zip(["AlterClientQuotas", *FILTERS, *TOOL_RUNS], *results, strict=True):
        check(ours == theirs, f"as Kafka: {what}", (ours, theirs))
