"""The ways back to a source that was restored from a backup, and has other records below the cut (RV10)."""

import shutil

from tests.support.harness.cluster_links import Link, end_offsets, produce, two_clusters
from tests.support.harness.wire import kafka as wire


def test_no_way_back_joins_two_histories(fluxmq, tmp_path):
    with two_clusters(fluxmq) as (a, b):
        data = a.nodes[1].log_dirs[0]
        a.create("orders", replication_factor=1)
        produce(a, "orders", [b"early"])
        a.stop(1)
        shutil.copytree(data, tmp_path / "backup")
        a.start()
        produce(a, "orders", [b"before"])
        link = Link(b, a).create()
        link.wait_caught_up(["orders"])
        a.kill(1)
        shutil.rmtree(data)
        shutil.copytree(tmp_path / "backup", data)
        a.start()
        produce(a, "orders", [b"after"])
        link.wait_state("orders", "stopped")
        link.json("failover", "orders", "--yes")
        produce(b, "orders", [b"new"])

        done = link.run("copy-back", "--to", a.bootstrap, "--yes")
        assert done.returncode == 1 and "has other records below its cut 2" in done.stderr

        b.ask(lambda conn: wire.delete_records(conn, [("orders", [(0, 2)])]))
        done = link.run("copy-back", "--to", a.bootstrap, "--yes")
        assert done.returncode == 1 and "cannot be compared" in done.stderr
        done = Link(a, b, "new").create().run("reverse", "--yes")
        assert done.returncode == 1 and "cannot be matched" in done.stdout
        assert end_offsets(a, "orders") == [2]
