"""Odd but legal requests to one broker: the answers must be those of docs/reference/compatibility.md."""

import gzip
import json
import os
import pty
import re
import socket
import struct
import subprocess
import urllib.request

from tests.support.harness import broker as brokers
from tests.support.harness.wire import groups
from tests.support.harness.wire import kafka as wire
from tests.support.harness.checks import check
from tests.support.harness.wait import eventually
from tests.support.harness.wire.kafka import Writer

DESCRIBE_CONFIGS, UPDATE_FEATURES, DESCRIBE_TOPIC_PARTITIONS = 32, 57, 75
INVALID_REQUEST, INVALID_UPDATE_VERSION, INVALID_REGULAR_EXPRESSION = 42, 95, 128
AT = ("t", 0)


def fetch_batches(conn, topic):
    """-> the record batches of partition 0, as Fetch v4 returns them"""
    w = Writer(False).i32(-1).i32(0).i32(0).i32(1 << 20).i8(0)
    r = conn.call(wire.FETCH, 4, w.count(1).string(topic).count(1).i32(0).i64(0).i32(1 << 20).bytes())
    r.i32(), r.count(), r.string(), r.count(), r.i32(), r.i16(), r.i64(), r.i64(), r.count()
    data, batches = bytes(r.blob()), []
    while data:
        size = 12 + struct.unpack_from(">i", data, 8)[0]
        batches.append(data[:size])
        data = data[size:]
    return batches


def irregular_batches(conn):
    record = wire.encode_record(0, 0, None, b"value")
    batch = wire.encode_batch([(None, b"", ())], compression=wire.GZIP,
                              payload=gzip.compress(record) + b"junk")
    check(wire.produce(conn, "zipped", 0, batch, check=False).error == 0,
          "gzip with bytes behind it is accepted")
    stored = fetch_batches(conn, "zipped")
    check(len(stored) == 1 and not stored[0].endswith(b"junk")
          and gzip.decompress(stored[0][61:]) == record, "it is stored without them", stored)


def reset_after_produce(broker, conn):
    """The broker is stopped meanwhile, so it finds the requests and the reset together."""
    producer = broker.connect()
    wire.api_versions(producer)
    body = wire.produce_body([("reset", [(0, wire.encode_batch([(None, b"x", ())]))])], acks=0)
    broker.pause()
    producer.sock.sendall(wire.encode_request(wire.PRODUCE, 9, 1, body) * 100)
    producer.sock.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
    producer.close()
    broker.resume()
    check(eventually(lambda: len(fetch_batches(conn, "reset")) == 100),
          "acks=0 records that precede a reset are stored")


def odd_group_ids(broker, conn):
    """The readers of group_wire fail on a string that is not UTF-8."""
    ids = [b"b\xfcro", b"b\xe4ro", "b\ufffdro".encode(), "büro".encode(), b"a\n\x1b[2J\"\\",
           b"\xff" * 32767, b"\xff" * 32766 + b"x"]
    for offset, group in enumerate(ids):
        groups.commit(conn, group, {AT: offset}, metadata=b"\xfe")
    listed = list(groups.list_groups(conn))
    found = sorted(groups.fetch(conn, name, metadata=True)[1].get(AT) for name in listed)
    check(found == [(0, offset, "\ufdd0FE") for offset in range(len(ids))],
          "each listed id names its own group", found)

    r = conn.call(groups.OFFSET_FETCH, 9, groups.fetch_body(ids[0], None))
    r.i32(), r.count()
    check(bytes(r.blob()) == ids[0], "the owner of an id gets it back unchanged")

    with urllib.request.urlopen("http://127.0.0.1:%d/metrics" % broker.metrics_port) as f:
        series = [line.rsplit(" ", 1)[0] for line in f.read().decode().splitlines()
                  if 'group="' in line]
    labels = {re.search(r'group="((?:[^"\\]|\\.)*)"', line)[1] for line in series}
    check(len(labels) == len(ids) and len(set(series)) == len(series),
          "each group has its own metric label", labels)
    check([groups.delete(conn, name) for name in listed] == [0] * len(ids)
          and not groups.list_groups(conn), "each group is deleted by its listed id")


