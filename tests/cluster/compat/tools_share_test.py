"""Kafka's tools for share groups print the same against fluxmq as against Apache Kafka.

tools_test.py explains the comparison, and takes the same options.

    ./dev test compat/tools_share
    ./dev test compat/tools_share --kafka-broker LIBDIR --record   # write the golden file again
"""

from pathlib import Path

import pytest

from tests.cluster.compat import tools_test
from tests.cluster.compat.tools_test import case

OPTIONS = {name: option for name, option in tools_test.OPTIONS.items() if name != "cluster"}
HERE = Path(__file__).parent
PROPERTIES = {"share.coordinator.state.topic.replication.factor": 1, "share.coordinator.state.topic.min.isr": 1,
              "share.coordinator.state.topic.num.partitions": 1, "offsets.topic.num.partitions": 1,
              "group.share.min.heartbeat.interval.ms": 500, "group.share.heartbeat.interval.ms": 500,
              "group.share.retry.backoff.ms": 0}


def groups(name, args):
    return case(name, "share-groups", args + " --timeout 30000")


def offsets(name, group="workers"):
    return groups(f"offsets {name}", f"--describe --group {group}")


def reset(name, how, group="workers", action="--execute"):
    return groups(f"reset {name}", f"--reset-offsets --group {group} {how} {action}")


def configure(name, group, settings):
    return case(f"config {name}", "configs", f"--alter --entity-type groups --entity-name {group} "
                f"--add-config {settings}")


def produce(name, count, topic="jobs"):
    return case(f"produce {name}", "console-producer", f"--topic {topic} --sync --timeout 0",
                "".join(f"{name} {i}\n" for i in range(count)))


def consume(name, count, more="", group="workers"):
    return case(f"consume {name}", "console-share-consumer", f"--topic jobs --group {group} --max-messages {count} "
                f"--timeout-ms 40000 --formatter-property print.offset=true {more}")


CASES = [
    case("features", "features", "describe", compare=False),  # check_apis() looks for share.version in it
    case("features enable", "features", "upgrade --feature share.version=1"),
    groups("list none", "--list"),
    offsets("unknown", "nothing"),
    groups("delete unknown", "--delete --group nothing"),
    configure("workers", "workers", "share.auto.offset.reset=earliest"),
    configure("live", "live", "share.auto.offset.reset=earliest,share.record.lock.duration.ms=60000"),
    configure("wrong reset", "workers", "share.auto.offset.reset=never"),
    configure("short lock", "workers", "share.record.lock.duration.ms=1000"),
    produce("letter", 2, "letters"),
    case("config describe", "configs", "--describe --entity-type groups --entity-name live", eventually=True),
    case("join", "members", "share --topic letters --group live"),
    # Each kind of acknowledgement.
    produce("first", 4),
    consume("accept", 4),
    offsets("accepted"),
    produce("second", 3),
    offsets("with lag"),
    consume("release", 3, "--release"),
    offsets("released"),
    consume("reject", 3, "--reject --formatter-property print.delivery=true"),
    offsets("rejected"),
    produce("third", 5),
    consume("some", 2),
    groups("offsets verbose", "--describe --group workers --offsets --verbose"),
    # Share groups beside a consumer group.
    case("consumer group", "consumer-groups", "--reset-offsets --group readers --topic jobs --to-earliest --execute"),
    case("joined", "members", "committed 2"),
    groups("list", "--list"),
    groups("list state", "--list --state"),
    groups("list stable", "--list --state stable"),
    case("groups", "groups", "--list"),
    case("groups share", "groups", "--list --share"),
    case("groups type", "groups", "--list --group-type share"),
    case("groups protocol", "groups", "--list --protocol share"),
    case("groups consumer", "groups", "--list --consumer"),
    case("consumer-groups list", "consumer-groups", "--list"),
    case("consumer-groups describe", "consumer-groups", "--describe --group workers"),
    offsets("of a consumer group", "readers"),
    groups("delete a consumer group", "--delete --group readers"),
    *(groups(f"{what} {group}", f"--describe --group {group} --{what}")
      for group in ("live", "workers") for what in ("members", "state")),
    # A group with a member refuses changes.
    reset("live", "--topic letters --to-earliest", "live"),
    groups("delete-offsets live", "--delete-offsets --group live --topic letters"),
    groups("delete live", "--delete --group live"),
    case("leave", "members", "leave"),
    groups("offsets all", "--describe --all-groups"),
    # Resets.
    reset("dry run", "--topic jobs --to-earliest", action="--dry-run"),
    offsets("after the dry run"),
    reset("to latest", "--all-topics --to-latest"),
    offsets("at the end"),
    reset("to datetime", "--topic jobs --to-datetime 2020-01-01T00:00:00.000"),
    offsets("at the start"),
    consume("after the reset", 12, "--formatter-property print.delivery=true"),
    reset("new group", "--topic jobs --to-earliest", "made"),
    consume("new group", 1, group="made"),
    reset("unknown topic", "--topic nothing --to-earliest"),
    # Deletions.
    groups("delete-offsets", "--delete-offsets --group workers --topic jobs"),
    offsets("deleted"),
    groups("delete-offsets absent", "--delete-offsets --group workers --topic letters"),
    groups("delete-offsets unknown topic", "--delete-offsets --group workers --topic nothing"),
    groups("delete-offsets unknown group", "--delete-offsets --group nothing --topic jobs"),
    consume("after the deletion", 1),
    groups("delete", "--delete --group workers"),
    groups("delete all", "--delete --all-groups"),
    case("groups after the deletion", "groups", "--list"),
    case("topics", "topics", "--list --exclude-internal"),
]
SUITE = tools_test.Suite(CASES, {}, ["jobs", "letters"], HERE / "tools_share_golden.txt",
                         HERE / "tools_share_differences.txt")


@pytest.mark.kafka
@pytest.mark.slow
@pytest.mark.options(cluster=False)
def test_share_groups(options):
    tools_test.run_suite(options, SUITE, PROPERTIES)
