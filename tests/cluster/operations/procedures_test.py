"""`fluxmq feature`, `fluxmq partition`, `topic delete-records` and `topic alter --replication-factor` on real nodes.

The nodes 1 to 3 vote, and 4 and 5 do not. day_test.py runs the same commands under load, and in a rolling upgrade.
"""

import json
import subprocess

from tests.cluster.operations.racks import RACKS, SLOW, TOPIC, Site
from tests.support.harness.wire import kafka as wire
from tests.support.harness.checks import check
from tests.support.harness.cluster import Cluster
from tests.support.harness.wait import patiently

HOUR_MS, NOON_MS = 3_600_000, 1_769_860_800_000  # 2026-01-31T12:00:00Z


def write(s, topic, partition, count):
    """One record an hour, from noon on."""
    for n in range(count):
        batch = wire.encode_batch([(None, b"." * 5000, ())], timestamp_ms=NOON_MS + n * HOUR_MS)
        s.c.ask(lambda conn, batch=batch: wire.produce(conn, topic, partition, batch))


def described(s, topic):
    return s.c.partitions([topic], by=s.node)


def features(s):
    def level(name):
        return {f["feature"]: f["level"] for f in json.loads(s.run("feature", "describe", "--json").stdout)}[name]

    top = level("fluxmq.version")
    result = s.succeeds("a new cluster needs no upgrade", "feature", "upgrade")
    check((result["before"], result["after"], result["applied"]) == (top, top, False), "so nothing changes", result)
    s.refuses(1, f"the highest is {top}", "feature", "upgrade", f"fluxmq.version={top + 1}", "--yes")
    s.refuses(1, "INVALID_UPDATE_VERSION", "feature", "downgrade", "fluxmq.version=1", "--yes")
    s.refuses(1, "did you mean fluxmq.version?", "feature", "upgrade", "fluxmq.verison")
    s.refuses(2, "expected FEATURE=LEVEL", "feature", "downgrade", "transaction.version")
    s.refuses(1, "cannot be lowered", "feature", "upgrade", "fluxmq.version=19", "--yes")
    s.refuses(1, "needs `fluxmq feature downgrade`", "feature", "upgrade", "transaction.version=1", "--yes")
    s.refuses(1, "add --yes", "feature", "downgrade", "transaction.version=1")
    check(level("transaction.version") == 2, "a plan changes no level")
    s.succeeds("transaction.version is lowered", "feature", "downgrade", "--feature", "transaction.version=1", "--yes")
    check(level("transaction.version") == 1, "to 1")
    s.succeeds("and raised", "feature", "upgrade", "transaction.version", "--yes")
    check(level("transaction.version") == 2, "to its highest level")


def deleting(s):
    def starts():
        (topic,) = json.loads(s.run("topic", "describe", "old", "--json").stdout)
        return [p["start_offset"] for p in topic["partitions"]]

    s.c.create("old", replicas=[[1], [2]])
    s.c.create("keyed", replicas=[[1]], configs={"cleanup.policy": "compact"})
    write(s, "old", 0, 5)
    write(s, "old", 1, 2)
    s.succeeds("a group has read one record", "group", "reset", "slow", "--topic", "old:0", "--to-offset", 1, "--yes")
    s.succeeds("another has read all", "group", "reset", "fast", "--topic", "old", "--to-latest", "--yes")
    delete = ("topic", "delete-records", "old")
    s.refuses(2, "say which records", *delete, "--yes")
    s.refuses(2, "exclude each other", *delete, "--to-end", "--before-offset", 1, "--yes")
    s.refuses(1, "old-1 ends at offset 2", *delete, "--before-offset", 3, "--yes")
    s.refuses(1, "its partitions are 0 to 1", *delete, "--partition", 2, "--to-end", "--yes")
    s.refuses(1, "cleanup.policy=compact", "topic", "delete-records", "keyed", "--to-end", "--yes")
    s.refuses(1, "add --yes", *delete, "--to-end")
    plan = s.succeeds("the plan of a deletion", *delete, "--before-time", "2026-01-31T14:30:00Z", "--dry-run")
    check(plan["records"] == 5 and plan["groups"] == [{"group": "slow", "unread": 4}],
          "it counts the records, and names the group that has not read them", plan)
    future = s.run(*delete, "--before-time", "2200-01-01T00:00:00Z", "--dry-run")
    check("is in the future" in future.stderr, "a time in the future gets a warning", future)
    check(starts() == [0, 0], "nothing is deleted so far")
    for bound, wanted in [(("--partition", 0, "--before-offset", 2), [2, 0]), (("--before-offset", 1), [2, 1]),
                          (("--before-time", "2026-01-31T14:30:00Z"), [3, 2]), (("--to-end",), [5, 2])]:
        s.succeeds(f"deleting with {bound}", *delete, *bound, "--yes")
        check(starts() == wanted, f"the partitions start at {wanted}", starts())


