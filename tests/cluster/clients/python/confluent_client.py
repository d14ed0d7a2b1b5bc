"""confluent-kafka (librdkafka) under the commands of tests/cluster/README.md."""
import contextlib
import sys

import confluent_kafka as ck
from confluent_kafka import admin as ca

import commands
from confluent_shares import Shares

TIMEOUT = 15


def connection(bootstrap):
    s = commands.security()
    return {"bootstrap.servers": bootstrap, **s.get("librdkafka", {}), **s.get("librdkafka_oidc", {})}


def only(futures):
    """The result of a call about one thing."""
    (future,) = futures.values()
    return future.result(TIMEOUT)


class Client(Shares):
    def __init__(self, bootstrap):
        super().__init__(connection)
        self.bootstrap = bootstrap
        self.admin = ca.AdminClient({**connection(bootstrap)})
        self.producers = {}

    def version(self):
        return {"version": f"{ck.__version__} (librdkafka {ck.libversion()[0]})"}

    def create(self, topic, partitions, config):
        only(self.admin.create_topics([ca.NewTopic(topic, partitions, 1, config=config)]))

    def describe(self, topic):
        found = only(self.admin.describe_topics(ck.TopicCollection([topic])))
        return {"partitions": sum(p.leader is not None for p in found.partitions)}

    def config(self, topic, names):
        found = only(self.admin.describe_configs([ca.ConfigResource("topic", topic)]))
        return {"config": {name: found[name].value for name in names}}

    def alter(self, topic, config):
        entries = [ca.ConfigEntry(k, v, incremental_operation=ca.AlterConfigOpType.SET)
                   for k, v in config.items()]
        only(self.admin.incremental_alter_configs(
            [ca.ConfigResource("topic", topic, incremental_configs=entries)]))

    def grow(self, topic, partitions):
        only(self.admin.create_partitions([ca.NewPartitions(topic, partitions)]))

    def offsets(self, topic, partitions, at):
        spec = {"earliest": ca.OffsetSpec.earliest, "latest": ca.OffsetSpec.latest}.get(at)
        spec = spec() if spec else ca.OffsetSpec.for_timestamp(at)
        found = self.admin.list_offsets(
            {ck.TopicPartition(topic, p): spec for p in range(partitions)})
        by_partition = {tp.partition: f.result(TIMEOUT).offset for tp, f in found.items()}
        return {"offsets": [by_partition[p] for p in range(partitions)]}

    def delete_records(self, topic, before):
        for future in self.admin.delete_records(
                [ck.TopicPartition(topic, p, o) for p, o in enumerate(before)]).values():
            future.result(TIMEOUT)

    def delete(self, topic):
        only(self.admin.delete_topics([topic]))

    def produce(self, bootstrap, topic, plan, out, compression="none", idempotent=None,
                in_flight=None, batch_bytes=None):
        options = {**connection(bootstrap), "compression.type": compression,
                   "enable.idempotence": idempotent, "batch.size": batch_bytes,
                   "max.in.flight.requests.per.connection": in_flight, "linger.ms": 5,
                   "delivery.timeout.ms": TIMEOUT * 1000}
        producer = ck.Producer({k: v for k, v in options.items() if v is not None})
        producer.list_topics(topic, TIMEOUT)  # else it may find the topic only a second later
        notes, failures = [], []

        def on_delivery(line, error, message):
            if error:
                failures.append(error)
            else:
                line["offset"] = message.offset()
                line["answered_timestamp"] = message.timestamp()[1]

        for line, key, value, headers in commands.load(plan):
            notes.append(line)
            producer.produce(topic, value, key, line["partition"], timestamp=line["timestamp"],
                             headers=headers,
                             on_delivery=lambda e, m, line=line: on_delivery(line, e, m))
            producer.poll(0)
        if producer.flush(TIMEOUT):
            raise TimeoutError("records without an answer")
        if failures:
            raise ck.KafkaException(failures[0])
        commands.save(out, notes)

    def read(self, bootstrap, topic, partitions, out, offsets=None, time=None):
        consumer = ck.Consumer({**connection(bootstrap), "group.id": "assigned-only",
                                "enable.auto.commit": False, "auto.offset.reset": "error",
                                "fetch.wait.max.ms": 50})
        watermarks = [consumer.get_watermark_offsets(ck.TopicPartition(topic, p), TIMEOUT)
                      for p in range(partitions)]
        ends = [high for _, high in watermarks]
        if time is not None:
            asked = [ck.TopicPartition(topic, p, time) for p in range(partitions)]
            offsets = [tp.offset if tp.offset >= 0 else ends[tp.partition]
                       for tp in consumer.offsets_for_times(asked, TIMEOUT)]
        starts = offsets or [low for low, _ in watermarks]
        progress = commands.Progress(starts, ends)
        consumer.assign([ck.TopicPartition(topic, p, o) for p, o in enumerate(starts)])
        try:
            while progress.more():
                for m in consumer.consume(500, 0.02):
                    if m.error():
                        raise ck.KafkaException(m.error())
                    kind, timestamp = m.timestamp()
                    progress.add(commands.record_line(
                        m.partition(), m.offset(), timestamp,
                        kind == ck.TIMESTAMP_LOG_APPEND_TIME, m.key(), m.value(), m.headers()))
        finally:
            commands.save(out, progress.lines)
            consumer.close()

    def follow(self, bootstrap, group, starts, committed, fetch_bytes, out, until):
        notes = commands.Following(out, until)
        assigned = [ck.TopicPartition(s["topic"], s["partition"], s["offset"]) for s in starts]
        consumer = ck.Consumer({
            **connection(bootstrap), "group.id": group, "enable.auto.commit": False, "auto.offset.reset": "error",
            "isolation.level": commands.isolation(committed), "max.partition.fetch.bytes": fetch_bytes,
            "fetch.wait.max.ms": notes.FETCH_WAIT_MS})
        with contextlib.closing(consumer):
            consumer.assign(assigned)
            while notes.goes_on():
                m = consumer.poll(notes.POLL_MS / 1000)
                if m is None:
                    for tp in consumer.position(assigned):
                        notes.position(tp.topic, tp.partition, tp.offset)
                elif m.error():
                    raise RuntimeError(f"{m.topic()}-{m.partition()}: {m.error()}")
                else:
                    kind, timestamp = m.timestamp()
                    notes.record(m.topic(), commands.record_line(
                        m.partition(), m.offset(), timestamp, kind == ck.TIMESTAMP_LOG_APPEND_TIME, m.key(),
                        m.value(), m.headers()))

    def join(self, bootstrap, group, topics, protocol, session_ms, out, until, instance=None,
             ahead=0):
        config = {**connection(bootstrap), "group.id": group, "enable.auto.commit": False,
                  "auto.offset.reset": "earliest"}
        if instance:
            config["group.instance.id"] = instance
        if protocol == "consumer":
            config["group.protocol"] = protocol
        else:
            config |= {"partition.assignment.strategy": protocol, "session.timeout.ms": session_ms,
                       "heartbeat.interval.ms": 300}
        member, consumer = commands.Membership(out, until, ahead), ck.Consumer(config)

        def commit(*_):
            offsets = dict(member.pending)
            if not offsets:
                return
            try:
                consumer.commit(offsets=[ck.TopicPartition(*tp, o) for tp, o in offsets.items()],
                                asynchronous=False)
            except ck.KafkaException as error:
                # A cooperative member goes on while the next generation begins, which may overtake
                # its commit. Then again after the next batch, or before a partition is given away.
                if error.args[0].code() not in (ck.KafkaError.REBALANCE_IN_PROGRESS,
                                                ck.KafkaError.ILLEGAL_GENERATION):
                    raise
            else:
                member.committed(offsets)

        consumer.subscribe(topics, on_revoke=commit)
        try:
            while member.stays(consumer.assignment()):
                self.process(consumer, member)
                commit()
        finally:
            consumer.close()

    @staticmethod
    def process(consumer, member):
        """One by one: consume() would go on with a batch after on_revoke."""
        for _ in range(member.BATCH):
            m = consumer.poll(0.1)
            if m is None:
                return
            if m.error():
                raise ck.KafkaException(m.error())
            member.process([(m.topic(), m.partition(), m.offset(), m.key())])

    def committed(self, bootstrap, group, topic, partitions):
        asked = ck.ConsumerGroupTopicPartitions(
            group, [ck.TopicPartition(topic, p) for p in range(partitions)])
        found = only(self.admin.list_consumer_group_offsets([asked])).topic_partitions
        return {"offsets": [tp.offset for tp in sorted(found, key=lambda tp: tp.partition)]}

    def txn_open(self, name, bootstrap, id, timeout_ms):
        self.producers[name] = transactional(bootstrap, id, timeout_ms)

    def txn_send(self, name, topic, records):
        send_in_transaction(self.producers[name], topic, records)

    def txn_end(self, name, commit):
        end_transaction(self.producers[name], commit)

    def txn_close(self, name):
        del self.producers[name]

    def txn_read(self, bootstrap, group, topic, count):
        with taking(bootstrap, group, topic, count) as (_, taken):
            return commands.texts(taken)

    def txn_transform(self, bootstrap, id, timeout_ms, group, topic, sink, count, commit):
        producer = transactional(bootstrap, id, timeout_ms)
        with taking(bootstrap, group, topic, count) as (consumer, taken):
            send_in_transaction(producer, sink, [(p, value.upper()) for p, _, value in taken])
            offsets = [ck.TopicPartition(topic, p, o) for p, o in commands.next_offsets(taken)]
            producer.send_offsets_to_transaction(offsets, consumer.consumer_group_metadata(), TIMEOUT)
            end_transaction(producer, commit)


