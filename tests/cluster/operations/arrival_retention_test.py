"""Retention by time deletes a record only when it has also been in the cluster for that long."""

import json
import subprocess
import time

import pytest

from tests.support.harness.cluster import BY_TIMESTAMPS, Cluster
from tests.support.harness.wait import patiently
from tests.support.harness.wire import kafka as wire

OFTEN = {"log.retention.check.interval.ms": 100}
MONTH_AGO_MS = int(time.time() - 30 * 86400) * 1000
RETENTION_S = 8


def on_leader(c, topic, question):
    def attempt(_):
        with c.nodes[c.leader(topic)].connect() as conn:
            return question(conn)
    return c.ask(attempt)


def backfill(c, topic):
    batch = wire.encode_batch([(None, b"event", ())] * 10, timestamp_ms=MONTH_AGO_MS)
    on_leader(c, topic, lambda conn: wire.produce(conn, topic, 0, batch))


def start_offset(c, topic):
    def question(conn):
        error, _, offset = wire.list_offsets(conn, [(topic, [(0, wire.EARLIEST)])], 9)[topic, 0]
        if error:
            raise wire.KafkaError(error, "ListOffsets")
        return offset
    return on_leader(c, topic, question)


def planned_loss(c, topic, setting):
    words = ["config", "set", "--topic", topic, setting, "--dry-run", "--json", "--bootstrap-server", c.bootstrap]
    done = subprocess.run([c.nodes[1].binary, *words], capture_output=True, timeout=60, check=True)
    return json.loads(done.stdout)["loss"]["records"]


def await_retention(c, name):
    """Retention has run when it has emptied a topic that goes by timestamps alone."""
    c.create(name, replication_factor=1, configs=BY_TIMESTAMPS)
    backfill(c, name)
    patiently(lambda: start_offset(c, name) == 10, what="retention by timestamps")


@pytest.mark.light
def test_a_backfill_stays_across_restarts_until_the_topic_opts_out(fluxmq):
    with Cluster(1, OFTEN, fluxmq=fluxmq) as c:
        c.start()
        c.create("events", replication_factor=1)
        backfill(c, "events")
        for n, stop in enumerate((c.kill, c.stop)):
            await_retention(c, f"control-{n}")
            stop(1)
            c.start()
        await_retention(c, "control")
        assert start_offset(c, "events") == 0
        c.ask(lambda conn: wire.set_topic_configs(conn, "events", BY_TIMESTAMPS))
        patiently(lambda: start_offset(c, "events") == 10, what="Kafka's rule")


def test_a_new_replica_does_not_begin_the_time_again(fluxmq):
    """If it did, the shorter retention would take the records only after RETENTION_S, which a plan shows."""
    with Cluster(3, OFTEN, fluxmq=fluxmq) as c:
        c.start()
        c.create("events", replicas=[[1]])
        backfill(c, "events")
        time.sleep(RETENTION_S + 1)
        c.ask(lambda conn: [wire.alter_reassignments(conn, {("events", 0): [2]})])
        patiently(lambda: list(c.partitions(["events"])["events", 0].replicas) == [2], what="the move")
        assert start_offset(c, "events") == 0
        time.sleep(1.5)  # The new replica's next tick dates its records.
        assert planned_loss(c, "events", f"retention.ms={RETENTION_S * 1000}") == 10
        assert planned_loss(c, "events", "retention.ms=3600000") == 0
        assert planned_loss(c, "events", "retention.counts.from.arrival=false") == 10
        c.ask(lambda conn: wire.set_topic_configs(conn, "events", {"retention.ms": RETENTION_S * 1000}))
        patiently(lambda: start_offset(c, "events") == 10, what="retention")
