"""fluxmq beside Apache Kafka 4.3.1: the same load by the same clients on both, in one run.

    with Sides(BIN, JARS, partitions=6, nodes=3, heap="512m") as sides:
        sides.start(warm_s=60)
        results = sides.rounds(5, one_round)        # one_round(side, number) -> {line: figures}
    behind = compare(results)

Both run for the whole time and take turns within each round; medians over the rounds are compared.
What counts on a machine whose cores client and brokers share is the brokers' CPU: seconds of all
threads of all nodes (schedstat), per GB of values and per million records.

A line is ahead when fluxmq's figure is better than Kafka's; where the wall clock is within 10 %
both are bound by the client, and then the CPU per record must be at most half.
"""
import glob
import json
import mmap
import os
import re
import statistics
import subprocess
import tempfile
import time

ROOT = os.path.dirname(os.path.dirname(os.path.abspath(__file__)))
from tests.support.harness.wire import kafka as wire
from tests.support.harness.cluster import Cluster

# The log stays bounded: touching memory that was free is slow, and neither side should pay for it.
CONFIGS = {"segment.bytes": 134217728}

# What a line may have. Less is better, but for the rate.
FIGURES = (("rate", "records/s"), ("cpu_per_gb", "CPU-s/GB"), ("cpu_per_million", "CPU-s/M records"),
           ("rss_mb", "RSS MB"), ("p50", "p50 us"), ("p99", "p99 us"), ("p99.9", "p99.9 us"))


