"""A day's work on a secured cluster under load, with the fluxmq binary alone.

The cluster has TLS, SCRAM and ACLs. The day creates users, a topic and ACLs, produces and consumes, resets a group's
offsets, adds a node as a voter, rebalances, takes a node through maintenance, and decommissions the quorum's leader.
It also changes a replication factor, moves a partition, elects leaders and deletes records. The cluster starts on
the last release, and is first upgraded. Every process has an empty PATH, so none can find Java.
A producer and a consumer run all the while. The operator has only the rights that docs/reference/rights.md lists.

No acknowledged record may be lost. The times of the commands that only read are reported, and not judged.
"""

import json
import os
import resource
import statistics
import tarfile
import time

import pytest

from tests.cluster.operations.secured_site import SecuredSite
from tests.runner.options import Option
from tests.support.harness.checks import check, say
from tests.support.harness.cluster import SECRET, Cluster
from tests.support.harness.load.command import TOPIC, Load, numbers_in

OPTIONS = {"plant": Option(False, "expect one record too many; the test must fail")}
GROUP = "billing"
RACKS = {1: "a", 2: "b", 3: "c"}
READS = ["status", "topic list", f"topic describe {TOPIC}", "group list", f"group describe {GROUP}", "acl list",
         "user list", "quorum describe", "node list", "cluster rebalance --dry-run", "feature describe",
         "partition moves"]


def create_and_grant(day):
    for user in ("operator", "shop", "billing"):
        secret = day.directory / f"{user}.secret"
        secret.write_text(day.passwords[user])
        day.run("admin", f"user create {user} --password-file {secret}")
    day.run("admin", f"topic create {TOPIC} --partitions 12 --replication-factor 3")
    day.wait_everywhere("shop", "topic list")
    check(day.attempt("shop", f"produce {TOPIC}", "denied\n").returncode == 1, "shop may not write before its grant")
    day.run("admin", f"acl create --allow-principal shop --producer --topic {TOPIC}")
    day.run("admin", f"acl create --allow-principal billing --consumer --topic {TOPIC} --group {GROUP} --group live")
    rights = "acl create --allow-principal operator --operation Describe,DescribeConfigs,AlterConfigs"
    day.run("admin", f"{rights},Alter --cluster")
    day.wait_everywhere("operator", "node list")
    hidden = day.attempt("operator", "cluster rebalance --dry-run")
    check(hidden.returncode == 1 and TOPIC in hidden.stderr, "no plan is made while a topic is hidden", hidden)
    day.run("admin", "acl create --allow-principal operator --operation Describe --transactional-id *")
    day.run("admin", f"{rights} --topic *")
    day.wait_everywhere("operator", f"topic describe {TOPIC}")


def upgrade(day, load):
    """The steps of docs/operate/upgrades.md."""
    def version():
        return {f["feature"]: f for f in json.loads(day.run("operator", "feature describe --json"))}["fluxmq.version"]

    before = version()["level"]
    waiting = list(day.cluster.nodes)
    while waiting:
        i = waiting.pop(0)
        node = day.cluster.nodes[i]
        check(day.cluster.stop(i) == 0, "a node with the older binary stops")
        if not waiting:
            check(version()["held_back_by"] == [i], "a stopped node still holds the level back")
        node.binary = day.binary
        node.start(wait=False)
        day.wait_well(3)
        load.wait_for(3)
        if waiting:
            check(version()["held_back_by"] == waiting, f"the nodes {waiting} hold the level back")
            refused = day.attempt("operator", "feature upgrade --yes")
            check(refused.returncode == 1 and f"{', '.join(map(str, waiting))}; restart" in refused.stderr,
                  "the upgrade is refused, and names them", refused)
    day.run("operator", "feature upgrade --yes")
    after = version()
    check(before < after["level"] == after["highest"], "the level is the highest", after)
    day.run("operator", "cluster rebalance --leaders-only --yes")


def change_partitions(day, load):
    def partitions(topic):
        return json.loads(day.run("admin", f"topic describe {topic} --json"))[0]["partitions"]

    day.run("admin", "topic create notes --partitions 1 --replication-factor 1")
    day.wait_everywhere("operator", "topic describe notes")
    day.run("admin", "produce notes", "a\nb\nc\n")
    day.run("operator", "topic alter notes --replication-factor 3 --yes")
    day.run("admin", "topic delete-records notes --before-offset 2 --yes")
    check(day.run("admin", "consume notes --until-end") == "c\n", "only the last note is left")
    day.run("admin", "topic delete notes --yes")

    day.run("operator", f"topic alter {TOPIC} --replication-factor 2 --yes")
    check(all(len(p["replicas"]) == 2 for p in partitions(TOPIC)), "each partition has two replicas")
    load.wait_for(3)
    old = partitions(TOPIC)[0]["replicas"]
    (spare,) = set(RACKS) - set(old)
    day.run("operator", f"partition move {TOPIC} --partition 0 --replicas {spare},{old[0]} --throttle 5MB --yes")
    check(partitions(TOPIC)[0]["leader"] == spare, f"node {spare} leads the moved partition")
    day.run("operator", f"topic alter {TOPIC} --replication-factor 3 --throttle 5MB --yes")
    day.wait_well(3)
    for command in ("partition cancel --all", "partition elect --all", "partition elect --all --unclean",
                    "feature downgrade transaction.version=1", "feature upgrade transaction.version"):
        day.run("operator", f"{command} --yes")
    load.wait_for(3)


