"""What an acknowledgement costs with default settings on a cloud volume, where fluxmq syncs and Kafka does not."""

from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass
from functools import partial

from bench.runner.clients import Failed, Report, started
from bench.runner.figures import BASELINE, FLUXMQ, KAFKA, Cases, Figures
from bench.runner.line import Line
from bench.runner.servers import Server, Settings, Topic
from bench.runner.session import Session, figures_of, latency_of
from bench.runner.targets import KAFKAS_PACE, Target
from tests.support.harness.block_device import CLOUD, Disk, why_not
from tests.support.harness.cluster import UNSYNCED

NODES, FS = 3, "xfs"
VALUE_BYTES, LARGER_BYTES = 500, 1000
LAST_UNSYNCED_LEVEL = 21
IDEMPOTENT = "enable.idempotence=true"


@dataclass(frozen=True)
class Site:
    """A cluster, and the disks of its nodes."""

    server: Server
    disks: list[Disk]

    def measured(self, load: Callable[[], Report]) -> Figures:
        """The I/Os are those of node 1 during the load. Its bytes include what the load has left in the page cache."""
        for disk in self.disks:
            disk.sync()
        self.disks[0].reset_counters()
        with self.server.cost() as cost:
            report = load()
        during = self.disks[0].counters()
        for disk in self.disks:
            disk.sync()
        return figures_of(report, cost) | (latency_of(report) if "p50_us" in report else {}) | {
            "ios": (during.reads + during.writes + during.flushes) / report["seconds"],
            "device_per_byte": self.disks[0].counters().written_bytes / report["bytes"],
        }

    def slow_down(self) -> None:
        for disk in self.disks:
            disk.set(**CLOUD)


@contextmanager
def sites(session: Session, *wanted: str) -> Iterator[list[Site]]:
    """The disks are fast until slow_down(), so that many partitions are created quickly."""
    if reason := why_not(FS):
        raise Failed(f"cannot make a block device, because {reason}")
    with ExitStack() as stack:
        made = []
        for kind in session.kinds(*wanted):
            server = session.add(kind, NODES, default_syncs=True)
            disks = [stack.enter_context(Disk(FS, size_mb=8192)) for _ in server.cluster.nodes]
            for node, disk in zip(server.cluster.nodes.values(), disks, strict=True):
                node.log_dirs = [str(disk.path / "data")]
                stack.callback(node.kill)
            server.cluster.start()
            made.append(Site(server, disks))
        yield made


Turn = Callable[[float], Figures]
Producer = Callable[[Session, ExitStack, Site, Topic], Turn]


def rdkafka(session: Session, _: ExitStack, site: Site, topic: Topic) -> Turn:
    settings = f"rate={session.options.rate}", f"size={VALUE_BYTES}", "run=1", IDEMPOTENT
    return lambda seconds: site.measured(
        lambda: site.server.rdkafka("produce", topic, f"ms={round(1000 * seconds)}", *settings))


def java(session: Session, stack: ExitStack, site: Site, topic: Topic) -> Turn:
    command = session.clients.java("PacedProducer")
    client = stack.enter_context(started(*command, site.server.cluster.bootstrap, topic.name, VALUE_BYTES))

    def load(seconds: float) -> Report:
        client.input.write(f"{session.options.rate} {round(1000 * seconds)}\n".encode())
        return topic.add(client.report(seconds))

    if session.options.warm and not site.server.is_kafka:  # The warm-up of Kafka also warms its producer.
        load(session.options.warm / 4)
    return lambda seconds: site.measured(partial(load, seconds))


def one_at_a_time(_: Session, __: ExitStack, site: Site, topic: Topic) -> Turn:
    return lambda seconds: site.measured(
        lambda: site.server.produce(topic, seconds, batch=1, size=LARGER_BYTES, acks=-1))


def flat_out(_: Session, __: ExitStack, site: Site, topic: Topic) -> Turn:
    settings = f"size={LARGER_BYTES}", "linger.ms=20", "queue.buffering.max.kbytes=32768", IDEMPOTENT
    return lambda seconds: site.measured(
        lambda: site.server.rdkafka("produce", topic, f"ms={round(1000 * seconds)}", *settings))


