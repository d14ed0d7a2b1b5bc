"""How clusters form, and that an empty node never splits or takes over one (Q31, Q32)."""

import base64
import contextlib
import os
import shutil
import subprocess
import threading
import traceback
from concurrent.futures import ThreadPoolExecutor

import pytest

from tests.support.harness import checks
from tests.support.harness.wire import kafka as wire
from tests.support.harness.broker import Broker, NotReady
from tests.support.harness.cluster import PATIENCE, SECRET
from tests.support.harness.wait import patiently
from tests.support.harness.stock_tools import TOOLS, ToolRunner

CLUSTER = "q1Sh-9_ISia_zwGINzRvyQ"
OTHER_CLUSTER = "b3RoZXItY2x1c3Rlci0wMA"
DIRECTORIES = {1: "JEXY6aqzQY-32P5TStzaFg", 2: "MvDxzVmcRsaTz33bUuRU6A", 3: "07R5amHmR32VDA6jHkGbTA"}
AUTO_JOIN = {"controller.quorum.auto.join.enable": "true"}


class Scene:
    """The nodes of one scenario. `tools`: format with Kafka's tool instead of `fluxmq format`."""

    jvm = threading.Lock()

    def __init__(self, binary, tools=None, newer=None):
        self.binary, self.tools, self.newer, self.nodes = binary, tools, newer, []

    def make(self, *ids):
        made = [Broker(fluxmq=self.binary, workers=1,
                       properties={"node.id": i, "cluster.secret": SECRET}) for i in ids]
        self.nodes += made
        return made

    def tool(self, class_name, *args):
        with self.jvm:
            code, out, err = self.tools.run(class_name, "", list(args))
        assert code == 0, out + err

    def try_format(self, b, *args, cluster=CLUSTER):
        b.write_config()
        return subprocess.run([self.binary, "format", "-c", b.config, "-t", cluster, *args],
                              capture_output=True, text=True, check=False)

    def format(self, b, *args, cluster=CLUSTER):
        if self.tools:
            b.write_config()
            self.tool("kafka.tools.StorageTool", "format", "-c", b.config, "-t", cluster, *args)
        else:
            done = self.try_format(b, *args, cluster=cluster)
            assert done.returncode == 0, done.stderr


def address(b):
    return f"{b.host}:{b.controller_port}"


def static(nodes, voters, more=None):
    listed = ",".join(f"{b.properties['node.id']}@{address(b)}" for b in voters)
    for b in nodes:
        b.properties.update({"controller.quorum.voters": listed, **(more or {})})


def dynamic(nodes, servers, more=None):
    for b in nodes:
        b.properties.update({"controller.quorum.voters": "", **(more or {}),
                             "controller.quorum.bootstrap.servers": ",".join(map(address, servers))})


def initial(nodes):
    return ",".join(f"{i}@{address(b)}:{DIRECTORIES[i]}" for i, b in enumerate(nodes, 1))


def start(*nodes):
    for b in nodes:
        b.start(wait=False)
    for b in nodes:
        b.wait_ready()


def wipe(b):
    b.kill()
    shutil.rmtree(b.log_dirs[0])


def cluster_id(b):
    with b.connect() as conn:
        return wire.metadata(conn, []).cluster_id


def voters(b):
    """-> {node id: directory id, as meta.properties has it}"""
    with b.connect() as conn:
        return {node: base64.urlsafe_b64encode(directory).decode().rstrip("=")
                for node, (directory, _) in wire.describe_quorum(conn).voters.items()}


def directory_id(b):
    with open(os.path.join(b.log_dirs[0], "meta.properties")) as f:
        return dict(line.strip().split("=") for line in f if "=" in line)["directory.id"]


def wait_voters(*nodes):
    wanted = {b.properties["node.id"]: directory_id(b) for b in nodes}

    def all_vote():
        """these nodes, and no others, vote with their present directories"""
        return all(voters(b) == wanted for b in nodes)
    patiently(all_vote, PATIENCE, pause=0.05)