def consume_and_reset(day):
    consume = f"consume {TOPIC} --group {GROUP} --until-end"
    first, second = (set(numbers_in(day.run("billing", consume))) for _ in range(2))
    check(first and not first & second, "the group resumes after what it has read")
    day.run("billing", f"group reset {GROUP} --to-earliest --yes")
    check(set(numbers_in(day.run("billing", consume))) >= first | second, "after the reset it reads all of that again")


def replace_leader(day, load):
    """Adds node 4 to the rack of the quorum's leader, and then removes that leader."""
    leaving = json.loads(day.run("admin", "status --json"))["quorum"]["leader"]
    node = day.cluster.add(4)
    node.binary = day.binary
    day.start_node(4, RACKS[leaving])
    day.wait_well(4)
    day.run("operator", f"quorum add-voter 4 {node.host}:{node.controller_port} --yes")
    say(day.run("operator", "cluster rebalance --throttle 5MB --max-moves 2 --yes").replace("\n", "\n      "))
    nodes = {n["node"]: n for n in json.loads(day.run("operator", "cluster rebalance --dry-run --json"))["nodes"]}
    counts, sizes = ([nodes[i][field] for i in (leaving, 4)] for field in ("replicas", "size_bytes"))
    # The load decides whether the bytes are enough to be weighed. A partition is never split.
    check(counts == [6, 6] or (sum(counts) == 12 and min(sizes) >= 0.4 * sum(sizes)),
          "node 4 has half the replicas or half the bytes of its rack", nodes)
    load.wait_for(3)

    day.wait_well(4)
    day.run("operator", "node maintenance 4 --yes")
    check(day.cluster.stop(4) == 0, "node 4 stops")
    load.wait_for(3)
    node.start(wait=False)
    day.wait_well(4)
    day.run("operator", "node maintenance 4 --end --yes")

    say(day.run("operator", f"node decommission {leaving} --throttle 5MB --yes").replace("\n", "\n      "))
    check(day.cluster.stop(leaving) == 0, f"node {leaving} stops")
    day.cluster.nodes.pop(leaving).remove()
    day.wait_well(3)
    nodes = day.nodes()
    check(leaving not in nodes and all(n["voter"] and n["replicas"] == 12 for n in nodes.values()),
          f"node {leaving} is gone, and three voters hold everything", nodes)
    load.wait_for(3)


def check_records(day, load, plant):
    check(not load.failures, "every produce has succeeded", load.failures)
    wrong = load.anomalies(day.run("billing", f"consume {TOPIC} --until-end"), plant)
    wanted = range(load.acknowledged + plant)
    check(not wrong, f"all {len(wanted)} acknowledged records are stored once, and in the order of each key", wrong[:5])
    check(load.consumed() == set(wanted), "the running consumer has read them all", len(load.consumed()))


def check_bundle(day):
    path = day.directory / "bundle.tar.gz"
    result = json.loads(day.run("operator", f"debug-bundle --output {path} --json"))
    with tarfile.open(path) as archive:
        text = "".join(archive.extractfile(member).read().decode() for member in archive)
    check(not result["missing"], "the bundle is complete", result)
    check(not any(secret in text for secret in (SECRET, "PRIVATE KEY", *day.passwords.values())), "it has no secret")
    result = json.loads(day.run("shop", f"debug-bundle --output {path}.2 --json"))
    check(not any(name.startswith("nodes/") for name in result["files"]), "shop gets no node's data", result)


def children_cpu_s():
    usage = resource.getrusage(resource.RUSAGE_CHILDREN)
    return usage.ru_utime + usage.ru_stime


def report_times(day):
    for command in READS:
        times, cpu_s = [], children_cpu_s()
        for _ in range(9):
            began = time.monotonic()
            done = day.attempt("admin", command)
            times.append(1000 * (time.monotonic() - began))
        cpu_ms = 1000 * (children_cpu_s() - cpu_s) / len(times)
        check(done.returncode == 0, f"fluxmq {command}: {statistics.median(times):.0f} ms (the median of 9), "
              f"with {cpu_ms:.0f} ms of its own CPU time", done)


@pytest.mark.slow
@pytest.mark.old_release
def test_day(options, tmp_path):
    with Cluster(fluxmq=options.old) as cluster:
        day = SecuredSite(options.fluxmq, cluster, tmp_path)
        os.environ["PATH"] = str(tmp_path / "no-programs")  # the certificates have been made
        for i, rack in RACKS.items():
            day.start_node(i, rack)
        day.wait_well(3)
        create_and_grant(day)
        load = Load(day)
        try:
            load.wait_for(10)
            upgrade(day, load)
            consume_and_reset(day)
            change_partitions(day, load)
            replace_leader(day, load)
            load.end()
        finally:
            load.stopping.set()
            load.consumer.kill()
        check_records(day, load, options.plant)
        check_bundle(day)
        report_times(day)
