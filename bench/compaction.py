"""bench compaction: the log cleaner of one node, beside Apache Kafka's in the same run.

Each measurement fills one partition with min.cleanable.dirty.ratio=1, rolls it, waits for the disk, and then lowers
the ratio. It lasts until the whole partition is clean and the old segments are deleted. CPU time is that of all the
broker's threads. Both brokers get the same batches of 16 KiB, and both have their default cleaner settings, except
that they look for work every 100 ms.

  rate     Bytes on disk per CPU second, for values of 100 and 1,000 bytes, uncompressed and with lz4. Keys are drawn at
           random from a quarter as many as there are records, so a quarter of the records stay and nearly every batch
           is rewritten. The figures are medians of --rounds, after one round that warms the JVM.
  keys     CPU time for ten times the keys and records, with 1.5 records for each key.
  latency  The p99 of Produce to another topic, 2,000 requests a second, without cleaning and during it. It is the
           median of runs of 400 requests.
  memory   fluxmq's anonymous memory before, during and after the round with the most keys.

The exit code is 1 if fluxmq misses a target.
"""

import argparse
import glob
import json
import os
import re
import statistics
import subprocess
import sys
import time
from collections.abc import Callable
from dataclasses import dataclass

from bench.beside import touch_memory
from bench.targets import Report
from tests.support.harness.wire import kafka as wire
from tests.support.harness.broker import Broker

PROPERTIES = {"log.cleaner.backoff.ms": 100}
TOPIC = {"cleanup.policy": "compact", "min.cleanable.dirty.ratio": "1", "segment.bytes": 128 << 20,
         "file.delete.delay.ms": 0}
CASES = ((100, "none"), (100, "lz4"), (1000, "none"), (1000, "lz4"))
RECORD_OVERHEAD = 25  # the key, and the lengths and deltas
PROBE_RATE, PROBE_REQUESTS = 2000, 400
TIMEOUT_S = 300


@dataclass
class Cleaning:
    megabytes: float
    cpu_s: float
    wall_s: float

    @property
    def rate(self) -> float:
        return self.megabytes / self.cpu_s


def wait_for(condition: Callable[[], bool], meanwhile: Callable[[], None] = lambda: time.sleep(0.01)) -> None:
    deadline = time.monotonic() + TIMEOUT_S
    while not condition():
        if time.monotonic() > deadline:
            raise SystemExit(f"the cleaner has not finished after {TIMEOUT_S} s")
        meanwhile()


def read_file(path: str) -> str:
    """Returns "" if the file does not exist at the moment."""
    try:
        with open(path) as f:
            return f.read()
    except (FileNotFoundError, ProcessLookupError):
        return ""


class Side:
    """One broker. It has at most one compacted topic at a time."""

    def __init__(self, broker: Broker, tools: str) -> None:
        self.broker, self.tools = broker, tools
        self.data = broker.log_dirs[0]
        self.topics = self.records = 0
        self.topic = ""

    def run(self, tool: str, *arguments: object) -> str:
        command = [os.path.join(self.tools, tool), self.broker.bootstrap, *map(str, arguments)]
        return subprocess.run(command, check=True, stdout=subprocess.PIPE, text=True, timeout=TIMEOUT_S).stdout

    def create(self, name: str, configs: dict[str, object]) -> None:
        with self.broker.connect() as conn:
            wire.create_topics(conn, [wire.Topic(name, configs=configs)])
            empty = wire.encode_batch([(b"first", b"", [])], timestamp_ms=1)
            wait_for(lambda: wire.produce(conn, name, 0, empty, check=False).error == 0)

    def fill(self, records: int, keys: int, value_bytes: int, codec: str) -> None:
        self.topics += 1
        self.topic, self.records = f"compacted{self.topics}", records
        self.create(self.topic, TOPIC)
        touch_memory(2 * records * (value_bytes + RECORD_OVERHEAD))
        self.run("keyed_load", self.topic, records, keys, value_bytes, codec)
        with self.broker.connect() as conn:  # this record is younger than segment.ms allows, so the segment rolls
            wire.produce(conn, self.topic, 0, wire.encode_batch([(b"last", b"", [])]))
        for path in self.segments():
            with open(path, "rb") as f:
                os.fsync(f.fileno())

    def segments(self) -> list[str]:
        return glob.glob(f"{self.data}/{self.topic}-0/*.log")

    def is_clean(self) -> bool:
        if self.broker.binary:  # its copy of Kafka's checkpoint follows up to a second later
            return f"cleaned_offset: {self.records + 1}\n" in read_file(f"{self.data}/{self.topic}-0/fluxmq-cleaned")
        return f"{self.topic} 0 {self.records + 1}\n" in read_file(f"{self.data}/cleaner-offset-checkpoint")

    def has_freed_space(self) -> bool:
        return not glob.glob(f"{self.data}/{self.topic}-0/*.deleted") + glob.glob(f"{self.data}/{self.topic}-0.*")

    def cpu_s(self) -> float:
        stats = map(read_file, glob.glob(f"/proc/{self.broker.pid}/task/*/schedstat"))
        return sum(int(stat.split()[0]) for stat in stats if stat) / 1e9

    def anonymous_mb(self) -> float:
        return int(re.findall(r"RssAnon:\s+(\d+)", read_file(f"/proc/{self.broker.pid}/status"))[0]) / 1024

    def lower_dirty_ratio(self) -> None:
        body = wire.Writer(False).count(1).i8(2).string(self.topic)
        body.count(1).string("min.cleanable.dirty.ratio").i8(0).string("0.01").boolean(False)
        with self.broker.connect() as conn:
            conn.call(wire.INCREMENTAL_ALTER_CONFIGS, 0, body.bytes())

    def clean(self, meanwhile: Callable[[], None] = lambda: time.sleep(0.01)) -> Cleaning:
        megabytes = sum(map(os.path.getsize, sorted(self.segments())[:-1])) / 1e6  # without the active segment
        cpu, began = self.cpu_s(), time.monotonic()
        self.lower_dirty_ratio()
        wait_for(self.is_clean, meanwhile)
        wall_s = time.monotonic() - began
        wait_for(self.has_freed_space)
        result = Cleaning(megabytes, self.cpu_s() - cpu, wall_s)
        with self.broker.connect() as conn:
            wire.delete_topics(conn, [self.topic])
        return result

    def probe_p99_us(self) -> float:
        return float(json.loads(self.run("produce_latency", "probe", 1, 100, PROBE_RATE, PROBE_REQUESTS))["p99"])