def odd_members(broker):
    for name, client_id in (("long", "é" * 16383), ("odd", "a\x1b\x9b")):
        with broker.connect(client_id) as conn:
            joined = groups.join(conn, name)
            check(joined.error == 0 and joined.member_id in groups.describe(conn, name).members,
                  "the member with the %s client id joins" % name, joined.error)
    with broker.connect() as conn:
        conn.call(groups.CONSUMER_GROUP_HEARTBEAT, 1, groups.consumer_heartbeat_body(
            "raw", b"m\xfc", 0, instance=b"i\xfc", rebalance_ms=60000, topics=[b"t\xfc"], owned={}))
        members = list(groups.consumer_describe(conn, "raw").members)
        check(members == ["m\ufdd0FC"], "a member id in Latin-1 is described as UTF-8", members)
    with broker.connect("client\x1b") as conn:
        conn.send(wire.FETCH, 2, b"")
        check(conn.sock.recv(1) == b"", "Fetch v2 closes the connection")
    with broker.connect("silent") as conn:
        batch = wire.encode_batch([(None, b"x", ())])
        conn.send(wire.PRODUCE, 9, wire.produce_body([("missing", [(3, batch)])], acks=0))
        check(conn.sock.recv(1) == b"", "a Produce with acks=0 that fails closes the connection")
    with open(broker.log_path, encoding="utf-8") as f:
        messages = [json.loads(line)["message"] for line in f if line.startswith("{")]
    check(any('Fetch v2 from client "client\x1b"' in m for m in messages),
          "the JSON log names the request", messages[-3:])
    check(any('"silent" failed for missing-3 with UNKNOWN_TOPIC_OR_PARTITION' in m for m in messages),
          "the log names the partition and the error", messages[-3:])


def dump_to_terminal(broker, conn):
    wire.produce(conn, "t", 0, wire.encode_batch([(None, b"\x1b[2J\xfc", ())]))
    segment = next(p for p in broker.segments() if "/t-0/" in p)
    reader, terminal = pty.openpty()
    subprocess.run([broker.binary, "dump", "--print-data-log", "--files", segment], stdout=terminal,
                   check=False, timeout=60)
    os.write(terminal, b"THE END")
    shown = b""
    while not shown.endswith(b"THE END"):
        shown += os.read(reader, 4096)
    os.close(terminal)
    os.close(reader)
    check(rb"payload: \x1b[2J\xfc" in shown, "dump escapes a value for a terminal", shown)


def kafka_limits(conn):
    for metadata, error in (("é" * 4096, 0), ("é" * 4097, 12), ("\U0001f600" * 2049, 12)):
        check(groups.commit(conn, "g", {AT: 1}, metadata=metadata) == {AT: error},
              "offset metadata of %d characters gives error %d" % (len(metadata), error))
    # The last three match no topic, and would match P if a "(?<" in them were taken for a group.
    for n, (pattern, matches) in enumerate((("(?<a>t)", 1), ("[]x]?(?<a>t)", 1), ("[(?<a]", 0),
                                            ("[[:digit:](?<a]", 0), (r"\(?<a", 0))):
        group = "pattern-%d" % n
        beat = groups.consumer_join(conn, group, "member", [], regex=pattern)
        check(beat.error == 0 and len(beat.assignment or {}) == matches,
              "%s matches %d topics" % (pattern, matches), beat)
    beat = groups.consumer_join(conn, "behind", "member", [], regex="(?<=a)t")
    check(beat.error == INVALID_REGULAR_EXPRESSION, "a look-behind is refused", beat)


