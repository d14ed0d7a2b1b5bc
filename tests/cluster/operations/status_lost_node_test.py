"""`fluxmq status` loses its connection to the node that gives the report, at each of its requests in turn."""

import asyncio
import subprocess

import pytest

from tests.support.harness.cluster import Cluster
from tests.support.harness.proxy import Policy, Proxy
from tests.support.harness.wait import patiently

pytestmark = pytest.mark.light

DESCRIBE_TOPIC_PARTITIONS = 75
MOST_REQUESTS = 24  # on the first connection


class CloseAt(Policy):
    def __init__(self, number):
        self.left = number

    async def on_request(self, _api, _connection):
        self.left -= 1
        return self.left > 0


class HangAtPartitions(Policy):
    has_hung = False

    async def on_request(self, api, _connection):
        if api == DESCRIBE_TOPIC_PARTITIONS:
            self.has_hung = True
            await asyncio.Event().wait()
        return True


def status(fluxmq, *addresses):
    return subprocess.run([fluxmq, "status", "--bootstrap", ",".join(addresses)], capture_output=True, text=True,
                          timeout=120, check=False)


@pytest.fixture
def cluster(fluxmq):
    with Cluster(fluxmq=fluxmq) as c:
        c.start()
        c.create("orders", replicas=[[1, 2, 3]])
        c.wait_in_sync()
        patiently(lambda: all(status(fluxmq, node.bootstrap).returncode == 0 for node in c.nodes.values()))
        yield c


def test_the_next_address_gives_the_report(fluxmq, cluster):
    for number in range(1, MOST_REQUESTS + 1):
        policy = CloseAt(number)
        with Proxy(cluster.nodes[1].bootstrap, policy) as first:
            done = status(fluxmq, first, cluster.nodes[2].bootstrap)
        assert done.returncode == 0, f"request {number}: {done.stdout}{done.stderr}"
    assert policy.left > 0, "raise MOST_REQUESTS"


def test_the_only_address_is_named_and_no_other_node_is_blamed(fluxmq, cluster):
    codes = set()
    for number in range(1, MOST_REQUESTS + 1):
        with Proxy(cluster.nodes[1].bootstrap, CloseAt(number)) as first:
            done = status(fluxmq, first)
        assert done.returncode == 0 or first in done.stderr, f"request {number}: {done.stdout}{done.stderr}"
        codes.add(done.returncode)
    assert codes == {0, 3}


def test_a_node_that_begins_to_hang(fluxmq, cluster):
    policy = HangAtPartitions()
    with Proxy(cluster.nodes[1].bootstrap, policy) as first:
        def through_the_proxy():
            """If the proxy is slow to respond, the command prefers the second address from the start."""
            done = status(fluxmq, first, cluster.nodes[2].bootstrap)
            return policy.has_hung and done

        done = patiently(through_the_proxy)
    assert done.returncode == 0, done.stdout + done.stderr
    assert f"{first}: the node did not respond in time" in done.stderr
