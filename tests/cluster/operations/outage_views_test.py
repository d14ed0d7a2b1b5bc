"""In an outage, a command says how old its view is, shows nothing unknown as 0, and blames no running node."""

import errno
import json
import re
import resource
import subprocess
from concurrent.futures import ThreadPoolExecutor

import pytest

from tests.cluster.faults.disk_test import build_faultio
from tests.support.harness.cluster import Cluster
from tests.support.harness.netns import CLIENTS, Network
from tests.support.harness.separate_roles import SeparateRoles
from tests.support.harness.wait import eventually

pytestmark = pytest.mark.light

AGE = r"the view of node \d was last confirmed by the metadata quorum \d+ s ago"
OPEN_ACLS = {"authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
             "allow.everyone.if.no.acl.found": "true"}
GROUPS = "abcdef"
VIEWS = ["topic list", "topic describe", "topic describe --unavailable-partitions", "group list", "group describe",
         *[f"group describe {group}" for group in GROUPS], "group history a", "node list", "node log-level 1",
         "quorum describe", "partition moves", "config describe --topic t", "acl list", "user list", "quota list",
         "txn list", "txn producers t", "feature describe", "schema list", "link list", "salvage list",
         "cluster rebalance --dry-run", "topic delete t --dry-run", "group reset a --to-latest --dry-run",
         "topic alter t --replication-factor 2 --dry-run"]


def run(node, line, given=""):
    return subprocess.run([node.binary, *line.split(), "--bootstrap", node.bootstrap], input=given,
                          capture_output=True, text=True, timeout=90, check=False)


def ask(node, line):
    return json.loads(run(node, line + " --json").stdout)


def run_views(node):
    with ThreadPoolExecutor(len(VIEWS)) as pool:
        return dict(zip(VIEWS, pool.map(lambda line: run(node, line), VIEWS), strict=True))


def status_says(node, code, *patterns):
    reports = []

    def says():
        reports.append(run(node, "status"))
        return reports[-1].returncode == code and all(re.search(p, reports[-1].stdout) for p in patterns)
    assert eventually(says, 40, 0.2), reports[-1]
    return reports[-1].stdout


def fill(c):
    c.start()
    c.create("t", replicas=[[1, 2, 3], [2, 3, 1], [3, 1, 2]])
    for group in GROUPS:
        assert run(c.nodes[1], f"group reset {group} --topic t --to-earliest --yes").returncode == 0


@pytest.mark.parametrize("fault", ["kill", pytest.param("pause", marks=pytest.mark.slow)])
def test_quorum_lost(fluxmq, fault, tmp_path):
    with Cluster(fluxmq=fluxmq, workers=1, properties=OPEN_ACLS) as c:
        fill(c)
        node = c.nodes[1]
        for line, done in run_views(node).items():
            assert done.returncode == 0 and "warning" not in done.stderr, (line, done)
        assert "stale" not in ask(node, "topic list")[0]
        for step in ("pause", fault):  # they fail together, so that neither is fenced
            for i in (2, 3):
                getattr(c, step)(i)
        assert ask(node, "status")["stale"]  # although the view was still young when the command began
        text = status_says(node, 1, AGE, r"\? offline", "node 1 is running.*no connection with node 2, node 3",
                           "lead 2 partitions", "missing from this report: open transactions")
        assert "node 1 does not answer" not in text
        assert ("frozen" in text) == (fault == "pause")
        for line, done in run_views(node).items():
            assert len(re.findall(AGE, done.stderr)) == 1 and node.bootstrap not in done.stderr, (line, done)
            assert "NOT_COORDINATOR" not in done.stderr, (line, done)
        assert "partitions 1, 2 are missing" in run(node, "txn producers t").stderr

        report, topic = ask(node, "status"), ask(node, "topic list")[0]
        for view in (report, topic):
            assert view["stale"] and view["view_age_ms"] >= 1000
            assert view["offline"] is None and view["under_replicated"] is None
        lost = ask(node, "topic describe --unavailable-partitions")[0]
        assert [(p["partition"], p["end_offset"]) for p in lost["partitions"]] == [(1, None), (2, None)]
        assert lost["size_bytes"] is None
        assert len(ask(node, "topic describe --under-replicated-partitions")[0]["partitions"]) == 3
        assert [n["up"] for n in ask(node, "node list")["nodes"]] == [True, False, False]
        assert [n["lag"] for n in ask(node, "quorum describe")["nodes"]] == [None] * 3
        assert ask(node, f"debug-bundle --output {tmp_path}/bundle.tar.gz")["stale"]
        health = subprocess.run([fluxmq, "health", f"http://127.0.0.1:{node.metrics_port}/ready"],
                                capture_output=True, text=True, timeout=60, check=True)
        assert health.stdout == "ready\n" and re.search(AGE, health.stderr)

        for i in (2, 3):
            c.kill(i)
        c.start([2, 3])
        status_says(node, 0, "all is well")
        assert not run(node, "topic list").stderr


