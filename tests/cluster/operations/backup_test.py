"""Backup and restore as docs/operate/backup.md describes them, beside the running original.

    partial   one voter and the observer of a copy start alone, and contact nothing
    restore   a second voter starts: the copy serves its own data, with one node still missing
    twin      a copy of one node that names the original's voters is refused, and exits
    moved     a node of the original gets new addresses, and stays a member
    in place  the backup is restored to the original's addresses
    single    a copy of a cluster with one voter leaves the original's second broker alone
    dynamic   a quorum that was formatted with --initial-controllers is restored likewise
    renamed   new names for the same addresses are not taken for a restore
    one port  a voter of a dynamic quorum moves, where all nodes share one port on loopback
    grown     a node that has run alone warns that the voters in its new file do not vote
    old copy  a copy that runs an older release dials the original, and is refused
"""

import os
import shutil
import subprocess

import pytest

from tests.support.harness.wire import kafka as wire
from tests.support.harness.broker import Broker, free_ports
from tests.support.harness.checks import check
from tests.support.harness.cluster import SECRET, Cluster
from tests.support.harness.wait import patiently

TOPIC = "orders"
REFUSED = 'fluxmq_peer_refused_total{reason="%s"}'


def copy_tree(source, target):
    shutil.rmtree(target, ignore_errors=True)
    subprocess.run(["cp", "-aL", "--sparse=always", source, target], check=True)


def back_up(c, folder):
    for i in c.nodes:
        c.stop(i)
    for i, b in c.nodes.items():
        copy_tree(b.log_dirs[0], os.path.join(folder, str(i)))


def put_back(c, folder):
    for i, b in c.nodes.items():
        copy_tree(os.path.join(folder, str(i)), b.log_dirs[0])


def write(c, value):
    batch = wire.encode_batch([(b"", value, ())])
    for p in range(2):
        c.ask(lambda conn, p=p: wire.produce(conn, TOPIC, p, batch))


def values(c):
    """-> the values of both partitions"""
    def read(conn, p):
        (answer,) = wire.fetch(conn, [(TOPIC, [(p, 0)])])
        if answer.error:
            raise wire.WireError(wire.error_name(answer.error))
        return [r[3] for b in wire.split_batches(answer.records) for r in wire.decode_records(b)]
    return [c.ask(lambda conn, p=p: read(conn, p)) for p in range(2)]


def holds(c, expected, what):
    def all_visible():
        """all records are visible"""
        return all(len(v) >= len(expected) for v in values(c))
    patiently(all_visible, c.patience)
    check(values(c) == [expected] * 2, what, values(c))


def start(c, ids=None):
    c.start(ids)
    c.wait_in_sync()


class Watch:
    """Whether the nodes of a cluster have noticed anything since now."""

    def __init__(self, c):
        self.c, self.logs = c, [b.log_mark_here() for b in c.nodes.values()]

    def check_unharmed(self, what):
        c = self.c
        ports = {(b.node_id, b.port) for i in c.nodes for b in c.metadata([], by=i).brokers}
        check(all(b.ended() is None for b in c.nodes.values()) and
              ports == {(i, b.port) for i, b in c.nodes.items()},
              what + ": the original runs, and lists only its own nodes", ports)

    def check_unnoticed(self, what):
        self.check_unharmed(what)
        lines = [line for log in self.logs for line in log().splitlines()
                 if "refused" in line or "Fetch" in line]
        check(not lines, what + ": the original has refused no connection and no fetch", lines)


def new_cluster(binary, voters, observer):
    c = Cluster(nodes=voters, fluxmq=binary, workers=1)
    c.add(observer)
    return c


def part_restore(original, binary, folder):
    watch = Watch(original)
    with new_cluster(binary, 3, 4) as copy:
        put_back(copy, folder)
        copy.launch([1, 4])

        def has_tried_often():
            """the copy has tried its voters' addresses several times"""
            try:
                return all(copy.nodes[i].metric("fluxmq_peer_connects_total") > 20 for i in (1, 4))
            except (OSError, KeyError):
                return False
        patiently(has_tried_often, copy.patience, pause=0.2)
        watch.check_unnoticed("partial copy")
        copy.kill(1)  # a restore survives a restart
        copy.start([1, 2])
        listed = {b.port for i in copy.running() for b in copy.metadata([], by=i).brokers}
        check(listed == {copy.nodes[i].port for i in (1, 2, 4)},
              "the copy lists only its own running nodes", listed)
        copy.stop(2)
        copy.start([2])
        start(copy, [3])
        write(copy, b"copy")
        holds(copy, [b"before", b"copy"], "the copy has the backup's records and its own")
        watch.check_unnoticed("restore")
    holds(original, [b"before", b"after"], "the original has none of the copy's records")


