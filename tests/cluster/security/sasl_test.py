"""SASL with real processes: every mechanism, bad input, secrets, and clusters that log in to each other."""

import base64
import contextlib
import hmac
import json
import os
import resource
import socket
import struct
import subprocess
import time
import urllib.request
from pathlib import Path

import pytest

from tests.cluster.security.sasl_nodes import (
    ADMIN,
    ALICE,
    BOB,
    PATIENCE,
    PLANTED,
    add_listener,
    all_mechanisms,
    attempt,
    connect,
    login_properties,
)
from tests.runner.options import Option, sizes
from tests.support.harness import broker as brokers
from tests.support.harness import certificates, checks, oauth_provider, stock_tools
from tests.support.harness.checks import check
from tests.support.harness.cluster import Cluster
from tests.support.harness.wait import check_soon, patiently
from tests.support.harness.wire import kafka as wire
from tests.support.harness.wire import sasl, schema

OPTIONS = {"flood": Option(10000, "the number of stalled connections")}

FIRST_USERS = [word for m in sasl.SCRAM for word in ("--add-scram", f"{m}=[name=admin,password={ADMIN}]")]
METRIC = 'kafka_server_socket_server_metrics_%s{listener="SECURE"}'


def format_directories(broker, tool=None):
    """With `fluxmq format`, or with kafka-storage from the jars in `tool`."""
    broker.write_config()
    program = [*stock_tools.java(tool), "kafka.tools.StorageTool"] if tool else [broker.binary]
    subprocess.run([*program, "format", "-t", brokers.CLUSTER_ID, "-c", broker.config, *FIRST_USERS], check=True,
                   stdout=subprocess.DEVNULL, env={**os.environ, **broker.environment})


# ---------------------------------------------------------------- the same answers as Kafka

def login_answers(broker, provider):
    for mechanism, user, secret in [("PLAIN", "alice", ALICE), ("SCRAM-SHA-256", "admin", ADMIN),
                                    ("SCRAM-SHA-512", "admin", ADMIN), ("OAUTHBEARER", "", provider.token("carol"))]:
        for how in ({"version": 0}, {"version": 1}, {"version": 2}, {"bare": True}):
            yield f"{mechanism} {how}", attempt(broker, mechanism, user, secret, **how), "in"
        yield f"{mechanism}, wrong and bare", attempt(broker, mechanism, user, "a.b.c", bare=True), "closed"
    failed = "Authentication failed: "
    scram = "Authentication failed during authentication due to invalid credentials with SASL mechanism SCRAM-SHA-256"
    for what, credentials, message in [
            ("PLAIN, wrong password", ("PLAIN", "alice", BOB), failed + "Invalid username or password"),
            ("PLAIN, unknown user", ("PLAIN", "eve", BOB), failed + "Invalid username or password"),
            ("PLAIN, empty password", ("PLAIN", "alice", ""), failed + "password not specified"),
            ("PLAIN, empty user", ("PLAIN", "", BOB), failed + "username not specified"),
            ("SCRAM, wrong password", ("SCRAM-SHA-256", "admin", BOB), scram),
            ("SCRAM, unknown user", ("SCRAM-SHA-256", "eve", BOB), scram),
            ("an expired token", ("OAUTHBEARER", "", provider.token("carol", -100)), '{"status":"invalid_token"}')]:
        yield what, attempt(broker, *credentials), (sasl.SASL_AUTHENTICATION_FAILED, message, "closed")


