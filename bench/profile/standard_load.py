"""The load of `./dev flame` and `./dev pgo`: librdkafka against three nodes with replication factor 3."""

from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass

from bench.runner.clients import Clients
from bench.runner.servers import Server
from tests.support.harness import provision
from tests.support.harness.cluster import Cluster


@dataclass(frozen=True)
class Load:
    """Writes records with acks=all to a new topic, and then reads them all back."""

    what: str
    partitions: int
    settings: str  # of bench/load/rdkafka_load.c

    def run(self, server: Server) -> float:
        """Returns the CPU seconds of the nodes."""
        with server.topic(self.partitions, balanced=True) as topic, server.cost() as cost:
            server.rdkafka("produce", topic, *self.settings.split())
            server.rdkafka("consume", topic)
        return cost.cpu_s


LOADS = {
    "large": Load("100 B records in large batches", 6, "records=1000000"),
    "lz4": Load("100 B records in large lz4 batches", 6, "records=1000000 compression.type=lz4"),
    "spread": Load(
        "small batches over 100 partitions", 100, "records=100000 size=200 run=1 queue.buffering.max.messages=500"
    ),
    "single": Load("one record in each request", 6, "records=50000 batch.num.messages=1 linger.ms=0"),
}


@contextmanager
def three_nodes(binary: str | None) -> Iterator[Server]:
    """Without a binary, this builds the release."""
    provision.install("librdkafka-dev", "libmimalloc-dev")
    tools = provision.build("release", "rdkafka_load", *([] if binary else ["fluxmq"]))
    with Cluster(3, {"log.segment.delete.delay.ms": 100}, fluxmq=binary or tools / "fluxmq", workers=1) as cluster:
        cluster.start()
        yield Server("fluxmq", cluster, Clients(tools, tools, None))
