"""Streams groups in the console, in headless Chromium."""

import re
from typing import Any

import pytest

from tests.cluster.console import browser_test, fixture
from tests.cluster.console.browser_test import PHONE, Tab, launch, sync_api, words
from tests.cluster.console.fixture import MARKUP
from tests.cluster.streams.commands_test import CHANGELOG, PLAN, PROPERTIES, REPARTITION, commit
from tests.support.harness.wire import acls as acl_wire
from tests.support.harness.wire import share, streams
from tests.support.harness.wire.streams import Member, settle

OPTIONS = browser_test.OPTIONS
GROUP_AUTHORIZATION_FAILED = 30


@pytest.mark.slow
@pytest.mark.namespaces("net")
@pytest.mark.packages("chromium")
@pytest.mark.requirements("tests/cluster/console/requirements.txt")
def test_streams_group_pages(options: Any) -> None:
    with fixture.secured_cluster(options.fluxmq, PROPERTIES) as c, sync_api().sync_playwright() as playwright:
        c.start()
        c.ask(lambda conn: share.set_group_configs(conn, MARKUP, {"streams.num.standby.replicas": 1}) or True)
        c.ask(lambda conn: acl_wire.create_acls(conn, fixture.ACLS))
        c.create("orders", partitions=3)
        fixture.produce(c, "orders", 0, [(None, b"order", [])] * 10)
        fixture.commit(c, "billing", {("orders", 0): 7})
        alice = fixture.Client(c.nodes[1]).log_in("alice")
        with (Member(c, MARKUP, PLAN, ProcessId=MARKUP, UserEndpoint={"Host": "::1", "Port": 8080}) as first,
              Member(c, MARKUP, PLAN, ProcessId="two") as second):
            first.until(lambda: streams.MISSING_SOURCE_TOPICS in first.statuses)
            for node in c.nodes:
                (refused,) = alice.kafka("StreamsGroupDescribe", node, groupIds=[MARKUP])["groups"]
                assert refused["errorCode"] == GROUP_AUTHORIZATION_FAILED and "refunds" not in str(refused)

            t = Tab(launch(playwright, options), alice.node, options.screenshots)
            t.log_in("admin")
            t.open("groups")
            t.shows("the list has the state, the topics and the records that wait",
                    words("NotReady", "streams", "orders", r"node \d", "at least 10"))
            t.main.get_by_role("link", name=MARKUP).click()
            (problem,) = streams.problems(first.connection(), MARKUP)
            t.shows("the page names the problem", problem)
            t.shoot("streams-group-not-ready")
            path = t.page.url.split("#/", 1)[1]

            c.create("refunds")
            settle([first])
            commit(first, {("orders", 0): 4})
            t.open("groups")
            t.shows("both kinds have a lag", re.compile(r"Stable\s*streams.*node \d\s*0\s*6.*billing.*3", re.S))
            t.open(path)
            t.shows("a member has its process, endpoint and tasks",
                    words(re.escape(MARKUP), r"\[::1\]:8080", "0_0–2, 1_0–2", "–"), t.rows("Members"))
            t.shows("a partition has its owner and its lag", words("orders-0", r"[\w-]+", "4", "10", "6"))
            t.shows("it has the topology", [words("0", "orders, refunds", "–", REPARTITION, "–"),
                                            words("1", "–", REPARTITION, "–", CHANGELOG)], t.rows("Topology"))
            t.shows("it has the settings", words("streams.num.standby.replicas", "1"))
            assert t.rows("Offsets").count() == 7 and problem not in t.main.inner_text()

            second.until(lambda: second.epoch > first.epoch)
            t.open(path)
            t.shows("a task that is about to move has its target", re.compile(r"0_0–2, 1_0–2 \(target: \d_"))
            assert t.main.locator("img, script").count() == 0
            t.shoot("streams-group", full_page=True)
            t.page.set_viewport_size(PHONE)
            assert t.page.evaluate("document.documentElement.scrollWidth") <= PHONE["width"]
            t.open("groups/billing")
            t.shows("a consumer group keeps its page", words("7", "10", "3"))
            t.close()
