"""TS10 with the clients of the matrix: none of them gives up or skips a record while the store fails."""

from collections.abc import Callable
from pathlib import Path

import pytest

from tests.cluster.clients import records
from tests.cluster.clients.driver import Driver
from tests.cluster.clients.scenarios import CANNOT
from tests.cluster.tier.reading import DATA, offload
from tests.cluster.tier.tiered_cluster import TieredCluster
from tests.support.harness import toolchains
from tests.support.harness.wait import patiently

READERS = [name for name in toolchains.CLIENTS if "read" not in CANNOT.get(name, {})]


@pytest.mark.slow
@pytest.mark.parametrize("name", READERS)
def test_a_client_reads_on_after_failures(start_tiered: Callable[..., TieredCluster], name: str,
                                          tmp_path: Path) -> None:
    c = start_tiered(properties={"remote.fetch.max.wait.ms": 200})
    c.create_tiered("t")
    end = c.fill("t", mib=2.5)
    offload(c)
    client = Driver(toolchains.CLIENTS[name](toolchains.Cache()), c.bootstrap, tmp_path / "stderr.log")
    out = tmp_path / "read.jsonl"
    read = {"bootstrap": c.bootstrap, "topic": "t", "partitions": 1, "out": str(out)}
    client.allow(120)
    try:
        c.store.deny("GET", DATA)
        client.send("read", **read)
        patiently(lambda: c.nodes[1].metric("fluxmq_tier_read_failures_total") >= 5 or client.has_answered())
        c.store.heal()
        client.receive("read")
        assert [record["offset"] for record in records.load(out)] == list(range(end))
        client.call("read", time=1, **read)
        assert [record["offset"] for record in records.load(out)] == list(range(end))
    finally:
        client.stop()
