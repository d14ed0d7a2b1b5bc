"""Checks the series of topics, partitions, groups and the process against traffic of a known size."""

import os
import time

from tests.cluster.monitoring.scrape import Scrape
from tests.support.harness.wire import groups as group_wire
from tests.support.harness.wire import kafka as wire
from tests.support.harness.broker import Broker
from tests.support.harness.checks import check
from tests.support.harness.cluster import PATIENCE
from tests.support.harness.wait import patiently

TOPICS = "kafka_server_brokertopicmetrics_"
BATCH = wire.encode_batch([(None, b"x" * 100, [])] * 5)


def create(broker, conn, name, partitions):
    """Returns once a scrape has seen all partitions of the topic."""
    before = Scrape(broker).sum("kafka_cluster_partition_replicascount")
    wire.create_topics(conn, [wire.Topic(name, partitions)])
    patiently(lambda: Scrape(broker).sum("kafka_cluster_partition_replicascount") == before + partitions, PATIENCE)


def traffic(broker, conn):
    create(broker, conn, "orders", 2)
    for partition in (0, 0, 1):
        wire.produce(conn, "orders", partition, BATCH)
    wire.produce(conn, "orders", 1, BATCH[:-1] + b"!", check=False)
    wire.produce(conn, "missing", 0, BATCH, check=False)
    wire.fetch(conn, [("orders", [(0, 0)])])
    wire.fetch(conn, [("orders", [(1, 999)])])
    s = Scrape(broker)
    expected = {"bytesin": 3 * len(BATCH), "messagesin": 15, "bytesout": 2 * len(BATCH), "totalproducerequests": 4,
                "failedproducerequests": 1, "totalfetchrequests": 2, "failedfetchrequests": 1}
    found = {name: s.value(f"{TOPICS}{name}_total", topic="orders") for name in expected}
    check(found == expected, "a topic's counters match its traffic", found)
    check(s.value(TOPICS + "failedproducerequests_total") == 2 and 'topic="missing"' not in s.text,
          "a request for an unknown topic is counted only in the node's total")
    expected = {"kafka_log_log_size": 2 * len(BATCH), "kafka_log_log_logendoffset": 10,
                "kafka_log_log_logstartoffset": 0, "kafka_topic_partition_current_offset": 10,
                "kafka_cluster_partition_replicascount": 1, "kafka_cluster_partition_atminisr": 1,
                "kafka_cluster_partition_underminisr": 0, "fluxmq_partition_records_in_total": 10,
                "fluxmq_partition_bytes_out_total": 2 * len(BATCH)}
    found = {name: s.value(name, topic="orders", partition=0) for name in expected}
    check(found == expected, "a partition's series match its log", found)


def limits(broker, conn):
    """The node allows series for two topics and three replicas."""
    create(broker, conn, "payments", 2)
    create(broker, conn, "audit", 2)
    for topic in ("payments", "audit"):
        wire.produce(conn, topic, 1, BATCH)
    s = Scrape(broker)
    named = [labels.get("topic") for labels, _ in s.series(TOPICS + "bytesin_total")]
    check(named == [None, "orders", "payments"], "a new topic takes no series from an older one", named)
    check(len(s.series("kafka_log_log_logendoffset")) == 3, "the limit on partitions holds")
    omitted = [s.value("fluxmq_topic_metric_series_omitted", per=per) for per in ("topic", "partition")]
    check(omitted == [1, 3], "what the limits omit is counted", omitted)
    sums = [s.value(TOPICS + "bytesin_total"), s.sum("kafka_log_log_size"), s.sum("fluxmq_topic_log_size_bytes")]
    check(sums == [5 * len(BATCH)] * 3, "the node's total and the sums of sizes include what is omitted", sums)
    check(s.sum("kafka_cluster_partition_atminisr") == 6, "sum() of a health flag covers all partitions")
    check(not s.has_duplicates(), "no series appears twice")

    def has_series():
        """the third topic gets the series of a deleted one"""
        return Scrape(broker).value(TOPICS + "bytesin_total", topic="audit") is not None
    wire.produce(conn, "payments", 0, BATCH)
    wire.delete_topics(conn, ["payments"])
    patiently(has_series, PATIENCE)
    s = Scrape(broker)
    check("payments" not in s.text, "a deleted topic loses its series")
    check(s.value(TOPICS + "bytesin_total") == 6 * len(BATCH), "the node's total keeps a deleted topic's bytes")


def groups(broker, conn):
    """The node allows two series for each group metric."""
    for group in ("a", "b"):
        patiently(lambda g=group: not any(group_wire.commit(conn, g, {("orders", 0): 4, ("orders", 1): 5}).values()),
                  PATIENCE)
    s = Scrape(broker)
    lags = [(labels["consumergroup"], value) for labels, value in s.series("kafka_consumergroup_lag")]
    check(lags == [("a", 6), ("a", 0)], "lag has series up to its limit", lags)
    check([value for _, value in s.series("fluxmq_consumergroup_lag_sum")] == [6, 6], "every group has a sum of lag")
    check(s.value("fluxmq_group_metric_series_omitted", per="partition") == 2, "omitted offsets are counted")


def process(broker, started):
    s = Scrape(broker)
    check(abs(s.value("process_start_time_seconds") - started) < 600, "the start time is a wall time")
    check(0 < s.value("process_resident_memory_anon_bytes") < s.value("process_virtual_memory_bytes"),
          "memory is reported")
    check(3 < s.value("process_open_fds") < s.value("process_max_fds"), "descriptors are reported")
    check(0 < s.value("process_cpu_seconds_total") < (time.time() - started) * os.cpu_count(), "CPU time is reported")
    check(0 <= s.value("kafka_network_socketserver_networkprocessoravgidle_percent") <= 1, "idle time is a fraction")
    check("jvm_" not in s.text, "there is no figure of a JVM")

    def connections(count):
        return lambda: Scrape(broker).value("kafka_server_socket_server_metrics_connection_count",
                                            listener="PLAINTEXT") == count
    with broker.connect():
        patiently(connections(1), PATIENCE)
    check(patiently(connections(0), PATIENCE), "a listener's connections are counted up and down")


def test_series(fluxmq):
    properties = {"metrics.topic.series.max": 2, "metrics.partition.series.max": 3,
                  "metrics.consumergroup.series.max": 2, "auto.create.topics.enable": "false"}
    with Broker(fluxmq=fluxmq, properties=properties) as broker:
        started = time.time()
        broker.start()
        with broker.connect() as conn:
            traffic(broker, conn)
            limits(broker, conn)
            groups(broker, conn)
        process(broker, started)
