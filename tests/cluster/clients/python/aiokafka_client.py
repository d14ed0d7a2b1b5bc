"""aiokafka under the commands of tests/cluster/README.md."""
import asyncio
import contextlib
import sys

import aiokafka
from aiokafka.abc import AbstractTokenProvider
from aiokafka.admin import (AIOKafkaAdminClient, NewPartitions, NewTopic, RecordsToDelete)
from aiokafka.admin.config_resource import ConfigResource, ConfigResourceType
from aiokafka.coordinator.assignors.roundrobin import RoundRobinPartitionAssignor
from aiokafka.errors import RebalanceInProgressError, for_code

import commands

TIMEOUT_MS = 15000
ASSIGNORS = {"roundrobin": RoundRobinPartitionAssignor}


def raise_code(code):
    if code:
        raise for_code(code)


class Token(AbstractTokenProvider):
    async def token(self):
        return commands.security()["token"]


def connection(bootstrap):
    return commands.connection(bootstrap, Token)


class Client:
    """Each command is one coroutine; one loop runs them all."""

    def __init__(self, bootstrap):
        self.bootstrap = bootstrap
        self.admin = AIOKafkaAdminClient(**connection(bootstrap),
                                         request_timeout_ms=TIMEOUT_MS)
        self.producers = {}

    async def version(self):
        return {"version": aiokafka.__version__}

    async def txn_open(self, name, bootstrap, id, timeout_ms):
        self.producers[name] = transactional(bootstrap, id, timeout_ms)
        await self.producers[name].start()

    async def txn_send(self, name, topic, records):
        await send_in_transaction(self.producers[name], topic, [(p, text.encode()) for p, text in records])

    async def txn_end(self, name, commit):
        await end_transaction(self.producers[name], commit)

    async def txn_close(self, name):
        with contextlib.suppress(aiokafka.errors.KafkaError):  # a fenced one raises its error again
            await self.producers.pop(name).stop()

    async def txn_read(self, bootstrap, group, topic, count):
        async with committed_reader(bootstrap, group, topic) as consumer:
            return commands.texts(await take(consumer, count))

    async def txn_transform(self, bootstrap, id, timeout_ms, group, topic, sink, count, commit):
        async with transactional(bootstrap, id, timeout_ms) as producer, \
                committed_reader(bootstrap, group, topic) as consumer:
            taken = await take(consumer, count)
            await send_in_transaction(producer, sink, [(p, value.upper()) for p, _, value in taken])
            await producer.send_offsets_to_transaction(
                {aiokafka.TopicPartition(topic, p): o for p, o in commands.next_offsets(taken)}, group)
            await end_transaction(producer, commit)

    async def create(self, topic, partitions, config):
        wanted = NewTopic(topic, partitions, 1, topic_configs=config)
        answer = await self.admin.create_topics([wanted])
        raise_code(answer.topic_errors[0][1])

    async def describe(self, topic):
        (found,) = await self.admin.describe_topics([topic])
        raise_code(found["error_code"])
        return {"partitions": sum(p["leader"] >= 0 for p in found["partitions"])}

    async def config(self, topic, names):
        asked = ConfigResource(ConfigResourceType.TOPIC, topic, dict.fromkeys(names))
        (answer,) = await self.admin.describe_configs([asked])
        raise_code(answer.resources[0][0])
        found = {entry[0]: entry[1] for entry in answer.resources[0][4]}
        return {"config": {name: found[name] for name in names}}

    async def alter(self, topic, config):
        (answer,) = await self.admin.alter_configs(
            [ConfigResource(ConfigResourceType.TOPIC, topic, config)])
        raise_code(answer.resources[0][0])

    async def grow(self, topic, partitions):
        await self.admin.create_partitions({topic: NewPartitions(partitions)})

    async def delete_records(self, topic, before):
        await self.admin.delete_records({aiokafka.TopicPartition(topic, p): RecordsToDelete(o)
                                    for p, o in enumerate(before)})

    async def delete(self, topic):
        answer = await self.admin.delete_topics([topic])
        raise_code(answer.topic_error_codes[0][1])

    async def offsets(self, topic, partitions, at):
        async with consumer_of(self.bootstrap, topic, partitions) as (consumer, assigned):
            if at == "earliest":
                return {"offsets": list_by(assigned, await consumer.beginning_offsets(assigned))}
            if at == "latest":
                return {"offsets": list_by(assigned, await consumer.end_offsets(assigned))}
            return {"offsets": await offsets_at_time(consumer, assigned, at)}

    async def produce(self, bootstrap, topic, plan, out, compression="none", idempotent=None,
                      in_flight=None, batch_bytes=None):
        options = {"enable_idempotence": idempotent, "max_batch_size": batch_bytes}
        producer = aiokafka.AIOKafkaProducer(
            **connection(bootstrap), linger_ms=5, request_timeout_ms=TIMEOUT_MS, acks="all",
            compression_type=None if compression == "none" else compression,
            **{k: v for k, v in options.items() if v is not None})
        await producer.start()
        notes, futures = [], []
        try:
            for line, key, value, headers in commands.load(plan):
                notes.append(line)
                futures.append(await producer.send(topic, value, key, line["partition"],
                                                   line["timestamp"], headers))
            for line, answer in zip(notes, await asyncio.gather(*futures)):
                line["offset"], line["answered_timestamp"] = answer.offset, answer.timestamp
        finally:
            await producer.stop()
        commands.save(out, notes)

    async def read(self, bootstrap, topic, partitions, out, offsets=None, time=None):
        async with consumer_of(bootstrap, topic, partitions) as (consumer, assigned):
            ends = list_by(assigned, await consumer.end_offsets(assigned))
            if time is not None:
                found = await offsets_at_time(consumer, assigned, time)
                offsets = [end if o < 0 else o for o, end in zip(found, ends)]
            starts = offsets or list_by(assigned, await consumer.beginning_offsets(assigned))
            for tp, start in zip(assigned, starts):
                consumer.seek(tp, start)
            progress = commands.Progress(starts, ends)
            try:
                while progress.more():
                    for m in (m for ms in (await consumer.getmany(timeout_ms=200)).values()
                              for m in ms):
                        progress.add(commands.record_line(m.partition, m.offset, m.timestamp,
                                                        m.timestamp_type == 1, m.key, m.value,
                                                        m.headers))
            finally:
                commands.save(out, progress.lines)

    async def follow(self, bootstrap, group, starts, committed, fetch_bytes, out, until):
        notes = commands.Following(out, until)
        assigned = {aiokafka.TopicPartition(s["topic"], s["partition"]): s["offset"] for s in starts}
        async with aiokafka.AIOKafkaConsumer(
                **connection(bootstrap), enable_auto_commit=False, auto_offset_reset="none",
                isolation_level=commands.isolation(committed), max_partition_fetch_bytes=fetch_bytes,
                fetch_max_wait_ms=notes.FETCH_WAIT_MS) as consumer:
            consumer.assign(list(assigned))
            for tp, offset in assigned.items():
                consumer.seek(tp, offset)
            while notes.goes_on():
                found = await consumer.getmany(timeout_ms=notes.POLL_MS)
                for m in (m for ms in found.values() for m in ms):
                    notes.record(m.topic, commands.record_line(
                        m.partition, m.offset, m.timestamp, m.timestamp_type == 1, m.key, m.value, m.headers))
                for tp in () if found else assigned:
                    notes.position(*tp, await consumer.position(tp))

    async def join(self, bootstrap, group, topics, protocol, session_ms, out, until, instance=None,
                   ahead=0):
        member = commands.Membership(out, until, ahead)
        consumer = aiokafka.AIOKafkaConsumer(
            **connection(bootstrap), group_id=group, group_instance_id=instance,
            enable_auto_commit=False, auto_offset_reset="earliest", session_timeout_ms=session_ms,
            heartbeat_interval_ms=300, partition_assignment_strategy=[ASSIGNORS[protocol]])
        committing = asyncio.Lock()  # partitions are revoked beside us, not in getmany()

        async def commit():
            async with committing:
                offsets = dict(member.pending)
                if not offsets:
                    return
                try:
                    await consumer.commit({aiokafka.TopicPartition(*tp): o
                                           for tp, o in offsets.items()})
                except RebalanceInProgressError:
                    return  # again after the next batch, or before a partition is given away
                member.committed(offsets)

        consumer.subscribe(topics, listener=Revocation(commit))
        await consumer.start()
        try:
            while member.stays(consumer.assignment()):
                found = await consumer.getmany(timeout_ms=200, max_records=member.BATCH)
                member.process([(m.topic, m.partition, m.offset, m.key)
                                for ms in found.values() for m in ms])
                await commit()
        finally:
            await consumer.stop()

    async def committed(self, bootstrap, group, topic, partitions):
        assigned = [aiokafka.TopicPartition(topic, p) for p in range(partitions)]
        found = await self.admin.list_consumer_group_offsets(group, partitions=assigned)
        return {"offsets": [found[tp].offset for tp in assigned]}


