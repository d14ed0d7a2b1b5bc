"""Situations in which streams groups have gone wrong in Apache Kafka. Each scenario names the report of its kind."""

import random
from argparse import Namespace
from collections import Counter

from tests.cluster.streams import scenario
from tests.cluster.streams.members_test import begin_revocation, endpoints_of
from tests.cluster.streams.offsets_test import commit, committed
from tests.cluster.streams.scenario import Application, stateful
from tests.support.harness.wait import patiently
from tests.support.harness.wire import schema, streams
from tests.support.harness.wire import kafka as wire
from tests.support.harness.wire.streams import Member, internal, settle, subtopology, topology

OPTIONS = scenario.OPTIONS
scenarios = scenario.Scenarios()


def endpoint(port: int) -> streams.Fields:
    return {"Host": "example", "Port": port}


def join_again(member: Member) -> None:
    """The member drops its tasks and keeps its id, as after FENCED_MEMBER_EPOCH."""
    member.epoch, member.reconciles = 0, True
    member.assigned = member.owned = streams.Assignment()
    member.disconnect()
    member.until()


def restart(app: Application) -> None:
    app.broker.kill()
    app.broker.start()
    app.conn = app.enter_context(app.broker.connect())
    patiently(lambda: app.describe()["ErrorCode"] == 0, what="the loaded group")


@scenarios.add()
def a_fenced_member_joins_again_in_the_middle_of_a_handover(app: Application) -> None:
    """KAFKA-19233."""
    (owner,) = app.settled()
    newcomer = begin_revocation(app, owner)
    join_again(newcomer)
    assert not newcomer.active
    join_again(owner)
    assert len(settle([owner, newcomer])["Members"]) == 2
    assert len(owner.active) == 2 and newcomer.active == app.tasks - owner.active


@scenarios.add()
def a_static_member_may_repeat_its_join(app: Application) -> None:
    """Pull request 23542 of Apache Kafka. The response to the first join may have been lost."""
    static, other = app.member(InstanceId="i"), app.member()
    epoch, had = settle([static, other])["GroupEpoch"], static.active
    join_again(static)
    assert (static.active, app.describe()["GroupEpoch"]) == (had, epoch)


@scenarios.add(group={"streams.num.standby.replicas": 1})
def a_static_member_returns_as_another_process(app: Application) -> None:
    """KAFKA-20169. It lost its state directory, and now shares a process with the other member."""
    plan = stateful(app.name)
    static, other = app.member(plan, InstanceId="i", ProcessId="old"), app.member(plan, ProcessId="new")
    settle([static, other])
    assert static.standby == other.active
    static.leave(streams.LEAVE_STATIC)
    successor = app.member(plan, InstanceId="i", ProcessId="new")
    settle([successor, other])
    assert successor.active | other.active == app.tasks and not successor.standby | other.standby


@scenarios.add()
def the_initial_delay_applies_whenever_the_group_was_empty(app: Application) -> None:
    """KAFKA-19926."""
    app.settled()[0].leave()
    app.configure({"streams.initial.rebalance.delay.ms": 3600000})
    member = app.member()
    for _ in range(2):
        member.until()
        assert (list(member.statuses), member.active) == ([streams.ASSIGNMENT_DELAYED], set())


@scenarios.add()
def endpoints_follow_a_new_member_a_new_port_and_the_last_leave(app: Application) -> None:
    """Pull request 20854 of Apache Kafka."""
    (plain,), server = app.settled(), app.member(UserEndpoint=endpoint(1))
    server.until()
    assert list(endpoints_of(server, "ActivePartitions")) == [1]
    settle([plain, server])
    server.until(UserEndpoint=endpoint(2))
    plain.until()
    assert endpoints_of(plain, "ActivePartitions") == {2: server.active}
    server.leave()
    plain.until()
    assert plain.endpoints == []


@scenarios.add()
def endpoints_name_only_partitions_that_exist(app: Application) -> None:
    """A review of pull request 18278 of Apache Kafka. The client counts these partitions to hash a key."""
    narrow = f"{app.name}-narrow"
    app.create(narrow, 1)
    member = app.member(topology(subtopology("0", [app.name, narrow])), UserEndpoint=endpoint(1))
    settle([member])

    def listed() -> dict[str, list[int]]:
        return {topic["Topic"]: topic["Partitions"] for topic in member.endpoints[0]["ActivePartitions"]}

    assert listed() == {app.name: [0, 1, 2, 3], narrow: [0]}
    app.add_partitions(narrow, 2)  # This changes no task.
    member.until(lambda: listed()[narrow] == [0, 1])


@scenarios.add()
def a_member_may_report_tasks_of_a_topic_that_came_back_smaller(app: Application) -> None:
    """KAFKA-19044."""
    (member,) = app.settled()
    wire.delete_topics(app.conn, [app.name])
    patiently(lambda: app.partitions(app.name) == 0, what="the deletion")
    app.create(app.name, 2)
    member.disconnect()  # Its next heartbeat reports all its tasks.
    settle([member])
    assert (member.active, member.times_fenced) == (streams.tasks("0", range(2)), 0)


