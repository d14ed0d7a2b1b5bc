"""An idempotent librdkafka producer for validation_test.py. ValidationProducer.java does the same with Java.

    validation_producer.py BOOTSTRAP TOPIC together|apart HEX...

It sends each value to partition 0, either all in one batch or each in its own. Then it prints a line for each: "stored"
and the offset, or the error.
"""

import sys

from confluent_kafka import Producer


def main(bootstrap, topic, batching, *values):
    producer = Producer({"bootstrap.servers": bootstrap, "enable.idempotence": True, "linger.ms": 20000,
                         "batch.num.messages": len(values) if batching == "together" else 1})
    results = {}

    def on_delivery(index):
        def note(error, message):
            results[index] = f"{error.name()}: {error.str()}" if error else f"stored {message.offset()}"
        return note

    for index, value in enumerate(values):
        producer.produce(topic, bytes.fromhex(value), partition=0, on_delivery=on_delivery(index))
    producer.flush(120)
    print(*(results[index] for index in range(len(values))), sep="\n")


if __name__ == "__main__":
    main(*sys.argv[1:])
