"""A user with exactly the rights that docs/reference/rights.md gives for a command can run it."""

import re

import pytest

from tests.cluster.links.commands_test import login
from tests.cluster.operations.tool import Tool
from tests.docs.product import ROOT
from tests.support.harness.wire.acls import SecuredBroker

TOPIC, CLUSTER = ("--topic", "orders"), ("--cluster",)
# The command with which a row begins, the resource of that row's rights, and the arguments to try.
ROWS = [("config describe", TOPIC, "--topic orders"),
        ("config set", TOPIC, "--topic orders retention.ms=3600000 --yes"),
        ("schema compatibility", TOPIC, "orders-value --set FULL"),
        ("acl explain", CLUSTER, "read topic:orders --principal ANONYMOUS"),
        ("node log-level", CLUSTER, "all info")]


@pytest.mark.parametrize(("command", "resource", "arguments"), ROWS, ids=[row[0].replace(" ", "-") for row in ROWS])
def test_the_listed_rights_are_enough(fluxmq, command, resource, arguments):
    row = re.search(rf"(?m)^\| `fluxmq {command}`[^|]*\|(.*)", (ROOT / "docs/reference/rights.md").read_text())
    assert row, f"the table has no row for {command}"
    words = f"{command} {arguments}".split()
    with SecuredBroker(["guest"], {}, fluxmq=fluxmq) as node:
        admin = Tool(fluxmq, node.start().bootstrap)
        guest = Tool(fluxmq, f"{node.host}:{node.users_port}", *login("guest"))
        admin.out("topic", "create", "orders")
        assert guest.run(*words).returncode == 1
        for operation in re.findall(r"`([A-Z]\w+)`", row[1]):
            admin.out("acl", "create", "--allow-principal", "guest", "--operation", operation, *resource, "--yes")
        guest.out(*words)