def test_controllers_dead(fluxmq):
    with SeparateRoles(1, 2, fluxmq=fluxmq, workers=1) as c:
        c.launch(c.controllers)
        c.start(c.brokers)
        node = c.nodes[2]
        status_says(node, 0, "all is well")
        c.kill(1)
        # The views become stale up to a heartbeat interval apart, and a command moves to one that is still current.
        status_says(node, 1, AGE, "controllers: 0 of 1 serve", "nodes: 2 of 2 serve",
                    "node 2 is running", "node 3 is running")
        assert [n["up"] for n in ask(node, "node list")["nodes"]] == [None, True, True]
        assert re.search(AGE, run(node, "topic list").stderr)


def test_single_replicas_and_few_rights(fluxmq):
    with Cluster(fluxmq=fluxmq, workers=1, properties=OPEN_ACLS) as c:
        fill(c)
        node = c.nodes[1]
        assert "one replica" not in status_says(node, 0)
        for name in ("x", "y", "z"):
            c.create(name, replicas=[[3], [3]])
        status_says(node, 0, "3 topics have only one replica: x, y, z\n", "--replication-factor", "all is well")
        note = ask(node, "status --limit 2")["single_replica_topics"]
        assert (note["count"], note["topics"]) == (3, ["x", "y"])
        assert run(node, "group reset g --topic x --to-earliest --yes").returncode == 0
        c.kill(3)
        status_says(node, 1, "6 offline")
        group = ask(node, "group describe g")[0]
        assert group["lag"] is None and group["deleted_unread"] is None and "stale" not in group
        assert "lag by 0" not in run(node, "group describe g").stdout
        assert ask(node, "topic describe x")[0]["size_bytes"] is None

        done = run(node, "acl create --allow-principal User:other --operation All --cluster --yes")
        assert eventually(lambda: run(node, "status").returncode == 3, 20), done
        c.kill(2)
        assert eventually(lambda: re.search(AGE, run(node, "topic list").stderr))
        c.kill(1)
        for line, done in run_views(node).items():
            assert (done.returncode, done.stdout) == (3, ""), (line, done)


@pytest.mark.slow
@pytest.mark.root
@pytest.mark.namespaces("net")
def test_partitions(fluxmq):
    net = Network(3)
    try:
        with Cluster(fluxmq=fluxmq, workers=1, place=net.place, properties=OPEN_ACLS) as c:
            fill(c)
            leader = ask(c.nodes[1], "status")["quorum"]["leader"]
            a, b = (i for i in c.nodes if i != leader)
            node = c.nodes[leader]
            net.drop(a, b)
            status_says(node, 1, f"node {a} has no connection with .* node {b}", f"node {b} cannot fetch from node {a}")
            net.heal()
            status_says(node, 0)

            net.isolate(leader, but=[CLIENTS])
            status_says(node, 1, f"node {leader} is fenced", f"node {leader} is running, but has been out of touch")
            assert run(node, "topic create later -r 2").returncode == 0
            done = run(node, "topic list")
            assert "later" in done.stdout and not done.stderr
            assert len(ask(node, "group describe")) == len(GROUPS)
            assert re.search(AGE, run(node, f"config describe --broker {leader}").stderr)
            net.isolate(leader)
            status_says(c.nodes[a], 1, f"node {leader} cannot be reached from here")
    finally:
        net.remove()


