"""The share consumers of the client matrix, on three nodes.

    ./dev test clients/shares --long [--clients a,b]
    ./dev test clients/shares --long --kafka-broker LIBDIR --nodes 1     Apache Kafka, without the leader's kill
"""

import concurrent.futures

from tests.cluster.clients import scenarios, shares
from tests.runner.options import KAFKA_BROKER, Option, sizes
from tests.support.harness.broker import broker_choice
from tests.support.harness.checks import check
from tests.support.harness.cluster import Cluster
from tests.support.harness.wire import share

OPTIONS = {"clients": Option(",".join(shares.CLIENTS), "names, separated by commas"),
           "nodes": Option(3, "with one node, no leader is killed", choices=(1, 3)),
           "work": Option(None, "keep the clients' logs in this directory"),
           "kafka_broker": KAFKA_BROKER}
SCENARIO_SECONDS_MAX = 120


def run(c, cluster, bodies):
    c.driver.allow(SCENARIO_SECONDS_MAX)
    scenarios.greet(c)
    for name, body in bodies.items() if "share groups" not in c.cannot else ():
        c.driver.allow(SCENARIO_SECONDS_MAX)
        c.scenario(name, body, cluster)


@sizes(short={"clients": "franz-go,confluent-kafka"}, long={})
def test_share_consumers(options, tmp_path):
    ready = scenarios.prepare(options.clients)
    properties = shares.PROPERTIES | (share.ONE_NODE if options.nodes == 1 else {})
    with Cluster(options.nodes, properties, **broker_choice(options)) as cluster:
        cluster.start()
        matrix = scenarios.Run(cluster.bootstrap, options.work or str(tmp_path))
        clients = [scenarios.Client(name, matrix, argv) for name, argv in ready.items()]
        for c in clients:
            c.cannot = dict.fromkeys(shares.CLIENTS[c.name], "its share consumer lacks this")
            c.driver.bootstrap = cluster.nodes[1].bootstrap
        with concurrent.futures.ThreadPoolExecutor() as pool:
            list(pool.map(lambda c: run(c, cluster, shares.SCENARIOS), clients))
        for c in clients:
            if options.nodes > 1:
                run(c, cluster, {"failover": shares.failover})
            c.driver.stop()
        for i, node in cluster.nodes.items():
            check(node.ended() is None, f"node {i} still runs", node.log_tail())
    scenarios.report(clients)
