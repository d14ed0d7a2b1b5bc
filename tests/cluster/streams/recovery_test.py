"""Streams groups across a failover, a restart, a restore and an upgrade, and what they write to the metadata log."""

import contextlib
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.cluster.operations.tool import Tool
from tests.cluster.share.recovery_test import back_up, restore, roll
from tests.cluster.streams.scenario import INVALID_REQUEST, PROPERTIES, UNSUPPORTED_VERSION, stateful
from tests.support.harness.cluster import Cluster
from tests.support.harness.wait import patiently
from tests.support.harness.wire import groups, share, streams, txn
from tests.support.harness.wire import kafka as wire
from tests.support.harness.wire.streams import Member, settle

INVALID_UPDATE_VERSION = 95
PLAN, TASKS = stateful("orders"), streams.tasks("0", range(4))
STANDBY = {"group.streams.num.standby.replicas": 1}


@contextlib.contextmanager
def running(fluxmq: str, nodes: int, properties: dict[str, int], **options: int) -> Iterator[Cluster]:
    with Cluster(nodes, PROPERTIES | properties, fluxmq=fluxmq, **options) as cluster:
        cluster.start()
        cluster.create("orders", 4, nodes)
        yield cluster


def with_endpoints(cluster: Cluster, group: str, count: int) -> list[Member]:
    return [Member(cluster, group, PLAN, UserEndpoint={"Host": "example", "Port": port}) for port in range(count)]


def commit(member: Member, partition: int, offset: int, epoch: int | None = None) -> int:
    place = "orders", partition
    return groups.commit(member.connection(), member.group, {place: offset}, epoch or member.epoch,
                         member.member_id)[place]


def coordinator(cluster: Cluster, group: str) -> int:
    return cluster.ask(lambda conn: groups.find_coordinator(conn, group))


def test_a_failover_in_the_middle_of_a_revocation(fluxmq: str) -> None:
    with running(fluxmq, 3, {"default.replication.factor": 3}, workers=4) as cluster:
        pairs = [with_endpoints(cluster, f"g{number}", 2) for number in range(8)]  # on all workers
        for owner, newcomer in pairs:
            settle([owner])
            owner.reconciles = False
            newcomer.until()
            owner.until(lambda m=owner: m.assigned != m.owned)
        assert len(cluster.partitions(["orders-changelog"])["orders-changelog", 0].replicas) == 3
        stopping = pairs[0][1]
        stopping.until(ShutdownApplication=True)
        before = [streams.describe(owner.connection(), owner.group) for owner, _ in pairs]

        cluster.kill(coordinator(cluster, "g0"))
        for (owner, newcomer), described in zip(pairs, before, strict=True):
            for member in (newcomer, owner, newcomer):
                member.until()
            assert streams.describe(owner.connection(), owner.group) == described
            assert newcomer.active == set() and commit(owner, min(TASKS - owner.assigned.active)[1], 5) == 0
            kept, owner.reconciles = owner.assigned.active, True
            settle([owner, newcomer])
            assert (owner.active, newcomer.active) == (kept, TASKS - kept)
            assert owner.times_fenced == newcomer.times_fenced == 0
            owner.until(lambda m=owner: [len(topic["Partitions"]) for entry in m.endpoints
                                         for topic in entry["ActivePartitions"]] == [2, 2])
            assert (streams.SHUTDOWN_APPLICATION in owner.statuses) == (newcomer is stopping)


@pytest.mark.slow
def test_a_new_coordinator_removes_silent_members_and_slow_owners(fluxmq: str) -> None:
    with running(fluxmq, 3, {}) as cluster:
        silent, slow, newcomer = (Member(cluster, group, PLAN, RebalanceTimeoutMs=3000) for group in "abb")
        settle([silent])
        settle([slow])
        share.set_group_configs(silent.connection(), "a", {"streams.session.timeout.ms": 3000})
        slow.reconciles = False
        newcomer.until()
        slow.until(lambda: slow.assigned != slow.owned)
        cluster.kill(coordinator(cluster, "a"))
        newcomer.until(lambda: newcomer.active == TASKS)
        silent.disconnect()
        patiently(lambda: streams.describe(silent.connection(), "a")["GroupState"] == "Empty" or silent.disconnect(),
                  what="the session's end")


