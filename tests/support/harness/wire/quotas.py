"""AlterClientQuotas and DescribeClientQuotas. An entity is a dict such as {"user": "alice"}, in
which None stands for the default."""

import struct

from tests.support.harness.wire import kafka as wire

DESCRIBE_CLIENT_QUOTAS, ALTER_CLIENT_QUOTAS = 48, 49
EXACT, DEFAULT, ANY = 0, 1, 2


def read_entity(r):
    entity = {}
    for _ in range(r.count()):
        kind = r.string()
        entity[kind] = r.string()
        r.tags()
    return entity


def alter(conn, changes, validate_only=False):
    """changes: [(entity, {key: number, or None to remove it})]. Returns [(error, message)]."""
    w = wire.Writer(True).count(len(changes))
    for entity, values in changes:
        w.count(len(entity))
        for kind, name in entity.items():
            w.string(kind).string(name).tags()
        w.count(len(values))
        for key, value in values.items():
            w.string(key).raw(struct.pack(">d", value or 0)).boolean(value is None).tags()
        w.tags()
    r = conn.call(ALTER_CLIENT_QUOTAS, 1, w.boolean(validate_only).tags().bytes())
    r.i32()
    results = {}  # Kafka answers in any order
    for _ in range(r.count()):
        result = r.i16(), r.string()
        results[frozenset(read_entity(r).items())] = result
        r.tags()
    return [results[frozenset(entity.items())] for entity, _ in changes]


def describe(conn, components=(), strict=False):
    """components: [(entity type, match type, name)]. Returns (error, [(entity, {key: number})])."""
    w = wire.Writer(True).count(len(components))
    for kind, match_type, name in components:
        w.string(kind).i8(match_type).string(name).tags()
    r = conn.call(DESCRIBE_CLIENT_QUOTAS, 1, w.boolean(strict).tags().bytes())
    r.i32()
    error, _ = r.i16(), r.string()
    entries = []
    for _ in range(max(r.count(), 0)):
        entity, values = read_entity(r), {}
        for _ in range(r.count()):
            key = r.string()
            (values[key],) = struct.unpack(">d", r.raw(8))
            r.tags()
        r.tags()
        entries.append((entity, values))
    return error, entries
