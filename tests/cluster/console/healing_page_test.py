"""The moves of healing in the console, in headless Chromium."""

import pytest

from tests.cluster.console import browser_test, fixture
from tests.cluster.console.browser_test import Tab, launch, sync_api, words
from tests.cluster.operations.racks import BROKER_TYPE, SLOW, Site

OPTIONS = browser_test.OPTIONS


@pytest.mark.slow
@pytest.mark.namespaces("net")
@pytest.mark.packages("chromium")
@pytest.mark.requirements("tests/cluster/console/requirements.txt")
def test_the_overview_shows_moves(options):
    properties = {**SLOW, "cluster.healing.interval.ms": 500}
    with fixture.secured_cluster(options.fluxmq, properties) as c, sync_api().sync_playwright() as playwright:
        c.start()
        c.create("orders", replicas=[[1]] * 3)
        for partition in [0, 1, 2] * 3:
            fixture.produce(c, "orders", partition, [(None, b"." * 5000, [])])
        t = Tab(launch(playwright, options), c.nodes[1], options.screenshots)
        t.log_in("admin")
        reason = "to even out the numbers of replicas and leaders"
        t.shows("a note has the plan", "it would move 2 partitions")
        t.shows("a planned move has its reason", words(reason, r"[\d.]+ \w+", "planned"))
        site = Site(options.fluxmq, c)
        site.set_config(BROKER_TYPE, "", "follower.replication.throttled.rate", "1")
        site.set_config(BROKER_TYPE, "", "cluster.healing", "on")
        t.shows("a running move has its progress", words(reason, r"1[45][\d.]* \w+", r"[45][\d.]* \w+"))
        t.shoot("healing")
