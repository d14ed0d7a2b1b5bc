"""bench shapes: whether the cost follows the work, and not the number of partitions.

Each line measures two cases in turns and prints both medians and their ratio. The exit code is 1 if
a ratio misses its target. CPU is the time of all the brokers' threads.

  idle     Three nodes and one busy partition with three replicas, alone and beside --idle idle
           partitions. One client sends one record at a time with acks=all, and then waits for it.
  consumer One node. A consumer's fetch session has the busy partition alone, or the idle ones too.
           Each step is one Produce and the Fetch that returns its record.
  spread   Three nodes with 6,000 partitions of three replicas. librdkafka sends records of 200 bytes
           to 500 of them in turn, with at most 2,000 in flight. It is compared with --baseline.
  flush    One node with flush.messages=1 and batches of 1 KB. The bytes that it sends to the device
           are compared with those of pwrite and fdatasync on the same file system.
  many     One node with 10,000 and with 100,000 partitions, each of which holds a record: the time
           from a clean start to the first acknowledged Produce, and the resident memory.
"""

import argparse
import glob
import json
import os
import statistics
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Iterable, Sequence
from contextlib import ExitStack
from dataclasses import asdict, dataclass

from bench import scale
from tests.support.harness import kafka_wire as wire
from tests.support.harness.broker import Broker
from tests.support.harness.cluster import Cluster

ROOT = os.path.dirname(os.path.dirname(os.path.abspath(__file__)))
PER_TOPIC = 500
SETTLE_S = 5  # after a creation or a start, until the work that it leaves is done
STEPS = 3000  # requests in one round of `idle` and `consumer`
FLUSHES = 2000

Figures = dict[str, float]


@dataclass
class Line:
    what: str
    unit: str
    value: float
    compared_with: str
    reference: float
    ratio: float
    ratio_max: float | None

    def is_missed(self) -> bool:
        return self.ratio_max is not None and self.ratio > self.ratio_max


class Table:
    def __init__(self) -> None:
        self.lines: list[Line] = []

    def add(
        self, what: str, unit: str, value: float, reference: tuple[str, float], most: float | None
    ) -> None:
        line = Line(what, unit, value, *reference, value / reference[1], most)
        self.lines.append(line)
        verdict = "" if most is None else f"  target {most:g}  "
        verdict += "" if most is None else "MISSED" if line.is_missed() else "ok"
        print(
            f"{what:<38} {value:>9.2f} {unit:<3} {line.compared_with:>22} {line.reference:>9.2f}"
            f"  ratio {line.ratio:5.2f}{verdict}",
            flush=True,
        )


def cpu_us(brokers: Iterable[Broker]) -> float:
    total = 0
    for b in brokers:
        for path in glob.glob(f"/proc/{b.pid}/task/*/schedstat"):
            with open(path) as f:
                total += int(f.read().split()[0])
    return total / 1e3


def in_turns(rounds: int, cases: Sequence[Callable[[], Figures]]) -> list[Figures]:
    """The medians of each case. The first round only warms up."""
    results = [[case() for case in cases] for _ in range(rounds + 1)][1:]
    return [
        {key: statistics.median(r[i][key] for r in results) for key in results[0][i]}
        for i in range(len(cases))
    ]


def timed_steps(brokers: Iterable[Broker], step: Callable[[], object]) -> Figures:
    times, before = [], cpu_us(brokers)
    for _ in range(STEPS):
        began = time.perf_counter()
        step()
        times.append((time.perf_counter() - began) * 1e6)
    return {"CPU": (cpu_us(brokers) - before) / STEPS, "p50": statistics.median(times)}


