"""The admin commands against real nodes: topics, records, groups, rights, transactions and bad input."""

import json
import signal
import socket
import subprocess
import tempfile
from pathlib import Path

import pytest

from tests.cluster.operations.tool import PATIENCE, Tool, ToolForKafka, numbered
from tests.support.harness.wire import groups as group_wire
from tests.support.harness.wire import txn as txn_wire
from tests.support.harness.broker import Broker, free_ports
from tests.support.harness.checks import check
from tests.support.harness.cluster import Cluster
from tests.support.harness.proxy import FETCH, Cut, Policy, Proxy
from tests.support.harness.wait import check_soon, patiently

DAMAGED = b"the proxy damages this value"
HOSTILE = "evil\x1b]0;title\x07\u202e"


class Damage(Policy):
    """Changes the bytes of DAMAGED in each Fetch response, so that the CRC of their batch is wrong."""

    async def on_answer(self, api, version, frame, connection):
        return frame.replace(DAMAGED, DAMAGED.upper()) if api == FETCH else frame


def topics(t):
    t.out("topic", "create", "orders", "-p", "2", "-c", "retention.ms=900000000")
    t.refuses(1, "already exists", "topic", "create", "orders")
    t.out("topic", "create", "--topic", "orders", "--if-not-exists")
    t.refuses(1, "did you mean retention.ms?", "topic", "create", "x", "-c", "retension.ms=1")
    t.refuses(1, "did you mean orders?", "topic", "describe", "ordres")
    t.refuses(1, "did you mean orders?", "produce", "order", given=b"x\n")
    t.refuses(1, "did you mean orders?", "consume", "Orders")
    check([x["topic"] for x in t.json("topic", "list")] == ["orders"], "no mistake has created a topic")

    t.refuses(1, "add --yes", "topic", "alter", "orders", "-p", "3", "-c", "retention.ms=1000")
    found = t.json("topic", "describe", "orders")[0]
    check((found["partition_count"], found["configs"]) == (2, {"retention.ms": "900000000"}),
          "a shorter retention is not set without --yes", found)
    t.out("topic", "alter", "orders", "--partitions", "3")
    t.refuses(1, "cannot be removed", "topic", "alter", "orders", "--partitions", "1")
    t.out("config", "delete", "--topic", "orders", "retention.ms", "--yes")
    t.out("config", "set", "--topic", "orders", "--add-config", "cleanup.policy=[delete],max.message.bytes=2000")
    t.out("topic", "alter", "orders", "--delete-config", "cleanup.policy,segment.ms", "--yes")
    check_soon(lambda: t.json("topic", "describe", "orders")[0]["configs"] == {"max.message.bytes": "2000"},
               "keys are set and deleted")
    t.refuses(1, "did you mean log.retention.ms?", "config", "set", "log.retension.ms=1")
    t.refuses(1, "use its default log.retention.ms", "config", "set", "--cluster", "retention.ms=1")
    t.refuses(1, "the live brokers are 1", "config", "describe", "--broker", "7")
    t.refuses(1, "the key is not set", "config", "describe", "--broker", "1", "allow.everyone.if.no.acl.found")

    t.out("topic", "create", "doomed", "-c", "min.compaction.lag.ms=5000")
    for risky in ("unclean.leader.election.enable=TRUE", "min.compaction.lag.ms=4999", "delete.retention.ms=1"):
        t.refuses(1, "add --yes", "config", "set", "--topic", "doomed", risky)
    for risky in ("unclean.leader.election.enable=true", "log.cleaner.delete.retention.ms=1"):
        t.refuses(1, "add --yes", "config", "set", "--cluster", risky)
    t.out("config", "set", "--topic", "doomed", "unclean.leader.election.enable=False", "min.compaction.lag.ms=5001",
          "delete.retention.ms=900000000")
    t.refuses(1, "add --yes", "topic", "delete", "doomed")
    t.refuses(1, "does not exist", "topic", "delete", "doomed", "missing", "--yes")
    t.out("topic", "delete", "doomed", "--dry-run")
    check(t.on_terminal("topic", "delete", "doomed", typed=b"\n")[0] == 1, "the prompt's default is no")
    check(b"doomed" in t.out("topic", "list"), "an unconfirmed deletion deletes nothing")
    check(t.on_terminal("topic", "delete", "doomed", typed=b"y\n")[0] == 0, "the prompt takes a yes")
    check_soon(lambda: b"doomed" not in t.out("topic", "list"), "the topic is deleted")


