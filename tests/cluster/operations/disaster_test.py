"""The ways back after the loss of the quorum, as docs/operate/recovery.md describes them.

    survivor   two of three voters are lost, and the third was behind them: `repair --sole-voter`
    returning  the lost voters return, are refused, and rejoin as the message says
    dedicated  the survivor is a dedicated controller with a snapshot and a log behind it
    restore    all dedicated controllers are lost: `metadata backup` and `metadata restore`
    combined   three combined nodes lose their metadata, and one of them its replicas too
    files      backups over TLS and SASL, a backup of many parts, and files that cannot be restored
    paused     the outdated topic configs of a backup remove no record until the operator allows it
    drill      a backup is restored beside the running cluster
"""

import json
import shutil
import subprocess
import tempfile
import time
from pathlib import Path

import pytest

from tests.cluster.operations.secured_site import SecuredSite
from tests.support.harness.separate_roles import SeparateRoles, as_broker, wait_for_ready_route
from tests.support.harness.wire import groups
from tests.support.harness.wire import kafka as wire
from tests.support.harness.wire import txn as txns
from tests.support.harness.broker import Broker, NotReady
from tests.support.harness.checks import check
from tests.support.harness.cluster import SECRET, Cluster
from tests.support.harness.wait import eventually, patiently

pytestmark = pytest.mark.light

PATIENCE = 60.0
FAST = {"raft.founding.wait.ms": 0, "min.insync.replicas": 2}
# A survivor that lacks records waits this long for the lost voters.
SHORT_WAIT = {**FAST, "unclean.recovery.wait.ms": 10000}
GUIDE = "docs/operate/recovery.md"


def run(binary, *words):
    """Returns the exit code, and everything that the command has printed."""
    p = subprocess.run([binary, *map(str, words)], stdin=subprocess.DEVNULL, stdout=subprocess.PIPE,
                       stderr=subprocess.STDOUT, text=True, timeout=PATIENCE, check=False)
    return p.returncode, p.stdout


def admin(node, command):
    code, text = run(node.binary, *command.split(), "--bootstrap", node.bootstrap)
    if code != 0:
        raise NotReady(f"{command}: {text}")
    return text


def data(node):
    return Path(node.log_dirs[0])


def contents(directory):
    return {p: p.read_bytes() for p in directory.rglob("*") if p.is_file() and "fluxmq-raft" in str(p)}


def ask_leader(c, topic, question):
    """Repeats the question until the leader of partition 0 responds without an error."""

    def response():
        """a response of the partition's leader"""
        leader = c.leader(topic)
        try:
            with c.nodes[leader].connect() as conn:
                return [question(conn)]
        except (KeyError, OSError, wire.WireError, wire.KafkaError):
            return None

    return patiently(response, PATIENCE)[0]


def write(c, topic, *values):
    batch = wire.encode_batch([(None, value, ()) for value in values])
    ask_leader(c, topic, lambda conn: wire.produce(conn, topic, 0, batch))


def expect_records(c, topic, expected, what):
    seen = []

    def matches():
        seen[:] = ask_leader(c, topic, lambda conn: txns.read_committed(conn, (topic, 0)))
        return seen == [expected, True]

    check(eventually(matches, PATIENCE), what, seen)


def ask_coordinator(c, name, question):
    """`question` returns an error code and a result."""

    def response():
        """a response of the coordinator"""
        with c.nodes[c.ask(lambda conn: groups.find_coordinator(conn, name))].connect() as conn:
            error, result = question(conn)
        return None if error else [result]

    return patiently(response, PATIENCE)[0]


def init_transactions(c):
    return ask_coordinator(c, "payments", lambda conn: txns.init(conn, "payments"))


def committed(c, topic):
    return ask_coordinator(c, "g", lambda conn: groups.fetch(conn, "g"))[topic, 0][1]


def counters(c, topic):
    quorum = c.ask(wire.describe_quorum)
    return {
        "leader epoch": c.partitions([topic])[topic, 0].leader_epoch,
        "term": quorum.term,
        "index": quorum.high_watermark,
        "producer id": c.ask(wire.init_producer_id)[0],
    }


