"""The web console over HTTP, without a browser: what it shows to whom, and what it refuses."""

import base64
import json
import socket
import subprocess
import tempfile
from pathlib import Path

import pytest

from tests.cluster.console import fixture, schemas
from tests.cluster.console.fixture import Client
from tests.support.harness.wire import acls as acl_wire
from tests.support.harness.wire import sasl as sasl_wire
from tests.support.harness.broker import Broker, free_ports
from tests.support.harness.certificates import Authority
from tests.support.harness.checks import check
from tests.support.harness.cluster import PATIENCE, Cluster
from tests.support.harness.wait import patiently
from tests.support.harness.oauth_provider import Provider

pytestmark = pytest.mark.light


def threads(b):
    return [path.read_text().strip() for path in Path(f"/proc/{b.pid}/task").glob("*/comm")]


def data(field):
    return field and base64.b64decode(field["base64"])


def registry(web, target, **more):
    """-> (the registry's status, its JSON)"""
    reply = patiently(lambda: (r := web.get("registry", target=target, **more))["status"] != 503 and r, PATIENCE)
    return reply["status"], json.loads(reply["body"])


def raw_post(route, token=None, **body):
    text = json.dumps(body)
    return (f"POST /api/{route} HTTP/1.1\r\nHost: localhost\r\nAuthorization: Bearer {token}\r\n"
            f"Content-Type: application/json\r\nContent-Length: {len(text)}\r\n\r\n{text}").encode()


def connect(b):
    return socket.create_connection(("127.0.0.1", b.metrics_port), PATIENCE)


def test_without_login(fluxmq):
    # Nothing listens at the advertised port, as in a container whose port is mapped to another one.
    properties = {"auto.create.topics.enable": "true", "console.allowed.hosts": "kafka.test",
                  "advertised.listeners": f"PLAINTEXT://127.0.0.1:{free_ports(1)[0]}"}
    with Broker(fluxmq=fluxmq, properties=properties).start() as b:
        web = Client(b)
        check("web console on http://127.0.0.1:" in b.log_since_start(), "the log has the console's address")
        status, headers, page = web.request("GET", "/")
        policy = headers["Content-Security-Policy"]
        check(status == 200 and b"console/main.js" in page, "/ is the console on loopback")
        check("default-src 'none'" in policy and "unsafe" not in policy, "its security policy is strict", policy)
        check("fluxmq-console" not in threads(b), "it has no thread before its first call")
        check(patiently(lambda: web.get("status")["well"], PATIENCE),
              "it reads its own node at the bound address")
        check("fluxmq-console" in threads(b), "that call has started a thread")
        for host, expected in [("localhost:1", 200), ("[::1]:80", 200), ("KAFKA.test", 200), ("other.test", 403),
                               ("localhost.other.test", 403), ("127.0.0.1.other.test", 403), ("", 403)]:
            got = [web.request("GET", path, headers={"Host": host})[0] for path in ("/", "/api/session", "/live")]
            check(got == [expected, expected, 200], f"the Host {host!r} gets {expected}, and /live ignores it", got)
        for what, expected, request in [
            ("a page of another site", 403, ("POST", "/api/status", "{}", {"Sec-Fetch-Site": "cross-site"})),
            ("a form", 400, ("POST", "/api/status", "{}", {"Content-Type": "text/plain"})),
            ("deep JSON", 400, ("POST", "/api/kafka", "[" * 16000)),
            ("a path outside the files", 404, ("GET", "/console/../../etc/passwd")),
            ("DELETE", 405, ("DELETE", "/api/kafka")),
        ]:
            check(web.request(*request)[0] == expected, f"{what} is refused")
        for api in ("CreateTopics", "DeleteTopics", "Produce", "OffsetCommit", "CreateAcls", "JoinGroup"):
            check(web.post("kafka", api=api)[0] == 400, f"{api} is not sent")
        (topic,) = web.kafka("Metadata", topics=[{"name": "new"}], allowAutoTopicCreation=True)["topics"]
        check(topic["errorCode"] == 3 and not web.kafka("Metadata", topics=None)["topics"], "Metadata creates no topic")
        check(registry(web, "/subjects") == (200, []), "a node without the registry's listener has an empty registry")
        got = [web.settle("registry", **body)[0] for body in ({}, {"target": 1}, {"target": "subjects"})]
        check(got == [400] * 3, "a call of the registry needs a path", got)
        check(web.get("registry", target="/" + "x" * 9000)["status"] == 414, "a long target gets the registry's error")
        check(web.post("kafka", api="Metadata", node=7)[0] == 502, "a node that does not exist is an error")
        with connect(b) as s, s.makefile("rb") as f:
            s.sendall(raw_post("traffic") + b"GET /metrics HTTP/1.1\r\nHost: a\r\n\r\n" + raw_post("traffic")
                      + b"GET /live HTTP/1.1\r\nHost: a\r\nConnection: close\r\n\r\n")
            text = f.read()
        check(text.count(b"HTTP/1.1 200") == 4 and text.endswith(b"live\n"), "pipelined requests are served in order")
        with connect(b) as s, s.makefile("rb") as f:
            s.sendall(b"GET /metrics HTTP/1.0\r\n\r\n")
            s.shutdown(socket.SHUT_WR)
            check(b" 200 " in f.readline(), "a client that has finished sending still gets its scrape")
        check(b.stop() == 0, "the node stops cleanly")


