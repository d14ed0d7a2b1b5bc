"""A group begins a new partition at its first record, and keeps an offset while the partition has that position."""

import json
import os
import signal
import struct
import subprocess

import pytest

from tests.cluster.monitoring.offsets import at_coordinator, commit
from tests.cluster.monitoring.unknown_values_test import QUICK_JOINS, by_group
from tests.support.harness import toolchains
from tests.support.harness.cluster import PATIENCE, Cluster
from tests.support.harness.provision import ROOT
from tests.support.harness.wait import patiently
from tests.support.harness.wire import groups, schema
from tests.support.harness.wire import kafka as wire

DAY_S = 86400
QUICK_CHECKS = {**QUICK_JOINS, "offsets.retention.check.interval.ms": 200}
LAG = "fluxmq_consumergroup_lag_sum"


def offsets(cluster, group):
    found = {}

    def is_answered(conn):
        error, partitions = groups.fetch(conn, group)
        found.update({place: offset for place, (_, offset) in partitions.items()})
        return not error
    at_coordinator(cluster, is_answered)
    return found


def write(cluster, topic, partition, values):
    batch = wire.encode_batch([(None, value, []) for value in values])
    patiently(lambda: not cluster.ask(lambda conn: wire.produce(conn, topic, partition, batch, check=False),
                                      ids=[cluster.leader(topic, partition)]).error, PATIENCE)


def grow(cluster, topic, count):
    response = cluster.ask(lambda conn: schema.call(conn, "CreatePartitions", 3, {
        "Topics": [{"Name": topic, "Count": count, "Assignments": None}], "TimeoutMs": 30000}))
    assert response["Results"][0]["ErrorCode"] == 0


def join_classic(conn, group, topic, protocol_type="consumer"):
    subscription = struct.pack(f">hih{len(topic)}si", 0, 1, len(topic), topic.encode(), -1)
    joined = groups.join(conn, group, protocol_type=protocol_type, protocols=[("range", subscription)])
    assert not joined.error


@pytest.fixture
def single(fluxmq):
    with Cluster(1, QUICK_JOINS, fluxmq=fluxmq) as made:
        made.start()
        yield made


def test_each_kind_of_reader_begins_new_partitions_at_their_start(single):
    single.create("orders", replication_factor=1)
    commit(single, "stopped", {("orders", 0): 0})
    with single.nodes[1].connect() as conn:
        join_classic(conn, "classic", "orders")
        join_classic(conn, "no-consumer", "orders", protocol_type="connect")
        assert not groups.consumer_join(conn, "named", "m" * 22, ["orders", "orders-eu"]).error
        assert not groups.consumer_join(conn, "pattern", "m" * 22, [], regex="orders.*").error
        grow(single, "orders", 2)
        single.create("orders-eu", replication_factor=1)
        assert offsets(single, "stopped") == {("orders", 0): 0, ("orders", 1): 0}
        assert offsets(single, "classic") == {("orders", 1): 0}
        assert offsets(single, "no-consumer") == {}
        assert offsets(single, "named") == {("orders", 1): 0, ("orders-eu", 0): 0}
        epoch = groups.consumer_describe(conn, "pattern").members["m" * 22].epoch

        def has_matched():
            """the group with the pattern has an offset in the new topic"""
            nonlocal epoch
            epoch = groups.consumer_heartbeat(conn, "pattern", "m" * 22, epoch).epoch
            return offsets(single, "pattern") == {("orders", 1): 0, ("orders-eu", 0): 0}
        patiently(has_matched, PATIENCE)


CONSUMER = """
import sys
from confluent_kafka import Consumer
consumer = Consumer({"bootstrap.servers": sys.argv[1], "group.id": "g", "topic.metadata.refresh.interval.ms": 1000,
                     "debug": "cgrp"})
consumer.subscribe([sys.argv[2]])
while True:
    if record := consumer.poll(1):
        print(record.value(), flush=True)
"""