@pytest.mark.light
def test_a_restart_keeps_the_whole_group(fluxmq: str) -> None:
    with running(fluxmq, 1, STANDBY) as cluster:
        first, second = members = with_endpoints(cluster, "g", 2)
        settle([first])
        first_epoch = first.epoch
        before = settle(members)
        for end in (cluster.kill, cluster.stop):
            end(1)
            cluster.start([1])
            assert settle(members) == before and first.times_fenced == second.times_fenced == 0
            assert commit(first, min(first.active)[1], 5, first_epoch) == 0
            assert commit(second, min(second.active)[1], 5, first_epoch) == streams.STALE_MEMBER_EPOCH
            changed = streams.topology(streams.subtopology("0", ["orders"]))
            assert streams.join(first.connection(), "g", "m", changed)["ErrorCode"] == INVALID_REQUEST


@pytest.mark.light
def test_a_restored_group_is_empty_and_keeps_its_offsets(fluxmq: str, tmp_path: Path) -> None:
    with running(fluxmq, 1, {}) as cluster:
        old = Member(cluster, "g", PLAN)
        settle([old])
        assert commit(old, 0, 0) == 0
        old.until(ShutdownApplication=True)
        back_up(cluster, fluxmq, tmp_path / "backup")
        restore(cluster, fluxmq, tmp_path / "backup")

        new = Member(cluster, "g", streams.topology(streams.subtopology("new", ["orders"])))
        patiently(lambda: streams.describe(new.connection(), "g")["GroupState"] == "Empty", what="an empty group")
        assert groups.fetch(new.connection(), "g") == (0, {("orders", 0): (0, 0)})
        settle([new])
        assert (new.active, new.statuses) == (streams.tasks("new", range(4)), {})
        old.disconnect()
        assert commit(old, 0, 1) == streams.UNKNOWN_MEMBER_ID


@pytest.mark.light
def test_the_heartbeats_of_a_settled_group_write_nothing(fluxmq: str) -> None:
    def log_end() -> int:
        return cluster.ask(wire.describe_quorum).high_watermark

    with running(fluxmq, 1, STANDBY) as cluster:
        members, waiting = with_endpoints(cluster, "g", 3), Member(cluster, "not-ready", stateful("missing"))
        settle(members)
        waiting.until()
        before = log_end()
        for offset in range(20):
            waiting.until()
            for member in members:
                offsets = streams.offsets_field(dict.fromkeys(member.active | member.standby, offset))
                member.until(TaskOffsets=offsets, TaskEndOffsets=offsets)
                if offset % 5 == 0:
                    member.disconnect()  # It then reports its tasks again.
        assert log_end() == before
        members[0].leave()
        assert log_end() > before


def streams_version(cluster: Cluster) -> int:
    return cluster.ask(lambda conn: wire.api_versions_full(conn)[-1]).get("streams.version", (0, 0))[1]


@pytest.mark.slow
@pytest.mark.old_release(13)
def test_a_rolling_upgrade_needs_level_18(fluxmq: str, old_fluxmq: str) -> None:
    with Cluster(fluxmq=old_fluxmq) as cluster:
        cluster.start()
        cluster.create("orders", 4)
        member = Member(cluster, "g", PLAN)
        assert groups.commit(member.connection(), "g", {("orders", 0): 5}) == {("orders", 0): 0}
        roll(cluster, fluxmq)
        assert cluster.ask(lambda conn: txn.set_feature(conn, "fluxmq.version", 17)) == 0
        member.disconnect()
        conn = member.connection()
        assert streams.join(conn, "g", "m", PLAN)["ErrorCode"] == UNSUPPORTED_VERSION
        assert streams.describe(conn, "g")["ErrorCode"] == UNSUPPORTED_VERSION
        assert (streams_version(cluster), txn.set_feature(conn, "streams.version", 1)) == (0, INVALID_UPDATE_VERSION)

        Tool(fluxmq, cluster.bootstrap).out("feature", "upgrade", "--yes")
        patiently(lambda: streams.describe(conn, "g")["ErrorCode"] != UNSUPPORTED_VERSION, what="level 18")
        patiently(lambda: streams_version(cluster) == 1, what="streams.version 1")
        assert txn.set_feature(conn, "streams.version", 0, True) == INVALID_UPDATE_VERSION
        before = settle([member])
        roll(cluster, fluxmq)
        assert settle([member]) == before
        assert groups.fetch(member.connection(), "g") == (0, {("orders", 0): (0, 5)})
