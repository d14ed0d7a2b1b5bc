"""A client of the schema registry's REST API, over one keep-alive connection.

    with Cluster(fluxmq=binary, registry=True) as c:        # or Broker(..., registry=True)
        c.start()
        r = Registry(c.nodes[1]).wait_ready()
        schema_id = r.register("orders-value", '"string"')
        r.get("/schemas/ids/%d" % schema_id)                # the JSON, or it raises RegistryError
        status, body = r.call("GET", "/subjects/none/versions")
"""

import base64
import http.client
import json
import select
import urllib.parse

from tests.support.harness.wait import patiently

CONTENT_TYPE = "application/vnd.schemaregistry.v1+json"


class RegistryError(Exception):
    """A response whose status is not 2xx. `code` is the API's error_code, or None."""

    def __init__(self, status, body):
        super().__init__("HTTP %d: %s" % (status, body))
        self.status = status
        self.code = body.get("error_code") if isinstance(body, dict) else None
        self.message = body.get("message", "") if isinstance(body, dict) else str(body)


def quote(subject):
    """A subject as one segment of a path."""
    return urllib.parse.quote(subject, safe="")


def basic(user, password):
    """The value of an Authorization header."""
    return "Basic " + base64.b64encode(("%s:%s" % (user, password)).encode()).decode()


class Registry:
    """node: a Broker with registry=True, or a URL. tls: an ssl.SSLContext. One thread at a time may use it."""

    def __init__(self, node, authorization=None, tls=None, timeout=60.0):
        self.url = node if isinstance(node, str) else node.registry_url
        address = urllib.parse.urlsplit(self.url)
        self.headers = {"Authorization": authorization} if authorization else {}
        self.response_headers = None  # of the last response
        if address.scheme == "https":
            self.connection = http.client.HTTPSConnection(address.netloc, timeout=timeout, context=tls)
        else:
            self.connection = http.client.HTTPConnection(address.netloc, timeout=timeout)

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.close()

    def close(self):
        self.connection.close()

    def call(self, method, path, body=None, headers=None):
        """Returns the status and the parsed JSON, or the text if it is not JSON. A body that is not bytes is sent as
        JSON. A broken connection raises OSError, and the next call connects again. No call is repeated."""
        if self.connection.sock and select.select([self.connection.sock], [], [], 0)[0]:
            self.close()  # The node has closed the idle connection.
        if body is not None and not isinstance(body, bytes):
            body = json.dumps(body).encode()
        sent = {**self.headers, **({} if body is None else {"Content-Type": CONTENT_TYPE}), **(headers or {})}
        try:
            self.connection.request(method, path, body, sent)
            response = self.connection.getresponse()
            text = response.read().decode()
        except OSError:
            self.close()
            raise
        except http.client.HTTPException as e:
            self.close()
            raise ConnectionError(repr(e)) from e
        self.response_headers = response.headers
        try:
            return response.status, json.loads(text)
        except ValueError:
            return response.status, text

    def checked(self, method, path, body=None):
        status, result = self.call(method, path, body)
        if status // 100 != 2:
            raise RegistryError(status, result)
        return result

    def get(self, path):
        return self.checked("GET", path)

    def post(self, path, body):
        return self.checked("POST", path, body)

    def put(self, path, body):
        return self.checked("PUT", path, body)

    def delete(self, path):
        return self.checked("DELETE", path)

    def register(self, subject, schema, schema_type="AVRO", **fields):
        """Returns the id. `schema` is its text, or a dict. `fields` are further ones, such as references."""
        text = schema if isinstance(schema, str) else json.dumps(schema)
        return self.post("/subjects/%s/versions" % quote(subject),
                         {"schema": text, "schemaType": schema_type, **fields})["id"]

    def wait_ready(self, timeout=60.0):
        def ready():
            """a response other than 503 from the schema registry"""
            try:
                return self.call("GET", "/schemas/types")[0] != 503
            except ConnectionError:
                return False
        patiently(ready, timeout)
        return self