@pytest.mark.namespaces("net")
def test_switches(fluxmq):
    """It listens on all addresses, so it runs in a network namespace of its own."""
    for host, enable, expected in [("0.0.0.0", "auto", 404), ("0.0.0.0", "true", 200), ("127.0.0.1", "false", 404)]:
        with Broker(fluxmq=fluxmq, properties={"console.enable": enable}) as b:
            b.wrapper = ["sh", "-c", f'exec "$@" --override metrics.listener={host}:{b.metrics_port}', "sh"]
            b.start()
            got = [Client(b).request("GET", path)[0] for path in ("/", "/api/session", "/metrics")]
            check(got == [expected, expected, 200], f"on {host}, console.enable={enable} gives {expected}", got)
    done = subprocess.run([fluxmq, "server", "--print-config", "--override", "console.listener.name=NONE"],
                          capture_output=True, text=True)
    check(done.returncode == 2 and "console.listener.name" in done.stderr, "an unknown listener is refused", done)


def test_with_tls(fluxmq):
    with tempfile.TemporaryDirectory() as folder:
        identity = Authority(folder).issue("/CN=node", ["127.0.0.1"])
        for protocol in ("SASL_SSL", "SSL"):
            with acl_wire.SecuredBroker([], fluxmq=fluxmq, properties={
                **identity.properties(), "ssl.client.auth": "required",
                "listener.security.protocol.map": f"CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT,USERS:{protocol}",
                "listener.name.users.sasl.enabled.mechanisms": "SCRAM-SHA-512",
            }) as b:
                del b.properties["listener.name.users.plain.sasl.jaas.config"]
                if protocol == "SSL":
                    del b.properties["listener.name.users.sasl.enabled.mechanisms"]
                b.start()
                if protocol == "SSL":
                    check(Client(b).request("GET", "/api/status")[0] == 403, "with client certificates, it is closed")
                else:
                    scram_over_tls(b)


