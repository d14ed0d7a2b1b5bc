"""Producers of tests/cluster/producers beside a cluster that is being disturbed: how long no
partition was served, and whether the logs hold what was acknowledged.

    load = NotedLoad(tools, "raw", cluster, "topic", partitions=100, interval_ms=20)
    load.wait_ready(); ...faults...; load.end()
    load.gap()                      # (seconds, partition) of the longest silence
    check_logs(cluster, [load])     # -> [what is wrong]

What must hold of the logs, once every replica is in sync:

  NL1  an acknowledged record is at the offset that was answered, once (librdkafka tells no offset where
      only the answer to a later batch implies that an earlier one arrived);
  NL2  no record is there twice, and none that was not sent;
  NL3  each partition holds its records in the order in which they were sent, unless the application
      was told of an error;
  NL4  all replicas hold the same bytes up to the high watermark, and readers get those;
  NL5  what any node gave a reader at any time is still there, at its offset.
"""

import glob
import os
import subprocess
import threading
import time
from collections import defaultdict

from tests.support.harness.load.checker import Checker, Item
from tests.support.harness.wire import kafka as wire
from tests.support.harness.broker import NotReady

ROOT = os.path.abspath(os.path.join(os.path.dirname(__file__), "..", "..", "..", ".."))
SOURCES = os.path.join(ROOT, "tests", "cluster", "producers")
CLIENTS = ("raw", "librdkafka", "java")
FETCH_PARTITIONS = 50
NOT_TOLD = -1001  # librdkafka's RD_KAFKA_OFFSET_INVALID


class Tools:
    """The programs, built once into `work`. raw_producer comes with the build, beside fluxmq."""

    def __init__(self, work, build, jars=None, clients=CLIENTS, librdkafka=None):
        """librdkafka: its shared library; None: the system's"""
        self.commands = {}
        if "raw" in clients:
            self.commands["raw"] = [os.path.join(build, "raw_producer")]
        if "librdkafka" in clients:
            exe = os.path.join(work, "rdkafka_producer")
            library = ["-lrdkafka"] if librdkafka is None else [
                librdkafka, "-Wl,-rpath," + os.path.dirname(librdkafka)]
            subprocess.run(["cc", "-O2", "-o", exe, os.path.join(SOURCES, "rdkafka_producer.c"),
                            *library], check=True)
            self.commands["librdkafka"] = [exe]
        if "java" in clients:
            subprocess.run(["javac", "-cp", os.path.join(jars, "*"), "-d", work,
                            os.path.join(SOURCES, "JavaProducer.java")], check=True)
            self.commands["java"] = ["java", "-Xmx256m", "-XX:+UseSerialGC", "-cp",
                                     os.path.join(jars, "*") + ":" + work, "JavaProducer"]
        self.work, self.made = work, 0

    def notes_path(self):
        self.made += 1
        return os.path.join(self.work, "notes-%d" % self.made)


class NotedLoad:
    def __init__(self, tools, client, cluster, topic, partitions, interval_ms, options=()):
        self.client, self.topic, self.partitions = client, topic, partitions
        self.notes = tools.notes_path()
        self.log = self.notes + ".log"
        with open(self.log, "w") as log:
            self.process = subprocess.Popen(
                tools.commands[client] + [cluster.bootstrap, topic, str(partitions),
                                          str(int(interval_ms * 1000)), self.notes, *options],
                stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=log, text=True)
        self.ready = threading.Event()
        self.lines = []
        self.reader = threading.Thread(target=self._read, daemon=True)
        self.reader.start()
        self.acks, self.errors = [], []

    def _read(self):
        for line in self.process.stdout:
            self.lines.append(line.strip())
            if line == "ready\n":
                self.ready.set()
        self.ready.set()

    def wait_ready(self, timeout=60):
        """Until every partition has acknowledged something."""
        if not self.ready.wait(timeout) or "ready" not in self.lines:
            raise NotReady("%s: not every partition acknowledges (%s)" % (self.client, self.said()))

    def said(self):
        with open(self.log) as f:
            return " ".join(self.lines + f.read().split("\n")[-5:])

    def end(self, timeout=90):
        """Nothing new; waits for what is unanswered, and reads the notes."""
        try:
            self.process.stdin.write("\n")
            self.process.stdin.close()
        except OSError:
            pass
        try:
            code = self.process.wait(timeout)
        except subprocess.TimeoutExpired:
            self.process.kill()
            code = self.process.wait()
        self.reader.join()
        if code:
            raise NotReady("%s ended with %d: %s" % (self.client, code, self.said()))
        with open(self.notes) as f:
            for line in f:
                words = line.split()
                if words[0] == "error":
                    self.errors.append((int(words[1]) / 1e6, int(words[2]), int(words[3]),
                                        words[4]))
                else:
                    us, partition, offset, first, count = map(int, words)
                    self.acks.append((us / 1e6, partition, offset, first, count))
        os.unlink(self.notes)

    def kill(self):
        if self.process.poll() is None:
            self.process.kill()
            self.process.wait()

    def records(self):
        return sum(a[4] for a in self.acks)

    def rate(self):
        """Acknowledged records a second, from the moment when all partitions had some."""
        return self.records() / max(self.acks[-1][0] - self.acks[0][0], 1e-9) if self.acks else 0

    def gap(self, since=0.0, until=float("inf"), counted_from=0.0):
        """The longest time in which some partition acknowledged nothing, of those that ended in
        [since, until] (time.monotonic()), without what lay before `counted_from`.
        -> (seconds, partition)"""
        last, longest = {}, (0.0, -1)
        for at, partition, _, _, _ in self.acks:
            if partition in last and since <= at <= until:
                longest = max(longest, (at - max(last[partition], counted_from), partition))
            last[partition] = at
        return longest


