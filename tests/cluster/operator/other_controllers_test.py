"""The operator shares its objects with other controllers. The test makes the writes that those would make."""

from tests.cluster.operator.cluster import pool
from tests.cluster.operator.marks import SCENARIO
from tests.support.harness.checks import check

pytestmark = SCENARIO
CLAIMS, CLAIM, SERVICE = "persistentvolumeclaims", "data-main-a-0", "main-external-0"
TRACKING = "app.kubernetes.io/instance"
FOREIGN = {"example.test/note": "kept"}
TOPIC = {"cluster": "main", "partitions": 1, "replicationFactor": 1, "deletionPolicy": "Delete"}
ENTITIES = [("fluxmqtopics", "orders"), ("fluxmqusers", "alice")]


def wait_entities(rig):
    for resource, name in ENTITIES:
        rig.wait_condition(resource, name, "Ready")


def check_tracking_label(rig):
    """A GitOps tool would delete a claim that has its label but is not in Git (Strimzi #9554)."""
    kept = {o["metadata"]["name"]: o["metadata"]["labels"] for o in rig.list(CLAIMS) + rig.list("secrets")}
    check(CLAIM in kept and not any(TRACKING in labels for labels in kept.values()),
          "no claim or Secret inherits the resource's tracking label", kept)


def change_service_and_claim(rig, cluster):
    """Strimzi #9501, #11414 and #11909, and Koperator #539."""
    rig.operator.stop()
    rig.patch("services", SERVICE, {"spec": {"type": "NodePort"}})  # A class can be set only with a change of type.
    before = rig.patch("services", SERVICE, {
        "metadata": {"annotations": FOREIGN}, "spec": {"type": "LoadBalancer", "loadBalancerClass": "example.test/lb"}})
    rig.patch(CLAIMS, CLAIM,
              {"metadata": {"annotations": FOREIGN}, "spec": {"resources": {"requests": {"storage": "2Gi"}}}})
    rig.operator.start()
    cluster.patch(external={"annotations": {"example.test/node": "{id}"}})
    cluster.wait_settled()
    after = rig.get("services", SERVICE)
    check(after["metadata"]["annotations"].items() >= {**FOREIGN, "example.test/node": "0"}.items(),
          "the Service has its new annotation and the foreign one", after["metadata"]["annotations"])
    check(after["spec"] == before["spec"], "it keeps its load balancer class and its node ports", after["spec"])
    check(cluster.claims()[0]["spec"]["resources"]["requests"]["storage"] == "2Gi", "the larger claim keeps its size")

    since = len(rig.operator.writes)
    cluster.patch_pool(storage={"size": "2.1Gi"})  # This is no whole number of bytes (Strimzi #6699).
    cluster.wait_settled()
    writes = [w for w in rig.operator.writes[since:] if w.resource in (CLAIMS, "services") and w.status != 409]
    check([w.name for w in writes] == [CLAIM], "the claim grows in one write, and no Service is written again", writes)
    check(cluster.claims()[0]["metadata"]["annotations"].items() >= FOREIGN.items(), "the claim keeps its annotation")


def restore_resources(rig, cluster):
    """A restored resource has a new UID and no status, and its objects have no owner (Strimzi #10722)."""
    def identity():
        return (cluster.status()["clusterId"], cluster.uids(), rig.secret("alice-user"),
                rig.get("fluxmqtopics", "orders")["status"]["topicId"])

    before, resources = identity(), [*ENTITIES, ("fluxmqclusters", "main")]
    rig.operator.stop()
    saved = [rig.patch(resource, name, {"metadata": {"finalizers": None}}) for resource, name in resources]
    for resource, name in resources:
        rig.plane.call("DELETE", rig.path(resource, name), {"propagationPolicy": "Orphan"})
    rig.wait(lambda: not any(rig.get(*key) for key in resources), "the resources are gone")
    for model in saved:
        rig.create(model["kind"], model["metadata"]["name"], model["spec"])
    rig.operator.start()
    cluster.wait_settled()
    wait_entities(rig)
    check(identity() == before, "the cluster's id, the pod, the user's password and the topic's id are the same")


def delete_with_finalizers(rig):
    """Koperator #369 and #306."""
    rig.create("FluxmqTopic", "protected", TOPIC)
    rig.wait_condition("fluxmqtopics", "protected", "Ready")
    rig.delete("fluxmqtopics", "protected")
    rig.wait_condition("fluxmqtopics", "protected", "Ready", "False", words="Retain")
    rig.patch("fluxmqtopics", "protected", {"spec": {"deletionPolicy": "Retain"}})
    rig.wait(lambda: not rig.get("fluxmqtopics", "protected"), "Retain releases a topic that cannot be deleted")

    namespace = f"/api/v1/namespaces/{rig.namespace}"
    rig.plane.call("DELETE", namespace)
    rig.wait(lambda: not rig.plane.find(namespace), "no finalizer holds the namespace")


def test_shared_objects(rig):
    rig.operator.stop()
    cluster = rig.cluster(
        pools=[pool(replicas=1, voters=1, storage={"size": "1.1Gi"})], config={"delete.topic.enable": "false"},
        external={"enabled": True, "host": "kafka-{id}.example.test", "externalTrafficPolicy": "Local"})
    rig.patch("fluxmqclusters", "main", {"metadata": {"labels": {TRACKING: "shop"}}})
    rig.create("FluxmqTopic", "orders", TOPIC)
    rig.create("FluxmqUser", "alice", {"cluster": "main"}, labels={TRACKING: "shop"})
    rig.operator.start()
    cluster.wait_settled()  # No load balancer ever gets an address here (Strimzi #6475).
    wait_entities(rig)
    check_tracking_label(rig)
    change_service_and_claim(rig, cluster)
    restore_resources(rig, cluster)
    check(not cluster.disrupted(), "none of this has restarted the node", cluster.disrupted())
    delete_with_finalizers(rig)
