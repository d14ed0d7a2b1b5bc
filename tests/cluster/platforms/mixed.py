"""A cluster whose nodes run on two platforms, lose a node in turn, and then open each other's data."""

import struct
import subprocess
from collections import namedtuple

from tests.cluster.platforms.written import Written
from tests.support.harness.registry import Registry
from tests.support.harness.wait import patiently
from tests.support.harness.wire import kafka as wire

Platform = namedtuple("Platform", "wrapper binary")

CODECS = (wire.NONE, wire.GZIP, wire.SNAPPY, wire.LZ4, wire.ZSTD)
FIND_COORDINATOR = 10
# A hash of these bytes would differ between a signed and an unsigned char.
GROUPS = [f"grüße-{n}-日本" for n in range(8)]
SCHEMAS = {"AVRO": '{"type":"record","name":"R","fields":[{"name":"a","type":"string","default":"é"}]}',
           "JSON": '{"type":"object","properties":{"é":{"type":"string","pattern":"^é+$"}}}',
           "PROTOBUF": 'syntax = "proto3";\n\nmessage M {\n  string a = 1;\n}\n'}


def command(platform, *words):
    return subprocess.check_output([*platform.wrapper, platform.binary, *map(str, words)], text=True, timeout=120)


def start_on(c, platforms):
    for node, platform in zip(c.nodes.values(), platforms, strict=True):
        node.wrapper, node.binary = list(map(str, platform.wrapper)), str(platform.binary)
    c.start()


def write(c, logs):
    for log in logs:
        def leader(log=log):
            """a running leader that serves the partition"""
            i = c.leader(log.topic, log.partition)
            return i in c.running() and c.leader(log.topic, log.partition, by=i) == i and c.nodes[i]

        node = patiently(leader)
        log.await_on(node)
        for codec in CODECS:
            log.write(node, records=50, value_bytes=60, compression=codec)


def register_schemas(node):
    """The JSON library rejects a schema by a C++ exception."""
    with Registry(node).wait_ready() as registry:
        assert registry.call("POST", "/subjects/bad/versions", {"schema": '{"type":', "schemaType": "JSON"})[0] == 422
        return [registry.register(f"é-{kind}", text, kind) for kind, text in SCHEMAS.items()]


def coordinators(node):
    with node.connect() as conn:
        answers = [conn.call(FIND_COORDINATOR, 0, struct.pack(">h", len(group.encode())) + group.encode())
                   for group in GROUPS]
    return [(answer.i16(), answer.i32()) for answer in answers]


def unread_records(c, platform, group):
    return command(platform, "consume", "t", "--group", group, "--from-beginning", "--until-end", "-b", c.bootstrap)


def exercise(c, one, other, while_running=lambda c: None):
    """`c` has three nodes with a schema registry, and has not started. while_running(c) may check the processes."""
    start_on(c, [one, other, one])
    c.create("t", replicas=[[1, 2, 3], [2, 3, 1], [3, 1, 2]])
    logs = [Written("t", partition) for partition in range(3)]
    write(c, logs)
    schema_ids = register_schemas(c.nodes[1])
    assert register_schemas(c.nodes[2]) == schema_ids
    assert coordinators(c.nodes[1]) == coordinators(c.nodes[2])
    while_running(c)
    for i in (1, 2):
        c.kill(i)
        write(c, logs)
        c.start([i])
        c.wait_in_sync()
    values = sorted(value.decode() for log in logs for value in log.values)
    for platform, group in zip((one, other), GROUPS, strict=False):
        assert sorted(unread_records(c, platform, group).split()) == values

    assert c.stop(3) == 0
    c.kill(1)
    c.kill(2)
    start_on(c, [other, one, other])
    c.wait_in_sync()
    for platform, group in zip((other, one), GROUPS, strict=False):
        assert unread_records(c, platform, group) == ""
    write(c, logs)
    for log in logs:
        log.await_on(*c.nodes.values())
    assert [register_schemas(node) for node in c.nodes.values()] == 3 * [schema_ids]
    assert [c.stop(i) for i in c.nodes] == [0, 0, 0]
    for node in c.nodes.values():
        for platform in (one, other):
            command(platform, "verify", node.log_dirs[0])