def start_slowly(s, *words):
    process = subprocess.Popen(s.words(*words, "--throttle", 1, "--yes"), stdout=subprocess.DEVNULL)
    try:
        patiently(lambda: s.moving() or process.poll() is not None, s.c.patience)
        s.refuses(1, "orders-0 is still moving", "partition", "move", TOPIC, "-p", 1, "--replicas", 5, "--yes")
        for command in ("drain", "decommission"):
            s.refuses(1, "orders-0 is still moving", "node", command, 5, "--dry-run")
        check(process.poll() is None, "the command waits while the new replica is not in sync")
    finally:
        process.kill()
        process.wait()


def moving(s):
    s.c.create(TOPIC, replicas=[[1], [2], [3]])
    write(s, TOPIC, 0, 4)
    move = ("partition", "move", TOPIC, "--partition", 0, "--replicas")
    s.refuses(2, "different brokers", *move, "2,2", "--yes")
    s.refuses(1, "1, 2, 3, 4, 5", *move, "2,7", "--yes")
    s.refuses(1, "add --yes", *move, "2")
    start_slowly(s, *move, "1,4")
    (row,) = s.succeeds("the moves are listed", "partition", "moves")
    check(row["adding"] == [4] and row["copied_bytes"] < row["size_bytes"], "with their progress", row)
    plan = s.run(*move, "1,4", "--dry-run").stdout
    check("running at 1 B/s. This command takes over, at 50" in plan, "a plan says that it changes a throttle", plan)
    s.refuses(2, "or give --all", "partition", "cancel", "--yes")
    s.refuses(1, "add --yes", "partition", "cancel", "--all")
    s.succeeds("the move is cancelled", "partition", "cancel", TOPIC, "--yes")
    check(not s.moving() and list(described(s, TOPIC)[TOPIC, 0].replicas) == [1], "the old replica stays")
    check(not s.throttles(), "the throttles of the killed command are gone", s.throttles())
    s.succeeds("a partition moves", *move, "2", "--throttle", 0, "--yes")
    check(list(described(s, TOPIC)[TOPIC, 0].replicas) == [2], "to the given broker")


def deleted_while_moving(s):
    s.c.create("doomed", replicas=[[1]])
    write(s, "doomed", 0, 4)
    words = s.words("partition", "move", "doomed", "-p", 0, "--replicas", 2, "--throttle", 1, "--yes")
    with subprocess.Popen(words, stdout=subprocess.DEVNULL, stderr=subprocess.PIPE, text=True) as process:
        try:
            patiently(lambda: s.moving() or process.poll() is not None, s.c.patience)
            s.succeeds("a topic is deleted while it moves", "topic", "delete", "doomed", "--yes")
            errors = process.communicate(timeout=s.c.patience)[1]
        finally:
            process.kill()
    check(process.returncode == 1 and "doomed was deleted" in errors, "the move is no success", errors)
    check(not s.throttles(), "and leaves no throttle", s.throttles())


