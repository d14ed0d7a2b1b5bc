"""Observers spread over the voters, and get the commits of other brokers in batches."""

import itertools
import os

import pytest

from tests.support.harness.certificates import Authority
from tests.support.harness.checks import check
from tests.support.harness.separate_roles import SeparateRoles, wait_for_ready_route
from tests.support.harness.wait import patiently
from tests.support.harness.wire import groups

COMMITS = 600
PLACE = ("t", 0)


def secure(c, directory):
    own = Authority(directory).issue("/CN=node", ["127.0.0.1"])
    c.properties.update({**own.properties(), "listener.security.protocol.map": "CONTROLLER:SSL,PLAINTEXT:PLAINTEXT"})


def start(c):
    c.launch(c.controllers)
    c.start(c.brokers)
    for i in c.controllers:
        wait_for_ready_route(c.nodes[i])
    c.create("t", replication_factor=1)


def wait_until_spread(c):
    def spread():
        """the followers feed half of the observers each"""
        leader = c.raft_leader()
        return all(c.nodes[i].metric("fluxmq_raft_observers") == (0 if i == leader else len(c.brokers) // 2)
                   for i in c.controllers)

    patiently(spread, 2 * c.patience, pause=0.2)


def group_of(c, broker):
    with c.nodes[broker].connect() as conn:
        return next(g for g in (f"g{k}" for k in itertools.count()) if groups.find_coordinator(conn, g) == broker)


def commit(c, broker, count):
    group = group_of(c, broker)
    with c.nodes[broker].connect() as conn:
        errors = {e for offset in range(count) for e in groups.commit(conn, group, {PLACE: offset}).values()}
    check(errors == {0}, f"broker {broker} commits", errors)


def wait_until_applied(c, broker):
    goal = c.nodes[broker].metric("fluxmq_raft_applied_index")
    for i in c.running():
        patiently(lambda i=i: c.nodes[i].metric("fluxmq_raft_applied_index") >= goal, c.patience)


def test_observers_spread_and_return(fluxmq, tmp_path):
    with SeparateRoles(3, 4, fluxmq=fluxmq, workers=1) as c:
        secure(c, tmp_path)
        start(c)
        wait_until_spread(c)
        follower = next(i for i in c.controllers if i != c.raft_leader())
        for voter in follower, c.raft_leader():
            check(c.stop(voter) == 0, f"voter {voter} stops cleanly")
            for broker in c.brokers:
                c.create(f"t-{voter}-{broker}", replicas=[[broker]])
            c.launch([voter])
            wait_for_ready_route(c.nodes[voter])
            wait_until_spread(c)


def test_observers_prefer_their_rack(fluxmq):
    with SeparateRoles(3, 3, fluxmq=fluxmq, workers=1) as c:
        for i, node in c.nodes.items():
            node.properties["broker.rack"] = f"r{i % 3}"
        start(c)

        def follow_their_racks():
            """each voter feeds one observer, the leader too"""
            return all(c.nodes[i].metric("fluxmq_raft_observers") == 1 for i in c.controllers)

        patiently(follow_their_racks, 2 * c.patience, pause=0.2)


def test_bystander_gets_batches(fluxmq):
    """Heartbeats and pings take frames too, and their number grows with the time. So the brokers are compared."""
    with SeparateRoles(3, 2, fluxmq=fluxmq, workers=1) as c:
        start(c)
        wait_until_spread(c)
        coordinator, bystander = (c.nodes[i] for i in c.brokers)

        def frames():
            return [node.metric(f"fluxmq_peer_frames_{way}_total") for node in (coordinator, bystander)
                    for way in ("in", "out")]

        before = frames()
        commit(c, c.brokers[0], COMMITS)
        wait_until_applied(c, c.brokers[0])
        own_in, own_out, other_in, other_out = (now - then for now, then in zip(frames(), before, strict=True))
        check(own_in - other_in > COMMITS / 2, "the bystander gets batches", (own_in, other_in))
        check(own_out - other_out > COMMITS / 2, "it acknowledges few of them", (own_out, other_out))
        check(own_out - other_out < 1.25 * COMMITS, "the coordinator skips most acknowledgements", (own_out, other_out))


@pytest.mark.old_release(20)
@pytest.mark.parametrize("older", ["controllers", "brokers"])
def test_two_releases(options, older):
    with SeparateRoles(3, 2, fluxmq=options.old, workers=1) as c:
        start(c)
        upgraded = c.brokers if older == "controllers" else c.controllers
        for i in upgraded:
            c.stop(i)
            c.nodes[i].binary = os.path.abspath(options.fluxmq)
            c.launch([i])
            wait_for_ready_route(c.nodes[i])
        if older == "controllers":  # The brokers may have begun at their own voters, so one must leave and return.
            follower = next(i for i in c.controllers if i != c.raft_leader())
            c.stop(follower)
            c.create("meanwhile", replication_factor=2)
            c.launch([follower])
            patiently(lambda: any("now gets its metadata" in c.nodes[i].log_since_start() for i in c.brokers),
                      c.patience)
        c.create("later", replication_factor=2)
        for broker in c.brokers:
            commit(c, broker, 100)
            wait_until_applied(c, broker)
        check(not any("invalid message" in node.log_since_start() for node in c.nodes.values()), "no frame is refused")
