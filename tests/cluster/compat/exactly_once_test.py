"""Three exactly-once frameworks give the exact result while nodes and the application are killed.

    streams  a word count with exactly_once_v2: the counts of each word are 1, 2, 3, ... and end at
             the number of times that the word was written
    connect  an exactly-once source copies a file to a topic: each line once, in order
    flink    a job copies a topic through the exactly-once sink: each line once

Input flows all the time. kill -9 hits in turn a transaction coordinator, a leader of the output, the
application and the Raft leader. Before each kill, the application must have committed more output.

    ./dev test exactly_once [--kills 20] [--only NAME]
    ./dev test exactly_once --kafka-broker JARS     # the control
    ./dev test exactly_once --plant                 # at-least-once processing: must fail
"""

import glob
import itertools
import os
import random
import subprocess
import threading
import time
import types
from collections import Counter, defaultdict

import pytest

from tests.cluster.compat import frameworks
from tests.runner.options import KAFKA_BROKER, Option
from tests.support.harness import broker as brokers
from tests.support.harness.wire import kafka as wire
from tests.support.harness.checks import check, say
from tests.support.harness.cluster import Cluster
from tests.support.harness.wait import patiently

OPTIONS = {"kills": Option(20, "for each application"),
           "only": Option(None, "one application", choices=["streams", "connect", "flink"]),
           "plant": Option(False, "turn exactly-once off: must fail"),
           "kafka_broker": KAFKA_BROKER}
PARTITIONS = 4
PATIENCE_S = 180
LIST_TRANSACTIONS = 66


class Feed(threading.Thread):
    """Writes numbered lines to a file object about 50 times a second, and remembers them."""

    def __init__(self, out, line_of, lines_at_once=10):
        super().__init__(daemon=True)
        self.out, self.line_of, self.lines_at_once, self.lines = out, line_of, lines_at_once, []
        self.stopping = threading.Event()

    def run(self):
        while not self.stopping.wait(0.02):
            new = [self.line_of(len(self.lines) + i) for i in range(self.lines_at_once)]
            self.lines += new
            self.out.write("".join(line + "\n" for line in new))
            self.out.flush()
        self.out.close()


def kcat(cluster, *arguments):
    return ["kcat", "-q", "-b", cluster.bootstrap, *arguments]


class Application:
    """A subclass says how the application starts and what is wrong with its output."""

    output_format = ("-f", "%s\n")

    def __init__(self, options, cluster):
        self.options, self.cluster = options, cluster
        self.input, self.output = f"{self.name}-in", f"{self.name}-out"
        self.process = self.writer = None

    def line(self, number):
        return f"line {number}"

    def open_input(self):
        self.cluster.create(self.input, PARTITIONS)
        self.cluster.create(self.output, PARTITIONS)
        self.writer = subprocess.Popen(
            kcat(self.cluster, "-P", "-E", "-t", self.input, "-X", "enable.idempotence=true",
                 "-X", "sticky.partitioning.linger.ms=0"), stdin=subprocess.PIPE, text=True)
        return self.writer.stdin

    def read(self, isolation="read_committed"):
        done = subprocess.run(
            kcat(self.cluster, "-C", "-e", "-E", "-t", self.output, *self.output_format,
                 "-X", f"isolation.level={isolation}", "-X", "fetch.wait.max.ms=10"),
            stdout=subprocess.PIPE, text=True, timeout=PATIENCE_S, check=False)
        return done.stdout.splitlines()

    def expected_count(self, lines):
        return len(lines)


class Streams(Application):
    name = "streams"
    output_format = ("-s", "value=>q", "-f", "%k %s\n")

    def line(self, number):
        return f"a{number % 7} b{number % 101}"

    def expected_count(self, lines):
        return 2 * len(lines)

    def properties(self):
        return {**frameworks.MEMBERS, "bootstrap.servers": self.cluster.bootstrap,
                "application.id": "count", "state.dir": os.path.join(self.options.dir, "state"),
                "processing.guarantee": "at_least_once" if self.options.plant else "exactly_once_v2",
                "statestore.cache.max.bytes": 0, "commit.interval.ms": 200, "replication.factor": 3,
                "topic.segment.bytes": 1 << 20, "topic.segment.ms": 2000}

    def start(self):
        self.process = frameworks.Process(
            self.options, self.name, os.path.join(frameworks.SUPPORT, "java", "WordCount.java"),
            self.properties(), self.input, self.output)

    def wrong(self, lines, output):
        counts = defaultdict(list)
        for record in output:
            word, count = record.split()
            counts[word].append(int(count))
        written = Counter(word for line in lines for word in line.split())
        return [f"{word}: {len(counts[word])} counts for {written[word]} words"
                for word in {*written, *counts} if counts[word] != list(range(1, written[word] + 1))]


