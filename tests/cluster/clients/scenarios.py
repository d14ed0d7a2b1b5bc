"""The scenarios of the client matrix, and what each client cannot do.

Each client produces and notes what it sent and which offset was answered, reads it back, and reads
what others produced; this module compares. tests/cluster/README.md explains the commands and the
rules CM1.. that are checked.
"""
import concurrent.futures
import dataclasses
import itertools
import os
import subprocess
import threading
import time
import traceback

import pytest

from tests.cluster.clients import groups, records
from tests.cluster.clients.driver import ClientError, Driver
from tests.cluster.clients.records import PARTITIONS, place
from tests.support.harness import toolchains
from tests.support.harness.checks import check, say
from tests.support.harness.proxy import Cut, Hold, Proxy, Tamper, Watch
from tests.support.harness.wire import groups as group_wire
from tests.support.harness.wire import kafka as kafka_wire

CLIENT_SECONDS_MAX = 300  # for its own scenarios, and again for reading what others wrote
CODECS = ("none", "gzip", "snappy", "lz4", "zstd")
RECORDS_PER_CODEC = 1800  # with the other scenarios more than 10,000 of each client
LARGE_BYTES = 900 * 1024

# What a client cannot do, and why. A scenario of that name is left out; any other name changes what
# is asked or expected, and is looked up where that is decided.
OLD_ALTER = "knows only AlterConfigs, which resets what it does not name"
CANNOT = {
    "librdkafka": {
        "incremental alter": OLD_ALTER + " (librdkafka before 2.2)",
    },
    "franz-go": {
        "answered append time": "does not tell it: what it reads is checked instead",
    },
    "kafka-go": {
        "delete records": "has no such call",
        "empty bytes": "its Reader returns an empty key or value as null",
        "timestamp type": "does not tell it",
        "read append time": "its Reader returns the producer's timestamp instead",
        "append time": "its Writer does not tell it either",
        "retries": "has no idempotent producer",
        "pipelining": "its Writer has one request per partition in flight",
        "transactions": "has no transactional producer",
        "OAUTHBEARER": "does not have this mechanism",
    },
    "sarama": {
        "timestamp type": "does not tell it",
        "idempotent pipelining": "when idempotent it has one request in flight",
    },
    "kafka-python": {
        "null key with null value": "its send() refuses them together",
        "null header value": "its send() takes only bytes",
        "idempotent pipelining": "when idempotent it has one request per partition in flight",
        "groups": "its poll() hangs in one of some 15 joins, on Apache Kafka, too (3.0.12)",
    },
    "aiokafka": {
        "incremental alter": OLD_ALTER,
        "null key with null value": "its send() refuses them together",
        "pipelining": "sends one request to a broker at a time",
    },
    "kafkajs": {
        "read": "reads only as a member of a group",
        "incremental alter": OLD_ALTER,
        "interleaved header names": "its headers are an object: values of one name stay together",
        "null header value": "its types allow only strings and buffers",
        "idempotent pipelining": "when idempotent it has one request in flight",
        "ordered pipelining": "sends that run at the same time overtake each other",
    },
}

# The groups of each client: the assignor of the classic protocol, of the eager or the cooperative
# kind, or "consumer" for the protocol of KIP-848, where the broker assigns.
GROUPS = {
    # The cooperative one of 2.0.2 loses partitions, and what it has yet to commit, on Kafka, too.
    "librdkafka": ("roundrobin",),
    "java-4.1.1": ("range", "consumer"),
    "java-4.4.0": ("cooperative-sticky", "consumer"),
    "franz-go": ("cooperative-sticky", "consumer"),
    "kafka-go": ("roundrobin",),
    "sarama": ("roundrobin",),
    "confluent-kafka": ("cooperative-sticky", "consumer"),
    "aiokafka": ("roundrobin",),
    "kafkajs": ("roundrobin",),
}


class Failure(Exception):
    """Something that must hold did not; says what."""


def must(holds, text):
    if not holds:
        raise Failure(text)


def refuse(difference):
    """Fails with the sentence of a comparison that found a difference."""
    if difference:
        raise Failure(difference)


