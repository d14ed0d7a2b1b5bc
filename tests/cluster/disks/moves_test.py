"""Replicas move between the log directories of a running node: on request, after a failure, and for space."""

import contextlib
import json
import os
import subprocess
import threading
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

from tests.cluster.disks import power_cut_test
from tests.cluster.disks.demotion_test import events, layout
from tests.cluster.faults.small_disk_test import volume
from tests.support.harness import stock_tools
from tests.support.harness.broker import NotReady
from tests.support.harness.cluster import UNSYNCED, Cluster
from tests.support.harness.wait import eventually, patiently
from tests.support.harness.wire import kafka as wire
from tests.support.harness.wire.schema import call

RATE, CORDON = "replica.alter.log.dirs.io.max.bytes.per.second", "cordoned.log.dirs"
UNKNOWN_PARTITION, REPLICA_NOT_AVAILABLE, INVALID_TOPIC, INVALID_FACTOR, INVALID_ASSIGNMENT = 3, 9, 17, 38, 39
INVALID_REQUEST, STORAGE_ERROR, LOG_DIR_NOT_FOUND = 42, 56, 57
SMALL_SEGMENTS = {"segment.bytes": str(1 << 20)}


@contextlib.contextmanager
def two_dirs(count, properties=None, dirs=None, **program):
    """`dirs` are those of node 1."""
    with Cluster(count, properties, **program) as c:
        for i, node in c.nodes.items():
            node.log_dirs = dirs if dirs and i == 1 else [os.path.join(node.dir, name) for name in "ab"]
            if dirs:
                node.properties["metadata.log.dir"] = os.path.join(node.dir, "metadata")
        c.start()
        yield c


def ask(node, api, version, request):
    with node.connect() as conn:
        return call(conn, api, version, request)


def alter(node, target, topic="t", partition=0):
    path = node.log_dirs[target] if isinstance(target, int) else target
    request = {"Dirs": [{"Path": path, "Topics": [{"Name": topic, "Partitions": [partition]}]}]}
    return ask(node, "AlterReplicaLogDirs", 2, request)["Results"][0]["Partitions"][0]["ErrorCode"]


def described(node):
    results = ask(node, "DescribeLogDirs", 5, {"Topics": None})["Results"]
    return sorted(results, key=lambda d: node.log_dirs.index(d["LogDir"]))


def place(node, topic="t", partition=0):
    """The indexes of the current and the future directory."""
    found = {p["IsFutureKey"]: k for k, d in enumerate(described(node)) for t in d["Topics"] for p in t["Partitions"]
             if (t["Name"], p["PartitionIndex"]) == (topic, partition)}
    return found.get(False), found.get(True)


def arrives(node, target, topic="t", partition=0):
    patiently(lambda: place(node, topic, partition) == (target, None), what=f"{topic}-{partition} in {target}")


def configure(node, key, value, broker="1"):
    return ask(node, "IncrementalAlterConfigs", 1, {"Resources": [{
        "ResourceType": 4, "ResourceName": broker, "Configs": [{"Name": key, "Value": str(value)}]}]}
    )["Responses"][0]["ErrorCode"]


def fill(c, mib, topic="t", partition=0):
    batch = wire.encode_batch([(None, os.urandom(1 << 18), ())])
    for _ in range(4 * mib):
        c.ask(lambda conn: wire.produce(conn, topic, partition, batch))


def create_in(c, target, topic, replicas=(1,), configs=None):
    assert alter(c.nodes[1], target, topic) == UNKNOWN_PARTITION
    c.create(topic, replicas=[list(replicas)], configs=configs)
    arrives(c.nodes[1], target, topic)


def command(node, line, code=0):
    done = subprocess.run([node.binary, *line.split(), "-b", node.bootstrap, "--json"], capture_output=True, text=True,
                          timeout=60, check=False)
    assert done.returncode == code, done.stdout + done.stderr
    return done.stdout + done.stderr if code else json.loads(done.stdout)


def creation_error(node, **topic):
    request = {"Topics": [{"Name": "probe", "NumPartitions": -1, "ReplicationFactor": -1, **topic}],
               "timeoutMs": 30000, "validateOnly": True}
    return ask(node, "CreateTopics", 7, request)["Topics"][0]["ErrorCode"]


