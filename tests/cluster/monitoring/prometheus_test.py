"""A real Prometheus scrapes three loaded nodes: the dashboard has data, and real faults raise the main alerts."""

import contextlib
import json
import math
import re
import subprocess
import tempfile
import threading
from pathlib import Path

import pytest

from tests.cluster.monitoring import servers
from tests.cluster.monitoring.offsets import commit
from tests.cluster.monitoring.scrape import Scrape
from tests.cluster.monitoring.servers import RULES
from tests.cluster.tier.faulty_store import FaultyStore
from tests.cluster.tier.tiered_cluster import TieredCluster
from tests.runner.options import Option
from tests.support.harness.checks import check, say
from tests.support.harness.cluster import PATIENCE, Cluster
from tests.support.harness.cluster_links import Link
from tests.support.harness.wait import eventually, patiently

OPTIONS = {"count_panels": Option([], "also say how many panels of these dashboards of Strimzi have data", nargs="+",
                                  metavar="FILE")}
DASHBOARD = RULES.with_name("dashboard.json")
VARIABLES = {"job": "cluster", "instance": ".+", "topic": ".+", "group": ".+", "__rate_interval": "15s",
             "kubernetes_namespace": "test", "strimzi_cluster_name": "c", "kafka_broker": ".*", "kraft_node": ".*",
             "kafka_topic": ".+", "kafka_partition": ".*"}
# promtool objects to these names. They are Kafka's, or earlier releases had them.
NAMES_THAT_STAY = {
    "fluxmq_consumergroup_lag_sum",
    "fluxmq_log_count",
    "kafka_log_logcleaner_max_clean_time_secs",
    "kafka_log_logcleaner_max_compaction_delay_secs",
    "kafka_log_logcleanermanager_time_since_last_run_ms",
    "kafka_log_logcleanermanager_uncleanable_partitions_count",
    "kafka_server_socket_server_metrics_connection_count",
    "kafka_server_socket_server_metrics_expired_connections_killed_count",
}
HOST_ALERTS = {"FluxmqDiskFillsUp"}  # it depends on the machine that runs the test


def quick_rules():
    """The shipped rules, with seconds in place of their waits."""
    text = RULES.read_text().replace("[2m]", "[10s]")
    return re.sub(r"offset \d+m", "offset 10s", re.sub(r"for: \d+[mh]", "for: 2s", text))


def pod_labels(node):
    """The labels that Kubernetes' service discovery would add, and that Strimzi's dashboards select by."""
    return {"namespace": "test", "strimzi_io_cluster": "c", "strimzi_io_name": "c-kafka", "container": "kafka",
            "kubernetes_pod_name": f"c-{node}"}


@contextlib.contextmanager
def load(cluster, directory, fluxmq):
    """kcat writes to a topic and reads it in a group, and `fluxmq consume` reads it in a share group."""
    kcat = ["kcat", "-q", "-b", cluster.bootstrap]
    done = threading.Event()
    with (subprocess.Popen([*kcat, "-P", "-t", "orders"], stdin=subprocess.PIPE, bufsize=0) as producer,
          servers.running([fluxmq, "consume", "orders", "--share-group", "workers", "--format", "%o\\n",
                           "--bootstrap", cluster.bootstrap], Path(directory, "worker.log")),
          servers.running([*kcat, "-G", "readers", "-f", "", "-X", "auto.commit.interval.ms=200", "orders"],
                          Path(directory, "consumer.log"))):
        def feed():
            while not done.wait(0.02):
                producer.stdin.write((b"x" * 500 + b"\n") * 20)
        feeder = threading.Thread(target=feed)
        feeder.start()
        try:
            yield
        finally:
            done.set()
            feeder.join()
            producer.kill()


def panels_of(path):
    """Returns [(title, its queries)], with variables replaced."""
    def expand(expression):
        return re.sub(r"\$(\w+)", lambda m: VARIABLES[m[1]], expression)
    return [(panel["title"], [expand(target["expr"]) for target in panel["targets"]])
            for panel in json.loads(Path(path).read_text())["panels"] if panel["type"] != "row"]


def has_data(query, expression):
    return any(not math.isnan(value) for _, value in query(expression))


def check_dashboard(query):
    expressions = {expression for _, queries in panels_of(DASHBOARD) for expression in queries}
    for variable in json.loads(DASHBOARD.read_text())["templating"]["list"]:
        if variable["type"] == "query":
            series, label = re.fullmatch(r"label_values\((.*), (\w+)\)", variable["query"]).groups()
            expressions.add(f'label_replace({series.replace("$job", "cluster")}, "found", "yes", "{label}", ".+")'
                            ' and on (found) label_replace(vector(1), "found", "yes", "", "")')
    empty = set(expressions)

    def all_have_data():
        empty.difference_update([e for e in empty if has_data(query, e)])
        return not empty
    eventually(all_have_data, PATIENCE, pause=1)
    check(not empty, f"all {len(expressions)} queries of the dashboard return data", empty)


def count_panels(query, path):
    panels = panels_of(path)
    empty = [title for title, queries in panels if not all(has_data(query, q) for q in queries)]
    say(f"{path}: {len(panels) - len(empty)} of {len(panels)} panels have data; empty: {', '.join(empty)}")


