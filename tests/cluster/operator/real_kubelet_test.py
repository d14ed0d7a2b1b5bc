"""The operator's guide under a real kubelet and containerd. One emulated machine runs the operator and three nodes."""

import contextlib
import json
import os
import platform
import re
import shlex
import socket
import ssl
import time

import pytest

from tests.cluster.containers import guest
from tests.cluster.operator.guest_rig import EXAMPLE, GuestCluster, containers, open_guest_rig
from tests.cluster.operator.hold import hold, write_script
from tests.cluster.operator.marks import SCENARIO
from tests.support.harness import checks
from tests.support.harness.checks import check
from tests.support.harness.cluster import PATIENCE
from tests.support.harness.provision import ROOT

pytestmark = [*SCENARIO, pytest.mark.packages(*guest.PACKAGES),
              pytest.mark.skipif(platform.machine() != "x86_64", reason="the guest runs this machine's x86 programs")]
GUIDE = (ROOT / "docs/deploy/kubernetes-operator.md").read_text()
NODES = ["main-a-0", "main-a-1", "main-a-2"]
# With the defaults, the heartbeats take half of the emulated CPU, and a busy moment starts an election.
SLOW_TIMERS = {"raft.heartbeat.interval.ms": "1000", "controller.quorum.election.timeout.ms": "10000",
               "broker.heartbeat.interval.ms": "3000", "broker.session.timeout.ms": "30000",
               "replica.fetch.wait.max.ms": "3000"}


@pytest.fixture
def rig(request, test_runner, fluxmq, tmp_path):
    with open_guest_rig(fluxmq, tmp_path) as opened:
        write_script(opened)
        yield opened
        errors = [report.longreprtext for report in test_runner.reports if report.failed]
        if errors or checks.failed:
            opened.print_state(ROOT / "build/test-logs/operator" / f"{request.node.name}.logs")
            if minutes := float(os.environ.get("FLUXMQ_HOLD_MINUTES", 0)):
                print(*errors)
                hold(opened, minutes)


def kubectl(rig, *words, stdin=""):
    done = rig.kubectl(*words, stdin=stdin)
    assert done.returncode == 0, done
    return done.stdout


def fmq(rig, words, stdin=""):
    """The guide's shell function."""
    command = re.search(r"fmq\(\) { kubectl -n kafka (.*); }", GUIDE)[1]
    return kubectl(rig, *shlex.split(command.replace('"$@"', words)), stdin=stdin)


def follow_guide(rig, cluster):
    kubectl(rig, "apply", "-f", "-", stdin=f"{EXAMPLE.read_text()}  config: {json.dumps(SLOW_TIMERS)}\n")
    check(sorted(cluster.wait_settled().clients().voters()) == [0, 1, 2], "the three nodes vote")
    outputs = [fmq(rig, words, stdin) for stdin, words in re.findall(r"(?m)^(?:echo (\w+) \| )?fmq (.*)", GUIDE)]
    check(outputs[-1] == "hello\n", "the guide's commands write and read a record", outputs)
    kubectl(rig, "apply", "-f", "-", stdin=re.search(r"```yaml\n([^`]*kind: FluxmqTopic[^`]*)", GUIDE)[1])
    rig.wait_condition("fluxmqtopics", "orders", "Ready")
    rig.wait_condition("fluxmqusers", "billing", "Ready")


def refuse_bad_config(cluster):
    """The kubelet makes the end of the Job's log its termination message, which the operator passes on."""
    cluster.patch(config={"workers": "plenty"})
    cluster.wait_condition("Blocked", words="plenty")
    cluster.patch(config={"workers": None})


def wait_for_certificate(rig, cluster, hours):
    """The kubelet replaces the files of the mounted Secret, and the nodes must notice that."""
    tls = cluster.clients().tls

    def is_served(host):
        time.sleep(5)  # A handshake is expensive for the guest.
        with (contextlib.suppress(OSError), socket.create_connection((host, 9092), PATIENCE) as plain,
              tls.wrap_socket(plain, server_hostname=host) as conn):
            return ssl.cert_time_to_seconds(conn.getpeercert()["notAfter"]) < time.time() + (hours + 1) * 3600
        return False

    for name in NODES:
        rig.wait(lambda name=name: is_served(f"{name}.main-nodes.kafka.svc.cluster.local"),
                 f"{name} serves the renewed certificate")


def roll_under_load(rig, cluster):
    load, old, seen = cluster.start_load(), cluster.uids(), len(rig.changes)
    cluster.patch(restartedAt="once")
    cluster.wait_settled()
    changes = [(name, change) for (_, change), name in list(rig.changes.items())[seen:]]
    stopped = [name for name, change in changes if change == "stops"]
    check(sorted(stopped) == NODES and changes == [(name, change) for name in stopped for change in ("stops", "ready")],
          "each pod is replaced once, and is ready before the next one stops", changes)
    states = [status["state"] for uid in old.values() for status in containers(rig.history[uid])]
    check({state.get("terminated", {}).get("exitCode") for state in states} == {0},
          "each old container has ended with exit code 0", states)
    rolled_at = time.monotonic()
    check(fmq(rig, "consume greetings --until-end") == "hello\n", "the new pods serve the first record")
    time.sleep(2 * cluster.load_interval_ms / 1000)
    cluster.check_load(load)
    check(len({partition for at, partition, *_ in load.acks if at > rolled_at}) == load.partitions,
          "each partition has taken records after the roll")


@pytest.mark.timeout(7200)
def test_three_nodes_form_and_roll(rig, record_property):
    record_property("note", rig.wait(rig.guest.versions, "the kubelet is ready"))
    rig.install_operator()
    cluster = GuestCluster(rig, "main")
    follow_guide(rig, cluster)
    before = cluster.uids()
    cluster.patch(tls={"certificateLifetime": "4000h"})
    refuse_bad_config(cluster)
    wait_for_certificate(rig, cluster, 4000)
    check(cluster.wait_settled().uids() == before, "a renewal, a bad value and its revert restart no node")
    roll_under_load(rig, cluster)
    log = rig.operator_log()
    check("acquired lease" in log and "forbidden" not in log, "the operator has its lease and lacks no right", log)
    check(not rig.failures(), "the kubelet has restarted no container", rig.failures())