def transactional(bootstrap, transactional_id, timeout_ms):
    producer = ck.Producer({**connection(bootstrap), "transactional.id": transactional_id,
                            "transaction.timeout.ms": timeout_ms})
    producer.init_transactions(TIMEOUT)
    return producer


def send_in_transaction(producer, topic, records):
    answers = []
    producer.list_topics(topic, TIMEOUT)  # else it finds the topic only a second later
    producer.begin_transaction()
    for partition, value in records:
        producer.produce(topic, value, partition=partition, on_delivery=lambda e, _: answers.append(e))
    if producer.flush(TIMEOUT):
        raise TimeoutError("records without an answer")
    for error in filter(None, answers):
        raise ck.KafkaException(error)


def end_transaction(producer, commit):
    (producer.commit_transaction if commit else producer.abort_transaction)(TIMEOUT)


@contextlib.contextmanager
def taking(bootstrap, group, topic, count):
    consumer = ck.Consumer({**connection(bootstrap), "group.id": group, "enable.auto.commit": False,
                            "auto.offset.reset": "earliest", "isolation.level": "read_committed",
                            "fetch.wait.max.ms": 50})

    def poll():
        m = consumer.poll(0.2)
        if m is not None and m.error():
            raise ck.KafkaException(m.error())
        return [] if m is None else [(m.partition(), m.offset(), m.value())]

    with contextlib.closing(consumer):
        consumer.subscribe([topic])
        yield consumer, commands.take(count, poll)


def error_name(error):
    is_kafka = isinstance(error, ck.KafkaException)
    return error.args[0].name() if is_kafka else None


commands.serve(Client(sys.argv[1]), error_name)
