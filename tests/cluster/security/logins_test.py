"""Logins while credentials and keys change, the forms in which a provider responds, and a command's tokens."""

import json
import struct
import subprocess
import tempfile
from pathlib import Path

import pytest

from tests.cluster.security.sasl_nodes import (
    ADMIN,
    ALICE,
    PATIENCE,
    PLANTED,
    add_listener,
    all_mechanisms,
    attempt,
    connect,
    login_properties,
)
from tests.support.harness import broker as brokers
from tests.support.harness import oauth_provider
from tests.support.harness.checks import check
from tests.support.harness.wait import check_soon, patiently
from tests.support.harness.wire import kafka as wire
from tests.support.harness.wire import sasl

SCRAM = "SCRAM-SHA-256"
OK = b"HTTP/1.1 200 OK\r\n"


def token_attempt(broker, token):
    """-> "in", "closed" or the error code"""
    found = attempt(broker, "OAUTHBEARER", "", token)
    return found if isinstance(found, str) else found[0]


def redirect(status, location):
    return f"HTTP/1.1 {status} Moved\r\nLocation: {location}\r\nContent-Length: 0\r\n\r\n".encode()


# ---------------------------------------------------------------- passwords

def store_user(broker, iterations):
    """Stores dora's password with a new salt, or deletes her if `iterations` is None."""
    with broker.connect() as conn:
        if iterations:
            sasl.alter_users(conn, [sasl.credential("dora", SCRAM, ADMIN, iterations)])
        else:
            sasl.alter_users(conn, deletions=[("dora", 1)])
        expected = (0, None, [(1, iterations)]) if iterations else None
        patiently(lambda: sasl.describe_users(conn).get("dora") == expected, PATIENCE)


def proof_after(broker, change):
    """Makes a change between the two messages of SCRAM. -> the error code, or "closed" """
    with connect(broker) as conn:
        scram = sasl.Scram(SCRAM, "dora", ADMIN)
        sasl.handshake(conn, SCRAM)
        proof = scram.final(sasl.authenticate(conn, scram.first()).data)
        change()
        try:
            return sasl.authenticate(conn, proof).error
        except (wire.WireError, ConnectionError):
            return "closed"


def changed_users(broker):
    store_user(broker, 4096)
    check(proof_after(broker, lambda: store_user(broker, 4097)) == "closed",
          "a proof for a replaced credential gets no session, and no error that would end the client")
    check(proof_after(broker, lambda: None) == 0, "the next attempt succeeds")
    check(proof_after(broker, lambda: store_user(broker, None)) == 58, "a deleted user cannot finish a login")


def misplaced_passwords(broker):
    for mechanism, message in [("PLAIN", f"\0{ALICE}\0alice"), ("PLAIN", f"\0{ALICE}\0"),
                               (SCRAM, f"n,a=x,n={ALICE},r=x"), ("OAUTHBEARER", f"n,a={ALICE},\1auth=Bearer x\1\1")]:
        with connect(broker) as conn:
            sasl.handshake(conn, mechanism)
            sasl.authenticate(conn, message.encode())
    attempt(broker, SCRAM, ALICE, "alice")
    with connect(broker) as conn:  # without a handshake, the password lies where a client id would
        message = f"\0billing\0{'0' + ALICE * 5}".encode()
        conn.sock.sendall(struct.pack(">i", len(message)) + message)
        sasl.is_closed(conn)
    attempt(broker, "PLAIN", "alice", "wrong")
    check_soon(lambda: '"User:alice"' in broker.log_since_start(), "the name of a real user is audited")
    check(PLANTED not in broker.log_since_start(), "a password in the wrong field is neither logged nor audited")


def unfinished_reauthentication(broker):
    def begin():
        with connect(broker) as conn:
            sasl.login(conn, "PLAIN", "alice", ALICE)
            sasl.handshake(conn, "PLAIN")
            return sasl.is_closed(conn)

    def is_closed():
        try:
            return begin()
        except (wire.WireError, ConnectionError):  # the first login took too long
            return False

    check_soon(is_closed, "a re-authentication that is not finished closes its connection")


# ---------------------------------------------------------------- key sets

def response_forms(broker, provider):
    """Each form announces the key under a new id, so a token with that id proves that the form was read."""
    key = provider.keys[0]
    forms = {
        "chunk extensions": lambda body: {"/keys": OK + b"Transfer-Encoding: chunked\r\n\r\n%x;a=b\r\n%s\r\n0\r\n\r\n"
                                          % (len(body), body)},
        "an interim response": lambda body: {"/keys": b"HTTP/1.1 103 Early Hints\r\n\r\n" + OK + b"\r\n" + body},
        "redirects": lambda body: {"/keys": redirect(301, "/a/b"), "/a/b": redirect(302, "c?d"),
                                   "/a/c?d": redirect(307, provider.keys_url + "2"), "/keys2": OK + b"\r\n" + body}}
    for name, form in forms.items():
        provider.responses = form(json.dumps({"keys": [{**key.jwk, "kid": name}]}).encode())
        token = key.sign(oauth_provider.claims_of("carol"), kid=name)
        check_soon(lambda token=token: token_attempt(broker, token) == "in", f"a key set is read with {name}")
    for location, cause in [("/keys", "redirects too many times"),
                            (provider.keys_url.replace("http:", "https:"), "another scheme")]:
        provider.responses["/keys"] = redirect(302, location)  # A running fetch still needs the other paths.
        check_soon(lambda cause=cause: cause in broker.log_since_start(), f"a fetch fails: {cause}")
    check(token_attempt(broker, token) == "in", "a failed fetch keeps the keys")
    provider.responses = {}


