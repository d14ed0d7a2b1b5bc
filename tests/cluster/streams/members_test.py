"""How members join a streams group, hand over tasks and leave, and what the group's configs change."""

from argparse import Namespace

from tests.cluster.streams import scenario
from tests.cluster.streams.scenario import INVALID_REQUEST, NOT_FOUND, Application, stateful
from tests.support.harness.wait import patiently
from tests.support.harness.wire import groups, schema, share, streams
from tests.support.harness.wire import kafka as wire
from tests.support.harness.wire.streams import FENCED_MEMBER_EPOCH, UNKNOWN_MEMBER_ID, Member, settle

OPTIONS = scenario.OPTIONS
INVALID_GROUP_ID, INVALID_CONFIG, NON_EMPTY, FULL, FENCED_INSTANCE_ID, UNRELEASED_INSTANCE_ID = 24, 40, 68, 81, 82, 111
MAX_SIZE = 4
NO_TASKS = {role: [] for role in streams.ROLES}
scenarios = scenario.Scenarios()


def error_of(app: Application, member_id: str, epoch: int, **fields: object) -> int:
    return streams.heartbeat(app.conn, app.name, member_id, epoch, **fields)["ErrorCode"]


def begin_revocation(app: Application, owner: Member) -> Member:
    """Returns a new member. The owner has been told to give it half of its tasks, and still has them."""
    newcomer, owner.reconciles = app.member(), False
    newcomer.until()
    owner.until(lambda: owner.assigned != owner.owned)
    return newcomer


@scenarios.add()
def a_group_is_described_and_listed(app: Application) -> None:
    tags, endpoint = [{"Key": "zone", "Value": "a"}], {"Host": "one.example", "Port": 65535}
    member = app.member(ProcessId="process", RackId="rack", ClientTags=tags, UserEndpoint=endpoint)
    group = settle([member])
    assert group["GroupEpoch"] == group["AssignmentEpoch"] == member.epoch
    assert group["Topology"] == {"Epoch": 0, "Subtopologies": [{
        "SubtopologyId": "0", "SourceTopics": [app.name], "RepartitionSinkTopics": [], "StateChangelogTopics": [],
        "RepartitionSourceTopics": []}]}
    assignment = NO_TASKS | {"ActiveTasks": streams.tasks_field(app.tasks)}
    assert group["Members"] == [{
        "MemberId": member.member_id, "MemberEpoch": member.epoch, "InstanceId": None, "RackId": "rack",
        "ClientId": "checked-client", "ClientHost": "/127.0.0.1", "TopologyEpoch": 0, "ProcessId": "process",
        "UserEndpoint": endpoint, "ClientTags": tags, "TaskOffsets": [], "TaskEndOffsets": [],
        "Assignment": assignment, "TargetAssignment": assignment, "IsClassic": False}]

    def listed(**filters: list[str]) -> list[tuple[str, str, str]]:
        found = schema.call(app.conn, "ListGroups", 5, filters)["Groups"]
        return [(g["ProtocolType"], g["GroupType"], g["GroupState"]) for g in found if g["GroupId"] == app.name]

    assert listed(TypesFilter=["Streams"], StatesFilter=["stable"]) == [("streams", "streams", "Stable")]
    assert listed(TypesFilter=["consumer", "classic", "share"]) == []
    assert groups.delete(app.conn, app.name) == NON_EMPTY
    assert member.leave()["MemberEpoch"] == streams.LEAVE
    assert listed() == [("streams", "streams", "Empty")]
    assert groups.delete(app.conn, app.name) == 0
    assert [streams.describe(app.conn, name)["ErrorCode"] for name in (app.name, "")] == [NOT_FOUND, INVALID_GROUP_ID]


