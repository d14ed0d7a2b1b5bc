"""Compares our Protobuf with protoc on random schemas, and with Python's protobuf on random records."""

import base64
import json
import random
import struct
import subprocess

import pytest

from tests.cluster.schemas.driver import Driver, Refused, Source
from tests.cluster.schemas.protobuf_random import OPTIONS as OPTIONS_FILE
from tests.cluster.schemas.protobuf_random import Files, fill
from tests.runner.options import Option

pytestmark = [pytest.mark.computation, pytest.mark.build("asan", "schema_driver"),
              pytest.mark.packages("protobuf-compiler"),
              pytest.mark.requirements("tests/support/protobuf/requirements.txt"),
              pytest.mark.parametrize("count", [15, pytest.param(1_000, marks=pytest.mark.slow)])]

OPTIONS = {"seed": Option(1, "of the random schemas and records")}


@pytest.fixture
def driver():
    with Driver() as running:
        yield running


def protoc(folder, text):
    """Returns the descriptors of the imports by name, and the descriptor of the text."""
    from google.protobuf.descriptor_pb2 import FileDescriptorSet

    (folder / "opt.proto").write_text(OPTIONS_FILE)
    (folder / "m.proto").write_text(text)
    run = subprocess.run(["protoc", "-I.", "--include_imports", "-oset", "m.proto"], cwd=folder, capture_output=True)
    assert run.returncode == 0, (run.stderr, text)
    *imports, own = FileDescriptorSet.FromString((folder / "set").read_bytes()).file
    return {file.name: file for file in imports}, own


def as_base64(descriptor):
    return base64.b64encode(descriptor.SerializeToString()).decode()


def source(text, options=OPTIONS_FILE):
    return Source("PROTOBUF", text, (("opt.proto", options),))


def pool_of(imports, own):
    from google.protobuf.descriptor_pool import DescriptorPool

    pool = DescriptorPool()
    for file in [*imports.values(), own]:
        pool.Add(file)
    return pool


def meaning(descriptor, pool):
    """The descriptor without what a printer may change: the order of fields, and the places of map entries."""
    from google.protobuf.message_factory import GetMessageClass

    def field(f, oneofs):
        oneof = oneofs[f.oneof_index] if f.HasField("oneof_index") else None
        default = f.default_value
        if default and f.type in (f.TYPE_FLOAT, f.TYPE_DOUBLE):
            default = struct.pack("f" if f.type == f.TYPE_FLOAT else "d", float(default))
        head, *rest = f.name.split("_")
        json_name = f.json_name or head + "".join(part[:1].upper() + part[1:] for part in rest)
        return (f.number, f.name, f.label, f.type, f.type_name, f.extendee, json_name, f.proto3_optional, default,
                f.HasField("default_value"), str(f.options), str(oneof))

    def message(m):
        entries = sorted(message(n) for n in m.nested_type if n.options.map_entry)
        nested = [n.options.map_entry or message(n) for n in m.nested_type]
        fields = sorted(field(f, m.oneof_decl) for f in [*m.field, *m.extension])
        return (m.name, fields, entries, nested, str(m.options), list(map(str, m.enum_type)),
                list(map(str, [*m.extension_range, *m.reserved_range, *m.reserved_name])))

    # With the pool's own class, custom options are parsed.
    kind = GetMessageClass(pool.FindMessageTypeByName("google.protobuf.FileDescriptorProto"))
    file = kind.FromString(descriptor.SerializeToString())
    for service in file.service:
        for method in service.method:
            method.options.SetInParent()
    return (file.package, file.syntax, list(file.dependency), str(file.options), list(map(message, file.message_type)),
            sorted(field(f, []) for f in file.extension), list(map(str, [*file.enum_type, *file.service])))


def test_printed_schemas_agree_with_protoc(driver, own_options, tmp_path, count):
    from google.protobuf.descriptor_pb2 import FileDescriptorProto

    rng = random.Random(own_options.seed)
    for _ in range(count):
        text = Files(rng).text()
        imports, descriptor = protoc(tmp_path, text)
        pool = pool_of(imports, descriptor)
        expected, lookup = meaning(descriptor, pool), driver.print(source(text), "protoc")
        for schema in (source(text), source(as_base64(descriptor), as_base64(imports["opt.proto"]))):
            stored, normal = driver.print(schema), driver.print(schema, "normal")
            serialized = FileDescriptorProto.FromString(base64.b64decode(driver.print(schema, "serialized")))
            assert driver.print(schema, "protoc") == lookup, text
            assert meaning(serialized, pool) == expected, text
            pool_of(imports, serialized)
            assert meaning(protoc(tmp_path, stored)[1], pool) == expected, (text, stored)
            assert driver.print(source(stored)) == stored
            assert driver.print(source(as_base64(protoc(tmp_path, normal)[1])), "protoc") == lookup, (text, normal)
            assert driver.compare(schema, source(text)).findings == []


