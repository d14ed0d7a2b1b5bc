"""Compaction under faults, on real processes.

    kills        A node is killed (-9) while its cleaner has unfinished files. No last value may be lost.
    absent       Keys are deleted while a replica is down. When it returns and leads, they stay deleted.
    uncleanable  A batch cannot be parsed. `fluxmq status` names it, and other partitions are cleaned.
    upgrade      Nothing is cleaned until fluxmq.version is raised, and `fluxmq status` says so.

    ./dev test faults/compaction::test_kills --kills 50
"""

import json
import os
import random
import signal
import struct
import subprocess
import time
from collections import Counter

import pytest

from tests.runner.options import Option, sizes
from tests.support.harness import keyed
from tests.support.harness.broker import Broker
from tests.support.harness.checks import check, say
from tests.support.harness.cluster import PATIENCE, Cluster
from tests.support.harness.wait import patiently
from tests.support.harness.wire import kafka as wire
from tests.support.harness.wire import txn

OPTIONS = {"kills": Option(50, "how often the node is killed"),
           "seed": Option(1, "the seed of the records"),
           "plant": Option(False, "expect a value that was never written; the test must fail")}

COMPACTION_LEVEL = 8
KEYS = 100


def run_tool(options, *args):
    return subprocess.run([options.fluxmq, *args], capture_output=True, text=True, timeout=PATIENCE, check=False)


def status(options, bootstrap):
    """-> the JSON report, or {} if there is none"""
    return json.loads(run_tool(options, "status", "--json", "--bootstrap", bootstrap).stdout or "{}")


def create(broker, name):
    with broker.connect() as conn:
        wire.create_topics(conn, [wire.Topic(name, 1, keyed.EAGER_TOPIC)])
    await_leader(broker, name)
    return keyed.KeyedTopic(name)


def await_leader(broker, name):
    def leads():
        """the node as the partition's leader"""
        with broker.connect() as conn:
            return wire.list_offsets(conn, [(name, [(0, wire.LATEST)])])[name, 0][0] == 0
    patiently(leads, PATIENCE)


# ---------------------------------------------------------------- kills


def unfinished(folder):
    """-> "swap" or "copy" if the cleaner has such files in the folder, else None"""
    names = os.listdir(folder)
    if any(name.endswith(".swap") for name in names):
        return "swap"
    return "copy" if any(name.endswith(".cleaned") for name in names) else None


def freeze_in_round(broker, folder, stages):
    """Watches the folder for a moment. -> the stage in which the process is now stopped, or None"""
    until = time.monotonic() + 0.05
    while time.monotonic() < until:
        if unfinished(folder) not in stages:
            continue
        broker.pause()
        os.waitid(os.P_PID, broker.pid, os.WSTOPPED)
        stage = unfinished(folder)
        if stage in stages:
            return stage
        broker.process.send_signal(signal.SIGCONT)
    return None


def kill_in_round(broker, topic, rng, prefers_swap):
    """Writes until the node is caught in a round, and kills it there. -> the stage"""
    folder = os.path.join(broker.log_dirs[0], topic.name + "-0")
    attempts = 0

    def caught():
        """the node stopped in the middle of a round"""
        nonlocal attempts
        attempts += 1
        topic.write_random(conn, rng, 300, 5000)
        return freeze_in_round(broker, folder, ("swap",) if prefers_swap and attempts < 40 else ("swap", "copy"))
    with broker.connect() as conn:
        stage = patiently(caught, 4 * PATIENCE, 0)
    broker.kill()
    return stage


def wrong_values(conn, topic):
    """As in Kafka, a read that takes longer than delete.retention.ms can see a value and miss its tombstone. So if only
    deleted keys are wrong, they count once the log has stopped changing."""
    earlier, records = None, keyed.read_log(conn, topic.name)
    while records != earlier and keyed.last_values(records).items() > topic.values.items():
        earlier, records = records, keyed.read_log(conn, topic.name)
    return topic.differences(records)


@sizes(short={"kills": 3}, long={})
def test_kills(options):
    rng, stages = random.Random(options.seed), Counter()
    # The throttle makes rounds last long enough to be caught.
    properties = {**keyed.EAGER_BROKER, "log.cleaner.io.max.bytes.per.second": 20e6}
    with Broker(fluxmq=options.fluxmq, properties=properties) as broker:
        broker.start()
        topic, wrong = create(broker, "killed"), {}
        while sum(stages.values()) < options.kills and not wrong:
            stages[kill_in_round(broker, topic, rng, sum(stages.values()) % 2 == 1)] += 1
            broker.start()
            await_leader(broker, topic.name)
            if options.plant:
                topic.values[b"never written"] = b"lost"
            with broker.connect() as conn:
                wrong = wrong_values(conn, topic)
        check(not wrong, "%d kills in a round (%d while it copied, %d while it swapped) lose no last value" % (
            sum(stages.values()), stages["copy"], stages["swap"]), wrong)
        records = keyed.await_compacted(broker, topic.name)
        check(not topic.differences(records), "cleaning goes on, and leaves %d of %d records" % (
            len(records), topic.written), topic.differences(records))
        broker.stop()
        verified = run_tool(options, "verify", "--deep", "--strict", broker.log_dirs[0])
        check(verified.returncode == 0, "fluxmq verify finds nothing", verified.stdout)


# ---------------------------------------------------------------- an absent replica


def write_to_leader(cluster, topic, pairs):
    """Repeats the write after a change of the leader. A duplicate changes no last value."""
    cluster.ask(lambda conn: topic.write(conn, pairs))


def read_replica(cluster, node, topic):
    return cluster.ask(lambda conn: keyed.read_log(conn, topic.name), ids=[node])


