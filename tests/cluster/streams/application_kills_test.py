"""An exactly-once application with a join, a repartition and standby tasks has the exact totals despite kills.

Three instances run on three nodes, and input flows all the time. kill -9 hits in turn an instance, the group's
coordinator, an instance together with the coordinator, and the Raft leader. Before each kill, every task has a standby
on another instance, every instance is processing records, and the application has committed more output.

    ./dev test streams/application_kills [--kills 12]
    ./dev test streams/application_kills --kafka-broker JARS     # the control
    ./dev test streams/application_kills --plant                 # at-least-once processing: must fail
"""

import random
import subprocess
from argparse import Namespace
from pathlib import Path
from typing import Any

import pytest

from tests.cluster.compat.exactly_once_test import Feed
from tests.cluster.streams.application import GROUP, PATIENCE_S, Application, application, order, payment
from tests.runner.options import KAFKA_BROKER, Option
from tests.support.harness.checks import say
from tests.support.harness.wire import schema

OPTIONS = {"kills": Option(12, "rounds of kills"), "seed": Option(1, "chooses the instances"),
           "plant": Option(False, "turn exactly-once off: must fail"), "kafka_broker": KAFKA_BROKER}
GROUP_RESOURCE = 32
GROUP_CONFIGS = {"streams.num.standby.replicas": "1", "streams.session.timeout.ms": "10000"}
EXTRA_ROUNDS_MAX = 20
VICTIMS = [("instance",), ("coordinator",), ("instance", "coordinator"), ("Raft leader",)]


def configure_group(app: Application) -> None:
    response = app.cluster.ask(lambda conn: schema.call(conn, "IncrementalAlterConfigs", 1, {"Resources": [
        {"ResourceType": GROUP_RESOURCE, "ResourceName": GROUP,
         "Configs": [{"Name": name, "Value": value} for name, value in GROUP_CONFIGS.items()]}]}))
    assert response["Responses"][0]["ErrorCode"] == 0, response


def wait_for_processing(app: Application) -> None:
    committed = len(app.read())
    app.wait(lambda: len(app.read()) > committed, "more committed output")
    before = app.statuses()
    app.wait(lambda: all(status["processed"] > before[name]["processed"] for name, status in app.statuses().items()),
             "records in every instance")


def count_aborted(app: Application) -> int:
    """Counts the records that read_committed skips, in the output and in a changelog of the join."""
    count = 0
    for topic in ("totals", "shop-pairs-this-join-store-changelog"):
        written, committed = ({tuple(map(int, line.split())) for line in app.read(isolation, topic, "%p %o")}
                              for isolation in ("read_uncommitted", "read_committed"))
        last = dict(sorted(committed))
        count += sum(offset < last.get(partition, 0) for partition, offset in written - committed)
    return count


def kill_once(app: Application, victims: tuple[str, ...], name: str, properties: dict[str, Any]) -> None:
    coordinator = app.wait_settled(standbys=1)["coordinator"]
    node = app.cluster.raft_leader() if "Raft leader" in victims else coordinator if "coordinator" in victims else None
    wait_for_processing(app)
    say(f"killing the {' and the '.join(victims)} after {app.ask(name, 'status')['processed']} records in {name}")
    if "instance" in victims:
        app.kill(name)
    if node:
        app.cluster.kill(node)
    if victims != ("instance",):  # A lone instance returns at once, while the group still has its previous member.
        app.wait_settled(standbys=1)
        wait_for_processing(app)
    if "instance" in victims:
        app.start(name, properties, own_jvm=True)
    if node:
        app.cluster.start([node])
        app.cluster.wait_in_sync()


@pytest.mark.slow
@pytest.mark.kafka
@pytest.mark.heavy
def test_exact_totals(options: Namespace, tmp_path: Path) -> None:
    rng = random.Random(options.seed)
    properties = {"processing.guarantee": "at_least_once" if options.plant else "exactly_once_v2",
                  "commit.interval.ms": 1000, "producer.linger.ms": 10}
    with application(options, tmp_path, 3, properties={"min.insync.replicas": 2}) as app:
        app.create_topics()
        configure_group(app)
        writers = [subprocess.Popen(app.producer_command(topic), stdin=subprocess.PIPE, text=True)
                   for topic in ("orders", "payments")]
        feeds = [Feed(writer.stdin, line_of, lines_at_once=2)
                 for writer, line_of in zip(writers, (order, payment), strict=True)]
        for name in "abc":
            app.start(name, properties, own_jvm=True)
        for feed in feeds:
            feed.start()
        rounds = 0
        # A kill can fall between two transactions, so the rounds go on until one has been interrupted.
        while rounds < options.kills or not (options.plant or count_aborted(app)):
            assert rounds < options.kills + EXTRA_ROUNDS_MAX, "no kill has interrupted a transaction"
            kill_once(app, VICTIMS[rounds % len(VICTIMS)], rng.choice("abc"), properties)
            rounds += 1
        app.wait_settled(standbys=1)
        wait_for_processing(app)
        for feed in feeds:
            feed.stopping.set()
            feed.join()
        assert [writer.wait(PATIENCE_S) for writer in writers] == [0, 0], "kcat could not write the input"

        paid = min(len(feed.lines) for feed in feeds)
        app.assert_exact(paid)
        for name in "abc":
            app.stop(name)
        app.assert_exact(paid)  # A duplicate could have followed the last expected record.
        say(f"{paid} totals are exact after {rounds} rounds of kills, and {count_aborted(app)} records were aborted")