def measure_rates(sides: list[Side], megabytes: int, rounds: int, report: Report) -> None:
    for value_bytes, codec in CASES:
        records = megabytes * 1_000_000 // (value_bytes + RECORD_OVERHEAD)
        results: list[list[Cleaning]] = [[] for _ in sides]
        for number in range(rounds + 1):
            for side, own in zip(sides, results, strict=True):
                side.fill(records if number > 0 else records // 2, records // 4, value_bytes, codec)
                own.append(side.clean())
        rates = [statistics.median(c.rate for c in own[1:]) for own in results]
        for side, own, rate in zip(sides, results, rates, strict=True):
            wall_s = statistics.median(c.wall_s for c in own[1:])
            report.say(f"{value_bytes} B, {codec}: {side.broker.name}",
                       f"{rate:6.0f} MB per CPU second; {own[-1].megabytes:.0f} MB in {wall_s:.2f} s")
        report.target(f"  Kafka's rate over ours (we are {rates[0] / rates[1]:.1f} x)", rates[1] / rates[0], "x", 0.5)


def measure_keys(side: Side, keys: int, report: Report) -> None:
    memory = []

    def sample() -> None:
        memory.append(side.anonymous_mb())
        time.sleep(0.01)

    seconds = []
    for count in (keys // 10, keys):
        side.fill(count * 3 // 2, count, 100, "none")
        memory[:] = [side.anonymous_mb()]
        seconds.append(side.clean(sample).cpu_s)
    report.say(f"{keys // 10} and {keys} keys: {side.broker.name}",
               f"{seconds[0]:.3f} and {seconds[1]:.3f} CPU seconds, {seconds[1] / seconds[0]:.1f} x")
    if side.broker.binary:
        report.target("  time for ten times the keys", seconds[1] / seconds[0], "x", 13)
        report.say("  anonymous memory", f"{memory[0]:.0f} MB before, {max(memory):.0f} MB during the round")
        report.target("  memory that the idle cleaner has kept", side.anonymous_mb() - memory[0], "MB", 2)
        report.target("  its key map", side.broker.metric("fluxmq_log_cleaner_map_bytes"), "B", 1)


def measure_latency(side: Side, megabytes: int, report: Report) -> None:
    records = megabytes * 1_000_000 // (100 + RECORD_OVERHEAD)
    side.create("probe", {})
    side.fill(records, records // 4, 100, "none")
    idle = statistics.median([side.probe_p99_us() for _ in range(25)][10:])  # the first runs warm the JVM
    runs: list[float] = []
    side.clean(lambda: runs.append(side.probe_p99_us()))
    busy = statistics.median(runs[:-1] or runs)  # cleaning has ended during the last run
    report.say(f"Produce p99: {side.broker.name}",
               f"{idle:.0f} us, and {busy:.0f} us during cleaning ({len(runs)} runs)")
    if side.broker.binary:
        report.target("  p99 during cleaning over p99 without", busy / idle, "x", 2)


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--fluxmq", required=True, help="the binary; the load generators lie beside it")
    parser.add_argument("--kafka", required=True, help="the folder of Apache Kafka's jars")
    parser.add_argument("--megabytes", type=int, default=128, help="of each partition; four times as many for latency")
    parser.add_argument("--rounds", type=int, default=3)
    parser.add_argument("--keys", type=int, default=2_000_000, help="the larger number of keys")
    options = parser.parse_args()
    report, tools = Report(), os.path.dirname(options.fluxmq)
    with (Broker(fluxmq=options.fluxmq, properties=PROPERTIES) as ours,
          Broker(kafka=options.kafka, properties=PROPERTIES, heap="1g") as kafka):
        sides = [Side(broker.start(), tools) for broker in (ours, kafka)]
        measure_rates(sides, options.megabytes, options.rounds, report)
        for side in sides:
            measure_keys(side, options.keys, report)
        for side in sides:
            measure_latency(side, 4 * options.megabytes, report)
    return 1 if report.missed else 0


if __name__ == "__main__":
    sys.exit(main())