@pytest.mark.parametrize("configs", [UNSYNCED, {}], ids=["plain", "flushed"])
def test_leaders_and_followers_move_without_an_error(fluxmq, configs):
    with two_dirs(3, {"broker.session.timeout.ms": 30000}, fluxmq=fluxmq) as c, ThreadPoolExecutor() as pool:
        c.create("t", replicas=[[1, 2, 3]], configs=SMALL_SEGMENTS | configs | {"min.insync.replicas": "3"})
        c.wait_serving()
        acknowledged, stop = [], threading.Event()

        def write():
            with c.nodes[1].connect() as conn:
                while not stop.wait(0.002):
                    value = os.urandom(20000)
                    acknowledged.append((wire.produce(conn, "t", 0, wire.encode_batch([(None, value, ())])).base_offset,
                                         value))

        writer = pool.submit(write)
        try:
            for target in (1, 0, 1, 0, 1):
                wanted = len(acknowledged) + 30
                patiently(lambda n=wanted: writer.done() or len(acknowledged) > n, what="more writes")
                assert [alter(node, target) for node in c.nodes.values()] == [0, 0, 0]
                for node in c.nodes.values():
                    arrives(node, target)
        finally:
            stop.set()
        writer.result()
        assert len(events(c, "disk_move_finished")) == 15
        for i in c.nodes:
            c.kill(i)
        c.start()
        c.wait_in_sync()
        patiently(lambda: c.ask(lambda conn: power_cut_test.read(conn, 0)) == acknowledged, what="all records")
        for node in c.nodes.values():
            assert place(node) == (1, None)
            assert "may be missing" not in node.log_since_start()
            assert not Path(node.log_dirs[0], "t-0").exists()


def check_protocol(c, patience=0):
    """Kafka needs `patience`, because its controller learns of a cordon from the next heartbeat."""
    node = c.nodes[1]
    create_in(c, 1, "t")
    fill(c, 4)
    assert alter(node, "/missing") == LOG_DIR_NOT_FOUND
    assert alter(node, 0, "x" * 240) == INVALID_TOPIC
    assert alter(node, 0, partition=7) == UNKNOWN_PARTITION
    assert (alter(node, 1), place(node)) == (0, (1, None))

    assert configure(node, CORDON, "/missing") == INVALID_REQUEST
    assert configure(node, CORDON, "*," + node.log_dirs[0]) == INVALID_REQUEST
    assert configure(node, CORDON, "*", broker="") == INVALID_REQUEST
    assert configure(node, RATE, 1000) == configure(node, CORDON, node.log_dirs[0]) == 0
    patiently(lambda: [d["IsCordoned"] for d in described(node)] == [True, False], what="a cordoned directory")
    assert alter(node, 0) == INVALID_ASSIGNMENT
    c.create("u", 1, 1)
    arrives(node, 1, "u")
    assert configure(node, CORDON, "*") == 0
    assert eventually(lambda: creation_error(node) == INVALID_FACTOR, patience, 0.1)
    assert configure(node, CORDON, "") == 0
    assert eventually(lambda: creation_error(node) == 0, patience, 0.1)

    assert (alter(node, 0), place(node)) == (0, (1, 0))
    assert described(node)[0]["Topics"][0]["Partitions"][0]["OffsetLag"] > 0
    assert (alter(node, 1), place(node)) == (0, (1, None))
    patiently(lambda: not list(Path(node.log_dirs[0]).glob("*-future")), what="no future directory")


def test_errors_cordons_and_restarts(fluxmq):
    with two_dirs(1, fluxmq=fluxmq) as c:
        node = c.nodes[1]
        check_protocol(c)
        assert alter(node, 0) == 0
        patiently(lambda: list(Path(node.log_dirs[0]).glob("*-future")), what="a future directory")
        assert c.stop(1) == 0
        c.start()
        assert place(node) == (1, 0)
        assert configure(node, RATE, 1 << 30) == 0
        arrives(node, 0)


@pytest.mark.slow
@pytest.mark.kafka
def test_kafka_responds_alike(kafka):
    with two_dirs(1, kafka=kafka) as c:
        check_protocol(c, c.patience)