@dataclasses.dataclass
class Written:
    """A topic that a client has written, with the notes to compare with."""
    topic: str
    notes: list
    timestamp_type: str = "create"


class Client:
    """One client program, and the steps that scenarios are made of."""

    def __init__(self, name, run, argv):
        self.name, self.run, self.cannot = name, run, dict(CANNOT.get(name, {}))
        self.work = os.path.join(run.work, name)
        os.makedirs(self.work, exist_ok=True)
        self.driver = Driver(argv, run.bootstrap, os.path.join(self.work, "stderr.log"))
        self.call = self.driver.call
        self.version, self.written = "unknown", []
        self.used, self.groups = {"write": set(), "read": set()}, set()  # the names of topics, and of groups
        self.passed, self.failures, self.compared, self.files = 0, [], 0, 0
        self.processed, self.changes, self.migrations = 0, 0, 0  # by and of members of groups

    def path(self, kind):
        self.files += 1
        return os.path.join(self.work, f"{self.files:03}-{kind}.jsonl")

    def call_refused(self, errors, do, **arguments):
        """The broker must refuse this with one of `errors` (clients differ in their spelling)."""
        try:
            answer = self.call(do, **arguments)
        except ClientError as error:
            must(str(error).startswith(errors), f"CM13: {do}: {error}, expected {errors}")
        else:
            raise Failure(f"CM13: {do}: {answer}, expected {errors}")

    def eventually(self, expected, do, key, rule="CM13", **arguments):
        """A change of metadata may take a moment to be seen."""
        deadline = time.monotonic() + Driver.CALL_SECONDS_MAX
        while True:
            try:
                found = self.call(do, **arguments)[key]
            except ClientError as error:
                found = str(error)
            if found == expected or isinstance(expected, str) and str(found).startswith(expected):
                return
            must(time.monotonic() < deadline, f"{rule}: {do}: {found}, expected {expected}")
            time.sleep(0.05)

    def create(self, name, config=None):
        topic = f"{self.run.prefix}-{self.name}-{name}"
        self.call("create", topic=topic, partitions=PARTITIONS, config=config or {})
        self.eventually(PARTITIONS, "describe", "partitions", topic=topic)
        return topic

    def plan(self, topic, count, value_bytes=None):
        """The first record is an hour old, so that the newest is never in the future."""
        return records.plan(topic, count, self.run.start_ms - 3600_000, self.cannot, value_bytes)

    def send(self, topic, planned, bootstrap=None, **options):
        plan, out = self.path("plan"), self.path("note")
        records.save(plan, planned)
        self.used["write"].add(topic)
        self.call("produce", bootstrap=bootstrap or self.run.bootstrap, topic=topic, plan=plan,
                  out=out, **options)
        return records.load(out)

    def produce(self, topic, planned, bootstrap=None, ordered=True, **options):
        notes = self.send(topic, planned, bootstrap, **options)
        refuse(records.check_notes(planned, notes, ordered))
        return notes

    def read(self, topic, bootstrap=None, **where):
        out = self.path("read")
        self.used["read"].add(topic)
        self.call("read", bootstrap=bootstrap or self.run.bootstrap, topic=topic,
                  partitions=PARTITIONS, out=out, **where)
        return records.load(out)

    def read_back(self, written, notes=None, **where):
        """Reads and compares with all notes, or with those given."""
        notes = written.notes if notes is None else notes
        read = self.read(written.topic, **where)
        refuse(records.compare(notes, read, written.timestamp_type, self.cannot))
        self.compared += len(read)

    def keep(self, topic, notes, timestamp_type="create"):
        """Reads it back if this client can, and leaves it for the others to read."""
        written = Written(topic, notes, timestamp_type)
        self.written.append(written)
        if "read" not in self.cannot:
            self.read_back(written)
        return written

    def scenario(self, name, body, *arguments):
        if name in self.cannot:
            return
        try:
            body(self, *arguments)
            self.passed += 1
        except (Failure, ClientError) as error:
            self.failures.append(f"{name}: {error}")
        except Exception as error:  # a fault of this program must not hide the other results
            traceback.print_exc()
            self.failures.append(f"{name}: {type(error).__name__}: {error}")