def wait_for_log(node, text):
    def logged():
        return text in node.log_since_start()

    logged.__doc__ = f"the log line '{text}'"
    patiently(logged, PATIENCE)


def wait_for_exit(node):
    code = node.process.wait(PATIENCE)
    node.process = None
    return code


def wait_for_voters(c, voters):
    patiently(lambda: set(c.ask(wire.describe_quorum).voters) == set(voters), PATIENCE)


def add_voter(c, i):
    node = c.nodes[i]
    patiently(lambda: i in c.ask(wire.describe_quorum).observers, PATIENCE)
    admin(c.nodes[c.running()[0]], f"quorum add-voter {i} {node.host}:{node.controller_port} --yes")


def strays(node, topic):
    return sorted(data(node).glob(f"{topic}-0.*-stray"))


def add_brokers(c, *ids):
    for i in ids:
        as_broker(c.add(i))


def fill(c):
    """Gives the cluster one of everything that a recovery must keep."""
    node = c.nodes[c.running()[0]]
    secret = Path(node.dir, "secret")
    secret.write_text("a-password\n")
    admin(node, f"user create alice --password-file {secret}")
    admin(node, "quota set --user alice consumer_byte_rate=1234567")
    admin(node, "group reset g --topic t --to-offset 1 --yes")


def expect_filled(c):
    node = c.nodes[c.running()[0]]
    check(committed(c, "t") == 1, "the committed offset is kept")
    check("retention.ms=-1" in admin(node, "topic describe t"), "the topic's config is kept")
    check("alice" in admin(node, "user list"), "the user is kept")
    check("1234567" in admin(node, "quota list --json"), "the quota is kept")


def test_survivor(fluxmq, old=None):
    with Cluster(fluxmq=old or fluxmq, properties=SHORT_WAIT) as c:
        add_brokers(c, 4, 5)
        survivor, running, restarted = c.nodes[1], c.nodes[4], c.nodes[5]
        running.binary = fluxmq
        c.start()
        c.create("t", replicas=[[2, 3, 1]], configs={"retention.ms": -1})
        c.create("empty", replicas=[[2, 3, 1]])
        c.create("shared", replicas=[[1, 2, 4]])
        write(c, "t", b"a", b"b")
        write(c, "shared", b"early")
        fill(c)
        producer = init_transactions(c)
        errors = [ask_leader(c, "shared", lambda conn: txns.produce(conn, producer, ("shared", 0), 0, b"open", 12))]
        check(errors == [0], "a transaction is open", errors)
        code, text = run(fluxmq, "repair", "--sole-voter", "--yes", data(survivor))
        check(code == 1 and "stop the server" in text, "a running node is refused", text)
        c.wait_in_sync()
        wait_until_caught_up(c, survivor)

        # The majority goes on without the survivor, and is then lost.
        c.kill(1)
        (data(survivor) / "replication-offset-checkpoint").unlink(missing_ok=True)
        write(c, "shared", b"late")
        c.create("newer", replicas=[[4, 5]])
        write(c, "newer", b"x")
        lost_producer = init_transactions(c)
        lost = counters(c, "shared")
        for i in (2, 3, 5):
            c.kill(i)

        files = contents(data(survivor))
        code, text = run(fluxmq, "repair", "--sole-voter", data(survivor))
        check(code == 1 and "What may be lost" in text and "voters: 2, 3." in text, "it prints a plan", text)
        check(contents(data(survivor)) == files, "without --yes it changes nothing")
        code, text = run(fluxmq, "repair", "--sole-voter", "--yes", data(running))
        check(code == 1, "a running broker is refused", text)
        code, text = run(fluxmq, "repair", "--sole-voter", "--yes", data(restarted))
        check(code == 1 and "holds no metadata log" in text, "a node without a vote is refused", text)
        for attempt in ("succeeds", "can be repeated"):
            code, text = run(fluxmq, "repair", "--sole-voter", "--yes", data(survivor))
            check(code == 0, "the repair " + attempt, text)
        code, text = run(fluxmq, "verify", data(survivor))
        check(code == 0, "verify accepts the result", text)

        survivor.binary = restarted.binary = running.binary
        c.launch([1, 5])
        wait_for_log(running, "restarts to load the recovered metadata")
        c.wait_members()
        check(running.ended() is None, "the running broker has rejoined under its old pid")
        expect_records(c, "t", [b"a", b"b"], "the survivor serves its records without a high watermark checkpoint")
        expect_records(c, "shared", [b"early", b"late"], "the longest log leads, and the transaction is aborted")
        expect_records(c, "empty", [], "an empty partition has a leader")
        expect_filled(c)
        check(strays(running, "newer") and strays(restarted, "newer"), "both brokers keep the unknown topic")
        now = counters(c, "shared")
        check(all(now[name] > lost[name] for name in lost), "no counter is used again", (lost, now))
        check(init_transactions(c).id > lost_producer.id, "the transactional id has a new producer id")
        write(c, "shared", b"after")
        check(c.stop(1) == 0, "the survivor stops cleanly")
        c.start([1])
        expect_records(c, "shared", [b"early", b"late", b"after"], "it starts again")


