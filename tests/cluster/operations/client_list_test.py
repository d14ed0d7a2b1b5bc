"""`fluxmq client list`, and the clients in the plans of `topic delete` and `acl`."""

import json
import struct
import subprocess

import pytest

from tests.cluster.console.fixture import Client, commit, succeed, transact, upgrade
from tests.cluster.links.commands_test import login
from tests.cluster.operations.tool import Tool
from tests.support.harness.broker import Broker
from tests.support.harness.cluster import LEADER_ACKS, Cluster
from tests.support.harness.wait import patiently
from tests.support.harness.wire import groups, schema, share, streams, txn
from tests.support.harness.wire import kafka as wire
from tests.support.harness.wire.acls import Acl, SecuredBroker, create_acls

BATCH = wire.encode_batch([(None, b"x" * 1000, [])] * 10)
CLIENTS_TAG = 28190
# Each differs from the one before it in one byte.
SIMILAR_IDS = [b"b" * changed + b"a" * (size - changed) for size in (7, 8, 9, 17) for changed in range(size + 1)]


def listed(t, *words):
    """If rows differ only in their library, it takes the one without."""
    return {row["client_id"]: row for row in reversed(t.json("client", "list", *words)["clients"])}


def uses(row):
    return [(u["topic"], u["access"]) for u in row["topics"]] + [g["group"] for g in row["groups"]]


def risks(row):
    return [r["setting"] for r in row["risks"]]


def create(b, *names):
    with b.connect() as conn:
        wire.create_topics(conn, [wire.Topic(name) for name in names])


def test_acks_one_is_no_risk_if_it_waits_for_the_isr(broker, fluxmq):
    create(broker, "orders")
    with broker.connect(client_id="shop") as conn:
        patiently(lambda: not wire.produce(conn, "orders", 0, BATCH, acks=1, check=False).error)
        assert wire.produce(conn, "orders", 7, BATCH, acks=1, check=False).error
        assert risks(listed(Tool(fluxmq, broker.bootstrap))["shop"]) == ["enable.idempotence=false"]


def test_an_application_is_one_row_across_nodes_and_outages(fluxmq):
    with Cluster(fluxmq=fluxmq) as c:
        c.start()
        # c.create() polls by name. If a node that is behind answered with an error, `--topic` would list the harness.
        topics = [wire.Topic("orders", configs=LEADER_ACKS, replicas=[[1, 2, 3]]),
                  wire.Topic("audit", replicas=[[2, 1, 3]])]
        c.ask(lambda conn: wire.create_topics(conn, topics))
        patiently(lambda: all({("orders", 0), ("audit", 0)} <= c.partitions(by=i).keys() for i in c.nodes))
        c.wait_serving()
        t = Tool(fluxmq, c.nodes[1].bootstrap)
        t.out("produce", "orders", given=b"1\n")
        with c.nodes[1].connect(client_id="shop") as one, c.nodes[2].connect(client_id="shop") as two:
            for conn in (one, two):
                wire.api_versions(conn, software="shop-library")
            wire.produce(one, "orders", 0, BATCH, acks=1)
            patiently(lambda: wire.fetch(one, [("orders", [(0, 1)])])[0].records)
            wire.fetch(two, [(wire.metadata(two, ["audit"]).topics[0].topic_id, [(0, 0)])], version=13)
            wire.fetch(two, [("audit", [(0, 99)])])
            rows = listed(t)
        assert set(rows) == {"shop", "checked-client", "fluxmq"}, "followers are no applications"
        assert uses(rows["fluxmq"]) == [("orders", "write")] and rows["fluxmq"]["connections"] == 0
        shop = rows["shop"]
        assert [shop[key] for key in ("user", "address", "library", "library_version", "connections", "nodes")] == [
            "ANONYMOUS", "127.0.0.1", "shop-library", "1", 2, [1, 2]]
        assert uses(shop) == [("audit", "read"), ("orders", "write"), ("orders", "read")]
        assert risks(shop) == ["acks=1", "enable.idempotence=false"]
        assert {**shop["last_error"], "age_ms": 0} == {
            "error": "OFFSET_OUT_OF_RANGE", "request": "Fetch", "topic": "audit", "age_ms": 0}
        assert shop["read_bytes_per_second"] == shop["written_bytes_per_second"] > 0
        assert shop["written_bytes_per_second"] / shop["written_records_per_second"] == pytest.approx(
            len(BATCH) / 10, rel=0.05)
        patiently(lambda: listed(t, "--topic", "audit")["shop"]["connections"] == 0, what="a client that has left")
        assert set(listed(t, "--topic", "orders", "--user", "ANONYMOUS")) == {"shop", "fluxmq"}
        assert "shop" in listed(t, "--user", "User:ANONYMOUS")
        assert b'there is no topic "ordres"' in t.run("client", "list", "--topic", "ordres").stderr
        assert not listed(t, "--user", "alice") and not listed(t, "--group", "orders")
        text = t.out("client", "list").decode()
        assert all(part in text for part in ("shop-library 1", "audit,orders", "OFFSET_OUT_OF_RANGE in Fetch of audit",
                                             "acks=1: An acknowledged record can be lost")), text
        assert [row["client_id"] for row in Client(c.nodes[3]).get("clients", topic="audit")["clients"]] == ["shop"]

        def plan():
            (topic,) = t.json("topic", "delete", "orders", "--dry-run")
            return [uses(row) for row in topic["clients"] or ()] == [[("orders", "write")], uses(shop)[1:]] and topic
        patiently(lambda: (topic := plan()) and topic["clients_complete"], what="a complete plan")

        c.pause(2)
        t.options = ["--bootstrap", c.nodes[1].bootstrap]
        report = patiently(lambda: (r := t.json("client", "list"))["missing_nodes"] == [2] and r, what="one gap")
        assert not report["complete"] and "node 2" in report["notes"][0]
        c.kill(2)
        assert not patiently(plan)["clients_complete"]
        text = t.out("topic", "delete", "orders", "--yes").decode()
        assert "shop" in text and "the clients of node 2 are missing" in text and "Deleted topic orders" in text