def scram_over_tls(b):
    with b.connect() as conn:
        sasl_wire.alter_users(conn, [sasl_wire.credential("carol", "SCRAM-SHA-512", "first")])
        web = Client(b).log_in("carol", "first")
        check(len(web.kafka("DescribeCluster")["brokers"]) == 1, "a SCRAM user logs in over TLS")
        check([Client(b).settle("login", **fields)[0] for fields in (
            {"user": "carol", "password": "first\0more"}, {"user": "carol\0more", "password": "first"})] == [400, 400],
            "a zero character does not end a password or a name")
        other = Client(b).log_in("carol", "first")
        sasl_wire.alter_users(conn, [sasl_wire.credential("carol", "SCRAM-SHA-512", "second", 4097)])
        patiently(lambda: sasl_wire.describe_users(conn)["carol"][2] == [(2, 4097)], PATIENCE)
    check(web.settle("status")[0] == 401 and web.post("kafka", api="Metadata")[0] == 401,
          "after a change of the password, the next connection ends the session")
    check(other.settle("kafka", api="Metadata")[0] == 401, "a connection that was kept is not used either")


def test_with_oauth(fluxmq):
    with tempfile.TemporaryDirectory() as folder, Provider(folder) as provider, acl_wire.SecuredBroker(
            ["alice"], fluxmq=fluxmq, properties=provider.properties()) as b:
        b.properties.update({
            "listener.name.users.sasl.enabled.mechanisms": "PLAIN,OAUTHBEARER", "super.users": "User:dave"})
        web = Client(b.start())

        def log_in(seconds):
            return web.settle("login", mechanism="OAUTHBEARER", password=provider.token("dave", seconds))

        web.token = patiently(lambda: log_in(3600)[1].get("token"), PATIENCE)  # once the node has the keys
        check(web.settle("traffic")[0] == 200, "an OAuth token logs in as its subject")
        check(log_in(-3600)[0] == 401, "an expired token does not")
        check(web.settle("login", mechanism="OAUTHBEARER", password=provider.token("dave") + "\1a=b")[0] == 400,
              "nor does a token with more text after it")


def logins(c):
    web = Client(c.nodes[1], source="127.0.0.2")
    for token in (None, "0" * 64):
        web.token = token
        got = {web.post(route, api="Metadata")[0] for route in ("status", "kafka", "records", "registry",
                                                                  "traffic")}
        check(got == {401}, f"with the token {token and 'of no session'}, no route has data", got)
    check(web.post("session")[1] == {"needsLogin": True, "mechanisms": ["PLAIN"]}, "the login page learns nothing more")
    check(web.settle("login", user="admin", password="x") == web.settle("login", user="unknown", password="x")
          == (401, {"error": "The cluster does not accept this login."}),
          "a wrong password and an unknown user look the same")
    patiently(lambda: web.post("login", user="admin", password="wrong")[0] == 429, PATIENCE)
    other = Client(c.nodes[1]).log_in("alice")
    check(other.get("session")["user"] == "alice", "guessing is stopped, and another address still logs in")
    other.get("logout")
    check(other.post("kafka", api="Metadata")[0] == 401, "a token is useless after the logout")


def read(web, c, topic, offset=0, **more):
    return web.get("records", node=c.leader(topic), topic=topic, partition=0, offset=offset, **more)


def read_all(web, c, topic):
    records, page = [], {"nextOffset": 0, "highWatermark": 1}
    while page["nextOffset"] < page["highWatermark"]:
        page = read(web, c, topic, page["nextOffset"])
        assert page["errorCode"] == 0, page
        records += page["records"]
    return records


def records(c):
    web = Client(c.nodes[1 + c.leader("orders") % 3]).log_in("admin")
    page = read(web, c, "orders", 15, limit=3)
    check([data(r["key"]) for r in page["records"]] == [b"order-15", b"order-16", b"order-17"]
          and page["nextOffset"] == 18, "records come from another node, from the middle of a batch", page)
    markup, _, binary, tombstone, large, _, bomb, last = read_all(web, c, "payloads")
    check(data(markup["headers"][0]["key"]) == fixture.MARKUP.encode() and data(binary["value"]) == fixture.BINARY
          and tombstone["value"] is None, "headers, binary values and null arrive unchanged")
    check(large["value"]["size"] == 200000 and len(data(large["value"])) == 65536, "a large value is truncated")
    check("too large" in bomb["unreadable"] and data(last["key"]) == b"last", "a huge record is skipped, with a note")
    expected = {b"kept": "committed", b"dropped": "aborted", b"pending": "unstable"}
    patiently(lambda: expected.items() <= {data(r["value"]): r["transaction"]
                                           for r in read_all(web, c, "ledger")}.items(), PATIENCE)
    check(sum(web.get("traffic", node=i)["recordsIn"] for i in c.nodes) >= 120, "every node reports its traffic")


