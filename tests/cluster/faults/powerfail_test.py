"""Power failure under load: what flush.messages=1 topics have acknowledged is there.

The data lie on an ext4 file system in a file (tests/support/harness/loop_fs.py). At a random moment the
broker is stopped, a random part of the dirty pages of logs, indexes, checkpoints and raft files is
written back, and the image as it then stands is what the next life finds: all else is gone. That
life runs with another boot id, bound over the kernel's in a mount namespace of its own.

Four idempotent producers write to topics with flush.messages=1, as in crash_test.py; beside them goes
unchecked traffic to topics that opt out, whose pages are torn: of these the log must be readable,
without gaps, and hold nothing that was not sent.

With --nodes 3 it fails for all nodes of a cluster at once, which lets acknowledged records of
opted-out topics go with the page caches. They must serve again within a minute, each loss named in a
node's log and counted; flush.messages=1 topics lose nothing and are not counted. Every other time
all processes are killed instead, with their page caches kept: then nothing is lost anywhere, and
nobody is suspected.

    ./dev test powerfail                                                      # as root
    ./dev test powerfail::test_power_failures --kafka-broker JARS --times 3   # the control
    ./dev test powerfail --times 3 --no-flush                                 # must fail
"""

import os
import random
import re
import signal
import subprocess
import threading
import time

import pytest

from tests.runner.options import KAFKA_BROKER, Option
from tests.support.harness import broker as brokers
from tests.support.harness import dump_log
from tests.support.harness.cluster import UNSYNCED
from tests.support.harness.wire import kafka as wire
from tests.support.harness import loop_fs
from tests.support.harness.checks import check
from tests.support.harness.load.checked import Load, Notes, Reader, TopicPlan

OPTIONS = {"times": Option(30, "the number of power failures"),
           "seed": Option(1, "the seed of the moments, the pages and the load"),
           "plant": Option(False, "falsify one note before the last look; the test must fail"),
           "nodes": Option(1, "the nodes of a cluster; the power fails for all"),
           "no_flush": Option(False, "opt out of synced writes; the test must find losses and fail"),
           "kafka_broker": KAFKA_BROKER}
pytestmark = [pytest.mark.slow, pytest.mark.root, pytest.mark.heavy, pytest.mark.namespaces("mount")]

LIFE_S = 2.5
LOOSE = "loose"
LOOSE_PARTITIONS = 6


def plans(segment, flush):
    durable = segment | ({"flush.messages": "1"} if flush else UNSYNCED)  # The control, Kafka, needs the setting.
    return [
        TopicPlan("keep", 4, durable, weight=3),
        TopicPlan("roll", 3, {**durable, "retention.bytes": "400000", "file.delete.delay.ms": "100"},
                  start="retention", shape="large"),
        TopicPlan("trim", 4, {**durable, "file.delete.delay.ms": "100"}, start="delete",
                  shape="mixed", weight=2),
    ]


class Loose(threading.Thread):
    """Writes to the topic without flush.messages, and remembers only which values it has sent."""

    def __init__(self, broker, first):
        super().__init__(daemon=True)
        self.broker, self.number = broker, first

    def run(self):
        rng = random.Random(self.number)
        filler = rng.randbytes(3000)
        try:
            with self.broker.connect("loose", timeout=5) as conn:
                while True:
                    batch = wire.encode_batch([(b"loose", b"%d " % self.number + filler, [])
                                               for _ in range(rng.randrange(1, 4))])
                    self.number += 1
                    wire.produce(conn, LOOSE, rng.randrange(LOOSE_PARTITIONS), batch, check=False)
                    time.sleep(0.002)
        except (OSError, wire.WireError):
            pass