def test_idle_connections_and_paused_consumers(fluxmq):
    with Cluster(1, {"group.initial.rebalance.delay.ms": 0}, fluxmq=fluxmq) as c:
        c.start()
        b, t = c.nodes[1], Tool(fluxmq, c.nodes[1].bootstrap)
        create(b, "orders", "audit")
        with b.connect(client_id="idle") as idle, b.connect(client_id="one") as one, b.connect(client_id="two") as two:
            wire.api_versions(idle, software="leaky")
            for conn, topic in ((one, "orders"), (two, "audit")):
                patiently(lambda conn=conn, topic=topic: not groups.consumer_join(conn, "g", topic, [topic]).error)
            patiently(lambda: groups.consumer_join(two, "g", "audit", ["audit"]) and (
                uses(listed(t)["one"]) + uses(listed(t)["two"]) == [("orders", "read"), "g", ("audit", "read"), "g"]))
            assert [listed(t)["idle"][key] for key in ("library", "connections")] == ["leaky", 1]
            (plan,) = t.json("topic", "delete", "orders", "--dry-run")
            assert [row["client_id"] for row in plan["clients"]] == ["one"]


def test_every_kind_of_group_and_write(fluxmq):
    with Cluster(1, {"group.initial.rebalance.delay.ms": 0}, fluxmq=fluxmq) as c:
        c.start()
        b, t = c.nodes[1], Tool(fluxmq, c.nodes[1].bootstrap)
        create(b, "ledger", "orders")
        transact(c, "payments", b"1", True)
        commit(c, "committed", {("orders", 0): 0})
        producer = succeed(c, lambda conn: txn.init(conn, "offsets")[1])
        steps = {
            "classic": lambda conn: groups.join(conn, "classic"),
            "consumer": lambda conn: groups.consumer_join(conn, "consumer", "member", ["orders"]),
            "streams": lambda conn: streams.join(conn, "streams", "member",
                                                 streams.topology(streams.subtopology("0", ["orders"]))),
            "in-txn": lambda conn: txn.commit_offsets(conn, producer, "in-txn", {("orders", 0): 0}),
            "monitor": lambda conn: groups.fetch(conn, "classic"),
            "dirty": lambda conn: wire.fetch(conn, [("ledger", [(0, 0)])]),
            "clean": lambda conn: wire.fetch(conn, [("ledger", [(0, 0)])], isolation=1),
            "plain": lambda conn: wire.fetch(conn, [("orders", [(0, 0)])]),
            "silent": lambda conn: conn.send(wire.PRODUCE, 9, wire.produce_body([("orders", [(0, BATCH)])], 0)),
            "lost": lambda conn: conn.send(wire.PRODUCE, 9, wire.produce_body([("typo", [(0, BATCH)])], 0)),
            "fluxmq-fan": lambda conn: wire.metadata(conn, ["typo"]),
        }
        for name, step in steps.items():
            with b.connect(client_id=name) as conn:
                step(conn)
        with share.Consumer(c, "queue", "orders", lambda node: node.connect(client_id="queue")) as consumer:
            patiently(lambda: (consumer.poll(), len(uses(listed(t)["queue"])) == 2)[1], what="a share consumer")
        rows = patiently(lambda: (r := listed(t)).keys() >= steps.keys() and r["silent"]["topics"]
                         and r["lost"]["last_error"] and r)
        assert {name: uses(rows[name]) for name in ("classic", "consumer", "streams", "in-txn")} == {
            name: [name] for name in ("classic", "consumer", "streams", "in-txn")}
        assert uses(rows["queue"]) == [("orders", "read"), "queue"] and "committed" in uses(rows["checked-client"])
        assert uses(rows["monitor"]) == uses(rows["lost"]) == [] and rows["classic"]["last_error"] is None
        assert rows["lost"]["last_error"]["topic"] == rows["fluxmq-fan"]["last_error"]["topic"] == "typo"
        assert [risks(rows[name]) for name in ("dirty", "clean", "plain", "silent", "checked-client")] == [
            ["isolation.level=read_uncommitted"], [], [], ["acks=0", "enable.idempotence=false"], []]
        assert rows["plain"]["library"] is None and b"unknown" in t.out("client", "list", "--group", "classic")