def topic_names(partitions: int) -> list[str]:
    return [f"topic-{i}" for i in range(partitions // PER_TOPIC)]


def batch_of(size: int) -> bytes:
    return bytes(wire.encode_batch([(None, b"x" * size, [])]))


def start_cluster(stack: ExitStack, binary: str, partitions: int) -> Cluster:
    c = Cluster(fluxmq=binary, workers=1)
    stack.enter_context(c)
    c.start()
    for name in topic_names(partitions):
        c.create(name, PER_TOPIC)
    return c


def start_node(stack: ExitStack, binary: str, partitions: int) -> Broker:
    b = Broker(fluxmq=binary)
    stack.enter_context(b)
    b.start()
    with b.connect(timeout=600) as conn:
        for name in topic_names(partitions):
            wire.create_topics(conn, [wire.Topic(name, PER_TOPIC)])
    return b


def measure_idle(table: Table, o: argparse.Namespace) -> None:
    batch = batch_of(100)

    def case(stack: ExitStack, idle: int) -> Callable[[], Figures]:
        c = start_cluster(stack, o.fluxmq, idle)
        c.create("busy", replicas=[[1, 2, 3]])
        conn = stack.enter_context(c.nodes[1].connect())
        return lambda: timed_steps(c.nodes.values(), lambda: wire.produce(conn, "busy", 0, batch))

    with ExitStack() as stack:
        cases = [case(stack, o.idle), case(stack, 0)]
        time.sleep(SETTLE_S)
        beside, alone = in_turns(o.rounds, cases)
    for key in beside:
        table.add(f"acks=all beside {o.idle} idle: {key}", "us", beside[key], ("alone", alone[key]), 1.3)


class Consumer:
    """A fetch session for the end of busy-0 and for every partition of some idle topics."""

    def __init__(self, stack: ExitStack, broker: Broker, idle_topics: list[str]) -> None:
        self.conn = stack.enter_context(broker.connect())
        self.batch = batch_of(100)
        self.session = self.epoch = 0
        everything = [(name, [(p, 0) for p in range(PER_TOPIC)]) for name in idle_topics]
        self.fetch([("busy", [(0, 0)]), *everything])
        if self.session == 0:
            raise SystemExit("the broker made no fetch session")

    def fetch(self, topics: list[tuple[str, list[tuple[int, int]]]]) -> list[wire.FetchPartition]:
        body = wire.fetch_body(topics, session_id=self.session, session_epoch=self.epoch)
        error, self.session, parts = wire.read_fetch(self.conn.call(wire.FETCH, 12, body), 12)
        if error:
            raise wire.KafkaError(error, "Fetch")
        self.epoch += 1
        return list(parts)

    def step(self) -> None:
        offset = wire.produce(self.conn, "busy", 0, self.batch).base_offset
        if [len(p.records) for p in self.fetch([("busy", [(0, offset)])])] != [len(self.batch)]:
            raise SystemExit("a Fetch did not return just the new record")


def measure_consumer(table: Table, o: argparse.Namespace) -> None:
    def case(stack: ExitStack, idle: int) -> Callable[[], Figures]:
        b = start_node(stack, o.fluxmq, idle)
        with b.connect() as conn:
            wire.create_topics(conn, [wire.Topic("busy", 1)])
        consumer = Consumer(stack, b, topic_names(idle))
        return lambda: timed_steps([b], consumer.step)

    with ExitStack() as stack:
        cases = [case(stack, o.idle), case(stack, 0)]
        time.sleep(SETTLE_S)
        beside, alone = in_turns(o.rounds, cases)
    for key in beside:
        table.add(f"Fetch beside {o.idle} idle: {key}", "us", beside[key], ("alone", alone[key]), 1.3)


def measure_spread(table: Table, o: argparse.Namespace) -> None:
    if o.baseline is None:
        print("spread: left out, because it needs --baseline OLDER_BINARY")
        return

    def case(stack: ExitStack, load: str, binary: str) -> Callable[[], Figures]:
        c = start_cluster(stack, binary, 6000)
        command = [load, "spread", c.bootstrap, topic_names(PER_TOPIC)[0], str(PER_TOPIC)]
        command += [str(o.records), "200", "queue.buffering.max.messages=2000"]

        def run() -> Figures:
            before = cpu_us(c.nodes.values())
            done = subprocess.run(command, stdout=subprocess.PIPE, check=True, timeout=600)
            return {
                "CPU": (cpu_us(c.nodes.values()) - before) / o.records,
                "time": json.loads(done.stdout)["seconds"] * 1e6 / o.records,
            }

        return run

    with ExitStack() as stack:
        load = os.path.join(stack.enter_context(tempfile.TemporaryDirectory()), "rdkafka_load")
        source = os.path.join(ROOT, "bench", "load", "rdkafka_load.c")
        subprocess.run(["cc", "-O2", "-o", load, source, "-lrdkafka"], check=True)
        cases = [case(stack, load, o.fluxmq), case(stack, load, o.baseline)]
        time.sleep(SETTLE_S)
        new, old = in_turns(o.rounds, cases)
    table.add("spread: CPU per record", "us", new["CPU"], ("baseline", old["CPU"]), 0.2)
    table.add("spread: time per record", "us", new["time"], ("baseline", old["time"]), None)


def device_kb_each(pid: int, write: Callable[[], object]) -> Figures:
    def written() -> int:
        with open(f"/proc/{pid}/io") as f:
            return next(int(line.split()[1]) for line in f if line.startswith("write_bytes"))

    before = written()
    for _ in range(FLUSHES):
        write()
    return {"KB": (written() - before) / FLUSHES / 1000}


def measure_flush(table: Table, o: argparse.Namespace) -> None:
    batch = batch_of(1000)
    with ExitStack() as stack:
        b = start_node(stack, o.fluxmq, 0)
        conn = stack.enter_context(b.connect())
        wire.create_topics(conn, [wire.Topic("synced", 1, {"flush.messages": 1})])
        plain = stack.enter_context(open(os.path.join(b.dir, "plain"), "wb", buffering=0))

        def write_plain() -> None:
            plain.write(batch)
            os.fdatasync(plain.fileno())

        ours, floor = in_turns(
            1,
            [
                lambda: device_kb_each(b.pid, lambda: wire.produce(conn, "synced", 0, batch)),
                lambda: device_kb_each(os.getpid(), write_plain),
            ],
        )
    if floor["KB"] == 0:
        print("flush: left out, because this file system counts no device writes")
        return
    table.add("flush.messages=1: written per batch", "KB", ours["KB"], ("pwrite", floor["KB"]), 1.5)


def restart_figures(o: argparse.Namespace, partitions: int) -> Figures:
    topics = topic_names(partitions)
    with ExitStack() as stack:
        b = start_node(stack, o.fluxmq, partitions)
        with b.connect(timeout=600) as conn:
            scale.write_all(conn, topics, PER_TOPIC)

        def restart() -> Figures:
            if b.stop(timeout=600) != 0:
                raise SystemExit("the clean stop failed:\n" + b.log_tail())
            _, acknowledged_ms = scale.timed_start(b, topics[-1])
            cpu_s = cpu_us([b]) / 1e6
            time.sleep(SETTLE_S)
            return {"start": acknowledged_ms / 1e3, "CPU": cpu_s, "memory": b.rss_kb() / 1024}

        return in_turns(min(o.rounds, 3), [restart])[0]


def measure_many(table: Table, o: argparse.Namespace) -> None:
    few, many = restart_figures(o, 10000), restart_figures(o, 100000)
    table.add("100,000 partitions: start", "s", many["start"], ("limit", 3), 1)
    table.add("100,000 partitions: memory", "MB", many["memory"], ("limit", 300), 1)
    for key, unit, what in (("CPU", "s", "CPU of the start"), ("memory", "MB", "memory")):
        table.add(f"100,000 partitions: {what}", unit, many[key], ("10 x that of 10,000", 10 * few[key]), 1.3)


MEASURES = {
    "idle": measure_idle,
    "consumer": measure_consumer,
    "spread": measure_spread,
    "flush": measure_flush,
    "many": measure_many,
}


def main() -> int:
    p = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    p.add_argument("--fluxmq", default=os.path.join(ROOT, "build", "release", "fluxmq"))
    p.add_argument("--baseline", help="an older fluxmq binary, for the line `spread`")
    p.add_argument("--only", nargs="+", choices=MEASURES, default=list(MEASURES))
    p.add_argument("--rounds", type=int, default=5)
    p.add_argument("--idle", type=int, default=10000, help=f"a multiple of {PER_TOPIC}")
    p.add_argument("--records", type=int, default=200000, help="in one round of `spread`")
    p.add_argument("--out", help="write the lines to this file as JSON")
    o = p.parse_args()
    if o.rounds < 1 or o.records < 1 or o.idle < PER_TOPIC or o.idle % PER_TOPIC:
        p.error(f"--rounds and --records must be positive, and --idle a multiple of {PER_TOPIC}")
    table = Table()
    for name in o.only:
        MEASURES[name](table, o)
    if o.out:
        with open(o.out, "w") as f:
            json.dump([asdict(line) | {"missed": line.is_missed()} for line in table.lines], f, indent=1)
    return int(any(line.is_missed() for line in table.lines))


if __name__ == "__main__":
    sys.exit(main())
