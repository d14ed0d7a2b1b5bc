"""A roll holds no append, although the kernel can take long to truncate the rolled segment (U7)."""

from tests.cluster.faults.disk_test import build_faultio
from tests.support.harness.cluster import Cluster
from tests.support.harness.wait import patiently
from tests.support.harness.wire import kafka as wire

BATCH = wire.encode_batch([(None, b"v" * 300_000, ())])  # A segment takes three.


def test_appends_go_on_while_the_rolled_segment_is_trimmed(fluxmq, tmp_path):
    """Both replicas must have each record, so this also holds for the follower."""
    rule, hits = tmp_path / "rule", tmp_path / "hits"
    hits.touch()
    environment = {"FAULTIO": str(rule), "FAULTIO_HITS": str(hits), "LD_PRELOAD": build_faultio(tmp_path)}
    # With long sessions, the held call does not count as a stalled disk.
    properties = {"min.insync.replicas": 2, "broker.session.timeout.ms": 600_000}
    with Cluster(2, properties, fluxmq=fluxmq, environment=environment) as c:
        c.start()
        c.create("t", replicas=[[1, 2]], configs={"segment.bytes": str(1 << 20)})
        c.wait_serving()
        with c.nodes[1].connect() as conn:
            for _ in range(3):
                wire.produce(conn, "t", 0, BATCH)
            # The segment's last preallocation may still run. It must pass, because appends wait for it (U4).
            rule.write_text(f"slow-flush 600000 t-0/{0:020}.log")
            assert wire.produce(conn, "t", 0, BATCH).base_offset == 3
            patiently(lambda: hits.stat().st_size >= 2, what="the held calls")
            for offset in range(4, 12):
                assert wire.produce(conn, "t", 0, BATCH).base_offset == offset