def test_returning(fluxmq, old=None):
    with Cluster(fluxmq=old or fluxmq, properties=SHORT_WAIT) as c:
        add_brokers(c, 4)
        c.start()
        c.create("t", replicas=[[1, 2, 3]])
        write(c, "t", b"a")
        c.wait_in_sync()
        c.stop(1)
        write(c, "t", b"lost")
        c.create("newer", replicas=[[2, 3]])
        for i in (2, 3, 4):
            c.kill(i)
        code, text = run(fluxmq, "repair", "--sole-voter", "--yes", data(c.nodes[1]))
        check(code == 0, "the repair succeeds", text)
        for node in c.nodes.values():
            node.binary = fluxmq
        c.start([1, 4])
        expect_records(c, "t", [b"a"], "the survivor serves what it has")

        # While the survivor is down, the two old voters are a majority of the old cluster.
        c.stop(1)
        c.stop(4)
        c.launch([2, 3])
        c.nodes[2].wait_ready()
        c.launch([4])
        wait_for_log(c.nodes[4], "which was a voter before the cluster was recovered")
        check(not c.nodes[4].answers(0.2), "the old majority does not capture a broker")
        c.launch([1])
        for i in (2, 3):
            code, log = wait_for_exit(c.nodes[i]), c.nodes[i].log_since_start()
            check(code == 2 and "fluxmq-raft out of the data directory" in log and GUIDE in log,
                  f"old voter {i} stops, and says what to do", log)
        c.wait_members()
        check([t.name for t in c.metadata().topics] == ["t"], "the survivor has kept its own metadata")
        c.stop(1)
        c.launch([2])
        check(wait_for_exit(c.nodes[2]) == 2, "an old voter does not start again, even without the survivor")
        code, text = run(fluxmq, "repair", "--sole-voter", "--yes", data(c.nodes[2]))
        check(code == 1 and "already recovered" in text, "its obsolete log cannot replace the recovered cluster", text)

        for i in (2, 3):
            shutil.move(data(c.nodes[i]) / "fluxmq-raft", c.nodes[i].dir)
        c.start([1, 2, 3])
        c.wait_in_sync()
        for i in (2, 3):
            add_voter(c, i)
        wait_for_voters(c, [1, 2, 3])
        patiently(lambda: "salvage" in run(fluxmq, "status", "-b", c.bootstrap)[1], PATIENCE, pause=0.1)
        check(admin(c.nodes[1], "salvage export t").count('"lost"') == 1, "the old voters' record can be salvaged")
        admin(c.nodes[1], "salvage drop --all --yes")
        patiently(lambda: run(fluxmq, "status", "-b", c.bootstrap)[0] == 0, PATIENCE, pause=0.1)
        c.kill(1)
        write(c, "t", b"b")
        c.create("after", replicas=[[2, 3]])
        expect_records(c, "t", [b"a", b"b"], "with three voters again, the cluster outlives the survivor")


def start_separate(c):
    c.launch()
    for node in c.nodes.values():
        wait_for_ready_route(node)
    c.wait_members()