def few_rights(c):
    web = Client(c.nodes[1]).log_in("alice")
    names = {t["name"] for t in web.kafka("Metadata", topics=None)["topics"]}
    check(names == {"orders", "payloads"}, "a user sees only the topics of their ACLs", names)
    check(len(read(web, c, "orders")["records"]) == 120, "they read a topic with Read")
    for topic in ("payloads", "secret"):
        page = read(web, c, topic)
        check(page["errorCode"] == acl_wire.TOPIC_DENIED and not page["records"], f"they cannot read {topic}", page)
    groups = {g["groupId"] for i in c.nodes for g in web.kafka("ListGroups", i)["groups"]}
    check(groups == {"billing"}, "they see only their group", groups)
    check(web.settle("status")[0] == web.settle("traffic")[0] == 403, "they get neither health nor traffic")
    near, far = (Client(c.nodes[1], source).log_in("local") for source in ("127.0.0.1", "127.0.0.3"))
    check([x.settle("kafka", api="Metadata")[0] for x in (near, far)] == [200, 403],
          "an ACL for the node's address does not serve a browser at another address")


def decoded(web, c):
    """The records of schemas.produce(). A busy machine may use up a page's time, so the page is read again."""
    def attempt():
        page = web.get("records", node=c.leader("orders", 1), topic="orders", partition=1, offset=0, decode=True)
        return len(page["records"]) == 8 and "s for decoding" not in json.dumps(page) and page["records"]
    return patiently(attempt, PATIENCE, pause=0.1)


def schema_registry(c):
    ids = schemas.register(c)
    schemas.produce(c, ids)
    admin, alice = Client(c.nodes[2]).log_in("admin"), Client(c.nodes[2]).log_in("alice")
    subjects = "/subjects?subjectPrefix=%3A*%3A&deleted=true"
    everything = registry(admin, subjects)
    check({schemas.HOSTILE_SUBJECT, ":.staging:orders-value", "retired", "secret-value"} <= set(everything[1]),
          "the registry lists the subjects of all contexts", everything)
    check(registry(admin, "/subjects/none/versions")[1]["error_code"] == 40401, "its errors are passed on")
    got = registry(admin, "/subjects/money/versions/1", method="DELETE", body="{}")
    check(got[1]["id"] == ids.money and registry(admin, subjects) == everything, "each call is a GET", got)
    check(admin.get("registry", target=f"/schemas/ids/{ids.click}/schema")["body"].startswith("syntax"),
          "a body that is not JSON is passed on too")
    got = registry(alice, "/subjects")
    check(got == (200, ["orders-key", "orders-value", "payloads-value", ":.staging:orders-value"]),
          "a user sees only the subjects of her topics", got)
    got = [registry(alice, t)[0] for t in ("/subjects/secret-value/versions/1", f"/schemas/ids/{ids.secret}")]
    check(set(got) <= {403, 404}, "she gets no other schema, by subject or by id", got)

    avro, protobuf, header, profile, truncated, unknown, secret, plain = decoded(admin, c)
    check(avro["key"]["schema"] == {"id": ids.key, "format": "AVRO", "json": '"order-1"'}, "a key is decoded", avro)
    for what, record, expected in [
        ("Avro with a reference", avro, {"id": schemas.BIG, "note": fixture.MARKUP, "total": {"cents": 1250}}),
        ("Protobuf", protobuf, {"page": "/cart", "count": 3}),
        ("Protobuf with a GUID in a header", header, {"page": "/cart", "count": 3}),
        ("JSON", profile, {"9": "nine", "1": 2**64 - 1}),
        ("another topic's schema", secret, {"codeword": "swordfish"}),
    ]:
        check(json.loads(record["value"]["schema"].get("json", "null")) == expected, f"{what} is decoded", record)
    check(header["value"]["schema"]["guid"] == ids.click_guid and "schema" not in plain["value"],
          "a field names the schema of its frame, if it has one")
    check("note" in truncated["value"]["schema"]["error"] and "no schema 999999" in unknown["value"]["schema"]["error"]
          and data(unknown["value"]).endswith(b"abc"), "a failure has the bytes and the reason", (truncated, unknown))
    page = admin.get("records", node=c.leader("orders", 1), topic="orders", partition=1, offset=0)
    check(page["records"][0]["value"] == {k: avro["value"][k] for k in ("size", "base64")}, "decoding is optional")
    check(not any("schema" in r["value"] for r in read(admin, c, "ledger", decode=True)["records"]),
          "a transaction marker is not taken for a frame")
    page = admin.get("records", node=c.leader("orders", 1), topic="orders", partition=1, offset=0, limit=1,
                     decode=True, context=".staging")
    check(page["records"][0]["key"]["schema"].get("json") != '"order-1"', "another context has other ids", page)
    hers = decoded(alice, c)
    check(hers[3] == profile and "error" in hers[6]["value"]["schema"] and "codeword" not in json.dumps(hers),
          "a user's records are decoded only with the schemas that she may read", hers)


