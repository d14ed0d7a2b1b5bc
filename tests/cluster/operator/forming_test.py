"""The operator forms a cluster beside objects that are not its own, and writes nothing once the cluster has settled."""

from tests.cluster.operator.marks import SCENARIO, also_killed
from tests.support.harness.checks import check

pytestmark = SCENARIO

QUIET_SECONDS = 40  # longer than the pause between two passes
FOREIGN = [
    ("secrets", "main-credentials", {"stringData": {"cluster-secret": "of a release"}}),
    ("persistentvolumeclaims", "data-main-a-1",
     {"spec": {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}}}),
    ("services", "main-nodes", {"spec": {"clusterIP": "None"}}),
]


def begin_beside_foreign_objects(rig):
    for resource, name, fields in FOREIGN:
        metadata = {"name": name, "labels": {"app.kubernetes.io/managed-by": "Helm"}}
        rig.plane.call("POST", rig.path(resource), {"metadata": metadata, **fields})
    cluster = rig.cluster()
    for resource, name, _ in FOREIGN:
        cluster.wait_condition("Blocked", words=f"{name} belongs to something else")
        check(not [write for write in rig.operator.writes if write.name == name] and not rig.list("statefulsets"),
              f"{name} is untouched, and no node starts", rig.operator.writes)
        rig.delete(resource, name)
    return cluster


def check_repairs(rig, cluster):
    (config,) = (model["metadata"]["name"] for model in rig.list("configmaps", cluster.selector))
    for deleted in (("configmaps", config), ("poddisruptionbudgets", "main"), ("secrets", "main-tls")):
        rig.delete(*deleted)
        rig.wait(lambda deleted=deleted: rig.get(*deleted), f"{deleted} is back")
    rig.patch("services", "main", {"metadata": {"annotations": {"mine": "kept"}},
                                   "spec": {"selector": {"fluxmq.io/broker": "no"}}})
    rig.wait(lambda: rig.get("services", "main")["spec"]["selector"]["fluxmq.io/broker"] == "true",
             "the Service has its selector again")
    check(rig.get("services", "main")["metadata"]["annotations"].get("mine") == "kept", "a user's annotation stays")


def check_lost_authority(rig, cluster):
    kept = rig.get("secrets", "main-ca")
    rig.delete("secrets", "main-ca")
    cluster.wait_condition("Blocked", words="AuthorityMissing")
    check(not rig.get("secrets", "main-ca"), "the authority that clients trust is not replaced")
    rig.plane.call("POST", rig.path("secrets"),
                   {**kept, "metadata": {key: kept["metadata"][key] for key in ("name", "labels")}})
    cluster.wait_settled()


def check_orphans(rig, cluster):
    done = rig.kubectl("delete", "fluxmqcluster", "main", "--cascade=orphan")
    check(done.returncode == 0, "the resource is deleted without its objects", done.stderr)
    rig.cluster().wait_settled()
    owners = {(resource, model["metadata"]["name"]): model["metadata"].get("ownerReferences")
              for resource in ("statefulsets", "services", "configmaps", "poddisruptionbudgets")
              for model in rig.list(resource, cluster.selector)}
    check(all(owners.values()), "the resource owns them again", owners)


@also_killed
def test_form_and_settle(rig):
    flags = set()

    def note_format_flag(write):
        if (write.resource, write.name) == ("services", "main"):
            flags.add(rig.secret("main-credentials")["format-flag"])

    rig.operator.before_write = note_format_flag
    cluster = begin_beside_foreign_objects(rig).wait_settled()
    check(flags == {"--no-initial-controllers"}, "clients get a Service only when no volume can form a cluster", flags)
    status, uids, load = cluster.status(), cluster.uids(), cluster.start_load()
    check(status["clusterId"] == rig.secret("main-credentials")["cluster-id"] and status["featureLevel"] > 0
          and status["nodes"] == status["readyNodes"] == status["updatedNodes"] == 3 and status["certificateNotAfter"],
          "the status describes the cluster", status)
    check_repairs(rig, cluster)
    check_lost_authority(rig, cluster)
    check_orphans(rig, cluster)

    rig.wait(lambda: not rig.writes_during(5), "the last event is written")
    rig.operator.start()
    writes = rig.writes_during(QUIET_SECONDS)
    check(not writes, "a settled cluster causes no write, also when the operator restarts", writes)
    check(cluster.uids() == uids and not cluster.disrupted(), "no pod has restarted", cluster.disrupted())
    cluster.check_load(load)
