"""Share groups in the console, in headless Chromium."""

import re

import pytest

from tests.cluster.console import browser_test, fixture
from tests.cluster.console.browser_test import PHONE, Tab, launch, sync_api, words
from tests.cluster.console.fixture import MARKUP
from tests.support.harness.wire import acls as acl_wire
from tests.support.harness.wire import share

OPTIONS = browser_test.OPTIONS
PROPERTIES = {"share.coordinator.state.topic.num.partitions": 1, "group.share.max.record.lock.duration.ms": 600000,
              "group.share.max.session.timeout.ms": 600000}
SETTINGS = {"share.auto.offset.reset": "earliest", "share.record.lock.duration.ms": 600000,
            "share.session.timeout.ms": 600000}


@pytest.mark.slow
@pytest.mark.namespaces("net")
@pytest.mark.packages("chromium")
@pytest.mark.requirements("tests/cluster/console/requirements.txt")
def test_share_group_pages(options):
    with fixture.secured_cluster(options.fluxmq, PROPERTIES) as c, sync_api().sync_playwright() as playwright:
        c.start()
        c.ask(lambda conn: share.set_group_configs(conn, MARKUP, SETTINGS) or True)
        c.ask(lambda conn: acl_wire.create_acls(conn, fixture.ACLS))
        c.create("jobs")
        fixture.produce(c, "jobs", 0, [(None, b"job", [])] * 10)
        fixture.commit(c, "billing", {("jobs", 0): 4})
        alice = fixture.Client(c.nodes[1])
        alice.log_in("alice")
        with share.Consumer(c, MARKUP, "jobs") as member:
            records = member.take(5)
            assert member.acknowledge(records[:2] + records[4:]) == {0}
            for node in c.nodes:
                (refused,) = alice.get("share-offsets", node=node,
                                       request={"groups": [{"groupId": MARKUP, "topics": None}]})["groups"]
                assert (refused["errorCode"], refused["offsets"]) == (30, [])

            t = Tab(launch(playwright, options), alice.node, options.screenshots)
            t.log_in("admin")
            t.open("groups")
            t.shows("both kinds have a lag", re.compile(r"share\s*jobs\s*node \d\s*–\s*7.*billing.*6", re.S))
            t.main.get_by_role("link", name=MARKUP).click()
            t.shows("the page has the start offset, the lag and the locks", words("jobs-0", "2", "7", "2", "0"))
            t.shows("it names the oldest holder", "127.0.0.1 has held offset 2")
            t.shows("it has the settings", words("share.auto.offset.reset", "earliest"))
            assert t.main.locator("img, script").count() == 0
            t.shoot("share-group")
            t.page.set_viewport_size(PHONE)
            assert t.page.evaluate("document.documentElement.scrollWidth") <= PHONE["width"]
            t.open("groups/billing")
            t.shows("a consumer group keeps its page", words("4", "10", "6"))
            t.close()
