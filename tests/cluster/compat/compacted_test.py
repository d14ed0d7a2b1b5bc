"""Compacted logs with Apache Kafka's broker, tools and frameworks.

    dump     Kafka's DumpLogSegments reads the logs that fluxmq has cleaned.
    adopt    fluxmq adopts logs that Kafka has cleaned, and goes on cleaning them.
    streams  Kafka Streams loses its state directory, and restores its counts from a cleaned changelog.
    connect  A Connect worker restarts from its cleaned config, offset and status topics.

    ./dev test compacted
"""

import os
import random
import re
import subprocess
import time

import pytest

from tests.cluster.compat import frameworks
from tests.runner.options import Option
from tests.support.harness import dump_log
from tests.support.harness.wire import groups
from tests.support.harness.wire import kafka as wire
from tests.support.harness import keyed
from tests.support.harness.broker import Broker, free_ports
from tests.support.harness.checks import check
from tests.support.harness.cluster import PATIENCE
from tests.support.harness.wait import patiently

OPTIONS = {"plant": Option(False, "give the frameworks other input: they must fail")}
pytestmark = [pytest.mark.slow, pytest.mark.kafka, pytest.mark.heavy]

# For the topics that the frameworks create themselves.
EAGER_DEFAULTS = {**keyed.EAGER_BROKER, "log.cleaner.max.compaction.lag.ms": 300, "log.cleaner.min.cleanable.ratio": 0,
                  "log.cleaner.delete.retention.ms": 100, "group.initial.rebalance.delay.ms": 0}


def create_and_fill(broker, configs, rng):
    """Writes 20 batches, in several segments."""
    topic = keyed.KeyedTopic("table")

    def accepted():
        """the first write"""
        try:
            topic.write_random(conn, rng, 100, 500)
        except wire.KafkaError:
            return False
        return True
    with broker.connect() as conn:
        wire.create_topics(conn, [wire.Topic(topic.name, 1, configs)])
        patiently(accepted, PATIENCE, 0.05)
        for _ in range(19):
            topic.write_random(conn, rng, 100, 500)
            time.sleep(0.03)
    return topic


def check_dump(options, broker, records):
    files = broker.segments() + broker.segments(".index") + broker.segments(".timeindex")
    text, code = dump_log.dump(options.kafka, [path for path in files if "/table-0/" in path])
    offsets = [int(found) for found in re.findall(r"^\| offset: (\d+) ", text, re.MULTILINE)]
    complaints = re.findall(r"^.*(?:isvalid: false|Exception|Mismatches|mismatch|Out of order|invalid bytes).*$", text,
                            re.MULTILINE)
    check(code == 0 and not complaints and offsets == [offset for offset, _, _ in records],
          "Kafka's dump tool reads the %d records that are left" % len(records), complaints or text[-2000:])


def test_dump(options):
    # Tombstones stay, so that the tool also meets batches with a delete horizon.
    configs = {**keyed.EAGER_TOPIC, "delete.retention.ms": "86400000"}
    with Broker(fluxmq=options.fluxmq, properties=keyed.EAGER_BROKER) as broker:
        broker.start()
        topic = create_and_fill(broker, configs, random.Random(1))

        def cleaned():
            """one record for each key"""
            with broker.connect() as conn:
                found = keyed.read_log(conn, topic.name)
            return len(found) == len({key for _, key, _ in found}) and found
        records = patiently(cleaned, PATIENCE, 0.1)
        broker.stop()
        check_dump(options, broker, records)


def test_adopt(options):
    rng = random.Random(2)
    with Broker(kafka=options.kafka, properties=keyed.EAGER_BROKER) as kafka:
        kafka.start(timeout=4 * PATIENCE)
        topic = create_and_fill(kafka, keyed.EAGER_TOPIC, rng)

        def shrunk():
            """Kafka's log at less than half of what was written"""
            with kafka.connect() as conn:
                topic.write_random(conn, rng, 10, 500)
                return len(keyed.read_log(conn, topic.name)) < topic.written / 2
        patiently(shrunk, PATIENCE, 0.2)
        kafka.stop()
        properties = {**keyed.EAGER_BROKER, "adopt.log.dirs": "true"}
        with Broker(fluxmq=options.fluxmq, log_dirs=kafka.log_dirs, properties=properties) as broker:
            broker.start()
            with broker.connect() as conn:
                wrong = topic.differences(keyed.read_log(conn, topic.name))
                check(not wrong, "the log that Kafka cleaned is adopted with all %d keys" % len(topic.values), wrong)
                for _ in range(10):
                    topic.write_random(conn, rng, 100, 500)
            records = keyed.await_compacted(broker, topic.name)
            check(not topic.differences(records), "fluxmq goes on cleaning it", topic.differences(records))
            broker.stop()
            verified = subprocess.run([options.fluxmq, "verify", "--deep", broker.log_dirs[0]], capture_output=True,
                                      text=True, timeout=PATIENCE, check=False)
            check(verified.returncode == 0, "fluxmq verify finds nothing", verified.stdout)
            check_dump(options, broker, records)