def test_a_static_cordon(fluxmq):
    with two_dirs(1, {CORDON: "*"}, fluxmq=fluxmq) as c:
        assert creation_error(c.nodes[1]) == INVALID_FACTOR
        # Kafka 4.3.1 still accepts this.
        assert creation_error(c.nodes[1], Assignments=[{"PartitionIndex": 0, "BrokerIds": [1]}]) == INVALID_ASSIGNMENT
        assert configure(c.nodes[1], CORDON, "") == 0
        assert creation_error(c.nodes[1]) == 0
    with pytest.raises(NotReady, match="entries of log.dirs"), two_dirs(1, {CORDON: "/missing"}, fluxmq=fluxmq):
        pass


def test_relative_directories_have_two_names(fluxmq, tmp_path):
    home = tmp_path.resolve()
    a, b = f"{home}/a/data", f"{home}/b/data"
    settings = {"log.dirs": "./a/data,b/data", CORDON: a}
    with two_dirs(1, settings, [a, b], fluxmq=fluxmq, wrapper=["env", f"--chdir={home}"]) as c:
        node = c.nodes[1]
        assert [(d["LogDir"], d["IsCordoned"]) for d in described(node)] == [(a, True), (b, False)]
        for path, wanted in ((b, [False, True]), ("./a/data", [True, False]), ("", [False, False])):
            assert configure(node, CORDON, path) == 0
            assert [d["IsCordoned"] for d in described(node)] == wanted
        create_in(c, 1, "t")
        for path, target in ((a, 0), ("b/data", 1), (f"{home}/./a//data/", 0)):
            assert alter(node, path) == 0
            arrives(node, target)
        for path in ("", ".", "/", "data", "/b/data", b[1:], f"/x{b}", f"{home}b/data", str(home)):
            assert alter(node, path) == LOG_DIR_NOT_FOUND, path
        assert "no working log directory" in command(node, "node move-replicas 1 --from data", 1)
        assert command(node, f"node move-replicas 1 --from ./a/data --to {b} --yes")["done"]
        assert place(node) == (1, None)


def test_commands(fluxmq):
    with two_dirs(1, fluxmq=fluxmq) as c:
        node = c.nodes[1]
        a, b = node.log_dirs
        c.create("t", 6, 1)
        fill(c, 1)
        c.wait_serving()
        assert "expected --from" in command(node, "node move-replicas 1", 2)
        assert "no working log directory" in command(node, "node move-replicas 1 --from /missing", 1)
        assert "no such replica" in command(node, f"node move-replicas 1 --topic t -p 6 --to {a}", 1)
        assert len(command(node, f"node move-replicas 1 --from {a} --dry-run")["moves"]) == 3
        assert len(command(node, f"node move-replicas 1 --from {a}/ --yes")["moves"]) == 3
        assert command(node, f"node move-replicas 1 --topic t -p 2 --to {a} --yes")["done"]
        assert configure(node, RATE, 1) == alter(node, 0) == 0
        dirs = command(node, "node disks 1")["directories"]
        assert [(d["replicas"], d["arriving"]) for d in dirs] == [(1, 1), (5, 0)]
        (move,) = command(node, "status")["disk_moves"]
        assert (move["node"], move["directory"], move["replicas"]) == (1, a, 1)
        assert move["copied_bytes"] <= 1 << 20 < move["bytes"]
        text = subprocess.check_output([fluxmq, "status", "-b", node.bootstrap], text=True)
        assert f"node 1 is moving 1 replica to {a}: " in text
        assert len(command(node, "node move-replicas 1 --cancel --yes")["moves"]) == 1
        assert place(node) == (1, None)
        assert command(node, "status")["disk_moves"] == []
        assert configure(node, CORDON, a) == 0
        assert "not cordoned" in command(node, f"node move-replicas 1 --from {b} --yes", 1)


