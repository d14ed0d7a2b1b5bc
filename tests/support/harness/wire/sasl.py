"""SASL and the SCRAM admin APIs for kafka.py, written from the RFCs and Kafka's protocol guide.

    conn = broker.connect()
    session_ms = login(conn, "SCRAM-SHA-256", "alice", "secret")       # raises Refused
"""

import base64
import hashlib
import hmac
import os
import struct
from typing import NamedTuple

from tests.support.harness.wire import kafka as wire
from tests.support.harness.wire import schema

HANDSHAKE, AUTHENTICATE, DESCRIBE_USERS, ALTER_USERS = 17, 36, 50, 51
UNSUPPORTED_SASL_MECHANISM, ILLEGAL_SASL_STATE, SASL_AUTHENTICATION_FAILED = 33, 34, 58
SCRAM = {"SCRAM-SHA-256": (1, "sha256"), "SCRAM-SHA-512": (2, "sha512")}
SECURITY = "org.apache.kafka.common.security."
MODULES = {"PLAIN": SECURITY + "plain.PlainLoginModule", "SCRAM-SHA-256": SECURITY + "scram.ScramLoginModule",
           "SCRAM-SHA-512": SECURITY + "scram.ScramLoginModule",
           "OAUTHBEARER": SECURITY + "oauthbearer.OAuthBearerLoginModule"}


def jaas(mechanism, **options):
    """The value of sasl.jaas.config."""
    return " ".join([MODULES[mechanism], "required", *(f'{k}="{v}"' for k, v in options.items())]) + " ;"


class Refused(Exception):
    """Its arguments are the error code and the message."""


class Answer(NamedTuple):
    error: int
    message: str | None
    data: bytes
    session_ms: int


def handshake(conn, mechanism, version=1):
    """-> (error, the listener's mechanisms)"""
    response = schema.call(conn, "SaslHandshake", version, {"Mechanism": mechanism})
    return response["ErrorCode"], sorted(response["Mechanisms"])


def authenticate(conn, data, version=2):
    response = schema.call(conn, "SaslAuthenticate", version, {"AuthBytes": data})
    return Answer(response["ErrorCode"], response["ErrorMessage"], bytes(response["AuthBytes"]),
                  response.get("SessionLifetimeMs", 0))


def receive_exactly(conn, size):
    data = b""
    while len(data) < size:
        part = conn.sock.recv(size - len(data))
        if not part:
            raise wire.WireError("connection closed by the peer")
        data += part
    return data


def exchange_bare(conn, data):
    """One message and its reply without Kafka's headers, as after SaslHandshake 0."""
    conn.sock.sendall(struct.pack(">i", len(data)) + data)
    return Answer(0, None, receive_exactly(conn, struct.unpack(">i", receive_exactly(conn, 4))[0]), 0)


def is_closed(conn):
    """Waits for the next byte. -> whether the connection ended instead"""
    try:
        return not conn.buffer and conn.sock.recv(1) == b""
    except ConnectionResetError:
        return True


def salted_password(mechanism, password, salt, iterations):
    return hashlib.pbkdf2_hmac(SCRAM[mechanism][1], password.encode(), salt, iterations)


class Scram:
    def __init__(self, mechanism, user, password):
        self.mechanism, self.password = mechanism, password
        self.bare = f"n={user.replace('=', '=3D').replace(',', '=2C')},r={os.urandom(12).hex()}".encode()
        self.salt = self.iterations = self.signature = None

    def first(self):
        return b"n,," + self.bare

    def final(self, challenge):
        digest = SCRAM[self.mechanism][1]
        fields = dict(field.split(b"=", 1) for field in challenge.split(b","))
        self.salt, self.iterations = base64.b64decode(fields[b"s"]), int(fields[b"i"])
        salted = salted_password(self.mechanism, self.password, self.salt, self.iterations)
        signed = b"c=biws,r=" + fields[b"r"]
        transcript = b",".join([self.bare, challenge, signed])
        key = hmac.digest(salted, b"Client Key", digest)
        mask = hmac.digest(hashlib.new(digest, key).digest(), transcript, digest)
        self.signature = b"v=" + base64.b64encode(
            hmac.digest(hmac.digest(salted, b"Server Key", digest), transcript, digest))
        return signed + b",p=" + base64.b64encode(bytes(a ^ b for a, b in zip(key, mask, strict=True)))


def login(conn, mechanism, user, secret, version=2, bare=False):
    """`secret` is the password or the token. -> the session's lifetime in milliseconds"""
    def send(data):
        answer = exchange_bare(conn, data) if bare else authenticate(conn, data, version)
        if answer.error:
            raise Refused(answer.error, answer.message)
        return answer

    error, _ = handshake(conn, mechanism, 0 if bare else 1)
    if error:
        raise Refused(error, None)
    if mechanism == "PLAIN":
        return send(f"\0{user}\0{secret}".encode()).session_ms
    if mechanism == "OAUTHBEARER":
        answer = send(f"n,{'a=' + user if user else ''},\1auth=Bearer {secret}\1\1".encode())
        if answer.data:
            send(b"\1")
            raise wire.WireError("a refused token was accepted after all")
        return answer.session_ms
    scram = Scram(mechanism, user, secret)
    answer = send(scram.final(send(scram.first()).data))
    if answer.data != scram.signature:
        raise wire.WireError("the server's SCRAM signature is wrong")
    return answer.session_ms


def credential(user, mechanism, password, iterations=4096):
    """An upsertion for alter_users()."""
    salt = os.urandom(24)
    return user, SCRAM[mechanism][0], iterations, salt, salted_password(mechanism, password, salt, iterations)


def alter_users(conn, upsertions=(), deletions=()):
    """deletions: (user, mechanism's number). -> {user: (error, message)}"""
    response = schema.call(conn, "AlterUserScramCredentials", 0, {
        "Deletions": [{"Name": user, "Mechanism": mechanism} for user, mechanism in deletions],
        "Upsertions": [
            {"Name": user, "Mechanism": mechanism, "Iterations": iterations, "Salt": salt, "SaltedPassword": salted}
            for user, mechanism, iterations, salt, salted in upsertions]})
    return {r["User"]: (r["ErrorCode"], r["ErrorMessage"]) for r in response["Results"]}


def describe_users(conn, users=None):
    """-> {user: (error, message, [(mechanism's number, iterations)])}"""
    response = schema.call(conn, "DescribeUserScramCredentials", 0,
                           {"Users": None if users is None else [{"Name": user} for user in users]})
    if response["ErrorCode"]:
        raise wire.KafkaError(response["ErrorCode"], "DescribeUserScramCredentials")
    return {r["User"]: (r["ErrorCode"], r["ErrorMessage"] or None,
                        sorted((c["Mechanism"], c["Iterations"]) for c in r["CredentialInfos"]))
            for r in response["Results"]}
