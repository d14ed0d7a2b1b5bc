"""confluent-kafka's serializers: BOOTSTRAP REGISTRY FRAMING, and then `write FORMAT` or `copy FORMAT FORMAT`."""

import json
import sys

from confluent_kafka import Consumer, Producer, TopicPartition
from confluent_kafka.schema_registry import SchemaRegistryClient, header_schema_id_serializer
from confluent_kafka.schema_registry.avro import AvroDeserializer, AvroSerializer
from confluent_kafka.schema_registry.protobuf import ProtobufDeserializer, ProtobufSerializer
from confluent_kafka.serialization import MessageField, SerializationContext
from google.protobuf import descriptor_pb2, descriptor_pool, message_factory, text_format

BOOTSTRAP, URL, FRAMING, ACTION, *FORMATS = sys.argv[1:]
IDS = [0, -1, 2**63 - 1]
AVRO = {"type": "record", "name": "shop.Event", "fields": [{"name": "order", "type": ["null", {
    "type": "record", "name": "Order", "fields": [{"name": "order_id", "type": ["null", "long"]}]}]},
    {"name": "note", "type": "string", "default": "the client refuses a value of fewer than six bytes"}]}
# Event is the second message, so its records have an index.
PROTO = """name: "event.proto" package: "shop" syntax: "proto3"
    message_type { name: "Order" field { name: "order_id" number: 1 label: LABEL_OPTIONAL type: TYPE_INT64 } }
    message_type { name: "Event"
        field { name: "order" number: 1 label: LABEL_OPTIONAL type: TYPE_MESSAGE type_name: ".shop.Order" } }"""

pool = descriptor_pool.DescriptorPool()
pool.Add(text_format.Parse(PROTO, descriptor_pb2.FileDescriptorProto()))
Event = message_factory.GetMessageClass(pool.FindMessageTypeByName("shop.Event"))
registry = SchemaRegistryClient({"url": URL})


def write(topic, kind, ids):
    conf = {"schema.id.serializer": header_schema_id_serializer} if FRAMING == "header" else {}
    serialize = (AvroSerializer(registry, json.dumps(AVRO), conf=conf) if kind == "avro"
                 else ProtobufSerializer(Event, registry, conf))
    producer = Producer({"bootstrap.servers": BOOTSTRAP})
    for number in ids:
        event, context = {"order": {"order_id": number}}, SerializationContext(topic, MessageField.VALUE, [])
        value = serialize(event if kind == "avro" else Event(**event), context)
        producer.produce(topic, value, headers=context.headers)
    assert producer.flush(60) == 0


def read(kind, count):
    deserialize = AvroDeserializer(registry) if kind == "avro" else ProtobufDeserializer(Event, {}, registry)
    consumer = Consumer({"bootstrap.servers": BOOTSTRAP, "group.id": "copy", "enable.auto.commit": False,
                         "isolation.level": "read_uncommitted"})
    consumer.assign([TopicPartition("in", 0, 0)])
    events = [deserialize(record.value(), SerializationContext("in", MessageField.VALUE, record.headers()))
              for record in consumer.consume(count, 60)]
    consumer.close()
    return [event["order"]["order_id"] if kind == "avro" else event.order.order_id for event in events]


if ACTION == "write":
    write("in", FORMATS[0], IDS)
else:
    write("out", FORMATS[1], read(FORMATS[0], 2 * len(IDS)))
