"""The committed offsets of a streams group, and what happens if one id is used for two kinds of group."""

from argparse import Namespace

from tests.cluster.streams import scenario
from tests.cluster.streams.scenario import NOT_FOUND, UNSUPPORTED_VERSION, Application
from tests.support.harness.wait import patiently
from tests.support.harness.wire import groups, schema, share, streams, txn
from tests.support.harness.wire import kafka as wire
from tests.support.harness.wire.streams import STALE_MEMBER_EPOCH, UNKNOWN_MEMBER_ID, settle

OPTIONS = scenario.OPTIONS
ILLEGAL_GENERATION, INCONSISTENT_PROTOCOL, SUBSCRIBED = 22, 23, 86
scenarios = scenario.Scenarios()


def commit(app: Application, partition: int, offset: int, epoch: int = -1, member_id: str = "", topic: str = "") -> int:
    place = topic or app.name, partition
    return groups.commit(app.conn, app.name, {place: offset}, epoch, member_id)[place]


def committed(app: Application) -> dict[int, int]:
    error, found = groups.fetch(app.conn, app.name)
    assert error == 0
    return {partition: offset for (topic, partition), (_, offset) in found.items() if topic == app.name}


def begin_transaction(app: Application) -> txn.Producer:
    def initialize() -> txn.Producer | None:
        txn.find_coordinator(app.conn, app.name)
        error, producer = txn.init(app.conn, app.name)
        return None if error else producer
    producer = patiently(initialize, what="a producer id")
    assert txn.add_offsets(app.conn, producer, app.name) == 0
    return producer


def move_tasks_away_and_back(app: Application) -> tuple[streams.Member, int, int, int]:
    """Returns a member, its first epoch, a partition that it always had, and one that it lost and got back."""
    (member,) = app.settled()
    first_epoch, visitor = member.epoch, app.member()
    settle([member, visitor])
    kept, regained = min(member.active)[1], min(visitor.active)[1]
    assert commit(app, regained, 1, first_epoch, member.member_id) == STALE_MEMBER_EPOCH
    visitor.leave()
    settle([member])
    return member, first_epoch, kept, regained


@scenarios.add()
def only_members_commit_while_the_group_has_some(app: Application) -> None:
    (member,) = app.settled()
    assert commit(app, 0, 5, member.epoch, member.member_id) == 0
    assert commit(app, 0, 6) == commit(app, 0, 6, member.epoch, "stranger") == UNKNOWN_MEMBER_ID
    assert commit(app, 0, 6, member.epoch + 1, member.member_id) == STALE_MEMBER_EPOCH
    response = schema.call(app.conn, "OffsetCommit", 8, {
        "GroupId": app.name, "MemberId": member.member_id, "GenerationIdOrMemberEpoch": member.epoch,
        "Topics": [{"Name": app.name, "Partitions": [{"PartitionIndex": 0}]}]})
    assert wire.by_partition(response["Topics"], "ErrorCode") == {(app.name, 0): UNSUPPORTED_VERSION}
    for member_id, epoch, error in ((member.member_id, member.epoch, 0), ("stranger", member.epoch, UNKNOWN_MEMBER_ID),
                                    (member.member_id, member.epoch - 1, STALE_MEMBER_EPOCH)):
        assert groups.fetch(app.conn, app.name, member_id=member_id, epoch=epoch)[0] == error
    member.leave()
    assert commit(app, 1, 7) == 0
    assert (committed(app), app.state()) == ({0: 5, 1: 7}, "Empty")


@scenarios.add()
def an_old_epoch_commits_only_for_tasks_that_the_member_has_had_since(app: Application) -> None:
    app.create(f"{app.name}-other", 1)
    member, epoch, kept, regained = move_tasks_away_and_back(app)
    assert commit(app, kept, 5, epoch, member.member_id) == 0
    assert commit(app, regained, 5, epoch, member.member_id) == STALE_MEMBER_EPOCH
    assert commit(app, 0, 5, epoch, member.member_id, f"{app.name}-other") == STALE_MEMBER_EPOCH
    both = groups.commit(app.conn, app.name, {(app.name, kept): 6, (app.name, regained): 6}, epoch, member.member_id)
    assert set(both.values()) == {STALE_MEMBER_EPOCH}
    assert committed(app) == {kept: 5}


@scenarios.add()
def an_old_epoch_commits_for_a_repartition_topic_and_during_a_revocation(app: Application) -> None:
    middle = f"{app.name}-repartition"
    plan = streams.topology(streams.subtopology("0", [app.name], repartition_sinks=[middle]),
                            streams.subtopology("1", repartition_sources=[streams.internal(middle)]))
    (member,) = app.settled(1, plan)
    epoch = member.epoch
    member.until(lambda: member.epoch > epoch, ClientTags=[{"Key": "new", "Value": "tag"}])
    member.reconciles = False
    app.member(plan).until()
    member.until(lambda: member.assigned != member.owned)
    for subtopology, partition in member.owned.active:
        assert commit(app, partition, 5, epoch, member.member_id, middle if subtopology == "1" else "") == 0


