"""Clusters that the last release's chart and binary have installed are upgraded to this chart, under load."""

from tests.cluster.containers.chart import roll
from tests.cluster.containers.release import CHART, Release, released_chart
from tests.support.harness.checks import check
from tests.support.harness.wire import kafka as wire

OLD_TAG = "released"


def grow_volumes(release):
    """The steps of docs/deploy/helm.md."""
    before = release.uids()
    for node in before:
        release.kubectl("patch", "pvc", f"data-{release.name}-{node}", "-p",
                        '{"spec":{"resources":{"requests":{"storage":"50Gi"}}}}').check_returncode()
    release.kubectl("delete", "statefulset", release.name, "--cascade=orphan").check_returncode()
    release.upgrade(persistence={"size": "50Gi"})
    release.wait_rolled_out()
    check(release.uids() == before and "50Gi" in str(release.stateful_set()["spec"]),
          "the volumes grow without restarting a pod")


def check_reused_values(kubelet, tools):
    """With --reuse-values, Helm gives the new chart none of its new defaults."""
    release = Release(kubelet, "reused", {"voters": 1, "sasl": {"enabled": True}, "image": {"tag": OLD_TAG}},
                      released_chart(kubelet.directory))
    release.upgrade()
    release.wait_rolled_out()
    clients = release.clients(password=release.secret(f"{release.name}-credentials", "admin-password"))
    load = clients.start_load(tools, "reused")
    release.chart, release.flags, release.values = CHART, ["--reuse-values"], {}
    roll(release, clients, only_if_changed=True)
    check(release.has_formed(), "the upgrade records that the single voter has formed its cluster")
    roll(release, clients, image={"tag": ""}, racks={"byNode": ["a", "b", "c"]})
    racks = {broker.node_id: broker.rack for broker in clients.ask(wire.metadata).brokers}
    check(racks == {0: "a", 1: "b", 2: "c"}, "each node has its rack", racks)
    grow_volumes(release)
    clients.check_load(load)
    release.uninstall()


def check_rendered(kubelet, tools):
    """With `helm template`, the chart cannot see that this password does not work in a file."""
    password = "semi;colon"
    release = Release(kubelet, "rendered", {"existingSecret": "own", "sasl": {"enabled": True}},
                      released_chart(kubelet.directory))
    kubelet.plane.call("POST", f"{release.path}/secrets", {"metadata": {"name": "own"}, "stringData": {
        "cluster-secret": "a secret of the test's own", "node-password": "another", "admin-password": password}})
    release.apply(image={"tag": OLD_TAG}).check_returncode()
    release.wait_rolled_out()
    clients, before = release.clients(password=password), release.uids()
    load = clients.start_load(tools, "rendered")
    release.chart = CHART
    release.apply().check_returncode()
    release.wait_rolled_out()
    check(not before.items() & release.uids().items(), "the rendered chart has replaced each pod")
    clients.check_load(load)
