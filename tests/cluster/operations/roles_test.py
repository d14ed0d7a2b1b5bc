"""Dedicated controllers, and what `fluxmq status` says about clusters that only look like one.

    separate   three controllers and three brokers: placement, groups, Metadata, metrics, the death
               of the active controller and of a broker, and a clean stop
    stock      Kafka's controller.properties and broker.properties on one machine
    change     a node changes its role while it has a replica, and after it has none
    foreign    status over the addresses of two clusters, and over a cluster and its copy
    disk       status after a disk with a partition's only replica was replaced
    waiting    status over nodes that listen, but still wait for their cluster
    lonely     a broker without a quorum setting, and with a misspelt one
    address    a node advertises the address of another node

    roles.py --fluxmq build/release/fluxmq [PART...]
"""

import argparse
import json
import os
import shutil
import subprocess
import sys
import urllib.request

from tests.support.harness import checks
from tests.support.harness.wire import groups
from tests.support.harness.wire import kafka as wire
from tests.support.harness.broker import Broker, NotReady
from tests.support.harness.checks import check
from tests.support.harness.cluster import Cluster
from tests.support.harness.wait import patiently

PATIENCE = 60.0
BATCH = wire.encode_batch([(b"key", b"value", ())])
CONTROLLER = "kafka_controller_kafkacontroller_"


def as_controller(node):
    listener = f"CONTROLLER://{node.host}:{node.controller_port}"
    node.properties.update(
        {"process.roles": "controller", "listeners": listener, "advertised.listeners": listener}
    )


def as_broker(node):
    node.properties.update({"process.roles": "broker", "listeners": "PLAINTEXT://" + node.bootstrap})


class SeparateRoles(Cluster):
    """The voters are dedicated controllers. The methods of Cluster ask the brokers only."""

    def __init__(self, controllers, brokers, **options):
        super().__init__(nodes=controllers, **options)
        self.controllers = list(self.nodes)
        self.brokers = list(range(controllers + 1, controllers + brokers + 1))
        for i in self.controllers:
            as_controller(self.nodes[i])
        for i in self.brokers:
            as_broker(self.add(i))

    def running(self):
        return [i for i in super().running() if i in self.brokers]

    @property
    def bootstrap(self):
        return ",".join(self.nodes[i].bootstrap for i in self.brokers)


def wait_for_ready_route(node):
    def ready():
        """/ready responds with 200"""
        if node.ended() is not None:
            raise NotReady(node.log_tail())
        try:
            with urllib.request.urlopen(f"http://127.0.0.1:{node.metrics_port}/ready", timeout=10):
                return True
        except OSError:
            return False

    patiently(ready, PATIENCE)


def status(binary, bootstrap, *flags):
    command = [binary, "status", "--bootstrap", bootstrap, *flags]
    p = subprocess.run(command, capture_output=True, text=True, timeout=PATIENCE, check=False)
    return p.returncode, p.stdout


def expect_status(binary, bootstrap, code, text, what):
    seen = []

    def matches():
        seen[:] = status(binary, bootstrap)
        return seen[0] == code and text in seen[1]

    try:
        patiently(matches, PATIENCE, pause=0.1)
    except NotReady:
        check(False, what, seen)
    else:
        check(True, what)


def produce(c, topic):
    """-> the offset of one record in partition 0"""
    return c.ask(lambda conn: wire.produce(conn, topic, 0, BATCH)).base_offset


def check_controllers_are_hidden(c):
    c.create("t", partitions=6, replication_factor=-1)
    answer = c.metadata()
    check([b.node_id for b in answer.brokers] == c.brokers, "Metadata lists the brokers", answer)
    check(answer.controller in c.brokers, "the controller id is a broker's", answer.controller)
    replicas = {tuple(sorted(p.replicas)) for p in answer.topics[0].partitions}
    check(replicas == {tuple(c.brokers)}, "by default each broker has a replica", replicas)
    found = c.ask(lambda conn: groups.find_coordinators(conn, [f"g{n}" for n in range(100)]))
    check(set(found.values()) == {(0, i) for i in c.brokers}, "brokers coordinate groups", found)
    check(not any(c.nodes[i].segments() for i in c.controllers), "controllers have no segments")
    quorum = c.ask(wire.describe_quorum)
    check(sorted(quorum.voters) == c.controllers, "the controllers vote", quorum)
    counted = c.nodes[c.brokers[0]].metric(CONTROLLER + "activebrokercount")
    check(counted == len(c.brokers), "the metrics count the brokers", counted)