@pytest.mark.slow
def test_faults_of_one_node(fluxmq, tmp_path):
    rule = tmp_path / "rule"
    environment = {"FAULTIO": str(rule), "LD_PRELOAD": build_faultio(tmp_path)}
    with Cluster(3, {"log.dir.demotion.ms": 1000}, fluxmq=fluxmq, workers=1, environment=environment) as c:
        node, victim = c.nodes[1], c.nodes[3]
        victim.properties["metadata.log.dir"] = str(tmp_path / "metadata")
        c.start()
        c.create("t", replicas=[[3]], configs={"flush.messages": "1"})

        limits = resource.prlimit(victim.pid, resource.RLIMIT_NOFILE)
        resource.prlimit(victim.pid, resource.RLIMIT_NOFILE, (16, limits[1]))
        status_says(node, 1, "node 3 .* used up its file descriptors")
        resource.prlimit(victim.pid, resource.RLIMIT_NOFILE, limits)
        status_says(node, 0)

        c.pause(3)
        status_says(node, 1, "node 3 is fenced", "node 3 .* is frozen")
        c.resume(3)
        status_says(node, 0)

        rule.write_text(f"slow 8000 {victim.log_dirs[0]}\n")
        run(node, "produce t --timeout 1s", "x\n")
        status_says(node, 1, "node 3 has a stalled disk|stuck")
        rule.unlink()
        status_says(node, 0)

        rule.write_text(f"sync {errno.EIO} {victim.log_dirs[0]}\n")
        run(node, "produce t --timeout 1s", "x\n")
        status_says(node, 1, "1 offline")
        assert ask(node, "topic describe t")[0]["size_bytes"] is None


@pytest.mark.slow
def test_beside_a_stalled_disk_a_hanging_node_gets_more_time(fluxmq, tmp_path):
    rule = tmp_path / "rule"
    with Cluster(fluxmq=fluxmq, environment={"FAULTIO": str(rule), "LD_PRELOAD": build_faultio(tmp_path)}) as c:
        node, stalled = c.nodes[1], c.nodes[3]
        stalled.properties["metadata.log.dir"] = str(tmp_path / "metadata")
        c.start()
        c.create("t", replicas=[[3]], configs={"flush.messages": "1"})
        c.pause(2)
        status_says(node, 1, "node 2 is fenced", "node 2 .* is frozen")
        rule.write_text(f"slow 500 {stalled.log_dirs[0]}\n")

        def report_after_waiting():
            run(node, "produce t", "x\n")
            with subprocess.Popen([fluxmq, "status", "--bootstrap", node.bootstrap], stdout=subprocess.PIPE,
                                  stderr=subprocess.PIPE, text=True) as status:
                if any("get more time" in line for line in status.stderr):
                    c.resume(2)
                    return status.stdout.read()
            return None

        report = eventually(report_after_waiting, 60)
        rule.unlink()
        assert report
        assert "node 3 has a stalled disk" in report
        assert "is frozen" not in report


@pytest.mark.slow
def test_a_leader_reports_the_disk_of_a_follower_that_cannot(fluxmq, tmp_path):
    rule = tmp_path / "rule"
    with Cluster(fluxmq=fluxmq, environment={"FAULTIO": str(rule), "LD_PRELOAD": build_faultio(tmp_path)}) as c:
        node, follower = c.nodes[1], c.nodes[3]
        follower.properties["metadata.log.dir"] = str(tmp_path / "metadata")
        c.start()
        c.create("t", replicas=[[1, 3]], configs={"flush.messages": "1"})
        rule.write_text(f"slow 500 {follower.log_dirs[0]}\n")
        for _ in range(10):
            assert run(node, "produce t", "x\n").returncode == 0
        c.pause(3)
        status_says(node, 1, "node 3 is fenced", "node 1 has been told that node 3 has a stalled disk")
        assert eventually(lambda: ask(node, "events --kind disk_stalled --node 3")["events"], 40)
        rule.unlink()
        c.resume(3)
        status_says(node, 0)