def state_answers(broker):
    with connect(broker) as conn:
        yield ("an unknown mechanism", (sasl.handshake(conn, "GSSAPI"), sasl.is_closed(conn)),
               ((sasl.UNSUPPORTED_SASL_MECHANISM, sorted(sasl.MODULES)), True))
    with connect(broker) as conn:
        wire.api_versions(conn)
        conn.send(wire.METADATA, 1, struct.pack(">i", 0))
        yield "Metadata before the handshake", sasl.is_closed(conn), True
    with connect(broker) as conn:
        sasl.handshake(conn, "PLAIN")
        error = schema.call(conn, "ApiVersions", 0, {})["ErrorCode"]
        yield "ApiVersions after the handshake", (error, sasl.is_closed(conn)), (sasl.ILLEGAL_SASL_STATE, True)
    with broker.connect() as conn:
        yield ("SASL on a plaintext listener", (sasl.handshake(conn, "PLAIN"), sasl.authenticate(conn, b"").error),
               ((sasl.ILLEGAL_SASL_STATE, []), sasl.ILLEGAL_SASL_STATE))
    with connect(broker) as conn:
        yield "a session without a limit", sasl.login(conn, "SCRAM-SHA-256", "admin", ADMIN), 0
        yield "it cannot be renewed", sasl.handshake(conn, "SCRAM-SHA-256")[0], sasl.ILLEGAL_SASL_STATE
    with connect(broker) as conn:
        yield "a session with a limit", sasl.login(conn, "PLAIN", "alice", ALICE), 3600_000
        yield "it is renewed", sasl.login(conn, "PLAIN", "alice", ALICE), 3600_000
    with connect(broker) as conn:
        sasl.login(conn, "PLAIN", "alice", ALICE)
        sasl.handshake(conn, "PLAIN")
        yield ("not by another user", (sasl.authenticate(conn, f"\0bob\0{BOB}".encode())[:2], sasl.is_closed(conn)),
               ((sasl.SASL_AUTHENTICATION_FAILED,
                 "Cannot change principals during re-authentication from User.alice: User.bob"), True))


def user_answers(broker):
    def good(user, mechanism="SCRAM-SHA-512", iterations=4096):
        return sasl.credential(user, mechanism, BOB, iterations)

    with broker.connect() as conn:
        upsertions = [good("b,o=b", iterations=8192), good(""), good("few", iterations=4095),
                      good("many", iterations=16385), ("odd", 3, 4096, b"salt", b"x" * 32),
                      good("twice"), good("twice", "SCRAM-SHA-256")]
        yield "AlterUserScramCredentials", sasl.alter_users(conn, upsertions, [("absent", 1)]), {
            "b,o=b": (0, None), "": (93, "Username must not be empty"), "few": (93, "Too few iterations"),
            "many": (93, "Too many iterations"), "odd": (33, "Unknown SCRAM mechanism"),
            "twice": (92, "A user credential cannot be altered twice in the same request"),
            "absent": (91, "Attempt to delete a user credential that does not exist")}
        patiently(lambda: "b,o=b" in sasl.describe_users(conn), PATIENCE)
        yield "all users", sasl.describe_users(conn), {"admin": (0, None, [(1, 4096), (2, 4096)]),
                                                       "b,o=b": (0, None, [(2, 8192)])}
        yield "named users", sasl.describe_users(conn, ["admin", "admin", "absent"]), {
            "admin": (92, "Cannot describe SCRAM credentials for the same user twice in a single request: admin", []),
            "absent": (91, "Attempt to describe a user credential that does not exist: absent", [])}
        yield "the new user", attempt(broker, "SCRAM-SHA-512", "b,o=b", BOB), "in"
        yield "its other mechanism", attempt(broker, "SCRAM-SHA-256", "b,o=b", BOB)[0], 58
        yield "its deletion", sasl.alter_users(conn, deletions=[("b,o=b", 2)]), {"b,o=b": (0, None)}
        patiently(lambda: "b,o=b" not in sasl.describe_users(conn), PATIENCE)
        yield "the deleted user", attempt(broker, "SCRAM-SHA-512", "b,o=b", BOB)[0], 58


def answers(broker, provider):
    for script in (login_answers(broker, provider), state_answers(broker), user_answers(broker)):
        for what, found, expected in script:
            check(found == expected, f"{broker.name}: {what}", found)