def part_separate(binary):
    # With this session timeout, only evidence of a death moves a leader within the test.
    with SeparateRoles(3, 3, fluxmq=binary, properties={"broker.session.timeout.ms": 600000}) as c:
        c.launch(c.controllers)
        c.start(c.brokers)
        for i in c.controllers:
            wait_for_ready_route(c.nodes[i])
        check_controllers_are_hidden(c)
        expect_status(binary, c.bootstrap, 0, "controllers: 3 of 3 serve\nnodes: 3 of 3", "status")

        active = c.raft_leader()
        c.kill(active)
        c.create("later")
        check(c.raft_leader() in set(c.controllers) - {active}, "another controller takes over")
        expect_status(binary, c.bootstrap, 1, f"node {active} is fenced", "status names the dead one")
        c.launch([active])
        expect_status(binary, c.bootstrap, 0, "all is well", "the controller comes back")

        first = produce(c, "t")
        leader = c.leader("t")
        c.kill(leader)
        expect_status(binary, c.bootstrap, 1, "its process is gone", "a dead broker is noticed")
        check(produce(c, "t") == first + 1, "writes go on with another leader")
        codes = [c.stop(i) for i in c.running() + c.controllers]
        check(codes == [0] * 5, "brokers and controllers stop cleanly", codes)


def part_stock(binary):
    with SeparateRoles(1, 1, fluxmq=binary) as c:
        c.properties["controller.quorum.voters"] = ""
        c.properties["controller.quorum.bootstrap.servers"] = f"localhost:{c.nodes[1].controller_port}"
        c.launch([2, 1])
        c.nodes[2].wait_ready(PATIENCE)
        wait_for_ready_route(c.nodes[1])
        check(c.raft_leader() == 1, "the broker joins the controller on its own machine")
        c.create("t", replication_factor=-1)
        check(produce(c, "t") == 0, "one broker takes a topic with the default replication factor")


def part_change(binary):
    with Cluster(nodes=1, fluxmq=binary) as c:
        node = c.nodes[1]
        c.add(2)
        node.properties["process.roles"] = "controller"
        c.start()
        check("is also a broker" in node.log_since_start(), "a client listener keeps it a broker")
        c.create("t", replicas=[[1]])
        produce(c, "t")
        before = dict(node.properties)

        c.stop(1)
        as_controller(node)
        c.launch([1])
        code = node.process.wait(PATIENCE)
        node.kill()
        said = node.log_since_start()
        check(code == 2 and "replicas of 1 partition" in said, "the new role is refused", said)

        node.properties = before
        c.start([1])
        c.ask(lambda conn: wire.alter_reassignments(conn, {("t", 0): [2]}))
        patiently(lambda: c.partitions(by=1)["t", 0].replicas == [2], PATIENCE)
        c.stop(1)
        as_controller(node)
        c.launch([1])
        wait_for_ready_route(node)
        expect_status(binary, c.nodes[2].bootstrap, 0, "controllers: 1 of 1", "it is a controller")
        offset = c.ask(lambda conn: wire.produce(conn, "t", 0, BATCH), ids=[2]).base_offset
        check(offset == 1, "the record is kept", offset)


def part_foreign(binary):
    with Broker(fluxmq=binary) as one, Broker(fluxmq=binary) as other, Broker(fluxmq=binary) as copy:
        one.start().stop()
        shutil.copytree(one.log_dirs[0], copy.log_dirs[0])
        for node in (one, other, copy):
            node.start()
        code, out = status(binary, f"{one.bootstrap},localhost:{one.port}")
        check(code == 0, "two names of one node are one cluster", out)
        for node, text in ((other, "belongs to cluster"), (copy, "has the same cluster id")):
            both = f"{one.bootstrap},{node.bootstrap}"
            code, out = status(binary, both)
            check(code == 1 and f"{node.bootstrap} {text}" in out, "an address " + text, out)
            code, out = status(binary, both, "--json")
            report = json.loads(out)
            ports = [x["port"] for x in report.get("other_clusters", ())]
            check((code, report["well"], ports) == (1, False, [node.port]), "also as JSON", out)


def elect_unclean(conn, topic):
    w = wire.Writer(True).i8(1).count(1).string(topic).i32s([0]).tags().i32(30000).tags()
    conn.call(wire.ELECT_LEADERS, 2, w.bytes())


