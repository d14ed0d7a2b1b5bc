"""Three nodes built with ThreadSanitizer serve producers, consumers, a group and scrapes.

One node is killed and another is stopped meanwhile. In a second cluster, voters feed observers over TLS, and
the observers change their voters. No node may report a data race.
"""

import subprocess
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

from tests.cluster.operations import observers_test as observers
from tests.support.harness.checks import check
from tests.support.harness.cluster import PATIENCE, Cluster
from tests.support.harness.separate_roles import SeparateRoles
from tests.support.harness.wait import patiently
from tests.support.harness.wire import groups

BINARY = Path(__file__).resolve().parents[3] / "build/tsan/fluxmq"
SUPPRESSIONS = Path(__file__).resolve().parents[2] / "support/tsan.supp"
ENVIRONMENT = {"TSAN_OPTIONS": f"suppressions={SUPPRESSIONS} atexit_sleep_ms=0"}
RECORDS = 3000
# Segments roll, and checkpoints and retention run, several times during the test.
PROPERTIES = {"log.flush.offset.checkpoint.interval.ms": 200, "log.retention.check.interval.ms": 200,
              "offsets.retention.check.interval.ms": 200}


def kcat(c, *arguments, text=None):
    return subprocess.run(["kcat", "-b", c.bootstrap, *arguments], input=text, stdout=subprocess.PIPE, text=True,
                          timeout=5 * PATIENCE, check=True).stdout


def produce(c, topic, codec):
    lines = "".join(f"{n}:{'x' * 500}\n" for n in range(RECORDS))
    kcat(c, "-P", "-t", topic, "-K:", "-z", codec, "-X", "enable.idempotence=true", "-X", "batch.num.messages=20",
         text=lines)


def commit(c, group):
    def committed():
        """the coordinator accepts the commit"""
        node = c.ask(lambda conn: groups.find_coordinator(conn, group))
        return node in c.running() and not any(
            c.ask(lambda conn: groups.commit(conn, group, {("plain", 0): 1}), [node]).values())
    patiently(committed, PATIENCE)


def work(c, rounds_before):
    """Every kind of thread has something to do at the same time."""
    with ThreadPoolExecutor(4) as pool:
        jobs = [pool.submit(produce, c, "plain", "none"), pool.submit(produce, c, "synced", "lz4"),
                pool.submit(lambda: [commit(c, f"g{n}") for n in range(30)]),
                pool.submit(kcat, c, "-C", "-t", "plain", "-o", "beginning", "-q", "-f", "%k\n",
                            "-c", str(RECORDS * (rounds_before + 1)))]
        for i in c.running():
            c.nodes[i].metric("fluxmq_connections_accepted_total")
        read = [job.result() for job in jobs][-1]
    check(len(read.split()) == RECORDS * (rounds_before + 1), f"round {rounds_before + 1}: every record is read")


def stop_without_race(c, i):
    code = c.stop(i)
    _, found, report = Path(c.nodes[i].log_path).read_text(errors="replace").partition("ThreadSanitizer")
    check(code == 0 and not found, f"node {i} stops cleanly and reports no race", f"{code} {report[:5000]}")


@pytest.mark.build("tsan", "fluxmq")
@pytest.mark.heavy
def test_no_data_race():
    check(b"__tsan_init" in BINARY.read_bytes(), "the binary is built with ThreadSanitizer")
    with Cluster(fluxmq=BINARY, properties=PROPERTIES, environment=ENVIRONMENT) as c:
        c.start()
        c.create("plain", 6, configs={"segment.ms": "100"})
        c.create("synced", 3, configs={"flush.messages": "1"})
        work(c, 0)
        c.wait_in_sync()
        leader = c.raft_leader()
        c.kill(leader)
        work(c, 1)
        c.start([leader])
        work(c, 2)
        for i in c.nodes:
            stop_without_race(c, i)


@pytest.mark.build("tsan", "fluxmq")
@pytest.mark.heavy
def test_no_data_race_in_the_feed(tmp_path):
    with SeparateRoles(3, 2, fluxmq=BINARY, workers=1, environment=ENVIRONMENT) as c:
        observers.secure(c, tmp_path)
        observers.start(c)
        observers.wait_until_spread(c)
        for broker in c.brokers:
            observers.commit(c, broker, 100)
        leader = c.raft_leader()
        stop_without_race(c, leader)
        c.launch([leader])
        observers.wait_for_ready_route(c.nodes[leader])
        observers.wait_until_spread(c)
        observers.commit(c, c.brokers[0], 100)
        for i in c.brokers[:1] + c.controllers + c.brokers[1:]:
            stop_without_race(c, i)
