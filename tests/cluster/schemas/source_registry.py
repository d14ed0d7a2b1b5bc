"""A small registry on loopback, as the source of `fluxmq schema import`. A test can make any response faulty.

It has only the routes that every registry has, and it ignores `offset`. It has no GUIDs, no contexts and no modes.
"""

import json
import ssl
import threading
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from urllib.parse import unquote, urlsplit

NOT_FOUND = 404, {"error_code": 40401, "message": "not found"}


class Handler(BaseHTTPRequestHandler):
    def do_GET(self):
        source = self.server.source
        source.requests.append((self.path, self.headers["Authorization"]))
        status, body, *headers = source.respond(self.path, self.headers["Authorization"])
        body = body if isinstance(body, bytes) else json.dumps(body).encode()
        self.send_response(status)
        for name, value in {"Content-Length": len(body), **dict(headers)}.items():
            self.send_header(name, str(value))
        self.end_headers()
        self.wfile.write(body)

    def log_message(self, *_):
        pass


class SourceRegistry:
    """identity: the server's certificate, for HTTPS. It then asks for a client's certificate of the same authority."""

    def __init__(self, identity=None, authorization=None):
        self.versions = {}  # by subject and version
        self.deleted = set()
        self.configs = {"": {"compatibilityLevel": "BACKWARD"}}
        self.faults = {}  # by path: a status, a body and headers; or a list of those, each of which is sent once
        self.requests = []
        self.authorization = authorization
        self.server = ThreadingHTTPServer(("127.0.0.1", 0), Handler)
        self.server.source = self
        self.url = f"{'https' if identity else 'http'}://127.0.0.1:{self.server.server_port}"
        if identity:
            context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
            context.load_cert_chain(identity.store)
            context.load_verify_locations(identity.authority.certificate)
            context.verify_mode = ssl.CERT_REQUIRED
            self.server.socket = context.wrap_socket(self.server.socket, server_side=True)

    def __enter__(self):
        threading.Thread(target=self.server.serve_forever, args=(0.02,), daemon=True).start()
        return self

    def __exit__(self, *_):
        self.server.shutdown()
        self.server.server_close()

    def add(self, subject, version, schema_id, schema='"string"', uses=(), deleted=False, **members):
        references = [{"name": name, "subject": name, "version": number} for name, number in uses]
        self.versions[subject, version] = {"subject": subject, "version": version, "id": schema_id, "schema": schema,
                                           "references": references, **members}
        if deleted:
            self.deleted.add((subject, version))

    def respond(self, target, authorization):
        path, query = urlsplit(target)[2:4]
        fault = self.faults.get(path)
        if self.authorization != authorization:
            return 401, b"<html>Unauthorized</html>"
        if fault:
            return fault.pop(0) if isinstance(fault, list) else fault
        shown = [key for key in self.versions if "deleted=true" in query or key not in self.deleted]
        match [unquote(part) for part in path.split("/")[1:]]:
            case ["subjects"]:
                return 200, sorted({subject for subject, _ in shown})
            case ["subjects", name, "versions"] if any(subject == name for subject, _ in shown):
                return 200, [version for subject, version in shown if subject == name]
            case ["subjects", name, "versions", number] if (name, int(number)) in shown:
                return 200, self.versions[name, int(number)]
            case ["config", *name] if "".join(name) in self.configs:
                return 200, self.configs["".join(name)]
        return NOT_FOUND