def wait_log(b, text):
    def logged():
        return text in b.log_since_start()
    logged.__doc__ = f"node {b.properties['node.id']} logs {text!r}"
    patiently(logged, PATIENCE, pause=0.05)


def wait_exit(b, text):
    code = b.process.wait(PATIENCE)
    b.process = None
    assert code == 2 and text in b.log_since_start(), f"exit code {code}"


def assert_not_founded(b):
    assert not os.path.exists(os.path.join(b.log_dirs[0], "fluxmq-raft")), "it has raft files"
    assert not b.answers(timeout=0.2), "it serves"


def grown(scene, configure=static):
    """Node 1 founds the cluster alone; 2 and 3 join it as voters."""
    nodes = scene.make(1, 2, 3)
    configure(nodes, nodes[:1], AUTO_JOIN)
    start(*nodes)
    wait_voters(*nodes)
    return nodes


def remove_voter(by, b):
    node = b.properties["node.id"]

    def removed():
        """the voter is removed"""
        with by.connect() as conn:
            known = wire.describe_quorum(conn).voters
            try:
                return node not in known or wire.remove_raft_voter(conn, node, known[node][0])
            except wire.KafkaError:  # the change before it is not settled yet
                return False
    patiently(removed, PATIENCE, pause=0.05)


# ---------------------------------------------------------------- replaced machines


def founder(scene):
    """an empty machine in the founder's place rejoins, as a voter"""
    a, b, c = grown(scene)
    wipe(a)
    start(a)
    assert cluster_id(a) == cluster_id(b)
    wait_voters(a, b, c)


def founder_among_older(scene):
    """among nodes of an older release, the empty founder waits until it is told the voters"""
    a, b, c = grown(scene)
    wipe(a)
    a.binary = os.path.abspath(scene.newer)
    a.properties["raft.founding.wait.ms"] = 60000
    a.start(wait=False)
    wait_log(a, "which runs an older release, already belongs to one")
    assert_not_founded(a)
    a.kill()
    static([a], [a, b, c])
    start(a)
    assert cluster_id(a) == cluster_id(b)


def removed_founder(scene):
    """a founder that votes no more, and whose bootstrap servers name only itself, rejoins"""
    a, b = scene.make(1, 2)
    dynamic([a, b], [a])
    b.properties.update(AUTO_JOIN)
    start(a, b)
    wait_voters(a, b)
    remove_voter(b, a)
    wipe(a)
    start(a)
    assert cluster_id(a) == cluster_id(b)


def all_first_voters(scene):
    """when all first voters were removed and are replaced at once, they rejoin"""
    a, b, c = scene.make(1, 2, 3)
    static([a, b, c], [a, b])
    c.properties.update(AUTO_JOIN)
    start(a, b, c)
    wait_voters(a, b, c)
    for old in (a, b):
        remove_voter(c, old)
    for old in (a, b):
        wipe(old)
    start(a, b)
    assert cluster_id(a) == cluster_id(b) == cluster_id(c)


def only_observers(scene):
    """the only voter is replaced while an observer is attached: it does not serve"""
    a, b = scene.make(1, 2)
    static([a, b], [a])
    start(a, b)
    wipe(a)
    b.kill()  # so the observer knows of its cluster only from its disk
    b.start(wait=False)
    wait_log(b, "waiting for a cluster")
    a.start(wait=False)
    wait_log(a, "not forming a cluster: node 2 already belongs to cluster")
    assert_not_founded(a)