def check_names(cluster):
    for node, broker in cluster.nodes.items():
        scrape = Scrape(broker)
        result = subprocess.run(["promtool", "check", "metrics"], input=scrape.text, capture_output=True, text=True,
                                check=False)
        findings = [line for line in result.stderr.splitlines() if line.split(" ")[0] not in NAMES_THAT_STAY]
        check(not findings and not scrape.has_duplicates(), f"promtool accepts the metrics of node {node}", findings)


def expect(query, what, firing=(), quiet=None):
    """Waits until the alerts `firing` fire. Those in `quiet`, or all others, must be quiet by then."""
    now = set()

    def is_reached():
        now.clear()
        now.update(labels["alertname"].removeprefix("Fluxmq") for labels, _ in query('ALERTS{alertstate="firing"}')
                   if labels["alertname"] not in HOST_ALERTS)
        return now >= set(firing) and not now & (now - set(firing) if quiet is None else set(quiet))
    eventually(is_reached, 2 * PATIENCE, pause=0.5)
    check(is_reached(), f"{what}: {', '.join(firing) or 'no alert'}", now)


def node_faults(cluster, query):
    cluster.create("single", replicas=[[3]])
    cluster.create("strict", replicas=[[1, 2, 3]], configs={"min.insync.replicas": "3"})
    cluster.kill(3)
    expect(query, "a node is killed", ["NodeDown", "BrokerFenced", "OfflinePartitions", "UnderMinIsr",
                                       "UnderReplicated", "VoterMissing"])
    cluster.kill(2)
    expect(query, "a second node is killed", ["NodeDown", "NoActiveController", "OfflinePartitions"], quiet=[])
    cluster.start([2, 3])
    expect(query, "both are back")


def lost_source(link, query):
    link.source.kill(1)
    expect(query, "the source of a link is killed", ["LinkSourceUnreachable"], quiet=[])
    link.json("failover", "--yes")
    link.json("delete", "--yes")
    expect(query, "the link is deleted")


def lost_store(cluster, query):
    cluster.create_tiered("tiered")
    cluster.fill("tiered")
    cluster.wait_offloaded("tiered")
    # Until its first check of the bucket has ended, a leader would rightly raise TierUnchecked as well.
    status = [cluster.nodes[1].binary, "tier", "status", "-b", cluster.bootstrap]
    patiently(lambda: subprocess.call(status) == 0, PATIENCE, pause=0.5, what="the first check")
    cluster.store.deny()
    cluster.fill("tiered")
    expect(query, "the store refuses uploads", ["TierFails"])
    with servers.running(["kcat", "-q", "-C", "-b", cluster.bootstrap, "-t", "tiered", "-f", ""],
                         Path(cluster.nodes[1].dir, "consumer.log")):
        expect(query, "a consumer needs the store", ["TierFails", "TierReadsFail"])
    cluster.store.heal()
    expect(query, "the store is back")


def full_disk(cluster, query):
    """The reserve is larger than any disk."""
    for reserve, firing in ((1 << 60, ["DiskFull"]), (-1, [])):
        cluster.stop(3)
        cluster.nodes[3].properties["log.dir.reserve.bytes"] = reserve
        cluster.start([3])
        expect(query, "a disk is full" if firing else "the disk has space again", firing, quiet=[] if firing else None)


def unclean_election(cluster, query):
    cluster.create("risky", replicas=[[2, 3]],
                   configs={"min.insync.replicas": "1", "unclean.leader.election.enable": "true"})
    cluster.stop(3)
    patiently(lambda: list(cluster.partitions(["risky"], by=1)["risky", 0].isr) == [2], PATIENCE)
    cluster.kill(2)
    cluster.start([3])
    expect(query, "only a stale replica is left", ["UncleanElection"], quiet=[])


def slow_consumer(cluster, query):
    cluster.create("backlog", replicas=[[1, 2, 3]])
    commit(cluster, "stopped", {("backlog", 0): 0})
    patiently(lambda: query('fluxmq_consumergroup_lag_sum{consumergroup="stopped"} offset 10s'), PATIENCE, pause=0.5)
    subprocess.run(["kcat", "-q", "-P", "-b", cluster.bootstrap, "-t", "backlog"], input=b"x\n" * 20000, check=True)
    expect(query, "a group has stopped reading", ["ConsumerLagGrows"])
    commit(cluster, "stopped", {("backlog", 0): 20000})
    expect(query, "the group has caught up")


@pytest.mark.slow
@pytest.mark.usefixtures("monitoring_programs")
def test_dashboard_and_alerts(options):
    with (FaultyStore() as store,
          TieredCluster(store, 3, {"offsets.export.topic": "offsets"}, fluxmq=options.fluxmq) as cluster,
          Cluster(1, fluxmq=options.fluxmq) as source, tempfile.TemporaryDirectory() as directory):
        cluster.start()
        cluster.create("orders", partitions=6)
        source.start()
        source.create("mirrored", replication_factor=1)
        link = Link(cluster, source).create("--topics", "mirrored", "--groups", ".*")
        targets = {broker.metrics_port: pod_labels(node) for node, broker in cluster.nodes.items()}
        with servers.prometheus(directory, targets, quick_rules()) as query:
            with load(cluster, directory, options.fluxmq):
                check_dashboard(query)
                for path in options.count_panels:
                    count_panels(query, path)
                check_names(cluster)
                expect(query, "the loaded cluster is healthy")
            lost_source(link, query)
            for scenario in (lost_store, slow_consumer, node_faults, full_disk, unclean_election):
                scenario(cluster, query)
