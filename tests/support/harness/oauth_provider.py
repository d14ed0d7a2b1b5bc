"""An OAuth provider on loopback: a key set, and tokens by the client credentials grant.

    with Provider(directory) as provider:
        broker = Broker(..., properties=provider.properties())
        token = provider.token("alice")

The openssl command makes the keys and the signatures.
"""

import base64
import http.server
import json
import ssl
import subprocess
import threading
import time
from pathlib import Path

from tests.support.harness.certificates import P256, RSA, openssl

ISSUER, AUDIENCE = "https://provider.test", "kafka"


def encode(data):
    return base64.urlsafe_b64encode(data if isinstance(data, bytes) else json.dumps(data).encode()).decode().rstrip("=")


def run(*words, data=None):
    return subprocess.run(["openssl", *map(str, words)], input=data, capture_output=True, check=True).stdout


class Key:
    def __init__(self, directory, name, algorithm="ES256"):
        self.name, self.algorithm, self.path = name, algorithm, Path(directory, f"oauth-{name}.key")
        openssl("genpkey", *(P256 if algorithm == "ES256" else RSA), "-out", self.path)
        if algorithm == "ES256":
            point = run("pkey", "-in", self.path, "-pubout", "-outform", "DER")[-64:]
            numbers = {"kty": "EC", "crv": "P-256", "x": encode(point[:32]), "y": encode(point[32:])}
        else:
            modulus = openssl("rsa", "-in", self.path, "-noout", "-modulus").strip().split("=")[1]
            numbers = {"kty": "RSA", "n": encode(bytes.fromhex(modulus)), "e": "AQAB"}
        self.jwk = {**numbers, "kid": name, "use": "sig"}

    def sign(self, claims, **header):
        text = encode({"alg": self.algorithm, "kid": self.name, **header}) + "." + encode(claims)
        signature = run("dgst", "-sha256", "-sign", self.path, data=text.encode())
        if self.algorithm == "ES256":  # from DER's SEQUENCE of two INTEGERs
            end = 4 + signature[3]
            signature = b"".join(int.from_bytes(n, "big").to_bytes(32, "big")
                                 for n in (signature[4:end], signature[end + 2:]))
        return text + "." + encode(signature)


def claims_of(user, seconds=3600, **changes):
    """A claim that is changed to None is left out."""
    now = int(time.time())
    claims = {"sub": user, "iss": ISSUER, "aud": AUDIENCE, "iat": now, "exp": now + seconds, **changes}
    return {name: value for name, value in claims.items() if value is not None}


class Handler(http.server.BaseHTTPRequestHandler):
    def log_message(self, *_):
        pass

    def reply(self, status, body):
        data = json.dumps(body).encode()
        self.send_response(status)
        self.send_header("Content-Length", str(len(data)))
        self.send_header("Content-Type", "application/json")
        self.end_headers()
        self.wfile.write(data)

    def do_GET(self):
        provider = self.server.provider
        if response := provider.responses.get(self.path):
            self.wfile.write(response)
        else:
            self.reply(*((200, provider.key_set()) if provider.is_up else (503, {})))

    def do_POST(self):
        provider = self.server.provider
        form = self.rfile.read(int(self.headers["Content-Length"]))
        client, _, secret = base64.b64decode(self.headers["Authorization"].split()[1]).decode().partition(":")
        if response := provider.responses.get(self.path):
            self.wfile.write(response)
        elif b"grant_type=client_credentials" in form and provider.clients.get(client) == secret:
            seconds = provider.token_seconds
            token = provider.token(client, seconds)
            provider.issued.append(seconds)
            self.reply(200, {"access_token": token, "token_type": "Bearer", "expires_in": seconds})
        else:
            self.reply(401, {"error": "invalid_client"})


class Provider:
    """`keys` is the key set, whose first key signs. With `identity` (see certificates.py) it serves https.

    `responses` maps a path to the bytes of a whole HTTP response. `issued` has the lifetime of each fetched token.
    """

    def __init__(self, directory, algorithm="ES256", identity=None):
        self.keys = [Key(directory, "first", algorithm)]
        self.clients, self.token_seconds, self.is_up = {}, 3600, True
        self.responses, self.issued = {}, []
        self.server = http.server.ThreadingHTTPServer(("127.0.0.1", 0), Handler)
        self.server.provider = self
        self.server.handle_error = lambda *_: None  # a client that refuses the certificate
        if identity:
            context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
            context.load_cert_chain(identity.store)
            self.server.socket = context.wrap_socket(self.server.socket, server_side=True)
        url = f"{'https' if identity else 'http'}://127.0.0.1:{self.server.server_port}"
        self.keys_url, self.token_url = url + "/keys", url + "/token"
        threading.Thread(target=self.server.serve_forever, args=(0.05,), daemon=True).start()

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.server.shutdown()
        self.server.server_close()

    def key_set(self):
        return {"keys": [key.jwk for key in self.keys]}

    def token(self, user, seconds=3600, **changes):
        return self.keys[0].sign(claims_of(user, seconds, **changes))

    def properties(self):
        return {"sasl.oauthbearer.jwks.endpoint.url": self.keys_url, "sasl.oauthbearer.expected.issuer": ISSUER,
                "sasl.oauthbearer.expected.audience": "other," + AUDIENCE}
