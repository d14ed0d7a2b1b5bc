"""Every client reads every log: seeded random histories of compacted topics, read to the end by all clients.

    ./dev test clients/histories [--seed S] [--seeds N] [--clients a,b]
    ./dev test clients/histories --kafka-broker LIBDIR      Apache Kafka, as the control

history_writer.py writes the histories while the broker cleans and restarts. Then the broker restarts without its
cleaner, so that the logs stand still. served_log.py compares them with what was written, and each client must deliver
exactly what they hold. tests/cluster/README.md has the rules CH1 to CH7.
"""

import collections
import concurrent.futures
import json
import os
import random
import tempfile
import time
from pathlib import Path

import pytest

from tests.cluster.clients import history_writer, records, scenarios
from tests.cluster.clients.driver import ClientError, Driver
from tests.cluster.clients.history_writer import in_each
from tests.cluster.clients.served_log import LARGE_FETCH, ServedLog, records_of
from tests.runner.options import KAFKA_BROKER, Option, sizes
from tests.support.harness import broker as brokers
from tests.support.harness import checks, toolchains
from tests.support.harness.wire import groups as group_wire
from tests.support.harness.wire import kafka as wire
from tests.support.harness.wait import patiently
from tests.support.harness.keyed import EAGER_BROKER

CLIENTS = {**toolchains.CLIENTS, "kcat": toolchains.kcat}
OPTIONS = {"seed": Option(1, "the first seed"),
           "seeds": Option(1, "how many seeds to run"),
           "clients": Option(",".join(CLIENTS), "names with commas, or '' for only raw requests"),
           "work": Option(None, "keep the clients' notes and logs in this directory"),
           "kafka_broker": KAFKA_BROKER}
BROKER = {**EAGER_BROKER, "log.retention.check.interval.ms": 100, "log.initial.task.delay.ms": 100,
          "group.initial.rebalance.delay.ms": 0, "offsets.topic.num.partitions": 1,
          "transaction.state.log.num.partitions": 1, "log.retention.counts.from.arrival": "false"}
FROZEN = {"log.cleaner.enable": "false", "log.retention.check.interval.ms": 3_600_000,
          "log.initial.task.delay.ms": 3_600_000}
CLIENTS_AT_A_TIME = 4
QUIET_SECONDS = 0.6  # longer than the lag and the retention of tombstones together
SETTLE_SECONDS_MAX = 10
STALL_SECONDS_MAX = 40  # that a client may make no progress
FAILURES_SHOWN = 3  # for each client

# What a client cannot do in addition to scenarios.CANNOT, and why. Each of these shows on Apache Kafka too.
NO_POSITION = {"position": "tells only the offsets of the records that it delivers"}
CANNOT = {
    "franz-go": NO_POSITION,
    "sarama": NO_POSITION,
    "kafkajs": {**NO_POSITION, "overlapping aborts": "takes only one entry of the aborted transactions per record"},
    "kafka-go": {**NO_POSITION, "hide transactions": "its Reader delivers markers and aborted records"},
}

# With 1 byte, a response has one batch. That is slow, so such a read takes only one half of the topics.
# With a few hundred bytes, a response often ends inside a batch.
Read = collections.namedtuple("Read", "committed from_middle fetch_bytes half", defaults=(None,))
READS = (Read(False, False, LARGE_FETCH), Read(False, False, 1, half=0), Read(True, False, 1, half=1),
         Read(True, True, 300), Read(False, True, 700))
# The consumer waits at the end of this read while the epilogue is written.
WAITING_READ = Read(True, False, LARGE_FETCH)


def fails_on_kafka(client, read, batch):
    """Whether the client cannot get past this batch as Apache Kafka sends it. On fluxmq, it must."""
    if not batch.count:
        return client in ("kafka-go", "kafkajs")
    # If a compressed batch has lost its last record and is alone in a response, kafka-go asks for it again.
    return (client == "kafka-go" and read.fetch_bytes < LARGE_FETCH and batch.compression
            and records_of(batch)[-1][0] < batch.last_offset)


