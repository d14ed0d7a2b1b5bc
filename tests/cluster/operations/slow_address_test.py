"""`fluxmq status` does not send most of its requests over a slow connection."""

import subprocess

import pytest

from tests.support.harness.cluster import Cluster
from tests.support.harness.relay import Relay
from tests.support.harness.wait import patiently

pytestmark = pytest.mark.light

ROUND_TRIP_S = 0.5


def status_through(relay, node, other):
    command = [node.binary, "status", "--bootstrap", f"127.0.0.1:{relay.port},{other.bootstrap}"]
    return subprocess.run(command, capture_output=True, text=True, check=False)


def slow_relay(node):
    relay = Relay(node.port)
    relay.round_trip_s = ROUND_TRIP_S
    return relay


def test_the_partitions_come_from_a_faster_address(fluxmq):
    with Cluster(1, fluxmq=fluxmq) as c:
        c.start()
        c.create("t", 300, 1)
        node = c.nodes[1]

        def avoids_the_relay():
            """a report whose partitions, of over 20 bytes each, have not passed the relay"""
            relay = slow_relay(node)
            done = status_through(relay, node, node)
            return done.returncode == 0 and "300 partitions" in done.stdout and 0 < relay.distant_bytes < 300 * 20

        patiently(avoids_the_relay)


def test_a_faster_node_of_another_cluster_is_not_taken(fluxmq):
    with Cluster(1, fluxmq=fluxmq) as ours, Cluster(1, fluxmq=fluxmq) as theirs:
        ours.start()
        theirs.start()
        ours.create("t", 7, 1)
        done = status_through(slow_relay(ours.nodes[1]), ours.nodes[1], theirs.nodes[1])
        assert done.returncode == 1 and "7 partitions" in done.stdout, done