# ---------------------------------------------------------------- bad input

def scram_challenge(broker, user):
    with connect(broker) as conn:
        sasl.handshake(conn, "SCRAM-SHA-256")
        scram = sasl.Scram("SCRAM-SHA-256", user, "")
        scram.final(sasl.authenticate(conn, scram.first()).data)
        return scram.salt, scram.iterations


def scram_abuse(broker):
    real, decoy = scram_challenge(broker, "admin"), scram_challenge(broker, "eve")
    check(decoy == scram_challenge(broker, "eve") != scram_challenge(broker, "mallory"),
          "an unknown user has a salt of its own, which is the same each time")
    check(decoy[0].isalnum() and real[0].isalnum() and decoy[1] == real[1], "it has the form of a real one", decoy)
    with connect(broker) as conn, connect(broker) as replay:
        scram = sasl.Scram("SCRAM-SHA-256", "admin", ADMIN)
        for c in (conn, replay):
            sasl.handshake(c, "SCRAM-SHA-256")
        final = scram.final(sasl.authenticate(conn, scram.first()).data)
        sasl.authenticate(replay, scram.first())
        check([sasl.authenticate(c, final).error for c in (conn, replay)] == [0, 58], "a replay is refused")


def bad_frames(broker):
    for mechanism in sasl.MODULES:
        for data in (b"", b"n,,", b"\0alice", b"n,,n=admin,r=", b"n,,\1auth=Bearer x"):
            with connect(broker) as conn:
                sasl.handshake(conn, mechanism)
                if sasl.authenticate(conn, data).error != 58 or not sasl.is_closed(conn):
                    check(False, "a truncated message is refused", (mechanism, data))
    before = broker.metric(METRIC % "failed_authentication_total")
    with connect(broker) as conn:
        sasl.handshake(conn, "PLAIN")
        conn.send(sasl.AUTHENTICATE, 1, struct.pack(">i", 100) + b"short")
        check(sasl.is_closed(conn) and broker.metric(METRIC % "failed_authentication_total") == before + 1,
              "a truncated request is refused and counted")
    with connect(broker) as conn:
        conn.sock.sendall(struct.pack(">i", 524289))
        check(sasl.is_closed(conn), "a large frame is refused at its length")
    with connect(broker) as conn:
        conn.sock.sendall(wire.encode_request(wire.API_VERSIONS, 0, 1, b"") * 100)
        answered = b"".join(iter(lambda: conn.sock.recv(65536), b""))
        check(len(answered) == 10 * (4 + int.from_bytes(answered[:4], "big")), "ten requests are the limit")


def pipelined(broker, password):
    """Sends a login and a CreateTopics in one write. -> the number of responses"""
    create = wire.Writer(False).count(1).string(password).i32(1).i16(1).count(0).count(0).i32(30000).boolean(False)
    with connect(broker) as conn:
        frames = [conn.encode(sasl.HANDSHAKE, 1, wire.Writer(False).string("PLAIN").bytes()),
                  conn.encode(sasl.AUTHENTICATE, 0, wire.Writer(False).blob(f"\0alice\0{password}".encode()).bytes()),
                  conn.encode(wire.CREATE_TOPICS, 2, create.bytes().replace(PLANTED.encode(), b"created"))]
        conn.sock.sendall(b"".join(frame for _, frame in frames))
        for count in range(len(frames)):
            try:
                conn.receive()
            except (wire.WireError, ConnectionError):
                return count
        return len(frames)


def pipelining(broker):
    counts = pipelined(broker, BOB), pipelined(broker, ALICE)
    with broker.connect() as conn:
        topics = [t.name for t in wire.metadata(conn).topics]
    check((counts, topics) == ((2, 3), ["created-alice"]), "a request behind a login is served only after a success",
          (counts, topics))


