"""Kafka Connect and Kafka Streams run to the right result.

    standalone  one Connect worker copies a file through a topic to another file. It is stopped while
                lines come, and started again: the copy is the same, in order, nothing twice
    distributed two workers in one group, connectors made by REST. The one that reads the file is killed
                (-9), the other goes on where it was
    streams     a word count at least once by two instances, through a repartition topic and RocksDB.
                One is killed (-9), the other restores its counts and goes on

Whoever is killed has committed all that it did, and new lines come while its group does not know yet
that it is gone. So the results are exact, though both frameworks promise "at least once" alone.

    ./dev test frameworks
    ./dev test frameworks --kafka-broker LIBDIR     # the control
    ./dev test frameworks --plant                   # what is written has other words: must fail
"""

import os
import subprocess
import time

import pytest

from tests.cluster.compat.frameworks import (CONNECT, MEMBERS, PARTITIONS, PATIENCE, SUPPORT, Copied, Process, Words,
                                             ask, write_properties)
from tests.runner.options import KAFKA_BROKER, Option
from tests.support.harness import broker as brokers
from tests.support.harness.wire import groups
from tests.support.harness.wire import kafka as wire
from tests.support.harness.checks import check, say
from tests.support.harness.wait import patiently

OPTIONS = {"only": Option(None, "test_all_on_one_broker runs one part", choices=["standalone", "distributed", "streams"]),
           "plant": Option(False, "write other words than are expected: must fail"),
           "kafka_broker": KAFKA_BROKER}
pytestmark = [pytest.mark.kafka, pytest.mark.heavy]

LINES = 2000


