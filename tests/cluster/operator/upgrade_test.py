"""The operator upgrades a cluster from the last release under load, and raises its feature level only on request."""

import re

import pytest

from tests.cluster.operator import process
from tests.cluster.operator.marks import SCENARIO, also_killed
from tests.cluster.operator.network_test import close_reserved_port, in_network_of, resolves
from tests.support.harness import go, provision
from tests.support.harness.checks import check
from tests.support.harness.wire import kafka as wire

pytestmark = [*SCENARIO, pytest.mark.old_release]
OLD, NEW = "fluxmq:old", "fluxmq:new"
FEATURE = "fluxmq.version"


def levels(clients):
    """Returns the highest supported level and the finalized level, as a set over the nodes."""
    found = set()
    for node in clients.nodes.values():
        with node.connect() as conn:
            _, supported, finalized = wire.api_versions_full(conn)
        found.add((supported[FEATURE][1], finalized[FEATURE][1]))
    return found


def roll_to(cluster, image):
    before = len(cluster.disrupted())
    cluster.patch(image=image)
    cluster.wait_settled()
    images, stopped = {pod["spec"]["containers"][0]["image"] for pod in cluster.pods().values()}, cluster.disrupted()
    check(images == {image} and sorted(stopped[before:]) == [0, 1, 2], f"each pod was replaced once, with {image}",
          (images, stopped))


@also_killed
def test_from_the_last_release(rig, old_fluxmq):
    rig.add_image(OLD, old_fluxmq)
    cluster = rig.cluster(image=OLD).wait_settled()
    load, clients = cluster.start_load(), cluster.clients()
    ((_, old_level),) = levels(clients)
    cluster.patch(featureLevel=old_level + 1)
    cluster.wait_condition("Blocked", words="evel")
    check(levels(clients) == {(old_level, old_level)}, "a level that the old release lacks is reported and not set")

    cluster.patch(featureLevel=None)
    roll_to(cluster, NEW)
    ((new_level, finalized),) = levels(clients)
    check(finalized == old_level == cluster.status()["featureLevel"], "a new image alone keeps the level", finalized)
    roll_to(cluster, OLD)
    rig.wait(lambda: all(resolves(cluster, node) for node in range(3)), "the DNS follows, which 0.3.0 does not await")
    check(levels(clients) == {(old_level, old_level)}, "so the cluster can go back to the old release")

    cluster.patch(image=NEW, featureLevel=new_level)
    rig.wait(lambda: cluster.status().get("featureLevel") == new_level, f"the status shows level {new_level}")
    cluster.wait_settled()
    rig.wait(lambda: levels(clients) == {(new_level, new_level)}, "one edit has upgraded all nodes and then the level")
    cluster.check_load(load)


@pytest.fixture
def old_operator(tmp_path):
    """The folder of the last release's operator, with its binary. Go may download, so this comes before the rig."""
    folder = tmp_path / "old-operator"
    folder.mkdir()
    provision.run("bash", "-o", "pipefail", "-c", 'git archive "$0:broker/operator" | tar -x -C "$1"',
                  provision.release_commit(), folder)
    provision.run(*go.command("go", "build", "-C", folder, "-ldflags=-s -w", "-o", "operator", "."))
    return folder


def install_operator(rig, monkeypatch, chart, binary):
    rig.kubectl("apply", "--server-side", "--force-conflicts", "-f", chart / "crds").check_returncode()
    monkeypatch.setattr(process, "CHART", chart)
    rig.operator.binary = binary
    has_choice = "newRights" in (chart / "values.yaml").read_text()
    rig.operator.install(*(["--set", "newRights=always"] if has_choice else ["--reset-values"]))


def has_followers(cluster, port):
    pods = [cluster.pod(node) for node in range(3)]
    peers = {re.search(r"\d+(\.\d+){3}", line.split()[-1])[0] for pod in pods
             for line in in_network_of(pod, "ss", "-Htn", "state", "established", f"sport = :{port}").splitlines()}
    return any(pod.address in peers for pod in pods)


def test_takeover(old_operator, rig, old_fluxmq, monkeypatch):
    """A cluster of the last release's operator is taken over, and rolled under load."""
    new = process.CHART, rig.operator.binary
    rig.operator.stop()
    install_operator(rig, monkeypatch, old_operator / "chart", old_operator / "operator")
    rig.add_image(OLD, old_fluxmq)
    rig.kubelet.before_start = close_reserved_port
    cluster = rig.cluster(image=OLD, config={"log.retention.hours": "100", "message.max.bytes": "2000000"})
    cluster.wait_settled()
    entities = {"Topic": {"partitions": 2}, "User": {}}
    for kind, spec in entities.items():
        rig.create(f"Fluxmq{kind}", "shop", {"cluster": cluster.name, **spec})
        rig.wait_condition(f"fluxmq{kind.lower()}s", "shop", "Ready")
    load, before, login = cluster.start_load(), cluster.uids(), rig.secret("shop-user")

    def warns():
        return "9091" in str(cluster.status().get("warnings"))

    install_operator(rig, monkeypatch, *new)
    rig.wait(warns, "the new operator reports the closed port")
    rig.check_stays(lambda: cluster.uids() == before and cluster.is_settled(), "it restarts nothing by itself")
    roll_to(cluster, NEW)
    check(has_followers(cluster, 9092) and not has_followers(cluster, 9091), "the nodes replicate on the clients' port")

    rig.kubelet.before_start = lambda pod: None
    roll_to(cluster, f"{NEW}er")
    rig.wait(lambda: has_followers(cluster, 9091) and not warns(), "once the reserved port is open, it is used")
    for kind in entities:
        rig.wait_condition(f"fluxmq{kind.lower()}s", "shop", "Ready")
    check(rig.secret("shop-user")["password"] == login["password"], "the user keeps its password")
    cluster.check_load(load)