def commit_until_snapshot(c, node, offset):
    """Commits the offset with much metadata, until the node has taken one more snapshot."""
    before = node.metric("fluxmq_raft_snapshots_total")
    offsets = {("t", p): offset for p in range(20)}

    def has_snapshot():
        """a snapshot of the metadata"""
        ask_coordinator(c, "g", lambda conn: (any(groups.commit(conn, "g", offsets, metadata="m" * 4000).values()), 0))
        return node.metric("fluxmq_raft_snapshots_total") > before

    patiently(has_snapshot, PATIENCE)


def wait_until_caught_up(c, node):
    index = max(int(c.nodes[i].metric("fluxmq_raft_applied_index")) for i in c.running())
    patiently(lambda: node.metric("fluxmq_raft_applied_index") >= index, PATIENCE)


def test_dedicated(fluxmq, old=None):
    with SeparateRoles(3, 2, fluxmq=old or fluxmq, properties=FAST) as c:
        survivor = c.nodes[2]
        start_separate(c)
        c.create("t", replicas=[[4, 5]] * 20)
        write(c, "t", b"a")
        commit_until_snapshot(c, survivor, 1)
        c.create("behind-the-snapshot", replicas=[[5]])
        wait_until_caught_up(c, survivor)
        for i, node in c.nodes.items():
            c.kill(i)
            node.binary = fluxmq
        code, text = run(fluxmq, "repair", "--sole-voter", "--yes", data(survivor))
        check(code == 0 and "topics: 2," in text, "the repair reads the snapshot and the log", text)
        c.launch([2])
        c.start(c.brokers)
        expect_records(c, "t", [b"a"], "the brokers serve their records")
        check(committed(c, "t") == 1, "the committed offset is kept")
        c.wait_in_sync()
        patiently(lambda: run(fluxmq, "status", "-b", c.bootstrap)[0] == 0, PATIENCE, pause=0.1)
        commit_until_snapshot(c, survivor, 2)
        c.kill(2)
        c.launch([2])
        wait_for_ready_route(survivor)
        check(committed(c, "t") == 2, "the recovered voter restarts from a snapshot of its own")


def take_back(c, node, stray, topic):
    """The guide's steps for a partition whose only replica is on `node` and is still empty."""
    c.stop(node)
    directory = data(c.nodes[node]) / f"{topic}-0"
    for file in directory.iterdir():
        if file.name != "partition.metadata":
            file.unlink()
    for file in stray.iterdir():
        if file.name not in ("partition.metadata", "fluxmq-salvage"):
            shutil.copy(file, directory)
    c.start([node])


def wait_for_replicas(c, topic, replicas):
    def moved():
        """the end of the reassignment"""
        views = [c.partitions([topic], by=i)[topic, 0] for i in c.running()]
        return all(list(p.replicas) == replicas and p.leader > 0 for p in views)

    patiently(moved, PATIENCE)


