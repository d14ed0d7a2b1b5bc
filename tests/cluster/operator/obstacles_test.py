"""No pod stops while its successor could not start (O10)."""

from http import HTTPStatus

from tests.cluster.operator.cluster import pool
from tests.cluster.operator.marks import SCENARIO
from tests.support.harness.certificates import Authority
from tests.support.harness.checks import check

pytestmark = SCENARIO
ONE = [pool(replicas=1, voters=1)]
NAMES = ("main", "main-brokers", "*.main-nodes")


def wait_drain(cluster, allowed):
    status = HTTPStatus.CREATED if allowed else HTTPStatus.TOO_MANY_REQUESTS
    cluster.rig.wait(lambda: cluster.evict(0, dry_run=True) == status, f"a drain gets the status {status}")


def ask_for_memory(cluster, size):
    cluster.patch_pool(resources={"requests": {"memory": size}, "limits": {"memory": size}})


def set_quota(rig, hard, used):
    """The rig has no controller for quotas."""
    rig.plane.call("PATCH", rig.path("resourcequotas", "team") + "/status",
                   {"status": {"hard": {"requests.memory": hard}, "used": {"requests.memory": used}}})


def test_admission(rig):
    cluster = rig.cluster(pools=ONE).wait_settled()
    rig.plane.call("POST", rig.path("limitranges"), {
        "metadata": {"name": "most"}, "spec": {"limits": [{"type": "Container", "max": {"memory": "2Gi"}}]}})
    rig.plane.call("POST", rig.path("resourcequotas"), {
        "metadata": {"name": "team"}, "spec": {"hard": {"requests.memory": "1Gi"}}})
    set_quota(rig, "1Gi", "512Mi")
    for size, words in (("4Gi", "maximum memory"), ("1500Mi", "exceeded quota")):
        ask_for_memory(cluster, size)
        cluster.wait_condition("Blocked", words=words)
    check(not cluster.disrupted(), "the pod has not stopped")
    ask_for_memory(cluster, "800Mi")
    rig.wait(cluster.disrupted, "a pod that fits only in the old one's place is no obstacle")
    cluster.wait_condition("Blocked", words="node 0 has no pod")
    set_quota(rig, "1Gi", "0")
    cluster.wait_settled()


def test_missing_secrets(rig):
    rig.plane.call("POST", rig.path("secrets"), {"metadata": {"name": "mine"}, "stringData": {"key": "value"}})
    cluster = rig.cluster(pools=[pool(replicas=1, voters=1, podTemplate={"secretMounts": ["mine"]})]).wait_settled()
    for name in ("main-credentials", "mine"):
        saved = rig.get("secrets", name)
        rig.delete("secrets", name)
        cluster.wait_condition("Blocked", words=name)
        wait_drain(cluster, allowed=False)
        saved["metadata"] = {key: saved["metadata"].get(key) for key in ("name", "labels", "annotations")}
        rig.plane.call("POST", rig.path("secrets"), saved)
        wait_drain(cluster, allowed=True)
    rig.delete("secrets", "main-ca")
    cluster.patch(restartedAt="now")
    rig.wait(cluster.disrupted, "a roll does not need the authority's key")
    cluster.wait_condition("Blocked", words="AuthorityMissing")


def test_certificates(rig):
    def authority(name):
        (rig.directory / name).mkdir()
        return Authority(rig.directory / name)

    def files(issuer, trusted, names=NAMES):
        issued = issuer.issue("/CN=main", [f"{name}.{rig.namespace}.svc.cluster.local" for name in names])
        return {"stringData": {"tls.crt": issued.certificate.read_text(), "tls.key": issued.key.read_text(),
                               "ca.crt": "".join(one.certificate.read_text() for one in trusted)}}

    old, new = authority("old"), authority("new")
    for name, issuer in (("old", old), ("new", new)):
        rig.plane.call("POST", rig.path("secrets"), {"metadata": {"name": name}, **files(issuer, [issuer])})
    cluster = rig.cluster(pools=ONE, tls={"existingSecret": "old"}).wait_settled()
    for renewal, words in ((files(old, [old], NAMES[:2]), "lacks the name main-a-0."),
                           (files(new, [old]), "unknown authority")):
        rig.patch("secrets", "old", renewal)
        cluster.wait_condition("Blocked", words=words)
        wait_drain(cluster, allowed=False)

    rig.patch("secrets", "old", files(old, [old]))
    cluster.patch(tls={"existingSecret": "new"})
    cluster.wait_condition("Blocked", words="both authorities")
    cluster.wait_condition("Available")
    wait_drain(cluster, allowed=True)
    check(not cluster.disrupted(), "the pod has not stopped")

    for name, issuer in (("old", old), ("new", new)):
        rig.patch("secrets", name, files(issuer, [old, new]))
    check(cluster.wait_settled().disrupted() == [0], "once both Secrets have both authorities, the pod restarts")
