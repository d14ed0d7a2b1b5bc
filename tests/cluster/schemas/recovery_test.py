"""A backup of the metadata keeps the schemas, and a restored cluster does not assign the ids that it has lost."""

import shutil
import subprocess
from pathlib import Path

import pytest

from tests.support.harness.cluster import Cluster
from tests.support.harness.registry import Registry

pytestmark = pytest.mark.light

REFERENCE = [{"name": "Part", "subject": "part", "version": 1}]
KEPT = ("/schemas?deleted=true", "/subjects", "/subjects/order/versions", "/subjects/order/versions/1", "/config/order",
        "/subjects/part/versions/1/referencedby", "/subjects/:.known:order/versions/1", "/mode/part")


def record(name, doc="", field_type="int"):
    return {"type": "record", "name": name, "doc": doc, "fields": [{"name": "value", "type": field_type}]}


def fill(registry):
    registry.register("part", record("Part"))
    for doc in ("kept", "deleted"):
        registry.register("order", record("Order", doc, "Part"), references=REFERENCE)
    registry.delete("/subjects/order/versions/2")
    registry.put("/config/order", {"compatibility": "FULL"})
    registry.put("/mode/part", {"mode": "READONLY"})
    registry.register(":.known:order", record("Order"))


def test_restore_keeps_schemas_and_skips_lost_ids(fluxmq, tmp_path):
    backup, subjects = tmp_path / "backup", ("later", ":.known:later", ":.unknown:later")
    with Cluster(nodes=1, fluxmq=fluxmq, registry=True) as cluster:
        node = cluster.nodes[1]
        cluster.start()
        with Registry(node).wait_ready() as registry:
            fill(registry)
            before = {path: registry.get(path) for path in KEPT}
            subprocess.run([fluxmq, "metadata", "backup", backup, "--bootstrap", node.bootstrap], check=True)
            lost = {subject: registry.register(subject, record("Lost")) for subject in subjects}
        cluster.kill(1)
        shutil.rmtree(Path(node.log_dirs[0], "fluxmq-raft"))
        subprocess.run([fluxmq, "metadata", "restore", backup, node.log_dirs[0], "--yes"], check=True)
        cluster.start()
        with Registry(node).wait_ready() as registry:
            assert {path: registry.get(path) for path in KEPT} == before
            assert registry.call("DELETE", "/subjects/order/versions/2?permanent=true")[0] == 200
            for subject in subjects:
                assert registry.register(subject, record("New")) > lost[subject], subject
            assert registry.call("GET", f"/schemas/ids/{lost['later']}")[0] == 404
