"""Interactive queries of Kafka Streams find the active and the standby host of each key.

    ./dev test streams/application_queries
    ./dev test streams/application_queries --kafka-broker JARS     # the control
"""

from argparse import Namespace
from pathlib import Path
from typing import Any

import pytest

from tests.cluster.streams.application import PATIENCE_S, REPARTITION_TOPIC, Application, application, totals_of
from tests.runner.options import KAFKA_BROKER
from tests.support.harness.broker import NotReady
from tests.support.harness.checks import say
from tests.support.harness.wait import eventually

OPTIONS = {"kafka_broker": KAFKA_BROKER}
pytestmark = [pytest.mark.kafka, pytest.mark.slow]
TOPICS_OF_SUBTOPOLOGY = {"0": ["orders", "payments"], "1": [REPARTITION_TOPIC]}


def partitions_of(tasks: list[str]) -> list[str]:
    pairs = (task.split("_") for task in tasks)
    return sorted(f"{topic}-{partition}" for subtopology, partition in pairs
                  for topic in TOPICS_OF_SUBTOPOLOGY[subtopology])


def wrong_results(app: Application, orders: int) -> list[Any]:
    """Compares the metadata of each instance with the tasks that the instances run, and queries the named hosts."""
    statuses = app.statuses()
    hosts = {name: {role: partitions_of(status[role]) for role in ("active", "standby")}
             for name, status in statuses.items()}
    wrong = [(name, seen, hosts) for name in statuses if (seen := app.ask(name, "hosts")) != hosts]
    if wrong:
        return wrong
    for customer, total in totals_of(orders).items():
        for name in statuses:
            found = app.ask(name, "locate", key=customer)
            task = f"1_{found['partition']}"
            active, standby = (sorted(host for host in statuses if task in statuses[host][role])
                               for role in ("active", "standby"))
            if ([found["active"]], found["standby"]) != (active, standby):
                return [(name, customer, found, active, standby)]
        for host in active + standby:
            try:
                value = app.ask(host, "look_up", key=customer, partition=found["partition"])
            except NotReady as error:  # A store cannot be queried during a rebalance.
                value = str(error)
            if value != total:
                wrong.append((host, customer, value, total))
    return wrong


def assert_queries_work(app: Application, orders: int, when: str) -> None:
    app.wait_settled(standbys=1)
    app.write(range(orders - 100, orders))
    app.assert_exact(orders)
    assert eventually(lambda: not wrong_results(app, orders), PATIENCE_S, 0.5), (when, wrong_results(app, orders))
    say(f"{len(app.instances)} instances find each key {when}")


def test_hosts_of_keys(options: Namespace, tmp_path: Path) -> None:
    # For an instance with several threads, Apache Kafka 4.3.1 reports the partitions of only one of them.
    threads = {"num.stream.threads": 1 if options.kafka_broker else 2}
    with application(options, tmp_path, 3, properties={"group.streams.num.standby.replicas": 1}) as app:
        app.create_topics()
        app.start("a", threads)
        app.start("b")
        app.start("c")
        assert_queries_work(app, 100, "at the start")
        app.stop("c")
        assert_queries_work(app, 200, "after an instance has left")

        coordinator = app.describe()["coordinator"]
        app.cluster.kill(coordinator)
        assert_queries_work(app, 300, "after a failover")
        assert app.describe()["coordinator"] != coordinator
        app.start("d", threads)
        assert_queries_work(app, 400, "after an instance has joined at the new coordinator")

        # The instances must not keep the hosts that they learned from the previous coordinator.
        app.cluster.start([coordinator])
        app.cluster.wait_in_sync()
        app.cluster.kill(app.describe()["coordinator"])
        app.stop("b")
        assert_queries_work(app, 500, "after an instance has left during a failover")
