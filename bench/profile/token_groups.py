"""Counts the instructions of a Produce whose OAuth token has no group, and of one whose token has 200."""

import tempfile
import uuid
from pathlib import Path

from bench.profile import check
from bench.profile.callgrind import THREAD
from bench.profile.stepped_clock import SteppedClock
from tests.support.harness.broker import free_ports
from tests.support.harness.cluster import Cluster
from tests.support.harness.oauth_provider import Provider
from tests.support.harness.wire import acls, sasl
from tests.support.harness.wire import kafka as wire

GROUPS = [str(uuid.UUID(int=n)) for n in range(200)]


def producing(port: int, token: str, writers: list[str]) -> check.Prepare:
    batch = check.batch_of(1)

    def prepare(cluster: Cluster, clock: SteppedClock, topic: str) -> check.Step:
        node = cluster.nodes[check.COUNTED]
        check.producing([check.COUNTED], batch)(cluster, clock, topic)
        with clock.running(), node.connect(timeout=cluster.patience) as admin:
            acls.create_acls(admin, [acls.Acl(writer, "Write", "Topic", topic) for writer in writers])
            conn = wire.Connection(node.host, port, timeout=cluster.patience)
            sasl.login(conn, "OAUTHBEARER", "", token)
        return lambda: wire.produce(conn, topic, 0, batch)

    return prepare


def count(binary: str) -> tuple[int, int]:
    """Each group has an ACL on the topic."""
    (port,) = free_ports(1)
    with tempfile.TemporaryDirectory() as folder, Provider(Path(folder)) as provider:

        def add_listener(cluster: Cluster) -> None:
            node = cluster.nodes[check.COUNTED]
            clients = f"PLAINTEXT://{node.bootstrap},USERS://{node.host}:{port}"
            node.properties |= acls.security_properties(["unused"]) | provider.properties() | {
                "listeners": f"{clients},CONTROLLER://{node.host}:{node.controller_port}",
                "advertised.listeners": clients, "sasl.oauthbearer.groups.claim.name": "groups",
                "listener.name.users.sasl.enabled.mechanisms": "PLAIN,OAUTHBEARER"}

        cases = {"none": producing(port, provider.token("alice"), ["alice"]),
                 "many": producing(port, provider.token("alice", groups=GROUPS), [f"Group:{g}" for g in GROUPS])}
        paths = [check.HotPath(name, prepare, {"request": THREAD}) for name, prepare in cases.items()]
        without_groups, with_groups = check.count(binary, paths, add_listener).values()
    return without_groups, with_groups