def types_with_indexes(pool, messages, scope, indexes=()):
    for index, m in enumerate(messages):
        name = f"{scope}.{m.name}".lstrip(".")
        if not m.options.map_entry:
            path = [*indexes, index]
            yield pool.FindMessageTypeByName(name), b"\0" if path == [0] else bytes(2 * n for n in [len(path), *path])
            yield from types_with_indexes(pool, m.nested_type, name, path)


def is_same_json(ours, theirs):
    """Python prints a float with at least six digits, and we print the shortest text that reads back."""
    if isinstance(theirs, dict):
        return isinstance(ours, dict) and ours.keys() == theirs.keys() and all(
            is_same_json(ours[key], value) for key, value in theirs.items())
    if isinstance(theirs, list):
        return isinstance(ours, list) and len(ours) == len(theirs) and all(map(is_same_json, ours, theirs, strict=True))
    if isinstance(theirs, float) and ours != theirs:
        return struct.pack("f", ours) == struct.pack("f", theirs)
    return ours == theirs and isinstance(ours, bool) == isinstance(theirs, bool)


def check_damaged(driver, schema, kind, indexes, data):
    """We must refuse what Python refuses. We are stricter only as the manual says."""
    from google.protobuf.message import DecodeError
    from google.protobuf.message_factory import GetMessageClass

    # The damage can make it a valid record of the message that another client means by these indexes.
    kind = GetMessageClass(kind.DESCRIPTOR.file.pool.FindMessageTypeByName(driver.record_name(schema, indexes + data)))
    try:
        kind.FromString(data)
    except DecodeError:
        with pytest.raises(Refused):
            driver.validate(schema, indexes + data)
        return
    try:
        driver.validate(schema, indexes + data)
    except Refused as refused:
        assert any(part in refused.why for part in ("wire type", "is required", "UTF-8")), (refused, data)


def test_records_agree_with_python(driver, own_options, tmp_path, count):
    from google.protobuf import json_format
    from google.protobuf.message_factory import GetMessageClass

    rng = random.Random(own_options.seed)
    for _ in range(count):
        text = Files(rng).text()
        imports, descriptor = protoc(tmp_path, text)
        pool, schema = pool_of(imports, descriptor), source(rng.choice([text, as_base64(descriptor)]))
        schema = source(driver.print(schema, rng.choice(["stored", "normal"])))
        for of_type, indexes in types_with_indexes(pool, descriptor.message_type, descriptor.package):
            kind = GetMessageClass(of_type)
            parts = [kind(), kind()]
            for part in parts:
                fill(rng, part)
            data = parts[0].SerializeToString()
            assert driver.record_name(schema, indexes) == of_type.full_name
            # A parser merges two records that follow each other. That can give a Duration two signs, or an Any the
            # value of another type. We show those as ordinary messages.
            for payload in (data, data + parts[1].SerializeToString()):
                decoded = driver.decode(schema, indexes + payload)
                if payload != data and ('"typeUrl"' in decoded or '"nanos"' in decoded):
                    continue
                expected = json_format.MessageToDict(kind.FromString(payload), descriptor_pool=pool)
                assert is_same_json(json.loads(decoded), expected), (text, payload, decoded, expected)
            expected = json_format.MessageToDict(parts[0], descriptor_pool=pool)
            other_form = json_format.MessageToJson(parts[0], descriptor_pool=pool, preserving_proto_field_name=True,
                                                   use_integers_for_enums=True)
            for form in (driver.decode(schema, indexes + data), other_form):
                encoded = driver.encode(schema, form, of_type.full_name)
                assert encoded.startswith(indexes) and len(encoded) == len(indexes + data), (text, form)
                again = json_format.MessageToDict(kind.FromString(encoded[len(indexes):]), descriptor_pool=pool)
                assert again == expected, (text, form)
            for at in rng.sample(range(len(data)), min(len(data), 3)):
                damaged = data[:at] + rng.randbytes(rng.randint(0, 1)) + data[at + 1:]
                check_damaged(driver, schema, kind, indexes, damaged)