def bad_tokens(broker, provider, work):
    key, claims = provider.keys[0], oauth_provider.claims_of("carol")
    unsigned = ".".join(map(oauth_provider.encode, ({"alg": "none"}, claims, b"")))
    text = ".".join(map(oauth_provider.encode, ({"alg": "HS256", "kid": key.name}, claims)))
    for token, cause in [
            (unsigned, "the token is unsigned"),
            (text + "." + oauth_provider.encode(hmac.digest(b"", text.encode(), "sha256")), "the token is unsigned"),
            (key.sign(claims, alg="ES384"), "signature has a wrong length"),
            (oauth_provider.Key(work, "forged").sign(claims, kid=key.name), "does not fit its key"),
            (provider.token("carol", iss="https://other.test"), "the token's issuer"),
            (provider.token("carol", aud="billing"), "the token's audience")]:
        found = attempt(broker, "OAUTHBEARER", "", token)
        check(found[0] == 58 and cause in broker.log_since_start(), f"refused and logged: {cause}", found)


def key_rotation(broker, provider, work):
    old = provider.token("carol")
    provider.keys = [oauth_provider.Key(work, "second")]
    new = provider.token("carol")
    check_soon(lambda: attempt(broker, "OAUTHBEARER", "", new) == "in", "a token of a new key is accepted")
    provider.is_up = False
    check(attempt(broker, "OAUTHBEARER", "", old)[0] == 58, "one of a withdrawn key is not")
    check_soon(lambda: "/keys: HTTP status 503" in broker.log_since_start(), "a failing provider is logged")
    check(attempt(broker, "OAUTHBEARER", "", new) == "in", "the keys that were fetched stay in use")
    provider.is_up = True


def secrets_are_hidden(broker, provider):
    with broker.connect() as conn:
        change = wire.Writer(False).count(1).i8(4).string("1").count(1)
        change.string("listener.name.secure.plain.sasl.jaas.config").i8(0).string(sasl.jaas("PLAIN", user_bob=BOB))
        refusal = conn.call(wire.INCREMENTAL_ALTER_CONFIGS, 0, change.boolean(False).bytes())
        check((refusal.i32(), refusal.count(), refusal.i16())[2] != 0, "a JAAS line cannot be changed at run time")
        described = conn.call(wire.DESCRIBE_CONFIGS, 1, wire.Writer(False).count(1).i8(4).string("1").count(None)
                              .boolean(True).bytes()).data
    with urllib.request.urlopen(f"http://127.0.0.1:{broker.metrics_port}/metrics") as f:
        metrics = f.read()
    printed = subprocess.run([broker.binary, "server", "--config", broker.config, "--print-config"],
                             capture_output=True, check=True)
    check(broker.stop() == 0, "the node stops")
    data = Path(broker.log_dirs[0])
    files = [p for p in data.rglob("*") if p.is_file()]
    holders = [p for p in files if b"admin" in p.read_bytes()]
    dumps = [subprocess.run([broker.binary, "dump", p], capture_output=True, check=False) for p in holders]
    shown = {"DescribeConfigs": described, "metrics": metrics, "--print-config": printed.stdout + printed.stderr,
             "an error": refusal.data,
             "log": Path(broker.log_path).read_bytes(), "audit log": Path(broker.properties["audit.log"]).read_bytes(),
             "dump": b"".join(d.stdout + d.stderr for d in dumps), "data": b"".join(p.read_bytes() for p in files)}
    check(all(b"plain.sasl.jaas.config" in shown[name] for name in ("DescribeConfigs", "--print-config")),
          "the key of the JAAS line is shown")
    secrets = [PLANTED.encode(), base64.b64encode(PLANTED.encode())[:8], provider.token("x").encode()[:20]]
    for name, text in shown.items():
        check(text and not any(secret in text for secret in secrets), f"no secret is in: {name}")
    check(len(holders) >= 2 and all(p.stat().st_mode & 0o077 == 0 for p in holders),
          "files with credentials are private", [(p, oct(p.stat().st_mode)) for p in holders])
    check((data / "fluxmq-raft").stat().st_mode & 0o077 == 0, "so is the directory of the Raft log")