# --- The scenarios ---------------------------------------------------------------------------


def administration(c):
    topic = c.create("admin", {"retention.ms": "3600000", "max.message.bytes": "500000"})
    c.call_refused("TOPIC_ALREADY_EXISTS", "create", topic=topic, partitions=3, config={})

    names = ["retention.ms", "max.message.bytes"]
    c.eventually({names[0]: "3600000", names[1]: "500000"}, "config", "config",
                 topic=topic, names=names)
    c.call("alter", topic=topic, config={"retention.ms": "7200000"})
    kept = "1048588" if "incremental alter" in c.cannot else "500000"
    c.eventually({names[0]: "7200000", names[1]: kept}, "config", "config",
                 topic=topic, names=names)
    c.call_refused(("INVALID_CONFIG", "INVALID_REQUEST"), "alter", topic=topic,
                   config={"retention.ms": "long"})

    c.call("grow", topic=topic, partitions=5)
    c.eventually(5, "describe", "partitions", topic=topic)
    c.call_refused("INVALID_PARTITIONS", "grow", topic=topic, partitions=2)

    notes = c.produce(topic, c.plan(topic, 120))
    ends = [sum(n["partition"] == p for n in notes) for p in range(5)]
    c.eventually(ends, "offsets", "offsets", topic=topic, partitions=5, at="latest")
    if "delete records" not in c.cannot:
        delete_records(c, topic, notes, ends)

    c.call("delete", topic=topic)
    c.eventually("UNKNOWN_TOPIC_OR_PART", "describe", "partitions", topic=topic)


