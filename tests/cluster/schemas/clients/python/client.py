"""confluent-kafka's serializers and deserializers, through real topics. Its argument is the settings, as JSON.

Each format's schema refers to a second one. It prints the records that it wrote, for other clients to decode.
"""

import json
import sys

from confluent_kafka import Consumer, Producer, TopicPartition
from confluent_kafka.schema_registry import (
    Schema,
    SchemaReference,
    SchemaRegistryClient,
    SchemaRegistryError,
    header_schema_id_serializer,
)
from confluent_kafka.schema_registry.avro import AvroDeserializer, AvroSerializer
from confluent_kafka.schema_registry.json_schema import JSONDeserializer, JSONSerializer
from confluent_kafka.schema_registry.protobuf import ProtobufDeserializer, ProtobufSerializer
from confluent_kafka.serialization import MessageField, SerializationContext
from google.protobuf import descriptor_pb2, descriptor_pool, message_factory, text_format, timestamp_pb2

SETTINGS = json.loads(sys.argv[1])
ORDER = {"id": 7, "customer": {"name": "Zoë"}}
CUSTOMER_PROTO = """name: "shop/customer.proto" package: "shop" syntax: "proto3"
    message_type { name: "Customer" field { name: "name" number: 1 label: LABEL_OPTIONAL type: TYPE_STRING } }"""
# Order comes before the entry of the map, because the Node.js client does not count such entries in message indexes.
ORDER_PROTO = """name: "shop/order.proto" package: "shop" syntax: "proto3"
    dependency: ["shop/customer.proto", "google/protobuf/timestamp.proto"]
    message_type { name: "Cart"
        field { name: "tags" number: 1 label: LABEL_REPEATED type: TYPE_MESSAGE type_name: ".shop.Cart.TagsEntry" }
        nested_type { name: "Order"
            field { name: "id" number: 1 label: LABEL_OPTIONAL type: TYPE_INT32 }
            field { name: "customer" number: 2 label: LABEL_OPTIONAL type: TYPE_MESSAGE type_name: ".shop.Customer" }
            field { name: "at" number: 3 label: LABEL_OPTIONAL type: TYPE_MESSAGE
                    type_name: ".google.protobuf.Timestamp" } }
        nested_type { name: "TagsEntry" options { map_entry: true }
            field { name: "key" number: 1 label: LABEL_OPTIONAL type: TYPE_STRING }
            field { name: "value" number: 2 label: LABEL_OPTIONAL type: TYPE_STRING } } }"""


def connect(**changes):
    """Each call gives a client with an empty cache."""
    conf = {"url": SETTINGS["url"]}
    if "ca" in SETTINGS:
        conf |= {"ssl.ca.location": SETTINGS["ca"], "basic.auth.user.info": "%(user)s:%(password)s" % SETTINGS}
    return SchemaRegistryClient(conf | changes)


def with_reference(kind, name, referenced, text):
    subject = "customer-" + kind
    connect().register_schema(subject, Schema(json.dumps(referenced), kind))
    return Schema(json.dumps(text), kind, [SchemaReference(name, subject, 1)])


def avro(conf):
    schema = with_reference(
        "AVRO", "shop.Customer",
        {"type": "record", "name": "shop.Customer", "fields": [{"name": "name", "type": "string"}]},
        {"type": "record", "name": "Order", "namespace": "shop",
         "fields": [{"name": "id", "type": "int"}, {"name": "customer", "type": "shop.Customer"}]})
    return AvroSerializer(connect(), schema, conf=conf), AvroDeserializer(connect()), ORDER


def json_schema(conf):
    schema = with_reference(
        "JSON", "customer.json", {"$id": "customer.json", "type": "object", "properties": {"name": {"type": "string"}}},
        {"title": "Order", "type": "object",
         "properties": {"id": {"type": "integer"}, "customer": {"$ref": "customer.json"}}})
    return JSONSerializer(schema, connect(), conf=conf), JSONDeserializer(None, schema_registry_client=connect()), ORDER


def protobuf(conf):
    pool = descriptor_pool.DescriptorPool()
    pool.AddSerializedFile(timestamp_pb2.DESCRIPTOR.serialized_pb)
    for text in (CUSTOMER_PROTO, ORDER_PROTO):
        pool.AddSerializedFile(text_format.Parse(text, descriptor_pb2.FileDescriptorProto()).SerializeToString())
    order = message_factory.GetMessageClass(pool.FindMessageTypeByName("shop.Cart.Order"))
    return (ProtobufSerializer(order, connect(), conf), ProtobufDeserializer(order, None, connect()), order(**ORDER))


def refusal(call):
    try:
        call()
    except SchemaRegistryError as e:
        return e.http_status_code, e.error_code
    return None


def main():
    producer = Producer({"bootstrap.servers": SETTINGS["bootstrap"]})
    consumer = Consumer({"bootstrap.servers": SETTINGS["bootstrap"], "group.id": "unused"})
    written = {}
    for topic, make in [("avro", avro), ("json", json_schema), ("protobuf", protobuf)]:
        confs = [{}, {"schema.id.serializer": header_schema_id_serializer}, {"auto.register.schemas": False}]
        if topic != "protobuf":  # With this setting, the client finds no nested message in its own descriptor.
            confs.append({"auto.register.schemas": False, "use.latest.version": True})
        consumer.assign([TopicPartition(topic, 0, 0)])
        for conf in confs:
            serialize, deserialize, value = make(dict(conf))
            context = SerializationContext(topic, MessageField.VALUE, [])
            producer.produce(topic, serialize(value, context), headers=context.headers)
            assert producer.flush(60) == 0
            record = consumer.poll(60)
            assert bool(record.headers()) == ("schema.id.serializer" in conf), record.headers()
            found = deserialize(record.value(), SerializationContext(topic, MessageField.VALUE, record.headers()))
            assert found == value, (topic, conf, found)
            written.setdefault(topic, record.value().hex())
        assert connect().get_versions(topic + "-value") == [1]
    consumer.close()

    assert refusal(lambda: connect().register_schema("avro-value", Schema('"int"', "AVRO"))) == (409, 40901)
    assert refusal(lambda: connect().get_schema(99999)) == (404, 40403)
    if "ca" in SETTINGS:
        assert refusal(connect(**{"basic.auth.user.info": "admin:wrong"}).get_subjects) == (401, 401)
    print(json.dumps(written))


main()