class PowerFail:
    def __init__(self, options):
        self.options = options
        self.rng = random.Random(options.seed)
        self.control = bool(options.kafka_broker)
        self.fs = loop_fs.LoopFs(1024)
        self.boot = brokers.BootId(os.path.join(self.fs.dir, "boot-id"), self.rng)
        self.broker = brokers.Broker(
            **brokers.broker_choice(options), wrapper=self.boot.wrapper,
            log_dirs=[os.path.join(self.fs.mount_point, "data")],
            properties={"log.retention.check.interval.ms": 100, "log.initial.task.delay.ms": 100,
                        **({"broker.session.timeout.ms": 2000, "broker.heartbeat.interval.ms": 500}
                           if self.control else {})})
        self.failures = self.ranges = self.loose_read = self.loose_sent = self.in_recovery = 0

    def start(self, wait=True):
        self.boot.renew()
        self.broker.start(wait=wait, timeout=120)

    def run(self):
        self.start()
        with self.broker.connect() as conn:
            segment = {"internal.segment.bytes": "131072"}
            loose = wire.Topic(LOOSE, LOOSE_PARTITIONS)
            if wire.create_topics(conn, [loose._replace(configs=segment | UNSYNCED)], check=False)[LOOSE][0]:
                segment = {"segment.bytes": "1048576"}
                wire.create_topics(conn, [loose._replace(configs=segment)])
            topics = plans(segment, flush=not self.options.no_flush)
            wire.create_topics(conn, [wire.Topic(t.name, t.partitions, t.configs) for t in topics])
        self.notes = Notes(topics, strict_log_start=not self.control)
        self.load = Load(self.notes, seed=self.options.seed)
        self.reader = Reader(self.notes)
        print("%s, seed %d, %s" % (self.broker.name, self.options.seed, segment), flush=True)
        if self.control:  # its storage tool does not fsync what it writes
            subprocess.run(["sync", "-f", self.fs.mount_point], check=True)
        try:
            for number in range(self.options.times):
                self.life(number)
                if len(self.notes.violations) > 100:
                    break
            self.last_look()
        except (brokers.NotReady, OSError, wire.WireError) as e:
            self.notes.violation("after %d power failures: %s", self.failures, e)

    def life(self, number):
        """Load for a random time, then the failure; one in six falls into the start itself."""
        if number and self.rng.random() < 1 / 6:
            time.sleep(self.rng.uniform(0, 0.3))
            self.in_recovery += 1
        else:
            if number:
                self.broker.wait_ready(120)
                self.look(number)
            loose = Loose(self.broker, self.loose_sent)
            loose.start()
            timer = threading.Timer(self.rng.uniform(0.1, LIFE_S), self.fail)
            timer.start()
            self.load.run(self.broker, until=lambda: self.broker.ended() is not None)
            timer.join()
            loose.join()
            self.loose_sent = loose.number
        if self.broker.ended() is None:
            self.fail()
        self.broker.kill()
        self.fs.power_failure()
        self.failures += 1
        if number % 10 == 9:
            print("%4d power failures, %d acknowledged, %d violations" % (
                self.failures, self.notes.acked_batches, len(self.notes.violations)), flush=True)
        self.start(wait=False)

    def fail(self):
        """No answer leaves after the stop; so what was acknowledged was acknowledged before."""
        process = self.broker.process
        if process.poll() is None:
            process.send_signal(signal.SIGSTOP)
            self.ranges += loop_fs.write_back_some(self.fs.mount_point, self.rng,
                                                   self.rng.choice([0, 0.2, 0.7, 1]))
        self.fs.set_aside()
        process.kill()

    def look(self, number):
        self.reader.run(self.broker, full=number % 5 == 4, settle_s=20)
        self.look_at_loose()

    def look_at_loose(self):
        """Any tail may be gone, but what is there is whole."""
        with self.broker.connect("reader") as conn:
            ends = wire.list_offsets(conn, [(LOOSE, [(p, wire.LATEST)
                                                     for p in range(LOOSE_PARTITIONS)])])
            for p in range(LOOSE_PARTITIONS):
                error, _, end = ends[LOOSE, p]
                if error:
                    self.notes.violation("loose-%d: %s", p, wire.error_name(error))
                position = 0
                while not error and position < end:
                    position = self.read_loose(conn, p, position, end)

    def read_loose(self, conn, p, position, end):
        (part,) = wire.fetch(conn, [(LOOSE, [(p, position)])], max_wait_ms=100, min_bytes=1)
        batches = wire.split_batches(part.records)
        if part.error or not batches:
            self.notes.violation("loose-%d: %s at %d, the log ends at %d", p,
                                 wire.error_name(part.error), position, end)
            return end
        for b in batches:
            number, _, _ = b.data[wire.BATCH_HEADER:wire.BATCH_HEADER + 40].partition(b"loose")
            if b.base_offset != position:
                self.notes.violation("loose-%d: batch at %d, expected %d", p, b.base_offset, position)
            if b.base_offset % 7 == 0 and wire.crc32c(b.data[21:]) != b.crc:
                self.notes.violation("loose-%d: bad CRC at %d", p, b.base_offset)
            position = b.last_offset + 1
            self.loose_read += b.count
        return position

    def last_look(self):
        self.broker.wait_ready(120)
        deadline = time.monotonic() + 60
        self.load.run(self.broker, fresh=False, until=lambda: not self.load.unanswered()
                      or time.monotonic() > deadline)
        if self.load.unanswered():
            self.notes.violation("%d batches are still unanswered", self.load.unanswered())
        if self.options.plant:
            print("planted: " + self.notes.plant(self.rng))
        self.reader.run(self.broker, full=True)
        self.look_at_loose()
        self.broker.stop()
        if self.options.kafka:
            files = self.broker.segments(".log")
            text, code = dump_log.dump(self.options.kafka, files)
            count, records, complaints = dump_log.compare(text, self.reader.contents, {"roll"})
            print("DumpLogSegments: %d files, %d records, %d complaints" % (count, records,
                                                                            len(complaints)))
            for c in complaints:
                self.notes.violation("DumpLogSegments: %s", c)
            if code or count != len(files):
                self.notes.violation("DumpLogSegments ended with %d", code)

    def report(self):
        n = self.notes
        print("%d power failures (%d during a start), %d ranges of pages written back before them" % (
            self.failures, self.in_recovery, self.ranges))
        print("flush.messages=1: %d batches, %d records acknowledged; %d batches repeated; %d read" % (
            n.acked_batches, n.acked_records, n.retried, n.read_batches))
        print("without: %d requests sent, %d records read; retriable errors: %s" % (
            self.loose_sent, self.loose_read,
            {wire.error_name(k): v for k, v in n.errors.items()} or "none"))
        checks = [("what flush.messages=1 topics acknowledged is there, once, in order",
                   not n.violations),
                  ("something was acknowledged in each life", n.acked_batches > 20 * self.failures)]
        for text, ok in checks:
            check(ok, text)


