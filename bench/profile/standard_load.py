"""The load of `./dev flame` and `./dev pgo`: librdkafka against three nodes with replication factor 3."""

import subprocess
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path

from tests.support.harness.wire import kafka as wire
from tests.support.harness.cluster import Cluster

ROOT = Path(__file__).resolve().parent.parent


@dataclass(frozen=True)
class Load:
    """Writes records with acks=all to a new topic, and then reads them all back."""

    what: str
    mode: str  # of bench/load/rdkafka_load.c
    partitions: int
    records: int
    record_bytes: int
    settings: tuple[str, ...] = ()


LOADS = {
    "large": Load("100 B records in large batches", "produce", 6, 1_000_000, 100),
    "lz4": Load("100 B records in large lz4 batches", "produce", 6, 1_000_000, 100, ("compression.type=lz4",)),
    "spread": Load("small batches over 100 partitions", "spread", 100, 100_000, 200,
                   ("queue.buffering.max.messages=500",)),
    "single": Load("one record in each request", "produce", 6, 50_000, 100, ("batch.num.messages=1", "linger.ms=0")),
}


class LoadedCluster:
    def __init__(self, cluster: Cluster, client: Path) -> None:
        self.cluster, self.client, self.topics_made = cluster, client, 0

    @contextmanager
    def topic_for(self, load: Load) -> Iterator[str]:
        """The topic is deleted afterwards, so that the next load reuses its memory."""
        self.topics_made += 1
        name = f"load-{self.topics_made}"
        self.cluster.create(name, load.partitions)
        yield name
        self.cluster.ask(lambda conn: wire.delete_topics(conn, [name]))

    def run(self, load: Load, topic: str) -> None:
        where = [self.cluster.bootstrap, topic, str(load.partitions), str(load.records)]
        # Without this setting, librdkafka waits up to a second before it connects to the leaders.
        eager = "enable.sparse.connections=false"
        produce = [load.mode, *where, str(load.record_bytes), eager, *load.settings]
        for arguments in (produce, ["consume", *where, eager, "fetch.wait.max.ms=10"]):
            subprocess.run([self.client, *arguments], stdout=subprocess.DEVNULL, check=True, timeout=300)


@contextmanager
def loaded_cluster(binary: str) -> Iterator[LoadedCluster]:
    with tempfile.TemporaryDirectory() as folder, Cluster(fluxmq=binary, workers=1) as cluster:
        client = Path(folder, "rdkafka_load")
        subprocess.run(["cc", "-O2", "-o", client, ROOT / "bench/load/rdkafka_load.c", "-lrdkafka"], check=True)
        cluster.start()
        yield LoadedCluster(cluster, client)
