"""Schemas in all three formats, and records that name them, for the tests of the web console."""

import json
import struct
import uuid
from types import SimpleNamespace

from tests.cluster.console import fixture
from tests.cluster.console.fixture import MARKUP
from tests.support.harness.registry import Registry

BIG = 9007199254740993
HOSTILE_SUBJECT = MARKUP + "/../?#%zz+\u202e"
MONEY = {"type": "record", "name": "Money", "namespace": "shop", "fields": [{"name": "cents", "type": "long"}]}
MONEY_REFERENCE = {"name": "shop.Money", "subject": "money", "version": 1}
ORDER_FIELDS = [
    {"name": "id", "type": "long", "default": BIG},
    {"name": "note", "type": "string", "doc": MARKUP},
    {"name": "total", "type": "shop.Money", "default": {"cents": 0}},
    {"name": "state", "type": {"type": "enum", "name": "State", "symbols": ["OPEN", "PAID"]}, "default": "OPEN"},
]
PROTO = """syntax = "proto3";
package shop;

message Basket {
  string owner = 1;
}

message Click {
  string page = 1;
  int32 count = 2;
}
"""
PROFILE = ('{"type":"object","properties":{"9":{"type":"string"},"1":{"type":"integer",'
           '"maximum":18446744073709551615}}}')
SECRET = {"type": "record", "name": "Classified", "fields": [{"name": "codeword", "type": "string"}]}


def order(fields):
    return {"type": "record", "name": "Order", "namespace": "shop", "fields": fields}


def avro_long(n):
    n, out = (n << 1) ^ (n >> 63), b""
    while n > 127:
        n, out = n >> 7, out + bytes([n & 127 | 128])
    return out + bytes([n])


def avro_string(text):
    return avro_long(len(text.encode())) + text.encode()


def frame(schema_id):
    return struct.pack(">bi", 0, schema_id)


def register(c):
    """orders-value has a soft-deleted version 1, and its versions 3 and 4 refer to the subject money."""
    with Registry(c.nodes[1]).wait_ready() as r:
        ids = SimpleNamespace(key=r.register("orders-key", '"string"'), money=r.register("money", MONEY))
        r.register("orders-value", order(ORDER_FIELDS[:1] + [{"name": "note", "type": "string"}]))
        r.register("orders-value", order(ORDER_FIELDS[:2]))
        ids.order = r.register("orders-value", order(ORDER_FIELDS[:3]), references=[MONEY_REFERENCE])
        r.register("orders-value", order(ORDER_FIELDS), references=[MONEY_REFERENCE],
                   metadata={"properties": {"owner": "billing"}})
        r.delete("/subjects/orders-value/versions/1")
        r.put("/config/orders-value", {"compatibility": "FULL_TRANSITIVE"})
        ids.click = r.register("orders-shop.Click", PROTO, "PROTOBUF")
        ids.profile = r.register("payloads-value", PROFILE, "JSON")
        ids.secret = r.register("secret-value", SECRET)
        r.register("orders-eu-value", '"int"')
        r.register(":.staging:orders-value", '"boolean"')
        r.register(HOSTILE_SUBJECT, '"float"')
        r.register("retired", '"double"')
        r.delete("/subjects/retired")
        ids.click_guid = r.get("/subjects/orders-shop.Click/versions/1")["guid"]
    return ids


def produce(c, ids):
    """Writes the records to orders-1."""
    value = frame(ids.order) + avro_long(BIG) + avro_string(MARKUP) + avro_long(1250)
    second_message, click = b"\2\2", b"\x0a\x05/cart\x10\x03"
    by_guid = b"\1" + uuid.UUID(ids.click_guid).bytes + second_message
    fixture.produce(c, "orders", 1, [
        (frame(ids.key) + avro_string("order-1"), value, []),
        (b"protobuf", frame(ids.click) + second_message + click, []),
        (b"header", click, [(b"__value_schema_id", by_guid)]),
        (b"json", frame(ids.profile) + json.dumps({"9": "nine", "1": 2**64 - 1}).encode(), []),
        (b"truncated", value[:-5], []),
        (b"unknown", frame(999999) + b"abc", []),
        (b"secret", frame(ids.secret) + avro_string("swordfish"), []),
        (b"plain", b"no frame", []),
    ])
