"""With flush.messages=1, the syncs of many partitions run at the same time, within bounds.

The tests hold syncs at a gate (tests/support/preload/sync_gate.c) and count them, so none depends on time.
"""

import contextlib
import subprocess
from pathlib import Path

from tests.support.harness.checks import check
from tests.support.harness.cluster import PATIENCE, Cluster
from tests.support.harness.wait import patiently
from tests.support.harness.wire import kafka as wire

SOURCE = Path(__file__).resolve().parents[2] / "support/preload/sync_gate.c"
BATCH = wire.encode_batch([(None, b"value", ())])
FLUSHERS_MAX = 128
KAFKA_STORAGE_ERROR = 56


class Gate:
    def __init__(self, node):
        self.dir = Path(node.dir) / "gate"
        self.dir.mkdir()
        subprocess.run(["cc", "-shared", "-fPIC", "-o", self.dir / "gate.so", SOURCE], check=True)
        node.environment = {**(node.environment or {}), "SYNC_GATE": str(self.dir),
                            "LD_PRELOAD": str(self.dir / "gate.so")}

    def hold(self, partitions):
        for p in partitions:
            (self.dir / f"t-{p}.hold").touch()

    def release(self, partitions):
        for p in partitions:
            (self.dir / f"t-{p}.hold").unlink()

    def waiting(self):
        return len(list(self.dir.glob("*.waits")))

    def await_syncs(self, count):
        patiently(lambda: self.waiting() >= count, PATIENCE, what=f"{count} syncs at the same time")


def send(conn, partitions):
    conn.send(wire.PRODUCE, 9, wire.produce_body([("t", [(p, BATCH) for p in partitions])]))


def errors(conn):
    return {p.index: p.error for p in wire.read_produce(conn.receive()[-1], 9) if p.error}


@contextlib.contextmanager
def gated(fluxmq, nodes, partitions, properties=None, refuse_threads=False):
    """Yields a cluster with the topic "t", a connection to the leader of all partitions, and the nodes' gates."""
    with Cluster(nodes, properties, fluxmq=fluxmq) as cluster:
        gates = [Gate(node) for node in cluster.nodes.values()]
        cluster.start()
        if refuse_threads:
            (gates[0].dir / "threads.fail").touch()
        cluster.create("t", replicas=[list(cluster.nodes)] * partitions, configs={"flush.messages": "1"})
        with cluster.nodes[1].connect(timeout=PATIENCE) as conn:
            def accepted():
                """a record in every partition"""
                send(conn, range(partitions))
                return not errors(conn)
            patiently(accepted, PATIENCE)
            yield cluster, conn, gates


def test_one_request_syncs_its_partitions_together(fluxmq):
    partitions = range(FLUSHERS_MAX + 12)
    with gated(fluxmq, 1, len(partitions)) as (cluster, conn, [gate]):
        gate.hold(partitions)
        (gate.dir / "t-77.fail").touch()
        send(conn, partitions)
        gate.await_syncs(FLUSHERS_MAX)
        cluster.create("other", 1, 1)
        check(gate.waiting() == FLUSHERS_MAX, "the quorum commits meanwhile, and the further partitions wait")
        gate.release(partitions)
        check(errors(conn) == {77: KAFKA_STORAGE_ERROR}, "only the partition whose sync failed gets an error")


def test_the_requests_of_a_connection_sync_together_on_all_replicas(fluxmq):
    partitions = range(30)
    with gated(fluxmq, 3, len(partitions) + 1) as (cluster, conn, gates):
        for gate in gates:
            gate.hold(partitions)
        for p in partitions:
            send(conn, [p])
        for gate in gates:
            gate.await_syncs(len(partitions))
        with cluster.nodes[1].connect(timeout=PATIENCE) as other:
            send(other, [len(partitions)])
            check(not errors(other), "another partition does not wait for the slow syncs")
        for gate in gates:
            gate.release(partitions)
        check(not any(errors(conn) for _ in partitions), "all requests are acknowledged")


def test_how_many_requests_of_a_connection_may_wait(fluxmq):
    """The last request within the limit writes to partition 1, and the next one to partition 2."""
    unknown = range(10, 110)  # These partitions only make a request large.
    for limit, properties, more in ((1000, {}, ()), (100, {}, unknown),
                                    (100, {"connection.inflight.requests.max": 100}, ())):
        with gated(fluxmq, 1, 3, properties) as (cluster, conn, [gate]):
            gate.hold(range(3))
            for _ in range(limit - 1):
                send(conn, [0])
            send(conn, [1, *more])
            send(conn, [2])
            gate.await_syncs(2)
            cluster.create("other", 1, 1)
            check(gate.waiting() == 2, f"with {properties} and {len(more)} more partitions, {limit} requests start")
            gate.release(range(3))
            check(all(errors(conn).keys() <= set(more) for _ in range(limit + 1)), "all are acknowledged afterwards")


def test_a_node_without_new_threads_still_syncs(fluxmq):
    with gated(fluxmq, 1, 20, refuse_threads=True) as (cluster, _, [gate]):
        check((gate.dir / "threads.refused").exists(), "records are acknowledged although threads were refused")
        check(cluster.nodes[1].stop() == 0, "the node stops cleanly")
