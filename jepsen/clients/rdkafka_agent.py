"""Makes calls to librdkafka for the workloads. README.md describes the commands.

    rdkafka_agent.py SOCKET

It runs in a virtual environment with confluent-kafka, and imports nothing from this repository.
"""

import json
import os
import socket
import struct
import sys
import threading
from typing import Any

import confluent_kafka as kafka  # type: ignore[import-not-found]
from confluent_kafka import admin

LOST, GAINED = -1, -2
CALL_TIMEOUT_S = 5
METADATA_MAGIC = b"CGMDv2:"


def partitions(rows: list[list[Any]]) -> list[Any]:
    return [kafka.TopicPartition(*row) for row in rows]


def generation_of(group_metadata: bytes) -> int:
    """confluent-kafka gives the metadata only in librdkafka's serialized form."""
    assert group_metadata.startswith(METADATA_MAGIC), "librdkafka has changed the form of its group metadata"
    return int(struct.unpack_from("i", group_metadata, len(METADATA_MAGIC))[0])


def discard(producer: Any) -> None:
    producer.purge()
    producer.flush(0)


class Session:
    """One connection's clients. Each public method is a command."""

    def __init__(self) -> None:
        self.producer: Any = None
        self.consumer: Any = None
        self.admin: Any = None
        self.polled: list[list[Any]] = []
        self.held: list[Any] = []  # the records of the last share_poll
        self.is_subscribed = False
        self.group_metadata = b""  # as of the last poll

    def open_producer(self, settings: dict[str, str]) -> None:
        if self.producer is not None:
            threading.Thread(target=discard, args=(self.producer,), daemon=True).start()
        self.producer = kafka.Producer(settings)
        if "transactional.id" in settings:
            self.producer.init_transactions(CALL_TIMEOUT_S)

    def send(self, topic: str, partition: int, key: str | None, value: str | None) -> int | None:
        reports: list[tuple[Any, Any]] = []
        self.producer.produce(topic, value, key, partition, on_delivery=lambda *report: reports.append(report))
        while not reports:
            self.producer.poll(1)
        error, message = reports[0]
        if error:
            raise kafka.KafkaException(error)
        offset: int | None = message.offset()
        return offset if offset is not None and offset >= 0 else None

    def send_all(self, records: list[list[Any]]) -> list[int | str | None]:
        """Sends (topic, partition, value[, key]) at once. Returns each offset, or the name of the record's error."""
        reports: list[list[tuple[Any, Any]]] = [[] for _ in records]
        for (topic, partition, value, *key), into in zip(records, reports, strict=True):
            self.producer.produce(topic, value, key[0] if key else None, partition,
                                  on_delivery=lambda *r, into=into: into.append(r))
        while not all(reports):
            self.producer.poll(1)
        return [error.name() if error else message.offset() for (error, message), in reports]

    def begin(self) -> None:
        self.producer.begin_transaction()

    def send_offsets(self, offsets: list[list[Any]]) -> None:
        self.producer.send_offsets_to_transaction(partitions(offsets), self.group_metadata, CALL_TIMEOUT_S)

    def commit_transaction(self) -> None:
        self.producer.commit_transaction(CALL_TIMEOUT_S)

    def abort_transaction(self) -> None:
        self.producer.abort_transaction(CALL_TIMEOUT_S)

    def open_consumer(self, settings: dict[str, str]) -> None:
        self.consumer = kafka.Consumer(settings)

    def assign(self, offsets: list[list[Any]]) -> None:
        self.consumer.assign(partitions(offsets))

    def subscribe(self, topic: str) -> None:
        def note(change: int) -> Any:
            return lambda _, moved: self.polled.extend([p.topic, p.partition, change, None] for p in moved)
        self.consumer.subscribe([topic], on_assign=note(GAINED), on_revoke=note(LOST), on_lost=note(LOST))
        self.is_subscribed = True

    def seek(self, offsets: list[list[Any]]) -> None:
        for partition in partitions(offsets):
            self.consumer.seek(partition)

    def poll(self, timeout_ms: int, most: int) -> dict[str, Any]:
        """It takes one record at a time, because consume() does not tell where among them a rebalance was."""
        self.polled = []
        for i in range(most):
            message = self.consumer.poll(0 if i else timeout_ms / 1000)
            if message is None:
                break
            if message.error():
                raise kafka.KafkaException(message.error())
            self.polled.append([message.topic(), message.partition(), message.offset(),
                                (message.value() or b"").decode("latin-1")])
        if not self.is_subscribed:
            return {"polled": self.polled, "generation": -1}
        self.group_metadata = self.consumer.consumer_group_metadata()
        return {"polled": self.polled, "generation": generation_of(self.group_metadata)}

    def commit(self, offsets: list[list[Any]]) -> None:
        self._offsets_of(self.consumer.commit(offsets=partitions(offsets), asynchronous=False))

    def committed(self, wanted: list[list[Any]]) -> list[int]:
        return self._offsets_of(self.consumer.committed(partitions(wanted), CALL_TIMEOUT_S))

    def positions(self, wanted: list[list[Any]]) -> list[int]:
        return self._offsets_of(self.consumer.position(partitions(wanted)))

    def open_share_consumer(self, settings: dict[str, str], topics: list[str]) -> None:
        self.consumer = kafka.ShareConsumer(settings)
        self.consumer.subscribe(topics)

    def share_poll(self, timeout_ms: int) -> list[list[Any]]:
        self.held = list(self.consumer.poll(timeout_ms / 1000))
        for message in self.held:
            if message.error():
                raise kafka.KafkaException(message.error())
        return [[m.topic(), m.partition(), m.offset(), (m.value() or b"").decode("latin-1"), m.delivery_count()]
                for m in self.held]

    def share_acknowledge(self, types: list[int]) -> list[str]:
        for message, kind in zip(self.held, types, strict=True):
            self.consumer.acknowledge(message, kafka.AcknowledgeType(kind))
        return [f"{p.topic}-{p.partition}" for p, error in self.consumer.commit_sync(CALL_TIMEOUT_S).items()
                if error is None]

    def open_admin(self, settings: dict[str, str]) -> None:
        self.admin = admin.AdminClient(settings)

    def create_topic(self, topic: str, replicas: int, settings: dict[str, str]) -> None:
        self._administer(self.admin.create_topics, admin.NewTopic(topic, 1, replicas, config=settings))

    def grow_topic(self, topic: str, count: int) -> None:
        self._administer(self.admin.create_partitions, admin.NewPartitions(topic, count))

    def configure_topic(self, topic: str, name: str, value: str) -> None:
        entry = admin.ConfigEntry(name, value, incremental_operation=admin.AlterConfigOpType.SET)
        self._administer(self.admin.incremental_alter_configs,
                         admin.ConfigResource("topic", topic, incremental_configs=[entry]))

    def delete_topic(self, topic: str) -> None:
        self._administer(self.admin.delete_topics, topic)

    @staticmethod
    def _administer(method: Any, change: Any) -> None:
        for future in method([change], request_timeout=CALL_TIMEOUT_S).values():
            future.result()

    @staticmethod
    def _offsets_of(results: list[Any]) -> list[int]:
        for result in results:
            if result.error:
                raise kafka.KafkaException(result.error)
        return [max(result.offset, -1) for result in results]


def serve(connection: socket.socket) -> None:
    session = Session()
    try:
        with connection, connection.makefile("rb") as lines:
            for line in lines:
                command, *arguments = json.loads(line)
                try:
                    response = {"result": getattr(session, command)(*arguments)}
                except kafka.KafkaException as e:
                    response = {"error": f"{e.args[0].name()}: {e.args[0].str()}"}
                connection.sendall(json.dumps(response).encode() + b"\n")
    except OSError:
        pass  # the workload has stopped waiting for the response
    finally:
        if session.producer is not None:
            discard(session.producer)
        if session.consumer is not None:
            session.consumer.close()


def exit_with_parent() -> None:
    sys.stdin.read()
    os._exit(0)


def main() -> None:
    threading.Thread(target=exit_with_parent, daemon=True).start()
    with socket.socket(socket.AF_UNIX) as listener:
        listener.bind(sys.argv[1])
        listener.listen(64)
        print("ready", flush=True)
        while True:
            threading.Thread(target=serve, args=(listener.accept()[0],), daemon=True).start()


if __name__ == "__main__":
    main()