def await_holder(options, cluster, node):
    def named():
        """the absent node in the report of fluxmq status"""
        found = status(options, cluster.nodes[cluster.running()[0]].bootstrap).get("compaction", [])
        return [f for f in found if f["topic"] == "users" and "replica on node %d " % node in f["why"]]

    def counted():
        """the absent node in a metric"""
        for i in cluster.running():
            try:
                return cluster.nodes[i].metric('fluxmq_log_cleaner_removal_held_partitions{replica="%d"}' % node)
            except KeyError:
                continue
        return 0
    say(patiently(named, PATIENCE, 0.1)[0]["why"])
    check(patiently(counted, PATIENCE, 0.1) == 1, "fluxmq status and a metric name the absent replica")


def make_leader(cluster, topic, node):
    def leads():
        """the returned node as the leader"""
        cluster.ask(wire.elect_preferred_leaders)
        return cluster.leader(topic.name, by=node) == node
    patiently(leads, PATIENCE, 0.1)


@pytest.mark.light
def test_absent(options):
    users, control = keyed.KeyedTopic("users"), keyed.KeyedTopic("control")
    keys = [b"user-%d" % i for i in range(KEYS)]
    with Cluster(fluxmq=options.fluxmq, properties=keyed.EAGER_BROKER) as cluster:
        cluster.start()
        cluster.create(users.name, configs=keyed.EAGER_TOPIC, replicas=[[3, 1, 2]])
        cluster.create(control.name, configs=keyed.EAGER_TOPIC, replicas=[[1, 2]])
        for topic in (users, control):
            write_to_leader(cluster, topic, [(key, b"personal data") for key in [b"stays", *keys]])
        patiently(lambda: not users.differences(read_replica(cluster, 3, users)), PATIENCE)
        cluster.stop(3)
        for topic in (users, control):
            # A tombstone that ends the log would stay.
            write_to_leader(cluster, topic, [(key, None) for key in keys] + [(b"stays", b"last")])
        # The control was written later, so its tombstones expire after those of the other topic.
        patiently(lambda: all([key for _, key, _ in read_replica(cluster, i, control)] == [b"stays"]
                              for i in (1, 2)), PATIENCE, 0.05)
        await_holder(options, cluster, 3)
        kept = [sum(value is None for _, _, value in read_replica(cluster, i, users)) for i in (1, 2)]
        check(kept == [KEYS, KEYS], "expired tombstones stay while a replica is down", kept)

        cluster.start([3])
        cluster.wait_in_sync()
        make_leader(cluster, users, 3)
        wrong = users.differences(read_replica(cluster, 3, users))
        check(not wrong, "none of %d deleted keys is back when that replica leads" % KEYS, wrong)
        patiently(lambda: all([key for _, key, _ in read_replica(cluster, i, users)] == [b"stays"]
                              for i in cluster.nodes), PATIENCE, 0.05)
        say("the tombstones are gone from all replicas")
        for i in cluster.nodes:
            cluster.kill(i)
        compared = run_tool(options, "verify", "--compare", *(b.log_dirs[0] for b in cluster.nodes.values()))
        check(compared.returncode == 0, "fluxmq verify --compare finds no damage", compared.stdout)


# ---------------------------------------------------------------- what status reports


def spoil_first_record(path):
    """The first record gets a negative length, and its batch a CRC that matches."""
    with open(path, "r+b") as f:
        data = bytearray(wire.split_batches(f.read())[0].data)
        data[wire.BATCH_HEADER] = wire.varint(-5)[0]
        struct.pack_into(">I", data, 17, wire.crc32c(data[21:]))
        f.seek(0)
        f.write(data)


def write_twice(broker, topic):
    with broker.connect() as conn:
        for value in (b"old", b"new"):
            topic.write(conn, [(b"key-%d" % i, value) for i in range(KEYS)])


def test_uncleanable(options):
    with Broker(fluxmq=options.fluxmq, properties={**keyed.EAGER_BROKER, "log.cleaner.threads": 0}) as broker:
        broker.start()
        bad, good = create(broker, "bad"), create(broker, "good")
        write_twice(broker, bad)
        write_twice(broker, good)
        broker.stop()
        spoil_first_record(broker.segments()[0])
        del broker.properties["log.cleaner.threads"]
        broker.start()

        def reported():
            """the partition in the report of fluxmq status"""
            report = status(options, broker.bootstrap)
            return report.get("compaction") and report
        report = patiently(reported, PATIENCE, 0.1)
        say(report["compaction"][0]["why"])
        check([f["topic"] for f in report["compaction"]] == ["bad"] and not report["well"],
              "fluxmq status reports the uncleanable partition", report)
        check(not good.differences(keyed.await_compacted(broker, good.name)), "another partition is cleaned")


@pytest.mark.slow
@pytest.mark.old_release(6)
def test_upgrade(options):
    with Broker(fluxmq=options.old, properties=dict(keyed.EAGER_BROKER)) as broker:
        broker.start()
        topic = create(broker, "older")
        write_twice(broker, topic)
        broker.stop()
        broker.binary = os.path.abspath(options.fluxmq)
        broker.start()
        await_leader(broker, topic.name)
        report = status(options, broker.bootstrap)
        check(report["compaction_needs_upgrade"] and report["well"], "fluxmq status asks for the upgrade", report)
        time.sleep(2)  # many times what a round needs; a slow machine can only hide a failure here
        with broker.connect() as conn:
            check(len(keyed.read_log(conn, topic.name)) == topic.written, "nothing is cleaned below the level")
            check(txn.set_feature(conn, "fluxmq.version", COMPACTION_LEVEL) == 0, "the level is raised")
        check(not topic.differences(keyed.await_compacted(broker, topic.name)), "then the old log is cleaned")
        check(not status(options, broker.bootstrap)["compaction_needs_upgrade"], "and status asks no more")
