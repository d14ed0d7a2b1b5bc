"""The lines on what TLS and ACLs cost one node."""

import tempfile
from contextlib import ExitStack
from functools import partial

from bench.lines.clients import transfer
from bench.runner.figures import BASELINE, FLUXMQ, KAFKA, Cases, Figures
from bench.runner.line import Line
from bench.runner.servers import Server, Settings
from bench.runner.session import PROMPT_DELETION, Session, turns_of
from bench.runner.targets import KAFKAS_RATE, KAFKAS_READ_RATE, Target
from tests.support.harness.broker import free_ports
from tests.support.harness.certificates import RSA, Authority
from tests.support.harness.wire import acls
from tests.support.harness.wire import kafka as wire

ACLS_PER_REQUEST = 5000
ONE_BY_ONE = "batch.num.messages=1 linger.ms=0"
# Kafka's broker reaches its own controller as User:ANONYMOUS. The cluster has no ACL, so that is allowed.
AUTHORIZER = {"authorizer.class.name": acls.AUTHORIZER, "super.users": "User:CN=admin",
              "allow.everyone.if.no.acl.found": "true"}


def start_with_tls(session: Session, kind: str, more: Settings) -> tuple[Server, int, Authority]:
    """A node with a second listener. Returns it, the port for TLS, and the authority that it trusts."""
    authority, (port,) = Authority(tempfile.mkdtemp(dir=session.clients.work)), free_ports(1)
    server = session.add(kind, properties={**PROMPT_DELETION, **more})
    node = server.first
    advertised = f"PLAINTEXT://{node.bootstrap},SSL://{node.host}:{port}"
    node.properties |= authority.issue("/CN=node", [node.host], kind=RSA).properties() | {
        "listeners": f"{advertised},CONTROLLER://{node.host}:{node.controller_port}",
        "advertised.listeners": advertised,
        "listener.security.protocol.map": "CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT,SSL:SSL",
        "ssl.client.auth": "requested",
    }
    server.cluster.start()
    return server, port, authority


def idle_connections(session: Session) -> Cases:
    """Kafka's figure includes garbage that its heap has not collected yet."""

    def case(server: Server, port: int, authority: Authority) -> Figures:
        memory, context, count = [], authority.client(), session.options.connections[0]
        with ExitStack() as stack:
            for number in (20, count):  # The first connections load code and tables.
                for _ in range(number):
                    wire.api_versions(stack.enter_context(wire.Connection(server.first.host, port, tls=context)))
                memory.append(server.rss_mb())
        return {"connection_kb": 1000 * (memory[1] - memory[0]) / count}

    return {kind: [case(*start_with_tls(session, kind, {}))] for kind in session.kinds(FLUXMQ, KAFKA)}


def tls(session: Session) -> Cases:
    def case(server: Server, port: int, authority: Authority, seconds: float) -> Figures:
        address, trust = f"bootstrap.servers={server.first.host}:{port}", f"ssl.ca.location={authority.certificate}"
        settings = (address, trust, "security.protocol=SSL")
        return transfer(server, seconds, session.options.records, 1024, both=settings)

    return session.in_turns({k: partial(case, *start_with_tls(session, k, {})) for k in session.kinds(FLUXMQ, KAFKA)})


def start_with_acls(session: Session, kind: str) -> Server:
    """One ACL admits the producer. The others are for other users, on its topics and on others."""
    server, port, authority = start_with_tls(session, kind, AUTHORIZER)
    rules = [acls.Acl(f"user-{i % 1000}", "Write", "Topic", f"bench{i // 10}", "Literal" if i % 10 else "Prefixed")
             for i in range(session.options.acls - 1)]
    rules.append(acls.Acl("ANONYMOUS", "All", "Topic", "bench", "Prefixed"))
    admin = authority.client(authority.issue("/CN=admin"))
    with wire.Connection(server.first.host, port, timeout=120, tls=admin) as conn:
        for first in range(0, len(rules), ACLS_PER_REQUEST):
            acls.create_acls(conn, rules[first : first + ACLS_PER_REQUEST])
    server.wait_until_calm(10, 0.5)
    return server


def plain_turn(server: Server, load: tuple[int, int, str], seconds: float) -> Figures:
    return transfer(server, seconds, *load)


def many_acls(session: Session) -> Cases:
    servers = []
    for kind in session.kinds(FLUXMQ, KAFKA):
        servers += [start_with_acls(session, kind), session.start(kind, name=f"{kind} without ACLs")]
    return session.in_turns(turns_of(servers, {"": (session.options.requests, 100, ONE_BY_ONE)}, plain_turn))


def plaintext(session: Session) -> Cases:
    o, servers = session.options, [session.start(kind) for kind in session.kinds(FLUXMQ, BASELINE)]
    loads = {"batches": (o.records, 1024, ""), "single records": (o.requests, 100, ONE_BY_ONE)}
    return session.in_turns(turns_of(servers, loads, plain_turn))


TURNS, CPU = {"rounds": 3, "seconds": 10, "warm": 20}, ["cpu_per_gb", "consume_cpu_per_gb"]
LINES = {
    "security-tls": Line(
        "Records of 1 KB over TLS 1.3", "librdkafka writes and reads topics of up to {records:,} records.",
        tls, TURNS | {"records": 2_000_000}, CPU,
        [KAFKAS_RATE, KAFKAS_READ_RATE, *(Target(figure, KAFKA, 0.5) for figure in CPU)]),
    "security-connections": Line(
        "{connections[0]:,} idle TLS connections", "An idle connection has sent one request.",
        idle_connections, {"connections": [1000]}, ["connection_kb"], [Target("connection_kb", None, 40)]),
    "security-acls": Line(
        "With {acls:,} ACLs", "librdkafka sends one record in each request, and is not a super user.",
        many_acls, TURNS | {"requests": 100_000, "acls": 100_000}, ["cpu_per_record"],
        [KAFKAS_RATE, Target("cpu_per_record", f"{FLUXMQ} without ACLs", 1.05)]),
    "security-plaintext": Line(
        "Neither TLS nor ACLs, beside --baseline", "librdkafka runs the loads of security-tls and security-acls.",
        plaintext, {"rounds": 5, "seconds": 2, "records": 2_000_000, "requests": 100_000}, [],
        [Target("cpu_per_gb", BASELINE, 1.05), Target("consume_cpu_per_gb", BASELINE, 1.05, variant="batches")]),
}