def records(t, broker):
    t.out("topic", "create", "lines", "binary", "copy", "lossy", "-p", "1")
    huge = b"x" * 950000
    t.out("produce", "lines", "-z", "lz4", given=b"\xef\xbb\xbfa\r\n\r\n" + huge + b"\r\nlast")
    check(t.out("consume", "lines", "--until-end") == b"a\n\n" + huge + b"\nlast\n", "a Windows file keeps its lines")
    check(t.out("consume", "lines", "-e", "--offset", "-1", "-f", "%o=%v") == b"3=last", "--offset counts from the end")

    t.out("produce", "binary", "-K", ":", "-H", "h=1", "--null-marker", "-", given=b"k:\x1b[2J\xff\x00\n\xfe:-\n")
    check(t.out("consume", "binary", "-e", "-K", "|") == b"k|\x1b[2J\xff\x00\n\xfe|null\n", "a pipe gets the bytes")
    shown = t.on_terminal("consume", "binary", "-e")
    check(shown == (0, b"\\x1b[2J\\xff\\x00\r\nnull\r\n"), "a terminal gets escapes", shown)
    t.out("produce", "copy", "--input", "json", given=t.out("consume", "binary", "-e", "--json"))
    check([{**r, "topic": "binary"} for r in t.records("copy")] == t.records("binary"), "JSON copies records exactly")
    t.refuses(1, "only line 1 was written", "produce", "copy", "-K", ":", given=b"a:b\nno key\nc:d\n")
    check(len(t.records("copy")) == 3, "the lines after a bad one are not written")

    t.refuses(1, "only lines 1 to 3000 were written", "produce", "orders", "-p", "0",
              given=numbered(1, 3000) + b"y" * 3000 + b"\nafter\n")
    check(t.out("consume", "orders", "-e") == numbered(1, 3000), "batches shrink to max.message.bytes")

    losses = Cut([(1, "answer"), (3, "answer"), (5, "answer")])
    with Proxy(broker.bootstrap, losses) as address:
        Tool(t.binary, address).out("produce", "lossy", given=numbered(1, 100000))
    check(not losses.moments and t.out("consume", "lossy", "-e") == numbered(1, 100000),
          "lost responses neither lose nor duplicate a line", losses.moments)

    t.out("topic", "create", "timed")
    start = t.records("binary")[0]["timestamp"]
    t.out("produce", "timed", "--input", "json",
          given=b"".join(b'{"value":"%d","timestamp":%d}\n' % (n, start + n) for n in range(5)))
    check(t.out("consume", "timed", "--from-time", str(start + 1), "--until-time", str(start + 3)) == b"1\n2\n",
          "a range of time selects records")
    return start


