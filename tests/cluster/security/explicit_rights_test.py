"""allow.everyone.if.no.acl.found grants neither a backup nor the use of a link's stored login."""

import pytest

from tests.cluster.links.commands_test import login
from tests.cluster.operations.tool import Tool
from tests.support.harness.broker import free_ports
from tests.support.harness.wait import patiently
from tests.support.harness.wire.acls import SecuredBroker

KEY = "allow.everyone.if.no.acl.found"


@pytest.fixture
def tools(fluxmq, tmp_path):
    """A super user, and a user that no ACL names."""
    properties = {KEY: "true", "link.config.dir": tmp_path, "audit.log": tmp_path / "audit"}
    with SecuredBroker(["guest"], properties, fluxmq=fluxmq) as node:
        yield Tool(fluxmq, node.start().bootstrap), Tool(fluxmq, f"{node.host}:{node.users_port}", *login("guest"))


def test_backup(tools, tmp_path):
    admin, guest = tools
    backup = tmp_path / "backup"
    guest.out("topic", "create", "open")
    guest.refuses(1, KEY, "metadata", "backup", str(backup))
    assert not backup.exists()
    patiently(lambda: '"denied"' in (tmp_path / "audit").read_text(), what="the denial in the audit log")
    admin.out("metadata", "backup", str(backup))
    admin.out("acl", "create", "--allow-principal", "guest", "--operation", "ClusterAction", "--cluster", "--yes")
    guest.out("metadata", "backup", str(backup))


def test_stored_login_of_a_link(tools, tmp_path):
    admin, guest = tools
    source = f"127.0.0.1:{free_ports(1)[0]}"
    (tmp_path / "stored").write_text(f"bootstrap.servers={source}\n")
    create = ("link", "create", "secured", "--source-config", "stored", "--topics", "public")
    guest.refuses(1, KEY, *create)
    guest.out("link", "create", "plain", "--source", source, "--topics", "other")
    guest.refuses(1, KEY, "link", "alter", "plain", "--source-config", "stored")

    admin.out(*create)
    admin.out("topic", "create", "public")
    guest.refuses(1, KEY, "link", "alter", "secured", "--topics", ".*")
    guest.refuses(1, KEY, "link", "alter", "secured", "--source", source)
    guest.refuses(1, KEY, "link", "reverse", "secured", "public", "--yes")
    guest.out("link", "pause", "secured")
    admin.out("acl", "create", "--allow-principal", "guest", "--operation", "Alter", "--cluster", "--yes")
    guest.out("link", "alter", "secured", "--topics", "public|more")
