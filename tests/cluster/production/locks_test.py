"""In the steady state, Produce, Fetch and Metadata take no node-wide lock (docs/internals/locks.md).

Sixteen clients use a partition each, on a leader and a follower with sixteen workers. They take turns, and the test
counts the locks that the workers take in each turn. The clients have nothing in common, so a lock that most of them
need is node-wide. The test knows no lock by name.
"""

import collections
import contextlib

import pytest

from tests.cluster.share import scenario
from tests.cluster.transactions import asking
from tests.support.harness.certificates import Authority
from tests.support.harness.checks import check
from tests.support.harness.cluster import UNSYNCED_NODE, Cluster
from tests.support.harness.lock_count import LockCounter, counting
from tests.support.harness.wire import acls, groups, quotas, txn
from tests.support.harness.wire import kafka as wire
from tests.support.harness.wire.schema import call, encode

WORKERS = 16
ROUNDS = 16
# A client needs a lock if its turn takes it this often.
NEEDED = ROUNDS // 2
HIGH_RATE = 10**9
BROKER_RESOURCE = 4
SMALL, LARGE = (wire.encode_batch([(None, bytes(size), ())]) for size in (10, 40000))
# A light load would be packed on one worker, which shares no lock with another.
# A request for a sync takes a wider lock, which docs/internals/locks.md lists as an exception.
APART = {"workers.balance.enable": "false", **UNSYNCED_NODE}
SYNC_REQUEST = {"log_dir_request_sync", "elastic_pool_run"}
PROPERTIES = {"num.replica.fetchers": WORKERS, "replica.fetch.wait.max.ms": 10000, **APART}


class Client:
    """A plain, an idempotent and a transactional producer, and consumers with and without a session."""

    def __init__(self, conn, cluster, partition):
        self.conn, self.partition = conn, partition
        self.producer_id, self.epoch = wire.init_producer_id(conn)
        _, coordinator = asking.ask(txn.find_coordinator, conn, conn.client_id)
        with cluster.nodes[coordinator].connect() as other:
            self.transaction = asking.start(other, conn.client_id, timeout_ms=600000)
            assert not any(asking.ask(txn.add_partitions, other, self.transaction, [("t", partition)]).values())
        self.rounds = self.session_id = self.session_epoch = 0

    def fetch_in_session(self, topics, **options):
        body = wire.fetch_body(topics, session_id=self.session_id, session_epoch=self.session_epoch, **options)
        error, self.session_id, partitions = wire.read_fetch(self.conn.call(wire.FETCH, 12, body), 12)
        assert not error
        assert self.session_id
        self.session_epoch += 1
        return partitions

    def run_round(self):
        idempotent = wire.encode_batch([(None, b"v", ())], producer_id=self.producer_id, epoch=self.epoch,
                                       sequence=self.rounds)
        assert asking.ask(txn.produce, self.conn, self.transaction, ("t", self.partition), self.rounds, b"v") == 0
        for batch in (SMALL, idempotent, LARGE):
            offset = wire.produce(self.conn, "t", self.partition, batch).base_offset
            topics = [("t", [(self.partition, offset)])]
            assert wire.fetch(self.conn, topics)[0].records
            assert self.fetch_in_session(topics)[0].records
        at_end = [("t", [(self.partition, offset + 1)])]
        assert not wire.fetch(self.conn, at_end, max_wait_ms=1, min_bytes=1, isolation=1)[0].error
        self.fetch_in_session(at_end, max_wait_ms=1, min_bytes=1)
        self.rounds += 1


def secure(cluster, directory):
    """Returns the TLS context of a client that is no super user."""
    authority = Authority(directory)
    own = authority.issue("/CN=node", ["127.0.0.1"])
    cluster.properties.update({
        **own.properties(), "listener.security.protocol.map": "CONTROLLER:SSL,PLAINTEXT:SSL",
        "ssl.client.auth": "required", "authorizer.class.name": acls.AUTHORIZER, "super.users": "User:CN=node"})
    for node in cluster.nodes.values():
        node.tls = authority.client(own)
    return authority.client(authority.issue("/CN=client"))


def set_rights_and_limits(conn):
    acls.create_acls(conn, [acls.Acl("CN=client", "All", kind, "*") for kind in ("Topic", "TransactionalId")])
    limits = {"producer_byte_rate": HIGH_RATE, "consumer_byte_rate": HIGH_RATE, "request_percentage": 1000}
    assert quotas.alter(conn, [({"client-id": None}, limits)])[0][0] == 0
    sides = ("leader", "follower")
    rates = [{"Name": f"{side}.replication.throttled.rate", "Value": str(HIGH_RATE)} for side in sides]
    response = call(conn, "IncrementalAlterConfigs", 1, {"Resources": [
        {"ResourceType": BROKER_RESOURCE, "ResourceName": "", "Configs": rates}]})
    assert response["Responses"][0]["ErrorCode"] == 0
    wire.set_topic_configs(conn, "t", {f"{side}.replication.throttled.replicas": "*" for side in sides})