def test_restore(fluxmq):
    properties = {**FAST, "super.users": "User:ANONYMOUS"}  # the backup holds a user's keys
    with SeparateRoles(3, 2, fluxmq=fluxmq, properties=properties) as c, tempfile.TemporaryDirectory() as folder:
        backup, rescued = Path(folder, "backup"), Path(folder, "rescued")
        start_separate(c)
        c.create("t", replicas=[[4, 5]], configs={"retention.ms": -1})
        c.create("moved", replicas=[[4]])
        write(c, "t", b"a", b"b")
        c.create("again", replicas=[[4]])
        write(c, "moved", b"m")
        fill(c)
        admin(c.nodes[4], f"metadata backup {backup}")

        write(c, "t", b"c")
        c.create("newer", replicas=[[5]])
        write(c, "newer", b"n")
        admin(c.nodes[4], "topic delete again --yes")
        c.create("again", replicas=[[4]])
        write(c, "again", b"second topic")
        c.ask(lambda conn: wire.alter_reassignments(conn, {("moved", 0): [5]}))
        wait_for_replicas(c, "moved", [5])
        lost = counters(c, "t")
        for i in c.controllers:
            c.kill(i)
            shutil.rmtree(data(c.nodes[i]))

        words = ["metadata", "backup", rescued, "--bootstrap", c.nodes[4].bootstrap]
        attempt = subprocess.Popen([fluxmq, *words], stderr=subprocess.PIPE, text=True)
        text = admin(c.nodes[5], f"metadata backup {rescued}2 --allow-stale --json")
        check('"topics": 4' in text and '"stale": true' in text, "a broker's image can be rescued", text)
        text = attempt.communicate(timeout=PATIENCE)[1]
        check(attempt.returncode == 1 and "--allow-stale" in text and not rescued.exists(), "but only on request", text)

        code, text = run(fluxmq, "metadata", "restore", backup, data(c.nodes[1]), "--node-id", 1)
        check(code == 1 and "What may be lost" in text and not data(c.nodes[1]).exists(), "it prints a plan", text)
        code, text = run(fluxmq, "metadata", "restore", backup, data(c.nodes[1]), "--node-id", 1, "--yes")
        check(code == 0, "the restore succeeds", text)
        c.launch([1])
        for i in c.brokers:
            wait_for_log(c.nodes[i], "restarts to load the recovered metadata")
        c.wait_members()
        expect_records(c, "t", [b"a", b"b", b"c"], "records from after the backup are kept")
        expect_filled(c)
        now = counters(c, "t")
        check(all(now[name] > lost[name] for name in lost), "no counter is used again", (lost, now))
        (newer,), (moved,) = strays(c.nodes[5], "newer"), strays(c.nodes[5], "moved")
        check(newer.name in c.nodes[5].log_since_start(), "the broker keeps and reports what the backup does not know")
        kept = [log.read_bytes() for stray in strays(c.nodes[4], "again") for log in stray.glob("*.log")]
        check(any(b"second topic" in log for log in kept), "a newer topic of the same name is kept")

        c.create("newer", replicas=[[5]])
        c.ask(lambda conn: wire.alter_reassignments(conn, {("moved", 0): [5]}))
        wait_for_replicas(c, "moved", [5])
        for topic, stray, value in (("newer", newer, b"n"), ("moved", moved, b"m")):
            take_back(c, 5, stray, topic)
            write(c, topic, b"z")
            expect_records(c, topic, [value, b"z"], f"the guide's steps bring back '{topic}'")

        c.launch([2, 3])
        for i in (2, 3):
            add_voter(c, i)
        wait_for_voters(c, [1, 2, 3])
        c.kill(1)
        c.create("after", replicas=[[4, 5]])
        check(c.raft_leader() in (2, 3), "new controllers become voters, and take over")


def test_combined(fluxmq):
    with Cluster(fluxmq=fluxmq, properties=FAST) as c:
        backup = Path(c.nodes[1].dir, "backup")
        c.start()
        c.create("t", replicas=[[1, 2, 3]])
        admin(c.nodes[1], f"metadata backup {backup}")
        write(c, "t", b"a")
        for i, node in c.nodes.items():
            c.kill(i)
            shutil.rmtree(data(node) if i == 1 else data(node) / "fluxmq-raft")
        code, text = run(fluxmq, "metadata", "restore", backup, data(c.nodes[1]), "--node-id", 1, "--yes")
        check(code == 0, "the restore succeeds", text)
        c.start([1])
        c.launch([2])
        check(wait_for_exit(c.nodes[2]) == 2 and GUIDE in c.nodes[2].log_tail(), "a former voter names the guide")
        check(c.leader("t") == -1, "the empty replica does not lead")
        for i in (2, 3):
            (data(c.nodes[i]) / "meta.properties").unlink()
        c.start([2, 3])
        c.wait_in_sync()
        expect_records(c, "t", [b"a"], "the former voters bring back the records")


def expect_refusal(binary, file, directory, text, what):
    code, printed = run(binary, "metadata", "restore", file, directory, "--yes")
    check(code == 1 and text in printed and not (directory / "fluxmq-raft").exists(), what, printed)


