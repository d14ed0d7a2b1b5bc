"""A proxy between the operator and the API server. It passes the operator's own token on."""

import contextlib
import http.client
import http.server
import re
import ssl
from dataclasses import dataclass

from tests.cluster.containers.network import in_background

PATH = re.compile(r"((?:/api|/apis/[^/]+)/[^/]+(?:/namespaces/([^/]+))?/([^/]+)(?:/([^/]+))?)(?:/([^/]+))?")
DENIAL = re.compile(rb'cannot \w+ resource [ -~]*|attempting to grant RBAC')
OWN_HEADERS = ("content-length", "transfer-encoding", "connection")


@dataclass
class Write:
    """A request other than GET. If it creates an object, `name` is empty."""

    method: str
    path: str  # without the subresource
    namespace: str
    resource: str
    name: str
    subresource: str
    status: int = 0

    def __repr__(self):
        return f"{self.method} {'/'.join(filter(None, (self.resource, self.name, self.subresource)))} {self.status}"

    @property
    def has_succeeded(self):
        return 200 <= self.status < 300


class Handler(http.server.BaseHTTPRequestHandler):
    protocol_version, disable_nagle_algorithm = "HTTP/1.1", True

    def handle(self):
        def serve():
            with contextlib.suppress(OSError, http.client.HTTPException):  # The operator may be killed at any time.
                super(Handler, self).handle()
        self.server.noting_failure(serve)

    def do_GET(self):
        if "watch=true" in self.path:
            self.stream()
        else:
            self.forward(None)
            self.respond()

    def do_POST(self):
        data = self.rfile.read(int(self.headers.get("Content-Length", 0)))
        path, _, query = self.path.partition("?")
        write, self.response = Write(self.command, *PATH.fullmatch(path).groups("")), None
        if "dryRun=" in query or write.resource == "leases":
            self.forward(data)
        else:
            self.server.on_write(write, lambda: self.forward(data))
        if self.response:
            self.respond()
        else:
            self.close_connection = True

    do_PUT = do_PATCH = do_DELETE = do_POST

    def forward(self, data):
        self.response, self.body = self.server.plane.exchange(self.command, self.path, data, dict(self.headers))
        return self.response.status

    def send_head(self, *framing):
        self.send_response_only(self.response.status)
        for name, value in self.response.getheaders():
            if name.lower() not in OWN_HEADERS:
                self.send_header(name, value)
        self.send_header(*framing)
        self.end_headers()

    def respond(self):
        if self.response.status == http.client.FORBIDDEN and (denial := DENIAL.search(self.body)):
            self.server.denials.append(f"the operator lacks a right: {self.command} {self.path}: {denial[0].decode()}")
        self.send_head("Content-Length", len(self.body))
        self.wfile.write(self.body)

    def stream(self):
        with contextlib.closing(self.server.plane.connect(timeout=None)) as conn:
            conn.request("GET", self.path, headers=dict(self.headers))
            self.response = conn.getresponse()
            if self.response.status != http.client.OK:
                self.body = self.response.read()
                self.respond()
                return
            self.send_head("Connection", "close")
            while data := self.response.read1():
                self.wfile.write(data)


class ApiProxy(http.server.ThreadingHTTPServer):
    """on_write(write, forward) may call forward(), which returns the status. The operator gets the response later."""

    request_queue_size = 128

    def __init__(self, plane, on_write, noting_failure):
        super().__init__(("127.0.0.1", 0), Handler)
        self.plane, self.on_write, self.noting_failure, self.denials = plane, on_write, noting_failure, []
        tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        tls.load_cert_chain(plane.identity.store)
        self.socket = tls.wrap_socket(self.socket, server_side=True, do_handshake_on_connect=False)
        in_background(self.serve_forever, None)
