"""How the coordinator checks the topology of a streams group, and creates its internal topics."""

from argparse import Namespace

from tests.cluster.streams import scenario
from tests.cluster.streams.scenario import INVALID_REQUEST, NOT_FOUND, Application, stateful
from tests.support.harness.wire import groups, schema, streams
from tests.support.harness.wire import kafka as wire
from tests.support.harness.wire.streams import INCORRECTLY_PARTITIONED_TOPICS, INVALID_TOPOLOGY, MISSING_INTERNAL_TOPICS
from tests.support.harness.wire.streams import MISSING_SOURCE_TOPICS, Member, internal, settle, subtopology, topology

OPTIONS = scenario.OPTIONS
scenarios = scenario.Scenarios()


def expect_status(app: Application, member: Member, status: int, *words: str) -> None:
    """The group is not ready, and both the status and the group's problem have these words."""
    member.until(lambda: all(word in member.statuses.get(status, "") for word in words) and not member.active)
    assert (list(member.statuses), app.state()) == ([status], "NotReady")
    app.expect_problem(*words)


@scenarios.add()
def a_group_waits_for_its_source_topics(app: Application) -> None:
    late = f"{app.name}-late"
    member = app.member(topology(subtopology("0", [app.name, late], changelogs=[internal(f"{app.name}-changelog")])))
    expect_status(app, member, MISSING_SOURCE_TOPICS, late)
    assert app.partitions(late) == app.partitions(f"{app.name}-changelog") == 0
    assert groups.list_groups(app.conn)[app.name] == ("NotReady", "streams")
    assert app.describe()["Topology"]["Subtopologies"][0]["SourceTopics"] == [app.name, late]
    app.create(late, 6)
    settle([member])
    assert (member.active, member.statuses) == (streams.tasks("0", range(6)), {})
    app.expect_no_problem()
    wire.delete_topics(app.conn, [late])
    expect_status(app, member, MISSING_SOURCE_TOPICS, late)


@scenarios.add()
def joined_topics_need_the_same_number_of_partitions(app: Application) -> None:
    both = [app.name, f"{app.name}-right"]
    app.create(both[1], 3)
    member = app.member(topology(subtopology("0", both, copartitioned=[both])))
    expect_status(app, member, INCORRECTLY_PARTITIONED_TOPICS, both[1], "3", "4")
    app.add_partitions(both[1], 4)
    settle([member])
    assert member.active == app.tasks


@scenarios.add()
def new_partitions_become_tasks(app: Application) -> None:
    (member,) = app.settled()
    app.add_partitions(app.name, 5)
    member.until(lambda: member.active == streams.tasks("0", range(5)))


@scenarios.add()
def a_changelog_must_grow_with_its_source_topic(app: Application) -> None:
    (member,) = app.settled(1, stateful(app.name))
    app.add_partitions(app.name, 7)
    expect_status(app, member, INCORRECTLY_PARTITIONED_TOPICS, f"{app.name}-changelog", "4", "7")
    app.add_partitions(f"{app.name}-changelog", 7)
    member.until(lambda: member.active == streams.tasks("0", range(7)))


@scenarios.add()
def internal_topics_get_their_partitions_and_configs(app: Application) -> None:
    wide, derived, fixed, joined, log = (f"{app.name}-{end}" for end in ("wide", "derived", "fixed", "joined", "log"))
    app.create(wide, 6)
    configs = {"cleanup.policy": "compact", "min.compaction.lag.ms": "1234"}
    member = app.member(topology(
        subtopology("3", [wide], repartition_sources=[internal(joined)], copartitioned=[[wide, joined]]),
        subtopology("2", repartition_sources=[internal(fixed, 2)], repartition_sinks=[joined]),
        subtopology("1", repartition_sources=[internal(derived, configs={"retention.ms": -1})],
                    repartition_sinks=[fixed], changelogs=[internal(log, 0, 1, configs)]),
        subtopology("0", [app.name], repartition_sinks=[derived])))
    member.until(lambda: MISSING_SOURCE_TOPICS not in member.statuses)  # Kafka's coordinator may lag behind.
    assert list(member.statuses) == [MISSING_INTERNAL_TOPICS] and not member.active
    described = {s["SubtopologyId"]: s for s in settle([member])["Topology"]["Subtopologies"]}
    assert [app.partitions(topic) for topic in (derived, fixed, joined, log)] == [4, 2, 6, 4]
    assert member.active == {(str(n), p) for n, count in enumerate((4, 4, 2, 6)) for p in range(count)}
    assert configs.items() <= scenario.configs_of(app.conn, scenario.TOPIC_RESOURCE, log).items()
    assert scenario.configs_of(app.conn, scenario.TOPIC_RESOURCE, derived)["retention.ms"] == "-1"
    (changelog,) = described["1"]["StateChangelogTopics"]
    assert (changelog["Name"], changelog["Partitions"], changelog["ReplicationFactor"]) == (log, 4, 1)
    assert {config["Key"]: config["Value"] for config in changelog["TopicConfigs"]} == configs
    assert described["3"]["RepartitionSourceTopics"] == [internal(joined, 6)]