def withdrawn_keys(broker, key, publish):
    token = key.sign(oauth_provider.claims_of("carol"))
    for what, keys in [("an empty set", []), ("a set without a signing key", [{**key.jwk, "key_ops": ["encrypt"]}])]:
        publish({"keys": [key.jwk]})
        check_soon(lambda: token_attempt(broker, token) == "in", "a published key is accepted")
        publish({"keys": keys})
        check_soon(lambda: token_attempt(broker, token) == 58, f"{what} withdraws the last key")
    check("every OAuth token is refused" in broker.log_since_start(), "the node says so")


# ---------------------------------------------------------------- a command's tokens

def command(broker, provider, *words):
    line, more = login_properties("OAUTHBEARER", provider)
    path = Path(broker.dir, "client.properties")
    path.write_text("".join(f"{k}={v}\n" for k, v in {
        "security.protocol": "SASL_PLAINTEXT", "sasl.mechanism": "OAUTHBEARER", "sasl.jaas.config": line,
        **more}.items()))
    return [broker.binary, *words, "--bootstrap", f"{broker.host}:{broker.secure_port}", "--command-config", path]


def token_responses(broker, provider, work):
    def run():
        return subprocess.run(command(broker, provider, "topic", "create", "t", "--if-not-exists"),
                              capture_output=True, text=True, check=False)

    body = json.dumps({"id_token": provider.token("admin"), "serial": 2**64}).encode()
    provider.responses = {"/token": redirect(307, "/moved"), "/moved": b"HTTP/1.1 201 Created\r\n\r\n" + body}
    check_soon(lambda: run().returncode == 0, "a command takes a token as Kafka's clients do")
    with oauth_provider.Provider(tempfile.mkdtemp(dir=work)) as other:
        other.clients = provider.clients
        provider.responses = {"/token": redirect(307, other.token_url)}
        done = run()
        check("to another server" in done.stderr and not other.issued,
              "its secret follows no redirect to another server", done)
    provider.responses = {}


def token_renewal(broker, provider, work):
    output = Path(work, "consumed")
    provider.token_seconds, before = 1, len(provider.issued)  # the allowed clock skew keeps such a token valid
    with output.open("w") as out, subprocess.Popen(command(broker, provider, "consume", "t"), stdout=out) as consumer:
        try:
            check_soon(lambda: len(provider.issued) >= before + 2, "a command renews its token")
            provider.token_seconds = 3600
            check_soon(lambda: provider.issued[-1] == 3600, "it gets one that lasts")
            old, before = provider.token("carol"), len(provider.issued)
            provider.keys = [oauth_provider.Key(work, "second")]
            check_soon(lambda: token_attempt(broker, old) == 58, "the provider's old key is withdrawn")
            check_soon(lambda: len(provider.issued) > before, "the command replaces a token that is refused")
            with broker.connect() as conn:
                wire.produce(conn, "t", 0, wire.encode_batch([(None, b"still here", [])]))
            check_soon(lambda: "still here" in output.read_text(), "it goes on reading")
        finally:
            consumer.kill()


# ---------------------------------------------------------------- nodes

def endless_session(broker, mechanism, user, secret):
    with connect(broker) as conn:
        session_ms = sasl.login(conn, mechanism, user, secret)
    check(session_ms == 100 * 365 * 86400 * 1000,
          f"{mechanism}: an endless session lasts 100 years, which clients can count in nanoseconds", session_ms)


@pytest.fixture
def provider(tmp_path):
    with oauth_provider.Provider(tmp_path) as started:
        started.clients = {"admin": ADMIN}
        yield started


@pytest.mark.light
def test_with_a_provider(options, tmp_path, provider):
    properties = {**all_mechanisms(provider), "sasl.oauthbearer.jwks.endpoint.refresh.ms": 100,
                  "sasl.oauthbearer.jwks.endpoint.retry.backoff.max.ms": 100,
                  "sasl.oauthbearer.clock.skew.seconds": 600,
                  "listener.name.secure.oauthbearer.connections.max.reauth.ms": 500,
                  "listener.name.secure.plain.connections.max.reauth.ms": 2**63 - 1}
    with add_listener(brokers.Broker(fluxmq=options.fluxmq), properties) as broker:
        broker.start()
        endless_session(broker, "PLAIN", "alice", ALICE)
        changed_users(broker)
        misplaced_passwords(broker)
        response_forms(broker, provider)
        withdrawn_keys(broker, provider.keys[0],
                       lambda keys: provider.responses.update({"/keys": OK + b"\r\n" + json.dumps(keys).encode()}))
        token_responses(broker, provider, tmp_path)
        token_renewal(broker, provider, tmp_path)


@pytest.mark.light
def test_with_a_file(options, tmp_path, provider):
    path = Path(tmp_path, "keys.json")
    path.write_text('{"keys": []}')
    properties = {**all_mechanisms(provider), "sasl.oauthbearer.jwks.endpoint.url": path.as_uri(),
                  "sasl.authentication.timeout.ms": 500}
    with add_listener(brokers.Broker(fluxmq=options.fluxmq), properties) as broker:
        broker.start()
        token = provider.token("carol")
        path.write_text(json.dumps(provider.key_set()))
        check_soon(lambda: token_attempt(broker, token) == "in", "a key that is added to the file is accepted")
        endless_session(broker, "OAUTHBEARER", "", provider.token("carol", 7000 * 365 * 86400))
        path.write_text('{"keys": []}')
        unfinished_reauthentication(broker)
        check_soon(lambda: token_attempt(broker, token) == 58,
                   "a key that is removed from it is refused, without waiting for the refresh period")
