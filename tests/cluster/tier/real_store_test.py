"""Three nodes upload to SeaweedFS over TLS, serve the records after a failover and an outage, and delete them."""

from collections.abc import Callable
from pathlib import Path

import pytest

from tests.cluster.tier.commands import result
from tests.cluster.tier.tiered_cluster import S3, TieredCluster
from tests.support.harness.certificates import Authority
from tests.support.harness.object_store import ObjectStore
from tests.support.harness.wait import patiently
from tests.support.harness.wire import kafka as wire


@pytest.mark.slow
def test_a_topic_on_seaweedfs(start_tiered: Callable[..., TieredCluster], tmp_path: Path) -> None:
    def total(metric: str) -> float:
        return sum(c.nodes[i].metric(metric) for i in c.running())

    ca = Authority(tmp_path)
    with ObjectStore(tmp_path / "store", ca.issue("/CN=store", hosts=["127.0.0.1"])) as store:
        c = start_tiered(3, {f"{S3}ca.location": ca.certificate, "remote.log.delete.delay.ms": 1000}, store)
        c.create_tiered("t")
        c.fill("t", 4)
        start = c.wait_offloaded("t")
        leader = c.leader("t")
        c.kill(leader)
        c.check_readable("t")
        c.start([leader])

        store.kill()
        end = c.fill("t", 2)
        c.fill("t", 1.2)
        store.start()
        c.wait_offloaded("t", above=end - 1)
        c.check_readable("t")

        c.on_leader("t", 0, lambda conn: wire.delete_records(conn, [("t", [(0, start)])]))
        patiently(lambda: total("fluxmq_tier_deleted_objects_total") > 0, what="a sweep")
        c.check_readable("t", start=start)
        patiently(lambda: c.cli("tier", "status", "--verify").returncode == 0, pause=1, what="a healthy status")

        c.ask(lambda conn: wire.delete_topics(conn, ["t"]))
        patiently(lambda: store.keys() == ["fluxmq/owner"], 120, 1, "a bucket with only the owner object")
        assert result(c, "tier", "list")["folders"] == []  # SeaweedFS still lists the empty directories.