@scenarios.add()
def a_deleted_internal_topic_is_created_again(app: Application) -> None:
    (member,) = app.settled(1, stateful(app.name))
    epoch = member.epoch
    wire.delete_topics(app.conn, [f"{app.name}-changelog"])
    member.until(lambda: member.epoch > epoch and member.active == app.tasks)
    assert app.partitions(f"{app.name}-changelog") == 4
    app.expect_warning("were deleted", f"{app.name}-changelog")


@scenarios.add()
def a_source_topic_can_be_its_own_changelog(app: Application) -> None:
    (member,) = app.settled(1, topology(subtopology("0", [app.name], changelogs=[internal(app.name)])))
    assert member.active == app.tasks


@scenarios.add()
def too_many_replicas_are_reported(app: Application) -> None:
    member = app.member(stateful(app.name, replication_factor=3))
    expect_status(app, member, MISSING_INTERNAL_TOPICS, f"{app.name}-changelog", "eplication factor")
    app.expect_warning("internal topics", "eplication factor")


@scenarios.add()
def an_invalid_topic_config_is_reported(app: Application) -> None:
    member = app.member(stateful(app.name, configs={"no.such.key": 1}))
    expect_status(app, member, MISSING_INTERNAL_TOPICS, f"{app.name}-changelog", "no.such.key")
    assert app.partitions(f"{app.name}-changelog") == 0


@scenarios.add()
def an_invalid_topology_creates_no_group(app: Application) -> None:
    one, two = f"{app.name}-one", f"{app.name}-two"
    for wrong in [
        *([subtopology("0", [name])] for name in ("__consumer_offsets", "a b", "", "..", "x" * 250)),
        [subtopology("0", [app.name], changelogs=[internal("__transaction_state")])],
        [subtopology("0", [app.name], repartition_sinks=["a/b"])],
        [subtopology("0", [app.name], changelogs=[internal(one, 4)])],
        [subtopology("0", changelogs=[internal(one)])],
        [subtopology("0", [app.name], repartition_sources=[internal(one)])],
        [subtopology("0", repartition_sources=[internal(one)], repartition_sinks=[two]),
         subtopology("1", repartition_sources=[internal(two)], repartition_sinks=[one])],
    ]:
        response = app.join(topology(*wrong))
        assert response["ErrorCode"] == INVALID_TOPOLOGY and response["ErrorMessage"], (wrong, response)
    assert app.join(topology(subtopology("0") | {"SourceTopicRegex": ["app.*"]}))["ErrorCode"] == INVALID_REQUEST
    assert app.describe()["ErrorCode"] == NOT_FOUND


@scenarios.add(like_kafka=False)
def a_topology_that_no_client_builds_is_invalid(app: Application) -> None:
    plain = subtopology("0", [app.name])
    for wrong in [[plain, subtopology("0", ["other"])], [plain, subtopology("1", [app.name])], [subtopology("0")],
                  [plain, subtopology("1", repartition_sources=[internal(f"{app.name}-one", -2)])],
                  *([plain | {"CopartitionGroups": [{field: [index]}]}] for index in (-1, 1)
                    for field in ("SourceTopics", "RepartitionSourceTopics"))]:
        assert app.join(topology(*wrong))["ErrorCode"] == INVALID_TOPOLOGY, wrong
    assert app.describe()["ErrorCode"] == NOT_FOUND