def reporting(broker):
    log, before = broker.log_mark_here(), broker.metric(METRIC % "failed_authentication_total")
    for _ in range(3):
        with connect(broker) as conn:
            sasl.handshake(conn, "PLAIN")
            sasl.authenticate(conn, f"admin\0bob\0{BOB}".encode())
    check(broker.metric(METRIC % "failed_authentication_total") == before + 3, "each failure is counted")
    check(log().count('of user "bob"') == log().count("the authorization id differs") == 1, "one is logged", log())

    def is_audited():
        lines = Path(broker.properties["audit.log"]).read_text().splitlines()
        return any("User:bob" in line and "authorization id" in line and "127.0.0.1" in line for line in lines)

    check_soon(is_audited, "it is audited")
    check(broker.metric(METRIC % "successful_reauthentication_total") == 1, "re-authentications are counted")


def flood(broker, count):
    """Stalled connections, of which some have begun the largest frame that is allowed."""
    resource.setrlimit(resource.RLIMIT_NOFILE, (resource.getrlimit(resource.RLIMIT_NOFILE)[1],) * 2)
    before = broker.rss_kb()
    with contextlib.ExitStack() as stack:
        for i in range(count):
            s = stack.enter_context(socket.create_connection((broker.host, broker.secure_port), PATIENCE))
            with contextlib.suppress(ConnectionError):
                s.sendall(struct.pack(">i", 524288) + bytes(400_000) if i % 2 else b"\0\0")
        check(attempt(broker, "PLAIN", "alice", ALICE) == "in", f"a client logs in beside {count} stalled ones")
        check_soon(lambda: "sending large frames" in broker.log_since_start(), "the oldest large frames are dropped")
        checks.say(f"the node has grown by {(broker.rss_kb() - before) // 1024} MiB")


@sizes(short={"flood": 300}, long={})
def test_one_node(options, tmp_path):
    with (oauth_provider.Provider(tmp_path, "RS256") as provider,
          add_listener(brokers.Broker(fluxmq=options.fluxmq), all_mechanisms(provider)) as broker):
        broker.properties.update({"audit.log": f"{broker.dir}/audit.log", "log.level": "trace"})
        format_directories(broker)
        broker.start()
        patiently(lambda: broker.metric('fluxmq_oauth_keys{listener="SECURE"}') == 1, PATIENCE)
        answers(broker, provider)
        for part in (scram_abuse, bad_frames, pipelining, reporting):
            part(broker)
        bad_tokens(broker, provider, tmp_path)
        key_rotation(broker, provider, tmp_path)
        flood(broker, options.flood)
        secrets_are_hidden(broker, provider)
        broker.start()
        check(attempt(broker, "SCRAM-SHA-512", "admin", ADMIN) == "in", "users are there after a restart")


# ---------------------------------------------------------------- time, HTTPS, and a provider that is down

@pytest.mark.light
def test_deadlines(options, tmp_path):
    authority = certificates.Authority(tmp_path)
    with oauth_provider.Provider(tmp_path, identity=authority.issue("/CN=provider", ["127.0.0.1"])) as provider:
        properties = {**all_mechanisms(provider), "listener.name.secure.plain.connections.max.reauth.ms": 50,
                      "connection.failed.authentication.delay.ms": 200, "sasl.authentication.timeout.ms": 2000}
        with add_listener(brokers.Broker(fluxmq=options.fluxmq), properties) as broker:
            broker.start()
            silent = connect(broker)
            check(attempt(broker, "OAUTHBEARER", "", provider.token("carol")) == "closed",
                  "without keys, a token's connection is closed")
            check_soon(lambda: "certificate is refused" in broker.log_since_start(), "an untrusted provider is logged")
            began = time.monotonic()
            attempt(broker, "PLAIN", "alice", BOB)
            check(time.monotonic() - began >= 0.199, "a failure is delayed")
            check_soon(lambda: expires(broker), "a session expires")
            check(sasl.is_closed(silent), "a connection that does not authenticate is closed")
            silent.close()
            broker.kill()
            broker.properties["listener.name.secure.oauthbearer.sasl.jaas.config"] = sasl.jaas(
                "OAUTHBEARER", **authority.properties())
            broker.start()
            check_soon(lambda: attempt(broker, "OAUTHBEARER", "", provider.token("carol")) == "in",
                       "keys are fetched by HTTPS")


