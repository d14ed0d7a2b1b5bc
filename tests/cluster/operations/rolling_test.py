"""Every node of three is restarted in turn, again and again, beside applications that write.

librdkafka and the official Java client write at least 5,000 records a second each, idempotent,
with their default retries. A node is stopped, started again, and the next one follows as soon as
every replica is in sync. In each round one node, another each time, is killed instead (kill -9).

What must hold: no application is told of an error, but for those of a kill; none waits as long as
for a node that falls silent (of the control that is only shown); every stop ends with exit code 0;
and the logs are as acknowledged (rules NL1 to NL4 in tests/support/harness/load/noted.py).
The untimed form judges neither the waits nor the rate, and writes less.

librdkafka doubles its pause with each connection to a node, up to 10 s, and nodes come back here
within a second. So with its defaults it may wait that long after each restart, whatever the cluster
does. A second one, whose pause is 0.2 s at most, is held to the same bound as the other clients.
"""

import os
import tempfile
import time
from collections import namedtuple

import pytest

from tests.cluster.operations.timing import untimed_and_timed
from tests.runner.options import KAFKA_BROKER, Option
from tests.support.harness import broker as brokers
from tests.support.harness import checks
from tests.support.harness.checks import check
from tests.support.harness.cluster import Cluster
from tests.support.harness.load.noted import NotedLoad, Tools, check_logs, plant

OPTIONS = {"rounds": Option(3, "how often each node is restarted"),
           "clients": Option(["librdkafka", "java"], "who writes", nargs="+", choices=["raw", "librdkafka", "java"]),
           "plant": Option(None, "falsify one thing; the test must fail", choices=["error", "offset", "replica"]),
           "kafka_broker": KAFKA_BROKER}
PARTITIONS, INTERVAL_MS, UNTIMED_INTERVAL_MS = 60, 10, 50
RATE_MIN = 5000
KILL_ERRORS_S = 10.0  # after a kill, errors for the application may be its
SESSION_S = 3.0       # broker.session.timeout.ms
Application = namedtuple("Application", "client settings backoff_s")  # backoff_s: beyond the bound
APPLICATIONS = {"raw": Application("raw", [], 0),
                "java": Application("java", [], 0),
                "librdkafka": Application("librdkafka", [], 10),
                "librdkafka-eager": Application("librdkafka", ["reconnect.backoff.max.ms=200"], 0)}


def restart(c, node, kill):
    began = time.monotonic()
    if kill:
        c.kill(node)
    else:
        code = c.stop(node)
        if code not in (0, 143 if c.nodes[node].jars else 0):
            check(False, "node %d ends with exit code 0" % node, code)
    down = time.monotonic()
    c.start([node])
    up = time.monotonic()
    c.wait_in_sync()
    print("      node %d %s in %.0f ms, back after %.0f ms, in sync %.0f ms later" % (
        node, "killed" if kill else "stopped", 1000 * (down - began), 1000 * (up - down),
        1000 * (time.monotonic() - up)), flush=True)
    return began


def judge_times(c, loads, steps):
    ends = [at for at, _, _ in steps[1:]] + [float("inf")]
    for load in loads:
        backoff_s = APPLICATIONS[load.topic].backoff_s
        for (at, node, kill), end in zip(steps, ends):
            # A restart may move a partition from one node's back-off into that of the next.
            gap, partition = load.gap(at, end, counted_from=at if backoff_s else 0)
            check(gap < SESSION_S + backoff_s or c.nodes[node].jars,
                  "%s, node %d %s: no acknowledgement for %.0f ms at most%s" % (
                      load.topic, node, "killed" if kill else "stopped", 1000 * gap,
                      " since then (%.0f ms in all)" % (1000 * load.gap(at, end)[0])
                      if backoff_s else ""),
                  "partition %d" % partition)
        check(load.rate() >= RATE_MIN, "%s: %d records, %.0f a second" % (
            load.topic, load.records(), load.rate()), "at least %d" % RATE_MIN)


def judge(c, loads, steps, options):
    kills = [at for at, _, kill in steps if kill]
    for load in loads:
        if options.plant:
            plant(options.plant, c, load)
        late = [e for e in load.errors if not any(0 <= e[0] - at < KILL_ERRORS_S for at in kills)]
        check(not late, "%s: the application is told of no error (%d by kills)" % (
            load.topic, len(load.errors) - len(late)), late[:5])
        wrong = check_logs(c, load)
        check(not wrong, "%s: what was acknowledged is there, once, in order, on all replicas" %
              load.topic, wrong[:5])


def restart_in_turn(options, timed):
    kind = brokers.broker_choice(options)
    build = os.path.dirname(os.path.abspath(kind.get("fluxmq", "")))
    chosen = {name: a for name, a in APPLICATIONS.items() if a.client in options.clients}
    with tempfile.TemporaryDirectory(prefix="rolling-") as work, Cluster(**kind) as c:
        tools = Tools(work, build, options.kafka or options.kafka_broker, options.clients)
        c.start()
        loads = []
        try:
            for name, a in chosen.items():
                c.create(name, PARTITIONS)
                loads.append(NotedLoad(tools, a.client, c, name, PARTITIONS,
                                       INTERVAL_MS if timed else UNTIMED_INTERVAL_MS, a.settings))
            for load in loads:
                load.wait_ready()
            steps = []
            for k in range(options.rounds):
                for node in c.nodes:
                    kill = node == k % len(c.nodes) + 1
                    steps.append((restart(c, node, kill), node, kill))
            # Until each back-off is over: to wait for one with the load ended would lower the rate.
            time.sleep(1 + max(a.backoff_s for a in chosen.values()))
            for load in loads:
                load.end()
            if timed:
                judge_times(c, loads, steps)
            judge(c, loads, steps, options)
        except (OSError, brokers.NotReady) as e:
            check(False, "the run", e)
        finally:
            for load in loads:
                load.kill()
        if checks.failed:
            for i, b in c.nodes.items():
                print("--- node %d\n%s" % (i, b.log_tail(60)))


@untimed_and_timed
@pytest.mark.options(rounds=1, clients=["raw"])
def test_raw_client(options, timed):
    restart_in_turn(options, timed)


@pytest.mark.slow
@pytest.mark.alone
@pytest.mark.kafka
def test_stock_clients(options):
    restart_in_turn(options, timed=True)