def bad_cursors(conn):
    for topic, partition, error in (("t", 0, 0), ("other", 0, INVALID_REQUEST),
                                    ("t", -1, INVALID_REQUEST)):
        w = Writer(True).count(1).string("t").tags().i32(10)
        r = conn.call(DESCRIBE_TOPIC_PARTITIONS, 0,
                      w.i8(1).string(topic).i32(partition).tags().tags().bytes())
        r.i32()
        check((r.count(), r.i16()) == (1, error),
              "the cursor %s-%d gives error %d" % (topic, partition, error))


def internal_topics(conn):
    names = ["__consumer_offsets", "__transaction_state", "__share_group_state",
             "__remote_log_metadata", "__cluster_metadata"]
    created = wire.create_topics(conn, [wire.Topic(name) for name in names], check=False)
    check({c[0] for c in created.values()} == {INVALID_REQUEST}, "internal names are refused", created)
    errors = {t.name: t.error for t in wire.metadata(conn, names + ["auto"], auto_create=True).topics}
    check(errors == {"auto": 0, **dict.fromkeys(names, 3)}, "they are not auto-created", errors)


def min_isr(conn):
    wire.create_topics(conn, [wire.Topic("own", configs={"min.insync.replicas": 2})])
    for kind, name, expected in ((2, "t", "1"), (2, "own", "2"), (4, "", "2")):
        w = Writer(False).count(1).i8(kind).string(name).count(1).string("min.insync.replicas")
        r = conn.call(DESCRIBE_CONFIGS, 1, w.boolean(False).bytes())
        r.i32(), r.count(), r.i16(), r.string(), r.i8(), r.string(), r.count(), r.string()
        check(r.string() == expected, "min.insync.replicas of %s is %s" % (name or "the cluster", expected))


def update_features(conn, version, updates):
    """-> the error of the request, then those of its features"""
    w = Writer(True).i32(30000).count(len(updates))
    for name, level, upgrade_type in updates:
        w.string(name).i16(level).i8(upgrade_type).tags()
    r = conn.call(UPDATE_FEATURES, version, w.boolean(False).tags().bytes())
    errors = [(r.i32(), r.i16(), r.string())[1]]
    if version < 2:
        errors += r.array(lambda: (r.string(), r.i16(), r.string(), r.tags())[1])
    return errors


def features(conn):
    _, supported, finalized = wire.api_versions_full(conn, 4)
    own = ("fluxmq.version", finalized["fluxmq.version"][1], 1)
    for name in ("group.version", "eligible.leader.replicas.version"):
        check((supported.get(name), finalized.get(name)) == ((0, 1), (1, 1)), name + " is finalized")
        check(name not in wire.api_versions_full(conn, 3)[1], "ApiVersions v3 has no range from 0")
        check(update_features(conn, 2, [(name, 1, 1), own]) == [0], "its level can be confirmed")
        check(update_features(conn, 2, [own, (name, 0, 2)]) == [INVALID_UPDATE_VERSION],
              "it cannot be disabled")
        errors = update_features(conn, 1, [(name, 2, 1), own, (name, 1, 1), ("unknown", 1, 1)])
        check(errors == [0, INVALID_UPDATE_VERSION, 0, 0, INVALID_UPDATE_VERSION],
              "version 1 answers for each feature", errors)


def test_odd_but_legal_requests(fluxmq):
    properties = {"group.initial.rebalance.delay.ms": 0, "auto.create.topics.enable": "true",
                  "log.format": "json", "broker.session.timeout.ms": 60000}
    with brokers.Broker(fluxmq=fluxmq, properties=properties) as broker:
        conn = broker.start().connect()
        wire.create_topics(conn, [wire.Topic(name) for name in ("t", "P", "zipped", "reset")])
        check(eventually(lambda: groups.commit(conn, "büro", {AT: 0}) == {AT: 0}),
              "the coordinator is ready")
        odd_group_ids(broker, conn)
        odd_members(broker)
        dump_to_terminal(broker, conn)
        irregular_batches(conn)
        kafka_limits(conn)
        bad_cursors(conn)
        internal_topics(conn)
        min_isr(conn)
        features(conn)
        reset_after_produce(broker, conn)
