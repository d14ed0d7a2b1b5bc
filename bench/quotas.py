"""bench quotas: how close real clients come to their quota, and what it costs another client.

kcat and Kafka's perf producer each move --seconds worth of their quota as fast as they may. Their
rate is the bytes of values over the wall time of the transfer. Meanwhile a client without a quota
writes to a topic of its own, as it did before they started. The exit code is 1 if a rate is
more than 10 % off its quota.
"""

import argparse
import os
import re
import statistics
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor

from tests.support.harness import stock_tools
from tests.support.harness.wire import quotas as quota_wire
from tests.support.harness.cluster import Cluster

RECORD_BYTES = 1000
QUOTA = 2_000_000


def timed(command: list[str]) -> float:
    began = time.monotonic()
    subprocess.run(command, check=True, stdout=subprocess.DEVNULL, timeout=600)
    return time.monotonic() - began


def java_rate(jars: str, bootstrap: str, records: int) -> float:
    out = subprocess.run(
        [*stock_tools.java(jars), "org.apache.kafka.tools.ProducerPerformance", "--topic", "java",
         "--num-records", str(records), "--record-size", str(RECORD_BYTES), "--throughput", "-1",
         "--producer-props", f"bootstrap.servers={bootstrap}", "client.id=java"],
        check=True, stdout=subprocess.PIPE, text=True, timeout=600).stdout
    return float(re.findall(r"([\d.]+) records/sec", out)[-1]) * RECORD_BYTES


def measure(cluster: Cluster, jars: str, path: str, records: int) -> bool:
    def kcat_rate(client_id: str, *arguments: str) -> float:
        command = ["kcat", "-q", "-b", cluster.bootstrap, "-X", f"client.id={client_id}"]
        return records * RECORD_BYTES / timed([*command, *arguments])

    def free_rate() -> float:
        return statistics.median(kcat_rate("free", "-P", "-t", "free", "-l", path) for _ in range(9))

    limited: dict[str, Callable[[], float]] = {
        "kcat produces": lambda: kcat_rate("writer", "-P", "-t", "written", "-l", path),
        "kcat consumes": lambda: kcat_rate("reader", "-C", "-t", "free", "-c", str(records)),
        "Java produces": lambda: java_rate(jars, cluster.bootstrap, records),
    }
    alone = free_rate()
    with ThreadPoolExecutor() as pool:
        running = {name: pool.submit(run) for name, run in limited.items()}
        time.sleep(5)  # the JVM has started by then
        beside = free_rate()
        shares = {name: future.result() / QUOTA for name, future in running.items()}
    for name, share in shares.items():
        print(f"{name}: {share:.2f} x its quota of {QUOTA / 1e6:g} MB/s")
    print(f"a client without a quota: {alone / 1e6:.0f} MB/s alone, {beside / 1e6:.0f} MB/s beside them")
    return all(abs(share - 1) <= 0.1 for share in shares.values())


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--fluxmq", required=True, help="the binary")
    parser.add_argument("--kafka", required=True, help="the folder of Apache Kafka's jars")
    parser.add_argument("--seconds", type=int, default=30)
    options = parser.parse_args()
    records = options.seconds * QUOTA // RECORD_BYTES
    with tempfile.TemporaryDirectory() as work, Cluster(1, fluxmq=options.fluxmq) as cluster:
        path = os.path.join(work, "records")
        with open(path, "wb") as f:
            f.write((b"x" * RECORD_BYTES + b"\n") * records)
        cluster.start()
        for topic in ("free", "written", "java"):
            cluster.create(topic, 1, 1)
        with cluster.nodes[1].connect() as conn:
            quota_wire.alter(conn, [({"client-id": "writer"}, {"producer_byte_rate": QUOTA}),
                                    ({"client-id": "java"}, {"producer_byte_rate": QUOTA}),
                                    ({"client-id": "reader"}, {"consumer_byte_rate": QUOTA})])
        return 0 if measure(cluster, options.kafka, path, records) else 1


if __name__ == "__main__":
    sys.exit(main())