@pytest.mark.slow
@pytest.mark.kafka
def test_kafkas_tools(fluxmq, kafka, tmp_path):
    with two_dirs(3, fluxmq=fluxmq) as c, contextlib.closing(stock_tools.ToolRunner(kafka)) as tools:
        def run(tool, *arguments):
            name, option = stock_tools.TOOLS[tool]
            code, out, err = tools.run(name, "", [option, c.bootstrap, *arguments])
            assert code == 0, out + err
            return out

        def reassign(*arguments):
            return run("reassign", "--reassignment-json-file", str(plan), *arguments)

        c.create("t", replicas=[[1, 2]])
        fill(c, 2)
        plan = tmp_path / "plan.json"
        plan.write_text(json.dumps({"version": 1, "partitions": [
            {"topic": "t", "partition": 0, "replicas": [1, 3], "log_dirs": [c.nodes[i].log_dirs[1] for i in (1, 3)]}]}))
        assert alter(c.nodes[3], 1) == REPLICA_NOT_AVAILABLE
        reassign("--execute", "--replica-alter-log-dirs-throttle", "1000")
        arrives(c.nodes[3], 1)
        assert '"isFuture":true' in run("log-dirs", "--describe")
        assert "t-0-1 is still in progress" in reassign("--verify")
        patiently(lambda: layout(c, "t")[1] == [1, 3], what="the end of the reassignment")
        reassign("--cancel")
        assert place(c.nodes[1]) == (0, None)
        reassign("--execute", "--replica-alter-log-dirs-throttle", "100000000")
        patiently(lambda: reassign("--verify").count("completed successfully") == 2, what="both moves")


@pytest.mark.root
def test_a_failed_directory_and_its_return(disk_cluster):
    c = disk_cluster(3, log_dirs=2, disk={"options": "errors=remount-ro"})
    c.start()
    node, disk = c.nodes[1], c.disks[1][1]
    create_in(c, 1, "t", (1, 2, 3), SMALL_SEGMENTS)
    create_in(c, 1, "single")
    fill(c, 1)
    fill(c, 1, "single")
    disk.sync()
    disk.break_it()
    fill(c, 2)
    arrives(node, 0)
    c.wait_in_sync(["t"])
    assert "1 replica(s)" in events(c, "replica_remade")[0]
    assert place(node, "single") == (None, None)
    assert alter(c.nodes[2], 0, "single") == REPLICA_NOT_AVAILABLE
    assert alter(node, 1) == STORAGE_ERROR

    c.stop(1)
    disk.unmount()
    disk.mount()
    c.start([1])
    c.wait_in_sync()
    assert (place(node), place(node, "single")) == ((0, None), (1, None))
    assert list(Path(node.log_dirs[1]).glob("t-0.*-stray"))


@pytest.mark.namespaces("mount")
def test_the_old_copy_of_a_remade_replica_needs_no_attention(fluxmq):
    with volume("tmpfs") as disk, two_dirs(3, dirs=[disk + "/a", disk + "/b"], fluxmq=fluxmq) as c:
        node = c.nodes[1]
        for topic, replicas in (("led", (1, 2, 3)), ("followed", (2, 3, 1))):
            create_in(c, 1, topic, replicas)
            fill(c, 1, topic)
        lock = Path(node.log_dirs[1], ".lock")
        c.stop(1)
        lock.unlink()
        lock.mkdir()
        c.start([1])
        c.wait_in_sync()
        c.stop(1)
        lock.rmdir()
        c.start([1])
        assert [e["cause"] for e in command(node, "salvage list")["entries"]] == ["moved"] * 2
        patiently(lambda: subprocess.call([fluxmq, "status", "-b", node.bootstrap]) == 0, pause=0.2, what="exit code 0")


@pytest.mark.namespaces("mount")
def test_a_replica_of_unknown_size_does_not_fill_its_target(fluxmq, tmp_path):
    with volume("tmpfs", 32) as small, two_dirs(3, dirs=[small + "/a", str(tmp_path / "b")], fluxmq=fluxmq) as c:
        node = c.nodes[1]
        create_in(c, 1, "t", (2, 3, 1))
        fill(c, 40)
        assert alter(node, 0) == STORAGE_ERROR
        c.stop(1)
        (tmp_path / "b/.lock").unlink()
        (tmp_path / "b/.lock").mkdir()
        c.start([1])
        patiently(lambda: "1 replica(s) of a failed log directory stay offline" in node.log_since_start(), what="that")
        assert "does not fit into" in node.log_since_start()
        patiently(lambda: not list(Path(node.log_dirs[0]).glob("t-0*")), what="the removal of the partial copy")
        assert "appends are refused" not in node.log_since_start()
        subprocess.run(["mount", "-o", "remount,size=128m", small], check=True)
        arrives(node, 0)
        c.wait_in_sync()


