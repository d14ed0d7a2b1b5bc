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
"""

import json
import shutil
import subprocess

import pytest

from tests.support.harness.separate_roles import SeparateRoles, as_broker, as_controller, wait_for_ready_route
from tests.support.harness.wire import groups
from tests.support.harness.wire import kafka as wire
from tests.support.harness.broker import Broker
from tests.support.harness.checks import check
from tests.support.harness.cluster import Cluster
from tests.support.harness.wait import eventually, patiently

pytestmark = pytest.mark.light

PATIENCE = 60.0
BATCH = wire.encode_batch([(b"key", b"value", ())])
CONTROLLER = "kafka_controller_kafkacontroller_"


def status(binary, bootstrap, *flags):
    command = [binary, "status", "--bootstrap", bootstrap, *flags]
    p = subprocess.run(command, capture_output=True, text=True, timeout=PATIENCE, check=False)
    return p.returncode, p.stdout


def expect_status(binary, bootstrap, code, text, what):
    seen = []

    def matches():
        seen[:] = status(binary, bootstrap)
        return seen[0] == code and text in seen[1]

    check(eventually(matches, PATIENCE, pause=0.1), what, seen)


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


def test_separate(fluxmq):
    # With this session timeout, only evidence of a death moves a leader within the test.
    with SeparateRoles(3, 3, fluxmq=fluxmq, properties={"broker.session.timeout.ms": 600000}) as c:
        c.launch(c.controllers)
        c.start(c.brokers)
        for i in c.controllers:
            wait_for_ready_route(c.nodes[i])
        check_controllers_are_hidden(c)
        expect_status(fluxmq, c.bootstrap, 0, "controllers: 3 of 3 serve\nnodes: 3 of 3", "status")

        active = c.raft_leader()
        c.kill(active)
        c.create("later")
        check(c.raft_leader() in set(c.controllers) - {active}, "another controller takes over")
        expect_status(fluxmq, c.bootstrap, 1, f"node {active} is fenced", "status names the dead one")
        c.launch([active])
        expect_status(fluxmq, c.bootstrap, 0, "all is well", "the controller comes back")

        first = produce(c, "t")
        leader = c.leader("t")
        c.kill(leader)
        expect_status(fluxmq, c.bootstrap, 1, "its process is gone", "a dead broker is noticed")
        check(produce(c, "t") == first + 1, "writes go on with another leader")
        codes = [c.stop(i) for i in c.running() + c.controllers]
        check(codes == [0] * 5, "brokers and controllers stop cleanly", codes)


def test_stock(fluxmq):
    with SeparateRoles(1, 1, fluxmq=fluxmq) as c:
        c.properties["controller.quorum.voters"] = ""
        c.properties["controller.quorum.bootstrap.servers"] = f"localhost:{c.nodes[1].controller_port}"
        c.launch([2, 1])
        c.nodes[2].wait_ready(PATIENCE)
        wait_for_ready_route(c.nodes[1])
        check(c.raft_leader() == 1, "the broker joins the controller on its own machine")
        c.create("t", replication_factor=-1)
        check(produce(c, "t") == 0, "one broker takes a topic with the default replication factor")


def test_change(fluxmq):
    with Cluster(nodes=1, fluxmq=fluxmq) as c:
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
        expect_status(fluxmq, c.nodes[2].bootstrap, 0, "controllers: 1 of 1", "it is a controller")
        offset = c.ask(lambda conn: wire.produce(conn, "t", 0, BATCH), ids=[2]).base_offset
        check(offset == 1, "the record is kept", offset)


def test_foreign(fluxmq):
    with Broker(fluxmq=fluxmq) as one, Broker(fluxmq=fluxmq) as other, Broker(fluxmq=fluxmq) as copy:
        one.start().stop()
        shutil.copytree(one.log_dirs[0], copy.log_dirs[0])
        for node in (one, other, copy):
            node.start()
        code, out = status(fluxmq, f"{one.bootstrap},localhost:{one.port}")
        check(code == 0, "two names of one node are one cluster", out)
        for node, text in ((other, "belongs to cluster"), (copy, "has the same cluster id")):
            both = f"{one.bootstrap},{node.bootstrap}"
            code, out = status(fluxmq, both)
            check(code == 1 and f"{node.bootstrap} {text}" in out, "an address " + text, out)
            code, out = status(fluxmq, both, "--json")
            report = json.loads(out)
            ports = [x["port"] for x in report.get("other_clusters", ())]
            check((code, report["well"], ports) == (1, False, [node.port]), "also as JSON", out)


def elect_unclean(conn, topic):
    w = wire.Writer(True).i8(1).count(1).string(topic).i32s([0]).tags().i32(30000).tags()
    conn.call(wire.ELECT_LEADERS, 2, w.bytes())


def test_disk(fluxmq):
    with Cluster(nodes=1, fluxmq=fluxmq) as c:
        node = c.add(2)
        c.start()
        c.create("t", replicas=[[2]])
        produce(c, "t")
        c.stop(2)
        shutil.rmtree(node.log_dirs[0])
        c.start([2])
        cause = "t-0: no leader: node 2 serves, but the log directory that held its replica is gone"
        expect_status(fluxmq, c.bootstrap, 1, cause, "status names the replaced disk")
        remedy = "--election-type unclean --topic t --partition 0"
        expect_status(fluxmq, c.bootstrap, 1, remedy, "status names the remedy")
        c.ask(lambda conn: elect_unclean(conn, "t"))
        expect_status(fluxmq, c.bootstrap, 0, "all is well", "the remedy works")


def test_waiting(fluxmq):
    with Cluster(nodes=3, fluxmq=fluxmq, workers=1) as c, Broker(fluxmq=fluxmq, workers=1) as ready:
        c.launch([1, 2])
        ready.start()
        for i in (1, 2):
            patiently(lambda i=i: "waiting for node" in c.nodes[i].log_since_start(), PATIENCE)
        addresses = [c.nodes[1].bootstrap, c.nodes[2].bootstrap, ready.bootstrap]
        command = [fluxmq, "status", "--bootstrap", ",".join(addresses)]
        p = subprocess.run(command, capture_output=True, text=True, timeout=PATIENCE, check=False)
        for address in addresses[:2]:
            text = address + ": the node accepts connections but does not serve yet"
            check(p.stderr.count(text) == 1, "status names a node that waits", p.stderr)
        check("nodes: 1 of 1 serve" in p.stdout, "the node that serves gives the report", p.stdout)


def test_lonely(fluxmq):
    with Broker(fluxmq=fluxmq, workers=1, properties={"controller.quorum.voters": ""}) as b:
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


def test_address(fluxmq):
    with Cluster(nodes=3, fluxmq=fluxmq, workers=1) as c:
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
            expect_status(fluxmq, c.bootstrap, 1, text, "status says that " + finding)
            for node, other in ((first, 3), (third, 1)) if address == first.bootstrap else ():
                warning = f"this node and node {other} both advertise {address}"
                patiently(lambda n=node, w=warning: w in n.log_since_start(), PATIENCE)
        check("both advertise" not in c.nodes[2].log_since_start(), "only those two nodes warn")
