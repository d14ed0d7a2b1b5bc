"""An automatic replication factor grows to three when brokers join, with default settings."""

from tests.cluster.operations.tool import Tool
from tests.support.harness.cluster import Cluster
from tests.support.harness.wait import patiently


def test_an_early_topic_gets_three_replicas(fluxmq):
    with Cluster(1, fluxmq=fluxmq, properties={"cluster.healing.interval.ms": 200}) as c:
        c.start()
        tool = Tool(fluxmq, c.nodes[1].bootstrap)

        def in_sync(topic):
            return {len(p.isr) for p in c.partitions([topic], by=1).values()}

        c.create("chosen", replication_factor=1)
        c.create("early", partitions=3, replication_factor=-1)
        tool.out("topic", "create", "implied")
        tool.out("produce", "implied", given=b"order\n")
        tool.out("produce", "early", given=b"order\n" * 100)
        assert tool.out("consume", "early", "--share-group", "workers", "--max-messages", "1") == b"order\n"
        c.stop(1)  # the mark is stored
        c.start([1])
        for node in (2, 3, 4):
            c.add(node)
        c.start([2, 3, 4])
        for topic in ("early", "implied", "__share_group_state"):
            patiently(lambda topic=topic: in_sync(topic) == {3}, 2 * c.patience, what=f"three replicas of {topic}")
        assert in_sync("chosen") == {1}
        assert b"to raise an automatic replication factor" in tool.out("events", "--kind", "move_started")

        others = [node for node in c.partitions(["implied"], by=1)["implied", 0].replicas if node != 1]
        tool.out("partition", "move", "implied", "--partition", "0", "--replicas", ",".join(map(str, others)), "--yes")
        assert tool.out("consume", "implied", "--from-beginning", "--max-messages", "1") == b"order\n"
        assert in_sync("implied") == {2}