@scenarios.add()
def wrong_heartbeats_change_nothing(app: Application) -> None:
    assert error_of(app, "m", 1) == error_of(app, "m", -1) == NOT_FOUND
    (member,) = app.settled()
    before, some = app.describe(), streams.tasks_field(app.tasks)
    for wrong in [{"GroupId": ""}, {"MemberId": ""}, {"MemberId": "  "}, {"InstanceId": ""}, {"RackId": ""},
                  {"RebalanceTimeoutMs": -1}, {"Topology": None},
                  *({role: value} for role in streams.ROLES for value in (None, some))]:
        assert app.join(**wrong)["ErrorCode"] == INVALID_REQUEST, wrong
    for wrong in [{"MemberEpoch": -3}, {"MemberEpoch": -2}, {"Topology": app.plan}, {"ActiveTasks": some},
                  {"ActiveTasks": some, "StandbyTasks": []},
                  *(NO_TASKS | {role: streams.tasks_field([task])} for role in streams.ROLES
                    for task in (("unknown", 0), ("0", 4), ("0", -1)))]:
        assert error_of(app, member.member_id, member.epoch, **wrong) == INVALID_REQUEST, wrong
    assert error_of(app, "m", 1) == error_of(app, "m", -1) == UNKNOWN_MEMBER_ID
    assert error_of(app, member.member_id, member.epoch + 1) == FENCED_MEMBER_EPOCH
    assert app.describe() == before


@scenarios.add()
def a_task_moves_only_after_its_owner_has_given_it_up(app: Application) -> None:
    (owner,) = app.settled()
    epoch, newcomer = owner.epoch, begin_revocation(app, owner)
    for _ in range(2):
        owner.until()
        newcomer.until()
    assert (len(owner.assigned.active), owner.epoch, newcomer.active, app.state()) == (2, epoch, set(), "Reconciling")
    if app.broker.binary:  # Apache Kafka 4.3 shows no owner for such tasks.
        shown = {m["MemberId"]: streams.tasks_of(m["Assignment"]["ActiveTasks"]) for m in app.describe()["Members"]}
        assert shown == {owner.member_id: app.tasks, newcomer.member_id: set()}
    owner.reconciles = True
    settle([owner, newcomer])
    assert newcomer.active == app.tasks - owner.active and len(newcomer.active) == 2
    response = owner.until()
    assert all(isinstance(response[role], schema.NullArray) for role in streams.ROLES) and response["Status"] == []


@scenarios.add(partitions=12)
def members_keep_their_tasks_when_another_joins_or_leaves(app: Application) -> None:
    members = app.settled(3)
    before, last = [member.active for member in members], app.member()
    settle([*members, last])
    assert all(len(m.active) == 3 and m.active < had for m, had in zip(members, before, strict=True))
    assert app.join()["ErrorCode"] == FULL
    before = [member.active for member in members]
    last.leave()
    settle(members)
    assert all(len(m.active) == 4 and m.active > had for m, had in zip(members, before, strict=True))


@scenarios.add()
def a_member_that_missed_a_response_may_use_its_previous_epoch(app: Application) -> None:
    (owner,) = app.settled()
    previous = owner.epoch
    settle([owner, app.member()])
    for owned, error in ((None, FENCED_MEMBER_EPOCH), (app.tasks, FENCED_MEMBER_EPOCH), (owner.active, 0)):
        fields = NO_TASKS | {"ActiveTasks": streams.tasks_field(owned)} if owned else {}
        assert error_of(app, owner.member_id, previous, **fields) == error, owned


@scenarios.add()
def a_member_that_joins_again_is_told_its_tasks(app: Application) -> None:
    (member,) = app.settled()
    response = streams.join(app.conn, app.name, member.member_id, app.plan)
    assert streams.tasks_of(response["ActiveTasks"]) == app.tasks
    assert len(app.describe()["Members"]) == 1


@scenarios.add()
def a_member_that_does_not_give_up_its_tasks_is_fenced(app: Application) -> None:
    owner = app.member(RebalanceTimeoutMs=50)
    settle([owner])
    newcomer = begin_revocation(app, owner)
    newcomer.until(lambda: newcomer.active == app.tasks)
    assert error_of(app, owner.member_id, owner.epoch) == UNKNOWN_MEMBER_ID