def expires(broker):
    with connect(broker) as conn, contextlib.suppress(wire.WireError, ConnectionError):
        sasl.login(conn, "PLAIN", "alice", ALICE)
        for _ in range(100):
            wire.metadata(conn, [])
            time.sleep(0.01)
    return broker.metric(METRIC % "expired_connections_killed_count") > 0


# ---------------------------------------------------------------- brokers and commands as clients

def commands(cluster, mechanism, provider):
    node = cluster.nodes[1]

    def run(password, *words):
        line, more = login_properties(mechanism, provider, password)
        path = Path(node.dir, "client.properties")
        path.write_text("".join(f"{k}={v}\n" for k, v in {
            "security.protocol": "SASL_PLAINTEXT", "sasl.mechanism": mechanism, "sasl.jaas.config": line,
            **more}.items()))
        return subprocess.run([node.binary, *words, "--bootstrap-server", f"{node.host}:{node.secure_port}",
                               "--command-config", path], capture_output=True, text=True, check=False)

    check_soon(lambda: run(ADMIN, "status").returncode == 0, f"{mechanism}: status logs in at every node")
    done = run(BOB, "status")
    check(done.returncode != 0 and PLANTED not in done.stdout + done.stderr
          and ("Authentication failed" in done.stderr or "invalid_client" in done.stderr),
          f"{mechanism}: status names a wrong password", done)


def cluster_of(options, mechanism, provider):
    """Two voters whose controller and inter-broker listeners ask for SASL, without cluster.secret."""
    line, more = login_properties(mechanism, provider)
    with Cluster(2, fluxmq=options.fluxmq) as cluster:
        nodes = cluster.nodes.values()
        for node in nodes:
            jaas_file = Path(node.dir, "jaas.conf")
            jaas_file.write_text(f"// as in Kafka's documentation\nKafkaServer {{\n    {line}\n}};\n")
            node.environment = {"KAFKA_OPTS": f"-Xmx1g -Djava.security.auth.login.config={jaas_file}"}
            add_listener(node, {
                **cluster.properties, **provider.properties(), **more, "cluster.secret": "",
                "listener.security.protocol.map": "CONTROLLER:SASL_PLAINTEXT,PLAINTEXT:PLAINTEXT,SECURE:SASL_PLAINTEXT",
                "inter.broker.listener.name": "SECURE", "sasl.enabled.mechanisms": mechanism,
                "sasl.mechanism.inter.broker.protocol": mechanism, "sasl.mechanism.controller.protocol": mechanism,
                "connections.max.reauth.ms": 300, "replica.fetch.wait.max.ms": 10,
                "raft.founding.wait.ms": 0, "raft.heartbeat.interval.ms": 20,
                "controller.quorum.election.timeout.ms": 200})
            format_directories(node)
        cluster.start()
        cluster.create("t", replicas=[[1, 2]])
        check_soon(lambda: sum(n.metric(METRIC % "successful_reauthentication_total") for n in nodes) >= 2,
                   f"{mechanism}: the follower re-authenticates")

        def produce(conn):
            return wire.produce(conn, "t", 0, wire.encode_batch([(None, b"v", [])]))

        cluster.ask(produce)  # with acks=all and min.insync.replicas=2
        check(all(PLANTED not in node.log_since_start() for node in nodes),
              f"{mechanism}: a record is replicated, and no secret is logged")
        commands(cluster, mechanism, provider)
        if mechanism in sasl.SCRAM:
            cluster.ask(lambda conn: sasl.alter_users(conn, [sasl.credential("admin", mechanism, BOB)]))
            check_soon(lambda: any("cannot log in at the inter-broker" in n.log_since_start() for n in nodes),
                       "a follower with a wrong password says so")