def test_rights_and_the_plans_of_acls(fluxmq):
    with SecuredBroker(["ops", "shop", "owner"], fluxmq=fluxmq) as b:
        b.start()
        create(b, "orders", "secret")
        with b.connect() as conn:
            create_acls(conn, [
                Acl("ops", "Describe", "Cluster", "kafka-cluster"), Acl("ops", "All", "Topic", "orders"),
                Acl("owner", "All", "Topic", "orders"), Acl("shop", "Write", "Topic", "orders"),
                Acl("shop", "Read", "Topic", "sec", "Prefixed"), Acl("shop", "Read", "Group", "secret-group")])
        with b.log_in("shop") as conn:
            wire.produce(conn, "orders", 0, BATCH)
            groups.commit(conn, "secret-group", {("secret", 0): 0})
            groups.commit(conn, "denied", {("secret", 0): 0})
            wire.fetch(conn, [("orders", [(0, 0)])])
            wire.fetch(conn, [("secret", [(0, 99)])])
        admin = Tool(fluxmq, b.bootstrap)
        ops, owner = (Tool(fluxmq, f"{b.host}:{b.users_port}", *login(user)) for user in ("ops", "owner"))
        (shop,) = listed(admin, "--user", "shop").values()
        assert uses(shop) == [("orders", "write"), ("secret", "read"), "secret-group"], "a denial is no use"
        assert "security.protocol=SASL_PLAINTEXT" in risks(shop) and shop["last_error"]["topic"] == "secret"

        report = ops.json("client", "list")
        assert report["restricted"] and "secret" not in json.dumps(report)
        assert uses(listed(ops)["shop"]) == [("orders", "write")]
        for flag, name in (("--topic", "secret"), ("--group", "secret-group")):
            assert ops.out("client", "list", flag, name, "--json").count(b"shop") == 0
            assert b"No client that is known" in ops.out("client", "list", flag, name)
        assert ops.json("topic", "delete", "orders", "--dry-run")[0]["clients_complete"]

        owner.refuses(1, "needs Describe on the cluster", "client", "list")
        with b.log_in("owner") as conn:
            result = ask_page(conn, 0)
            assert (result["ErrorCode"], result["Clients"]) == (31, [])
        assert owner.json("topic", "delete", "orders", "--dry-run")[0]["clients"] is None
        done = owner.run("topic", "delete", "orders")
        assert done.returncode == 1 and b"It is not known which clients" in done.stdout and b"--yes" in done.stderr

        def hit(*words):
            return [uses(row) for row in admin.json("acl", *words, "--dry-run")["clients"]]
        assert hit("delete", "--principal", "shop") == [uses(shop)]
        assert hit("delete", "--principal", "shop", "--topic", "sec", "--pattern", "prefixed") == [[("secret", "read")]]
        assert hit("delete", "--principal", "owner") == []
        deny = ("create", "--deny-principal", "User:*", "--topic", "*", "--operation", "Write", "--deny-host")
        assert hit(*deny, "127.0.0.0/8") == [[("orders", "write")]] and hit(*deny, "10.0.0.1") == []
        assert b"recently read or written" in admin.out("acl", "delete", "--group", "secret-group", "--yes")
        assert b"Deleted topic" in owner.out("topic", "delete", "orders", "--yes")


