"""The transaction coordinator's answers, request by request, in both protocols (docs/concepts/transactions.md).

    ./dev test transactions/coordinator
    ./dev test transactions/coordinator --kafka-broker JARS    # the same checks pass on Apache Kafka
"""

import time

import pytest

from tests.cluster.transactions.asking import (
    ABORTABLE,
    CONCURRENT,
    FENCED,
    GROUP_ID_NOT_FOUND,
    ID_NOT_FOUND,
    ILLEGAL_GENERATION,
    INVALID_EPOCH,
    INVALID_MAPPING,
    INVALID_REGEX,
    INVALID_REQUEST,
    INVALID_STATE,
    INVALID_TIMEOUT,
    INVALID_UPDATE_VERSION,
    METADATA_TOO_LARGE,
    NOT_ATTEMPTED,
    PATIENCE,
    PROPERTIES,
    RETRIABLE,
    STALE_MEMBER_EPOCH,
    T0,
    T1,
    T2,
    UNKNOWN_MEMBER_ID,
    UNKNOWN_TOPIC_ID,
    UNKNOWN_TOPIC_OR_PARTITION,
    UNSTABLE,
    ask,
    errors_of,
    expect,
    expect_soon,
    start,
)
from tests.runner.options import KAFKA_BROKER, Option
from tests.support.harness import broker as brokers
from tests.support.harness import checks
from tests.support.harness.checks import check
from tests.support.harness.cluster import Cluster
from tests.support.harness.wait import patiently
from tests.support.harness.wire import groups, txn
from tests.support.harness.wire import kafka as wire

OPTIONS = {"ids": Option(1200000, "how many idle transactional ids are created"),
           "id_length": Option(36, "the length of each of those ids, in bytes"),
           "kafka_broker": KAFKA_BROKER}


def offset(conn, group, stable=True):
    """Returns (error, offset) of T0."""
    return ask(groups.fetch, conn, group, [T0], stable=stable)[1][T0]


def initializing(conn):
    p = start(conn, "init")
    expect("an empty transactional id", INVALID_REQUEST, txn.init, conn, "")
    for timeout_ms in (0, -1, 900001):
        expect(f"a timeout of {timeout_ms} ms", INVALID_TIMEOUT, txn.init, conn, "init", timeout_ms)
    expect("a producer id without an epoch", INVALID_REQUEST, txn.init, conn, "init", had=p._replace(epoch=-1))
    bumped = ask(txn.init, conn, "init", had=p)
    check(bumped == (0, p._replace(epoch=1)), "a producer gets its next epoch (KIP-360)", bumped)
    check(ask(txn.init, conn, "init", had=p) == bumped, "its retry gets the same")
    successor = start(conn, "init")
    check(successor == p._replace(epoch=2), "a new instance gets the next epoch", successor)
    expect("the old instance is fenced", FENCED, txn.init, conn, "init", had=bumped[1])
    expect("version 3 has another error for that", INVALID_EPOCH, txn.init, conn, "init", had=bumped[1], version=3)
    expect("another producer id is fenced", FENCED, txn.init, conn, "init", had=successor._replace(id=p.id + 77))
    expect("an unknown id takes any producer", 0, txn.init, conn, "init-2", had=successor)


def wrong_producers(conn):
    p = start(conn, "wrong")
    patiently(lambda: groups.find_coordinators(conn, ["g"])["g"][0] == 0, PATIENCE)
    cases = [("an unknown id", p._replace(name="none"), INVALID_MAPPING, INVALID_MAPPING),
             ("an empty id", p._replace(name=""), INVALID_REQUEST, INVALID_REQUEST),
             ("another producer id", p._replace(id=p.id + 77), INVALID_MAPPING, INVALID_MAPPING),
             ("another epoch", p._replace(epoch=9), FENCED, INVALID_EPOCH)]
    for what, wrong, error, old_error in cases:
        for version, wanted in ((1, old_error), (3, error)):
            expect(f"AddPartitionsToTxn v{version}: {what}", wanted, txn.add_partitions, conn, wrong, [T0], version)
            expect(f"AddOffsetsToTxn v{version}: {what}", wanted, txn.add_offsets, conn, wrong, "g", version)
            expect(f"EndTxn v{version}: {what}", wanted, txn.end, conn, wrong, True, version)
        expect(f"EndTxn v5: {what}", error, txn.end, conn, wrong, True, 5)
        for version in (0, 4, 5):
            expect(f"TxnOffsetCommit v{version}: {what}", old_error, txn.commit_offsets, conn, wrong, "g", {T0: 1},
                   version=version)
    answer = ask(txn.add_partitions, conn, p, [T0, ("t", 99), ("none", 0)])
    check(answer == {T0: NOT_ATTEMPTED, ("t", 99): UNKNOWN_TOPIC_OR_PARTITION, ("none", 0): UNKNOWN_TOPIC_OR_PARTITION},
          "one unknown partition refuses all", answer)
    check(txn.describe(conn, "wrong").state == "Empty", "none of this has begun a transaction")