def late_meeting(scene, formatted=False):
    """a founder that was replaced while the others were away stops when they are back"""
    a, b, c = scene.make(1, 2, 3)
    dynamic([a, b, c], [a], AUTO_JOIN)
    if formatted:
        scene.format(a, "--standalone")
    start(a, b, c)
    wait_voters(a, b, c)
    for other in (b, c):
        other.pause()
    wipe(a)
    if formatted:
        scene.format(a, "--standalone")
    start(a)
    for other in (b, c):
        other.resume()
    wait_exit(a, "the cluster is split")
    for other in (b, c):
        other.pause()
    a.start(wait=False)
    wait_exit(a, "the cluster is split")  # also without hearing them again
    for other in (b, c):
        other.resume()
    wipe(a)
    if formatted:
        scene.format(a, "--no-initial-controllers")
    start(a)
    assert cluster_id(a) == cluster_id(b)
    wait_voters(a, b, c)


def late_meeting_same_id(scene):
    """so does one that was formatted again with --standalone and the same cluster id"""
    late_meeting(scene, formatted=True)


def observer_of_lost_voter(scene):
    """a restarted observer does not follow a new cluster that has its old cluster's id"""
    a, b = scene.make(1, 2)
    dynamic([a, b], [a])
    scene.format(a, "--standalone")
    start(a, b)
    patiently(lambda: os.path.exists(os.path.join(b.log_dirs[0], "fluxmq-raft.identities")), PATIENCE)
    b.kill()
    wipe(a)
    scene.format(a, "--standalone")
    start(a)
    b.start(wait=False)
    wait_log(b, "another cluster with the same id")
    wait_exit(a, "the cluster is split")
    assert_not_founded(b)


def formatted_again(scene):
    """--standalone again: with another cluster id it does not serve, with the same it rejoins"""
    a, b, c = grown(scene, dynamic)
    wipe(a)
    scene.format(a, "--standalone", cluster=OTHER_CLUSTER)
    a.start(wait=False)
    wait_log(a, "but this node was formatted for cluster " + OTHER_CLUSTER)
    assert_not_founded(a)
    wipe(a)
    scene.format(a, "--standalone", cluster=cluster_id(b))
    start(a)
    wait_voters(a, b, c)


def mistyped_list(scene):
    """a wrong address in a voter list joins no other cluster, and stops no node of it"""
    a1, a2, a3, b1, b2, b3 = scene.make(1, 2, 3, 1, 2, 3)
    static([a1, a2, a3], [a1, a2, a3])
    start(a1, a2, a3)
    before = voters(a1)
    a3.kill()  # its place would be free to take
    static([b3], [b1, a2, b3])
    b3.start(wait=False)
    wait_log(b3, "not joining cluster " + cluster_id(a1))
    assert_not_founded(b3)
    assert voters(a1) == before
    b3.kill()
    static([b1, b2, b3], [b1, b2, b3])
    start(b1, b2, b3)
    assert cluster_id(b3) != cluster_id(a1)


def mistyped_neighbour(scene):
    """a running cluster that dials another one by mistake is reported, and stops nothing"""
    a, b1, b2 = scene.make(1, 1, 2)
    static([a], [a])
    static([b1, b2], [b1])
    start(a, b1, b2)
    b2.kill()
    static([b2], [a])
    b1.kill()
    b2.start(wait=False)
    for n in (a, b2):
        wait_log(n, "two clusters have met")
    assert a.answers()


# ---------------------------------------------------------------- the dynamic quorum


def initial_controllers(scene):
    """--initial-controllers forms with the formatted ids, and no directory id votes twice"""
    nodes = a, b, c = scene.make(1, 2, 3)
    dynamic(nodes, nodes)
    for n in nodes:
        scene.format(n, "--initial-controllers", initial(nodes))
    start(*nodes)
    wait_voters(*nodes)
    assert cluster_id(c) == CLUSTER and voters(c) == DIRECTORIES
    for n in nodes:
        assert n.stop() == 0
    start(*nodes)
    wipe(a)
    scene.format(a, "--initial-controllers", initial(nodes))
    a.start(wait=False)
    wait_exit(a, "format them with --no-initial-controllers")
    wipe(a)
    scene.format(a, "--no-initial-controllers")
    start(a)
    wait_voters(a, b, c)