def groups(t, broker, start):
    read = [t.out("consume", "timed", "-g", "billing", "-e", *more) for more in (["-n", "2"], [], [])]
    check(read == [b"0\n1\n", b"2\n3\n4\n", b""], "a group goes on where it stopped", read)
    t.refuses(1, "add --yes", "group", "reset", "billing", "--to-earliest")
    for words, lag in [(["--dry-run", "--to-earliest"], 0), (["--yes", "--to-earliest"], 5),
                       (["--yes", "--shift-by", "2"], 3), (["--yes", "--to-offset", "99"], 0),
                       (["--yes", "--to-datetime", str(start + 4)], 1)]:
        t.out("group", "reset", "billing", *words)
        check_soon(lambda lag=lag: t.json("group", "describe", "billing")[0]["lag"] == lag,
                   f"reset {words[1]}: lag {lag}")
    t.refuses(1, "did you mean billing?", "group", "describe", "biling")

    def shares():
        done = t.run("group", "describe", "pair", "--json")
        return done.returncode == 0 and sorted(m["partition_count"] for m in json.loads(done.stdout)[0]["members"])

    members = [subprocess.Popen(t.command("consume", "orders", "-g", "pair"), stdout=subprocess.PIPE) for _ in "ab"]
    check_soon(lambda: shares() == [1, 2], "two members share three partitions", pause=0.2)
    t.refuses(1, "stop them first", "group", "reset", "pair", "--topic", "orders", "--to-earliest", "--yes")
    t.refuses(1, "stop them first", "group", "delete", "pair", "--yes")
    for member in members:
        member.send_signal(signal.SIGINT)
        member.communicate(timeout=PATIENCE)
    check(shares() == [], "an interrupted member leaves its group")

    with broker.connect() as conn:
        patiently(lambda: group_wire.consumer_join(conn, "modern", "m" * 22, ["orders"]).error == 0, PATIENCE)
    check_soon(lambda: [(g["type"], g["member_count"]) for g in t.json("group", "describe", "modern")]
               == [("consumer", 1)], "a group of the consumer protocol is described")
    check_soon(lambda: [(len(g["offsets"]), g["lag"], g["known_lag"]) for g in t.json("group", "describe", "modern")]
               == [(3, None, 0)], "the lag of a member that has committed nothing is unknown")

    t.out("group", "reset", HOSTILE, "--topic", "timed", "--to-latest", "--yes")
    check_soon(lambda: HOSTILE in [g["group"] for g in t.json("group", "list")], "JSON keeps a hostile name")
    shown = t.out("group", "list") + t.out("group", "describe") + t.out("group", "list", "--json")
    check(b"evil\\x1b" in shown and not any(c.encode() in shown for c in "\x1b\x07\u202e"), "no output passes it on")
    t.out("group", "delete", HOSTILE, "billing", "--yes")
    check_soon(lambda: [g["group"] for g in t.json("group", "list")] == ["modern", "pair"], "groups are deleted")


def damaged_batch(t, broker):
    t.out("topic", "create", "damaged", "-p", "1")
    t.out("produce", "damaged", given=b"a\nb\n")
    t.out("produce", "damaged", given=DAMAGED)
    with Proxy(broker.bootstrap, Damage()) as address:
        runs = [Tool(t.binary, address).run("consume", "damaged", "-g", "careful", "-e") for _ in range(2)]
    check(all(r.returncode == 1 and b"cannot decode the batch at offset 2" in r.stderr for r in runs),
          "a damaged batch stops the consumer", runs)
    check([r.stdout for r in runs] == [b"a\nb\n", b""], "the records before it are committed", runs)


def transactions(t, broker):
    t.out("topic", "create", "paid")
    place = ("paid", 0)
    with broker.connect() as conn:
        patiently(lambda: txn_wire.find_coordinator(conn, "payments")[0] == 0, PATIENCE)
        producer = patiently(lambda: (found := txn_wire.init(conn, "payments", 600000))[0] == 0 and found[1], PATIENCE)
        txn_wire.add_partitions(conn, producer, [place])
        txn_wire.produce(conn, producer, place, 0, b"aborted")
    t.out("produce", "paid", given=b"plain\n")
    check(t.out("consume", "paid", "-e") == b"", "an open transaction holds the consumer back")
    check_soon(lambda: [x["state"] for x in t.json("txn", "list")] == ["Ongoing"], "txn list shows it")
    check(t.json("txn", "describe", "payments")["partitions"] == ["paid-0"], "txn describe names its partition")
    check(0 in [p["transaction_start_offset"] for p in t.json("txn", "producers", "paid")], "txn producers shows it")
    t.refuses(1, "did you mean payments?", "txn", "abort", "payment", "--yes")
    t.refuses(1, "add --yes", "txn", "abort", "payments")
    t.out("txn", "abort", "payments", "--yes")
    check_soon(lambda: t.out("consume", "paid", "-e") == b"plain\n", "the aborted record is hidden")
    check(t.out("consume", "paid", "-e", "--isolation-level", "read_uncommitted") == b"aborted\nplain\n",
          "read_uncommitted shows it")


