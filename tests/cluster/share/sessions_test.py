"""Share sessions, and requests that are refused: they get Kafka's error codes and change nothing.

    ./dev test share/sessions --kafka-broker JARS    # the scenarios that hold for Apache Kafka too
"""

import socket

from tests.cluster.share import scenario
from tests.cluster.share.scenario import FOREVER_MS, INVALID_REQUEST, UNKNOWN_PARTITION, UNKNOWN_TOPIC_ID
from tests.support.harness.wait import patiently
from tests.support.harness.wire import kafka as wire
from tests.support.harness.wire import share
from tests.support.harness.wire.share import ACCEPT, CLOSE, INVALID_RECORD_STATE, RENEW, Session

OPTIONS = scenario.OPTIONS
SESSIONS_MAX = 20
scenarios = scenario.Scenarios()


def holder(q):
    """Returns a member that holds the offsets 0 to 9."""
    q.produce(10)
    member = q.member()
    assert member.take().acquired == [(0, 9, 1)]
    return member


def still_holds_all(q, member):
    return member.settle((0, 9, share.RELEASE)) == 0 and q.member().take().acquired == [(0, 9, 2)]


@scenarios.add()
def too_many_sessions_are_refused(q):
    members = [q.member() for _ in range(SESSIONS_MAX)]
    late = Session(q.connect(), q.name)
    assert late.fetch(q.places).error == share.SESSION_LIMIT_REACHED
    assert members[0].fetch(q.places, ShareSessionEpoch=0).error == 0
    assert members[1].close().error == 0
    assert late.fetch(q.places).error == 0
    assert {member.close().error for member in members[2:]} == {0}


@scenarios.add()
def a_wrong_epoch_changes_nothing(q):
    member, accept = holder(q), {q.place: [(0, 9, ACCEPT)]}
    for epoch in (member.epoch - 1, member.epoch + 1, -2, 2**31 - 1):
        assert member.fetch(acknowledge=accept, ShareSessionEpoch=epoch).error == share.INVALID_SESSION_EPOCH
        assert member.acknowledge(accept, ShareSessionEpoch=epoch).error == share.INVALID_SESSION_EPOCH
    assert member.acknowledge(accept, ShareSessionEpoch=0).error == share.INVALID_SESSION_EPOCH
    assert member.fetch(acknowledge=accept, ShareSessionEpoch=0).error == INVALID_REQUEST
    assert still_holds_all(q, member)


@scenarios.add()
def a_request_needs_a_session(q):
    closed = q.member()
    assert closed.close().error == 0
    for session in (closed, Session(q.conn, q.name)):
        for epoch in (1, CLOSE):
            assert session.fetch(ShareSessionEpoch=epoch).error == share.SESSION_NOT_FOUND
            assert session.acknowledge({}, ShareSessionEpoch=epoch).error == share.SESSION_NOT_FOUND


@scenarios.add()
def invalid_ids_are_refused(q):
    session = Session(q.conn, q.name)
    for fields in ({"MemberId": None}, {"MemberId": ""}, {"MemberId": "m" * 37}, {"GroupId": None}):
        assert session.fetch(q.places, **fields).error == INVALID_REQUEST, fields
        assert session.acknowledge({}, ShareSessionEpoch=1, **fields).error == INVALID_REQUEST, fields


@scenarios.add()
def malformed_ranges_change_nothing(q):
    member = holder(q)
    for ranges in ([(0, 5, ACCEPT), (3, 9, ACCEPT)], [(5, 9, ACCEPT), (0, 4, ACCEPT)], [(5, 4, ACCEPT)], [(0, 9, [])],
                   [(0, 9, [ACCEPT] * 9)], [(0, 9, 5)], [(0, 9, -1)], [(0, 9, RENEW)], [(0, 10, ACCEPT)],
                   [(0, 2**63 - 1, ACCEPT)]):
        assert member.settle(*ranges) == INVALID_REQUEST, ranges
        found = member.fetch(acknowledge={q.place: ranges}).partitions[q.place]
        assert (found.error, found.acknowledge_error) == (0, INVALID_REQUEST), ranges
    assert still_holds_all(q, member)


@scenarios.add()
def a_foreign_range_undoes_the_whole_partition(q):
    member, other = holder(q), q.member()
    q.produce(10)
    assert other.take().acquired == [(10, 19, 1)]
    assert other.settle((0, 9, ACCEPT)) == INVALID_RECORD_STATE
    assert member.settle((0, 9, ACCEPT), (10, 19, ACCEPT)) == INVALID_RECORD_STATE
    assert still_holds_all(q, member)


@scenarios.add()
def a_repeated_acknowledgement_succeeds_only_below_the_start_offset(q):
    member = holder(q)
    assert member.settle((0, 2, ACCEPT), (5, 6, ACCEPT)) == 0
    assert member.settle((0, 2, ACCEPT)) == 0
    assert member.settle((5, 6, ACCEPT)) == INVALID_RECORD_STATE


@scenarios.add()
def a_renewing_fetch_asks_for_no_records(q):
    member, renew = holder(q), {q.place: [(0, 9, RENEW)]}
    nothing = {"MaxWaitMs": 0, "MinBytes": 0, "MaxBytes": 0, "MaxRecords": 0}
    q.produce(1)
    response = member.fetch(acknowledge=renew, IsRenewAck=True, **nothing)
    assert (response.partitions[q.place].acknowledge_error, response.acquired) == (0, [])
    for field in nothing:
        assert q.member().fetch(acknowledge=renew, IsRenewAck=True, **nothing | {field: 1}).error == INVALID_REQUEST


