"""Served namespaces are deleted and come back, and the operator is uninstalled. No node needs to run."""

import contextlib

from tests.cluster.operator.installation_test import fetch, may
from tests.cluster.operator.marks import SCENARIO
from tests.cluster.operator.process import CHART, NAMESPACE, RELEASE
from tests.cluster.operator.topics_and_users_test import Topic, User
from tests.support.harness import provision
from tests.support.harness.checks import check

pytestmark = SCENARIO

SERVED = ("--set", "watchNamespaces={kafka,staging}")
CROWD = 100


@contextlib.contextmanager
def expecting_denials(rig):
    failures = rig.failures
    rig.failures = lambda: [text for text in failures() if text not in rig.operator.proxy.denials]
    yield
    rig.operator.stop()
    rig.operator.proxy.denials.clear()


def fill(rig, namespace, users=1):
    rig.namespace = namespace
    for resource in (Topic(rig, "orders", deletionPolicy="Delete"), *[User(rig, f"app{i}") for i in range(users)]):
        resource.reports("ClusterNotFound")
        assert rig.get(*resource.key)["metadata"]["finalizers"]


def delete_namespace(rig):
    rig.plane.call("DELETE", f"/api/v1/namespaces/{rig.namespace}")


def wait_gone(rig):
    rig.wait(lambda: not rig.plane.find(f"/api/v1/namespaces/{rig.namespace}"), f"{rig.namespace} is gone")


def test_deleted_namespace(rig):
    rig.add_namespace("staging")
    with expecting_denials(rig):
        rig.operator.install(*SERVED)
        fill(rig, "staging", CROWD)
        delete_namespace(rig)
        wait_gone(rig)

        rig.operator.start()
        fill(rig, "kafka")
        rig.wait(lambda: fetch(rig, "health", "/readyz"), "the restarted operator is ready with one namespace")
        delete_namespace(rig)
        wait_gone(rig)
        check(not fetch(rig, "health", "/readyz"), "without any namespace, it is not ready")

        for name in ("kafka", "staging"):
            rig.add_namespace(name)
        rig.plane.run("helm", "upgrade", RELEASE, CHART, "-n", NAMESPACE, *SERVED,
                      "--set", "clusterWideCleanup=true").check_returncode()
        fill(rig, "staging")  # The same process serves it again.

        rig.operator.stop()
        delete_namespace(rig)
        rig.wait(lambda: not may(rig, "staging", "get", "secrets"), "the Role is deleted while the operator is down")
        rig.operator.start()
        wait_gone(rig)

        fill(rig, "kafka")
    rig.plane.run("helm", "uninstall", RELEASE, "-n", NAMESPACE, "--wait").check_returncode()
    check(not may(rig, "kafka", "patch", "fluxmqusers", "fluxmq.io"), "uninstalling leaves no right behind")
    names = rig.kubectl("get", "fluxmqtopics,fluxmqusers", "-o", "name").stdout.split()  # as in the chart's notes
    rig.kubectl("patch", "--type=merge", "-p", '{"metadata":{"finalizers":null}}', *names).check_returncode()
    delete_namespace(rig)
    wait_gone(rig)


def test_upgrade_with_released_rights(rig):
    """An account can grant only the rights that it has. This one has those that the first operator's chart granted."""
    rig.operator.stop()
    released = rig.directory / "released-chart.tgz"
    provision.run("git", "archive", "--prefix=chart/", "-o", released,
                  f"{provision.release_commit(19)}:{CHART.relative_to(provision.ROOT)}")
    upgrade = ("helm", "upgrade", "-n", NAMESPACE, "--set", "watchNamespaces={kafka}", RELEASE)
    rig.plane.run(*upgrade, released).check_returncode()
    for namespace in (NAMESPACE, "kafka"):
        (role,) = rig.plane.call("GET", f"/apis/rbac.authorization.k8s.io/v1/namespaces/{namespace}/roles")["items"]
        rig.plane.grant("installer", namespace, [*role["rules"], {
            "apiGroups": ["*"], "resources": ["secrets", "serviceaccounts", "deployments", "roles", "rolebindings"],
            "verbs": ["get", "list", "create", "update", "patch", "delete"]}])
    done = rig.plane.run(*upgrade, CHART, "--reuse-values", "--kube-as-user=installer")
    check(done.returncode == 0, "the rights that installed the released chart are enough for this one", done.stderr)
    check("newRights=always" in done.stdout, "the notes say how to grant the new rights", done.stdout)
    for choice in ("always", "auto"):
        rig.plane.run(*upgrade, CHART, "--set", f"newRights={choice}").check_returncode()
        rig.wait(lambda: may(rig, "kafka", "create", "pods"), f"the operator has them with {choice}")