class Revocation(aiokafka.ConsumerRebalanceListener):
    def __init__(self, commit):
        self.commit = commit

    async def on_partitions_revoked(self, revoked):
        await self.commit()

    async def on_partitions_assigned(self, assigned):
        pass


class consumer_of:
    """An assigned consumer for the length of a block, with its assignment."""

    def __init__(self, bootstrap, topic, partitions):
        self.assigned = [aiokafka.TopicPartition(topic, p) for p in range(partitions)]
        self.consumer = aiokafka.AIOKafkaConsumer(
            **connection(bootstrap), group_id=None, enable_auto_commit=False,
            auto_offset_reset="none", request_timeout_ms=TIMEOUT_MS)

    async def __aenter__(self):
        await self.consumer.start()
        self.consumer.assign(self.assigned)
        return self.consumer, self.assigned

    async def __aexit__(self, *_):
        await self.consumer.stop()


def transactional(bootstrap, transactional_id, timeout_ms):
    return aiokafka.AIOKafkaProducer(**connection(bootstrap), transactional_id=transactional_id,
                                     transaction_timeout_ms=timeout_ms)


async def send_in_transaction(producer, topic, records):
    await producer.begin_transaction()
    await asyncio.gather(*[await producer.send(topic, value, partition=p) for p, value in records])


def end_transaction(producer, commit):
    return producer.commit_transaction() if commit else producer.abort_transaction()


def committed_reader(bootstrap, group, topic):
    return aiokafka.AIOKafkaConsumer(topic, **connection(bootstrap), group_id=group, enable_auto_commit=False,
                                     auto_offset_reset="earliest", isolation_level="read_committed",
                                     fetch_max_wait_ms=50)


async def take(consumer, count):
    messages = [await asyncio.wait_for(consumer.getone(), commands.READ_SECONDS_MAX) for _ in range(count)]
    return [(m.partition, m.offset, m.value) for m in messages]


async def offsets_at_time(consumer, assigned, ms):
    found = await consumer.offsets_for_times(dict.fromkeys(assigned, ms))
    return [found[tp].offset if found[tp] else -1 for tp in assigned]


def list_by(assigned, found):
    return [found[tp] for tp in assigned]


def error_name(error):
    return getattr(error, "message", None)


async def connected():
    client = Client(sys.argv[1])
    await client.admin.start()
    return client


loop = asyncio.new_event_loop()
commands.serve(loop.run_until_complete(connected()), error_name, loop.run_until_complete)