def older_protocol(conn):
    p = start(conn, "v1")
    for commit in (True, False):
        expect("v1: there is nothing to end", INVALID_STATE, txn.end, conn, p, commit)
    for sequence, commit in enumerate((True, False, True)):
        expect("v1: a partition is added", 0, txn.add_partitions, conn, p, [T0])
        expect("v1: a record is written", 0, txn.produce, conn, p, T0, sequence, b"%d" % sequence)
        answer = ask(txn.add_partitions, conn, p, [T0, T1], 5, verify_only=True)
        check(answer == {T0: 0, T1: ABORTABLE}, "v1: a broker verifies partitions", answer)
        expect(f"v1: EndTxn, commit={commit}", 0, txn.end, conn, p, commit)
        expect("v1: its retry succeeds", 0, txn.end, conn, p, commit)
        expect("v1: the other result is refused", INVALID_STATE, txn.end, conn, p, not commit)
    expect_soon("v1: readers get what was committed", ([b"0", b"2"], True), lambda: txn.read_committed(conn, T0))
    ask(txn.add_partitions, conn, p, [T0])
    ask(txn.produce, conn, p, T0, 3, b"fenced")
    start(conn, "v1")
    check(txn.read_committed(conn, T0)[0] == [b"0", b"2"], "a new instance aborts the open transaction")
    expect_soon("and readers go on", True, lambda: txn.read_committed(conn, T0)[1])
    expect("the old instance cannot commit", FENCED, txn.end, conn, p, True)


def late_commit_errors(is_kafka):
    """Apache Kafka answers INVALID_TXN_STATE before 4.3.2 (KAFKA-20785)."""
    return {FENCED, INVALID_STATE} if is_kafka else {FENCED}


def newer_protocol(conn, is_kafka):
    p = start(conn, "v2")
    expect("v2: there is nothing to commit", INVALID_STATE, txn.end, conn, p, True, 5)
    _, after = expect("v2: an empty transaction can be aborted", 0, txn.end, conn, p, False, 5)
    check(after == p._replace(epoch=1), "v2: that bumps the epoch", after)
    for value, commit in ((b"0", True), (b"1", False), (b"2", True)):
        p = after
        expect("v2: Produce enrols", 0, txn.produce, conn, p, T1, 0, value, 12)
        _, after = expect(f"v2: EndTxn, commit={commit}", 0, txn.end, conn, p, commit, 5)
        check(after == p._replace(epoch=p.epoch + 1), "v2: it bumps the epoch", after)
        check(ask(txn.end, conn, p, commit, 5) == (0, after), "v2: its retry gets the same answer")
        error = ask(txn.end, conn, p, not commit, 5)[0]
        check(error in ({INVALID_STATE} if commit else late_commit_errors(is_kafka)), "v2: the other result is refused",
              error)
    expect_soon("v2: readers get what was committed", ([b"0", b"2"], True), lambda: txn.read_committed(conn, T1))
    ask(txn.produce, conn, after, T1, 0, b"3", 12)
    expect("v2: a delayed EndTxn cannot end the next transaction", FENCED, txn.end, conn, p, True, 5)
    ask(txn.end, conn, after, False, 5)