@scenarios.add(group={"streams.session.timeout.ms": 50, "streams.heartbeat.interval.ms": 10})
def a_silent_member_is_removed(app: Application) -> None:
    assert app.join()["HeartbeatIntervalMs"] == 10
    patiently(lambda: app.state() == "Empty", what="the session's end")


@scenarios.add(group={"streams.initial.rebalance.delay.ms": 3600000})
def the_first_assignment_is_delayed(app: Application) -> None:
    for member in (app.member(), app.member()):
        member.until()
        member.until()
        assert (list(member.statuses), member.active) == ([streams.ASSIGNMENT_DELAYED], set())
    assert app.state() == "Assigning"


@scenarios.add(group={"streams.initial.rebalance.delay.ms": 100})
def the_delay_ends(app: Application) -> None:
    member = app.member()
    member.until()
    assert streams.ASSIGNMENT_DELAYED in member.statuses
    member.until(lambda: member.active)
    assert (member.statuses, member.active) == ({}, app.tasks)


@scenarios.add(group={"streams.assignment.interval.ms": 3600000})
def the_next_assignment_waits_for_the_interval(app: Application) -> None:
    (first,), second = app.settled(), app.member()
    for member in (second, first):
        member.until()
        assert list(member.statuses) == [streams.ASSIGNMENT_DELAYED]
    assert (first.active, app.state()) == (app.tasks, "Assigning")
    app.configure({"streams.assignment.interval.ms": 0})
    settle([first, second])
    assert (len(second.active), second.statuses) == (2, {})


@scenarios.add(partitions=6, group={"streams.num.standby.replicas": 1})
def standby_tasks_go_to_other_processes(app: Application) -> None:
    members = [app.member(stateful(app.name), ProcessId=process) for process in "aab"]
    settle(members[:2])
    assert not any(member.standby for member in members)
    settle(members)
    active, standby = members[0].active | members[1].active, members[0].standby | members[1].standby
    assert (active, standby) == (members[2].standby, members[2].active) and active | standby == app.tasks
    app.configure({"streams.num.standby.replicas": 0})
    members[2].until(lambda: not members[2].standby)


@scenarios.add(group={"streams.num.standby.replicas": 1})
def stateless_tasks_have_no_standby(app: Application) -> None:
    assert [member.standby for member in app.settled(2)] == [set(), set()]


@scenarios.add()
def invalid_group_configs_are_refused(app: Application) -> None:
    for wrong in ({"streams.num.standby.replicas": 3}, {"streams.num.standby.replicas": -1},
                  {"streams.session.timeout.ms": 3600001}, {"streams.heartbeat.interval.ms": 15001},
                  {"streams.session.timeout.ms": 100, "streams.heartbeat.interval.ms": 100},
                  {"streams.initial.rebalance.delay.ms": -1}, {"streams.assignment.interval.ms": 3600001}):
        try:
            share.set_group_configs(app.conn, app.name, wrong)
        except wire.KafkaError as error:
            assert error.code == INVALID_CONFIG, wrong
        else:
            raise AssertionError(f"{wrong} was accepted")


def endpoints_of(member: Member, role: str) -> dict[int, set[streams.Task]]:
    return {entry["UserEndpoint"]["Port"]: {("0", p) for topic in entry[role] for p in topic["Partitions"]}
            for entry in member.endpoints}


@scenarios.add(group={"streams.num.standby.replicas": 1})
def members_learn_the_partitions_of_each_endpoint(app: Application) -> None:
    one, two = (app.member(stateful(app.name), UserEndpoint={"Host": "example", "Port": port}) for port in (1, 2))
    settle([one, two])
    for member in (one, two):
        member.until(lambda m=member: endpoints_of(m, "ActivePartitions") == {1: one.active, 2: two.active}
                     and endpoints_of(m, "StandbyPartitions") == {1: one.standby, 2: two.standby})
    assert {topic["Topic"] for entry in one.endpoints for topic in entry["ActivePartitions"]} == {app.name}
    patiently(lambda: isinstance(one.until()["PartitionsByUserEndpoint"], schema.NullArray), what="no repeated list")
    two.leave()
    settle([one])
    one.until(lambda: endpoints_of(one, "ActivePartitions") == {1: app.tasks})


