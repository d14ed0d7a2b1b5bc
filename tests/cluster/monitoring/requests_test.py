"""Latency histograms and error counts match requests of known number, result and least duration."""

import contextlib

from tests.cluster.monitoring.offsets import commit
from tests.cluster.monitoring.scrape import Scrape
from tests.support.harness.checks import check
from tests.support.harness.cluster import LEADER_ACKS, PATIENCE, Cluster
from tests.support.harness.wait import check_soon, patiently
from tests.support.harness.wire import groups, quotas
from tests.support.harness.wire import kafka as wire

BATCH = wire.encode_batch([(None, b"x" * 1000, [])] * 5)
ERRORS = "kafka_network_requestmetrics_errors_total"
LATENCY, PHASE = "fluxmq_request_latency_seconds", "fluxmq_request_phase_seconds"


def errors(node, request):
    return {labels["error"]: value for labels, value in Scrape(node).series(ERRORS)
            if labels["request"] == request and value}


def seconds(node, request):
    return {labels["phase"]: value for labels, value in Scrape(node).series(PHASE + "_sum")
            if labels["request"] == request}


def create(cluster, topic, replicas, configs=None):
    """Returns once node 1 serves all partitions."""
    cluster.create(topic, replicas=replicas, configs=configs)
    asked = [(topic, [(p, wire.LATEST) for p in range(len(replicas))])]
    with cluster.nodes[1].connect() as conn:
        patiently(lambda: not any(found[0] for found in wire.list_offsets(conn, asked).values()), PATIENCE)


def test_errors_are_counted_by_api_and_code(fluxmq):
    with Cluster(1, {"auto.create.topics.enable": "false"}, fluxmq=fluxmq, workers=3) as cluster:
        cluster.start()
        node = cluster.nodes[1]
        first = Scrape(node)
        check(first.value("fluxmq_request_errors_total", request="DeleteGroups") == 0
              and first.value(ERRORS, request="Produce", error="NOT_ENOUGH_REPLICAS") == 0
              and first.value(LATENCY + "_count", request="Produce") == 0, "series exist before the first request")
        create(cluster, "t", [[1]] * 2)
        mixed = [("t", [(0, BATCH), (1, BATCH[:-1] + b"!")]), ("missing", [(0, BATCH), (1, BATCH)])]
        with node.connect() as conn, node.connect() as silent:
            conn.call(wire.PRODUCE, 9, wire.produce_body(mixed))
            silent.send(wire.PRODUCE, 9, wire.produce_body(mixed, acks=0))
            expected = {"NONE": 2, "CORRUPT_MESSAGE": 2, "UNKNOWN_TOPIC_OR_PARTITION": 4}
            check_soon(lambda: errors(node, "Produce") == expected, "each partition counts, also with acks=0")
            check(Scrape(node).value("fluxmq_request_errors_total", request="Produce") == 6, "the sum omits NONE")
            wire.fetch(conn, [("missing", [(p, 0) for p in range(1500)])])
            check(errors(node, "Fetch") == {"NONE": 1, "UNKNOWN_TOPIC_OR_PARTITION": 1500},
                  "a response that the pool encodes counts", errors(node, "Fetch"))
            commit(cluster, "g", {("t", 0): 0})
            groups.commit(conn, "g", {("t", 0): 1, ("t", 1): 1}, 5, "stranger")
            check(errors(node, "OffsetCommit").get("UNKNOWN_MEMBER_ID") == 2, "refused commits count")
            conn.call(wire.API_VERSIONS, 99, b"")
            check(errors(node, "ApiVersions").get("UNSUPPORTED_VERSION") == 1, "an unknown version counts")


def test_series_do_not_grow_with_partitions_or_clients(fluxmq):
    def series():
        return [(name, labels) for name, labels, _ in Scrape(node).samples
                if name.startswith(("fluxmq_request_", "fluxmq_metadata_"))
                or (name == ERRORS and labels["request"] in ("Produce", "Fetch"))]

    with Cluster(1, fluxmq=fluxmq, workers=3) as cluster, contextlib.ExitStack() as stack:
        cluster.start()
        node = cluster.nodes[1]
        before = series()
        create(cluster, "t", [[1]] * 30)
        for partition in range(30):
            conn = stack.enter_context(node.connect())
            conn.client_id = f"client-{partition}"
            wire.produce(conn, "t", partition, BATCH)
            wire.fetch(conn, [("t", [(partition, 99)])])
        check(series() == before, f"30 partitions and clients add none to {len(before)} series")
        s = Scrape(node)
        buckets = [value for labels, value in s.series(LATENCY + "_bucket") if labels["request"] == "Produce"]
        check(buckets == sorted(buckets) and buckets[-1:] == [30] == [s.value(LATENCY + "_count", request="Produce")],
              "the buckets add up the requests of all workers", buckets)
        check(not s.has_duplicates(), "no series appears twice")


def test_waits_and_throttles_are_not_local_time(fluxmq):
    """A request's phases add up to its total, so a lower bound on the wait is an upper bound on the rest."""
    with Cluster(1, {"broker.session.timeout.ms": 60000}, fluxmq=fluxmq) as cluster:
        cluster.add(2)
        cluster.start()
        node = cluster.nodes[1]
        create(cluster, "t", [[1, 2]], LEADER_ACKS)
        with node.connect() as conn:
            check_soon(lambda: wire.fetch(conn, [("t", [(0, 0)])], min_bytes=1, max_wait_ms=300)
                       and seconds(node, "FetchConsumer").get("wait", 0) > 0.25, "a consumer waits for records")
            check_soon(lambda: seconds(node, "FetchFollower")["wait"] > 0.25, "a follower is counted apart")
            wire.produce(conn, "t", 0, BATCH, acks=1)
            check(seconds(node, "Produce")["wait"] == 0, "acks=1 waits for no replica")
            cluster.pause(2)
            stuck = wire.produce_body([("t", [(0, BATCH)])], timeout_ms=300)
            conn.call(wire.PRODUCE, 9, stuck)
            with node.connect() as impatient:
                impatient.send(wire.PRODUCE, 9, stuck)
            check_soon(lambda: Scrape(node).value(LATENCY + "_count", request="Produce") == 3,
                       "a request counts although its client has left")
            cluster.resume(2)
            s, phases = Scrape(node), seconds(node, "Produce")
            check(s.value(PHASE + "_bucket", request="Produce", phase="wait", le=0.25) == 1
                  and phases["throttle"] == 0, "two requests have waited for the follower", phases)
            check(abs(sum(phases.values()) - s.value(LATENCY + "_sum", request="Produce")) < 1e-4,
                  "the phases add up to the total", phases)
            quotas.alter(conn, [({"client-id": conn.client_id}, {"producer_byte_rate": 1000})])
            check_soon(lambda: wire.produce(conn, "t", 0, BATCH, acks=1) and seconds(node, "Produce")["throttle"] > 0,
                       "a quota shows as throttle")
            check(seconds(node, "Produce")["wait"] == phases["wait"], "a throttle is no wait")