def offsets(conn):
    p = start(conn, "offsets")
    expect("offsets need AddOffsetsToTxn", INVALID_STATE, txn.commit_offsets, conn, p, "o", {T0: 1}, version=3)
    expect("from version 4 on that is abortable", ABORTABLE, txn.commit_offsets, conn, p, "o", {T0: 1})
    for value, commit, wanted in ((5, True, 5), (6, False, 5), (7, True, 7), (8, True, 8)):
        ask(txn.add_partitions, conn, p, [T2])
        expect("AddOffsetsToTxn", 0, txn.add_offsets, conn, p, "o")
        expect("TxnOffsetCommit", 0, txn.commit_offsets, conn, p, "o", {T0: value})
        check(offset(conn, "o") == (UNSTABLE, -1), "a pending offset is unstable")
        check(offset(conn, "o", stable=False)[1] != value, "and no reader gets it")
        ask(txn.end, conn, p, commit)
        expect_soon(f"after commit={commit} the offset is {wanted}", (0, wanted), lambda: offset(conn, "o"))
    expect("v2: TxnOffsetCommit enrols", 0, txn.commit_offsets, conn, p, "o", {T0: 9}, version=5)
    answer = ask(txn.commit_offsets, conn, p, "o", {T1: 1, ("none", 0): 1}, version=5, metadata="x" * 5000)
    check(answer == {T1: METADATA_TOO_LARGE, ("none", 0): UNKNOWN_TOPIC_OR_PARTITION}, "errors of partitions", answer)
    ask(groups.commit, conn, "o", {T0: 20})
    _, p = ask(txn.end, conn, p, True, 5)
    p = start(conn, "offsets")  # this waits for the markers
    check(offset(conn, "o") == (0, 20), "a transaction does not rewind a later plain commit")
    ask(txn.commit_offsets, conn, p, "o", {T0: 21}, version=5)
    check(groups.delete(conn, "o") == 0, "a group with pending offsets can be deleted")
    expect("its transaction still commits", 0, txn.end, conn, p, True, 5)
    start(conn, "offsets")
    check(offset(conn, "o") == (0, -1), "and the offsets stay deleted")


def members(conn):
    p = start(conn, "members")

    def commit(what, wanted, group, member, version=5, place=T0):
        expect(f"KIP-447, {group}: {what}", wanted, txn.commit_offsets, conn, p, group, {place: 1}, version=version,
               member=member)

    joined = ask(groups.join, conn, "classic")
    commit("a member commits before its SyncGroup", 0, "classic", (joined.member_id, joined.generation))
    groups.sync(conn, "classic", joined)
    beat = ask(groups.consumer_join, conn, "consumer", "m", ["t"])
    for group, member, epoch in (("classic", joined.member_id, joined.generation), ("consumer", "m", beat.epoch)):
        commit("a member commits", 0, group, (member, epoch))
        commit("another generation is refused", ILLEGAL_GENERATION, group, (member, epoch + 5))
        commit("an unknown member is refused", UNKNOWN_MEMBER_ID, group, ("other", epoch))
        commit("a producer that names no member commits", 0, group, ("", -1))
    commit("the group does not exist", ILLEGAL_GENERATION, "none", ("m", 1))
    if wire.api_versions(conn)[txn.TXN_OFFSET_COMMIT][1] >= 6:  # Kafka 4.4
        place = (wire.metadata(conn, ["t"]).topics[0].topic_id, 0)
        commit("version 6 names topics by id", 0, "consumer", ("m", beat.epoch), 6, place)
        commit("version 6, another epoch", STALE_MEMBER_EPOCH, "consumer", ("m", beat.epoch + 5), 6, place)
        commit("version 6, no such group", GROUP_ID_NOT_FOUND, "none", ("m", 1), 6, place)
        commit("version 6, no such topic", UNKNOWN_TOPIC_ID, "consumer", ("", -1), 6, (b"u" * 16, 0))
    ask(txn.end, conn, p, False, 5)