def part_twins(original, binary, folder):
    """What a cloned virtual machine does: its file names the original's voters."""
    watch, twins = Watch(original), []
    for i in (3, 4):
        twins.append(Broker(fluxmq=binary, workers=1, properties=dict(original.nodes[i].properties)))
        twins[-1].controller_port = original.nodes[i].controller_port
        twins[-1].properties["listeners"] = "PLAINTEXT://%s,CONTROLLER://127.0.0.2:%d" % (
            twins[-1].bootstrap, twins[-1].controller_port)
        twins[-1].properties["controller.quorum.voters"] = original.properties[
            "controller.quorum.voters"].replace("%d@127.0.0.1" % i, "%d@127.0.0.2" % i)
        copy_tree(os.path.join(folder, str(i)), twins[-1].log_dirs[0])
        twins[-1].start(wait=False)
    for twin in twins:
        with twin:
            patiently(lambda twin=twin: twin.ended() is not None, original.patience)
            check(twin.ended() == 2 and "another process" in twin.log_since_start(),
                  "a twin of node %d exits and says why" % twin.properties["node.id"], twin.log_tail())
    watch.check_unharmed("twins")


def part_moved(c):
    node = c.nodes[3]
    c.stop(3)
    before = "3@%s:%d" % (node.host, node.controller_port)
    saved = node.port, node.controller_port, dict(node.properties)
    node.port, node.controller_port = free_ports(2)
    node.properties["controller.quorum.voters"] = node.properties[
        "controller.quorum.voters"].replace(before, "3@%s:%d" % (node.host, node.controller_port))
    start(c, [3])
    c.stop(1)
    c.create("needs-the-moved-voter", replication_factor=1)
    check(True, "a node with new addresses replicates and votes")
    node.port, node.controller_port, node.properties = saved


def part_old_copy(original, old, folder):
    watch = Watch(original)
    with new_cluster(old, 3, 4) as copy:
        put_back(copy, folder)
        start(copy)
        write(copy, b"copy")
        check(sum(original.nodes[i].metric(REFUSED % "copy") for i in (1, 2, 3)) > 0,
              "the original refuses a copy that runs the older release")
        watch.check_unharmed("old copy")


def fill_and_back_up(c, folder, replicas, binary):
    c.start()
    c.create(TOPIC, replicas=replicas)
    write(c, b"before")
    back_up(c, folder)
    verified = subprocess.run([binary, "verify", os.path.join(folder, "1")], capture_output=True,
                              text=True, check=False)
    check(verified.returncode == 0, "fluxmq verify accepts the backup", verified.stdout)
    for b in c.nodes.values():
        b.binary = binary
    start(c)
    write(c, b"after")


def run_three(binary, old, folder):
    with new_cluster(old or binary, 3, 4) as c:
        fill_and_back_up(c, folder, [[3, 1, 2, 4], [4, 2, 1, 3]], binary)
        part_restore(c, binary, folder)
        part_twins(c, binary, folder)
        if old:
            part_old_copy(c, old, folder)
        part_moved(c)
        for i in c.nodes:
            c.kill(i)
        put_back(c, folder)
        start(c)
        holds(c, [b"before"], "the backup is restored to the same addresses")


@pytest.mark.light
def test_three_voters(fluxmq, tmp_path):
    run_three(fluxmq, None, tmp_path)


@pytest.mark.slow
@pytest.mark.old_release(6)
def test_old_copy(fluxmq, old_fluxmq, tmp_path):
    """The older release also writes the backup."""
    run_three(fluxmq, old_fluxmq, tmp_path)


@pytest.mark.light
def test_single(fluxmq, tmp_path):
    with new_cluster(fluxmq, 1, 2) as c, new_cluster(fluxmq, 1, 2) as copy:
        c.start()
        c.create(TOPIC, replicas=[[2, 1], [2, 1]])
        write(c, b"before")
        c.kill(1)  # the image keeps node 2 as the leader, at the original's address
        back_up(c, tmp_path)
        start(c)
        watch = Watch(c)
        put_back(copy, tmp_path)
        copy.start([1])
        listed = [b.port for b in copy.metadata([]).brokers]
        check(listed == [copy.nodes[1].port], "the copy of the only voter lists itself alone", listed)
        start(copy, [2])
        holds(copy, [b"before"], "the copy of a cluster with one voter has the records")
        watch.check_unnoticed("one voter")
        check(not any("still advertises" in b.log_since_start() for b in copy.nodes.values()),
              "a copy with its own addresses does not warn")
        for i in copy.nodes:
            copy.kill(i)
        put_back(copy, tmp_path)
        copy.nodes[1].properties["advertised.listeners"] = "PLAINTEXT://" + c.nodes[1].bootstrap
        copy.launch([1])
        copy.nodes[1].wait_ready()
        check("still advertises " + c.nodes[1].bootstrap in copy.nodes[1].log_since_start(),
              "a copy that advertises the original's address warns", copy.nodes[1].log_tail())


