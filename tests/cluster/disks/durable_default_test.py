"""With default settings, a power failure of all nodes loses no acknowledged record, and splits no transaction."""

import pytest

from tests.cluster.disks.power_cut_test import read
from tests.cluster.disks.stalled_start_test import UNCLEAN_ELECTIONS
from tests.cluster.operations.tool import Tool
from tests.cluster.transactions.asking import ask, start
from tests.runner.options import Option
from tests.support.harness.block_device import CLOUD
from tests.support.harness.cluster import UNSYNCED, UNSYNCED_NODE
from tests.support.harness.wait import patiently
from tests.support.harness.wire import groups, txn
from tests.support.harness.wire import kafka as wire

OPTIONS = {"opt_out": Option(False, "let the nodes opt out of synced writes; the tests must find losses and fail")}
pytestmark = pytest.mark.root

INPUT, OUTPUT = ("orders", 0), ("t", 0)


def started(disk_cluster, nodes, options):
    cluster = disk_cluster(nodes, UNSYNCED_NODE if options.opt_out else {}, disk=CLOUD | {"write_cache": True})
    cluster.start()
    return cluster


def cut_and_start(cluster):
    cluster.power_cut()
    cluster.start()
    cluster.wait_in_sync()
    cluster.wait_serving()


@pytest.mark.parametrize("acks", [-1, 1])
def test_the_only_copy_survives(disk_cluster, options, acks):
    cluster = started(disk_cluster, 1, options)
    cluster.create("t", 1, 1)
    cluster.wait_serving()
    values = [b"order %d" % n for n in range(200)]
    with cluster.nodes[1].connect() as conn:
        for first in range(0, len(values), 10):
            wire.produce(conn, "t", 0, wire.encode_batch([(None, v, ()) for v in values[first:first + 10]]), acks)
        cut_and_start(cluster)
    assert cluster.ask(lambda conn: read(conn, 0)) == list(enumerate(values))


def coordinator_of(cluster, name):
    def find(conn):
        error, node = txn.find_coordinator(conn, name)
        if error:
            raise wire.KafkaError(error)
        return node
    return cluster.nodes[cluster.ask(find)]


def process(cluster, inputs, transactions):
    """Makes an output of each input, and commits the group's offset in the same transaction."""
    group_node = cluster.nodes[cluster.ask(lambda conn: groups.find_coordinator(conn, "billing"))]
    with (cluster.nodes[cluster.leader("t")].connect() as conn, group_node.connect() as group,
          coordinator_of(cluster, "billing").connect() as coordinator):
        producer, done = start(coordinator, "billing"), 0
        for _ in range(transactions):
            assert ask(txn.add_partitions, coordinator, producer, [OUTPUT]) == {OUTPUT: 0}
            for value in inputs[done:done + len(inputs) // transactions]:
                assert ask(txn.produce, conn, producer, OUTPUT, done, value) == 0
                done += 1
            assert ask(txn.add_offsets, coordinator, producer, "billing") == 0
            assert ask(txn.commit_offsets, group, producer, "billing", {INPUT: done}) == {INPUT: 0}
            assert ask(txn.end, coordinator, producer, True)[0] == 0


@pytest.mark.parametrize("transactions", [1, 10])
@pytest.mark.parametrize("configs", [None, UNSYNCED], ids=["default", "unsynced"])
def test_committed_offsets_have_their_output(disk_cluster, options, transactions, configs):
    cluster = started(disk_cluster, 3, options)
    cluster.create("orders")
    cluster.create("t", configs=configs)
    cluster.wait_serving()
    orders = [b"order %d" % n for n in range(40)]
    with cluster.nodes[cluster.leader("orders")].connect() as conn:
        wire.produce(conn, *INPUT, wire.encode_batch([(None, order, ()) for order in orders]))
    process(cluster, orders, transactions)
    cut_and_start(cluster)

    def settled_output():
        with cluster.nodes[cluster.leader("t")].connect() as conn:
            values, is_settled = txn.read_committed(conn, OUTPUT)
        return is_settled and [values]
    assert patiently(settled_output, what="the markers of the transactions")[0] == orders

    def committed(conn):
        with cluster.nodes[groups.find_coordinator(conn, "billing")].connect() as coordinator:
            error, offsets = groups.fetch(coordinator, "billing", [INPUT], stable=True)
        if error := error or offsets[INPUT][0]:
            raise wire.KafkaError(error)
        return offsets[INPUT][1]
    assert cluster.ask(committed) == len(orders)
    if configs is None:
        assert not any("may have lost the end of its log" in node.log_since_start() for node in cluster.nodes.values())


@pytest.mark.slow
@pytest.mark.old_release(21)
def test_existing_partitions_become_durable_with_the_level(disk_cluster, fluxmq, old_fluxmq):
    """There are more partitions than one command marks."""
    def write(value):
        cluster.wait_serving()
        cluster.ask(lambda conn: wire.produce(conn, "t", 0, wire.encode_batch([(None, value, ())])))

    def is_quiet():
        """a second without a metadata command"""
        indexes.append(node.metric("fluxmq_raft_applied_index"))
        return indexes[-1] == indexes[-2]

    cluster = disk_cluster(1, fluxmq=old_fluxmq, disk={"write_cache": True})
    node, indexes = cluster.nodes[1], [-1]
    cluster.start()
    cluster.create("t", 600, 1)
    write(b"old")
    assert cluster.stop(1) == 0
    node.binary = fluxmq
    cluster.start()
    write(b"upgraded")
    assert b"wait for the disks" in Tool(fluxmq, cluster.bootstrap).out("feature", "upgrade", "--yes")
    patiently(is_quiet, pause=1)
    write(b"raised")
    cut_and_start(cluster)
    assert cluster.ask(lambda conn: read(conn, 0)) == list(enumerate([b"old", b"upgraded", b"raised"]))
    assert node.metric(UNCLEAN_ELECTIONS) == 0