def line_of(name, offset, record):
    timestamp, key, value, headers = record
    return {"partition": name, "offset": offset, "timestamp": timestamp, "key": None if key is None else key.hex(),
            "value": None if value is None else value.hex(), "headers": [[k.decode(), v.hex()] for k, v in headers]}


class Reader:
    """One client program, and the read that it is busy with."""

    def __init__(self, name, argv, broker, work):
        self.name, self.work, self.on_kafka = name, work, bool(broker.jars)
        self.cannot = scenarios.CANNOT.get(name, {}) | CANNOT.get(name, {})
        self.driver = Driver(argv, broker.bootstrap, work / f"{name}.log")
        self.failures, self.compared, self.reads, self.read = [], 0, 0, None

    def begin(self, read, logs, seed):
        rng = random.Random(f"{seed} {self.name}")
        topics = rng.sample(list(history_writer.KINDS), len(history_writer.KINDS))
        topics = topics if read.half is None else topics[read.half::2]
        self.reads += 1
        self.read, self.out = read, self.work / f"{self.name}-{self.reads}.jsonl"
        rng.seed(f"{seed} {self.name} {read}")
        self.starts = {log.name: rng.randint(log.start, log.limit(read.committed)) if read.from_middle else log.start
                       for log in logs if log.history.topic in topics
                       and not (self.on_kafka and any(fails_on_kafka(self.name, read, b) for b in log.batches))}
        self.lines, self.positions, self.repeats, self.taken = collections.defaultdict(list), {}, {}, 0
        self.out.write_bytes(b"")
        self.driver.allow(Driver.CALL_SECONDS_MAX)
        self.driver.call("version")  # The program's start does not count as a lack of progress.
        self.driver.send("follow", bootstrap=self.driver.bootstrap, group=self.out.stem, committed=read.committed,
                         fetch_bytes=read.fetch_bytes, out=str(self.out), until=f"{self.out}.end",
                         starts=[{"topic": log.history.topic, "partition": log.history.partition,
                                  "offset": self.starts[log.name]} for log in logs if log.name in self.starts])

    def take_notes(self):
        """Returns whether the client has noted anything since the last call."""
        with open(self.out, "rb") as f:
            f.seek(self.taken)
            text, newline, _ = f.read().rpartition(b"\n")
        self.taken += len(text) + len(newline)
        for line in map(json.loads, text.splitlines()):
            name = line["partition"] = f"{line['topic']}-{line['partition']}"
            if "position" in line:
                self.positions[name] = line["position"]
                continue
            if self.lines[name] and line["offset"] <= self.lines[name][-1]["offset"]:
                self.repeats.setdefault(name, (line["offset"], self.lines[name][-1]["offset"]))
            self.lines[name].append(line)
        return bool(text)

    def excused(self, log):
        """Returns the offsets that this client may deliver or not, for a reason in CANNOT."""
        if "hide transactions" in self.cannot:
            return log.markers
        if "overlapping aborts" in self.cannot and self.read.committed:
            if (first := log.overlapping_aborts()) is not None:
                return {at for at in log.records if at >= first and log.history.written[at].transaction}
        return set()

    def expected(self, log):
        hides, excused = self.read.committed and "hide transactions" not in self.cannot, self.excused(log)
        return [at for at in log.records if self.starts[log.name] <= at < log.limit(self.read.committed)
                and (log.history.written[at].is_committed or not hides) and at not in excused]

    def is_at_end(self, log):
        limit = log.limit(self.read.committed)
        return "position" in self.cannot or self.starts[log.name] == limit or self.positions.get(log.name) == limit

    def await_end(self, logs):
        """Returns when the client has read all logs, has failed, or has made no progress for too long."""
        def is_done(log, last):
            lines = self.lines[log.name]
            return (lines[-1]["offset"] if lines else -1) >= last and self.is_at_end(log)

        waiting = [(log, max(self.expected(log), default=-1)) for log in logs if log.name in self.starts]
        deadline = time.monotonic() + STALL_SECONDS_MAX
        while waiting and not self.repeats and time.monotonic() < deadline and not self.driver.has_answered():
            time.sleep(0.03)
            if self.take_notes():
                deadline = time.monotonic() + STALL_SECONDS_MAX
            waiting = [(log, last) for log, last in waiting if not is_done(log, last)]

    def end(self, logs):
        """Ends the read, and judges it by CH5 to CH7."""
        Path(f"{self.out}.end").touch()
        self.driver.allow(Driver.CALL_SECONDS_MAX)
        try:
            self.driver.receive("follow")
        except ClientError as error:
            with open(self.driver.log_path, errors="replace") as f:
                panic = next((line.strip() for line in f if line.startswith("panic")), "")
            self.failures.append(f"CH5: {self.read}: {error} {panic}")
            return
        self.take_notes()
        # A repeated record ends the read early, so the other partitions then say nothing.
        for log in logs:
            if log.name in (self.repeats or self.starts) and (fault := self.fault_in(log)):
                self.failures.append(f"{fault[0]}. {self.read} from {self.starts[log.name]}. {log.around(fault[1])}")

    def fault_in(self, log):
        """Returns a sentence and the offset that it is about, or None."""
        if repeat := self.repeats.get(log.name):
            return f"CH6: offset {repeat[0]} was delivered after {repeat[1]}", repeat[1]
        expected, excused = self.expected(log), self.excused(log)
        delivered = [line for line in self.lines[log.name] if line["offset"] not in excused]
        difference = records.compare([line_of(log.name, at, log.records[at]) for at in expected], delivered,
                                     "append" if log.history.topic == "stamped" else "create", self.cannot)
        if difference:
            return f"CH5: {difference}", min({line["offset"] for line in delivered} ^ set(expected), default=log.start)
        self.compared += len(delivered)
        if not self.is_at_end(log):
            limit = log.limit(self.read.committed)
            return f"CH7: the position stays at {self.positions.get(log.name)}, and the end is {limit}", limit
        return None


