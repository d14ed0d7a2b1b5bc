"""The lines with `flush.messages=1` on many partitions."""

import time
from collections import deque
from collections.abc import Callable
from contextlib import ExitStack
from functools import partial

from bench.runner.clients import Failed, Report
from bench.runner.figures import BASELINE, FLUXMQ, KAFKA, Cases, Figures, case_name
from bench.runner.line import Line
from bench.runner.servers import Server, Topic
from bench.runner.session import Session, figures_of, latency_of
from bench.runner.targets import Target
from tests.support.harness.block_device import CLOUD, Disk, why_not
from tests.support.harness.sync_watch import fake_syncs
from tests.support.harness.wire import kafka as wire

FLUSHED = {"flush.messages": 1}
SYNC_MS, BOUND_MS = 10, 50
VALUE_BYTES = 100
IN_FLIGHT = 5  # the default of the Java producer
VERSION = 9


def narrow(server: Server, topic: Topic, rate: int, seconds: float) -> Figures:
    with server.cost() as cost:
        report = server.rdkafka("produce", topic, f"ms={round(1000 * seconds)}", f"rate={rate}", "run=1")
    server.read(topic)
    return figures_of(report, cost) | latency_of(report)


def wide(server: Server, topic: Topic, in_flight: int, seconds: float) -> Figures:
    """Each request has a record for every partition, and each response must give them all the next offset."""
    batch = wire.encode_batch([(None, bytes(VALUE_BYTES), ())])
    body = wire.produce_body([(topic.name, [(p, batch) for p in range(topic.partitions)])], version=VERSION)
    sent: deque[float] = deque()
    latencies_ms: list[float] = []
    with server.first.connect(timeout=60) as conn:
        offset = wire.read_produce(conn.call(wire.PRODUCE, VERSION, body), VERSION)[0].base_offset
        with server.cost() as cost:
            began = now = time.monotonic()
            while sent or now < began + seconds:
                while len(sent) < in_flight and now < began + seconds:
                    sent.append(time.monotonic())
                    conn.send(wire.PRODUCE, VERSION, body)
                response, now = conn.receive()[-1], time.monotonic()
                latencies_ms.append(1000 * (now - sent.popleft()))
                offset += 1
                results = [(p.error, p.base_offset) for p in wire.read_produce(response, VERSION)]
                if results != [(0, offset)] * topic.partitions:
                    raise Failed(f"{server.name} should give offset {offset}, but (error, offset) is {set(results)}")
    records = len(latencies_ms) * topic.partitions
    report = {"records": records, "bytes": records * VALUE_BYTES, "seconds": now - began}
    latencies_ms.sort()
    return figures_of(report, cost) | {f"p{n}": latencies_ms[len(latencies_ms) * n // 100] for n in (50, 99)}


def measure(session: Session, nodes: int, is_modelled: bool) -> Cases:
    o = session.options
    turns: dict[str, Callable[[float], Figures]] = {}
    for kind in session.kinds(FLUXMQ, BASELINE):
        server = session.add(kind, nodes)
        if is_modelled:
            fake_syncs(server.cluster, SYNC_MS)
        server.cluster.start()
        balanced = server.create(o.partitions, FLUSHED, balanced=True)
        turns[case_name(kind, "librdkafka")] = partial(narrow, server, balanced, o.rate)
        on_one_leader = server.create(o.partitions, FLUSHED)
        turns[case_name(kind, "one wide request")] = partial(wide, server, on_one_leader, 1)
        turns[case_name(kind, f"{IN_FLIGHT} wide requests")] = partial(wide, server, on_one_leader, IN_FLIGHT)
    return session.in_turns(turns)


def line(title: str, nodes: int, is_modelled: bool) -> Line:
    return Line(
        f"{title}, {{partitions:,}} partitions with `flush.messages=1`",
        "librdkafka spreads {rate:,} records/s over the partitions. A wide request has a record for every partition, "
        "as from a busy Java producer, and each response is followed by the next request."
        + (f" The disk is a model, on which syncs take {SYNC_MS} ms and can overlap." if is_modelled else ""),
        partial(measure, nodes=nodes, is_modelled=is_modelled),
        {"rounds": 3, "seconds": 3, "warm": 0, "partitions": 200, "rate": 2000},
        ["p50", "p99", "rate", "cpu_per_record"], [Target("p50", None, BOUND_MS)] if is_modelled else [])


Load = Callable[[Server, Topic, float], Report]


def counted(server: Server, topic: Topic, disk: Disk, load: Load, seconds: float) -> Figures:
    """The counts include what the load has left in the page cache."""
    disk.sync()
    disk.reset_counters()
    with server.cost() as cost:
        report = load(server, topic, seconds)
    disk.sync()
    device = disk.counters()
    server.read(topic)
    return figures_of(report, cost) | (latency_of(report) if "p50_us" in report else {}) | {
        "device_per_byte": device.written_bytes / (report["records"] * VALUE_BYTES),
        "device_ios": (device.reads + device.writes + device.flushes) / report["records"],
    }


def measure_device(session: Session, fs: str) -> Cases:
    if reason := why_not(fs):
        raise Failed(f"cannot make a block device, because {reason}")
    o = session.options

    def waiting(server: Server, topic: Topic, seconds: float) -> Report:
        return server.produce(topic, seconds, connections=o.partitions, partitions=o.partitions, acks=-1)

    def paced(server: Server, topic: Topic, seconds: float, rate: int) -> Report:
        settings = f"ms={round(1000 * seconds)}", f"rate={rate}", "run=1", "enable.idempotence=true"
        return server.rdkafka("produce", topic, *settings)

    loads: dict[str, Load] = {"a producer for each partition": waiting}
    loads |= {f"librdkafka, {rate:,} records/s": partial(paced, rate=rate) for rate in (max(o.rate // 20, 1), o.rate)}
    turns: dict[str, Callable[[float], Figures]] = {}
    with ExitStack() as stack:
        for kind in session.kinds(FLUXMQ, KAFKA, BASELINE):
            disk, server = stack.enter_context(Disk(fs)), session.add(kind)
            stack.callback(server.first.kill)
            server.first.log_dirs = [str(disk.path / "data")]
            server.cluster.start()
            topic = server.create(o.partitions, FLUSHED)
            disk.set(**CLOUD)
            for name, load in loads.items():
                turns[case_name(kind, name)] = partial(counted, server, topic, disk, load)
        return session.in_turns(turns)


def device_line(name: str) -> Line:
    return Line(
        f"Writes to a device with {name}, {{partitions:,}} partitions with `flush.messages=1`",
        f"Each server has a block device of its own, with {CLOUD['iops']:,} I/Os per second and a latency of "
        f"{CLOUD['latency_ms']} ms. The values have {VALUE_BYTES} B. Either each partition has a producer that waits "
        "for each record, or an idempotent librdkafka spreads its records over the partitions. A cache flush counts "
        "as an I/O.",
        partial(measure_device, fs=name.lower()),
        {"rounds": 3, "seconds": 4, "warm": 20, "partitions": 100, "rate": 2000},
        ["device_per_byte", "device_ios", "rate", "p50"],
        [Target("device_per_byte", KAFKA, 1), Target("device_ios", KAFKA, 1)])


LINES = {
    "flush-slow": line("One node with a slow disk", 1, is_modelled=True),
    "flush-slow-cluster": line("Three replicas on slow disks", 3, is_modelled=True),
    "flush-wide": line("One node", 1, is_modelled=False),
    "flush-xfs": device_line("XFS"),
    "flush-ext4": device_line("ext4"),
}
