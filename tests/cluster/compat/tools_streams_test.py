"""Kafka's tools for streams groups print the same against fluxmq as against Apache Kafka.

tools_test.py explains the comparison, and takes the same options. The group belongs to a real application.

    ./dev test compat/tools_streams
    ./dev test compat/tools_streams --kafka-broker LIBDIR --record   # write the golden file again
"""

from argparse import Namespace
from pathlib import Path

import pytest

from tests.cluster.compat import tools_test
from tests.cluster.compat.tools_test import Case, Single, case
from tests.cluster.streams.application import BROKER_PROPERTIES, PARTITIONS, Application, totals_of
from tests.support.harness.wire import kafka as wire

OPTIONS = {name: option for name, option in tools_test.OPTIONS.items() if name != "cluster"}
HERE = Path(__file__).parent
ORDERS = 40
# The number of transaction markers and the moment of a purge depend on time, and would change the offsets.
INSTANCE = {"processing.guarantee": "at_least_once", "repartition.purge.interval.ms": 3600000}


class Shop:
    """Starts and stops the application between the cases."""

    def __init__(self, jars: str, directory: Path):
        self.jars, self.directory, self.runs = jars, directory, 0
        self.app: Application | None = None

    def prepare(self, cluster: Single) -> None:
        with cluster.node.connect() as conn:
            wire.create_topics(conn, [wire.Topic(name, PARTITIONS) for name in ("orders", "payments", "totals")])
        self.app = Application(cluster, self.jars, self.directory)
        self.app.write(range(ORDERS))

    def start(self, cluster: Single) -> None:
        """Each run has a new state directory, and processes the whole input."""
        self.runs += 1
        self.app.start(f"run{self.runs}", INSTANCE)
        self.app.wait_settled()
        output = self.app.wait(lambda: len(lines := self.app.read()) >= self.runs * ORDERS and lines, "the totals")
        assert len(output) == self.runs * ORDERS
        assert dict(line.split(" ", 1) for line in output) == totals_of(ORDERS)
        self.app.wait(lambda: sum(self.app.offsets().values()) == 3 * ORDERS, "the last commit")

    def stop(self, cluster: Single) -> None:
        self.app.stop(f"run{self.runs}")
        self.app.wait(lambda: self.app.describe()["state"] == "Empty", "an empty group")


def groups(name: str, args: str, sort_rows: bool = False) -> Case:
    return case(name, "streams-groups", args + " --timeout 30000", sort_rows=sort_rows)


def reset(name: str, how: str, group: str = "shop") -> Case:
    return groups(f"reset {name}", f"--reset-offsets --group {group} {how}")


def current(name: str) -> Case:
    """--describe shows no offsets of an empty group."""
    return reset(f"shows {name}", "--all-input-topics --to-current --dry-run")


def configure(name: str, settings: str) -> Case:
    return case(f"config {name}", "configs", f"--alter --entity-type groups --entity-name shop --add-config {settings}")


def topics(name: str) -> Case:
    return case(f"topics {name}", "topics", "--list --exclude-internal", eventually=True)


def descriptions(name: str) -> list[Case]:
    return [groups(f"{what} {name} {verbose}".strip(), f"--describe --group shop --{what} {verbose}",
                   sort_rows=what == "offsets")
            for what in ("members", "state", "offsets") for verbose in ("", "--verbose")]


def application_reset(name: str, args: str = "") -> Case:
    return case(f"application-reset {name}", "streams-application-reset",
                f"--application-id shop --input-topics orders,payments {args}")