@scenarios.add(partitions=6)
def a_join_decides_the_partitions_of_the_topics_behind_it(app: Application) -> None:
    """KAFKA-6391. The count of the joined topic would be 6, if it were not joined."""
    table, joined, log = (f"{app.name}-{end}" for end in ("table", "joined", "log"))
    app.create(table, 2)
    (member,) = app.settled(1, topology(
        subtopology("0", [app.name], repartition_sinks=[joined]),
        subtopology("1", [table], repartition_sources=[internal(joined)], changelogs=[internal(log)],
                    copartitioned=[[table, joined]])))
    assert (app.partitions(joined), app.partitions(log)) == (2, 2)
    assert member.active == app.tasks | streams.tasks("1", range(2))


@scenarios.add(partitions=6, group={"streams.assignment.interval.ms": 3600000})
def tasks_return_to_the_most_recent_state_on_disk(app: Application) -> None:
    """KAFKA-20719."""
    plan, on_disk = stateful(app.name), [streams.tasks("0", pair) for pair in ((5, 2), (0, 4), (1, 3))]
    app.create(f"{app.name}-changelog", 6)
    (first,) = app.settled(1, plan)  # It keeps the group waiting until the others have joined.
    offsets = [dict.fromkeys(app.tasks, 5) | dict.fromkeys(tasks, 100) for tasks in on_disk]
    members = [app.member(plan, version=1, TaskOffsets=streams.offsets_field(reported)) for reported in offsets]
    for member in members:
        member.until()
    first.leave()
    app.configure({"streams.assignment.interval.ms": 0})
    settle(members)
    assert [member.active for member in members] == on_disk


@scenarios.add(group={"streams.num.standby.replicas": 1})
def a_task_changes_its_role_without_being_closed(app: Application) -> None:
    """KAFKA-20665. If one assignment lacks the task, the client discards its in-memory stores."""
    (owner,), visitor = app.settled(1, stateful(app.name)), app.member(stateful(app.name))

    def has_active(count: int) -> bool:
        assert owner.active | owner.standby == app.tasks
        return len(owner.active) == count

    visitor.until()
    owner.until(lambda: has_active(2))
    settle([owner, visitor])
    visitor.leave()
    owner.until(lambda: has_active(4))


@scenarios.add()
def endpoints_name_every_partition_during_a_handover(app: Application) -> None:
    """KAFKA-20887. With fewer partitions, the client would hash a key to the wrong instance."""
    owner, newcomer = (app.member(UserEndpoint=endpoint(port)) for port in (1, 2))
    settle([owner])
    for member in (newcomer, owner, owner, newcomer):
        member.until()
        listed = endpoints_of(member, "ActivePartitions").values()
        assert sorted(task for tasks in listed for task in tasks) == sorted(app.tasks)
    assert len(newcomer.active) == 2


@scenarios.add(partitions=12)
def stateful_tasks_are_balanced_apart_from_stateless_ones(app: Application) -> None:
    """KAFKA-21060."""
    app.create(f"{app.name}-plain", 12)
    plan, members = topology(*stateful(app.name)["Subtopologies"], subtopology("1", [f"{app.name}-plain"])), []
    for _ in range(6):
        members.append(app.member(plan))
        settle(members)
        counts = [len(member.active & app.tasks) for member in members]
        assert max(counts) - min(counts) <= 1, counts


def beat_in_any_order(members: list[Member], rng: random.Random) -> None:
    for member in rng.choices(members, k=3 * len(members)):
        member.until()
        held = Counter((m.join_fields["ProcessId"], task) for m in members for task in (*m.active, *m.standby))
        assert set(held.values()) <= {1}, f"a process holds a task twice: {held}"
        assert set(Counter(task for m in members for task in m.active).values()) <= {1}


@scenarios.add(partitions=7, group={"streams.num.standby.replicas": 2})
def no_process_holds_a_task_twice_while_threads_come_and_go(app: Application) -> None:
    """KAFKA-20899, and pull request 22991 of Apache Kafka."""
    rng, members = random.Random(1), app.settled(1, stateful(app.name))
    for _ in range(8):
        members += [app.member(stateful(app.name), ProcessId=process) for process in rng.choices("abcd", k=2)]
        beat_in_any_order(members, rng)
        members.pop(rng.randrange(len(members))).close()
        beat_in_any_order(members, rng)
        settle(members)
        standbys = min(2, len({member.join_fields["ProcessId"] for member in members}) - 1)
        assert Counter(task for m in members for task in m.standby) == Counter(standbys * list(app.tasks))


@scenarios.add()
def a_group_that_began_with_offsets_is_loaded_as_a_stable_streams_group(app: Application) -> None:
    """KAFKA-20254, KAFKA-19661 and KAFKA-19862. No member sends a heartbeat before the group is described."""
    assert commit(app, 0, 5) == 0
    members = app.settled(1, stateful(app.name))
    members.append(app.member(stateful(app.name)))
    before = settle(members)
    restart(app)
    listed = schema.call(app.conn, "ListGroups", 5, {})["Groups"]
    assert [(g["GroupType"], g["GroupState"]) for g in listed if g["GroupId"] == app.name] == [("streams", "Stable")]
    assert (app.describe(), committed(app)) == (before, {0: 5})
    assert settle(members) == before


def test_edge_cases(options: Namespace) -> None:
    scenarios.run(options, {"group.streams.max.assignment.interval.ms": 3600000})