@scenarios.add(like_kafka=False)
def the_threads_of_one_endpoint_are_merged(app: Application) -> None:
    members = [app.member(ProcessId="p", UserEndpoint={"Host": "example", "Port": 1}) for _ in range(2)]
    settle(members)
    members[0].until(lambda: endpoints_of(members[0], "ActivePartitions") == {1: app.tasks})
    assert len(members[0].endpoints) == 1


@scenarios.add()
def a_shutdown_request_lasts_until_the_group_is_empty(app: Application) -> None:
    for leaves in (False, True):
        failed, other = app.settled(2)
        assert failed.statuses == other.statuses == {}
        (failed.leave if leaves else failed.until)(ShutdownApplication=True)
        late = app.member()
        for member in (other, late):
            member.until()
            assert failed.member_id in member.statuses[streams.SHUTDOWN_APPLICATION]
        app.expect_problem(failed.member_id, "shut")
        for member in (failed, other, late):
            member.close()
        app.expect_no_problem()


@scenarios.add(like_kafka=False)
def a_member_that_waits_for_tasks_gets_a_shorter_interval(app: Application) -> None:
    app.configure({"streams.heartbeat.interval.ms": 15000})
    (owner,) = app.settled()
    newcomer = begin_revocation(app, owner)
    assert 0 < newcomer.until()["HeartbeatIntervalMs"] < 15000
    owner.reconciles = True
    settle([owner, newcomer])
    assert newcomer.until()["HeartbeatIntervalMs"] == 15000


@scenarios.add(like_kafka=False)
def the_assignment_is_repeated_if_a_member_reports_other_tasks(app: Application) -> None:
    (member,) = app.settled()
    assert streams.tasks_of(member.until(**NO_TASKS)["ActiveTasks"]) == app.tasks


@scenarios.add(like_kafka=False)
def a_static_member_gets_its_tasks_back(app: Application) -> None:
    static, other = app.member(InstanceId="i", ProcessId="p"), app.member()
    settle([static, other])
    had, epoch = static.active, other.epoch
    assert app.join(InstanceId="i")["ErrorCode"] == UNRELEASED_INSTANCE_ID
    assert static.leave(streams.LEAVE_STATIC)["MemberEpoch"] == streams.LEAVE_STATIC
    other.until()
    successor = app.member(InstanceId="i", ProcessId="p")
    successor.until()
    other.until()
    assert (successor.active, other.active, other.epoch) == (had, app.tasks - had, epoch)
    assert error_of(app, static.member_id, epoch, InstanceId="i") == FENCED_INSTANCE_ID
    assert {m["MemberId"] for m in app.describe()["Members"]} == {successor.member_id, other.member_id}


@scenarios.add(like_kafka=False)
def version_1_and_task_offsets(app: Application) -> None:
    member = app.member(stateful(app.name), version=1)
    settle([member])
    offsets, ends = (streams.offsets_field({("0", 1): offset}) for offset in (5, 9))
    response = member.until(TaskOffsets=offsets, TaskEndOffsets=ends)
    assert not response["TopologyDescriptionRequired"] and response["TaskOffsetIntervalMs"] > 0
    member.until()
    group = streams.describe(app.conn, app.name, version=1)
    assert (group["GroupState"], group["AssignorName"], group["TopologyDescription"]) == ("Stable", "sticky", None)
    assert (group["Members"][0]["TaskOffsets"], group["Members"][0]["TaskEndOffsets"]) == (offsets, ends)


def test_members(options: Namespace) -> None:
    scenarios.run(options, {"group.streams.max.size": MAX_SIZE, "group.streams.max.assignment.interval.ms": 3600000})