def check_bad_files(binary, backup, folder):
    whole, bad, other = backup.read_bytes(), folder / "bad", folder / "other"
    run(binary, "format", "--cluster-id", "b3RoZXItY2x1c3Rlci0wMA", "--override", f"log.dirs={other}")
    for content, text in (
        (whole[:-1], "is truncated"),
        (whole[:-9] + bytes([whole[-9] ^ 1]) + whole[-8:], "is damaged"),
        (b"node.id=1\n", "not a file that"),
        (whole, "belongs to cluster b3RoZXItY2x1c3Rlci0wMA"),
    ):
        bad.write_bytes(content)
        expect_refusal(binary, bad, other, text, "the restore says: " + text)
    expect_refusal(binary, folder / "missing", other, "No such file", "a missing file is named")
    expect_refusal(binary, backup, folder / "empty", "add --node-id", "an empty directory needs a node id")


def test_files(fluxmq):
    with Cluster(nodes=1, fluxmq=fluxmq, properties=FAST) as c, tempfile.TemporaryDirectory() as name:
        folder, node = Path(name), c.nodes[1]
        site, backup = SecuredSite(fluxmq, c, folder), folder / "backup"
        c.properties["audit.log"] = folder / "audit"
        site.start_node(1, "a")
        wait_for_ready_route(node)
        (folder / "secret").write_text(site.passwords["operator"])
        site.attempt("admin", f"user create operator --password-file {folder}/secret")
        site.attempt("admin", "acl create --allow-principal operator --operation describe --cluster")
        p = site.attempt("operator", f"metadata backup {backup}")
        check(p.returncode == 1 and "ClusterAction" in p.stderr and not backup.exists(), "it needs a right", p.stderr)
        site.attempt("admin", "acl create --allow-principal operator --operation clusteraction --cluster")
        backup.write_text("an older backup")
        p = site.attempt("operator", f"metadata backup {backup}")
        check(p.returncode == 0 and backup.stat().st_mode & 0o777 == 0o600, "it writes a private file", p.stderr)
        patiently(lambda: "back up the metadata" in (folder / "audit").read_text(), PATIENCE)
        p = site.attempt("operator", f"metadata backup {folder}")
        check(p.returncode == 1 and "not a regular file" in p.stderr, "it replaces only a file", p.stderr)
        acls = site.attempt("admin", "acl list").stdout
        c.kill(1)
        shutil.rmtree(data(node) / "fluxmq-raft")
        code, text = run(fluxmq, "metadata", "restore", backup, data(node), "--yes")
        check(code == 0, "a node's own directory takes the backup", text)
        node.start(wait=False)
        wait_for_ready_route(node)
        check(site.attempt("operator", "acl list").stdout == acls != "", "users and ACLs are restored")
        check_bad_files(fluxmq, backup, folder)


def test_large_file(fluxmq):
    with Cluster(nodes=1, fluxmq=fluxmq, properties=FAST) as c, tempfile.TemporaryDirectory() as name:
        node, backup = c.nodes[1], Path(name, "backup")
        c.start()
        c.create("t", partitions=10, replication_factor=1)
        offsets = {("t", p): 7 for p in range(10)}
        with node.connect() as conn:
            for p in range(10):  # A restore moves an offset that is beyond the end.
                wire.produce(conn, "t", p, wire.encode_batch([(None, b"v", ())] * 7))
            for g in range(100):
                groups.commit(conn, f"g{g}", offsets, metadata="m" * 4000)
        size = json.loads(admin(node, f"metadata backup {backup} --json"))["size_bytes"]
        check(size == backup.stat().st_size > 3 << 20, "a backup may have several parts", size)
        words = ["metadata", "backup", Path(name, "secrets"), "--bootstrap", node.bootstrap]
        Path(name, "secret").write_text("a-password")
        for add, remove in (("config set --node 1 sasl.jaas.config=x", "config delete --node 1 sasl.jaas.config"),
                            (f"user create alice --password-file {name}/secret", "user delete alice --yes")):
            admin(node, add)
            code, text = run(fluxmq, *words)
            check(code == 1 and "super.users" in text, f"no authorizer, no secret: {add.split()[0]}", text)
            admin(node, remove)
        c.kill(1)
        code, text = run(fluxmq, "metadata", "restore", backup, data(node), "--yes")
        check(code == 0 and list(data(node).glob("fluxmq-raft.before-*")), "the present log is kept", text)
        c.start()
        found = [ask_coordinator(c, f"g{g}", lambda conn, g=g: groups.fetch(conn, f"g{g}")) for g in range(100)]
        check(all(f == {p: (0, 7) for p in offsets} for f in found), "every offset is restored")