def standalone(options, broker):
    copied = Copied(options, "alone")
    files = []
    for name, config in copied.connectors().items():
        files.append(os.path.join(options.dir, name + ".properties"))
        write_properties(files[-1], config)

    def start():
        return Process(options, "standalone", "org.apache.kafka.connect.cli.ConnectStandalone", {
            **CONNECT, "bootstrap.servers": broker.bootstrap,
            "listeners": "http://127.0.0.1:%d" % brokers.free_ports(1)[0],
            "offset.storage.file.filename": os.path.join(options.dir, "standalone.offsets")}, *files)

    copied.grow(LINES // 2)
    worker = start()
    patiently(copied.arrived, PATIENCE)
    copied.compare("through a standalone worker")

    def flowing():
        """new lines in the copy, while more come"""
        copied.grow(5)
        return len(copied.written()) > LINES // 2

    def ended():
        """the worker, while lines come"""
        copied.grow(5)
        return worker.process.poll() is not None
    patiently(flowing, PATIENCE)
    worker.process.terminate()
    patiently(ended, PATIENCE)
    worker = start()
    patiently(copied.arrived, PATIENCE)
    worker.stop()
    copied.compare("after it was stopped and started again")


def distributed(options, broker):
    copied = Copied(options, "shared")
    source, sink = copied.connectors()
    ports = brokers.free_ports(2)
    workers = {port: Process(
        options, "worker-%d" % (i + 1), "org.apache.kafka.connect.cli.ConnectDistributed", {
            **CONNECT, **MEMBERS, "bootstrap.servers": broker.bootstrap, "group.id": "workers",
            "listeners": "http://127.0.0.1:%d" % port, "scheduled.rebalance.max.delay.ms": 0,
            **{"%s.storage.topic" % what: "connect-" + what for what in ("config", "offset", "status")},
            **{"%s.storage.replication.factor" % what: 1 for what in ("config", "offset", "status")},
        }) for i, port in enumerate(ports)}

    def joined():
        """both workers in one group"""
        with broker.connect() as conn:
            group = groups.describe(conn, "workers")
        return group.state == "Stable" and len(group.members) == len(workers)

    def made():
        """a connector"""
        return ask(port, "/%s/config" % name, config)

    def begun():
        """its task"""
        return (ask(port, "/%s/status" % name) or {}).get("tasks")

    def reader():
        """a worker that reads the file. -> its port"""
        status = ask(ports[0], "/%s/status" % source) or ask(ports[1], "/%s/status" % source)
        tasks = [t for t in (status or {"tasks": []})["tasks"] if t["state"] == "RUNNING"]
        return tasks and int(tasks[0]["worker_id"].rpartition(":")[2])

    def committed():
        """the offsets of both connectors at the end"""
        there = [ask(port, "/%s/offsets" % name) for name in (source, sink)]
        if not all(answer and answer["offsets"] for answer in there):
            return False
        read, wrote = (answer["offsets"][0]["offset"] for answer in there)
        return (read["position"] == os.path.getsize(copied.source)
                and wrote["kafka_offset"] >= len(copied.expected))

    patiently(joined, PATIENCE, 0.1)
    port = ports[1]
    copied.grow(LINES // 2)
    for name, config in copied.connectors().items():
        patiently(made, PATIENCE, 0.1)
        patiently(begun, PATIENCE, 0.1)
    patiently(committed, PATIENCE, 0.1)
    copied.compare("through two workers")

    first = patiently(reader, PATIENCE, 0.1)
    workers.pop(first).kill()
    (port,) = workers
    copied.grow(LINES // 2)
    patiently(committed, PATIENCE, 0.1)
    workers[port].stop()
    copied.compare("after a worker was killed")


def streams(options, broker):
    with broker.connect() as conn:
        wire.create_topics(conn, [wire.Topic(name, PARTITIONS) for name in ("lines", "counts")])
    words = Words(options, broker)
    instances = {name: Process(options, name, os.path.join(SUPPORT, "java", "WordCount.java"), {
        **MEMBERS, "bootstrap.servers": broker.bootstrap, "application.id": "count", "client.id": name,
        "state.dir": os.path.join(options.dir, name), "commit.interval.ms": 200,
        "repartition.purge.interval.ms": 1000}, "lines", "counts") for name in ("one", "two")}

    def shared():
        """each instance with work of both kinds"""
        with broker.connect() as conn:
            group = groups.describe(conn, "count")
        work = {m.client_id.partition("-")[0]: groups.read_assignment(m.assignment)
                for m in group.members.values() if m.assignment}
        return group.state == "Stable" and all(len(work.get(name, ())) == 2 for name in instances)

    def committed():
        """every line and every word committed"""
        with broker.connect() as conn:
            for topic in ("lines", "count-words-repartition"):  # in this order: the one fills the other
                ends = wire.list_offsets(conn, [(topic, [(i, wire.LATEST) for i in range(PARTITIONS)])])
                _, done = groups.fetch(conn, "count")
                if any(done.get(p, (0, 0))[1] < end for p, (_, _, end) in ends.items()):
                    return False
        return True

    patiently(shared, PATIENCE, 0.1)
    words.write(LINES)
    patiently(committed, PATIENCE, 0.1)
    words.compare("by two instances")

    instances.pop("one").kill()
    words.write(LINES)
    patiently(committed, PATIENCE, 0.1)
    words.compare("after one was killed")
    instances["two"].kill()


def run_parts(options, parts):
    options.processes = []
    properties = {"group.initial.rebalance.delay.ms": 0}
    with brokers.Broker(properties=properties, **brokers.broker_choice(options)) as broker:
        options.dir = broker.dir
        broker.start()
        for part in parts:
            began = time.monotonic()
            try:
                part(options, broker)
            except (brokers.NotReady, OSError, subprocess.TimeoutExpired, wire.WireError,
                    wire.KafkaError) as e:
                check(False, part.__name__, "%s\n%s\n%s" % (
                    e, "\n".join(p.tail() for p in options.processes), broker.log_tail()))
            while options.processes:
                options.processes.pop().kill()
            say("%s: %.0f s" % (part.__name__, time.monotonic() - began))
        if broker.ended() is not None:
            check(False, "the broker ended with %d" % broker.ended(), broker.log_tail())


def test_distributed(options):
    run_parts(options, [distributed])


def test_streams(options):
    run_parts(options, [streams])


@pytest.mark.slow
def test_all_on_one_broker(options):
    run_parts(options, [part for part in (standalone, distributed, streams) if options.only in (None, part.__name__)])
