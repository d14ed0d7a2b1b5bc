"""The schema registry's HTTP listener: its keys, what it makes of HTTP, its limits, and its start and stop."""

import json
import resource
import socket
import subprocess
from contextlib import ExitStack, suppress

import pytest

from tests.support.harness.broker import Broker
from tests.support.harness.cluster import Cluster
from tests.support.harness.registry import CONTENT_TYPE, Registry, basic
from tests.support.harness.wait import patiently

MIB = 1 << 20
OPEN = "fluxmq_schema_registry_connections"
DROPPED = 'fluxmq_schema_registry_connections_dropped_total{limit="%s"}'
STRING = json.dumps({"schema": '"string"'}).encode()


class Raw:
    """A connection that sends exactly the given bytes."""

    def __init__(self, node, receive_buffer=None):
        self.sock = socket.socket()
        if receive_buffer:
            self.sock.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, receive_buffer)
        self.sock.settimeout(60)
        self.sock.connect((node.host, node.registry_port))
        self.file = self.sock.makefile("rb")

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.file.close()
        self.sock.close()

    def send(self, data):
        self.sock.sendall(data)
        return self

    def response(self, has_body=True):
        """Returns the status and the body."""
        status, length = int(self.file.readline().split()[1]), 0
        while (line := self.file.readline()).strip():
            if line.lower().startswith(b"content-length:"):
                length = int(line.split(b":")[1])
        return status, self.file.read(length) if has_body else b""

    def is_closed(self):
        try:
            return self.file.read(1) == b""
        except ConnectionError:
            return True


def head(method, path, *lines):
    return "\r\n".join([f"{method} {path} HTTP/1.1", "Host: localhost", *lines, "", ""]).encode()


def post(subject, body=STRING):
    return head("POST", f"/subjects/{subject}/versions", f"Content-Length: {len(body)}") + body


@pytest.fixture
def node(fluxmq):
    with Broker(fluxmq=fluxmq, registry=True) as b:
        Registry(b.start()).wait_ready().close()
        yield b
        assert b.stop() == 0, b.log_tail()


def test_keys(fluxmq):
    def load(*settings, **variables):
        words = [word for setting in settings for word in ("--override", setting)]
        return subprocess.run([fluxmq, "server", "--print-config", *words], env=variables, capture_output=True,
                              text=True, check=False)

    on, protocol = "schema.registry.listener=0.0.0.0:8081", "schema.registry.security.protocol="
    sasl = ["listeners=SASL_PLAINTEXT://localhost:9092", "inter.broker.listener.name=SASL_PLAINTEXT",
            "sasl.enabled.mechanisms=SCRAM-SHA-512"]
    controller = ["process.roles=controller", "node.id=1", "listeners=CONTROLLER://localhost:9093",
                  "controller.listener.names=CONTROLLER", "controller.quorum.voters=1@localhost:9093"]
    assert "schema.registry.listener=[::1]:8081" in load(KAFKA_SCHEMA_REGISTRY_LISTENER="[::1]:8081").stdout
    for code, text, settings in [
        (2, "expected host:port, or none", ["schema.registry.listener=http://localhost:8081"]),
        (2, "and PLAINTEXT would bind the same port 9092", ["schema.registry.listener=:9092"]),
        (2, "and metrics.listener would bind the same port", ["schema.registry.listener=127.0.0.1:9644"]),
        (2, "must be set, because the listener SASL_PLAINTEXT uses", [on, *sasl]),
        (2, "must be set, because a controller cannot tell", [on, *controller]),
        (2, "the listener REGISTRY uses TLS but has no private key", [on, protocol + "SSL"]),
        (2, "schema.registry.security.protocol", [on, "schema.registry.security.protocl=SASL_SSL"]),
        (2, "would ask for no login", [on, "schema.registry.sasl.listener.name=USERS"]),
        (2, "this node's SASL listeners", [on, protocol + "SASL_PLAINTEXT", "schema.registry.sasl.listener.name=X"]),
        (0, "every client may change and delete schemas", [on, *sasl, protocol + "PLAINTEXT"]),
        (0, "send their passwords unencrypted", [on, *sasl, protocol + "SASL_PLAINTEXT"]),
        (0, "schema.registry.listener", ["schema.registry.listeners=localhost:8081"]),
    ]:
        done = load(*settings)
        assert done.returncode == code and text in done.stderr, (settings, done.stderr)


def test_taken_port_stops_the_start(fluxmq):
    with Broker(fluxmq=fluxmq, registry=True) as b, socket.create_server((b.host, b.registry_port)):
        assert b.start(wait=False).process.wait(60) == 1
        assert f"schema.registry.listener {b.host}:{b.registry_port}: Address already in use" in b.log_tail()


