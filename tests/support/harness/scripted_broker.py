"""A server that speaks Kafka's protocol and says what a test tells it to.

    with ScriptedBroker() as broker:
        broker.answers["ListGroups"] = {"Groups": [{"GroupId": "g"}]}
        broker.answers["Metadata"] = Raw(b"HTTP/1.1 400")

An answer is a response as in wire/schema.py, a Raw, or a function of the request that returns one of these. An API
without an answer gets a response with the schema's defaults.
"""

import contextlib
import socketserver
import struct
import threading
import time
from typing import NamedTuple

from tests.support.harness.wire import schema
from tests.support.harness.wire.primitives import Reader, Writer

APIS = ("ApiVersions Metadata Fetch ListOffsets ListGroups DescribeGroups DescribeConfigs DescribeLogDirs DescribeAcls "
        "ListTransactions DescribeProducers DescribeUserScramCredentials DescribeClientQuotas DescribeDelegationToken "
        "DescribeCluster SaslHandshake SaslAuthenticate").split()


class Raw(NamedTuple):
    """Bytes in place of a frame. Without bytes, the server stays silent."""
    data: bytes = b""
    closes: bool = False


class _Handler(socketserver.StreamRequestHandler):
    def handle(self):
        with contextlib.suppress(OSError):
            while len(length := self.rfile.read(4)) == 4 and (size := int.from_bytes(length, "big")) < 1 << 20:
                reply = self.server.broker.reply(self.rfile.read(size))
                self.wfile.write(reply.data)
                if reply.closes:
                    return


class ScriptedBroker:
    def __init__(self):
        self.server = socketserver.ThreadingTCPServer(("127.0.0.1", 0), _Handler)
        self.server.daemon_threads, self.server.broker = True, self
        self.port = self.server.server_address[1]
        self.bootstrap = f"127.0.0.1:{self.port}"
        self.names = {schema.api(name).key: name for name in APIS}
        self.newest = dict.fromkeys(APIS, 99)  # the versions that it offers
        self.metadata = {"ClusterId": "scripted", "Brokers": [{"NodeId": 1, "Host": "127.0.0.1", "Port": self.port}]}
        self.requests = []  # (API, version, monotonic time)
        self.answers = {}
        threading.Thread(target=self.server.serve_forever, args=(0.05,), daemon=True).start()

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.server.shutdown()
        self.server.server_close()

    def _default(self, name):
        if name == "ApiVersions":
            return {"ApiKeys": [{"ApiKey": key, "MinVersion": 0, "MaxVersion": self.newest[api]}
                                for key, api in self.names.items() if api in self.newest]}
        return self.metadata if name == "Metadata" else {}

    def reply(self, frame):
        r = Reader(frame)
        name, version, correlation_id = self.names[r.i16()], r.i16(), r.i32()
        self.requests.append((name, version, time.monotonic()))
        r.string()
        api = schema.api(name)
        r.flexible = version in api.request.flexible
        r.tags()
        answer = self.answers.get(name, self._default(name))
        if callable(answer):
            answer = answer(schema.decode_request(name, version, r))
        if isinstance(answer, Raw):
            return answer
        w = Writer(version in api.response.flexible)
        w.i32(correlation_id)
        if name != "ApiVersions":
            w.tags()
        data = w.bytes() + schema.encode_response(name, version, answer)
        return Raw(struct.pack(">i", len(data)) + data)
