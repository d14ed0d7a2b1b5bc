"""Kafka Connect and Kafka Streams run to the right result.

    standalone  one Connect worker copies a file through a topic to another file. It is stopped while
                lines come, and started again: the copy is the same, in order, nothing twice
    distributed two workers in one group, connectors made by REST. The one that reads the file is killed
                (-9), the other goes on where it was
    streams     a word count at least once by two instances, through a repartition topic and RocksDB.
                One is killed (-9), the other restores its counts and goes on

Whoever is killed has committed all that it did, and new lines come while its group does not know yet
that it is gone. So the results are exact, though both frameworks promise "at least once" alone.

    frameworks.py --fluxmq build/release/fluxmq --kafka path/of/kafka/jars
    frameworks.py --kafka-broker LIBDIR --kafka LIBDIR     # the control
    frameworks.py --fluxmq ... --kafka ... --plant         # what is written has other words: must fail
"""

import argparse
import atexit
import itertools
import json
import os
import random
import subprocess
import sys
import time
import urllib.request
from collections import Counter

HERE = os.path.dirname(os.path.abspath(__file__))
SUPPORT = os.path.join(HERE, "..", "..", "support")
from tests.support.harness import broker as brokers
from tests.support.harness import checks
from tests.support.harness.wire import groups
from tests.support.harness.wire import kafka as wire
from tests.support.harness.checks import check, say
from tests.support.harness.wait import patiently
from tests.support.harness.stock_tools import java

LINES = 2000
PARTITIONS = 4  # of what Streams reads
PATIENCE = 60
# A member that was killed is missed after that long; no broker allows less by default.
MEMBERS = {"session.timeout.ms": 6000, "heartbeat.interval.ms": 1000}
CONVERTER = "org.apache.kafka.connect.storage.StringConverter"
CONNECT = {"key.converter": CONVERTER, "value.converter": CONVERTER, "plugin.discovery": "service_load",
           "offset.flush.interval.ms": 500}


class Process:
    """A JVM that runs until it is ended."""

    def __init__(self, options, name, program, properties, *args):
        """program: a class, or a source file. Its first argument is a file with the properties."""
        self.name, config = name, os.path.join(options.dir, name + ".properties")
        write_properties(config, properties)
        self.log = os.path.join(options.dir, name + ".log")
        with open(self.log, "ab") as log:
            self.process = subprocess.Popen(java(options.kafka, "-Dlog4j2.level=WARN")
                                            + [program, config, *args], stdout=log, stderr=log)
        atexit.register(self.kill)
        options.processes.append(self)

    def kill(self):
        self.process.kill()
        self.process.wait()

    def stop(self):
        self.process.terminate()
        self.process.wait(PATIENCE)

    def tail(self):
        with open(self.log, errors="replace") as f:
            return "%s:\n%s" % (self.name, "".join(f.readlines()[-30:]))


def write_properties(path, properties):
    with open(path, "w") as f:
        f.writelines("%s=%s\n" % item for item in properties.items())


class Copied:
    """A file that grows, and its copy by Connect: what one connector reads, and another one writes."""

    def __init__(self, options, topic):
        self.plant, self.topic, self.expected = options.plant, topic, []
        self.source, self.sink = (os.path.join(options.dir, topic + end) for end in (".in", ".out"))

    def connectors(self):
        """-> {name: configuration}; the one that reads creates the topic"""
        return {"%s-%s" % (self.topic, kind): {
            "name": "%s-%s" % (self.topic, kind), "tasks.max": "1", "file": path, **more,
            "connector.class": "org.apache.kafka.connect.file.FileStream%sConnector" % kind.title(),
        } for kind, path, more in (
            ("source", self.source, {"topic": self.topic, "topic.creation.default.partitions": "1",
                                     "topic.creation.default.replication.factor": "1"}),
            ("sink", self.sink, {"topics": self.topic}))}

    def grow(self, lines):
        """The next lines are there, all at once."""
        new = ["line %d of %s" % (len(self.expected) + i, self.topic) for i in range(lines)]
        self.expected += new
        if self.plant:
            new[lines // 2] += "?"
        with open(self.source, "a") as f:
            f.write("".join(line + "\n" for line in new))

    def written(self):
        if not os.path.exists(self.sink):
            return []
        with open(self.sink) as f:
            return f.read().splitlines()

    def arrived(self):
        """the last line in the copy"""
        return self.written()[-1:] == self.expected[-1:]

    def compare(self, what):
        got = self.written()
        pairs = enumerate(itertools.zip_longest(got, self.expected))
        wrong = next(("line %d is %r, expected %r" % (i, a, b) for i, (a, b) in pairs if a != b), "")
        check(not wrong, "%d lines %s" % (len(self.expected), what), wrong)
        self.expected = got  # what is wrong is told once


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


def ask(port, path, body=None):
    """Connect's REST interface. -> the answer, or None: not yet"""
    request = urllib.request.Request(
        "http://127.0.0.1:%d/connectors%s" % (port, path), body and json.dumps(body).encode(),
        {"Content-Type": "application/json"}, method="PUT" if body else "GET")
    try:
        with urllib.request.urlopen(request, timeout=PATIENCE) as answer:
            return json.load(answer)
    except OSError:  # also one that is refused, as while the group rebalances
        return None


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


class Words:
    """Lines of words in a topic, and how often each word is there."""

    def __init__(self, options, broker):
        self.plant, self.broker, self.expected = options.plant, broker, Counter()
        self.rng = random.Random(1)
        self.vocabulary = ["word-%d" % i for i in range(100)]

    def write(self, lines):
        with self.broker.connect() as conn:
            for partition in range(PARTITIONS):
                batch = []
                for _ in range(lines // PARTITIONS):
                    words = self.rng.choices(self.vocabulary, k=8)
                    self.expected.update(words)
                    batch.append((None, " ".join(words).encode(), ()))
                if self.plant:
                    batch[0] = (None, b"word-0 " + batch[0][1], ())
                wire.produce(conn, "lines", partition, wire.encode_batch(batch))

    def counted(self):
        """-> {word: its last count}"""
        out = {}
        with self.broker.connect() as conn:
            for p in wire.fetch(conn, [("counts", [(i, 0) for i in range(PARTITIONS)])]):
                for batch in wire.split_batches(p.records):
                    out.update((key.decode(), int.from_bytes(value, "big"))
                               for _, _, key, value, _ in wire.decode_records(batch))
        return out

    def compare(self, what):
        got = self.counted()
        wrong = {w: (got.get(w), n) for w, n in self.expected.items() if got.get(w) != n}
        check(not wrong and len(got) == len(self.expected), "%d words counted %s" % (
            sum(self.expected.values()), what), "(counted, written): %s" % wrong)
        self.expected = Counter(got)  # what is wrong is told once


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


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=brokers.help_formatter)
    brokers.add_broker_options(parser)
    parser.add_argument("--kafka", metavar="LIBDIR", required=True,
                        help="Apache Kafka's jars: where Connect and Streams come from")
    parser.add_argument("--only", choices=[part.__name__ for part in PARTS], help="one part")
    parser.add_argument("--plant", action="store_true",
                        help="write other words than are expected: must fail")
    options = parser.parse_args()
    options.processes = []
    properties = {"group.initial.rebalance.delay.ms": 0}
    with brokers.Broker(properties=properties, **brokers.broker_choice(options)) as broker:
        options.dir = broker.dir
        broker.start()
        for part in PARTS:
            if options.only not in (None, part.__name__):
                continue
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
    return checks.finish()


PARTS = [standalone, distributed, streams]

if __name__ == "__main__":
    sys.exit(main())
