"""A mirror's log refuses clients and has no retention. A failover ends its transactions and forgets its producers.

    ./dev test links/mirror_log
"""

import subprocess

from tests.cluster.transactions import asking
from tests.cluster.transactions.asking import ask
from tests.support.harness.cluster_links import PATIENCE, Link, batches, offset, two_clusters
from tests.support.harness.wait import patiently
from tests.support.harness.wire import kafka as wire
from tests.support.harness.wire import schema, txn

POLICY_VIOLATION = 44
TOPICS = ["ids", "txns", "old"]
PLACE = ("txns", 0)
SHORT = {"retention.ms": "1000"}
SOURCE = {**asking.PROPERTIES, "log.retention.check.interval.ms": 3600000}
TARGET = {**asking.PROPERTIES, "log.retention.check.interval.ms": 100, "default.replication.factor": 2,
          "min.insync.replicas": 2}


def at_leader(cluster, topic, question):
    """Returns question(connection), whose first item is an error. It retries as a client would."""
    def attempt():
        leader = cluster.leader(topic)
        if leader not in cluster.running():
            return None
        with cluster.nodes[leader].connect() as conn:
            answer = question(conn)
        return None if answer[0] in asking.RETRIABLE else answer
    return patiently(attempt, PATIENCE, 0.05, f"the leader of {topic} responds")


def send(cluster, topic, value, **fields):
    """Returns the error, the base offset and the message."""
    def question(conn):
        answer = wire.produce(conn, topic, 0, wire.encode_batch([(None, value, ())], **fields), check=False)
        return answer[2], answer[3], answer[5]
    return at_leader(cluster, topic, question)


def send_as_seven(cluster, value, sequence=0):
    return send(cluster, "ids", value, producer_id=7, epoch=0, sequence=sequence)[:2]


def coordinator(cluster):
    with cluster.nodes[cluster.running()[0]].connect() as conn:
        return cluster.nodes[ask(txn.find_coordinator, conn, "t")[1]].connect()


def transact(cluster, producer, sequence, value, commit):
    with coordinator(cluster) as conn:
        assert ask(txn.add_partitions, conn, producer, [PLACE]) == {PLACE: 0}
        assert at_leader(cluster, "txns", lambda c: (txn.produce(c, producer, PLACE, sequence, value),)) == (0,)
        if commit is not None:
            assert ask(txn.end, conn, producer, commit)[0] == 0


def committed(cluster):
    with cluster.nodes[cluster.leader("txns")].connect() as conn:
        return txn.read_committed(conn, PLACE)


def check_refusals(target, producer):
    error, _, message = send(target, "ids", b"local")
    assert error == POLICY_VIOLATION and "'old'" in message
    with coordinator(target) as conn:
        assert ask(txn.add_partitions, conn, producer, [PLACE]) == {PLACE: POLICY_VIOLATION}
    with target.nodes[target.leader("txns")].connect() as conn:
        assert txn.produce(conn, producer, PLACE, 0, b"local", version=12) == POLICY_VIOLATION
        assert wire.delete_records(conn, [("txns", [(0, 1)])])[PLACE][0] == POLICY_VIOLATION
        marker = {"ProducerId": producer.id, "ProducerEpoch": producer.epoch, "TransactionResult": False,
                  "CoordinatorEpoch": 99, "Topics": [{"Name": "txns", "PartitionIndexes": [0]}]}
        result = schema.call(conn, "WriteTxnMarkers", 1, {"Markers": [marker]})
        assert result["Markers"][0]["Topics"][0]["Partitions"][0]["ErrorCode"] == POLICY_VIOLATION


def check_no_retention(target):
    """Retention has run twice on every node when it has twice emptied a local topic with the same settings."""
    target.create("control", replicas=[[1, 2, 3]], configs=SHORT)
    for end in (1, 2):
        send(target, "control", b"old", timestamp_ms=1000)
        patiently(lambda end=end: offset(target, "control", which=wire.EARLIEST) == end, PATIENCE, 0.05, "retention")
    assert len(batches(target, "old")) == 1


def fail_over_with_faults(link):
    """The abort marker waits for a stopped follower, and the leader is killed meanwhile."""
    target = link.target
    leader = target.leader("txns")
    (follower,) = set(target.partitions(["txns"])[PLACE].replicas) - {leader}
    target.stop(follower)
    with subprocess.Popen(link.command("failover", "--yes"), stdout=subprocess.DEVNULL,
                          stderr=subprocess.DEVNULL) as command:
        try:
            link.wait(lambda d: any("too few in-sync replicas" in (p["problem"] or "")
                                    for t in d["topics"] for p in t["partitions"]), "the sealer names the ISR")
        finally:
            command.kill()
    target.kill(leader)
    target.start([leader, follower])
    for topic in TOPICS:
        link.wait_state(topic, "promoted")
    target.wait_in_sync()


def check_new_replica(target):
    """A replica that copies the log after the promotion knows the local producer 7, and not the source's 8."""
    (new,) = set(target.nodes) - set(target.partitions(["ids"])["ids", 0].replicas)
    target.ask(lambda conn: [wire.alter_reassignments(conn, {("ids", 0): [new]})])
    patiently(lambda: list(target.partitions(["ids"])["ids", 0].replicas) == [new], PATIENCE, 0.05, "the move")
    for stop in (target.kill, target.stop):
        stop(new)
        target.start([new])
        assert send_as_seven(target, b"local") == (0, 2)  # a retry
    assert send(target, "ids", b"local", producer_id=8, epoch=0, sequence=0)[:2] == (0, 3)


def test_a_mirror_becomes_an_ordinary_topic(fluxmq):
    with two_clusters(fluxmq, 1, 3, SOURCE, TARGET) as (source, target):
        for topic in TOPICS:
            source.create(topic, replication_factor=1, configs=SHORT if topic == "old" else None)
        with coordinator(source) as there, coordinator(target) as here:
            foreign, local = (asking.start(conn, "t", timeout_ms=600000) for conn in (there, here))
        assert foreign.id == local.id
        for sequence, commit in enumerate([True, False, None]):
            transact(source, foreign, sequence, b"foreign %d" % sequence, commit)
        send_as_seven(source, b"foreign")
        send(source, "ids", b"foreign", producer_id=8, epoch=0, sequence=0)
        send(source, "old", b"old", timestamp_ms=1000)
        link = Link(target, source).create()
        link.wait_caught_up(TOPICS)

        check_refusals(target, local)
        check_no_retention(target)
        assert committed(target) == ([b"foreign 0"], False)

        source.kill(1)
        fail_over_with_faults(link)
        assert [b.base_offset for b in batches(target, "txns")] == list(range(6))  # with one abort marker
        assert committed(target) == ([b"foreign 0"], True)
        transact(target, local, 0, b"local", True)
        patiently(lambda: committed(target) == ([b"foreign 0", b"local"], True), PATIENCE, 0.05, "the local commit")
        patiently(lambda: offset(target, "old", which=wire.EARLIEST) == 1, PATIENCE, 0.05, "retention begins")
        assert send_as_seven(target, b"local") == (0, 2)
        check_new_replica(target)

        for i, node in target.nodes.items():
            target.stop(i)
            assert "does not know it" not in node.log_tail(100000)
            done = subprocess.run([fluxmq, "verify", *node.log_dirs], capture_output=True, text=True, check=False)
            assert done.returncode == 0, done.stdout + done.stderr
