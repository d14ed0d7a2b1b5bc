"""The lines on the schema registry: lookups, validation, and what a large registry costs the rest of a node."""

import base64
import math
import random
import re
import socket
import time
import uuid
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from dataclasses import dataclass
from functools import partial

from bench.lines import commits, scale
from bench.lines.schema_samples import FORMATS, avro_schema, orders
from bench.runner import machine
from bench.runner.clients import Failed
from bench.runner.figures import BASELINE, FLUXMQ, Cases, Figures, case_name
from bench.runner.line import Line
from bench.runner.servers import Server, Settings, Topic
from bench.runner.session import Session, figures_of
from bench.runner.targets import Target
from tests.support.harness.registry import Registry
from tests.support.harness.wait import patiently
from tests.support.harness.wire import kafka as wire

UNCHECKED, EMPTY = "fluxmq without validation", "fluxmq with an empty registry"
A_TENTH = "fluxmq with a tenth of the versions"
AS_LEFT, FROM_SNAPSHOT = "Start from the last snapshot and the log after it", "Start from a fresh snapshot"
VERSIONS_PER_SUBJECT, REGISTERING_CLIENTS, LOOKUP_CONNECTIONS = 10, 16, 16
INVALID_RECORD = 87
TURN_MB_PER_S = 200  # A turn writes at most this much for each of --seconds.


def start(session: Session, name: str = FLUXMQ, nodes: int = 1, properties: Settings | None = None) -> Server:
    server = session.add(FLUXMQ, nodes, name, properties, registry=True)
    server.cluster.start()
    Registry(server.first).wait_ready().close()
    return server


def register_versions(server: Server, count: int) -> dict[int, str]:
    """Each version is a schema of its own. Returns the record name of each id."""

    def register_share(client: int) -> dict[int, str]:
        names = {}
        with Registry(server.first) as registry:
            for number in range(count):
                subject, version = divmod(number, VERSIONS_PER_SUBJECT)
                if subject % REGISTERING_CLIENTS == client:
                    name = f"Order{subject}"
                    names[registry.register(f"orders{subject}-value", avro_schema(name, version))] = name
        return names

    with ThreadPoolExecutor(REGISTERING_CLIENTS) as pool:
        shares = list(pool.map(register_share, range(REGISTERING_CLIENTS)))
    return {schema_id: name for share in shares for schema_id, name in share.items()}


def expect_versions(server: Server, count: int) -> None:
    if (found := server.first.metric("fluxmq_schema_registry_versions")) != count:
        raise Failed(f"{server.name} has {found:.0f} versions instead of {count}")


# ---- lookups ----


def read_response(sock: socket.socket) -> bytes:
    received = b""
    while part := sock.recv(65536):
        received += part
        head, _, body = received.partition(b"\r\n\r\n")
        length = re.search(rb"(?i)\r\ncontent-length: *(\d+)", head)
        if length and body and len(body) >= int(length[1]):
            return received
    raise Failed("the registry closed a connection")


def lookups(session: Session) -> Cases:
    """The client uses plain sockets, because http.client would be slower than the node."""

    def case(seconds: float) -> Figures:
        count = 0
        with server.cost() as cost:
            began = time.monotonic()
            while (took_s := time.monotonic() - began) < seconds:
                asked = list(zip(sockets, rng.choices(ids, k=len(sockets)), strict=True))
                for sock, schema_id in asked:
                    sock.sendall(b"GET /schemas/ids/%d HTTP/1.1\r\nHost: %s\r\n\r\n" % (schema_id, host))
                for sock, schema_id in asked:
                    response = read_response(sock)
                    if not response.startswith(b"HTTP/1.1 200") or f'"{names[schema_id]}\\"'.encode() not in response:
                        raise Failed(f"the lookup of id {schema_id} got {response[:300]!r}")
                count += len(asked)
        return {"lookups_per_cpu_s": count / cost.cpu_s, "lookup_rate": count / took_s}

    server, rng = start(session), random.Random(1)
    names, address = register_versions(server, session.options.schemas), (server.first.host, server.first.registry_port)
    ids, host = list(names), f"{address[0]}:{address[1]}".encode()
    with ExitStack() as stack:
        sockets = [stack.enter_context(socket.create_connection(address, 60)) for _ in range(LOOKUP_CONNECTIONS)]
        return session.in_turns({FLUXMQ: case})


# ---- validation ----


@dataclass(frozen=True)
class Load:
    format: str = "Avro"
    batch: int = 150
    has_header: bool = False


