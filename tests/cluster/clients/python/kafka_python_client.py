"""kafka-python under the commands of tests/cluster/README.md."""
import contextlib
import sys

import kafka
from kafka.admin import ConfigResource, OffsetSpec
from kafka.coordinator.assignors.cooperative_sticky import CooperativeStickyAssignor
from kafka.coordinator.assignors.range import RangePartitionAssignor
from kafka.net.sasl.oauth import AbstractTokenProvider

import commands

TIMEOUT_MS = 15000
ASSIGNORS = {"cooperative-sticky": CooperativeStickyAssignor, "range": RangePartitionAssignor}


class Token(AbstractTokenProvider):
    def token(self):
        return commands.security()["token"]


def connection(bootstrap):
    return commands.connection(bootstrap, Token)


class Client:
    def __init__(self, bootstrap):
        self.admin = kafka.KafkaAdminClient(**connection(bootstrap),
                                            request_timeout_ms=TIMEOUT_MS)
        self.producers = {}

    def version(self):
        return {"version": kafka.__version__}

    def create(self, topic, partitions, config):
        self.admin.create_topics({topic: {"num_partitions": partitions, "replication_factor": 1,
                                          "configs": config}})

    def describe(self, topic):
        (found,) = self.admin.describe_topics([topic])
        if found["error_code"]:
            raise kafka.errors.for_code(found["error_code"])
        return {"partitions": sum(p["leader_id"] >= 0 for p in found["partitions"])}

    def config(self, topic, names):
        found = self.admin.describe_configs([ConfigResource("topic", topic, dict.fromkeys(names))],
                                            config_filter="all")["topic"][topic]
        return {"config": {name: str(found[name]["value"]) for name in names}}

    def alter(self, topic, config):
        answer = self.admin.alter_configs([ConfigResource("topic", topic, config)],
                                          incremental=True)["topic"][topic]
        if answer != "OK":  # the text of an error class, which begins with "[Error NUMBER]"
            raise kafka.errors.for_code(int(answer.split("]")[0].split()[-1]))

    def grow(self, topic, partitions):
        self.admin.create_partitions({topic: partitions})

    def offsets(self, topic, partitions, at):
        spec = {"earliest": OffsetSpec.EARLIEST, "latest": OffsetSpec.LATEST}.get(at, at)
        assigned = assignment(topic, partitions)
        found = self.admin.list_partition_offsets(dict.fromkeys(assigned, spec))
        return {"offsets": [found[tp].offset for tp in assigned]}

    def delete_records(self, topic, before):
        self.admin.delete_records(dict(zip(assignment(topic, len(before)), before)))

    def delete(self, topic):
        self.admin.delete_topics([topic])

    def produce(self, bootstrap, topic, plan, out, compression="none", idempotent=None,
                in_flight=None, batch_bytes=None):
        options = {"enable_idempotence": idempotent, "batch_size": batch_bytes,
                   "max_in_flight_requests_per_connection": in_flight}
        producer = kafka.KafkaProducer(
            **connection(bootstrap), linger_ms=5, request_timeout_ms=TIMEOUT_MS,
            delivery_timeout_ms=TIMEOUT_MS + 1000, reconnect_backoff_max_ms=200,
            compression_type=None if compression == "none" else compression,
            **{k: v for k, v in options.items() if v is not None})
        sent = [(line, producer.send(topic, value, key, headers, line["partition"],
                                     line["timestamp"]))
                for line, key, value, headers in commands.load(plan)]
        try:
            producer.flush(TIMEOUT_MS / 1000)
            for line, future in sent:
                answer = future.get(1)
                line["offset"] = answer.offset
                line["answered_timestamp"] = answer.timestamp
        finally:
            producer.close(timeout=1)
        commands.save(out, [line for line, _ in sent])

    def read(self, bootstrap, topic, partitions, out, offsets=None, time=None):
        consumer = kafka.KafkaConsumer(**connection(bootstrap), group_id=None,
                                       auto_offset_reset="none", enable_auto_commit=False,
                                       reconnect_backoff_max_ms=200, fetch_max_wait_ms=50)
        assigned = assignment(topic, partitions)
        consumer.assign(assigned)
        ends = list_by(assigned, consumer.end_offsets(assigned))
        if time is not None:
            found = consumer.offsets_for_times(dict.fromkeys(assigned, time))
            offsets = [found[tp].offset if found[tp] and found[tp].offset >= 0 else end
                       for tp, end in zip(assigned, ends)]
        starts = offsets or list_by(assigned, consumer.beginning_offsets(assigned))
        for tp, start in zip(assigned, starts):
            consumer.seek(tp, start)
        progress = commands.Progress(starts, ends)
        try:
            while progress.more():
                for m in (m for ms in consumer.poll(200).values() for m in ms):
                    progress.add(commands.record_line(m.partition, m.offset, m.timestamp,
                                                    m.timestamp_type == 1, m.key, m.value,
                                                    m.headers))
        finally:
            commands.save(out, progress.lines)
            consumer.close(autocommit=False)

    def follow(self, bootstrap, group, starts, committed, fetch_bytes, out, until):
        notes = commands.Following(out, until)
        assigned = {kafka.TopicPartition(s["topic"], s["partition"]): s["offset"] for s in starts}
        consumer = kafka.KafkaConsumer(
            **connection(bootstrap), enable_auto_commit=False, auto_offset_reset="none",
            isolation_level=commands.isolation(committed), max_partition_fetch_bytes=fetch_bytes,
            fetch_max_wait_ms=notes.FETCH_WAIT_MS)
        try:
            consumer.assign(list(assigned))
            for tp, offset in assigned.items():
                consumer.seek(tp, offset)
            while notes.goes_on():
                found = consumer.poll(notes.POLL_MS)
                for m in (m for ms in found.values() for m in ms):
                    notes.record(m.topic, commands.record_line(
                        m.partition, m.offset, m.timestamp, m.timestamp_type == 1, m.key, m.value, m.headers))
                for tp in () if found else assigned:
                    notes.position(*tp, consumer.position(tp))
        finally:
            consumer.close(autocommit=False)

    def join(self, bootstrap, group, topics, protocol, session_ms, out, until, instance=None,
             ahead=0):
        member = commands.Membership(out, until, ahead)
        consumer = kafka.KafkaConsumer(
            **connection(bootstrap), group_id=group, group_instance_id=instance,
            enable_auto_commit=False, auto_offset_reset="earliest", session_timeout_ms=session_ms,
            heartbeat_interval_ms=300, partition_assignment_strategy=[ASSIGNORS[protocol]])

        def commit():
            offsets = dict(member.pending)
            if not offsets:
                return
            try:
                consumer.commit({kafka.TopicPartition(*tp): kafka.OffsetAndMetadata(o, "", -1)
                                 for tp, o in offsets.items()})
            except kafka.errors.RebalanceInProgressError:
                return  # again after the next batch, or before a partition is given away
            member.committed(offsets)

        consumer.subscribe(topics, listener=Revocation(commit))
        try:
            while member.stays(consumer.assignment()):
                found = consumer.poll(200, max_records=member.BATCH)
                member.process([(m.topic, m.partition, m.offset, m.key)
                                for ms in found.values() for m in ms])
                commit()
        finally:
            consumer.close(autocommit=False)

    def committed(self, bootstrap, group, topic, partitions):
        found = self.admin.list_group_offsets({group: assignment(topic, partitions)})[group]
        return {"offsets": [o.offset for o in list_by(assignment(topic, partitions), found)]}

    def txn_open(self, name, bootstrap, id, timeout_ms):
        self.producers[name] = transactional(bootstrap, id, timeout_ms)

    def txn_send(self, name, topic, records):
        send_in_transaction(self.producers[name], topic, [(p, text.encode()) for p, text in records])

    def txn_end(self, name, commit):
        end_transaction(self.producers[name], commit)

    def txn_close(self, name):
        self.producers.pop(name).close(timeout=1)

    def txn_read(self, bootstrap, group, topic, count):
        with taking(bootstrap, group, topic, count) as taken:
            return commands.texts(taken)

    def txn_transform(self, bootstrap, id, timeout_ms, group, topic, sink, count, commit):
        with contextlib.closing(transactional(bootstrap, id, timeout_ms)) as producer, \
                taking(bootstrap, group, topic, count) as taken:
            send_in_transaction(producer, sink, [(p, value.upper()) for p, _, value in taken])
            producer.send_offsets_to_transaction(
                {kafka.TopicPartition(topic, p): kafka.OffsetAndMetadata(o, "", -1)
                 for p, o in commands.next_offsets(taken)}, group)
            end_transaction(producer, commit)