def rights(t, folder, sasl_address):
    t.out("user", "create", "alice", given=b"secret\r\n")
    check_soon(lambda: len(t.json("user", "list")) == 2, "a user has both mechanisms")
    t.refuses(1, "exists already", "user", "create", "alice", "--password", "other")
    login = folder / "alice.properties"
    login.write_text("security.protocol=SASL_PLAINTEXT\nsasl.mechanism=SCRAM-SHA-512\nsasl.jaas.config=org.apache."
                     'kafka.common.security.scram.ScramLoginModule required username="alice" password="secret";\n')
    alice = Tool(t.binary, sasl_address, "--command-config", login)
    check_soon(lambda: alice.run("topic", "list").returncode == 0, "the new user logs in")
    alice.refuses(1, "TOPIC_AUTHORIZATION_FAILED", "produce", "copy", given=b"x\n")
    t.out("acl", "create", "--allow-principal", "alice", "--operation", "describe", "--topic", "copy")
    check_soon(lambda: b"lacks Write on the topic" in alice.run("produce", "copy", given=b"x\n").stderr,
               "a reader is told which right it lacks")
    t.out("acl", "delete", "--principal", "alice", "--yes")
    Tool(t.binary, sasl_address).refuses(3, "--command-config", "topic", "list")
    t.out("acl", "create", "--allow-principal", "alice", "--producer", "--topic", "co", "--pattern", "prefixed")
    check_soon(lambda: alice.run("produce", "copy", given=b"x\n").returncode == 0, "a grant lets the user produce")
    check_soon(lambda: len(t.json("acl", "list")["acls"]) == 3, "--producer is three ACLs")

    def who_can(operation):
        found = t.json("acl", "who-can", operation, "topic:copy")["allowed"]
        return [x["principal"] for x in found if x["reason"] != "super.users"]

    check((who_can("write"), who_can("read")) == (["User:alice"], []), "who-can follows a prefix")
    acls = t.json("acl", "list")["acls"]
    denial = {**acls[0], "operation": "Write", "permission": "Deny", "principal": "User:*"}
    wanted = [x for x in acls if x["operation"] == "Write"] + [denial]
    file = folder / "acls.json"
    file.write_text(json.dumps({"version": 1, "acls": wanted}, indent=1), encoding="utf-16", newline="\r\n")
    t.refuses(1, "add --yes", "acl", "apply", str(file))
    plan = t.json("acl", "apply", file, "--dry-run")
    check(plan["create"] == [denial] and len(plan["delete"]) == 2 and t.json("acl", "list")["acls"] == acls,
          "apply shows the difference first", plan)
    t.out("acl", "apply", file, "--yes")
    check_soon(lambda: t.json("acl", "list")["acls"] == wanted[::-1], "apply makes the cluster equal to the file")
    check((who_can("write"), who_can("describe")) == ([], ["User:alice"]), "a denial wins and implies nothing")
    t.refuses(2, "not valid JSON", "acl", "apply", "-", "--yes")
    t.out("acl", "delete", "--principal", "User:*", "--yes")
    check_soon(lambda: t.json("acl", "list")["acls"] == wanted[:1], "delete takes only that principal's ACLs")

    t.out("quota", "set", "--user", "alice", "producer_byte_rate=1MiB,consumer_byte_rate=5")
    check_soon(lambda: [q["value"] for q in t.json("quota", "list")] == [5, 1 << 20], "quotas are set")
    t.out("quota", "delete", "--user", "alice", "consumer_byte_rate", "--yes")
    check_soon(lambda: [q["key"] for q in t.json("quota", "list")] == ["producer_byte_rate"], "one quota is deleted")
    t.out("user", "delete", "alice", "--yes")
    check_soon(lambda: alice.run("topic", "list").returncode == 3, "a deleted user cannot log in")