def use_bootstrap_servers(c):
    c.properties.update({"controller.quorum.voters": "", "cluster.secret": SECRET})
    c.properties["controller.quorum.bootstrap.servers"] = ",".join(
        "%s:%d" % (c.nodes[i].host, c.nodes[i].controller_port) for i in (1, 2, 3))


def format_dynamic(c, binary):
    initial = ",".join("%d@%s:%d:%s" % (i, b.host, b.controller_port, str(i) * 21 + "A")
                       for i, b in c.nodes.items() if i != 4)
    use_bootstrap_servers(c)
    for i, b in c.nodes.items():
        b.properties = {**c.properties, **b.properties}
        b.write_config()
        how = ["--initial-controllers", initial] if i != 4 else ["--no-initial-controllers"]
        subprocess.run([binary, "format", "--cluster-id", "c" * 21 + "A", "--config", b.config,
                        *how], check=True, stdout=subprocess.DEVNULL)


def wait_log(c, i, text):
    def is_logged():
        """the node logs the expected line"""
        return text in c.nodes[i].log_since_start()
    patiently(is_logged, c.patience)


@pytest.mark.light
def test_one_port(fluxmq, tmp_path):
    key = "controller.quorum.bootstrap.servers"
    with Cluster(fluxmq=fluxmq, workers=1) as c, Cluster(fluxmq=fluxmq, workers=1) as copy:
        port = c.nodes[1].controller_port
        for i in c.nodes:
            c.nodes[i].host, copy.nodes[i].host = "127.0.0.%d" % i, "127.0.0.2%d" % i
            c.nodes[i].controller_port = copy.nodes[i].controller_port = port
        format_dynamic(c, fluxmq)
        use_bootstrap_servers(copy)
        fill_and_back_up(c, tmp_path, [[3, 1, 2], [2, 1, 3]], fluxmq)
        node = c.nodes[3]
        c.stop(3)
        node.host = "127.0.0.13"
        start(c, [3])
        check("restored copy" not in node.log_since_start(),
              "a voter that moves to another loopback address stays a member", node.log_tail())

        watch = Watch(c)
        put_back(copy, tmp_path)
        start(copy)
        holds(copy, [b"before"], "a copy on the original's port has the backup's records")
        watch.check_unnoticed("one port")

        c.stop(3)
        node.host, node.properties[key] = "127.0.0.14", "127.0.0.15:%d" % port
        c.launch([3])
        wait_log(c, 3, "WARN  raft: waiting for the voters of a restored copy")
        c.kill(3)
        node.properties[key] = c.properties[key]
        start(c, [3])
        c.stop(1)
        c.create("needs-the-moved-voter", replication_factor=1)
        check(True, "a voter that was taken for a copy warns, and votes once its file is corrected")


@pytest.mark.light
def test_grown(fluxmq):
    with Cluster(fluxmq=fluxmq, workers=1) as c:
        first, key = c.nodes[1], "controller.quorum.voters"
        first.properties[key] = c.properties[key].split(",")[0]
        c.start([1])
        check("do not vote" not in first.log_since_start(), "a node that runs alone does not warn")
        c.stop(1)
        first.properties[key] = c.properties[key]
        c.start()
        check(all("do not vote in the stored quorum: 2, 3." in b.log_since_start()
                  for b in c.nodes.values()), "each node names the listed nodes that do not vote",
              first.log_tail())


@pytest.mark.light
def test_dynamic(fluxmq, tmp_path):
    with new_cluster(fluxmq, 3, 4) as c, new_cluster(fluxmq, 3, 4) as copy:
        format_dynamic(c, fluxmq)
        use_bootstrap_servers(copy)
        fill_and_back_up(c, tmp_path, [[3, 1, 2, 4], [4, 2, 1, 3]], fluxmq)
        watch = Watch(c)
        put_back(copy, tmp_path)
        start(copy)
        for i in copy.nodes:
            copy.kill(i)
        start(copy)
        write(copy, b"copy")
        holds(copy, [b"before", b"copy"], "the copy of a dynamic quorum has its own records")
        watch.check_unnoticed("dynamic quorum")

        c.stop(4)
        c.nodes[4].properties["controller.quorum.bootstrap.servers"] = "localhost:%d" % (
            c.nodes[1 + c.raft_leader() % 3].controller_port)
        start(c, [4])
        check("is not a restore" in c.nodes[4].log_since_start(),
              "an observer that knows one voter by a new name stays a member")
