"""Every broker of a cluster with tiered topics has the store (TS11), and a copy does not own the bucket (TS9)."""

import shutil
import subprocess
from collections.abc import Callable

from tests.cluster.tier.tiered_cluster import TieredCluster
from tests.support.harness.wait import patiently
from tests.support.harness.wire import kafka as wire

INVALID_CONFIG = 40


def test_a_broker_without_the_store_waits(start_tiered: Callable[..., TieredCluster]) -> None:
    c = start_tiered(nodes=3)
    c.create_tiered("t", replicas=[[3, 1, 2]], replication_factor=-1)
    c.fill("t", mib=0.1)
    c.kill(3)
    c.nodes[3].properties["remote.log.storage.system.enable"] = "false"
    c.launch([3])
    patiently(lambda: "Broker 3 has no tiered storage" in c.nodes[3].log_since_start(), what="the refusal")
    patiently(lambda: c.leader("t", by=1) in (1, 2), what="another leader")
    assert 3 not in c.partitions(["t"], by=1)["t", 0].isr
    with c.nodes[1].connect() as conn:
        assert wire.delete_topics(conn, ["t"]) == {"t": 0}

    c.nodes[3].wait_ready(c.patience)
    patiently(lambda: "tier_folder_retired" in c.cli("events", "--json").stdout, what="the event")
    with c.nodes[1].connect() as conn:
        topic = wire.Topic("u", 1, {"remote.storage.enable": "true"})
        error, message, _ = wire.create_topics(conn, [topic], check=False)["u"]
    assert error == INVALID_CONFIG
    assert "disabled in broker 3" in message


def test_a_copy_on_new_addresses_writes_nothing(tiered: TieredCluster, fluxmq: str) -> None:
    tiered.create_tiered("t")
    tiered.fill("t", mib=1.2)
    tiered.wait_offloaded("t")
    tiered.stop(1)
    directory = tiered.nodes[1].log_dirs[0]
    plan = subprocess.run([fluxmq, "repair", "--sole-voter", directory], capture_output=True, text=True,
                          stdin=subprocess.DEVNULL, timeout=300, check=False)
    assert "until you run `fluxmq tier claim`" in plan.stdout + plan.stderr

    keys = set(tiered.store.keys(".*"))
    with TieredCluster(tiered.store, 1, fluxmq=fluxmq) as copy:
        shutil.copytree(directory, copy.nodes[1].log_dirs[0], dirs_exist_ok=True)
        copy.start()
        copy.fill("t", mib=1.2)
        log = copy.nodes[1].log_since_start
        patiently(lambda: "so it may be a copy" in log() or set(tiered.store.keys(".*")) != keys, what="a round")
        assert set(tiered.store.keys(".*")) == keys
