"""Changes that would harm an installed cluster are refused. No pod runs, because the API server's objects decide."""

from types import SimpleNamespace

from tests.cluster.containers.chart import check_refused
from tests.cluster.containers.release import CHART, Release, released_chart
from tests.support.harness.checks import check

LEVEL_OF_0_2_0 = 13
RIGHTS_OF_0_2_0 = [{"apiGroups": ["*"], "resources": resources, "verbs": verbs} for resources, verbs in (
    (["configmaps", "secrets", "services", "statefulsets", "poddisruptionbudgets"],
     ["get", "create", "update", "patch", "delete"]), (["secrets"], ["list"]), (["pods"], ["get"]))]


def install(plane, name, chart=CHART, rights=None, **values):
    release = Release(SimpleNamespace(plane=plane, failures=[]), name, values, chart)
    if rights:
        plane.grant("installer", name, rights)
        release.flags = ["--kube-as-user=installer", "--timeout=30s"]
    release.upgrade()
    release.wait(lambda: len(release.pods()) == replicas(release))
    release.chart = CHART
    return release


def replicas(release):
    return release.stateful_set()["spec"]["replicas"]


def properties(release):
    return release.plane.call("GET", f"{release.path}/configmaps/{release.name}")["data"]["server.properties"]


def scale(release, count, *flags):
    return release.kubectl("scale", "statefulset", release.name, f"--replicas={count}", *flags)


def check_rollback(plane):
    release = install(plane, "rollback")
    release.upgrade(replicas=5, config={"num.partitions": 2})
    release.upgrade(config={"num.partitions": 3})
    before = properties(release)
    for attempt in ("first", "second"):
        done = release.helm("rollback", 1)
        check(done.returncode and "rollback-would-remove-node-3" in done.stderr
              and (replicas(release), properties(release)) == (5, before),
              f"the {attempt} rollback from five pods to three is refused, and changes nothing", done)
    release.kubectl("delete", "secret", "-l", "owner=helm,name=rollback,status=pending-rollback").check_returncode()
    done = release.helm("rollback", 2)
    check("num.partitions=2" in properties(release), "a rollback that keeps all nodes works while none runs", done)
    release.upgrade(replicas=6)
    scale(release, 3).check_returncode()
    check_refused(release, "remove node 3", "helm does not accept what `kubectl scale` has removed", replicas=3)
    release.upgrade(replicas=3, decommissioned=[3, 4, 5])
    done = release.helm("rollback", 1)
    check(done.returncode == 0, "when the nodes are removed, the first revision can return", done)


def check_scale_guard(plane):
    release, other = install(plane, "guarded", replicas=5, scaleGuard={"enabled": True}), install(plane, "other")
    release.wait(lambda: scale(release, 4, "--dry-run=server").returncode)
    for what, done in (("kubectl scale to 4", scale(release, 4)), ("kubectl scale to 0", scale(release, 0)),
                       ("a rendered chart", release.apply(replicas=3, decommissioned=[3]))):
        check("Decommission the nodes first" in done.stderr and replicas(release) == 5, f"{what} is refused", done)
    check(scale(other, 0).returncode == 0, "another release is not affected")
    done = release.apply(replicas=3, decommissioned=[4, 3])
    check(replicas(release) == 3, "decommissioned nodes can be removed", done)
    check(scale(release, 4).returncode == 0, "nodes can be added")


def check_persistence(plane):
    release = install(plane, "persistence", persistence={"size": "1.5Gi"})
    before = properties(release)
    for key, value in (("size", "2.1Gi"), ("storageClass", "fast")):
        check_refused(release, f"persistence.{key} cannot change", f"helm refuses another {key}",
                      persistence={"size": "1.5Gi", key: value}, config={"num.partitions": 2})
    check(properties(release) == before, "the pods' configuration has not changed")
    check(release.try_upgrade().returncode == 0, "1.5Gi is the same as the stored 1536Mi")
    release.kubectl("delete", "statefulset", release.name, "--cascade=orphan").check_returncode()
    release.upgrade(persistence={"size": "2.1Gi"})
    check(release.try_upgrade().returncode == 0, "2.1Gi is the same as the stored fraction of bytes")