def touch_memory(size):
    """The first write to memory that a virtual machine's host has not given yet, or has taken back, costs
    more than all that a broker does: the page cache gets pages that were used a moment ago."""
    flags = mmap.MAP_PRIVATE | mmap.MAP_ANONYMOUS | mmap.MAP_POPULATE
    mmap.mmap(-1, min(size, free_memory() // 2), flags=flags).close()


def free_memory():
    with open("/proc/meminfo") as f:
        return 1024 * int(re.search(r"MemAvailable:\s+(\d+)", f.read()).group(1))


class Clients:
    """The load: librdkafka, Kafka's own perf producer, a Java program that assigns partitions, and
    produce_latency, which is built beside fluxmq and costs nothing itself."""

    def __init__(self, work, jars, fluxmq):
        self.work, self.jars = work, jars
        self.raw = os.path.join(os.path.dirname(fluxmq), "produce_latency")
        self.exe = os.path.join(work, "rdkafka_load")
        subprocess.run(["cc", "-O2", "-o", self.exe, os.path.join(ROOT, "bench", "load", "rdkafka_load.c"), "-lrdkafka"],
                       check=True)
        subprocess.run(["javac", "-cp", os.path.join(jars, "*"), "-d", work,
                        os.path.join(ROOT, "bench", "load", "AssignedConsumer.java")], check=True)

    def java(self, cls, *args):
        cp = os.path.join(self.jars, "*") + ":" + self.work
        run = subprocess.run(["java", "-Xmx512m", "-cp", cp, cls, *map(str, args)], stdout=subprocess.PIPE,
                             stderr=subprocess.PIPE, text=True, timeout=600)
        if run.returncode != 0:
            raise SystemExit("%s failed:\n%s%s" % (cls, run.stdout[-2000:], run.stderr[-2000:]))
        return run.stdout

    def load(self, *args):
        run = subprocess.run([self.exe, *map(str, args)], stdout=subprocess.PIPE, text=True, check=True, timeout=600)
        return json.loads(run.stdout)


class Side:
    """One of the two. Its load goes to the topic that was made last."""

    def __init__(self, name, cluster, clients, partitions):
        self.name, self.cluster, self.clients, self.partitions = name, cluster, clients, partitions
        self.topic = None

    def fresh_topic(self, name, **configs):
        """The last one goes; each node leads as many partitions of the new one."""
        self.delete_topic()
        ids = list(self.cluster.nodes)
        replicas = [ids[i % len(ids):] + ids[:i % len(ids)] for i in range(self.partitions)]
        self.cluster.create(name, replicas=replicas, configs={**CONFIGS, **configs})
        self.cluster.wait_in_sync([name])
        self.topic = name

    def delete_topic(self):
        if self.topic:
            self.cluster.ask(lambda conn: wire.delete_topics(conn, [self.topic]))
        self.topic = None

    def _target(self):
        return self.cluster.bootstrap, self.topic, self.partitions

    def produce(self, records, size, *settings):
        """settings: of librdkafka, as KEY=VALUE"""
        touch_memory(3 * records * size)
        return self._measured(lambda: self.clients.load("produce", *self._target(), records, size, *settings))

    def consume(self, records, *settings):
        return self._measured(lambda: self.clients.load("consume", *self._target(), records, *settings))

    def paced(self, records, size, rate, *settings):
        """-> latencies"""
        return self.clients.load("paced", *self._target(), records, size, rate, *settings)

    def paced_raw(self, records, size, rate, acks):
        """As paced(), without a client library, into the first partition."""
        leader = self.cluster.nodes[min(self.cluster.nodes)]
        run = subprocess.run([self.clients.raw, leader.bootstrap, self.topic, acks, str(size), str(rate), str(records)],
                             stdout=subprocess.PIPE, text=True, check=True, timeout=600)
        return json.loads(run.stdout)

    def produce_java(self, records, size):
        touch_memory(3 * records * size)

        def run():
            out = self.clients.java("org.apache.kafka.tools.ProducerPerformance", "--topic", self.topic,
                                    "--num-records", records, "--record-size", size, "--throughput", "-1",
                                    "--producer-props", "bootstrap.servers=" + self.cluster.bootstrap, "acks=all")
            rate = float(re.findall(r"([\d.]+) records/sec", out)[-1])
            return {"records": records, "bytes": records * size, "seconds": records / rate}
        return self._measured(run)

    def consume_java(self, records):
        return self._measured(lambda: json.loads(self.clients.java("AssignedConsumer", *self._target(), records)))

    def rss_mb(self):
        return sum(b.rss_kb() for b in self.cluster.nodes.values()) / 1024

    def cpu_s(self):
        total = 0
        for b in self.cluster.nodes.values():
            for path in glob.glob("/proc/%d/task/*/schedstat" % b.pid):
                try:
                    with open(path) as f:
                        total += int(f.read().split()[0])
                except OSError:
                    pass
        return total / 1e9

    def _measured(self, what):
        before = self.cpu_s()
        result = what()
        cpu = self.cpu_s() - before
        return {"seconds": result["seconds"], "rate": result["records"] / result["seconds"],
                "cpu_per_gb": cpu / (result["bytes"] / 1e9), "cpu_per_million": cpu / (result["records"] / 1e6)}

    def warm(self, seconds, *settings):
        self.fresh_topic("warm-up")
        end = time.monotonic() + seconds
        while time.monotonic() < end:
            self.produce(500000, 100, *settings)
            self.consume(500000)


class Sides:
    """fluxmq and Kafka, both running. options: what each Cluster gets."""

    def __init__(self, fluxmq, kafka, partitions, **options):
        self.work = tempfile.TemporaryDirectory(prefix="beside-")
        clients = Clients(self.work.name, kafka, fluxmq)
        self.sides = [Side("fluxmq", Cluster(fluxmq=fluxmq, **options), clients, partitions),
                      Side("kafka", Cluster(kafka=kafka, **options), clients, partitions)]

    def __enter__(self):
        return self

    def __exit__(self, *_):
        for s in self.sides:
            s.cluster.remove()
        self.work.cleanup()

    def start(self, warm_s):
        for s in self.sides:
            s.cluster.start()
        for s in self.sides:
            s.warm(warm_s if s.name == "kafka" else min(warm_s, 5))

    def rounds(self, count, one_round):
        """-> {name of the side: [what one_round(side, number) answered]}"""
        results = {s.name: [] for s in self.sides}
        for number in range(count):
            for s in self.sides if number % 2 == 0 else reversed(self.sides):
                results[s.name].append(one_round(s, number))
                s.delete_topic()
                print("round %d %s done" % (number + 1, s.name), flush=True)
        return results


def median(rounds, line, key):
    return statistics.median(r[line][key] for r in rounds if key in r[line])


def compare(results):
    """Prints the table. -> how many figures are behind"""
    ours, theirs = results["fluxmq"], results["kafka"]
    behind = 0
    print("\n%-34s %-16s %12s %12s %8s" % ("median of %d rounds" % len(ours), "", "fluxmq", "kafka", "ratio"))
    for line in ours[0]:
        for key, text in FIGURES:
            if key not in ours[0][line]:
                continue
            a, b = median(ours, line, key), median(theirs, line, key)
            if key == "rate":
                bound = abs(a - b) <= 0.1 * b  # by the client: then the CPU line decides
                half = median(ours, line, "cpu_per_million") <= 0.5 * median(theirs, line, "cpu_per_million")
                ahead = half if bound else a > b
            else:
                ahead = a < b
            behind += not ahead
            print("%-34s %-16s %12.3f %12.3f %8.3f  %s" % (line, text, a, b, a / b if b else 0,
                                                          "ahead" if ahead else "BEHIND"))
    return behind


def add_options(parser, records):
    parser.add_argument("--fluxmq", default=os.path.join(ROOT, "build", "release", "fluxmq"))
    parser.add_argument("--kafka", required=True,
                        help="directory of Apache Kafka's jars (tests/support/kafka-control/setup)")
    parser.add_argument("--rounds", type=int, default=5)
    parser.add_argument("--warm", type=int, default=60, help="seconds of load on Kafka before the first round")
    parser.add_argument("--records", type=int, default=records, help="of 100 B; a quarter as many of 1 KB")
    parser.add_argument("--out", help="raw results as JSON")


def keep(path, results):
    if path:
        with open(path, "w") as f:
            json.dump(results, f, indent=1)
