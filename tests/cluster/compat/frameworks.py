"""The JVMs of Kafka Connect and Kafka Streams, their input, and the comparison of their output."""

import atexit
import itertools
import json
import os
import random
import subprocess
import urllib.request
from collections import Counter

from tests.support.harness.checks import check
from tests.support.harness.stock_tools import java, java_program
from tests.support.harness.wire import kafka as wire

HERE = os.path.dirname(os.path.abspath(__file__))
SUPPORT = os.path.join(HERE, "..", "..", "support")
PARTITIONS = 4  # of what Streams reads
PATIENCE = 180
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
        level = "-Dlog4j2.level=WARN"
        command = (java_program(options.kafka, program, level) if program.endswith(".java")
                   else [*java(options.kafka, level), program])
        with open(self.log, "ab") as log:
            self.process = subprocess.Popen([*command, config, *args], stdout=log, stderr=log)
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
