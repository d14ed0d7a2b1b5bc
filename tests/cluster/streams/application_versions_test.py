"""Other releases of Kafka Streams and of its Admin client work with streams groups.

    ./dev test streams/application_versions
    ./dev test streams/application_versions --kafka-broker JARS     # the control
"""

from argparse import Namespace
from pathlib import Path

import pytest

from tests.cluster.streams.application import INTERNAL_TOPICS, application, jars_of
from tests.runner.options import KAFKA_BROKER

OPTIONS = {"kafka_broker": KAFKA_BROKER}
pytestmark = [pytest.mark.kafka, pytest.mark.slow]
STANDBYS = {"group.streams.num.standby.replicas": 1}


@pytest.mark.parametrize("version", ["4.1.1", "4.2.0", "4.4.0"])
def test_release(options: Namespace, tmp_path: Path, version: str) -> None:
    with application(options, tmp_path, jars=jars_of(version), properties=STANDBYS) as app:
        app.create_topics()
        app.write(range(100))
        app.start("a")
        app.start("b")
        assert app.wait_settled(standbys=1)["topics"] == ["orders", "payments", *INTERNAL_TOPICS]
        app.assert_exact(100)
        app.wait(lambda: all(set(app.ask(name, "hosts")) == {"a", "b"} for name in "ab"), "both hosts in the metadata")
        app.stop("a")
        app.write(range(100, 200))
        app.wait_settled()
        app.assert_exact(200)


def test_static_member_keeps_its_tasks(options: Namespace, tmp_path: Path) -> None:
    if options.kafka_broker:
        pytest.skip("Apache Kafka 4.3.1 refuses static members")
    properties = {**STANDBYS, "group.streams.session.timeout.ms": 600000,
                  "group.streams.max.session.timeout.ms": 600000}
    with application(options, tmp_path, jars=jars_of("4.4.0"), properties=properties) as app:
        app.create_topics()
        app.write(range(100))
        for name in "ab":
            app.start(name, {"group.instance.id": name})
        app.assert_exact(100)
        before = app.wait_settled(standbys=1)
        app.stop("a")
        app.write(range(100, 200))
        app.start("a", {"group.instance.id": "a"})
        after = app.wait_settled(standbys=1)
        app.assert_exact(200)

        old, new = ({member["host"]: member for member in group["members"]} for group in (before, after))
        assert after["epoch"] == before["epoch"]
        assert new["a"]["id"] != old["a"]["id"] and new["b"]["id"] == old["b"]["id"]
        for name in "ab":
            assert new[name]["instance"].startswith(name)
            assert (new[name]["active"], new[name]["standby"]) == (old[name]["active"], old[name]["standby"])