def hanging_node(c):
    """All threads of the console wait for a node that hangs. Then their clients go, and the node stops."""
    b, web = c.nodes[1], Client(c.nodes[1]).log_in("admin")
    c.pause(3)
    crowd = [connect(b) for _ in range(40)]
    for s in crowd:
        s.sendall(raw_post("traffic", web.token, node=3))
    check([web.request("GET", path)[0] for path in ("/live", "/metrics", "/")] == [200] * 3,
          "/live, /metrics and / respond while calls wait")
    check(threads(b).count("fluxmq-console") <= 4, "the console has at most four threads")
    crowd += [connect(b) for _ in range(100)]
    for s in crowd[40:]:
        s.sendall(b"GET /metrics HTTP/1.1\r\nHost: a\r\n\r\n")
    for s in crowd:
        s.close()
    check(web.request("GET", "/live")[0] == 200, "/live responds after those clients have gone")
    c.resume(3)
    check(c.stop(1) == 0, "the node stops cleanly")


def test_three_nodes(fluxmq):
    # With the long session, a busy machine does not move leaders in the middle of a check.
    with fixture.secured_cluster(fluxmq, {"broker.session.timeout.ms": 60000}) as c:
        c.start()
        fixture.create_topics(c)
        fixture.fill(c)
        for test in (logins, records, few_rights, schema_registry, hanging_node):
            test(c)


@pytest.mark.slow
@pytest.mark.old_release(10)
def test_beside_an_older_node(options):
    with Cluster(fluxmq=options.old) as c:
        c.start()
        c.create("orders", replicas=[[2]])
        fixture.produce(c, "orders", 0, [(None, schemas.frame(1) + b"abc", [])])
        fixture.upgrade(c, 1, options.fluxmq)
        web = Client(c.nodes[1])
        status, result = web.post("registry", target="/subjects", node=2)
        check(status == 502 and "older release" in result["error"], "an older node has no registry", result)
        (record,) = read(web, c, "orders", decode=True)["records"]
        check("older release" in record["value"]["schema"]["error"] and data(record["value"]).endswith(b"abc"),
              "its records keep their bytes, and get that reason", record)