def timeouts(conn, is_kafka):
    p = start(conn, "slow", timeout_ms=1)
    ask(txn.add_partitions, conn, p, [T2])
    expect_soon("a transaction times out", "CompleteAbort", lambda: txn.describe(conn, "slow").state)
    expect("v1: its producer is fenced", FENCED, txn.end, conn, p, True)
    expect("v1: it cannot add a partition", FENCED, txn.add_partitions, conn, p, [T1])
    expect("v1: it cannot add a group", FENCED, txn.add_offsets, conn, p, "g")
    for produce_version, commit_version in ((11, 4), (12, 5)):
        expect(f"Produce {produce_version} is too late", INVALID_EPOCH, txn.produce, conn, p, T2, 0, b"x",
               produce_version)
        expect(f"TxnOffsetCommit {commit_version} is too late", INVALID_EPOCH, txn.commit_offsets, conn, p, "g",
               {T0: 1}, version=commit_version)
    error = ask(txn.end, conn, p, True, 5)[0]
    check(error in late_commit_errors(is_kafka), "v2: its commit is fenced", error)
    _, after = expect("v2: an abort gets the new epoch", 0, txn.end, conn, p, False, 5)
    check(after == p._replace(epoch=1), "which is the next one", after)


def deleted_topic(conn):
    p = start(conn, "deleted")
    wire.create_topics(conn, [wire.Topic("gone", 1)])
    patiently(lambda: ask(txn.add_partitions, conn, p, [("gone", 0), T2])[T2] == 0, PATIENCE)
    wire.delete_topics(conn, ["gone"])
    expect("a transaction with a deleted topic commits", 0, txn.end, conn, p, True)
    expect("and its id is free again", 0, txn.init, conn, "deleted")


def administering(conn):
    p = start(conn, "admin-open", timeout_ms=600000)
    start(conn, "admin-empty")
    ask(txn.add_partitions, conn, p, [T1, T2])
    found = txn.describe(conn, p.name)
    check(found._replace(start_ms=0) == (0, "Ongoing", 600000, 0, p.id, p.epoch, {T1, T2}),
          "DescribeTransactions", found)
    check(abs(found.start_ms / 1000 - time.time()) < 600, "its start is a wall-clock time", found)
    check(txn.describe(conn, "admin-empty").start_ms == -1, "an empty transaction has no start")
    check([txn.describe(conn, name).error for name in ("none", "")] == [ID_NOT_FOUND, INVALID_REQUEST], "unknown ids")
    both, ongoing = {"admin-open": "Ongoing", "admin-empty": "Empty"}, {"admin-open": "Ongoing"}
    for filters, wanted in (({"pattern": "admin-.*"}, (0, [], both)), ({"pattern": "admin"}, (0, [], {})),
                            ({"pattern": "("}, (INVALID_REGEX, [], {})),
                            ({"states": ["Ongoing", "Dead", "Open"]}, (0, ["Open"], ongoing)),
                            ({"producer_ids": [p.id + 99, p.id, -4]}, (0, [], ongoing)),
                            ({"duration_ms": 3600000, "states": ["Ongoing"]}, (0, [], {}))):
        answer = txn.list_transactions(conn, **filters)
        check(answer == wanted, f"ListTransactions with {filters}", answer)
    ask(txn.end, conn, p, False)


def feature(conn):
    def level():
        return wire.api_versions_full(conn, 4)[2].get("transaction.version", (0, 0))[1]

    check(level() == 2, "transaction.version is 2")
    expect("it cannot be 3", INVALID_UPDATE_VERSION, txn.set_feature, conn, "transaction.version", 3)
    expect("an upgrade cannot lower it", INVALID_UPDATE_VERSION, txn.set_feature, conn, "transaction.version", 1)
    for wanted, downgrade in ((1, True), (0, True), (2, False)):
        expect(f"it is set to {wanted}", 0, txn.set_feature, conn, "transaction.version", wanted, downgrade)
        expect_soon("and clients see that", wanted, level)