class NotedReader:
    """Reads a topic from each node at once, whoever leads, and notes which batches it was given."""

    def __init__(self, cluster, topic, partitions):
        self.topic, self.partitions = topic, partitions
        self.given = {}  # (partition, base offset): (CRC, node)
        self.news = {}   # partition: when anybody last gave what nobody had given
        self.wrong, self.over = [], False
        self.threads = [threading.Thread(target=self._follow, args=(i, b), daemon=True)
                        for i, b in cluster.nodes.items()]
        for t in self.threads:
            t.start()

    def _follow(self, i, node):
        position = dict.fromkeys(range(self.partitions), 0)
        while not self.over:
            try:
                with node.connect("reader", timeout=2) as conn:
                    while not self.over:
                        if not self._read(i, conn, position):
                            time.sleep(0.02)
            except (OSError, wire.WireError, wire.KafkaError):
                time.sleep(0.1)  # it is away, or cannot be reached

    def _read(self, i, conn, position):
        """-> how many batches"""
        count = 0
        for f in wire.fetch(conn, [(self.topic, list(position.items()))], max_wait_ms=100,
                            min_bytes=1):
            if f.error:
                continue  # it does not know the topic yet, or knows less than another node did
            for b in wire.split_batches(f.records):
                if (f.index, b.base_offset) not in self.given:
                    self.news[f.index] = time.monotonic()
                crc, node = self.given.setdefault((f.index, b.base_offset), (b.crc, i))
                if crc != b.crc:
                    self.wrong.append("NL5: %s-%d: nodes %d and %d gave different batches at %d" % (
                        self.topic, f.index, node, i, b.base_offset))
                position[f.index] = b.last_offset + 1
                count += 1
        return count

    def goes_on(self, since):
        """Is there something new in every partition?"""
        return sum(at > since for at in self.news.values()) == self.partitions

    def end(self):
        self.over = True
        for t in self.threads:
            t.join()


# ---------------------------------------------------------------- the logs


def _read_whole(cluster, topic, partitions):
    """What a reader gets, from the leaders: {partition: bytes}, {partition: high watermark}."""
    got = {p: [] for p in range(partitions)}
    position, end = dict.fromkeys(got, 0), {}
    led_by = defaultdict(list)
    for p, info in ((k[1], v) for k, v in cluster.partitions([topic]).items()):
        led_by[info.leader].append(p)
    for leader, led in led_by.items():
        with cluster.nodes[leader].connect() as conn:
            while led:
                asked = led[:FETCH_PARTITIONS]
                for f in wire.fetch(conn, [(topic, [(p, position[p]) for p in asked])],
                                    max_wait_ms=0):
                    if f.error:
                        raise wire.KafkaError(f.error, "Fetch %s-%d" % (topic, f.index))
                    end[f.index] = f.high_watermark
                    for b in wire.split_batches(f.records):
                        got[f.index].append(b)
                        position[f.index] = b.last_offset + 1
                    if position[f.index] >= f.high_watermark:
                        led.remove(f.index)
    return got, end