def ask_page(conn, worker):
    call = schema.encode_own("PeerClientsCall", {"Worker": worker, "AfterSequence": 0})
    response = schema.call(conn, "DescribeCluster", 0, {schema.TAGS: {CLIENTS_TAG: call}})
    return schema.decode_own("PeerClientsResult", response[schema.TAGS][CLIENTS_TAG])


def metadata_frame(client_id):
    body = struct.pack(">hhih", 3, 1, 1, len(client_id)) + client_id + struct.pack(">i", 0)
    return struct.pack(">i", len(body)) + body


def send_as(conn, client_ids):
    for at in range(0, len(client_ids), 50):
        conn.sock.sendall(b"".join(map(metadata_frame, client_ids[at:at + 50])))
        for _ in client_ids[at:at + 50]:
            conn.pending[1] = (3, 1)
            conn.receive()


def test_a_flood_is_bounded_and_text_stays_text(fluxmq):
    with SecuredBroker(["shop"], {"allow.everyone.if.no.acl.found": "true"}, fluxmq=fluxmq) as b:
        b.start()
        create(b, "orders")
        t = Tool(fluxmq, b.bootstrap)
        with b.connect(client_id="early") as conn:
            wire.produce(conn, "orders", 0, BATCH)
            send_as(conn, [b"\x1b[2J\xff\0\xc2\x9b", b"L" * 30000, b"", *SIMILAR_IDS])
            assert [ask_page(conn, worker)["ErrorCode"] for worker in (-1, 9999)] == [42, 42]
        for output in (t.out("client", "list"), t.out("client", "list", "--json")):
            assert all(c == "\n" or c.isprintable() for c in output.decode()) and b"xff" in output
        assert {"L" * 255, None, *map(bytes.decode, SIMILAR_IDS)} < listed(t).keys()
        assert t.json("client", "list")["complete"]

        with b.connect() as conn:
            send_as(conn, [b"%200d" % n for n in range(6000)])
        with b.log_in("shop") as conn:
            wire.produce(conn, "orders", 0, BATCH)
        report = t.json("client", "list")
        assert not report["complete"] and "more clients" in report["notes"][0]
        assert 2000 < len(report["clients"]) < 4000, "it takes several pages, and a share of the memory"
        assert list(listed(t, "--topic", "orders")) == ["shop", "early"]
        assert not t.json("topic", "delete", "orders", "--dry-run")[0]["clients_complete"]


@pytest.mark.slow
def test_a_consumer_of_a_quiet_topic_stays_listed(fluxmq):
    """Neither a session nor a memo visits an idle partition. It takes a round of the client table to do that."""
    with Broker(fluxmq=fluxmq) as b, b.start().connect(client_id="session") as one, b.connect(client_id="memo") as two:
        create(b, "quiet")
        t, asked = Tool(fluxmq, b.bootstrap), [("quiet", [(0, 0)])]
        _, session, _ = wire.read_fetch(one.call(wire.FETCH, 12, wire.fetch_body(asked, session_epoch=0)), 12)
        epochs, longest = iter(range(1, 10000)), {"session": 0, "memo": 0}

        def are_seen_again():
            wire.fetch(one, [], session_id=session, session_epoch=next(epochs))
            wire.fetch(two, asked)
            idle = {name: row["topics"][0]["idle_ms"] for name, row in listed(t, "--topic", "quiet").items()}
            longest.update({name: max(ms, idle[name]) for name, ms in longest.items()})
            return all(idle[name] + 30000 < ms for name, ms in longest.items())
        patiently(are_seen_again, 120, pause=0.5)


@pytest.mark.slow
@pytest.mark.old_release(20)
def test_older_nodes(fluxmq, old_fluxmq):
    has_list = b"\n  client " in subprocess.check_output([old_fluxmq, "--help"])
    with Cluster(fluxmq=old_fluxmq) as c:
        c.start()
        c.create("orders")
        t = Tool(fluxmq, c.nodes[2].bootstrap)
        if not has_list:
            t.refuses(1, "older release", "client", "list")
            assert b"It is not known which clients" in t.out("topic", "delete", "orders", "--dry-run")
        upgrade(c, 1, fluxmq)
        patiently(lambda: (done := t.run("client", "list", "--json")).returncode == 0
                  and json.loads(done.stdout)["missing_nodes"] == ([] if has_list else [2, 3]))
        assert has_list or b"node 3 are missing: it runs an older" in t.out("topic", "delete", "orders", "--yes")
