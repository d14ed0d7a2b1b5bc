"""A team that has only the volumes gets its cluster back, with new credentials (O6)."""

import subprocess

import pytest

from tests.cluster.operator.cluster import pool
from tests.cluster.operator.marks import SCENARIO
from tests.support.harness.checks import check

pytestmark = SCENARIO
DEDICATED = [pool("c", firstId=100, replicas=1, voters=1, roles=["controller"]),
             pool(replicas=2, voters=0, roles=["broker"])]


def fluxmq(cluster, *words, stdin=""):
    return cluster.pod(0).container.execute(
        "fluxmq", *words, "--command-config", "/etc/fluxmq/secrets/admin.properties", stdin=stdin)


def logs_in(cluster, mechanism, user, password):
    options = [*cluster.clients().options, f"sasl.mechanisms={mechanism}", f"sasl.username={user}",
               f"sasl.password={password}", f"bootstrap.servers={cluster.status()['bootstrapServers']}"]
    done = subprocess.run(["kcat", "-L", "-m", "10", *(f"-X{option}" for option in options)],
                          capture_output=True, text=True, check=False)
    assert done.returncode == 0 or "SASL" in done.stderr, done.stderr
    return done.returncode == 0


@pytest.mark.parametrize(("rig", "pools"), [("steady", [pool()]), ("killed", DEDICATED)], indirect=["rig"],
                         ids=["steady", "killed_with_dedicated_controller"])
def test_lost_credentials(rig, pools):
    cluster = rig.cluster(pools=pools).wait_settled()
    rig.create("FluxmqTopic", "orders", {"cluster": "main", "partitions": 1, "replicationFactor": 2})
    rig.wait_condition("fluxmqtopics", "orders", "Ready")
    assert fluxmq(cluster, "produce", "orders", stdin="before\n").returncode == 0
    lost, claims = rig.secret("main-credentials"), cluster.claim_uids()
    cluster.delete()
    for name in ("main-credentials", "main-ca", "main-tls"):
        rig.delete("secrets", name)

    rig.cluster(pools=pools).wait_condition("Stalled", words=f"spec.existingClusterId to {lost['cluster-id']}")
    cluster.patch(existingClusterId="A" * 22)
    cluster.wait_condition("Stalled", words="WrongCluster")
    cluster.patch(existingClusterId=lost["cluster-id"])
    cluster.wait_condition("Stalled", words="log.retention.hours")
    check(not cluster.pods(), "no node starts until spec.config states the retention")
    cluster.patch(config={"log.retention.hours": "720", "log.cleanup.policy": "delete"})
    cluster.wait_settled()

    assert fluxmq(cluster, "produce", "orders", stdin="after\n").returncode == 0
    read = fluxmq(cluster, "consume", "orders", "--from-beginning", "--until-end")
    check(read.stdout.split() == ["before", "after"] and cluster.claim_uids() == claims, "the records are kept", read)
    new = rig.secret("main-credentials")
    check(logs_in(cluster, "SCRAM-SHA-512", "admin", new["admin-password"]), "the new password works")
    check(not logs_in(cluster, "SCRAM-SHA-512", "admin", lost["admin-password"]), "the lost password does not")
    check(not logs_in(cluster, "PLAIN", "operator", new["recovery-password"]), "the temporary login is gone")