def cancelled_by_another(s):
    s.c.create("both", replicas=[[1], [1]])
    for partition in (0, 1):
        write(s, "both", partition, 4)
    words = s.words("partition", "move", "both", "-p", "0,1", "--replicas", 2, "--throttle", 1, "--yes")
    with subprocess.Popen(words, stdout=subprocess.DEVNULL, stderr=subprocess.PIPE, text=True) as process:
        try:
            patiently(lambda: len(s.moving()) == 2, s.c.patience)
            s.succeeds("another command cancels two moves", "partition", "cancel", "both", "--yes")
            warning = process.stderr.readline()
        finally:
            process.kill()
    check("move of both-0 and others" in warning, "the first command names the first of them", warning)


def replication_factor(s):
    alter = ("topic", "alter", TOPIC, "--replication-factor")
    s.refuses(1, "fewer than 6 brokers", *alter, 6, "--yes")
    s.refuses(2, "exclude each other", *alter, 3, "--partitions", 9, "--yes")
    for factor in (3, 2):
        plan = s.succeeds(f"the replication factor becomes {factor}", *alter, factor, "--throttle", 0, "--yes")
        check(sum(p["copy_bytes"] for p in plan["partitions"]) == plan["copy_bytes"], "the rows add up", plan)
        now = described(s, TOPIC).values()
        check(all(len(p.replicas) == len({RACKS[i] for i in p.isr}) == factor for p in now),
              "each replica is in sync, and in a rack of its own", now)
    s.refuses(1, "below min.insync.replicas=2", *alter, 1, "--yes")
    s.refuses(1, "below min.insync.replicas=2", "partition", "move", TOPIC, "-p", 0, "--replicas", 2, "--yes")


def elections(s):
    def partition():
        return described(s, "pair")["pair", 0]

    def stop(i):
        """Metadata lists a stopped node until it is fenced."""
        s.c.stop(i)
        patiently(lambda: i not in s.registered(fenced=False), s.c.patience)

    s.c.create("pair", replicas=[[4, 5]], configs={"min.insync.replicas": "1"})
    unclean = ("partition", "elect", "pair", "--unclean")
    s.refuses(2, "or give --all", "partition", "elect", "--yes")
    check(not s.succeeds("no election is needed", *unclean)["partitions"], "which is no error")
    stop(4)
    patiently(lambda: list(partition().isr) == [5], s.c.patience)
    s.refuses(1, "pair-0: its preferred replica is down", "partition", "elect", "pair", "--yes")
    s.c.start([4])
    s.c.wait_in_sync()
    s.succeeds("a preferred election", "partition", "elect", "--all", "--yes")
    check(all(p.leader == p.replicas[0] for p in s.partitions()), "every first replica leads")

    write(s, "pair", 0, 2)
    stop(5)
    patiently(lambda: list(partition().isr) == [4], s.c.patience)
    write(s, "pair", 0, 3)
    stop(4)
    patiently(lambda: partition().leader < 0, s.c.patience)
    s.refuses(1, "none of its replicas can lead", *unclean, "--yes")
    s.c.start([5])
    (row,) = s.succeeds("the plan of an unclean election", *unclean, "--dry-run")["partitions"]
    check((row["waits_for"], row["candidates"], row["end_offsets"]) == ([4], [5], [2]), "it says what is lost", row)
    s.refuses(1, "add --yes to elect these leaders and give up those records", *unclean)
    check(partition().leader < 0, "a plan elects no leader")
    s.succeeds("an unclean election", *unclean, "--partition", 0, "--yes")
    check(partition().leader == 5, "the candidate leads")


def test_procedures(fluxmq):
    properties = {**SLOW, "auto.leader.rebalance.enable": "false", "replica.fetch.wait.max.ms": 50}
    with Cluster(fluxmq=fluxmq, properties=properties) as cluster:
        for i, rack in RACKS.items():
            (cluster.nodes.get(i) or cluster.add(i)).properties["broker.rack"] = rack
        cluster.start()
        site = Site(fluxmq, cluster)
        for step in (features, deleting, moving, deleted_while_moving, cancelled_by_another, replication_factor,
                     elections):
            step(site)
