"""ACLs and quotas in an open share session. security/acl_matrix compares the error codes with Kafka's."""

from tests.cluster.share.scenario import FOREVER_MS, PROPERTIES, RECORD_LIMIT, Queue
from tests.support.harness.wire import acls, quotas, share


def test_a_revoked_right_ends_deliveries_and_acknowledgements(fluxmq):
    with acls.SecuredBroker(["alice"], PROPERTIES, fluxmq=fluxmq) as node, Queue(node.start()) as q:
        read = acls.Acl("alice", "Read", "Topic", q.name)
        acls.create_acls(q.conn, [read, read._replace(operation="Describe"), read._replace(resource="Group")])
        alice = q.member(q.enter_context(node.log_in("alice")))
        q.produce(1)
        assert alice.take().acquired == [(0, 0, 1)]
        alice.send_fetch(MaxWaitMs=FOREVER_MS)
        acls.delete_acls(q.conn, [read])
        q.produce(1)
        response = alice.receive()
        assert (response.partitions[q.place].error, response.acquired) == (acls.TOPIC_DENIED, [])
        assert alice.settle((0, 0, share.ACCEPT)) == acls.TOPIC_DENIED
        acls.delete_acls(q.conn, [read._replace(operation="Describe")])
        both = {place: [(0, 0, share.ACCEPT)] for place in (q.place, (b"\7" * 16, 0))}
        for response in (alice.fetch(acknowledge=both), alice.acknowledge(both)):
            hidden, missing = response.partitions.values()
            assert hidden == missing
        alice.close()
        assert sorted((r.offset, r.count) for r in q.member().drain(2)) == [(0, 2), (1, 1)]


def test_the_quota_counts_whole_batches_and_outlives_a_connection(broker):
    with Queue(broker) as q:
        assert quotas.alter(q.conn, [({"client-id": "slow"}, {"consumer_byte_rate": 100})])[0][0] == 0
        q.produce(2000, 2000, size=10)
        response = q.member(q.connect(client_id="slow")).take(MaxRecords=1, **RECORD_LIMIT)
        assert response.acquired == [(0, 0, 1)]
        assert response.raw["ThrottleTimeMs"] > 0
        again = share.Session(q.connect(client_id="slow"), q.name).fetch(q.places, MaxWaitMs=FOREVER_MS)
        assert (again.error, again.acquired) == (0, [])
        assert again.raw["ThrottleTimeMs"] > 0
        assert q.member().take().raw["ThrottleTimeMs"] == 0