def measure(session: Session, producer: Producer, configs: dict[str, Settings]) -> Cases:
    """`configs` has the topic's settings for each kind of server that takes part."""
    with sites(session, *configs) as all_sites, ExitStack() as stack:
        topics = [s.server.create(session.options.partitions, configs[s.server.name], balanced=True) for s in all_sites]
        for site in all_sites:
            site.slow_down()
        cases = session.in_turns({site.server.name: producer(session, stack, site, topic)
                                  for site, topic in zip(all_sites, topics, strict=True)})
        for site, topic in zip(all_sites, topics, strict=True):
            site.server.read(topic)
        return cases


DEFAULTS: dict[str, Settings] = {FLUXMQ: {}, KAFKA: {}, BASELINE: {}}
VOLUME = (f"Each of three nodes has a block device with XFS, {CLOUD['iops']:,} I/Os per second and a latency of "
          f"{CLOUD['latency_ms']} ms. The topic has three replicas. ")
# A turn lasts long enough for a background sync of every partition.
PACED = {"rounds": 3, "seconds": 20, "warm": 60}


def paced_line(producer: Producer, client: str, partitions: int, rate: int, p50: Target) -> Line:
    return Line(
        f"Default settings, {client}, {{rate:,}} records/s to {{partitions:,}} partitions",
        VOLUME + f"An idempotent producer spreads records of {VALUE_BYTES} B over the partitions. A cache flush counts "
        "as an I/O.",
        partial(measure, producer=producer, configs=DEFAULTS), PACED | {"partitions": partitions, "rate": rate},
        ["p50", "p99", "cpu_per_record", "ios"],
        [Target("p99", KAFKA, 0.5), Target("cpu_per_record", KAFKA, 0.5), Target("ios", None, 2000), p50, KAFKAS_PACE],
        release=LAST_UNSYNCED_LEVEL)


ADDS_LITTLE = Target("p50", BASELINE, 4, is_difference=True)

LINES = {
    "durable-java": paced_line(java, "Java", 120, 20_000, ADDS_LITTLE),
    # librdkafka has five requests in flight, each for one partition, so its records queue behind each sync.
    "durable-busy": paced_line(rdkafka, "librdkafka", 120, 20_000, Target("p50", KAFKA, 1)),
    "durable-ordinary": paced_line(rdkafka, "librdkafka", 120, 2000, ADDS_LITTLE),
    "durable-wide": paced_line(rdkafka, "librdkafka", 1200, 2000, ADDS_LITTLE),
    "durable-waiting": Line(
        "Default settings, one record in flight", VOLUME + "The earlier release has `flush.messages=1`.",
        partial(measure, producer=one_at_a_time, configs=DEFAULTS | {BASELINE: {"flush.messages": 1}}),
        {"rounds": 3, "seconds": 10, "warm": 20, "partitions": 1}, ["rate", "ios"],
        [Target("rate", BASELINE, 0.95, is_minimum=True)], release=LAST_UNSYNCED_LEVEL),
    "durable-bulk": Line(
        "Default settings, records of 1 KB as fast as they go",
        VOLUME + "A server that does not sync also fills the page cache.",
        partial(measure, producer=flat_out, configs=DEFAULTS), {"rounds": 3, "seconds": 8, "warm": 8, "partitions": 6},
        ["mb_per_s", "device_per_byte"],
        [Target("mb_per_s", None, 100, is_minimum=True), Target("device_per_byte", None, 1.1)],
        release=LAST_UNSYNCED_LEVEL),
    "durable-opted-out": Line(
        "A topic that opts out of synced writes, {rate:,} records/s to {partitions:,} partitions",
        VOLUME + f"An idempotent librdkafka spreads records of {VALUE_BYTES} B over the partitions.",
        partial(measure, producer=rdkafka, configs={FLUXMQ: UNSYNCED, BASELINE: {}}),
        PACED | {"warm": 0, "partitions": 120, "rate": 20_000}, ["cpu_per_record", "p50", "p99"],
        [Target("cpu_per_record", BASELINE, 1.05)], release=LAST_UNSYNCED_LEVEL),
}
