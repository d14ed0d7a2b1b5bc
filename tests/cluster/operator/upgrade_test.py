"""The operator upgrades a cluster from the last release under load, and raises its feature level only on request."""

import pytest

from tests.cluster.operator.marks import SCENARIO, also_killed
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
    check(levels(clients) == {(old_level, old_level)}, "so the cluster can go back to the old release")

    cluster.patch(image=NEW, featureLevel=new_level)
    rig.wait(lambda: cluster.status().get("featureLevel") == new_level, f"the status shows level {new_level}")
    cluster.wait_settled()
    rig.wait(lambda: levels(clients) == {(new_level, new_level)}, "one edit has upgraded all nodes and then the level")
    cluster.check_load(load)