def _held(node, topic, partition, size):
    """The first bytes of a replica's files; none where there are no files."""
    held = b""
    for folder in (os.path.join(d, "%s-%d" % (topic, partition)) for d in node.log_dirs):
        for path in sorted(glob.glob(os.path.join(glob.escape(folder), "*.log"))):
            with open(path, "rb") as f:
                held += f.read(size - len(held))
    return held


def _compare_replicas(cluster, replicas, topic, partition, data, wrong):
    """NL4: each replica's files begin with what the leader served; behind that they may hold room."""
    for i in replicas:
        held = _held(cluster.nodes[i], topic, partition, len(data))
        if held != data:
            wrong.append("NL4: %s-%d: node %d holds %s than are served" % (
                topic, partition, i, "other bytes" if len(held) == len(data) else "fewer bytes"))


def _check_partition(load, partition, acks, batches, wrong):
    """NL1 to NL3. Returns the number of records."""
    told = any(e[1] == partition for e in load.errors)
    checker = Checker("%s-%d" % (load.topic, partition), wrong.append, ordered=not told, first_sequence=0)
    for _, _, offset, first, count in acks:
        for i in range(count):
            key = (partition, first + i)
            checker.sent.setdefault(key, Item())
            checker.acknowledge(key, None if offset == NOT_TOLD else offset + i)
    checker.begin()
    records = 0
    for b in batches:
        for offset, _, _, value, _ in wire.decode_records(b):
            owner, number, _ = value.split(b"/", 2)
            key = (int(owner), int(number))
            if key not in checker.sent and key[0] == partition:
                checker.sent[key] = Item()  # The producers do not note what stays unanswered.
            checker.read(key, offset)
            records += 1
    checker.end()
    return records


def _compare_given(reader, got, wrong):
    """NL5. A batch's key is its partition and its offset."""
    for node in sorted({node for _, node in reader.given.values()}):
        checker = Checker("%s, as node %d gave it" % (reader.topic, node), wrong.append, ordered=False)
        for (p, offset), (crc, giver) in reader.given.items():
            if giver == node:
                checker.sent[p, offset] = Item(digest=crc, offset=offset)
        checker.begin()
        for p, batches in got.items():
            for b in batches:
                if (p, b.base_offset) in checker.sent:
                    checker.read((p, b.base_offset), b.base_offset, digest=b.crc)
        checker.end()


def check_logs(cluster, load, reader=None):
    """-> [what is wrong]; every replica must be in sync. reader: one that has ended"""
    wrong = list(reader.wrong) if reader else []
    replicas = {p: info.replicas for (_, p), info in cluster.partitions([load.topic]).items()}
    got, end = _read_whole(cluster, load.topic, load.partitions)
    acks = {p: [] for p in got}
    for ack in load.acks:
        acks[ack[1]].append(ack)
    for p, batches in got.items():
        records = _check_partition(load, p, acks[p], batches, wrong)
        data = b"".join(b.data for b in batches)
        _compare_replicas(cluster, replicas[p], load.topic, p, data, wrong)
        if records != end[p]:
            wrong.append("NL1: %s-%d: %d records below the high watermark %d" % (
                load.topic, p, records, end[p]))
    if reader:
        _compare_given(reader, got, wrong)
    return wrong


def plant(what, cluster, load, reader=None):
    """Self-test: one thing is falsified, and whoever looks must complain."""
    at, partition, offset, first, count = load.acks[-1]
    if what == "error":
        load.errors.append((at, partition, first, "PLANTED"))
    elif what == "offset":
        load.acks[-1] = (at, partition, offset + 1, first, count)
    elif what == "given":
        reader.given[0, 0] = (0, 1)
    elif what == "replica":
        info = cluster.partitions([load.topic])[load.topic, 0]
        follower = cluster.nodes[next(i for i in info.replicas if i != info.leader)]
        copies = (os.path.join(d, "%s-0" % load.topic, "%020d.log" % 0) for d in follower.log_dirs)
        path = next(filter(os.path.exists, copies))
        with open(path, "r+b") as f:
            f.seek(wire.BATCH_HEADER + 30)
            byte = f.read(1)[0]
            f.seek(wire.BATCH_HEADER + 30)
            f.write(bytes([byte ^ 1]))