def stored_values(c, topic):
    """Fetches offset by offset, because one Fetch ends with its segment."""
    found = {}
    with c.nodes[c.leader(topic)].connect() as conn:
        for offset in range(3):
            (response,) = wire.fetch(conn, [(topic, [(0, offset)])])
            for batch in wire.split_batches(response.records or b""):
                found[batch.base_offset] = [record[3] for record in wire.decode_records(batch)]
    return [value for offset in sorted(found) for value in found[offset]]


def test_paused(fluxmq):
    properties = {**FAST, "log.retention.check.interval.ms": 100, "log.cleaner.backoff.ms": 100}
    with Cluster(nodes=1, fluxmq=fluxmq, properties=properties) as c:
        node, backup = c.nodes[1], Path(c.nodes[1].dir, "backup")
        outdated = {"expires": "cleanup.policy=delete retention.ms=1000", "compacts": "cleanup.policy=compact"}
        c.start()
        for topic, configs in outdated.items():
            c.create(topic, replication_factor=1, configs={"segment.ms": 1000, "min.cleanable.dirty.ratio": 0})
            admin(node, f"config set --topic {topic} {configs} --yes")
        admin(node, f"metadata backup {backup}")
        values = [b"a", b"b", b"c"]
        for topic in outdated:
            admin(node, f"config set --topic {topic} cleanup.policy=delete retention.ms=-1 --yes")
            for hour, value in enumerate(values):
                batch = wire.encode_batch([(b"key", value, ())], int(time.time() - 86400 + 3600 * hour) * 1000)
                ask_leader(c, topic, lambda conn, t=topic, b=batch: wire.produce(conn, t, 0, b))
        c.stop(1)
        code, text = run(fluxmq, "metadata", "restore", backup, data(node), "--yes")
        check(code == 0 and "The newer metadata in this directory" in text, "the plan names a newer log", text)
        c.start()
        wait_for_log(node, "log.cleanup.paused is true")
        patiently(lambda: "log.cleanup.paused is true" in run(fluxmq, "status", "--bootstrap", node.bootstrap)[1],
                  PATIENCE)
        time.sleep(3)  # long enough for a cleanup that is not paused
        for topic in outdated:
            check(stored_values(c, topic) == values, f"the backup's configs remove no record of '{topic}'")
        admin(node, "config delete --cluster log.cleanup.paused --yes")
        patiently(lambda: all(b"a" not in stored_values(c, topic) for topic in outdated), PATIENCE)
        check(stored_values(c, "compacts")[-1] == b"c", "retention and compaction resume")


def test_drill(fluxmq):
    with Cluster(fluxmq=fluxmq, properties=FAST) as c, Broker(fluxmq=fluxmq) as drill:
        backup = Path(drill.dir, "backup")
        c.start()
        c.create("t")
        admin(c.nodes[1], f"metadata backup {backup}")
        run(fluxmq, "metadata", "restore", backup, data(drill), "--node-id", 9, "--yes")
        # By mistake, its file names the voters of the running cluster.
        drill.properties = {**c.properties, "node.id": 9, "cluster.secret": SECRET}
        drill.properties["controller.quorum.voters"] += f",9@{drill.host}:{drill.controller_port}"
        drill.start()
        for node in c.nodes.values():
            wait_for_log(node, "refusing node 9, which belongs to a recovery of this cluster")
        c.create("after")
        check(all(node.ended() is None for node in c.nodes.values()), "the running cluster goes on")
        check("after" not in admin(drill, "topic list"), "the two stay apart")


@pytest.mark.slow
@pytest.mark.old_release
@pytest.mark.parametrize("scenario", [test_survivor, test_returning, test_dedicated],
                         ids=["survivor", "returning", "dedicated"])
def test_old_release_until_the_disaster(fluxmq, old_fluxmq, scenario):
    scenario(fluxmq, old_fluxmq)
