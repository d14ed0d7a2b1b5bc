"""A command that changes the cluster returns when every live broker acts on the change."""

import asyncio
import subprocess
import time

import pytest

from tests.cluster.operations.tool import Tool
from tests.support.harness.broker import free_ports
from tests.support.harness.cluster import Cluster
from tests.support.harness.cluster_links import Link, offset, produce, two_clusters
from tests.support.harness.proxy import Policy, Proxy
from tests.support.harness.wait import patiently

SASL_AUTHENTICATE = 36
LONG_SESSION = {"broker.session.timeout.ms": 120_000}


def returns_only_with(node, command, code=0):
    """The paused node has no vote, so the quorum stores the change at once."""
    node.pause()
    with subprocess.Popen(command, stdout=subprocess.DEVNULL, stderr=subprocess.PIPE) as process:
        try:
            with pytest.raises(subprocess.TimeoutExpired):
                process.wait(1)
        finally:
            node.resume()
        assert process.wait() == code, process.stderr.read()


@pytest.fixture
def site(fluxmq):
    with Cluster(1, LONG_SESSION, fluxmq=fluxmq) as c:
        c.add(2)
        c.start()
        c.create("t", replicas=[[1]])
        yield c, Tool(fluxmq, c.nodes[1].bootstrap)


def test_commands_wait_for_a_broker(site):
    c, t = site
    for words in ("topic alter t --partitions 2", "config set --topic t retention.ms=99999999999",
                  "quota set --user u producer_byte_rate=1000000", "topic create new --replication-factor 1"):
        returns_only_with(c.nodes[2], t.command(*words.split()))
    returns_only_with(c.nodes[2], t.command("topic", "create", "partial", "t", "--replication-factor", "1"), code=1)


def test_only_the_silent_brokers_are_named(site):
    c, t = site
    for i in (3, 4, 5):
        c.add(i)
    c.start([3, 4, 5])
    for i in (2, 3, 4):
        c.nodes[i].pause()
    done = t.run("quota", "set", "--user", "u", "producer_byte_rate=1000000")
    for i in (2, 3, 4):
        c.nodes[i].resume()
    named = done.stderr.decode().partition("these brokers may not act on it yet: ")[2].strip()
    assert done.returncode == 0 and sorted(named.split(", ")) == ["2", "3", "4"], done


@pytest.fixture
def scram(fluxmq, tmp_path):
    """Three nodes, node 1's SASL address, and the options with which alice logs in."""
    ports = dict(zip((1, 2, 3), free_ports(3), strict=True))
    with Cluster(3, {"listener.security.protocol.map": "PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT,SASL:SASL_PLAINTEXT",
                     "sasl.enabled.mechanisms": "SCRAM-SHA-512"}, fluxmq=fluxmq) as c:
        for i, node in c.nodes.items():
            clients = f"PLAINTEXT://{node.bootstrap},SASL://{node.host}:{ports[i]}"
            node.properties.update({"listeners": f"{clients},CONTROLLER://{node.host}:{node.controller_port}",
                                    "advertised.listeners": clients})
        c.start()
        Tool(fluxmq, c.bootstrap).out("user", "create", "alice", "--password", "old")
        login = tmp_path / "alice.properties"
        login.write_text("security.protocol=SASL_PLAINTEXT\nsasl.mechanism=SCRAM-SHA-512\n"
                         "sasl.username=alice\nsasl.password=old\n")
        yield c, f"{c.nodes[1].host}:{ports[1]}", ("--command-config", login)


def test_a_change_of_the_own_password_is_confirmed(fluxmq, scram):
    """The other brokers then refuse the command's login, and that shows that they know the change."""
    _, address, login = scram
    alice = Tool(fluxmq, address, *login)
    done = alice.run("user", "alter", "alice", "--password", "new")
    assert done.returncode == 0 and b"may not act" not in done.stderr, done
    assert alice.run("topic", "list").returncode == 3


class StorePasswordAgain(Policy):
    """Gives alice's password a new salt between the two messages of the nth SCRAM exchange."""

    def __init__(self, admin, nth):
        self.admin, self.nth, self.exchanges = admin, nth, []

    async def on_answer(self, api, _version, frame, connection):
        if api == SASL_AUTHENTICATE and connection not in self.exchanges:
            self.exchanges.append(connection)
            if len(self.exchanges) == self.nth:
                await asyncio.to_thread(self.admin.out, "user", "alter", "alice", "--password", "old")
        return frame


@pytest.mark.parametrize("nth", [1, 2], ids=["bootstrap", "confirmation"])
def test_a_login_is_repeated_if_its_credential_is_replaced_meanwhile(fluxmq, scram, nth):
    c, address, login = scram
    with Proxy(address, StorePasswordAgain(Tool(fluxmq, c.bootstrap), nth)) as proxied:
        done = Tool(fluxmq, proxied, *login).run("quota", "set", "--user", "u", "producer_byte_rate=1000000")
    assert done.returncode == 0 and b"may not act" not in done.stderr, done
    patiently(lambda: any("replaced during the exchange" in node.log_since_start() for node in c.nodes.values()),
              c.patience, 0.1, "a node logs the replaced credential")


def test_only_a_timeout_leaves_a_change_in_doubt(fluxmq):
    with Cluster(3, fluxmq=fluxmq) as c:
        c.start()
        c.create("t")
        t = Tool(fluxmq, c.nodes[1].bootstrap)
        refused = t.run("topic", "create", "t")
        assert refused.returncode == 1 and b"may still" not in refused.stderr, refused
        c.kill(2)
        c.kill(3)
        late = subprocess.run([fluxmq, "quota", "set", "--user", "u", "producer_byte_rate=1000000", "--bootstrap",
                               c.nodes[1].bootstrap, "--timeout", "3s"], capture_output=True, check=False)
        assert late.returncode != 0 and b"the change may still take effect" in late.stderr, late


def test_a_paused_mirror_copies_nothing(fluxmq):
    with two_clusters(fluxmq, target_properties=LONG_SESSION) as (source, target):
        target.add(2)
        target.start([2])
        source.create("t", replicas=[[1], [1]])
        link = Link(target, source).create()
        link.wait_caught_up(["t"])
        partition = next(p for p in (0, 1) if target.leader("t", p) == 2)
        returns_only_with(target.nodes[2], Tool(fluxmq, target.nodes[1].bootstrap).command("link", "pause", "old"))
        produce(source, "t", [b"late"], partition=partition)
        time.sleep(1)
        assert offset(target, "t", partition=partition) == 0
        link.json("resume")
        link.wait_caught_up(["t"])
        assert offset(target, "t", partition=partition) == 1
