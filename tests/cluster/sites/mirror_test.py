"""Runs the guides that use MirrorMaker 2, with the mm2.properties of docs/deploy/migrate-from-kafka.md.

    failover    two fluxmq clusters; the active one is killed under load
    migration   applications move from Apache Kafka to fluxmq under load

The first records of the source are deleted before mirroring begins. So offsets differ between the clusters, and a
consumer that resumed at an untranslated offset would skip records.
"""

import contextlib
import re
import subprocess
import threading
from pathlib import Path

import pytest

from tests.runner.options import Option
from tests.support.harness import provision
from tests.support.harness.wire import groups
from tests.support.harness.wire import kafka as wire
from tests.support.harness.checks import check, say
from tests.support.harness.cluster import Cluster
from tests.support.harness.wait import patiently
from tests.support.harness.stock_tools import java

pytestmark = [pytest.mark.slow, pytest.mark.heavy]

OPTIONS = {"mirror_maker": Option(None, "use the jars of MirrorMaker 2 in this folder", metavar="LIBDIR"),
           "plant": Option(False, "do not translate the offsets; the test must fail")}
GUIDE = Path(__file__).resolve().parents[3] / "docs" / "deploy" / "migrate-from-kafka.md"
TOPIC, GROUP = "orders", "billing"
PARTITIONS = range(3)
DELETED = 100  # records of each partition
BATCH = 5
RETENTION_MS = "123456789"
PATIENCE = 300
SETTINGS = {"group.initial.rebalance.delay.ms": 0}
# kcat sees the end of a partition in an empty response, and the load leaves only short pauses.
SHORT_FETCHES = ["-X", "fetch.wait.max.ms=20"]


@pytest.fixture(autouse=True)
def mirror_maker_jars(options):
    options.mirror_maker = options.mirror_maker or provision.run(
        "tests/support/kafka-control/setup", "--pom", "tests/support/mirror-maker", capture=True)


def wait(what):
    return patiently(what, PATIENCE, pause=0.5)


def kcat(cluster, *words):
    """Returns the numbers in the records that kcat reads, by partition."""
    out = subprocess.run(["kcat", "-b", cluster.bootstrap, "-q", "-f", "%p %s\n", *SHORT_FETCHES, *words],
                         check=True, text=True, stdout=subprocess.PIPE, timeout=PATIENCE).stdout
    numbers = {p: [] for p in PARTITIONS}
    for line in out.splitlines():
        partition, number = map(int, line.split())
        numbers[partition].append(number)
    return numbers


def stored(cluster):
    return kcat(cluster, "-C", "-t", TOPIC, "-e")


def consume(cluster, *until):
    """A member of the group reads, commits and leaves."""
    return kcat(cluster, "-G", GROUP, "-X", "auto.offset.reset=earliest", *until, TOPIC)


def committed(cluster):
    node = cluster.ask(lambda conn: groups.find_coordinator(conn, GROUP))
    _, offsets = cluster.ask(lambda conn: groups.fetch(conn, GROUP), ids=[node])
    return {p: offset for (_, p), (_, offset) in offsets.items()}


class Producer:
    """Writes 0, 1, 2, ... to each partition. `acknowledged` is the next number of each."""

    def __init__(self):
        self.acknowledged = dict.fromkeys(PARTITIONS, 0)
        self.stopping = threading.Event()
        self.thread = self.error = None

    def start(self, cluster):
        self.stopping.clear()
        leaders = {p: cluster.nodes[cluster.leader(TOPIC, p)].connect() for p in PARTITIONS}
        self.thread = threading.Thread(target=self._run, args=(leaders,), daemon=True)
        self.thread.start()

    def _run(self, leaders):
        self.error = None
        try:
            while not self.stopping.wait(0.1):
                for p, conn in leaders.items():
                    first = self.acknowledged[p]
                    records = [(None, b"%d" % n, ()) for n in range(first, first + BATCH)]
                    wire.produce(conn, TOPIC, p, wire.encode_batch(records))
                    self.acknowledged[p] += BATCH
        except (OSError, wire.WireError, wire.KafkaError) as error:
            self.error = error
        for conn in leaders.values():
            conn.close()

    def wait_for(self, more):
        goal = max(self.acknowledged.values()) + more

        def written():
            """more records are acknowledged"""
            if self.error:
                raise self.error
            return min(self.acknowledged.values()) >= goal
        wait(written)

    def stop(self):
        self.stopping.set()
        self.thread.join()


@contextlib.contextmanager
def mirror_maker(options, active, standby):
    text = next(block for block in re.findall(r"```properties\n(.*?)```", GUIDE.read_text(), re.S)
                if block.startswith("clusters="))
    for name, cluster in (("active", active), ("standby", standby)):
        text = re.sub(rf"(?m)^({name}\.bootstrap\.servers=).*", rf"\g<1>{cluster.bootstrap}", text)
    if options.plant:
        text = text.replace("sync.group.offsets.enabled=true", "")
    config, log = (Path(standby.nodes[1].dir, name) for name in ("mm2.properties", "mm2.log"))
    config.write_text(text)
    command = java(options.mirror_maker, "-Xmx512m", "-Dlog4j2.level=WARN")
    with open(log, "w") as out:
        process = subprocess.Popen([*command, "org.apache.kafka.connect.mirror.MirrorMaker", config],
                                   stdout=out, stderr=out)
    try:
        yield
    except Exception:
        say(log.read_text()[-6000:])
        raise
    finally:
        process.kill()
        process.wait()