# ---------------------------------------------------------------- all nodes of a cluster

SERVES_AGAIN_S = 60
CLUSTER_TOPICS = {"unsynced": UNSYNCED, "always": {"flush.messages": "1"}}
CLUSTER_PARTITIONS = 4


class Writer(threading.Thread):
    """Appends to one partition, acks=all, and notes what was acknowledged: {offset: value}."""

    def __init__(self, cluster, topic, index):
        super().__init__(daemon=True)
        self.cluster, self.topic, self.index = cluster, topic, index
        self.acked, self.number, self.running = {}, 0, threading.Event()
        self.last_ack = 0.0

    def run(self):
        filler = random.Random(self.index).randbytes(700)
        conn = None
        while not self.cluster.over:
            self.running.wait()
            try:
                conn = conn or self.cluster.connect_leader(self.topic, self.index)
                self.number += 1
                value = b"%s-%d-%d " % (self.topic.encode(), self.index, self.number) + filler
                batch = wire.encode_batch([(b"k", value, [])])
                answer = wire.produce(conn, self.topic, self.index, batch, check=False)
                if answer.error:
                    raise wire.KafkaError(answer.error, self.topic)
                self.acked[answer.base_offset] = value
                self.last_ack = time.monotonic()
            except (OSError, wire.WireError, wire.KafkaError, StopIteration, brokers.NotReady):
                conn = None
                time.sleep(0.05)


class Node:
    """A process on a file system of its own, with a boot id of its own."""

    def __init__(self, options, rng, number):
        self.fs = loop_fs.LoopFs(768)
        self.boot = brokers.BootId(os.path.join(self.fs.dir, "boot-id"), rng)
        self.broker = brokers.Broker(**brokers.broker_choice(options), wrapper=self.boot.wrapper,
                                     log_dirs=[os.path.join(self.fs.mount_point, "data")])
        self.number = number

    def remove(self):
        self.broker.remove()
        os.unlink(self.boot.path)
        self.fs.remove()


