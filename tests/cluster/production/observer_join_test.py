"""Brokers without a vote join a cluster with large metadata, over 30 ms and under steady commits.

Four observers join at once. Then one joins over a slow link that also loses its connection, while the voters compact
their logs. Then one stops in the middle of its transfer. From --mb 200 on, the voters' memory is checked too.

In the second test, a new observer joins voters of the release with level 10, and the other way round.
"""

import contextlib
import itertools
import os
import threading
import time
from concurrent.futures import ThreadPoolExecutor

import pytest

from tests.cluster.production.commits import MB, PARTITIONS, Commits
from tests.runner.options import Option, sizes
from tests.support.harness.checks import check, say
from tests.support.harness.cluster import Cluster
from tests.support.harness.wait import patiently
from tests.support.harness.relay import Relay

pytestmark = pytest.mark.slow

OPTIONS = {"mb": Option(40, "the size of the snapshot")}
VOTERS = (1, 2, 3)
METADATA_BYTES = 4000
MEMORY_CHECKED_FROM_MB = 200  # below it, the process itself outweighs the metadata


class Site:
    """Three voters behind relays. They are close to each other, and 30 ms from every later connection."""

    def __init__(self, cluster):
        self.cluster = cluster
        self.relays = {i: Relay(cluster.nodes[i].controller_port) for i in VOTERS}
        cluster.properties["controller.quorum.voters"] = ",".join(
            f"{i}@127.0.0.1:{relay.port}" for i, relay in self.relays.items())
        for i, relay in self.relays.items():
            node = cluster.nodes[i]
            node.properties["advertised.listeners"] = f"PLAINTEXT://{node.bootstrap},CONTROLLER://127.0.0.1:{relay.port}"
        cluster.start()
        cluster.create("t", PARTITIONS, replication_factor=1)
        self.commits = Commits(cluster, ["t"], METADATA_BYTES)

    def store(self, mb):
        self.commits.many(range(mb * MB // self.commits.stored_bytes))

    def set_links(self, round_trip_s, bytes_per_s=None):
        for relay in self.relays.values():
            relay.round_trip_s, relay.bytes_per_s = round_trip_s, bytes_per_s

    def total(self, metric):
        return sum(self.cluster.nodes[i].metric(metric) for i in VOTERS)

    @contextlib.contextmanager
    def steady_commits(self, bytes_per_s):
        done = threading.Event()

        def commit():
            began = time.monotonic()
            for count in itertools.count(1):
                self.commits.one(count % 3)
                if done.wait(max(0, began + count * self.commits.stored_bytes / bytes_per_s - time.monotonic())):
                    return

        with ThreadPoolExecutor(1) as pool:
            steady = pool.submit(commit)
            try:
                yield
            finally:
                done.set()
            steady.result()

    def launch(self, ids, binary=None):
        """The observers count as paused, so that the commits never ask one for a coordinator."""
        observers = []
        for i in ids:
            observer = self.cluster.add(i)
            observer.binary = os.path.abspath(binary or observer.binary)
            observer.properties.update({"process.roles": "broker", "listeners": "PLAINTEXT://" + observer.bootstrap})
            self.cluster.paused.add(i)
            self.cluster.launch([i])
            observers.append(observer)
        return observers

    def wait_until_forwarded(self, more_bytes):
        def forwarded():
            return sum(relay.distant_bytes for relay in self.relays.values())

        goal = forwarded() + more_bytes
        patiently(lambda: forwarded() >= goal, self.cluster.patience)

    def check_joins(self, observers, what):
        """Also stops the observers. Returns their logs."""
        began = time.monotonic()
        for observer in observers:
            patiently(lambda o=observer: "ready after" in o.log_since_start(), self.cluster.patience, pause=0.1)
        say(f"ready after {time.monotonic() - began:.1f} s")
        goal = max(self.cluster.nodes[i].metric("fluxmq_raft_applied_index") for i in VOTERS)
        for observer in observers:
            patiently(lambda o=observer: o.metric("fluxmq_raft_applied_index") >= goal, self.cluster.patience)
        logs = [observer.log_since_start() for observer in observers]
        check(not any("invalid message" in log for log in logs), what, logs)
        for observer in observers:
            observer.stop()
        return logs


def check_one_transfer_each(logs):
    counts = [log.count("fetching a snapshot") for log in logs]
    check(set(counts) == {1}, "no transfer has begun again", counts)


def several_at_once(site):
    site.set_links(0.03)
    with site.steady_commits(5 * MB):
        logs = site.check_joins(site.launch([4, 5, 6, 7]), "four observers join at once and follow the log")
    check_one_transfer_each(logs)
    prepared = site.total("fluxmq_raft_observer_snapshots_total")
    check(prepared <= len(VOTERS), "the observers of one voter share its snapshot", prepared)


def slow_link(site, mb):
    """The commits during the transfer exceed what a voter keeps of its log."""
    site.set_links(0.03, 5 * MB + mb * MB // 12)
    snapshots = site.total("fluxmq_raft_snapshots_total")
    with site.steady_commits(5 * MB):
        observers = site.launch([8])
        site.wait_until_forwarded(mb * MB // 2)
        for relay in site.relays.values():
            relay.close_distant_connections()
        logs = site.check_joins(observers, "an observer joins over a slow link that loses its connection")
    check_one_transfer_each(logs)
    say(f"the voters took {site.total('fluxmq_raft_snapshots_total') - snapshots:.0f} snapshots meanwhile")


def stopped_observer(site, mb):
    site.set_links(0.03, mb * MB // 4)
    (observer,) = site.launch([9])
    site.wait_until_forwarded(mb * MB // 8)
    observer.pause()
    check(site.total("fluxmq_raft_observer_transfers") == 1, "a voter counts the transfer")
    patiently(lambda: site.total("fluxmq_raft_observer_transfers") == 0, site.cluster.patience, pause=0.2)
    site.set_links(0.03)
    observer.resume()
    site.check_joins([observer], "the voter gives up on a stopped observer, which joins when it runs again")


@sizes(small={}, large={"mb": MEMORY_CHECKED_FROM_MB})
def test_one_release(options):
    mb = options.mb
    with Cluster(fluxmq=options.fluxmq) as cluster:
        site = Site(cluster)
        site.store(mb)
        several_at_once(site)
        slow_link(site, mb)
        stopped_observer(site, mb)
        peaks = [cluster.nodes[i].rss_kb(peak=True) * 1024 // MB for i in VOTERS]
        say(f"the voters' peak memory: {peaks} MB")
        if mb >= MEMORY_CHECKED_FROM_MB:
            check(max(peaks) <= 2.5 * mb, "no voter has used more than 2.5 times the stored size", peaks)


@pytest.mark.old_release(10)
def test_two_releases(options):
    new, old, mb = options.fluxmq, options.old, options.mb
    with Cluster(fluxmq=old) as cluster:
        site = Site(cluster)
        site.store(min(mb, 8))
        site.set_links(0.03)
        with site.steady_commits(2 * MB):
            site.check_joins(site.launch([4], new), "a new observer joins older voters")
        site.set_links(0)
        for i in VOTERS:
            cluster.stop(i)
            cluster.nodes[i].binary = os.path.abspath(new)
            cluster.launch([i])
            cluster.nodes[i].wait_ready()
        site.store(mb)
        site.set_links(0.03)
        with site.steady_commits(5 * MB):
            site.check_joins(site.launch([5], old), "an older observer joins new voters")
