"""If a timer of the brokers' sessions is set, a silent node keeps its whole session."""

import re

import pytest

from tests.support.harness.cluster import Cluster
from tests.support.harness.wait import patiently


@pytest.mark.parametrize(("key", "ms"), [("broker.session.timeout.ms", 3000), ("broker.heartbeat.interval.ms", 500)])
def test_a_setting_turns_early_fences_off(fluxmq, key, ms):
    with Cluster(3, {key: ms}, fluxmq=fluxmq) as cluster:
        cluster.start()
        cluster.pause(3)

        def logs():
            return "".join(node.log_since_start() for node in cluster.nodes.values())

        patiently(lambda: "node 3 will be fenced" in logs(), cluster.patience, what="the fence")
        cluster.resume(3)
        assert all(int(silent_ms) >= 3000 for silent_ms in re.findall(r"fenced: silent for (\d+) ms", logs()))