def test_forms_of_requests(node):
    with Raw(node) as c:
        c.send(head("POST", "/subjects/a/versions", f"Content-Length: {len(STRING)}", "Expect: 100-continue"))
        assert c.response()[0] == 100
        assert json.loads(c.send(STRING).response()[1])["id"] == 1
        chunks = b"".join(b"1\r\n%c\r\n" % byte for byte in STRING) + b"0\r\n\r\n"
        assert c.send(head("POST", "/subjects/b/versions", "Transfer-Encoding: chunked") + chunks).response()[0] == 200
        assert c.send(head("HEAD", "/schemas/ids/1")).response(has_body=False)[0] == 200
        # Pipelined requests keep their order, whether they are answered at once or later.
        c.send(b"".join(post(f"p{i}") + head("GET", "/schemas/ids/1/schema") + head("GET", f"/subjects/p{i}/versions")
                        for i in range(20)))
        for _ in range(20):
            assert [c.response()[1] for _ in range(3)][1:] == [b'"string"', b"[1]"]
        assert c.send(head("GET", "http://localhost/subjects?subjectPrefix=b")).response() == (200, b'["b"]')

    r = Registry(node)
    for kind in (CONTENT_TYPE, "application/vnd.schemaregistry+json", "Application/JSON; charset=utf-8"):
        assert r.call("POST", "/subjects/a", STRING, {"Content-Type": kind})[0] == 200
    for accept, kind in [("*/*", CONTENT_TYPE), ("application/json, text/plain, */*", "application/json"),
                         (f"application/json, {CONTENT_TYPE}", CONTENT_TYPE)]:
        assert r.call("GET", "/subjects", None, {"Accept": accept})[0] == 200
        assert r.response_headers["Content-Type"] == kind


def test_web_pages_change_nothing(node):
    r = Registry(node)
    for status, headers in [(415, {"Content-Type": "text/plain"}), (415, {"Content-Type": "multipart/form-data"}),
                            (415, {"Content-Type": "application/x-www-form-urlencoded"}),
                            (403, {"Origin": "null"}), (403, {"Sec-Fetch-Site": "cross-site"}),
                            (403, {"Host": "rebound.example:8081"})]:
        found, body = r.call("POST", "/subjects/a/versions", STRING, headers)
        assert (found, body["error_code"]) == (status, status), headers
    assert r.call("GET", "/subjects", None, {"Host": "rebound.example"})[0] == 403
    assert r.call("OPTIONS", "/subjects/a", None, {"Origin": "http://page.example"})[0] == 405
    assert r.get("/subjects") == []


def test_malformed_requests(node):
    hidden = post("smuggled")
    for status, request in [
        (400, b"\x16\x03\x01 no HTTP\r\n\r\n"),
        (400, head("POST", "/subjects/a", "Content-Length: -1")),
        (400, head("GET", "/subjects", "X: " + "x" * 40000)),
        (400, head("HEAD", "/subjects", f"Content-Length: {len(hidden)}") + hidden),
        (400, head("POST", "/subjects/a", "Content-Length: 0", f"Content-Length: {len(hidden)}") + hidden),
        (400, head("POST", "/subjects/a", f"Content-Length : {len(hidden)}") + hidden),
        (400, head("POST", "/subjects/a", "Transfer-Encoding: gzip, chunked") + b"0\r\n\r\n" + hidden),
        (400, head("POST", "/subjects/a", "Transfer-Encoding: chunked", "Content-Length: 99") + b"0\r\n\r\n" + hidden),
        (405, head("TRACE", "/", f"Content-Length: {len(hidden)}") + hidden),
        (413, head("POST", "/subjects/a", f"Content-Length: {5 * MIB}") + bytes(5 * MIB)),
    ]:
        with Raw(node) as c:
            assert c.send(request).response(not request.startswith(b"HEAD"))[0] == status, request[:99]
            assert c.is_closed(), request[:99]
    r = Registry(node)
    assert r.call("GET", "/subjects/" + "a" * 9000)[1]["error_code"] == 414
    assert r.call("POST", "/subjects/a/versions", b" " * (3 * MIB) + STRING)[1]["error_code"] == 42209
    assert r.call("POST", "/subjects/a/versions", STRING, {"Content-Encoding": "gzip"})[0] == 415
    assert r.get("/subjects") == []
    assert r.call("POST", "/subjects/a/versions", STRING.rjust(3 * MIB))[0] == 200


