"""The smallest scenario: the operator forms a cluster that keeps records."""

from tests.cluster.operator.marks import SCENARIO, also_killed
from tests.support.harness.checks import check

pytestmark = SCENARIO


@also_killed
def test_three_nodes(rig):
    cluster = rig.cluster().wait_settled()
    load = cluster.start_load()
    check(sorted(cluster.clients().voters()) == [0, 1, 2], "the three nodes vote")
    check(not cluster.disrupted(), "forming has restarted no pod", cluster.disrupted())
    cluster.check_load(load)
