"""A link mirrors a topic of Apache Kafka whose older records are only in Kafka's tiered storage."""

import pytest

from tests.cluster.links.go_back_test import run
from tests.cluster.share.dead_letters_test import configure_cluster
from tests.cluster.tier.links_test import await_problem
from tests.cluster.tier.tiered_cluster import EARLIEST_LOCAL, TIERED_TOPIC, filled_batch
from tests.support.harness import provision
from tests.support.harness.cluster_links import Link, offset, two_clusters
from tests.support.harness.wait import patiently
from tests.support.harness.wire import kafka as wire

FETCH_QUOTA = "remote.log.manager.fetch.max.bytes.per.second"


def tiering(folder):
    """The properties for the storage plug-in of Kafka's own tests, which keeps the segments in that folder."""
    jars = provision.run("tests/support/kafka-control/setup", "--pom", "tests/support/kafka-tiered", capture=True)
    return {"remote.log.storage.system.enable": "true",
            "remote.log.storage.manager.class.path": f"{jars}/*",
            "remote.log.storage.manager.class.name": "org.apache.kafka.server.log.remote.storage.LocalTieredStorage",
            "remote.log.storage.manager.impl.prefix": "rsm.config.", "rsm.config.dir": folder,
            "remote.log.metadata.manager.listener.name": "PLAINTEXT",
            "rlmm.config.remote.log.metadata.topic.replication.factor": 1,
            "rlmm.config.remote.log.metadata.topic.min.isr": 1,
            "rlmm.config.remote.log.metadata.topic.num.partitions": 1,
            "remote.log.manager.task.interval.ms": 200, "log.retention.check.interval.ms": 200,
            "log.initial.task.delay.ms": 200}


def local_start(cluster):
    return cluster.ask(lambda conn: wire.list_offsets(conn, [("t", [(0, EARLIEST_LOCAL)])], 9)["t", 0][2])


@pytest.mark.slow
@pytest.mark.kafka
def test_a_tiered_topic_of_kafka_is_mirrored_from_its_start(fluxmq, kafka, tmp_path):
    remote, away = tmp_path / "remote", tmp_path / "away.log"
    remote.mkdir()
    with two_clusters(fluxmq, source_properties=tiering(remote), kafka=kafka) as (source, target):
        source.create("t", replication_factor=1, configs=TIERED_TOPIC)
        for number in range(70):
            source.ask(lambda conn, n=number: wire.produce(conn, "t", 0, filled_batch(b"%d" % n)))
        patiently(lambda: local_start(source) > 200, 120, 0.2, "Kafka's local retention")
        checked = run(target, "link", "check", "--source", source.bootstrap, "--json")
        assert "A link copies their remote records" in checked

        (first,) = remote.rglob(f"{0:020}-*.log")
        first.rename(away)
        link = Link(target, source).create("--topics", "t")
        await_problem(link, "refuses to serve the partition")

        # Beyond this quota, Kafka responds as it does when its store is slow.
        source.ask(lambda conn: configure_cluster(conn, FETCH_QUOTA, "1"))
        away.rename(first)
        await_problem(link, "does not send them")
        assert link.describe()["lag_at_least"] > 0

        source.ask(lambda conn: configure_cluster(conn, FETCH_QUOTA, str(1 << 40)))
        link.wait_caught_up(["t"])
        assert offset(target, "t", which=wire.EARLIEST) == 0
        assert not link.differences("t")
        assert not link.describe()["skipped"]
        link.json("promote", "--yes")