def judge(role, counter, turns, syncs=0):
    """`syncs` is how many appends of a round must be synced. A transaction's are, although the topic opts out."""
    def is_for_syncs(lock):
        return syncs and lock.count < (syncs + 1) * ROUNDS and counter.function_at(lock.caller) in SYNC_REQUEST

    uses = collections.defaultdict(list)
    for turn in turns:
        needed = [lock for lock in turn if lock.count >= NEEDED and not is_for_syncs(lock)]
        assert len(needed) >= 3, "the count must see at least the locks of the lookup, the replica and its log"
        for lock in needed:
            uses[lock.address].append(lock)
    # A lock that only one worker ever takes belongs to that worker, and its timers can take it in every turn.
    shared = [locks for locks in uses.values() if locks[-1].workers > 1]
    node_wide = [f"{sum(lock.count for lock in locks)} times by {locks[-1].workers} workers, in "
                 f"{sorted({counter.function_at(lock.caller) for lock in locks})}"
                 for locks in shared if len(locks) >= WORKERS * 3 // 4]
    print(f"{role}: {sum(lock.count for turn in turns for lock in turn)} acquisitions; "
          f"at most {max(map(len, shared), default=1)} of {WORKERS} clients need the same lock", *node_wide, sep="\n  ")
    check(not node_wide, f"the {role} takes no node-wide lock", node_wide)


@pytest.mark.parametrize("kind", ["plain", "secured"])
def test_no_node_wide_lock(fluxmq, tmp_path, kind):
    with Cluster(2, PROPERTIES, fluxmq=fluxmq, workers=WORKERS) as cluster, contextlib.ExitStack() as stack:
        tls = secure(cluster, tmp_path) if kind == "secured" else None
        counters = [LockCounter(node) for node in cluster.nodes.values()]
        cluster.start()
        cluster.create("t", replicas=[[1, 2]] * WORKERS, configs={"min.insync.replicas": "2"})
        leader = cluster.nodes[1]
        admin = stack.enter_context(leader.connect())
        if tls:
            set_rights_and_limits(admin)
        conns = [stack.enter_context(wire.Connection(leader.host, leader.port, f"client-{i}", tls=tls))
                 for i in range(WORKERS)]
        clients = [Client(conn, cluster, i) for i, conn in enumerate(conns)]
        node = groups.find_coordinator(admin, "g")
        coordinator = stack.enter_context(cluster.nodes[node].connect())
        turns = []
        for client in clients:
            client.run_round()
            for i in range(ROUNDS):
                # Commits are a part of the steady state, and each one publishes a new image.
                assert not any(asking.ask(groups.commit, coordinator, "g", {("t", 0): i}).values())
                with counting(counters):
                    client.run_round()
            turns.append([counter.take() for counter in counters])
        for i, role in enumerate(["leader", "follower"]):
            judge(role, counters[i], [turn[i] for turn in turns], syncs=1)


def test_full_caches_and_pools_take_no_node_wide_lock(fluxmq):
    """Each round has a refused fetch session, a batch for the validate pool, and a small and a large Metadata."""
    slots = 8
    # A worker decompresses at most 1 MiB. The batch itself is small, so its log rarely needs preallocation.
    compressed = wire.encode_batch([(None, bytes(600000), ())] * 2, compression=wire.GZIP)
    unknown = [f"unknown-{i}" for i in range(1001)]
    large_metadata = encode("Metadata", 12, {"Topics": [{"Name": name} for name in unknown],
                                             "AllowAutoTopicCreation": False})
    properties = {"max.incremental.fetch.session.cache.slots": slots}
    with Cluster(1, properties | APART, fluxmq=fluxmq, workers=WORKERS) as cluster, contextlib.ExitStack() as stack:
        counter = LockCounter(cluster.nodes[1])
        cluster.start()
        cluster.create("t", replicas=[[1]] * WORKERS)
        conns = [stack.enter_context(cluster.nodes[1].connect()) for _ in range(WORKERS)]

        def open_session(conn, partition):
            body = wire.fetch_body([("t", [(partition, 0)])], partition_bytes=1, session_epoch=0)
            return wire.read_fetch(conn.call(wire.FETCH, 12, body), 12)[1]

        assert all(open_session(conns[0], 0) for _ in range(slots))
        turns = []
        for partition, conn in enumerate(conns):
            with counting([counter]):
                for _ in range(ROUNDS):
                    assert not open_session(conn, partition)
                    wire.produce(conn, "t", partition, compressed)
                    assert wire.metadata(conn, ["t"]).topics[0].partitions
                    conn.call(wire.METADATA, 12, large_metadata)
            turns.append(counter.take())
        judge("leader", counter, turns)


def test_share_consumers_take_no_node_wide_lock(fluxmq):
    """A node's share partitions are spread over the default number of stores."""
    with Cluster(1, APART, fluxmq=fluxmq, workers=WORKERS) as cluster, contextlib.ExitStack() as stack:
        counter = LockCounter(cluster.nodes[1])
        cluster.start()
        queues = [stack.enter_context(scenario.Queue(cluster.nodes[1])) for _ in range(WORKERS)]
        turns = []
        for queue, member in [(queue, queue.member()) for queue in queues]:
            queue.produce(*[1] * (ROUNDS + 1))
            member.drain(1, MaxRecords=1)
            with counting([counter]):
                member.drain(ROUNDS, MaxRecords=1)
            turns.append(counter.take())
        judge("leader", counter, turns)
