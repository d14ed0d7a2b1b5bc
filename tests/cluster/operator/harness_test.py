"""The rig notices a bad operator. kubectl plays that operator, with its token and through its proxy."""

import subprocess

from tests.cluster.operator.marks import SCENARIO
from tests.cluster.operator.rig import living_children
from tests.support.harness.checks import check
from tests.support.harness.load.noted import check_logs, plant

pytestmark = SCENARIO


def as_operator(rig, *words):
    return rig.kubectl(f"--kubeconfig={rig.directory}/operator.kubeconfig", *words)


def test_faults_are_noticed(rig):
    cluster, operator = rig.cluster().wait_settled(), rig.operator
    load = cluster.start_load()
    cluster.check_load(load)
    plant("offset", None, load)
    check(check_logs(cluster.clients(), load), "an acknowledged record that is not at its offset is noticed")
    operator.stop()

    as_operator(rig, "delete", "namespace", "no-such-namespace")
    check(any("lacks a right" in text for text in rig.failures()), "a missing right is noticed")
    operator.proxy.denials.clear()

    rig.kubelet.kept_down.add(cluster.pod(0).name)
    for node, violations in ((0, 0), (1, 1)):
        as_operator(rig, "delete", "pod", cluster.pod(node).name, "--wait=false").check_returncode()
        check(len(rig.failures()) == violations, f"stopping node {node} gives {violations} violations", rig.failures())
    operator.disruptions.violations.clear()

    with subprocess.Popen(["sh", "-c", "exec 3<&0; cat <&3 & echo $!"], stdin=subprocess.PIPE,
                          stdout=subprocess.PIPE, text=True) as parent:
        orphan = parent.stdout.readline().strip()
        parent.wait()
        check(orphan in [child.split()[0] for child in living_children()], "an orphaned process is noticed")
