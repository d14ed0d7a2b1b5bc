"""A partition moves from node to node, throttled and not, by the stock kafka-reassign-partitions.

    throttled   --execute --throttle: the bytes per second are about those asked for, from the first
                to the last; meanwhile another partition, of the same two nodes, is written with
                acks=all as if nothing was
    leader      the same with the configuration of the leader's side alone, and
    follower    with that of the follower's side alone: each holds by itself
    verified    --verify after each: no configuration of the throttle is left
    free        --execute alone: much faster
    written     throttled, while the partition itself is written with acks=all: no write waits for it

The bounds are wide: this is a property, no measurement. The untimed test checks only what a busy
machine cannot change: no move is too fast, and writes complete while a move is all but halted.
"""

import contextlib
import functools
import json
import os
import time

import pytest

from tests.runner.options import KAFKA_BROKER, Option
from tests.support.harness import broker as brokers
from tests.support.harness.wire import kafka as wire
from tests.support.harness.checks import check, say
from tests.support.harness.cluster import Cluster
from tests.support.harness.wait import eventually, patiently
from tests.support.harness.stock_tools import TOOLS, ToolRunner

OPTIONS = {"plant": Option(False, "leave the throttle out; the test must fail"), "kafka_broker": KAFKA_BROKER}
MB = 1000000
MOVING = 60 * MB
BESIDE = 30 * MB
THROTTLE = 5 * MB
UNLIMITED = 1000 * MB
NOT_LEADER_OR_FOLLOWER = 6
BOUNDS = 0.5, 1.3  # of what is asked for


@functools.cache
def large_batch():
    return wire.encode_batch([(b"key", os.urandom(500000), ())])