def delete_records(c, topic, notes, ends):
    starts = [end // 2 for end in ends]
    c.call("delete_records", topic=topic, before=starts)
    c.eventually(starts, "offsets", "offsets", topic=topic, partitions=5, at="earliest")
    if "read" not in c.cannot:
        c.read_back(Written(topic, records.from_offset(notes, starts)))
    c.call_refused("OFFSET_OUT_OF_RANGE", "delete_records", topic=topic,
                   before=[end + 1 for end in ends])


def compression(c, codec):
    topic = c.create(codec)
    notes = c.produce(topic, c.plan(topic, c.run.records_per_codec), compression=codec)
    written = c.keep(topic, notes)

    middle = notes[len(notes) // 2]["timestamp"]
    for ms in (0, middle, notes[-1]["timestamp"] + 60_000):
        expected = records.starts_at_time(notes, ms)
        found = c.call("offsets", topic=topic, partitions=PARTITIONS, at=ms)["offsets"]
        must(found == expected, f"CM8: offsets at {ms}: {found}, expected {expected}")
    if "read" in c.cannot:
        return

    starts = records.starts_at_time(notes, middle)
    c.read_back(written, records.from_offset(notes, starts), time=middle)
    c.read_back(written, [], time=notes[-1]["timestamp"] + 60_000)
    # Into the middle of a batch, and at the end of a partition.
    starts = [7, 333 * len(notes) // RECORDS_PER_CODEC, sum(n["partition"] == 2 for n in notes)]
    watch = Watch()
    with Proxy(c.run.bootstrap, watch) as through:
        c.read_back(written, records.from_offset(notes, starts), bootstrap=through, offsets=starts)
    # Clients may leave a batch as it is where compression would not make it smaller.
    must(codec in watch.codecs and watch.codecs <= {codec, "none"},
         f"CM9: batches are stored as {sorted(watch.codecs)}")


def large(c):
    topic = c.create("large")
    planned = c.plan(topic, 5) + c.plan(topic, 4, LARGE_BYTES) + c.plan(topic, 5)
    c.keep(topic, c.produce(topic, planned))

    small = c.create("small", {"max.message.bytes": "100000"})
    plan = c.path("plan")
    records.save(plan, c.plan(small, 1, 200_000))
    c.used["write"].add(small)
    c.call_refused(("MESSAGE_TOO_LARGE", "MSG_SIZE_TOO_LARGE", "MESSAGE_SIZE_TOO_LARGE"), "produce",
                   bootstrap=c.run.bootstrap, topic=small, plan=plan, out=c.path("note"))


def retries(c):
    topic = c.create("retries")
    cut = Cut([(3, "answer"), (6, "request"), (9, "answer"), (12, "request")])
    with Proxy(c.run.bootstrap, cut) as through:
        notes = c.produce(topic, c.plan(topic, 900), bootstrap=through, idempotent=True,
                          in_flight=5, batch_bytes=2000)
    must(not cut.moments, f"CM10: not cut in {cut.seen} requests: {cut.moments}")
    c.keep(topic, notes)


def pipelining(c):
    topic = c.create("pipelining")
    hold = Hold(0.02)
    idempotent = "idempotent pipelining" not in c.cannot
    with Proxy(c.run.bootstrap, hold) as through:
        notes = c.produce(topic, c.plan(topic, 1500), bootstrap=through, in_flight=5,
                          batch_bytes=2000, idempotent=idempotent,
                          ordered="ordered pipelining" not in c.cannot)
    must(hold.peak >= 2, f"CM11: never more than {hold.peak} Produce in flight")
    c.keep(topic, notes)


def append_time(c):
    topic = c.create("append", {"message.timestamp.type": "LogAppendTime"})
    before = int(time.time() * 1000)
    notes = c.produce(topic, c.plan(topic, 300))
    after = int(time.time() * 1000)
    told = {place(n): n["answered_timestamp"] for n in notes}
    if "answered append time" in c.cannot:
        told = {place(r): r["timestamp"] for r in c.read(topic)}
    for n in notes:
        n["timestamp"] = told.get(place(n), 0)
        must(before - 5 <= n["timestamp"] <= after + 5,
             f"CM6: append time {n['timestamp']} is not within {before}..{after}")
    c.keep(topic, notes, "append")


def kcat(c):
    """The command-line tool on librdkafka. It prints bytes as they are, so it is asked for their
    lengths (-1 is null); what it produces is read by the library."""
    common = ["kcat", "-q", "-b", c.run.bootstrap, "-t"]
    for written in c.written[:len(CODECS)]:
        middle = written.notes[len(written.notes) // 2]["timestamp"]
        starts = records.starts_at_time(written.notes, middle)
        for where, notes in (("beginning", written.notes),
                             (f"s@{middle}", records.from_offset(written.notes, starts))):
            out = output(common + [written.topic, "-C", "-e", "-o", where,
                                   "-f", "%p %o %T %K %S\\n"])
            read = sorted(tuple(map(int, line.split())) for line in out.splitlines())
            must(read == sorted((*place(n), n["timestamp"], length(n["key"]), length(n["value"]))
                                for n in notes), f"CM3: kcat -o {where} reads {written.topic}")
            c.compared += len(read)

    topic = c.create("kcat")
    c.used["write"].add(topic)
    lines = [(f"key {i}", f"value {i}") for i in range(500)]
    output(common + [topic, "-P", "-p", "1", "-z", "lz4", "-K", ":", "-H", "h=1", "-H", "h=2"],
           input="".join(f"{k}:{v}\n" for k, v in lines))
    read = [(unhex(r["key"]), unhex(r["value"]), r["headers"]) for r in c.read(topic)]
    must(read == [(k, v, [["h", "31"], ["h", "32"]]) for k, v in lines], "CM5: kcat -P")
    c.compared += len(read)


class Feed:
    """Sends a few records to each topic in turn for the length of a block."""

    def __init__(self, c, topics):
        self.c, self.over = c, threading.Event()
        self.planned, self.notes = {t: [] for t in topics}, {t: [] for t in topics}
        self.rounds = 0
        self.pool = concurrent.futures.ThreadPoolExecutor(1)

    def __enter__(self):
        self.sending = self.pool.submit(self.send)
        return self

    def __exit__(self, *_):
        self.over.set()
        self.pool.shutdown()

    def send(self):
        while not self.over.wait(self.c.run.feed_pause):
            for topic, notes in self.notes.items():
                planned = records.plan(f"{topic} {len(notes)}", 40, self.c.run.start_ms,
                                       self.c.cannot)
                self.planned[topic] += planned
                notes += self.c.send(topic, planned)
            self.rounds += 1

    def wait(self):
        """Until more records have come."""
        rounds = self.rounds
        while self.rounds == rounds and not self.sending.done():
            time.sleep(0.01)

    def keys(self):
        """What was sent, by place, once it is certain that all was (CM1 and CM2)."""
        self.sending.result()
        for topic, planned in self.planned.items():
            refuse(records.check_notes(planned, self.notes[topic]))
        as_read = records.empty_as_null if "empty bytes" in self.c.cannot else dict
        return {(topic, *place(n)): as_read(n)["key"]
                for topic, notes in self.notes.items() for n in notes}


def group(c, protocol, steps=groups.STEPS, ahead=0, rested=None):
    """Members come, go and are killed while records arrive. Each commits what it has processed, and
    `ahead` records more. `rested` is called with the group's name after each step."""
    topics = [c.create(f"group-{protocol}-{i}") for i in range(groups.TOPICS)]
    partitions = [(topic, p) for topic in topics for p in range(PARTITIONS)]
    name = f"{c.run.prefix}-{c.name}-{protocol}"
    c.groups.add(name)
    with groups.Group(c.driver.argv, c.run.bootstrap, os.path.join(c.work, f"group-{protocol}"), steps,
                      group=name, topics=topics, protocol=protocol, ahead=ahead) as members:
        with Feed(c, topics) as feed:
            for step in steps:
                refuse(members.step(step, partitions))
                feed.wait()
                if rested:
                    rested(name)
        sent = feed.keys()
        for topic in topics:
            ends = [ahead + sum(n["partition"] == p for n in feed.notes[topic])
                    for p in range(PARTITIONS)]
            c.eventually(ends, "committed", "offsets", "CM17", bootstrap=c.run.bootstrap,
                         group=name, topic=topic, partitions=PARTITIONS)
        members.leave_all()
    refuse(groups.verdict(sent, members.members))
    c.processed += len(sent)
    c.changes += sum(len(step.split()) for step in steps)


def migrations(c, rounds):
    """A group that lives goes over to KIP-848 and back."""
    host, _, port = c.run.bootstrap.rpartition(":")
    types = []

    def note(name):
        with kafka_wire.Connection(host, int(port)) as conn:
            types.append(group_wire.list_groups(conn)[name][1].lower())

    # librdkafka's sticky assignor puts user data into assignments: such a group stays classic, on Kafka, too.
    classic = "range" if c.name == "confluent-kafka" else GROUPS[c.name][0]
    group(c, classic, ("+a +b", *groups.MIGRATIONS * rounds), rested=note)
    changes = sum(a != b for a, b in itertools.pairwise(types))
    must(changes == 2 * rounds, f"the group was {types}")
    c.migrations += changes


def output(argv, **options):
    done = subprocess.run(argv, stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True,
                          timeout=Driver.CALL_SECONDS_MAX, check=False, **options)
    must(done.returncode == 0, f"{argv}: {done.stderr}")
    return done.stdout


def length(text):
    return -1 if text is None else len(text) // 2


def unhex(text):
    return bytes.fromhex(text).decode()


def greet(c):
    c.version = c.call("version")["version"]


def matrix(c):
    c.scenario("administration", administration)
    for codec in CODECS:
        c.scenario(f"compression {codec}", compression, codec)
    c.scenario("large", large)
    c.scenario("retries", retries)
    c.scenario("pipelining", pipelining)
    c.scenario("append time", append_time)
    if c.name == "librdkafka":
        c.scenario("kcat", kcat)


def cross(clients):
    """CM12: every topic is read by another client too; over its topics a client meets them all.
    What a client wrote that cannot read is read by all. One reader serves one pair at a time."""
    readers = [c for c in clients if "read" not in c.cannot]
    pairs = {reader: [] for reader in readers}
    for writer in clients:
        others = [r for r in readers if r is not writer]
        for i, written in enumerate(writer.written):
            first = i % len(others) if others else 0
            for reader in others if "read" in writer.cannot else others[first:first + 1]:
                pairs[reader].append((writer, written))

    def read_all(reader):
        reader.driver.allow(CLIENT_SECONDS_MAX)
        for _, written in pairs[reader]:
            reader.scenario(f"reads {written.topic}",
                            lambda c, written=written: c.read_back(written))

    return readers, read_all


def in_groups(c, rounds, steps):
    """The groups of one client, one after the other. With `rounds`: one that changes its protocol."""
    if rounds:
        if "consumer" in GROUPS.get(c.name, ()):
            c.driver.allow(CLIENT_SECONDS_MAX * rounds)
            c.scenario(f"{2 * rounds} migrations", migrations, rounds)
        return
    for protocol in GROUPS.get(c.name, ()):
        c.driver.allow(CLIENT_SECONDS_MAX)
        c.scenario(f"group {protocol}", group, protocol, steps)


def tampered(c):
    """Each reader reads one topic as it is, then through a proxy that changes one byte of a record,
    in one way after the other: each time it must fail. So must a group that commits too much."""
    if c.name in GROUPS:
        c.scenario("tampered commits", commits_ahead)
    if "read" in c.cannot:
        return
    topic = c.create("tamper")
    written = c.keep(topic, c.produce(topic, c.plan(topic, 400)))
    for kind in Tamper.KINDS:
        if kind not in c.cannot:
            c.scenario(f"tampered {kind}", reads_tampered, written, kind)


def commits_ahead(c):
    try:
        group(c, GROUPS[c.name][0], groups.STEPS[:5], ahead=1)
    except Failure as error:
        must(str(error).startswith(("CM15", "CM16")), f"the group failed, but with {error}")
        print(f"  {c.name}: commits ahead: FAILS as it must: {error}")
    else:
        raise Failure("the group commits more than it processed and the comparison saw nothing")


def reads_tampered(c, written, kind):
    tamper = Tamper(kind)
    with Proxy(c.run.bootstrap, tamper) as through:
        try:
            c.read_back(written, bootstrap=through)
        except Failure as error:
            must(tamper.flipped, f"no byte was changed, yet: {error}")
            print(f"  {c.name}: {kind} changed: FAILS as it must: {error}")
        else:
            raise Failure(f"{tamper.flipped} bytes were changed and the comparison saw nothing")


# --- The run ---------------------------------------------------------------------------------


class Run:
    def __init__(self, bootstrap, work, records_per_codec=RECORDS_PER_CODEC, feed_pause=0.1):
        self.work, self.bootstrap = work, bootstrap
        self.records_per_codec, self.feed_pause = records_per_codec, feed_pause
        self.start_ms = int(time.time() * 1000)
        self.prefix = f"matrix-{self.start_ms}"


def prepare(names, clients=toolchains.CLIENTS):
    """Returns the command of each client that can be had. The names are separated by commas."""
    names = [name for name in names.split(",") if name]
    if unknown := set(names) - set(clients):
        pytest.fail(f"unknown clients {', '.join(sorted(unknown))}; known: {', '.join(clients)}")
    ready, missing = toolchains.install(names, clients)
    for name, why in missing.items():
        say(f"{name} is skipped: {why}")
        if os.environ.get("CI") == "true":
            check(False, name, "with CI=true, no client may be skipped")
    return ready


def report(clients):
    for c in clients:
        if c.passed or c.failures:
            sent = sum(len(w.notes) for w in c.written)
            check(not c.failures, f"{c.name:16} {c.version:28} {c.passed:3} passed, {len(c.failures)} failed, "
                  f"{sent:,} records sent, {c.compared:,} compared; "
                  f"groups: {c.changes} changes, {c.migrations} migrations, {c.processed:,} records",
                  "".join(f"\n    {failure}" for failure in c.failures))
        for what, why in c.cannot.items():
            say(f"{c.name} cannot: {what}: {why}")
    assert any(c.passed for c in clients), "no scenario has passed"
