"""The console's list of clients in headless Chromium."""

import re

import pytest

from tests.cluster.console import browser_test, fixture
from tests.cluster.console.browser_test import PHONE, Tab, launch, sync_api, words
from tests.cluster.console.fixture import HOSTILE_GROUP, MARKUP
from tests.support.harness.cluster import LEADER_ACKS
from tests.support.harness.wire import acls as acl_wire
from tests.support.harness.wire import groups as group_wire
from tests.support.harness.wire import kafka as wire

OPTIONS = browser_test.OPTIONS


def use(c, client_id, topic, group):
    with c.nodes[c.leader(topic)].connect(client_id=client_id) as conn:
        wire.api_versions(conn, software="shop-library")
        wire.produce(conn, topic, 0, wire.encode_batch([(None, b"1", [])]), acks=1)
        wire.fetch(conn, [(topic, [(0, 99)])])
    with c.nodes[c.ask(lambda conn: group_wire.find_coordinator(conn, group))].connect(client_id=client_id) as conn:
        wire.api_versions(conn, software="shop-library")
        group_wire.commit(conn, group, {(topic, 0): 0})


@pytest.mark.slow
@pytest.mark.namespaces("net")
@pytest.mark.packages("chromium")
@pytest.mark.requirements("tests/cluster/console/requirements.txt")
def test_clients_page(options):
    with fixture.secured_cluster(options.fluxmq) as c, sync_api().sync_playwright() as playwright:
        c.start()
        fixture.create_topics(c)
        c.ask(lambda conn: acl_wire.create_acls(
            conn, [*fixture.ACLS, acl_wire.Acl("alice", "Describe", "Cluster", "kafka-cluster")]))
        c.ask(lambda conn: wire.set_topic_configs(conn, "orders", LEADER_ACKS))
        use(c, "checkout", "orders", "billing")
        use(c, MARKUP, "secret", HOSTILE_GROUP)
        browser, node = launch(playwright, options), fixture.Client(c.nodes[1]).node

        t = Tab(browser, node, None)
        t.log_in("nobody")
        t.open("clients")
        t.shows("the page needs a right", "needs Describe on the cluster")
        t.close()

        t = Tab(browser, node, None)
        t.log_in("alice")
        t.open("clients")
        t.shows("a user sees her topics and groups", words("writes orders", "reads orders", "billing"))
        t.shows("the page says that it lacks others", "may not describe are left out")
        assert not re.search("secret|%zz", t.main.inner_text())
        t.close()

        t = Tab(browser, node, options.screenshots)
        t.log_in("admin")
        t.page.get_by_role("navigation", name="Pages").get_by_role("link", name="Clients").click()
        t.shows("a row has the application", re.compile(
            r"checkout\s+ANONYMOUS\s+127.0.0.1\s+shop-library 1.*acks=1.*OFFSET_OUT_OF_RANGE in Fetch of orders", re.S))
        t.shows("a risk is explained", "An acknowledged record can be lost")
        t.shows("markup stays text", MARKUP + "/../?#%zz\\u202e")
        assert t.main.locator("img, script").count() == 0
        assert t.main.locator(".scroll").evaluate("e => e.scrollWidth <= e.clientWidth"), "every column is in view"
        t.shoot("clients")
        for path in ("topics/orders/clients", "clients/group/billing"):
            t.open(path)
            t.shows(f"{path} has one client", ["checkout"], t.rows("Applications"))
            assert t.rows("Applications").count() == 1
        t.open("clients/user/alice")
        t.shows("the console is no application", "No such client is connected")

        t.open("clients")
        c.kill(3)
        t.shows("the open page names a missing node", re.compile("The clients of node 3 are missing.*checkout", re.S))
        t.page.set_viewport_size(PHONE)
        t.shoot("clients-phone")
        assert t.page.evaluate("document.documentElement.scrollWidth") <= PHONE["width"]
        t.close()