def report(failures, what):
    checks.check(not failures, what, f"{len(failures)} failures")
    for failure in failures[:FAILURES_SHOWN]:
        checks.say(failure)


def removed(logs):
    """Counts what the cleaner and retention have done, so that a run cannot pass on logs that were never cleaned."""
    counts = dict.fromkeys(("values", "aborted records", "last tombstones", "markers", "offsets by retention"), 0)
    for log in logs:
        counts["offsets by retention"] += log.start - log.history.deleted_before
        for offset in set(range(log.start, log.end)) - log.records.keys() - log.markers:
            record = log.history.written.get(offset)
            counts["markers" if not record else "aborted records" if not record.is_committed else
                   "last tombstones" if log.last_written.get(record.key) == offset else "values"] += 1
    return counts


def settle(broker):
    """Gives the cleaner time until the files stop changing. This decides what the logs look like, not the verdict."""
    def sizes():
        try:
            return [(path, os.path.getsize(path)) for path in broker.segments()]
        except FileNotFoundError:
            return None

    began = changed = time.monotonic()
    before = sizes()
    while time.monotonic() < min(changed + QUIET_SECONDS, began + SETTLE_SECONDS_MAX):
        time.sleep(0.1)
        if (now := sizes()) != before:
            before, changed = now, time.monotonic()


def write(broker, seed):
    """Each restart begins a leader epoch, and most find some transactions open."""
    rng = random.Random(seed)
    histories = history_writer.create(broker, seed)
    for chapter in range(history_writer.CHAPTERS):
        history_writer.write_chapter(broker, histories, chapter)
        settle(broker)
        if chapter in (0, 2):
            rng.choice((broker.stop, broker.stop if broker.jars else broker.kill))()
            broker.start()
    if seed % 2 == 0:  # The broker forgets the producers, whose last batches and markers can then be removed.
        broker.stop()
        broker.properties |= {"producer.id.expiration.ms": 1, "producer.id.expiration.check.interval.ms": 100}
        broker.start()
        settle(broker)

    def is_cleaned():
        """the removal of values, aborted records, tombstones, markers and old segments"""
        return all(removed(in_each(broker, histories, ServedLog)).values())
    patiently(is_cleaned, history_writer.PATIENCE, 0.3)
    return histories