def transactional(bootstrap, transactional_id, timeout_ms):
    producer = kafka.KafkaProducer(**connection(bootstrap), transactional_id=transactional_id,
                                   transaction_timeout_ms=timeout_ms)
    producer.init_transactions()
    return producer


def send_in_transaction(producer, topic, records):
    producer.begin_transaction()
    for future in [producer.send(topic, value, partition=p) for p, value in records]:
        future.get(TIMEOUT_MS / 1000)


def end_transaction(producer, commit):
    (producer.commit_transaction if commit else producer.abort_transaction)()


@contextlib.contextmanager
def taking(bootstrap, group, topic, count):
    """It uses the group's offsets but does not join it, for the reason that CANNOT gives in scenarios.py."""
    consumer = kafka.KafkaConsumer(**connection(bootstrap), group_id=group, enable_auto_commit=False,
                                   auto_offset_reset="earliest", isolation_level="read_committed",
                                   fetch_max_wait_ms=50)
    try:
        consumer.assign(assignment(topic, len(consumer.partitions_for_topic(topic))))
        yield commands.take(count, lambda: [(m.partition, m.offset, m.value)
                                            for ms in consumer.poll(200).values() for m in ms])
    finally:
        consumer.close(autocommit=False)


class Revocation(kafka.ConsumerRebalanceListener):
    def __init__(self, commit):
        self.commit = commit

    def on_partitions_revoked(self, revoked):
        self.commit()

    def on_partitions_assigned(self, assigned):
        pass


def assignment(topic, partitions):
    return [kafka.TopicPartition(topic, p) for p in range(partitions)]


def list_by(assigned, found):
    return [found[tp] for tp in assigned]


def error_name(error):
    # delete_records() folds the errors of all partitions into one text of class names.
    if type(error) is kafka.errors.BrokerResponseError and "OffsetOutOfRangeError" in str(error):
        return "OFFSET_OUT_OF_RANGE"
    return getattr(error, "message", None)


commands.serve(Client(sys.argv[1]), error_name)