def status_finds_the_cluster(binary, folder, bootstrap):
    file = folder / "client.properties"
    file.write_text(f"bootstrap.servers=PLAINTEXT://{bootstrap},\n")
    for options in (["-b", bootstrap], ["--command-config", file]):
        done = subprocess.run([binary, "status", *options], capture_output=True, timeout=PATIENCE, check=False)
        check(b"1 nodes" in done.stdout, f"status takes its address from {options[0]}", done)


def one_node(binary, jars):
    (sasl_port,) = free_ports(1)
    with Broker(**({"kafka": jars} if jars else {"fluxmq": binary})) as b, tempfile.TemporaryDirectory() as folder:
        sasl = f"{b.host}:{sasl_port}"
        b.properties = {
            "listeners": f"PLAINTEXT://{b.bootstrap},SASL://{sasl},CONTROLLER://{b.host}:{b.controller_port}",
            "advertised.listeners": f"PLAINTEXT://{b.bootstrap},SASL://{sasl}",
            "listener.security.protocol.map": "CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT,SASL:SASL_PLAINTEXT",
            "listener.name.sasl.sasl.enabled.mechanisms": "SCRAM-SHA-512",
            "listener.name.sasl.scram-sha-512.sasl.jaas.config":
                "org.apache.kafka.common.security.scram.ScramLoginModule required;",
            "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
            "super.users": "User:ANONYMOUS", "auto.create.topics.enable": "true",
            "group.initial.rebalance.delay.ms": 0, "offsets.topic.num.partitions": 1,
            "transaction.state.log.num.partitions": 1}
        b.start(timeout=2 * PATIENCE)
        t = (ToolForKafka if jars else Tool)(binary, b.bootstrap)
        topics(t)
        groups(t, b, records(t, b))
        damaged_batch(t, b)
        transactions(t, b)
        rights(t, Path(folder), sasl)
        check([n["role"] for n in t.json("quorum", "describe")["nodes"]] == ["leader"], "the quorum is described")
        t.refuses(1, "not among the voters", "quorum", "remove-voter", "7", "--yes")
        if not jars:
            status_finds_the_cluster(binary, Path(folder), b.bootstrap)
    with socket.socket() as closed:
        closed.bind(("127.0.0.1", 0))
        Tool(binary, f"127.0.0.1:{closed.getsockname()[1]}").refuses(3, "Connection refused", "topic", "list")
    t.refuses(2, "did you mean --partitions?", "topic", "create", "x", "--partitons", "3")
    t.refuses(2, "did you mean consume?", "consumer")
    t.refuses(2, "options go after the command", "--json", "topic", "list")


def test_one_node(fluxmq):
    one_node(fluxmq, None)


@pytest.mark.slow
@pytest.mark.kafka
def test_against_kafka(fluxmq, kafka):
    one_node(fluxmq, kafka)


def test_leader_dies(fluxmq):
    with Cluster(fluxmq=fluxmq, properties={"group.initial.rebalance.delay.ms": 0}) as c, \
            tempfile.NamedTemporaryFile() as output:
        c.start()
        c.create("t")
        c.wait_in_sync()
        t = Tool(fluxmq, c.bootstrap)
        consumer = subprocess.Popen(t.command("consume", "t", "--from-beginning", "-n", "60000"), stdout=output)
        with subprocess.Popen(t.command("produce", "t"), stdin=subprocess.PIPE, stdout=subprocess.DEVNULL) as producer:
            producer.stdin.write(numbered(1, 30000))
            producer.stdin.flush()
            patiently(lambda: Path(output.name).stat().st_size > 0, PATIENCE)
            c.kill(c.leader("t"))
            producer.stdin.write(numbered(30001, 60000))
        check((producer.returncode, consumer.wait(PATIENCE)) == (0, 0), "both commands outlive the leader")
        check(Path(output.name).read_bytes() == numbered(1, 60000), "each line arrives once and in order")