class Connect(Application):
    name = "connect"

    def open_input(self):
        self.cluster.create(self.output, 1)
        self.port = brokers.free_ports(1)[0]
        return open(os.path.join(self.options.dir, self.input), "w")

    def start(self):
        is_first = self.process is None
        self.process = frameworks.Process(
            self.options, self.name, "org.apache.kafka.connect.cli.ConnectDistributed", {
                **frameworks.CONNECT, **frameworks.MEMBERS, "group.id": "workers",
                "bootstrap.servers": self.cluster.bootstrap, "scheduled.rebalance.max.delay.ms": 0,
                "listeners": f"http://127.0.0.1:{self.port}",
                "exactly.once.source.support": "disabled" if self.options.plant else "enabled",
                **{f"{what}.storage.topic": f"connect-{what}" for what in ("config", "offset", "status")}})
        config = {"connector.class": "org.apache.kafka.connect.file.FileStreamSourceConnector",
                  "file": os.path.join(self.options.dir, self.input), "topic": self.output}
        if is_first:
            patiently(lambda: frameworks.ask(self.port, "/source/config", config), PATIENCE_S, 0.5)

    def wrong(self, lines, output):
        return [f"line {i} is {got!r}, expected {expected!r}"
                for i, (got, expected) in enumerate(itertools.zip_longest(output, lines))
                if got != expected]


class Flink(Application):
    name = "flink"

    def start(self):
        checkpoints = os.path.join(self.options.dir, "checkpoints")
        properties = {"execution.checkpointing.interval": "500ms", "parallelism.default": 2,
                      "execution.checkpointing.dir": f"file://{checkpoints}",
                      "execution.checkpointing.externalized-checkpoint-retention": "RETAIN_ON_CANCELLATION",
                      "io.tmp.dirs": self.options.dir, "rest.bind-address": "127.0.0.1"}
        complete = glob.glob(os.path.join(checkpoints, "*", "chk-*", "_metadata"))
        if complete and not self.options.plant:
            newest = max(complete, key=lambda path: int(os.path.dirname(path).rpartition("-")[2]))
            properties["execution.state-recovery.path"] = f"file://{newest}"
        folder = os.path.join(frameworks.SUPPORT, "flink")
        jars = subprocess.check_output(
            [os.path.join(frameworks.SUPPORT, "kafka-control", "setup"), "--pom", folder], text=True).strip()
        if self.process is None:  # Flink cannot load a job from Java's source launcher
            subprocess.run(["javac", "-cp", f"{jars}/*", "-d", self.options.dir,
                            os.path.join(folder, "Copy.java")], check=True)
        options = types.SimpleNamespace(**{**vars(self.options), "kafka": f"{self.options.dir}:{jars}"})
        self.process = frameworks.Process(options, self.name, "Copy", properties,
                                          self.cluster.bootstrap, self.input, self.output)

    def wrong(self, lines, output):
        difference = Counter(output)
        difference.subtract(lines)
        return [f"{line}: {extra + 1} times" for line, extra in difference.items() if extra]


def coordinators(cluster):
    """The nodes that coordinate an ongoing transaction."""
    request = wire.Writer(True).count(1).string("Ongoing").count(0).tags().bytes()
    found = []
    for i, node in cluster.nodes.items():
        with node.connect() as conn:
            r = conn.call(LIST_TRANSACTIONS, 0, request)
        r.i32(), r.i16(), r.array(r.string)
        if r.count() > 0:
            found.append(i)
    return found


def kill_once(options, cluster, app, number, rng):
    if number % 4 == 2 or (number % 4 == 0 and options.plant):
        app.process.kill()
        app.start()
        return
    if number % 4 == 0:
        node = rng.choice(patiently(lambda: coordinators(cluster), PATIENCE_S))
    else:
        node = cluster.leader(app.output, 0) if number % 4 == 1 else cluster.raft_leader()
    cluster.kill(node)
    time.sleep(rng.uniform(0, 2))
    cluster.start([node])
    cluster.wait_in_sync()


def run(options, cluster, app):
    rng = random.Random()
    feed = Feed(app.open_input(), app.line)
    feed.start()
    app.start()

    def wait_for(count):
        def has_output():
            """more committed output"""
            if app.process.process.poll() is not None:
                raise brokers.NotReady("the application has ended")
            return len(app.read()) >= count
        patiently(has_output, PATIENCE_S, 0.5)

    for number in range(options.kills):
        wait_for(len(app.read()) + 1)
        kill_once(options, cluster, app, number, rng)
    feed.stopping.set()
    feed.join()
    if app.writer is not None and app.writer.wait(PATIENCE_S) != 0:
        raise brokers.NotReady("kcat could not write the input")
    wait_for(app.expected_count(feed.lines))
    time.sleep(3)  # a duplicate would come after the last expected record
    output = app.read()
    wrong = app.wrong(feed.lines, output)
    check(not wrong, f"{app.name}: {len(output)} exact records after {options.kills} kills", wrong[:5])
    say(f"{len(app.read('read_uncommitted')) - len(output)} records were aborted")


@pytest.mark.slow
@pytest.mark.kafka
@pytest.mark.heavy
@pytest.mark.parametrize("application", [Streams, Connect, Flink], ids=lambda application: application.name)
def test_exact_result(options, tmp_path, application):
    if options.only not in (None, application.name):
        pytest.skip(f"--only {options.only}")
    options.dir, options.processes = str(tmp_path), []
    properties = {"group.initial.rebalance.delay.ms": 0, "log.cleaner.backoff.ms": 1000}
    with Cluster(3, properties, **brokers.broker_choice(options)) as cluster:
        cluster.start()
        app = application(options, cluster)
        try:
            run(options, cluster, app)
        except (brokers.NotReady, OSError, subprocess.TimeoutExpired, wire.WireError) as e:
            check(False, app.name, "\n".join([str(e), *(p.tail() for p in options.processes[-1:]),
                                              *(n.log_tail() for n in cluster.nodes.values())]))
        finally:
            while options.processes:
                options.processes.pop().kill()
            if app.writer is not None:
                app.writer.kill()