def stale_end(broker):
    """fluxmq's own rule against KAFKA-17754."""
    with broker.connect() as old, broker.connect() as new:
        p = start(old, "stale")
        ask(txn.add_partitions, old, p, [T2])
        ask(txn.end, new, p, True)
        ask(txn.add_partitions, new, p, [T2])
        check(txn.end(old, p, True)[0] == CONCURRENT, "a delayed EndTxn on an abandoned connection is refused")
        check(txn.describe(new, p.name).state == "Ongoing", "and the next transaction stays open")
        check(txn.end(old, p, True)[0] == 0, "a client that is still there retries, and succeeds")
        ask(txn.add_partitions, new, p, [T2])
        with broker.connect() as fresh:
            check(txn.end(fresh, p, True)[0] == 0, "a connection that is newer than the transaction needs no retry")


@pytest.mark.light
def test_failover(fluxmq):
    with Cluster(3, fluxmq=fluxmq) as cluster:
        cluster.start()

        def coordinator(name):
            def found(conn):
                error, node = txn.find_coordinator(conn, name)
                return node if error == 0 and node in cluster.running() else None
            return patiently(lambda: cluster.ask(found), PATIENCE)

        def at_coordinator(request, producer, *arguments):
            def answered():
                with cluster.nodes[coordinator(getattr(producer, "name", producer))].connect() as conn:
                    answer = request(conn, producer, *arguments)
                return None if errors_of(answer) & RETRIABLE else [answer]
            return patiently(answered, PATIENCE)[0]

        _, p = at_coordinator(txn.init, "moved")
        check(at_coordinator(txn.add_offsets, p, "g") == 0, "a transaction begins on three nodes")
        cluster.kill(coordinator(p.name))
        check(at_coordinator(txn.end, p, True)[0] == 0, "it commits after its coordinator was killed")
        check(at_coordinator(txn.describe, p.name).state == "CompleteCommit", "and is complete")


def idle_ids(broker, count, length):
    """Creates the ids over many connections, so that they share commands."""
    conns = [broker.connect(timeout=300) for _ in range(200)]
    first_producer = start(conns[0], "first")
    before_kb, errors = broker.rss_kb(), {}
    step = len(conns) * max(1800 // length, 1)
    for first in range(0, count, step):
        for i in range(first, min(first + step, count)):
            conns[i % len(conns)].send(wire.INIT_PRODUCER_ID, 5, txn.init_body(f"application-{i:0{length - 12}}"))
        for conn in conns:
            while conn.pending:
                error = txn.read_init(conn.receive()[3], "")[0]
                errors[error] = errors.get(error, 0) + 1
    grown_mb = (broker.rss_kb() - before_kb) / 1000
    checks.say(f"{count} ids of {length} bytes: answers {errors}, resident memory grew by {grown_mb:.0f} MB")
    check(set(errors) <= {0, CONCURRENT}, "each id is accepted, or is to be tried again")
    if length == 36:
        check(grown_mb < 50 * max(errors[0] / 100000, 1), "100,000 ids cost under 50 MB")
    expect("the producer that has been idle longest still works", 0, txn.add_offsets, conns[0], first_producer, "g")
    expect("another application starts", 0, txn.init, conns[0], "payments")
    if length == 36:
        listed = len(txn.list_transactions(conns[0])[2])
        check(min(errors[0] + 2, 800000) <= listed <= errors[0] + 2, "all that were not evicted are listed", listed)


@pytest.mark.slow
@pytest.mark.heavy
@pytest.mark.parametrize("options", [{}, {"ids": 12000, "id_length": 30000}], indirect=True, ids=["many", "large"])
def test_idle_ids(options):
    with brokers.Broker(**brokers.broker_choice(options), properties=PROPERTIES) as broker:
        idle_ids(broker.start(timeout=240), options.ids, options.id_length)


def test_answers(options):
    with brokers.Broker(**brokers.broker_choice(options), properties=PROPERTIES) as broker:
        broker.start(timeout=240)
        with broker.connect(timeout=PATIENCE) as conn:
            wire.create_topics(conn, [wire.Topic("t", 3)])
            patiently(lambda: not any(p.error for p in wire.fetch(conn, [("t", [(0, 0), (1, 0), (2, 0)])])), PATIENCE)
            for part in (initializing, wrong_producers, older_protocol, offsets, members, deleted_topic,
                         administering):
                part(conn)
            for part in (newer_protocol, timeouts):
                part(conn, is_kafka=not broker.binary)
            feature(conn)
        if broker.binary:
            stale_end(broker)
