"""Any request of Kafka's protocol in any version, as dictionaries with the names of protocol/schema/.

    response = call(conn, "Metadata", 12, {"Topics": [{"Name": "orders"}]})
    response["Topics"][0]["ErrorCode"]

A field that is left out gets its default, and a field that the version lacks is ignored. The key TAGS holds the
tagged fields that the schema does not know, as {number: bytes}.
"""

import functools
import struct
from pathlib import Path

from protocol.gen import msgc
from tests.support.harness.wire import kafka as wire

TAGS = "unknown tags"
NUMBERS = {"bool": "?", "int8": "b", "int16": "h", "uint16": "H", "int32": "i", "uint32": "I", "int64": "q",
           "float64": "d"}
EMPTY = {"string": "", "bytes": b"", "uuid": bytes(16)}


@functools.cache
def apis():
    """-> {name: msgc.Api}"""
    readers = [msgc.Reader(path) for path in (Path(msgc.__file__).parent.parent / "schema").glob("*.msg")]
    for reader in readers:
        reader.read()
    return {reader.api.name: reader.api for reader in readers if reader.api}


def default_of(field):
    if field.default == "null":
        return None
    if field.is_array:
        return []
    if field.is_struct:
        return {}
    if field.type in EMPTY:
        return EMPTY[field.type]
    return field.default == "true" if field.type == "bool" else int(field.default or "0", 0)


def write_element(w, message, version, field, value):
    if field.is_pointer:
        w.i8(-1 if value is None else 1)
    if field.type in NUMBERS:
        w.raw(struct.pack(">" + NUMBERS[field.type], value))
    elif field.type == "uuid":
        w.raw(value)
    elif field.type == "string":
        w.string(value)
    elif not field.is_struct:
        w.blob(value)
    elif value is not None:
        write_struct(w, message, version, message.structs[field.type], value)


def write_field(w, message, version, field, value):
    if field.is_array:
        w.count(None if value is None else len(value))
    for element in (value or []) if field.is_array else [value]:
        write_element(w, message, version, field, element)
    return w


def write_struct(w, message, version, of, values):
    unknown = set(values) - {field.name for field in of.fields} - {TAGS}
    if unknown:
        raise KeyError(f"{of.name} has no field {unknown}")
    tags = dict(values.get(TAGS, {}))
    for field in of.fields:
        if version in field.versions and field.tag < 0:
            write_field(w, message, version, field, values.get(field.name, default_of(field)))
        elif version in field.versions and field.name in values:
            tags[field.tag] = write_field(wire.Writer(True), message, version, field, values[field.name]).bytes()
    if w.flexible:
        w.raw(wire.uvarint(len(tags)))
        for tag, data in sorted(tags.items()):
            w.raw(wire.uvarint(tag) + wire.uvarint(len(data)) + data)


def read_element(r, message, version, field):
    if field.type in NUMBERS:
        form = ">" + NUMBERS[field.type]
        return struct.unpack(form, r.raw(struct.calcsize(form)))[0]
    if field.type == "uuid":
        return bytes(r.raw(16))
    if field.type == "string":
        return r.string()
    if not field.is_struct:
        return r.blob()
    if field.is_pointer and r.i8() < 0:
        return None
    return read_struct(r, message, version, message.structs[field.type])


def read_field(r, message, version, field):
    if field.is_array:
        return r.array(lambda: read_element(r, message, version, field))
    return read_element(r, message, version, field)


def read_struct(r, message, version, of):
    fields = [field for field in of.fields if version in field.versions]
    values = {field.name: read_field(r, message, version, field) for field in fields if field.tag < 0}
    tags = r.tags()
    for field in fields:
        if field.tag in tags:
            values[field.name] = read_field(wire.Reader(tags.pop(field.tag), True), message, version, field)
    return {**values, TAGS: tags} if tags else values


def send(conn, name, version, request):
    api = apis()[name]
    w = wire.Writer(version in api.request.flexible)
    write_struct(w, api.request, version, api.request.root, request)
    conn.send(api.key, version, w.bytes())


def receive(conn):
    _, key, version, r = conn.receive()
    message = next(api.response for api in apis().values() if api.key == key)
    response = read_struct(r, message, version, message.root)
    r.end()
    return response


def call(conn, name, version, request):
    send(conn, name, version, request)
    return receive(conn)