def test_many_connections(fluxmq):
    """With 8,192 descriptors, the node has room for about 1,400 of them."""
    resource.setrlimit(resource.RLIMIT_NOFILE, (resource.getrlimit(resource.RLIMIT_NOFILE)[1],) * 2)
    limit = ["sh", "-c", 'ulimit -n 8192 && exec "$@"', "sh"]
    with Broker(fluxmq=fluxmq, registry=True, wrapper=limit) as b, ExitStack() as stack:
        r = Registry(b.start()).wait_ready()
        r.register("a", '"string"')
        clients = [stack.enter_context(Raw(b)) for _ in range(1000)]
        for c in clients:
            c.send(head("GET", "/schemas/ids/1"))
        assert all(c.response()[0] == 200 for c in clients)
        assert (b.metric(OPEN), b.metric(DROPPED % "connections")) == (1001, 0)
        for _ in range(1000):  # Requests that never end take the place of the oldest connections.
            stack.enter_context(Raw(b)).send(b"GET /subj")
        assert Registry(b).get("/subjects") == ["a"]
        assert clients[0].is_closed() and b.metric(OPEN) < 1500 and b.answers()
        assert b.stop() == 0


def test_buffered_bytes_are_bounded(node):
    r = Registry(node)
    for i in range(12):
        r.register(f"s{i}", {"type": "fixed", "name": "F", "size": i + 1, "doc": "d" * 900000})
    with ExitStack() as stack:
        small = stack.enter_context(Raw(node)).send(post("small")[:-1])
        for _ in range(40):  # 120 MiB of bodies that never end, of which 21 fit
            with suppress(ConnectionError):
                stack.enter_context(Raw(node)).send(post("large", b" " * (3 * MIB))[:-1])
        patiently(lambda: node.metric(DROPPED % "bytes") >= 19, what="uploads are dropped")
        assert small.send(STRING[-1:]).response()[0] == 200
    patiently(lambda: node.metric(OPEN) == 1, what="the connections close")
    before = node.metric(DROPPED % "bytes")
    with ExitStack() as stack:
        for _ in range(12):  # 130 MB of responses that are not read
            assert stack.enter_context(Raw(node, 4096)).send(head("GET", "/schemas")).sock.recv(12) == b"HTTP/1.1 200"
        assert node.metric(DROPPED % "bytes") >= before + 3
        assert len(r.get("/schemas")) == 13
    with Raw(node, 4096) as c, pytest.raises(ConnectionError):  # It sends without reading.
        for _ in range(100):
            c.send(head("GET", "/schemas") * 10000)


def test_start_and_stop_with_calls_in_flight(fluxmq):
    with Cluster(fluxmq=fluxmq, registry=True) as c:
        first = c.nodes[1]
        c.launch([1])
        patiently(lambda: "schema registry on http://" in first.log_tail(), what="the port opens")
        r = Registry(first)
        assert r.call("GET", "/subjects")[0] == 503 and r.response_headers["Retry-After"] == "1"
        c.start([2, 3])
        assert r.wait_ready().register("a", '"string"') == 1
        observer = c.add(4)
        c.start([4])
        assert Registry(observer).wait_ready().register("b", '"long"') == 2

        # Without a quorum, a registration stays in flight. Some clients leave, and others wait for the stop.
        c.pause(2)
        c.pause(3)
        with ExitStack() as stack:
            for i in range(20):
                with Raw(first) as leaving:
                    leaving.send(post(f"left{i}"))
            waiting = [stack.enter_context(Raw(first)).send(post(f"waiting{i}")) for i in range(5)]
            assert r.get("/schemas/ids/1")["schema"] == '"string"'
            first.process.terminate()
            patiently(lambda: "SIGTERM" in first.log_tail(), what="the stop begins")
            c.resume(2)
            c.resume(3)
            assert first.process.wait(60) == 0, first.log_tail()
            for i, w in enumerate(waiting):
                if w.file.peek(1) and w.response()[0] == 200:
                    assert Registry(c.nodes[2]).get(f"/subjects/waiting{i}/versions") == [1]


def test_dedicated_controller(fluxmq):
    with Broker(fluxmq=fluxmq, registry=True) as b:
        b.properties = {"process.roles": "controller", "listeners": f"CONTROLLER://{b.host}:{b.controller_port}",
                        "advertised.listeners": f"CONTROLLER://{b.host}:{b.controller_port}",
                        "inter.broker.listener.name": ""}
        r = Registry(b.start(wait=False)).wait_ready()
        assert r.get(f"/schemas/ids/{r.register('a', {'type': 'long'})}")["schema"] == '"long"'
        assert b.stop() == 0

        # A secured registry turns the audit log on, although no other listener of the node is secured.
        b.properties["schema.registry.security.protocol"] = "SASL_PLAINTEXT"
        assert Registry(b.start(wait=False), basic("alice", "guess")).wait_ready().call("GET", "/subjects")[0] == 401
        assert b.stop() == 0 and '"event":"authentication_failed"' in b.log_since_start()
