"""Three nodes with users, ACLs and data, for the tests of the web console.

The PLAINTEXT listener is the test's own. The console must choose the SASL listener USERS.
"""

import gzip
import http.client
import json
import os

from tests.support.harness.wire import acls as acl_wire
from tests.support.harness.wire import groups as group_wire
from tests.support.harness.wire import txn as txn_wire
from tests.support.harness.wire import kafka as wire
from tests.support.harness.wire.acls import PASSWORD, Acl
from tests.support.harness.broker import free_ports
from tests.support.harness.cluster import PATIENCE, Cluster
from tests.support.harness.wait import patiently

MARKUP = "<img src=x onerror=alert(1)><script>alert(2)</script>\"'&amp;"
HOSTILE_GROUP = MARKUP + "/../?#%zz\u202e\n"
ORDER = b'{"id":9007199254740993,"items":["tea",{}]}'
BINARY = bytes(range(256))
FIRST_MS = 1700000000000
USERS = ["admin", "alice", "nobody", "local"]
ACLS = [
    Acl("alice", "Read", "Topic", "orders"),
    Acl("alice", "Describe", "Topic", "payloads"),
    Acl("alice", "Describe", "Group", "billing"),
    Acl("local", "Read", "Topic", "orders", host="127.0.0.1"),
    Acl(MARKUP, "Write", "Group", MARKUP, "Prefixed", "Deny"),
]


class Client:
    """Speaks to the console of one node, as its pages do."""

    def __init__(self, node, source="127.0.0.1"):
        self.node, self.source, self.token = node, source, None
        patiently(lambda: "metrics on" in node.log_since_start(), PATIENCE)

    def request(self, method, path, body=None, headers=None):
        """-> (status, headers, body)"""
        conn = http.client.HTTPConnection("127.0.0.1", self.node.metrics_port, PATIENCE, (self.source, 0))
        token = {"Authorization": f"Bearer {self.token}"} if self.token else {}
        try:
            conn.request(method, path, body, {"Content-Type": "application/json", **token, **(headers or {})})
            response = conn.getresponse()
            return response.status, response.headers, response.read()
        finally:
            conn.close()

    def post(self, route, **body):
        """-> (status, JSON)"""
        status, _, text = self.request("POST", f"/api/{route}", json.dumps(body))
        return status, json.loads(text)

    def settle(self, route, **body):
        """-> (status, JSON) of the first response that a busy machine cannot explain"""
        def final_response():
            response = self.post(route, **body)
            return response[0] not in (429, 502, 503) and response
        return patiently(final_response, PATIENCE, pause=0.1)

    def get(self, route, **body):
        status, result = self.settle(route, **body)
        assert status == 200, (route, body, status, result)
        return result

    def kafka(self, api, node=None, **request):
        return self.get("kafka", api=api, request=request, **({"node": node} if node else {}))

    def log_in(self, user, password=PASSWORD):
        self.token = self.get("login", user=user, password=password)["token"]
        return self


def secured_cluster(fluxmq, properties=None):
    c = Cluster(fluxmq=fluxmq, registry=True, properties={
        **acl_wire.security_properties(USERS), "super.users": "User:ANONYMOUS;User:admin",
        "group.initial.rebalance.delay.ms": 0, **(properties or {})})
    for i, b in c.nodes.items():
        clients = f"PLAINTEXT://{b.bootstrap},USERS://{b.host}:{free_ports(1)[0]}"
        b.properties.update({"listeners": f"{clients},CONTROLLER://{b.host}:{b.controller_port}",
                             "advertised.listeners": clients, "broker.rack": f"zone-{'abc'[i - 1]}"})
    return c


def upgrade(c, i, fluxmq):
    c.stop(i)
    c.nodes[i].binary = os.path.abspath(fluxmq)
    c.start([i])


def succeed(c, attempt):
    """Calls attempt(connection) on one node after the other, until it returns something true."""
    def once():
        for i in c.running():
            with c.nodes[i].connect() as conn:
                if result := attempt(conn):
                    return result
        return None
    once.__name__ = attempt.__qualname__
    return patiently(once, PATIENCE, pause=0.05)


def produce(c, topic, partition, records, **options):
    batch = wire.encode_batch(records, **options)
    succeed(c, lambda conn: not wire.produce(conn, topic, partition, batch, check=False).error)


def commit(c, group, offsets):
    succeed(c, lambda conn: not any(group_wire.commit(conn, group, offsets).values()))


def transact(c, name, value, outcome):
    """Writes one record to ledger-0. outcome: True commits, False aborts, and None leaves the transaction open."""
    def init(conn):
        error, producer = txn_wire.init(conn, name, timeout_ms=900000)
        return not error and producer
    producer = succeed(c, init)
    succeed(c, lambda conn: not any(txn_wire.add_partitions(conn, producer, [("ledger", 0)]).values()))
    succeed(c, lambda conn: not txn_wire.produce(conn, producer, ("ledger", 0), 0, value))
    if outcome is not None:
        succeed(c, lambda conn: not txn_wire.end(conn, producer, outcome)[0])


def create_topics(c):
    """Each node leads one partition of orders."""
    c.create("orders", replicas=[[2, 3, 1], [3, 1, 2], [1, 2, 3]], configs={"retention.ms": "-1"})
    for topic in ("payloads", "secret", "ledger"):
        c.create(topic)


def fill(c):
    """orders-0 has 120 records, a second apart in batches of ten."""
    for i in range(12):
        records = [(b"order-%d" % (10 * i + n), ORDER, [(b"source", b"shop")]) for n in range(10)]
        produce(c, "orders", 0, records, timestamp_ms=FIRST_MS + 1000 * i)
    produce(c, "secret", 0, [(None, b"classified", [])])
    produce(c, "payloads", 0, [
        (MARKUP.encode(), MARKUP.encode(), [(MARKUP.encode(), MARKUP.encode())]),
        (b"json", json.dumps({MARKUP: MARKUP}).encode(), []),
        (b"\xff\xfe", BINARY, []),
        (b"tombstone", None, []),
        (b"large", b"x" * 200000, []),
        (b"deep", b"[" * 3000 + b"]" * 3000, []),
    ], compression=wire.GZIP)
    bomb = gzip.compress(wire.encode_record(0, 0, None, bytes(17 << 20)), 1)
    produce(c, "payloads", 0, [None], compression=wire.GZIP, payload=bomb)
    produce(c, "payloads", 0, [(b"last", b"after the bomb", [])])
    commit(c, "billing", {("orders", 0): 100, ("secret", 0): 0})
    commit(c, HOSTILE_GROUP, {("payloads", 0): 1})
    transact(c, "settled", b"kept", True)
    transact(c, "cancelled", b"dropped", False)
    transact(c, MARKUP, b"pending", None)
    c.ask(lambda conn: acl_wire.create_acls(conn, ACLS))
    for i in c.nodes:
        patiently(lambda i=i: c.ask(acl_wire.count_acls, ids=[i]) == len(ACLS), PATIENCE)