@scenarios.add()
def unknown_partitions_do_not_stop_the_others(q):
    member = holder(q)
    unknown = {(q.topic_id, 7): UNKNOWN_PARTITION, (q.topic_id, -1): UNKNOWN_PARTITION,
               (b"\7" * 16, 0): UNKNOWN_TOPIC_ID}
    response = member.acknowledge({place: [(0, 9, ACCEPT)] for place in [*unknown, q.place]})
    assert {place: p.error for place, p in response.partitions.items()} == unknown | {q.place: 0}
    if q.broker.jars:
        del unknown[b"\7" * 16, 0]  # Apache Kafka would fail the whole fetch.
    q.produce(1)
    response = member.take(add=unknown)
    assert {place: p.error for place, p in response.partitions.items()} == unknown | {q.place: 0}


@scenarios.add()
def closing_applies_its_acknowledgements_and_releases_the_rest(q):
    assert holder(q).settle((0, 3, ACCEPT), ShareSessionEpoch=CLOSE) == 0
    second = q.member()
    assert [(r.offset, r.count) for r in second.take().records] == [(offset, 2) for offset in range(4, 10)]
    response = second.fetch(acknowledge={q.place: [(4, 8, ACCEPT)]}, ShareSessionEpoch=CLOSE, MaxWaitMs=FOREVER_MS)
    assert response.partitions[q.place].acknowledge_error == 0
    assert q.member().take().acquired == [(9, 9, 3)]


@scenarios.add()
def a_lost_connection_releases_its_records(q):
    holder(q).conn.close()
    assert q.member().take().acquired == [(0, 9, 2)]


@scenarios.add(like_kafka=False)
def a_connection_that_is_lost_in_a_long_poll_acquires_no_more(q):
    member, other = holder(q), q.member()
    member.send_fetch(MaxWaitMs=FOREVER_MS, MinBytes=1 << 20)
    q.produce(1)
    member.conn.sock.shutdown(socket.SHUT_WR)
    assert member.receive().acquired == []
    assert sorted((r.offset, r.count) for r in other.drain(11)) == [*((offset, 2) for offset in range(10)), (10, 1)]


@scenarios.add()
def a_member_that_reconnects_keeps_its_records(q):
    member, other = holder(q), q.member()
    for conn in [q.connect() for _ in range(4)]:  # They are spread over the workers.
        former, member = member, q.member(conn, member_id=member.member_id)
        former.conn.close()
        assert other.gets_nothing()
    assert member.settle((0, 8, ACCEPT)) == 0
    member.conn.close()
    assert other.take().acquired == [(9, 9, 2)]


@scenarios.add()
def another_connection_may_use_a_session(q):
    member = holder(q)
    opener, member.conn = member.conn, q.connect()
    assert member.settle((0, 4, ACCEPT)) == 0
    member.conn.close()
    member.conn = opener
    assert member.gets_nothing()
    assert member.settle((5, 9, ACCEPT)) == 0


@scenarios.add()
def a_forgotten_partition_can_still_be_acknowledged(q):
    member = holder(q)
    q.produce(1)
    response = member.fetch(acknowledge={q.place: [(0, 4, ACCEPT)]}, forget=q.places)
    assert (response.partitions[q.place].acknowledge_error, response.acquired) == (0, [])
    assert member.settle((5, 9, ACCEPT)) == 0
    assert member.gets_nothing()
    assert member.take(add=q.places).acquired == [(10, 10, 1)]


@scenarios.add(like_kafka=False)
def closing_also_releases_a_forgotten_partition(q):
    member = holder(q)
    assert (member.fetch(forget=q.places).error, member.close().error) == (0, 0)
    assert q.member().take().acquired == [(0, 9, 2)]


@scenarios.add(like_kafka=False)
def ambiguous_requests_change_nothing(q):
    member = holder(q)
    assert member.settle(Topics=share.topics_field({q.place: [(0, 4, ACCEPT)]}) * 2) == INVALID_REQUEST
    assert member.fetch(acknowledge={q.place: [(0, 4, ACCEPT)]}, ShareAcquireMode=2).error == INVALID_REQUEST
    assert still_holds_all(q, member)


@scenarios.add(like_kafka=False)
def a_session_has_a_bounded_number_of_partitions(q):
    member = holder(q)
    assert member.fetch([(q.topic_id, index) for index in range(1, 20001)]).error == share.SESSION_LIMIT_REACHED
    assert member.gets_nothing()
    assert still_holds_all(q, member)


@scenarios.add(like_kafka=False)
def deleting_the_topic_ends_a_long_poll(q):
    member = holder(q)
    member.send_fetch(MaxWaitMs=FOREVER_MS)
    wire.delete_topics(q.conn, [q.name])
    assert member.receive().partitions[q.place].error in (UNKNOWN_TOPIC_ID, UNKNOWN_PARTITION, scenario.NOT_LEADER)
    assert member.settle((0, 9, ACCEPT)) == UNKNOWN_TOPIC_ID


@scenarios.add(like_kafka=False, partitions=3)
def no_session_outlives_its_connection(q):
    def counts():
        return [q.broker.metric(f"kafka_server_sharesessioncache_share{of}count") for of in ("sessions", "partitions")]
    conn = q.member(q.member().conn).conn
    patiently(lambda: counts() == [2, 6], what="two sessions")
    conn.close()
    patiently(lambda: counts() == [0, 0], what="no session")


def test_sessions(options):
    scenarios.run(options, {"group.share.max.share.sessions": SESSIONS_MAX, "group.share.max.size": SESSIONS_MAX})