@scenarios.add()
def a_transaction_commits_by_the_same_rule(app: Application) -> None:
    member, epoch, kept, regained = move_tasks_away_and_back(app)
    producer = begin_transaction(app)
    for partition, sender, error in ((regained, (member.member_id, epoch), ILLEGAL_GENERATION),
                                     (kept, (member.member_id, member.epoch + 1), ILLEGAL_GENERATION),
                                     (kept, ("stranger", epoch), UNKNOWN_MEMBER_ID), (kept, ("", -1), 0),
                                     (kept, (member.member_id, epoch), 0)):
        place = app.name, partition
        assert txn.commit_offsets(app.conn, producer, app.name, {place: 5}, member=sender) == {place: error}, sender
    assert committed(app) == {}
    assert txn.end(app.conn, producer, True)[0] == 0
    patiently(lambda: committed(app) == {kept: 5}, what="the transaction's offset")


@scenarios.add()
def offsets_of_a_source_topic_are_deleted_only_in_an_empty_group(app: Application) -> None:
    def delete(*topics: str) -> list[int]:
        response = schema.call(app.conn, "OffsetDelete", 0, {"GroupId": app.name, "Topics": [
            {"Name": topic, "Partitions": [{"PartitionIndex": 0}]} for topic in topics]})
        return [wire.by_partition(response["Topics"], "ErrorCode")[topic, 0] for topic in topics]

    other = f"{app.name}-other"
    app.create(other, 1)
    (member,) = app.settled()
    assert [commit(app, 0, 5, member.epoch, member.member_id, topic) for topic in (app.name, other)] == [0, 0]
    assert delete(app.name, other) == [SUBSCRIBED, 0]
    assert groups.fetch(app.conn, app.name) == (0, {(app.name, 0): (0, 5)})
    member.leave()
    assert (delete(app.name), committed(app)) == ([0], {})


@scenarios.add()
def a_stopped_application_changes_its_protocol_and_keeps_its_offsets(app: Application) -> None:
    for offset in (5, 7):
        joined = groups.join(app.conn, app.name)
        assert groups.sync(app.conn, app.name, joined)[0] == 0
        assert groups.list_groups(app.conn)[app.name] == ("Stable", "classic")
        assert app.join()["ErrorCode"] == app.describe()["ErrorCode"] == NOT_FOUND
        assert committed(app).get(0, 5) == offset
        assert commit(app, 0, offset + 1, joined.generation, joined.member_id) == 0
        assert groups.leave(app.conn, app.name, joined.member_id) == 0

        # The classic group has forgotten the topology, so the second time it may be another.
        (member,) = app.settled(1, streams.topology(streams.subtopology(str(offset), [app.name])))
        assert groups.join(app.conn, app.name).error == INCONSISTENT_PROTOCOL
        assert committed(app) == {0: offset + 1}
        assert commit(app, 0, offset + 2, member.epoch, member.member_id) == 0
        member.leave()


@scenarios.add()
def a_refused_member_does_not_convert_a_classic_group(app: Application) -> None:
    assert commit(app, 0, 5) == 0
    unreachable = streams.subtopology("0", repartition_sources=[streams.internal(f"{app.name}-repartition")])
    assert app.join(streams.topology(unreachable))["ErrorCode"] == streams.INVALID_TOPOLOGY
    assert (groups.list_groups(app.conn)[app.name], committed(app)) == (("Empty", "classic"), {0: 5})


@scenarios.add()
def other_kinds_cannot_use_a_streams_group_even_if_it_is_empty(app: Application) -> None:
    (member,) = app.settled()
    for state in ("Stable", "Empty"):
        assert groups.consumer_join(app.conn, app.name, "m", [app.name]).error == NOT_FOUND
        assert groups.consumer_heartbeat(app.conn, app.name, member.member_id, -1).error == NOT_FOUND
        assert groups.consumer_describe(app.conn, app.name).error == NOT_FOUND
        assert share.heartbeat(app.conn, app.name, "m", 0, [app.name])["ErrorCode"] == NOT_FOUND
        assert groups.heartbeat(app.conn, app.name, member.epoch, member.member_id) == UNKNOWN_MEMBER_ID
        assert groups.leave(app.conn, app.name, member.member_id) == UNKNOWN_MEMBER_ID
        assert groups.describe(app.conn, app.name).state == "Dead"
        assert app.state() == state
        member.close()


@scenarios.add()
def a_streams_member_cannot_take_over_a_consumer_group_or_a_share_group(app: Application) -> None:
    assert groups.consumer_join(app.conn, "consumers", "m", [app.name]).error == 0
    assert share.heartbeat(app.conn, "sharers", "m", 0, [app.name])["ErrorCode"] == 0
    assert groups.commit(app.conn, "consumers", {(app.name, 0): 1}, groups.consumer_describe(
        app.conn, "consumers").members["m"].epoch, "m") == {(app.name, 0): 0}
    for _ in ("with a member", "empty"):
        for name in ("consumers", "sharers"):
            assert streams.join(app.conn, name, "m", app.plan)["ErrorCode"] == NOT_FOUND
            assert streams.heartbeat(app.conn, name, "m", -1)["ErrorCode"] == NOT_FOUND
            assert streams.describe(app.conn, name)["ErrorCode"] == NOT_FOUND
        groups.consumer_heartbeat(app.conn, "consumers", "m", -1)
        share.heartbeat(app.conn, "sharers", "m", -1)


def test_offsets(options: Namespace) -> None:
    scenarios.run(options, share.ONE_NODE)