def check_kept_claims(plane):
    release = install(plane, "kept", replicas=5, existingSecret="own", sasl={"enabled": True})
    release.uninstall()
    check_refused(release, "voters cannot change", "one voter is refused over kept claims", replicas=1, voters=1)
    check_refused(release, "sasl.enabled cannot change", "so is turning SASL off", sasl={"enabled": False})
    check_refused(release, "data-kept-fluxmq-4 may hold", "so is leaving a claim out", replicas=3, decommissioned=[3])
    release.upgrade(replicas=3, decommissioned=[3, 4])
    release.uninstall()
    release.kubectl("delete", "pvc", "--all").check_returncode()
    done = release.try_upgrade(replicas=1, voters=1, decommissioned=[])
    check(done.returncode == 0, "without the claims, other values are accepted", done)

    release = install(plane, "older", released_chart(plane.directory, LEVEL_OF_0_2_0), replicas=4,
                      sasl={"enabled": True})
    release.uninstall()
    check_refused(release, "data-older-fluxmq-3 may hold", "the claims of chart 0.2.0 count too", replicas=3)
    check_refused(release, "sasl.enabled cannot change", "and so does its SASL", sasl={"enabled": False})
    check(release.try_upgrade().returncode == 0, "its own values are accepted")


def check_accepted(release, what, **changes):
    done = release.try_upgrade(**changes)
    check(done.returncode == 0, what, done.stderr)


def check_rights_of_0_2_0(plane):
    old = released_chart(plane.directory, LEVEL_OF_0_2_0)
    release = install(plane, "limited", old, RIGHTS_OF_0_2_0, replicas=4)
    release.kubectl("delete", "statefulset", release.name, "--cascade=orphan").check_returncode()
    check_refused(release, "fluxmq-3 may hold", "an orphaned pod stands for its claim", replicas=3, listClaims="never")
    check_accepted(release, "the rights of 0.2.0 upgrade a release without its StatefulSet")
    check_accepted(release, "and with it", replicas=5)
    done = release.helm("rollback", *release.flags, "--no-hooks", 3)
    check(done.returncode == 0, "they roll back without hooks", done.stderr)
    release.uninstall()
    check_refused(release, "set listClaims=never", "a refused list names its remedy", replicas=3)
    check_refused(release, "fluxmq-3 may hold", "the record then guards the claims", replicas=3, listClaims="never")
    check_accepted(release, "they install the same values over kept claims")

    release = install(plane, "fresh", rights=RIGHTS_OF_0_2_0)
    check("rollback-would-remove-node-3" in plane.run("helm", "get", "hooks", "-n", "fresh", "fresh").stdout,
          "they make a first installation, with its guard")
    scale(release, 4).check_returncode()
    release.wait(lambda: len(release.pods()) == 4)
    release.uninstall()
    release.flags = []
    check_refused(release, "fluxmq-3 may hold", "a list also finds a claim that the record lacks", listClaims="always")

    release = install(plane, "single", old, RIGHTS_OF_0_2_0, voters=1, replicas=2, updateStrategy="OnDelete")
    for attempt in ("first", "second"):
        check_accepted(release, f"the {attempt} upgrade of a single voter that is down needs no Job")
    plane.call("PATCH", f"{release.path}/pods/{release.name}-0/status",
               {"status": {"phase": "Running", "conditions": [{"type": "Ready", "status": "True"}]}})
    release.wait(lambda: release.stateful_set()["status"].get("readyReplicas"))
    for attempt in ("first", "second"):
        check_accepted(release, f"the {attempt} upgrade with a ready voter works")
    done = release.helm("rollback", *release.flags, 1)
    check(done.returncode == 0, "so does a rollback to chart 0.2.0", done.stderr)
    release.uninstall()
    check(release.has_formed(), "it has recorded for good that the cluster has formed")


def check_own_passwords(plane):
    release = install(plane, "passwords", existingSecret="own", sasl={"enabled": True}, image={"tag": "0.3.0"})
    plane.call("POST", f"{release.path}/secrets", {"metadata": {"name": "own"}})
    for password, needs_arguments in (("p4ss/w+rd==", False), ("semi;colon", True)):
        plane.call("PATCH", f"{release.path}/secrets/own", {"stringData": {"admin-password": password}})
        notes = release.upgrade()
        check(("--add-scram" in str(release.stateful_set()["spec"])) == ("process list" in notes) == needs_arguments,
              f"the password {password} is {'an argument, with a warning' if needs_arguments else 'in a file'}", notes)
    check_refused(release, "semicolon", "files are refused for it", sasl={"enabled": True, "passwordsFrom": "files"})


GUARDS = (check_rollback, check_scale_guard, check_persistence, check_kept_claims, check_rights_of_0_2_0,
          check_own_passwords)
