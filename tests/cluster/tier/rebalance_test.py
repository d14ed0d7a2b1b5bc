"""The command and healing weigh a tiered partition by its local bytes, and copy only those."""

import pytest

from tests.cluster.operations.balance_test import planned
from tests.cluster.operations.healing_test import await_report, configure, replicas
from tests.cluster.operations.racks import Site
from tests.cluster.tier.tiered_cluster import MIB
from tests.support.harness.wait import patiently


@pytest.mark.parametrize("mover", ["command", "healing"])
def test_only_local_bytes_count(fluxmq, start_tiered, mover):
    c = start_tiered(3, {"cluster.healing.interval.ms": 200})
    site = Site(fluxmq, c)
    c.create_tiered("t", replicas=[[1]] * 3)
    for partition in range(3):
        c.fill("t", 2.5, partition)
    patiently(lambda: len(c.nodes[1].segments()) == 3, what="only the active segments")
    local = [sum(len(batch.data) for batch in c.read("t", c.first_segment(1, "t", p), p)) for p in range(3)]
    assert 0 < min(local) <= max(local) < MIB
    assert planned(site, "size_bytes") == [sum(local), 0, 0]
    if mover == "command":
        assert sum(local) - site.succeeds("the rebalance", "cluster", "rebalance", "--yes")["copy_bytes"] in local
    else:
        await_report(site, "a plan for the local bytes", lambda r: sum(local) - r["planned_bytes"] in local)
        configure(site, "cluster.healing", "on")
    patiently(lambda: sorted(replicas(site, "t")) == [[1], [2], [3]], what="a partition on each broker")
    assert sorted(planned(site, "size_bytes")) == sorted(local)
    for partition in range(3):
        c.check_readable("t", partition)