def test_a_cordon_cancels_the_moves_to_its_directory(fluxmq):
    with two_dirs(1, fluxmq=fluxmq) as c:
        node = c.nodes[1]
        create_in(c, 0, "t")
        fill(c, 4, "t")
        assert configure(node, RATE, 1000) == alter(node, 1) == 0
        patiently(lambda: place(node) == (0, 1), what="a move")
        assert configure(node, CORDON, node.log_dirs[1]) == 0
        arrives(node, 0)


@pytest.mark.namespaces("mount")
def test_healing_relieves_a_filling_directory(fluxmq):
    with volume("tmpfs", 32) as a, volume("tmpfs", 32) as b, two_dirs(1, dirs=[a + "/a", b + "/b"], fluxmq=fluxmq) as c:
        node = c.nodes[1]
        for topic, mib in (("pinned", 5), ("t", 7), ("large", 14)):
            create_in(c, 0, topic, configs={"healing.pinned": str(topic == "pinned").lower()})
            fill(c, mib, topic)
        assert place(node) == (0, None)
        assert configure(node, RATE, 1000) == configure(node, "cluster.healing", "on", "") == 0
        patiently(lambda: place(node) == (0, 1), what="a move")
        assert configure(node, "cluster.healing", "off", "") == 0
        arrives(node, 0)
        assert configure(node, RATE, 1 << 30) == configure(node, "cluster.healing", "on", "") == 0
        arrives(node, 1)
        assert place(node, "pinned") == place(node, "large") == (0, None)
        assert ["filling up" in text for text in events(c, "disk_move_finished")] == [True]


@pytest.mark.namespaces("mount")
def test_healing_puts_a_replica_on_the_disk_that_has_space(fluxmq):
    settings = {"cluster.healing.broker.timeout.ms": 1000, "cluster.healing.interval.ms": 200}
    with (volume("tmpfs", 16) as a, volume("tmpfs", 128) as b,
          two_dirs(3, settings, dirs=[a + "/a", b + "/b"], fluxmq=fluxmq) as c):
        c.create("t", replicas=[[2, 3]])
        c.wait_serving()
        batch = wire.encode_batch([(None, b"x" * 1_000_000, ())])
        for _ in range(20):
            c.ask(lambda conn: wire.produce(conn, "t", 0, batch))
        assert configure(c.nodes[1], "cluster.healing", "on", "") == 0
        c.kill(3)
        patiently(lambda: sorted(c.partitions()["t", 0].replicas) == [1, 2], what="the replacement")
        assert place(c.nodes[1]) == (1, None)


@pytest.mark.slow
@pytest.mark.root
def test_power_cuts_during_moves(disk_cluster, fs):
    c = disk_cluster(1, log_dirs=2, disk={"flush_ms": 2, "write_cache": True})
    c.start()
    c.create("t", 3, 1, SMALL_SEGMENTS | {"flush.messages": "1"})
    node, acknowledged, stop = c.nodes[1], {p: [] for p in range(3)}, threading.Event()

    def keep_moving():
        while not stop.wait(0.01):
            with contextlib.suppress(OSError, wire.WireError):
                for p in acknowledged:
                    alter(node, 0 if place(node, "t", p)[0] else 1, "t", p)

    with ThreadPoolExecutor() as pool:
        mover = pool.submit(keep_moving)
        try:
            for cut in range(12):
                power_cut_test.cut_under_load(c, acknowledged, kept_share=cut % 2 / 2)
                c.start()
                c.wait_in_sync()
                assert not power_cut_test.lost(c, acknowledged)
        finally:
            stop.set()
        mover.result()
    assert "node 1 moved t-" in Path(node.log_path).read_text()


def test_a_directory_that_a_crash_left_without_an_id_blocks_no_move(fluxmq):
    with two_dirs(1, fluxmq=fluxmq) as c:
        node = c.nodes[1]
        create_in(c, 1, "t")
        fill(c, 1)
        c.kill(1)
        unfinished = Path(node.log_dirs[0], "t-0")
        unfinished.mkdir()
        (unfinished / "partition.metadata").touch()
        c.start()
        c.wait_serving()
        assert alter(node, 0) == 0
        arrives(node, 0)
