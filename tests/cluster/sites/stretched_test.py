"""Runs the guide to one cluster over three sites, with the properties of docs/links/failover.md. It needs root.

Six nodes run in three racks, with a delay between the racks. Under load, the rack of the quorum's leader loses all its
packets, and later gets them back. Every acknowledged record must survive.
"""

import itertools
import random
import re
import statistics
import subprocess
import time
from pathlib import Path

import pytest

from tests.runner.options import Option
from tests.support.harness import netns
from tests.support.harness.wire import kafka as wire
from tests.support.harness.checks import check, say
from tests.support.harness.cluster import Cluster
from tests.support.harness.links import Shape, send_probes, shaped
from tests.support.harness.wait import patiently
from tests.support.harness.load.noted import NotedLoad, Tools, check_logs, plant

OPTIONS = {"plant": Option(False, "falsify one acknowledgement; the test must fail")}
GUIDE = Path(__file__).resolve().parents[3] / "docs" / "links" / "failover.md"
RACKS = {1: "site-a", 2: "site-b", 3: "site-c", 4: "site-a", 5: "site-b", 6: "site-c"}  # 1 to 3 vote
DELAY_S = 0.01  # each way
TOPIC, PARTITIONS = "orders", 12
PATIENCE = 180


def guide_properties():
    block = next(b for b in re.findall(r"```properties\n(.*?)```", GUIDE.read_text(), re.S) if "broker.rack" in b)
    return dict(line.strip().split("=", 1) for line in block.strip().splitlines())


def links(net, lost=None):
    """The clients have no delay, but they cannot reach the lost rack either."""
    shapes = {}
    for a, b in itertools.permutations([netns.CLIENTS, *RACKS], 2):
        racks = {RACKS.get(a), RACKS.get(b)}
        if len(racks) == 2 and lost is not None and lost in racks:
            shapes[a, b] = Shape(loss=1)
        elif len(racks) == 2 and None not in racks:
            shapes[a, b] = Shape(delay_s=DELAY_S)
    return shaped(net, shapes, random.Random(1))


def fluxmq(options, node, *words):
    return subprocess.run([options.fluxmq, *words, "--bootstrap", node.bootstrap], capture_output=True, text=True,
                          timeout=PATIENCE, check=False)


def wait_written(cluster, witness, nodes):
    """Waits until each partition is led by one of these nodes, and has committed further records."""
    first = {}

    def advanced():
        """every partition commits records"""
        done = 0
        for (_, p), info in cluster.partitions([TOPIC], by=witness).items():
            if info.leader not in nodes:
                continue
            error, _, end = cluster.ask(lambda conn, p=p: wire.list_offsets(conn, [(TOPIC, [(p, -1)])]),
                                        ids=[info.leader])[TOPIC, p]
            done += not error and end >= first.setdefault(p, end) + 20
        return done == PARTITIONS
    patiently(advanced, PATIENCE, pause=0.3)


def write_latency_ms(cluster):
    cluster.create("probe")
    cluster.wait_in_sync(["probe"])
    times = []
    with cluster.nodes[cluster.leader("probe")].connect() as conn:
        for _ in range(21):
            batch, began = wire.encode_batch([(None, b"probe", ())]), time.monotonic()
            wire.produce(conn, "probe", 0, batch)
            times.append(time.monotonic() - began)
            time.sleep(4 * DELAY_S)  # the followers' next Fetch is on its way for that long
    return 1000 * statistics.median(times)


def run(options, net, cluster):
    with links(net):
        check(send_probes(net, 1, 2, 1, 0)[1] >= DELAY_S, "packets between the racks are delayed")
        cluster.start()
        cluster.create(TOPIC, PARTITIONS, replication_factor=-1)
        placed = [sorted(RACKS[i] for i in p.replicas) for p in cluster.partitions([TOPIC]).values()]
        check(placed == [sorted(set(RACKS.values()))] * PARTITIONS, "each partition has a replica in each rack", placed)
        say(f"a write with acks=all takes {write_latency_ms(cluster):.0f} ms; a round trip is {2000 * DELAY_S:.0f} ms")
        load = NotedLoad(Tools(cluster.nodes[1].dir, None, clients=["librdkafka"]), "librdkafka", cluster, TOPIC,
                         PARTITIONS, interval_ms=100)
        load.wait_ready()
        lost = RACKS[cluster.raft_leader()]
    left = [i for i, rack in RACKS.items() if rack != lost]
    witness = cluster.nodes[left[0]]
    with links(net, lost):
        lost_at = time.monotonic()
        wait_written(cluster, left[0], left)
        say(f"{lost} is lost, and the other racks serve every partition")
        status = fluxmq(options, witness, "status")
        check(status.returncode == 1 and "nodes: 4 of 6 serve" in status.stdout and " 0 offline, 0 under min ISR"
              in status.stdout, "status reports the missing nodes, and no unavailable partition", status)
        back_at = time.monotonic()
    with links(net):
        cluster.wait_in_sync(timeout=PATIENCE)
        done = fluxmq(options, witness, "cluster", "rebalance", "--leaders-only", "--yes")
        check(done.returncode == 0, f"{lost} is back in sync, and gets its leaders back", done)
        cluster.wait_in_sync(timeout=PATIENCE)
        leaders = {p.leader for p in cluster.partitions([TOPIC]).values()}
        check(leaders - set(left), "it leads partitions again", leaders)
        wait_written(cluster, left[0], RACKS)
        load.end()
        cluster.wait_in_sync(timeout=PATIENCE)
        if options.plant:
            plant("offset", cluster, load)
        check(not load.errors, "the producer saw no error", load.errors[:3])
        wrong = check_logs(cluster, load)
        check(not wrong, f"all {load.records()} acknowledged records are in all three racks", wrong[:5])
        say(f"the longest pause of a partition's writes was {load.gap(lost_at, back_at)[0]:.1f} s")


@pytest.mark.slow
@pytest.mark.root
@pytest.mark.namespaces("net")
def test_stretched(options):
    net = netns.Network(len(RACKS))
    try:
        with Cluster(fluxmq=options.fluxmq, properties=guide_properties(), place=net.place) as cluster:
            for i, rack in RACKS.items():
                (cluster.nodes.get(i) or cluster.add(i)).properties["broker.rack"] = rack
            run(options, net, cluster)
    finally:
        net.remove()