class ClusterPowerFail:
    def __init__(self, options):
        self.options, self.rng = options, random.Random(options.seed)
        self.nodes = [Node(options, self.rng, i + 1) for i in range(options.nodes)]
        voters = ",".join("%d@%s:%d" % (n.number, n.broker.host, n.broker.controller_port)
                          for n in self.nodes)
        for n in self.nodes:
            n.broker.properties = {"node.id": n.number, "controller.quorum.voters": voters,
                                   "cluster.secret": "not-so-secret-but-long"}
        self.writers = [Writer(self, t, i) for t in CLUSTER_TOPICS for i in range(CLUSTER_PARTITIONS)]
        self.failures, self.lost, self.longest_s, self.over = [], 0, 0.0, False

    def check(self, ok, text, *values):
        if not ok:
            self.failures.append(text % values)
            print("FAIL  " + text % values, flush=True)

    def look(self):
        for n in self.nodes:
            try:
                with n.broker.connect(timeout=5) as conn:
                    return wire.metadata(conn)
            except (OSError, wire.WireError, wire.KafkaError):
                continue
        raise brokers.NotReady("no node answers")

    def leader_of(self, topic, index):
        t = next(t for t in self.look().topics if t.name == topic)
        leader = next(p for p in t.partitions if p.index == index).leader
        return next(n for n in self.nodes if n.number == leader)

    def connect_leader(self, topic, index):
        return self.leader_of(topic, index).broker.connect(timeout=15)

    def start(self):
        for n in self.nodes:
            n.broker.start(wait=False)
        for n in self.nodes:
            n.broker.wait_ready(SERVES_AGAIN_S)

    def unclean_elections(self):
        return max(n.broker.metric("kafka_controller_controllerstats_uncleanleaderelections_total")
                   for n in self.nodes)

    def run(self):
        self.start()
        deadline = time.monotonic() + 30
        while len(self.look().brokers) < len(self.nodes):
            if time.monotonic() > deadline:
                raise brokers.NotReady("the nodes do not find each other")
            time.sleep(0.05)
        with self.nodes[0].broker.connect() as conn:
            wire.create_topics(conn, [wire.Topic(t, CLUSTER_PARTITIONS,
                                                 {} if self.options.no_flush else c, len(self.nodes))
                                      for t, c in CLUSTER_TOPICS.items()])
        for w in self.writers:
            w.start()
        for number in range(self.options.times):
            self.serve()
            self.round(power=number % 2 == 0)

    def serve(self):
        """All partitions take writes for a while."""
        began = time.monotonic()
        for w in self.writers:
            w.running.set()
        while min(w.last_ack for w in self.writers) < began:
            if time.monotonic() - began > SERVES_AGAIN_S:
                idle = [(w.topic, w.index) for w in self.writers if w.last_ack < began]
                self.check(False, "%s take no writes for %d s", idle, SERVES_AGAIN_S)
                break
            time.sleep(0.02)
        time.sleep(self.rng.uniform(0.5, 2.5))

    def fail(self, power):
        """No answer leaves after the stop; so what was acknowledged was acknowledged before."""
        for n in self.nodes:
            n.broker.process.send_signal(signal.SIGSTOP)
        for n in self.nodes:
            if power:
                loop_fs.write_back_some(n.fs.mount_point, self.rng, self.rng.choice([0, 0.2, 0.7]))
                n.fs.set_aside()
        for w in self.writers:
            w.running.clear()
        for n in self.nodes:
            n.broker.kill()
        for n in self.nodes:
            if power:
                n.fs.power_failure()
                n.boot.renew()

    def round(self, power):
        counted = self.unclean_elections()
        self.fail(power)
        time.sleep(0.5)  # the writers have noticed
        acked = {(w.topic, w.index): dict(w.acked) for w in self.writers}
        began = time.monotonic()
        self.start()
        for w in self.writers:
            w.running.set()
        while min(w.last_ack for w in self.writers) < began:
            if time.monotonic() - began > SERVES_AGAIN_S:
                late = [(w.topic, w.index) for w in self.writers if w.last_ack < began]
                self.check(False, "%s are not served after %d s", late, SERVES_AGAIN_S)
                break
            time.sleep(0.01)
        took = time.monotonic() - began
        self.longest_s = max(self.longest_s, took)
        lost = {k: self.missing(k, v) for k, v in acked.items()}
        lost = {k: v for k, v in lost.items() if v}
        counted = self.unclean_elections() - counted
        print("%-13s all partitions served after %5.2f s; %d acknowledged records of %d partitions "
              "lost, %d elections of last known members" % (
                  "power failure" if power else "kill -9", took, sum(map(len, lost.values())),
                  len(lost), counted), flush=True)
        self.judge(power, lost, counted)
        for w in self.writers:  # what is lost is lost once
            for offset in lost.get((w.topic, w.index), ()):
                if w.acked.get(offset) == acked[w.topic, w.index][offset]:
                    del w.acked[offset]

    def judge(self, power, lost, counted):
        logs = "".join(n.broker.log_since_start() for n in self.nodes)
        named = {(t, int(i)): int(end) for t, i, end in re.findall(
            r"(\w+)-(\d+): every replica may have lost records.*? ends at offset (\d+)", logs)}
        if not power:
            self.check(not lost and not counted and not named, "kill -9: %s lost, %d counted, %s",
                       lost, counted, named)
            self.check(logs.count("the page cache was kept") == len(self.nodes),
                       "kill -9: a node is suspected:\n%s", logs)
        self.check(not [k for k in list(lost) + list(named) if k[0] == "always"],
                   "flush.messages=1: lost %s, counted %s", lost, named)
        self.check(counted == len(named), "%d elections counted, %d named", counted, len(named))
        for k, offsets in lost.items():
            self.check(k in named and named[k] <= min(offsets), "%s lost %s, and the log says %s",
                       k, offsets[:5], named.get(k))
        self.lost += sum(map(len, lost.values()))

    def missing(self, partition, acked):
        """The offsets at which something else is, or nothing."""
        found, position = {}, 0
        with self.connect_leader(*partition) as conn:
            _, _, end = wire.list_offsets(conn, [(partition[0], [(partition[1], wire.LATEST)])])[
                partition]
            while position < end:
                (part,) = wire.fetch(conn, [(partition[0], [(partition[1], position)])],
                                     max_wait_ms=100, min_bytes=1)
                batches = wire.split_batches(part.records)
                if part.error or not batches:
                    self.check(False, "%s: %s at %d of %d", partition, wire.error_name(part.error),
                               position, end)
                    break
                for b in batches:
                    found.update((b.base_offset + i, r[3])
                                 for i, r in enumerate(wire.decode_records(b)))
                    position = b.last_offset + 1
        return [o for o, value in sorted(acked.items()) if found.get(o) != value]

    def report(self):
        print("%d rounds; %d acknowledged records in %d partitions, %d lost; served again after %.2f s "
              "at most" % (self.options.times, sum(len(w.acked) for w in self.writers),
                           len(self.writers), self.lost, self.longest_s))
        check(not self.failures, "all partitions are served again, and each loss is allowed, named and counted",
              len(self.failures))

    def remove(self):
        self.over = True
        for w in self.writers:
            w.running.set()
        for n in self.nodes:
            n.remove()


def run_cluster(options):
    test = ClusterPowerFail(options)
    try:
        test.run()
        test.report()
    finally:
        if test.failures:
            for n in test.nodes:
                print("--- node %d\n%s" % (n.number, n.broker.log_tail(60)))
        test.remove()


def run(options):
    if reason := loop_fs.why_not():
        pytest.skip(reason)
    if options.nodes > 1:
        run_cluster(options)
        return
    test = PowerFail(options)
    try:
        test.run()
        test.report()
    finally:
        test.broker.remove()
        if os.path.exists(test.boot.path):
            os.unlink(test.boot.path)
        test.fs.remove()


@pytest.mark.kafka
def test_power_failures(options):
    run(options)


@pytest.mark.options(nodes=3, times=6)
def test_whole_cluster(options):
    run(options)