@pytest.mark.parametrize("mechanism", ["PLAIN", "SCRAM-SHA-512", "OAUTHBEARER"])
def test_cluster(options, tmp_path, mechanism):
    with oauth_provider.Provider(tmp_path) as provider:
        provider.clients = {"admin": ADMIN}
        cluster_of(options, mechanism, provider)


# ---------------------------------------------------------------- beside Apache Kafka

TOOL_RUNS = [
    "--alter --entity-type users --entity-name dora --add-config SCRAM-SHA-256=[iterations=8192,password=one]",
    "--alter --entity-type users --entity-name dora --add-config SCRAM-SHA-512=[password=two]",
    "--alter --entity-type users --entity-name erin --add-config SCRAM-SHA-256=[password=a],SCRAM-SHA-512=[password=b]",
    "--alter --entity-type users --entity-name erin --add-config SCRAM-SHA-256=[iterations=20000,password=a]",
    "--describe --entity-type users --entity-name dora",
    "--describe --entity-type users",
    "--alter --entity-type users --entity-name dora --delete-config SCRAM-SHA-256",
    "--alter --entity-type users --entity-name dora --delete-config SCRAM-SHA-256",
    "--describe --entity-type users --entity-name dora",
    "--describe --entity-type users --entity-name absent",
]


def sort_mechanisms(line):
    """Kafka lists a user's mechanisms from a hash map, whose order differs between its runs."""
    user, are, mechanisms = line.partition(" are ")
    return user + are + ", ".join(sorted(mechanisms.split(", ")))


def tool_outputs(broker, runner):
    name, flag = stock_tools.TOOLS["configs"][:2]
    path = Path(broker.dir, "client.properties")
    path.write_text("security.protocol=SASL_PLAINTEXT\nsasl.mechanism=SCRAM-SHA-256\nsasl.jaas.config="
                    + sasl.jaas("SCRAM-SHA-256", username="admin", password=ADMIN))
    for run in TOOL_RUNS:
        if broker.jars:
            time.sleep(1)  # Kafka's broker learns of a change after its controller has answered
        code, out, err = runner.run(name, "", [flag, f"{broker.host}:{broker.secure_port}", "--command-config",
                                               str(path), *run.split()])
        errors = [line for line in err.splitlines() if "Exception: " in line]
        yield code, sorted(map(sort_mechanisms, out.splitlines())), errors


@pytest.mark.slow
@pytest.mark.kafka
@pytest.mark.heavy
def test_beside_kafka(options, tmp_path):
    """The answers to a script of requests and the output of kafka-configs are those of Apache Kafka."""
    runner, outputs = stock_tools.ToolRunner(options.kafka), []
    with oauth_provider.Provider(tmp_path, "RS256") as provider:
        for kind in ({"fluxmq": options.fluxmq}, {"kafka": options.kafka}):
            with add_listener(brokers.Broker(**kind), all_mechanisms(provider)) as broker:
                broker.environment = {
                    "JAVA_TOOL_OPTIONS": "-Dorg.apache.kafka.sasl.oauthbearer.allowed.urls=" + provider.keys_url}
                format_directories(broker, options.kafka)  # fluxmq too finds its users in Kafka's files
                broker.start(timeout=4 * PATIENCE)
                answers(broker, provider)
                outputs.append(list(tool_outputs(broker, runner)))
    runner.close()
    for run, ours, theirs in zip(TOOL_RUNS, *outputs, strict=True):
        check(ours == theirs, f"as Kafka: {run}", json.dumps([ours, theirs]))