def prepare(active, producer):
    """Creates the topic and starts the load."""
    active.create(TOPIC, len(PARTITIONS), len(active.nodes), {"retention.ms": RETENTION_MS})
    producer.start(active)
    producer.wait_for(2 * DELETED)
    for p in PARTITIONS:
        with active.nodes[active.leader(TOPIC, p)].connect() as conn:
            assert wire.delete_records(conn, [(TOPIC, [(p, DELETED)])]) == {(TOPIC, p): (0, DELETED)}


def wait_mirrored(standby, ends):
    def created():
        """the topic exists in the standby"""
        return len(standby.partitions([TOPIC])) == len(PARTITIONS)

    def mirrored():
        """the standby has caught up"""
        return all(numbers and numbers[-1] >= ends[p] - 1 for p, numbers in stored(standby).items())
    wait(created)
    wait(mirrored)


def consume_and_translate(options, active, standby, producer):
    """The group reads in the active cluster, and its offsets reach the standby. Returns what it read."""
    wait_mirrored(standby, dict(producer.acknowledged))
    producer.wait_for(DELETED)
    count = sum(producer.acknowledged.values()) - DELETED * len(PARTITIONS)
    read = consume(active, "-c", str(count))

    def translated():
        """the group has offsets in the standby"""
        offsets = committed(standby)
        return options.plant or all(offsets.get(p, 0) > 0 for p in PARTITIONS)
    wait(translated)
    say(f"committed offsets: {committed(active)} in the source, {committed(standby)} in the target")
    return read


def check_resumed(before, after, held):
    for p in PARTITIONS:
        first = after[p][0] if after[p] else held[p][-1] + 1
        check(DELETED < first <= before[p][-1] + 1, f"partition {p}: the consumer resumes at a translated offset",
              f"it had read up to {before[p][-1]} and resumed at {first}")
        check(set(before[p] + after[p]) >= set(held[p]), f"partition {p}: the consumer has read every record")
        say(f"it read {before[p][-1] + 1 - first} of {len(before[p])} records again")


def check_config(options, standby):
    described = subprocess.run([options.fluxmq, "topic", "describe", TOPIC, "--bootstrap", standby.bootstrap],
                               stdout=subprocess.PIPE, text=True, check=True).stdout
    check(RETENTION_MS in described, "the topic's config is mirrored", described)


def test_failover(options):
    producer = Producer()
    with (Cluster(fluxmq=options.fluxmq, properties=SETTINGS) as active,
          Cluster(fluxmq=options.fluxmq, properties=SETTINGS) as standby):
        active.start()
        standby.start()
        prepare(active, producer)
        with mirror_maker(options, active, standby):
            before = consume_and_translate(options, active, standby, producer)
            producer.wait_for(DELETED)
            for node in active.nodes:
                active.kill(node)
            producer.stop()
        mirrored = stored(standby)
        ends = dict(producer.acknowledged)
        for p in PARTITIONS:
            check(mirrored[p] == list(range(DELETED, mirrored[p][-1] + 1)),
                  f"partition {p}: the standby holds the source's records in order, without gaps")
        say(f"{sum(max(ends[p] - 1 - mirrored[p][-1], 0) for p in PARTITIONS)} acknowledged records were not mirrored")
        producer.start(standby)
        producer.wait_for(DELETED)
        producer.stop()
        held = stored(standby)
        check(all(held[p][len(mirrored[p]):] == list(range(ends[p], producer.acknowledged[p])) for p in PARTITIONS),
              "the producer goes on in the standby")
        check_resumed(before, consume(standby, "-e"), held)
        check_config(options, standby)


@pytest.mark.kafka
def test_migration(options):
    producer = Producer()
    with (Cluster(1, kafka=options.kafka, properties=SETTINGS) as kafka,
          Cluster(fluxmq=options.fluxmq, properties=SETTINGS) as fluxmq):
        kafka.start()
        fluxmq.start()
        prepare(kafka, producer)
        with mirror_maker(options, kafka, fluxmq):
            before = consume_and_translate(options, kafka, fluxmq, producer)
            during = consume(fluxmq, "-c", str(DELETED))
            producer.stop()
            check(producer.error is None, "Kafka has acknowledged every write", producer.error)
            wait_mirrored(fluxmq, producer.acknowledged)
            producer.start(fluxmq)
            producer.wait_for(DELETED)
        kafka.kill(1)
        producer.wait_for(DELETED)
        producer.stop()
        held, after = stored(fluxmq), consume(fluxmq, "-e")
        for p in PARTITIONS:
            check(held[p] == list(range(DELETED, producer.acknowledged[p])),
                  f"partition {p}: fluxmq holds all {len(held[p])} acknowledged records, once and in order")
        check_resumed(before, {p: during[p] + after[p] for p in PARTITIONS}, held)
        check_config(options, fluxmq)