@pytest.mark.parametrize("subscription", ["orders", "^orders.*"], ids=["name", "pattern"])
def test_a_waiting_consumer_gets_the_first_record_of_its_topic(single, tmp_path, subscription):
    """librdkafka matches patterns itself, and joins only when one of its topics exists."""
    python, output = f"{toolchains.python_packages(toolchains.Cache())}/bin/python", tmp_path / "output"
    with output.open("wb") as out, subprocess.Popen([python, "-c", CONSUMER, single.bootstrap, subscription],
                                                    stdout=out, stderr=out) as process:
        try:
            patiently(lambda: b"-> up" in output.read_bytes(), PATIENCE, what="a connection to the coordinator")
            process.send_signal(signal.SIGSTOP)
            single.create("orders", replication_factor=1)
            write(single, "orders", 0, [b"the first order"])
            process.send_signal(signal.SIGCONT)
            patiently(lambda: b"the first order" in output.read_bytes(), PATIENCE, what="the first record")
        finally:
            process.kill()


class Days:
    """Moves the monotonic clocks of nodes that have `environment`."""

    def __init__(self, folder):
        self.file, library = folder / "ahead", folder / "clock_ahead.so"
        self.file.write_bytes(bytes(8))
        subprocess.run(["cc", "-shared", "-fPIC", "-I", ROOT, ROOT / "tests/support/preload/clock_ahead.c", "-o",
                        library], check=True)
        self.environment = {"LD_PRELOAD": str(library), "CLOCK_AHEAD": str(self.file)}

    def go_to(self, day):
        with open(self.file, "r+b", buffering=0) as f:
            os.pwrite(f.fileno(), struct.pack("q", day * DAY_S), 0)


@pytest.fixture
def days(tmp_path):
    return Days(tmp_path)


def test_an_offset_stays_until_its_log_has_passed_it(fluxmq, days):
    """Some of the groups have another coordinator than the partition's only replica."""
    passed = [f"passed-{n}" for n in range(6)]
    with Cluster(3, QUICK_CHECKS, fluxmq=fluxmq, environment=days.environment) as cluster:
        cluster.start()
        cluster.create("t", replicas=[[1]], configs={"retention.ms": "-1"})
        write(cluster, "t", 0, [b"x"] * 10)
        for group in passed:
            commit(cluster, group, {("t", 0): 3})
        commit(cluster, "weekly", {("t", 0): 4})
        cluster.ask(lambda conn: wire.delete_records(conn, [("t", [(0, 4)])]), ids=[1])
        assert len(by_group(cluster, LAG)) == 7
        days.go_to(8)
        patiently(lambda: not any(offsets(cluster, group) for group in passed), PATIENCE, what="passed offsets go")
        assert offsets(cluster, "weekly") == {("t", 0): 4}
        assert by_group(cluster, LAG) == by_group(cluster, "kafka_consumergroup_members") == {}
        commit(cluster, "weekly", {("t", 0): 5})
        patiently(lambda: by_group(cluster, LAG) == {"weekly": 5}, PATIENCE, what="the group has a lag again")


def test_an_explicit_retention_has_kafkas_meaning(fluxmq, days):
    with Cluster(1, {**QUICK_CHECKS, "offsets.retention.minutes": 10080}, fluxmq=fluxmq,
                 environment=days.environment) as cluster:
        cluster.start()
        cluster.create("t", replication_factor=1)
        commit(cluster, "weekly", {("t", 0): 0})
        days.go_to(8)
        patiently(lambda: not offsets(cluster, "weekly"), PATIENCE, what="the offset expires")


@pytest.mark.slow
def test_the_longest_unused_groups_make_room(fluxmq, days):
    """Each group has 3 MiB, and the limit of unused groups is 384 MiB."""
    partitions = {("t", p): 0 for p in range(98)}
    with Cluster(1, {**QUICK_CHECKS, "offset.metadata.max.bytes": 32000}, fluxmq=fluxmq,
                 environment=days.environment) as cluster:
        node = cluster.nodes[1]
        cluster.start()
        cluster.create("t", partitions=len(partitions), replication_factor=1)
        names = [f"g{n:03}" for n in reversed(range(130))]
        for name in names:
            at_coordinator(cluster, lambda conn, name=name: not any(
                groups.commit(conn, name, partitions, metadata="x" * 32000).values()))
        assert set(cluster.ask(groups.list_groups)) == set(names)
        days.go_to(8)
        command = [node.binary, "events", "--kind", "groups_evicted", "--json", "-b", node.bootstrap]
        patiently(lambda: json.loads(subprocess.check_output(command))["events"], PATIENCE, what="an event")
        patiently(lambda: set(cluster.ask(groups.list_groups)) == set(names[2:]), PATIENCE, what="two groups go")