def check_logs(broker, histories, when, is_frozen=True):
    def examine(history):
        log = ServedLog(history)
        return log, [*log.differences(), *log.bad_responses(is_frozen)]

    logs, faults = zip(*in_each(broker, histories, examine), strict=True)
    # Apache Kafka sends the shapes of CH4 too, though seldom.
    faults = [fault for found in faults for fault in found if not (broker.jars and fault.startswith("CH4"))]
    report(faults, f"raw Fetch requests {when}")
    return logs


def await_group_coordinator(broker):
    """Apache Kafka makes its coordinator when it is first asked for, and kafkajs does not wait that long."""
    with broker.connect() as conn:
        patiently(lambda: not group_wire.find_coordinators(conn, ["any"])["any"][0]
                  and group_wire.heartbeat(conn, "any", 1, "none") not in history_writer.RETRIABLE,
                  history_writer.PATIENCE, 0.1)


def read_with_clients(broker, histories, logs, readers, seed):
    def before_epilogue(reader):
        for read in READS:
            reader.begin(read, logs, seed)
            reader.await_end(logs)
            reader.end(logs)

    def await_epilogue(reader):
        reader.begin(WAITING_READ, logs, seed)
        reader.await_end(logs)

    def after_epilogue(reader):
        reader.await_end(logs)
        reader.end(logs)
        reader.driver.stop()

    await_group_coordinator(broker)
    with concurrent.futures.ThreadPoolExecutor(CLIENTS_AT_A_TIME) as pool:
        list(pool.map(before_epilogue, readers))
        list(pool.map(await_epilogue, readers))
        in_each(broker, histories, history_writer.History.epilogue)
        logs = check_logs(broker, histories, "after the epilogue")
        list(pool.map(after_epilogue, readers))
    for reader in readers:
        report(reader.failures, f"{reader.name}: {reader.compared:,} records in {reader.reads} reads")


def run_seed(seed, ready, work, options):
    began = time.monotonic()
    server = brokers.broker_choice(options)
    writer = {"fluxmq": options.old} if options.old else server
    with brokers.Broker(properties=dict(BROKER), **writer) as broker:
        histories = write(broker.start(), seed)
        if not options.old:
            check_logs(broker, histories, "while the cleaner runs", is_frozen=False)
        with broker.connect() as conn:
            wire.set_topic_configs(conn, "trimmed", {"retention.ms": -1})
        broker.stop()
        broker.binary = server.get("fluxmq")
        broker.properties |= FROZEN
        logs = check_logs(broker.start(), histories, "after a restart")
        checks.say(f"seed {seed}: {sum(h.end for h in histories):,} offsets in {len(logs)} partitions after "
                   f"{time.monotonic() - began:.0f} s; removed: " +
                   ", ".join(f"{count} {what}" for what, count in removed(logs).items()))
        if tails := [log for log in logs if log.start < log.end and log.end - 1 not in {*log.records, *log.markers}]:
            checks.say(f"{len(tails)} logs have lost their last record, and "
                       f"{sum(not log.records and not log.markers for log in tails)} of them have no record at all")
        readers = [Reader(name, argv, broker, work) for name, argv in ready.items()]
        try:
            read_with_clients(broker, histories, logs, readers, seed)
        finally:
            for reader in readers:
                if reader.read:
                    Path(f"{reader.out}.end").touch()
                reader.driver.stop()
        checks.check(broker.ended() is None, f"seed {seed}: the broker still runs after "
                     f"{time.monotonic() - began:.0f} s", broker.log_tail())


def run_seeds(options):
    assert not (options.old and options.kafka_broker), "Apache Kafka cannot serve the logs of an earlier release"
    ready = scenarios.prepare(options.clients, CLIENTS)
    if options.work:
        os.makedirs(options.work, exist_ok=True)
    for seed in range(options.seed, options.seed + options.seeds):
        work = tempfile.mkdtemp(prefix=f"seed-{seed}-", dir=options.work)
        run_seed(seed, ready, Path(work).absolute(), options)


@pytest.mark.heavy
@sizes(short={}, long={"seed": 2, "seeds": 9})
def test_every_client_reads_every_log(options):
    run_seeds(options)


@pytest.mark.slow
@pytest.mark.heavy
@pytest.mark.old_release
@pytest.mark.options(seeds=4)
def test_logs_that_the_last_release_cleaned(options):
    run_seeds(options)