def cases(shop: Shop) -> list[Case]:
    start, stop = case("start", shop.start, ""), case("stop", shop.stop, "")
    return [
        case("features", "features", "describe", compare=False),  # check_apis() looks for streams.version in it
        case("features enable", "features", "upgrade --feature streams.version=1"),
        groups("list none", "--list"),
        groups("describe unknown", "--describe --group nothing"),
        groups("delete unknown", "--delete --group nothing"),
        configure("standbys", "streams.num.standby.replicas=1,streams.session.timeout.ms=50000"),
        configure("too many standbys", "streams.num.standby.replicas=3"),
        configure("short session", "streams.session.timeout.ms=1000"),
        case("config describe", "configs", "--describe --entity-type groups --entity-name shop", eventually=True),
        case("prepare", shop.prepare, ""),
        start,
        *descriptions("live"),
        groups("describe all", "--describe --all-groups", sort_rows=True),
        case("internal topics", "topics", "--describe --topic shop-.*"),
        # A streams group beside a consumer group.
        case("consumer group", "consumer-groups",
             "--reset-offsets --group readers --topic totals:0 --to-earliest --execute"),
        groups("list", "--list"),
        groups("list state", "--list --state"),
        groups("list stable", "--list --state stable"),
        groups("list other states", "--list --state empty,notready,assigning,reconciling"),
        case("groups", "groups", "--list"),
        case("groups streams", "groups", "--list --streams"),
        case("groups type", "groups", "--list --group-type streams"),
        case("groups protocol", "groups", "--list --protocol streams"),
        case("groups consumer", "groups", "--list --consumer"),
        case("consumer-groups list", "consumer-groups", "--list"),
        case("consumer-groups describe", "consumer-groups", "--describe --group shop"),
        groups("describe a consumer group", "--describe --group readers"),
        groups("delete a consumer group", "--delete --group readers"),
        # A group with a member refuses changes.
        reset("live", "--all-input-topics --to-earliest --execute"),
        groups("delete-offsets live", "--delete-offsets --group shop --input-topic orders"),
        groups("delete-offsets live repartition",
               "--delete-offsets --group shop --input-topic shop-customers-repartition"),
        groups("delete-offsets live other topic", "--delete-offsets --group shop --input-topic totals"),
        groups("delete live", "--delete --group shop"),
        case("consumer-groups delete live", "consumer-groups", "--delete --group shop"),
        application_reset("live"),
        current("live"),
        topics("live"),
        stop,
        *descriptions("empty"),
        # Resets.
        reset("dry run", "--all-input-topics --to-earliest --dry-run"),
        current("the end"),
        reset("shift", "--input-topic orders:0,1 --shift-by -2 --execute"),
        reset("to offset", "--input-topic payments --to-offset 3 --execute"),
        reset("export", "--all-input-topics --to-current --dry-run --export"),
        reset("to latest", "--all-input-topics --to-latest --execute"),
        reset("to datetime", "--input-topic orders --to-datetime 2020-01-01T00:00:00.000 --execute"),
        current("the resets"),
        reset("other topic", "--input-topic totals --to-earliest --execute"),
        reset("unknown group", "--input-topic orders --to-earliest --execute", "nothing"),
        reset("one internal topic", "--all-input-topics --to-earliest --execute --delete-internal-topic "
              "shop-sums-changelog"),
        topics("without one"),
        # After each of the next three steps, the application starts from the beginning.
        application_reset("dry run", "--dry-run"),
        application_reset("empty"),
        topics("after application-reset"),
        current("application-reset"),
        start,
        stop,
        reset("all internal topics", "--all-input-topics --to-earliest --execute --delete-all-internal-topics"),
        topics("after the reset"),
        start,
        stop,
        groups("delete-offsets", "--delete-offsets --group shop --input-topic orders:0,1"),
        current("the deletion"),
        groups("delete-offsets unknown topic", "--delete-offsets --group shop --input-topic nothing"),
        groups("delete-offsets unknown group", "--delete-offsets --group nothing --input-topic orders"),
        groups("delete-offsets all", "--delete-offsets --group shop --all-input-topics"),
        groups("delete", "--delete --group shop --delete-all-internal-topics"),
        topics("after the deletion"),
        case("groups after the deletion", "groups", "--list"),
        start,
        stop,
        groups("delete all", "--delete --all-groups"),
        groups("list at the end", "--list"),
        topics("at the end"),
    ]


@pytest.mark.kafka
@pytest.mark.slow
@pytest.mark.options(cluster=False)
def test_streams_groups(options: Namespace, tmp_path: Path) -> None:
    shop = Shop(options.kafka, tmp_path)
    suite = tools_test.Suite(cases(shop), {}, [], HERE / "tools_streams_golden.txt",
                             HERE / "tools_streams_differences.txt")
    try:
        tools_test.run_suite(options, suite, BROKER_PROPERTIES)
    finally:
        if shop.app:
            shop.app.close()