def write(c, topic, size):
    """-> (seconds, those of the slowest batch)"""
    slowest, began = 0, time.monotonic()
    with c.nodes[c.leader(topic)].connect() as conn:
        for _ in range(size // len(large_batch())):
            asked = time.monotonic()
            wire.produce(conn, topic, 0, large_batch())
            slowest = max(slowest, time.monotonic() - asked)
    return time.monotonic() - began, slowest


class Mover:
    def __init__(self, c, runner):
        self.c, self.runner, self.node = c, runner, 1
        self.plan = os.path.join(c.nodes[1].dir, "plan.json")
        self.tool("reassign", "--list")  # the first run of a tool takes seconds: not within a move

    def tool(self, name, *args):
        """-> what it printed"""
        class_name, bootstrap = TOOLS[name]
        code, out, err = self.runner.run(class_name, "", [bootstrap, self.c.bootstrap, *args])
        check(code == 0, "%s %s" % (name, " ".join(a for a in args if a.startswith("--"))), out + err)
        return out

    def begin(self, *throttle):
        """On to the next node."""
        self.node = self.node % 3 + 1
        with open(self.plan, "w") as f:
            json.dump({"version": 1, "partitions": [
                {"topic": "moving", "partition": 0, "replicas": [self.node]}]}, f)
        self.began = time.monotonic()
        self.tool("reassign", "--execute", "--reassignment-json-file", self.plan, *throttle)

    def is_over(self):
        """the partition where it is to go, and nowhere else"""
        p = self.c.partitions(["moving"])["moving", 0]
        return p.replicas == [self.node] and p.isr == [self.node]

    def end(self):
        """-> seconds since begin()"""
        patiently(self.is_over, 2 * self.c.patience, pause=0.05)
        return time.monotonic() - self.began


def holds(took, throttle):
    least, most = BOUNDS
    rate = MOVING / took
    return check(least * throttle < rate < most * throttle,
                 "%d MB moved in %.1f s: the throttle of %d MB/s holds, and is used" % (
                     MOVING // MB, took, throttle // MB), "%.1f MB/s" % (rate / MB))


def throttled(c, mover, plant):
    mover.begin(*([] if plant else ["--throttle", str(THROTTLE)]))
    took, slowest = write(c, "beside", BESIDE)
    say("%d MB beside it in %.1f s, %.1f MB/s, the slowest batch in %.0f ms" % (
        BESIDE // MB, took, BESIDE / took / MB, 1000 * slowest))
    check(not mover.is_over(), "it takes longer than what is written beside it")
    check(BESIDE / took > 2 * THROTTLE and slowest < 1, "no other partition waits for the throttle",
          (took, slowest))
    rates = []
    while not mover.is_over():
        if c.nodes[1].binary:
            rates.append(c.nodes[2].metric("kafka_server_followerreplication_byte_rate"))
        time.sleep(0.2)
    took = mover.end()
    holds(took, THROTTLE)
    if c.nodes[1].binary:
        check(rates and 0.5 * THROTTLE < min(rates) and max(rates) < 1.5 * THROTTLE,
              "and all the time, as the metric says", rates)
    return took


def one_side(mover, side, throttle):
    """-> the seconds of the move"""
    for i in mover.c.nodes:
        mover.tool("configs", "--alter", "--entity-type", "brokers", "--entity-name", str(i),
                   "--add-config", "%s.replication.throttled.rate=%d" % (side, throttle))
    mover.tool("configs", "--alter", "--entity-type", "topics", "--entity-name", "moving",
               "--add-config", "%s.replication.throttled.replicas=*" % side)
    mover.begin()
    return mover.end()


def written(c, mover):
    rate, sent, slowest = 4 * MB, 0, 0
    batch = wire.encode_batch([(b"key", os.urandom(rate // 100), ())])
    mover.begin("--throttle", str(2 * THROTTLE))
    began = time.monotonic()
    with c.nodes[c.leader("moving")].connect() as conn:
        while True:
            asked = time.monotonic()
            try:
                wire.produce(conn, "moving", 0, batch)
            except wire.KafkaError as e:
                check(e.code == NOT_LEADER_OR_FOLLOWER, "written until it has moved", e)
                break
            sent += len(batch)
            slowest = max(slowest, time.monotonic() - asked)
            time.sleep(max(0, began + sent / rate - time.monotonic()))
    check(slowest < 1, "%.0f MB written to it in %.1f s, the slowest batch in %.0f ms" % (
        sent / MB, time.monotonic() - began, 1000 * slowest))
    mover.end()


def verified(mover):
    out = mover.tool("reassign", "--verify", "--reassignment-json-file", mover.plan)
    check("Reassignment of partition moving-0 is completed" in out and
          "Clearing topic-level throttles on topic" in out, "the move is verified", out)
    for args in (["--entity-type", "topics", "--entity-name", "moving"],
                 *(["--entity-type", "brokers", "--entity-name", str(i)] for i in mover.c.nodes)):
        out = mover.tool("configs", "--describe", *args)
        check("throttled" not in out, "no throttle is left at %s %s" % (args[1], args[3]), out)


def free(mover, throttled_took):
    mover.begin()
    took = mover.end()
    check(took < throttled_took / 3, "%d MB moved in %.1f s: without a throttle it is much faster" % (
        MOVING // MB, took), throttled_took)


def halted(c, mover, plant):
    """At this throttle, the move would take minutes."""
    mover.begin(*([] if plant else ["--throttle", "1000"]))
    write(c, "beside", BESIDE)
    check(not eventually(mover.is_over, 1), "no other partition waits for the throttle")
    write(c, "moving", 2 * MB)
    check(not eventually(mover.is_over, 1), "no write to the moving partition waits for the throttle")
    mover.tool("reassign", "--execute", "--additional", "--reassignment-json-file", mover.plan,
               "--throttle", str(UNLIMITED))
    mover.end()


@pytest.fixture
def mover(options):
    with contextlib.closing(ToolRunner(options.kafka)) as runner, Cluster(**brokers.broker_choice(options)) as c:
        c.start()
        c.create("moving", replicas=[[1]])
        c.create("beside", replicas=[[1, 2]])
        write(c, "moving", MOVING)
        yield Mover(c, runner)
        print("\n".join(b.log_tail() for b in c.nodes.values()))


@pytest.mark.kafka
def test_untimed(options, mover):
    for side in ("leader", "follower"):
        took = one_side(mover, side, UNLIMITED if options.plant else 2 * THROTTLE)
        check(MOVING / took < BOUNDS[1] * 2 * THROTTLE, "the throttle of the %s holds by itself" % side, took)
        verified(mover)
    mover.begin()  # back to the node that leads the other partition
    mover.end()
    halted(mover.c, mover, options.plant)
    verified(mover)


@pytest.mark.slow
@pytest.mark.alone
@pytest.mark.kafka
def test_timed(options, mover):
    took = throttled(mover.c, mover, options.plant)
    verified(mover)
    for side in ("leader", "follower"):
        holds(one_side(mover, side, 2 * THROTTLE), 2 * THROTTLE)
        verified(mover)
    free(mover, took)
    written(mover.c, mover)
    verified(mover)