@scenarios.add()
def a_changed_topology_is_refused_until_the_group_is_deleted(app: Application) -> None:
    (member,) = app.settled()
    for state in ("Stable", "Empty"):
        for changed in (stateful(app.name), stateful(app.name) | {"Epoch": 1}, app.plan | {"Epoch": 1}):
            assert app.join(changed)["ErrorCode"] == INVALID_REQUEST
        assert (app.state(), app.partitions(f"{app.name}-changelog")) == (state, 0)
        app.expect_problem("topology")
        member.close()
    assert groups.delete(app.conn, app.name) == 0
    app.settled(1, stateful(app.name))
    app.expect_no_problem()


@scenarios.add(like_kafka=False, group={"streams.topology.update.enable": "true"})
def a_group_config_lets_an_empty_group_take_a_changed_topology(app: Application) -> None:
    (member,) = app.settled()
    assert app.join(stateful(app.name))["ErrorCode"] == INVALID_REQUEST
    app.expect_warning("changed topology")
    member.close()
    assert groups.commit(app.conn, app.name, {(app.name, 0): 7}) == {(app.name, 0): 0}
    (member,) = app.settled(1, stateful(app.name))
    assert (member.active, app.partitions(f"{app.name}-changelog")) == (app.tasks, 4)
    assert groups.fetch(app.conn, app.name)[1][app.name, 0][1] == 7
    app.expect_no_problem()


@scenarios.add()
def the_order_of_subtopologies_is_no_change(app: Application) -> None:
    app.create(f"{app.name}-two", 1)
    parts = subtopology("0", [app.name]), subtopology("1", [f"{app.name}-two"])
    app.settled(1, topology(*parts))
    assert app.join(topology(*reversed(parts)))["ErrorCode"] == 0


@scenarios.add()
def a_member_with_an_older_topology_epoch_is_told_so(app: Application) -> None:
    (current,), stale = app.settled(1, app.plan | {"Epoch": 2}), app.member(stateful(app.name) | {"Epoch": 1})
    for member in (stale, stale, current):
        member.until()
    assert (list(stale.statuses), current.statuses) == ([streams.STALE_TOPOLOGY], {})
    group = app.describe()
    assert (group["Topology"]["Epoch"], sorted(m["TopologyEpoch"] for m in group["Members"])) == (2, [1, 2])


@scenarios.add(like_kafka=False)
def a_topology_has_limits(app: Application) -> None:
    def many_subtopologies(count: int) -> streams.Fields:
        return topology(*(subtopology(str(n), [f"missing-{n}"]) for n in range(count)))

    def many_topics(count: int, width: int = 0) -> streams.Fields:
        return topology(subtopology("0", [str(n).zfill(width) for n in range(count)]))

    for number, (largest, too_large) in enumerate([(many_subtopologies(1000), many_subtopologies(1001)),
                                                   (many_topics(10000), many_topics(10001)),
                                                   (many_topics(4100, 249), many_topics(4200, 249))]):
        group = f"{app.name}-{number}"
        assert streams.join(app.conn, group, "m", too_large)["ErrorCode"] == INVALID_TOPOLOGY
        assert streams.describe(app.conn, group)["ErrorCode"] == NOT_FOUND
        assert list(streams.statuses_of(streams.join(app.conn, group, "m", largest))) == [MISSING_SOURCE_TOPICS]
        assert 0 < len("".join(streams.problems(app.conn, group))) < 2000


@scenarios.add(like_kafka=False)
def a_group_has_at_most_100000_tasks(app: Application) -> None:
    wide = internal(f"{app.name}-wide", 100000 - len(app.tasks), 3)  # One node cannot create it.
    member = app.member(topology(subtopology("0", [app.name], repartition_sinks=[wide["Name"]]),
                                 subtopology("1", repartition_sources=[wide])))
    expect_status(app, member, MISSING_INTERNAL_TOPICS, wide["Name"])
    app.add_partitions(app.name, len(app.tasks) + 1)
    expect_status(app, member, INCORRECTLY_PARTITIONED_TOPICS, "tasks")


@scenarios.add(like_kafka=False)
def problems_are_sent_only_on_request(app: Application) -> None:
    app.join(topology(subtopology("0", ["missing"])), ShutdownApplication=True)
    assert len(streams.problems(app.conn, app.name)) == 2
    assert schema.TAGS not in app.describe()


def test_topologies(options: Namespace) -> None:
    scenarios.run(options)