def standalone(scene):
    """--standalone forms although the bootstrap servers name others, and then grows"""
    nodes = a, b, c = scene.make(1, 2, 3)
    dynamic(nodes, nodes)
    c.properties.update(AUTO_JOIN)
    scene.format(a, "--standalone")
    formatted = directory_id(a)
    for n in (b, c):
        scene.format(n, "--no-initial-controllers")
        n.start(wait=False)
        wait_log(n, "this node was formatted to join one")
    start(a)
    for n in (b, c):
        n.wait_ready()
    wait_voters(a, c)
    assert cluster_id(c) == CLUSTER and voters(c)[1] == formatted
    if scene.tools:
        class_name, option = TOOLS["metadata-quorum"]
        scene.tool(class_name, option, a.bootstrap, "--command-config", b.config, "add-controller")
        wait_voters(a, b, c)


def dedicated_controllers(scene):
    """three dedicated controllers form by --initial-controllers, and a broker joins them"""
    *controllers, broker = scene.make(1, 2, 3, 4)
    dynamic([*controllers, broker], controllers)
    for n in controllers:
        n.properties.update({"process.roles": "controller", "inter.broker.listener.name": "PLAINTEXT",
                             "listeners": "CONTROLLER://" + address(n),
                             "advertised.listeners": "CONTROLLER://" + address(n)})
        scene.format(n, "--initial-controllers", initial(controllers))
        n.start(wait=False)
    broker.properties.update({"process.roles": "broker",
                              "listeners": "PLAINTEXT://" + broker.bootstrap})
    scene.format(broker)
    start(broker)
    assert cluster_id(broker) == CLUSTER and voters(broker) == DIRECTORIES
    with broker.connect() as conn:
        assert [n.node_id for n in wire.metadata(conn, []).brokers] == [4]
    wait_log(controllers[0], "ready after")
    wipe(controllers[0])
    scene.format(controllers[0], "--no-initial-controllers")
    controllers[0].start(wait=False)

    def replaced():
        """the new directory of controller 1 votes"""
        return voters(broker) == {**DIRECTORIES, 1: directory_id(controllers[0])}
    patiently(replaced, PATIENCE, pause=0.05)


def joiner_alone(scene):
    """--no-initial-controllers founds nothing, also if the bootstrap servers name only itself"""
    (a,) = scene.make(1)
    dynamic([a], [a])
    scene.format(a, "--no-initial-controllers")
    a.start(wait=False)
    wait_log(a, "this node was formatted to join one")
    assert_not_founded(a)


def format_refuses(scene):
    """fluxmq format changes no directory that is formatted or holds data, and checks its flags"""
    (a,) = scene.make(1)
    a.log_dirs.append(os.path.join(a.dir, "second"))
    dynamic([a], [a])
    meta = [os.path.join(d, "meta.properties") for d in a.log_dirs]

    def refused(code, text, *args, **options):
        done = scene.try_format(a, *args, **options)
        assert done.returncode == code and text in done.stderr, (args, done)

    refused(2, "give one of --standalone")
    refused(2, "give only one of", "-s", "-N")
    refused(2, "--cluster-id: expected", "-s", cluster="a b")
    refused(2, "expected ID@HOST:PORT:DIRECTORY-ID", "-I", "1@" + address(a))
    refused(2, "is on port", "-I", "1@localhost:1:" + DIRECTORIES[1])
    refused(2, "are for a dynamic quorum", "-s", "--override",
            "controller.quorum.voters=1@" + address(a))
    os.makedirs(os.path.join(a.log_dirs[1], "orders-0"))
    refused(1, "is not empty (found orders-0)", "-s")
    assert not any(map(os.path.exists, meta))
    os.rmdir(os.path.join(a.log_dirs[1], "orders-0"))
    scene.format(a, "-s")
    formatted = directory_id(a)
    refused(1, "is already formatted", "-s")
    refused(1, "belongs to cluster " + CLUSTER, "-s", "-g", cluster=OTHER_CLUSTER)
    os.remove(meta[1])
    scene.format(a, "-s", "-g")
    assert os.path.exists(meta[1]) and directory_id(a) == formatted
    ids = {subprocess.check_output([scene.binary, "format", "--random-uuid"]) for _ in range(2)}
    assert len(ids) == 2 and all(len(i.strip()) == 22 for i in ids), ids
    os.truncate(os.path.join(a.log_dirs[0], "__cluster_metadata-0",
                             "00000000000000000000-0000000000.checkpoint"), 100)
    a.start(wait=False)
    wait_exit(a, "cannot read the initial voters")


