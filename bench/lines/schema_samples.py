"""The schemas and records of the lines on the schema registry. All three formats hold the same orders."""

import json
import random
import struct
from collections.abc import Callable
from dataclasses import dataclass
from typing import Any

from tests.support.harness.wire.primitives import uvarint, varint

Order = dict[str, Any]

# A field's name and its type in Avro, in Protobuf and in JSON Schema.
FIELDS = [
    ("id", "long", "int64", "integer"),
    ("customer", "string", "string", "string"),
    ("product", "string", "string", "string"),
    ("quantity", "int", "int32", "integer"),
    ("price", "double", "double", "number"),
    ("paid", "boolean", "bool", "boolean"),
    ("created_ms", "long", "int64", "integer"),
    ("note", "string", "string", "string"),
]


def avro_schema(name: str = "Order", added_fields: int = 0, doc: str = "An order in the shop.") -> str:
    """A schema is compatible with each one that has fewer added fields."""
    fields: list[dict[str, Any]] = [{"name": field, "type": kind} for field, kind, _, _ in FIELDS]
    fields += [{"name": f"extra{n}", "type": ["null", "string"], "default": None} for n in range(added_fields)]
    return json.dumps({"type": "record", "name": name, "namespace": "shop", "doc": doc, "fields": fields})


def protobuf_schema() -> str:
    fields = "".join(f"  {kind} {field} = {number};\n" for number, (field, _, kind, _) in enumerate(FIELDS, 1))
    return f'syntax = "proto3";\npackage shop;\nmessage Order {{\n{fields}}}\n'


def json_schema() -> str:
    properties = {field: {"type": kind} for field, _, _, kind in FIELDS}
    return json.dumps({"type": "object", "properties": properties, "required": list(properties),
                       "additionalProperties": False})


def orders(count: int) -> list[Order]:
    """In Avro, an order has about 100 bytes."""
    rng = random.Random(1)

    def text(length: int) -> str:
        return "".join(rng.choices("abcdefghijklmnopqrstuvwxyz ", k=length + rng.randint(-5, 5)))

    return [{"id": rng.randrange(10**9), "customer": text(15), "product": text(20), "quantity": rng.randint(1, 99),
             "price": rng.randrange(10**5) / 100, "paid": rng.random() < 0.5,
             "created_ms": 1_700_000_000_000 + rng.randrange(10**9), "note": text(36)} for _ in range(count)]


def as_avro(order: Order) -> bytes:
    def encoded(value: Any) -> bytes:
        if isinstance(value, str):
            return bytes(varint(len(value))) + value.encode()
        if isinstance(value, float):
            return struct.pack("<d", value)
        return bytes([value] if isinstance(value, bool) else varint(value))

    return b"".join(map(encoded, order.values()))


def as_protobuf(order: Order) -> bytes:
    def encoded(number: int, value: Any) -> bytes:
        if isinstance(value, str):
            return bytes([number << 3 | 2, len(value)]) + value.encode()
        if isinstance(value, float):
            return bytes([number << 3 | 1]) + struct.pack("<d", value)
        return bytes([number << 3, *uvarint(int(value))])

    return b"\0" + b"".join(encoded(number, value) for number, value in enumerate(order.values(), 1))


@dataclass(frozen=True)
class Format:
    schema_type: str
    schema: str
    encode: Callable[[Order], bytes]


FORMATS = {
    "Avro": Format("AVRO", avro_schema(), as_avro),
    "Protobuf": Format("PROTOBUF", protobuf_schema(), as_protobuf),
    "JSON Schema": Format("JSON", json_schema(), lambda order: json.dumps(order, separators=(",", ":")).encode()),
}