def part_disk(binary):
    with Cluster(nodes=1, fluxmq=binary) as c:
        node = c.add(2)
        c.start()
        c.create("t", replicas=[[2]])
        produce(c, "t")
        c.stop(2)
        shutil.rmtree(node.log_dirs[0])
        c.start([2])
        cause = "t-0: no leader: node 2 serves, but the log directory that held its replica is gone"
        expect_status(binary, c.bootstrap, 1, cause, "status names the replaced disk")
        remedy = "--election-type unclean --topic t --partition 0"
        expect_status(binary, c.bootstrap, 1, remedy, "status names the remedy")
        c.ask(lambda conn: elect_unclean(conn, "t"))
        expect_status(binary, c.bootstrap, 0, "all is well", "the remedy works")


def part_waiting(binary):
    with Cluster(nodes=3, fluxmq=binary, workers=1) as c, Broker(fluxmq=binary, workers=1) as ready:
        c.launch([1, 2])
        ready.start()
        for i in (1, 2):
            patiently(lambda i=i: "waiting for node" in c.nodes[i].log_since_start(), PATIENCE)
        addresses = [c.nodes[1].bootstrap, c.nodes[2].bootstrap, ready.bootstrap]
        command = [binary, "status", "--bootstrap", ",".join(addresses)]
        p = subprocess.run(command, capture_output=True, text=True, timeout=PATIENCE, check=False)
        for address in addresses[:2]:
            text = address + ": the node accepts connections but does not serve yet"
            check(p.stderr.count(text) == 1, "status names a node that waits", p.stderr)
        check("nodes: 1 of 1 serve" in p.stdout, "the node that serves gives the report", p.stdout)


def part_lonely(binary):
    with Broker(fluxmq=binary, workers=1, properties={"controller.quorum.voters": ""}) as b:
        as_broker(b)
        controller = f"{b.host}:{b.controller_port}"
        for key in ("controller.quorum.voter", "quorum.voters", "controller.quorum.bootstrap.server"):
            b.properties[key] = controller
            b.start(wait=False)
            patiently(lambda: b.ended() is not None or b.answers(), PATIENCE)
            refused = b.ended() == 2 and f"{key} is not a known key" in b.log_since_start()
            check(refused, f"an empty broker with {key} does not start", b.log_tail())
            b.kill()
            del b.properties[key]
        for key, what in (
            ("bootstrap.servers", "a broker without a quorum key starts with a warning"),
            ("controller.quorum.bootstrap.server", "with data, it starts despite a misspelt key"),
        ):
            b.properties[key] = controller
            b.start()
            check("controller of a cluster of its own" in b.log_since_start(), what, b.log_tail())
            b.stop()


def part_address(binary):
    with Cluster(nodes=3, fluxmq=binary, workers=1) as c:
        c.start()
        first, third = c.nodes[1], c.nodes[3]
        for address, finding in (
            (first.bootstrap, "node 1 advertises the same address and responds there"),
            (f"localhost:{first.port}", "node 1 responds there"),
        ):
            c.stop(3)
            third.properties["advertised.listeners"] = "PLAINTEXT://" + address
            c.launch([3])
            third.wait_ready()
            text = f"{address}: {finding}; correct advertised.listeners on node 3"
            expect_status(binary, c.bootstrap, 1, text, "status says that " + finding)
            for node, other in ((first, 3), (third, 1)) if address == first.bootstrap else ():
                warning = f"this node and node {other} both advertise {address}"
                patiently(lambda n=node, w=warning: w in n.log_since_start(), PATIENCE)
        check("both advertise" not in c.nodes[2].log_since_start(), "only those two nodes warn")


PARTS = {
    "separate": part_separate,
    "stock": part_stock,
    "change": part_change,
    "foreign": part_foreign,
    "disk": part_disk,
    "waiting": part_waiting,
    "lonely": part_lonely,
    "address": part_address,
}


def main():
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument("--fluxmq", required=True)
    parser.add_argument("parts", nargs="*", metavar="PART")
    options = parser.parse_args()
    for name in options.parts or PARTS:
        try:
            PARTS[name](os.path.abspath(options.fluxmq))
        except NotReady as e:
            check(False, name, e)
    return checks.finish()


if __name__ == "__main__":
    sys.exit(main())