def started_before_formatting(scene):
    """a node that was started too early can still be formatted, once it is stopped"""
    a, b, c = scene.make(1, 2, 3)
    a.log_dirs.append(os.path.join(a.dir, "second"))
    dynamic([a], [a, b, c])
    a.start(wait=False)
    wait_log(a, "prepare them with `fluxmq format --standalone`")
    done = scene.try_format(a, "--standalone")
    assert done.returncode == 1 and "a node is running in" in done.stderr, done
    a.stop()
    partition = os.path.join(a.log_dirs[1], "orders-0")
    os.mkdir(partition)
    done = scene.try_format(a, "--standalone")
    assert done.returncode == 1 and "is not empty (found orders-0)" in done.stderr, done
    os.rmdir(partition)
    scene.format(a, "--standalone")
    start(a)
    assert cluster_id(a) == CLUSTER
    wait_voters(a)


def refused_joiners(scene):
    """a node that a peer refuses repeats the cause while it waits"""
    a, stranger, twin, voter = scene.make(1, 2, 1, 3)
    dynamic([a, stranger, twin], [a])
    static([voter], [a, voter])
    for b in (stranger, voter):
        b.properties["cluster.secret"] = "another-" + SECRET
    start(a)
    for b in (stranger, twin, voter):
        b.start(wait=False)
    refusal = f": the node at {address(a)} refuses this node, saying that it "
    wait_log(stranger, "waiting for a cluster" + refusal + "has another cluster.secret")
    wait_log(twin, "waiting for a cluster" + refusal + "claims a node id")
    wait_log(voter, f"waiting for node 1 at {address(a)}{refusal}has another cluster.secret")


SCENARIOS = [late_meeting, late_meeting_same_id, founder, formatted_again, initial_controllers,
             all_first_voters, removed_founder, only_observers, observer_of_lost_voter,
             mistyped_list, mistyped_neighbour,
             standalone, dedicated_controllers, joiner_alone, format_refuses,
             started_before_formatting, refused_joiners]
WITH_KAFKA = [initial_controllers, standalone, dedicated_controllers]


def play(scenario, scene):
    problem = None
    try:
        scenario(scene)
    except (AssertionError, NotReady, OSError, subprocess.TimeoutExpired, wire.WireError):
        problem = traceback.format_exc() + "".join(f"--- node {b.properties['node.id']}\n{b.log_tail(12)}"
                                                   for b in scene.nodes if b.starts)
    finally:
        for b in scene.nodes:
            b.remove()
    checks.check(problem is None, scenario.__doc__ + (" (Kafka's tools)" if scene.tools else ""), problem)


@pytest.mark.light
@pytest.mark.parametrize("scenario", SCENARIOS)
def test_scenario(fluxmq, scenario):
    play(scenario, Scene(fluxmq))


@pytest.mark.kafka
def test_with_kafkas_tools(fluxmq, kafka):
    """Kafka's storage tool formats the dynamic quorum, and kafka-metadata-quorum grows it."""
    with contextlib.closing(ToolRunner(kafka)) as tools, ThreadPoolExecutor() as pool:
        list(pool.map(lambda scenario: play(scenario, Scene(fluxmq, tools)), WITH_KAFKA))


@pytest.mark.slow
@pytest.mark.old_release(6)
def test_founder_among_older(fluxmq, old_fluxmq):
    play(founder_among_older, Scene(old_fluxmq, newer=fluxmq))