def framed(server: Server, topic: Topic, load: Load) -> dict[str, int | str]:
    """Registers the topic's schema, and returns the settings of produce_load.c for its records."""
    form, subject = FORMATS[load.format], f"{topic.name}-value"
    with Registry(server.first) as registry:
        prefix = b"\0" + registry.register(subject, form.schema, form.schema_type).to_bytes(4)
        header = b"\1" + uuid.UUID(registry.get(f"/subjects/{subject}/versions/1")["guid"]).bytes
    values = [(b"" if load.has_header else prefix) + form.encode(order) for order in orders(load.batch)]
    settings: dict[str, int | str] = {"batch": load.batch, "values": ",".join(value.hex() for value in values)}
    return settings | ({"schema_header": header.hex()} if load.has_header else {})


def produce_turn(server: Server, configs: Settings, load: Load, seconds: float) -> Figures:
    mb = math.ceil(TURN_MB_PER_S * min(seconds, 10))
    with server.topic(configs=configs) as topic:
        settings = framed(server, topic, load)
        settings |= {"depth": 5, "mb": mb} if load.batch > 1 else {"connections": 64}
        with machine.warm_memory(int(1.4e6 * mb) if load.batch > 1 else 64 << 20), server.cost() as cost:
            report = server.produce(topic, seconds, **settings)
        if configs:
            with server.first.connect() as conn:
                unframed = wire.encode_batch([(None, b"text", [])])
                if wire.produce(conn, topic.name, 0, unframed, check=False).error != INVALID_RECORD:
                    raise Failed("the topic does not validate its records")
    return figures_of(report, cost) | {"cpu_ns_per_record": cost.cpu_s * 1e9 / report["records"]}


def validation(session: Session, mode: str, loads: dict[str, Load]) -> Cases:
    server = start(session)
    topics: dict[str, Settings] = {FLUXMQ: {"value.schema.validation.mode": mode}, UNCHECKED: {}}
    return session.in_turns({case_name(name, variant): partial(produce_turn, server, configs, load)
                             for variant, load in loads.items() for name, configs in topics.items()})


# ---- starts and memory ----


def force_snapshot(server: Server) -> None:
    """Changes one subject's config until the log has grown enough."""

    def is_taken() -> bool:
        """a snapshot of the metadata"""
        registry.put("/config/filler", {"defaultMetadata": {"properties": {"text": rng.randbytes(25_000).hex()}}})
        return bool(server.first.metric("fluxmq_raft_snapshots_total") > before)

    before, rng = server.first.metric("fluxmq_raft_snapshots_total"), random.Random(1)
    with Registry(server.first).wait_ready() as registry:
        patiently(is_taken, 600, 0)
    server.wait_until_calm(30, 0.5)