def await_cleaned(broker, topic):
    """Waits until each key has one record in the topic, and checks that the cleaner has removed some."""
    def cleaned():
        """one record for each key. -> (records, offsets)"""
        with broker.connect() as conn:
            (found,) = wire.metadata(conn, [topic]).topics
            logs = [keyed.read_log(conn, topic, p.index) for p in found.partitions]
        return all(map(keyed.is_compacted, logs)) and (sum(map(len, logs)), sum(log[-1][0] + 1 for log in logs if log))
    records, offsets = patiently(cleaned, PATIENCE, 0.2)
    check(records < offsets, "%s is cleaned to %d of %d records" % (topic, records, offsets))


def test_streams(options):
    partitions = frameworks.PARTITIONS

    def start(name):
        return frameworks.Process(options, name, os.path.join(frameworks.SUPPORT, "java", "WordCount.java"), {
            **frameworks.MEMBERS, "bootstrap.servers": broker.bootstrap, "application.id": "count",
            "state.dir": os.path.join(options.dir, name), "commit.interval.ms": 200}, "lines", "counts")

    def committed():
        """every line and every word committed"""
        with broker.connect() as conn:
            for topic in ("lines", "count-words-repartition"):
                ends = wire.list_offsets(conn, [(topic, [(i, wire.LATEST) for i in range(partitions)])])
                _, done = groups.fetch(conn, "count")
                if any(error or done.get(p, (0, 0))[1] < end for p, (error, _, end) in ends.items()):
                    return False
        return True

    with Broker(fluxmq=options.fluxmq, properties=EAGER_DEFAULTS) as broker:
        options.dir, options.processes = broker.dir, []
        broker.start()
        with broker.connect() as conn:
            wire.create_topics(conn, [wire.Topic(name, partitions) for name in ("lines", "counts")])
        words, instance = frameworks.Words(options, broker), start("first")
        for _ in range(4):
            words.write(400)
            patiently(committed, 2 * PATIENCE, 0.1)
        instance.kill()
        await_cleaned(broker, "count-counts-changelog")
        start("second")
        words.write(400)
        patiently(committed, 2 * PATIENCE, 0.1)
        words.compare("with a store that was restored from the cleaned changelog")


def test_connect(options):
    (port,) = free_ports(1)
    stores = ("config", "offset", "status")

    def start():
        return frameworks.Process(options, "worker", "org.apache.kafka.connect.cli.ConnectDistributed", {
            **frameworks.CONNECT, **frameworks.MEMBERS, "bootstrap.servers": broker.bootstrap, "group.id": "workers",
            "listeners": "http://127.0.0.1:%d" % port, "scheduled.rebalance.max.delay.ms": 0,
            **{"%s.storage.topic" % what: "connect-" + what for what in stores},
            **{"%s.storage.replication.factor" % what: 1 for what in stores}})

    def configure(name, config):
        patiently(lambda: frameworks.ask(port, "/%s/config" % name, config), 2 * PATIENCE, 0.1)

    def committed():
        """the offsets of both connectors at the end"""
        there = [frameworks.ask(port, "/%s/offsets" % name) for name in copied.connectors()]
        if not all(answer and answer["offsets"] for answer in there):
            return False
        read, wrote = (answer["offsets"][0]["offset"] for answer in there)
        return read["position"] == os.path.getsize(copied.source) and wrote["kafka_offset"] >= len(copied.expected)

    with Broker(fluxmq=options.fluxmq, properties=EAGER_DEFAULTS) as broker:
        options.dir, options.processes = broker.dir, []
        broker.start()
        copied, worker = frameworks.Copied(options, "copied"), start()
        for version in range(3):  # each version supersedes the config, the status and the offset of the last
            for name, config in copied.connectors().items():
                configure(name, {**config, "batch.size": str(100 + version)})
            copied.grow(300)
            patiently(committed, 2 * PATIENCE, 0.1)
        worker.stop()
        for what in stores:
            await_cleaned(broker, "connect-" + what)
        copied.grow(300)
        worker = start()
        patiently(committed, 2 * PATIENCE, 0.1)
        config = patiently(lambda: frameworks.ask(port, "/copied-source/config"), PATIENCE, 0.1)
        check(config["batch.size"] == "102", "the restarted worker has the last config", config)
        worker.stop()
        copied.compare("are copied once by a worker that restarted from cleaned topics")