def starts(session: Session) -> Cases:
    def case(server: Server, _seconds: float) -> Figures:
        figures = scale.timed_start(server, probes[server.name])
        server.wait_until_calm(10, 0.5)
        figures |= {"start_cpu_s": server.cpu_s(), "rss_mb": server.rss_mb()}
        expect_versions(server, sizes[server.name])
        return figures | scale.timed_stop(server)

    def measured(variant: str) -> Cases:
        for server in servers:
            scale.timed_stop(server)
        cases = session.in_turns({server.name: partial(case, server) for server in servers}, warm_up=False)
        for name in (FLUXMQ, A_TENTH):
            for full, empty in zip(cases[name], cases[EMPTY], strict=True):
                full |= {added: max(0, full[figure] - empty[figure]) for added, figure in ADDED.items()}
        for server in servers:
            scale.timed_start(server, probes[server.name])
        return {case_name(name, variant): rounds for name, rounds in cases.items()}

    sizes = {FLUXMQ: session.options.versions, A_TENTH: session.options.versions // 10, EMPTY: 0}
    servers = [start(session, name, properties={}) for name in sizes]
    probes = {server.name: server.create() for server in servers}
    for server in servers:
        register_versions(server, sizes[server.name])
    as_left = measured(AS_LEFT)
    for server in servers:
        force_snapshot(server)
    return as_left | measured(FROM_SNAPSHOT)


def without_listener(session: Session) -> Cases:
    def case(kind: str, _seconds: float) -> Figures:
        server = session.start(kind, properties={})
        with server.topic() as topic:
            scale.write_each(server, topic)
            figures = scale.footprint(server)
        session.end_line()
        return figures

    cases = session.in_turns({kind: partial(case, kind) for kind in session.kinds(FLUXMQ, BASELINE)}, warm_up=False)
    for new, old in zip(cases[FLUXMQ], cases.get(BASELINE, []), strict=False):
        new["added_mb"] = new["rss_mb"] - old["rss_mb"]
    return cases


# ---- offset commits ----


def fill_with_texts(server: Server, megabytes: int) -> None:
    """Each schema has a random doc, which takes about 100 KB when it is compressed."""
    rng, number = random.Random(1), 0
    with Registry(server.first) as registry:
        while server.first.metric("fluxmq_schema_registry_text_bytes") < megabytes * 1e6:
            number += 1
            registry.register(f"large{number}", avro_schema(doc=base64.b64encode(rng.randbytes(100_000)).decode()))


def offset_commits(session: Session) -> Cases:
    def case(server: Server, topic: Topic, seconds: float) -> Figures:
        before = server.first.metric("fluxmq_raft_snapshots_total")
        with server.cost() as cost:
            figures = commits.commit(server, topic, o.groups, o.connections[0], seconds)
        offsets = figures["commit_rate"] * math.ceil(seconds)
        return figures | {"cpu_per_offset": cost.cpu_s * 1e6 / offsets,
                          "device_per_offset": cost.device_written / offsets,
                          "snapshots": server.first.metric("fluxmq_raft_snapshots_total") - before}

    o, servers = session.options, [start(session, name, nodes=3) for name in (FLUXMQ, EMPTY)]
    fill_with_texts(servers[0], o.megabytes)
    return session.in_turns({s.name: partial(case, s, s.create(commits.PARTITIONS)) for s in servers})


ADDED = {"added_s": "start_s", "added_cpu_s": "start_cpu_s", "added_mb": "rss_mb"}
BY_ID = {"requests of 16 KB": Load(), "requests of 16 KB with a GUID in each record's header": Load(has_header=True),
         "one record per request, on 64 connections": Load(batch=1)}
ORDERS = "A record has eight fields, and takes about 100 B in Avro and Protobuf and 190 B in JSON."
PRODUCED = ["rate", "cpu_ns_per_record"]

LINES = {
    "schemas-lookups": Line(
        "Lookups among {schemas:,} schemas",
        f"Each of {LOOKUP_CONNECTIONS} connections asks for one random id at a time, without TLS or a login.",
        lookups, {"rounds": 5, "seconds": 2, "schemas": 1000}, ["lookups_per_cpu_s"],
        [Target("lookups_per_cpu_s", None, 20_000, is_minimum=True)]),
    "schemas-id": Line(
        "By id", ORDERS, partial(validation, mode="id", loads=BY_ID), {"rounds": 11, "seconds": 1}, PRODUCED,
        [Target("cpu_ns_per_record", UNCHECKED, 1.1)], relative_to=UNCHECKED),
    "schemas-full": Line(
        "In full", "In full mode, a request has 150 records.",
        partial(validation, mode="full", loads={name: Load(name) for name in FORMATS}),
        {"rounds": 3, "seconds": 1}, PRODUCED),
    "schemas-start": Line(
        "{versions:,} versions",
        f"The registry has {{versions:,}} versions, {VERSIONS_PER_SUBJECT} in each subject, and each is an Avro schema "
        "of its own. A start lasts from the fork until the node acknowledges a record, and follows a clean stop.",
        starts, {"rounds": 5, "versions": 100_000}, ["start_s", "rss_mb"],
        # Ten times the versions count as linear if they add at most 13 times as much. Without a fresh snapshot, the
        # cost also depends on the length of the log.
        [Target("added_s", None, 1), Target("added_cpu_s", A_TENTH, 13, variant=FROM_SNAPSHOT),
         Target("added_mb", A_TENTH, 13, variant=FROM_SNAPSHOT)]),
    "schemas-memory": Line(
        "A node without the registry's listener, beside --baseline", scale.RESTS,
        without_listener, {"rounds": 3}, [], [Target("added_mb", None, 2)]),
    "schemas-commits": Line(
        "Offset commits beside {megabytes} MB of compressed schemas",
        "Each of {connections[0]} connections has one request in flight, which commits ten offsets to three nodes.",
        offset_commits, {"rounds": 3, "seconds": 20, "groups": 1000, "connections": [200], "megabytes": 66},
        ["commit_rate", "p99", "cpu_per_offset", "device_per_offset"],
        [Target("commit_rate", None, commits.COMMITS_PER_S, is_minimum=True)]),
}
