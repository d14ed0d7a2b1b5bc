"""`fluxmq produce` and `fluxmq consume` with files, ranges, patterns, blocked pipes and other clients' members."""

import contextlib
import json
import os
import pty
import signal
import subprocess
import tempfile
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

from tests.cluster.operations.tool import PATIENCE, Tool, ToolForKafka, numbered
from tests.support.harness.wire import groups as group_wire
from tests.support.harness.wire import txn as txn_wire
from tests.support.harness.broker import Broker
from tests.support.harness.checks import check
from tests.support.harness.wait import check_soon, patiently


@contextlib.contextmanager
def running(command, stdout=subprocess.PIPE):
    with subprocess.Popen(command, stdout=stdout) as process:
        try:
            yield process
        finally:
            process.kill()


def described(t, group):
    done = t.run("group", "describe", group, "--json")
    return json.loads(done.stdout)[0] if done.stdout.startswith(b"[\n") else {"members": []}


def shares(t, group):
    return sorted(m["partition_count"] for m in described(t, group)["members"])


def committed(broker, group, topic):
    with broker.connect() as conn:
        return group_wire.fetch(conn, group, [(topic, 0)])[1].get((topic, 0), (0, -1))[1]


def warns(t, expected, text, *words, given=b""):
    done = t.run(*words, given=given)
    check(done.returncode == 0 and expected in (None, done.stdout) and text.encode() in done.stderr, text, done)


def files(t, _):
    t.out("topic", "create", "files", "-p", "1")
    contents = {"binary": b"\xff\xfe\x00\r\n\n" + bytes(range(256)), "empty": b"", "large": b"x" * 2000000}
    with tempfile.TemporaryDirectory() as folder:
        binary, empty, large = paths = [f"{folder}/{name}" for name in contents]
        for path, content in zip(paths, contents.values(), strict=True):
            Path(path).write_bytes(content)
        t.refuses(1, "No such file", "produce", "files", "--file", binary, f"{folder}/missing")
        t.refuses(1, "Is a directory", "produce", "files", "--file", binary, folder)
        t.refuses(2, "write `< FILE` for a record for each line", "produce", "files", binary)
        t.refuses(2, "write --file once", "produce", "files", "--file", binary, "--file", empty, large)
        t.refuses(2, "exclude each other", "produce", "files", "--file", binary, "-K", ":")
        t.out("produce", "files", "-k", "k", "--file", binary, empty, "-", given=b"a\nb\n")
        t.refuses(1, f"only file 1 was written (file 2 is {large})",
                  "produce", "files", "--file", empty, "--file", large)
    check(t.out("consume", "files", "-e", "-f", "<%k|%v>") == b"<k|" + contents["binary"] + b"><k|><k|a\nb\n><null|>",
          "each file is one record")
    warns(t, None, "skipped 2 empty lines", "produce", "files", "-K", ":", given=b"\na:b\r\n\r\n")
    warns(t, None, "converted from UTF-16", "produce", "files", given="a\n".encode("utf-16"))
    warns(t, None, "lone CR", "produce", "files", given=b"a\rb\n")
    warns(t, None, "line 2 starts with a byte order mark", "produce", "files", given=b"\xef\xbb\xbfa\n" * 2)


def ranges(t, _):
    t.out("topic", "create", "ranged", "-p", "1", "-c", "retention.ms=-1")
    t.out("produce", "ranged", "--input", "json",
          given=b"".join(b'{"value":"%d","timestamp":%d}\n' % (n, 1700000000000 + 1000 * n) for n in range(10)))
    for text, first, last in [("2:5", 2, 4), (":2", 0, 1), ("-3:end", 7, 9), ("-3:-1", 7, 8),
                              ("@2023-11-14T22:13:21Z:@1700000003000", 1, 2)]:
        check(t.out("consume", "ranged", "--offset", text) == numbered(first, last), f"--offset {text}")
    warns(t, b"8\n9\n", "offset 50 does not exist yet", "consume", "ranged", "-o", "8:50")
    t.refuses(2, "ends before it starts", "consume", "ranged", "-o", "5:2")
    t.refuses(2, "the older time comes first", "consume", "ranged", "--from-time", "1h", "--until-time", "2h")
    t.refuses(2, "only one end", "consume", "ranged", "-o", "2:5", "--until-time", "1h")


def patterns(t, _, *options):
    prefix = "shared" if options else "alone"
    t.out("topic", "create", f"{prefix}-a", f"not-{prefix}-a", "-p", "1")
    for topic in (f"not-{prefix}-a", f"{prefix}-a"):
        t.out("produce", topic, given=b"old\n")
    t.refuses(1, "no topic matches", "consume", "--pattern", prefix, "-e", *options)
    check(b"write .* for any text" in t.run("consume", "--pattern", f"{prefix}-*", "-e", *options).stderr,
          "a pattern of the shell gets a note")
    t.refuses(2, "for a regular expression, use --pattern", "consume", f"{prefix}-.*", *options)
    t.refuses(2, "expected a regular expression", "consume", "--pattern", "*")
    with running(t.command("consume", "--pattern", f"{prefix}-.*", "-o", "-1", "-n", "4", *options)) as reader:
        check(reader.stdout.readline() == b"old\n", "a pattern matches whole names")
        t.out("topic", "create", f"{prefix}-b", "-p", "1")
        t.out("produce", f"{prefix}-b", given=numbered(1, 3))
        check(reader.communicate(timeout=PATIENCE)[0] == numbered(1, 3), "a new topic is read from its beginning")


def recreate(t, topic, lines):
    t.out("topic", "delete", topic, "--yes")
    t.out("topic", "create", topic, "-p", "1")
    t.out("produce", topic, given=lines)


def recreated_topic(t, _, topic, *options):
    """The reader is stopped meanwhile, so it never finds the topic missing."""
    t.out("topic", "create", topic, "-p", "1")
    t.out("produce", topic, given=numbered(1, 3))
    with running(t.command("consume", topic, "--from-beginning", "-n", "5", *options)) as reader:
        check(b"".join(reader.stdout.readline() for _ in range(3)) == numbered(1, 3), "the first topic is read")
        reader.send_signal(signal.SIGSTOP)
        recreate(t, topic, numbered(11, 15))
        reader.send_signal(signal.SIGCONT)
        check(reader.stdout.read() == numbered(11, 12), "a recreated topic is read from its beginning")


def recreated_at_the_prompt(t, _, topic, *words):
    t.out("topic", "create", topic, "-p", "1")
    t.out("produce", topic, given=numbered(1, 3))
    ours, theirs = pty.openpty()
    with subprocess.Popen(t.command(*words), stdin=theirs, stdout=theirs, stderr=theirs) as process:
        os.close(theirs)
        shown = b""
        while b"[y/N]" not in shown:
            shown += os.read(ours, 65536)
        recreate(t, topic, numbered(11, 15))
        os.write(ours, b"y\n")
        check(process.wait(PATIENCE) == 1, f"the plan of {words[1]} is not applied to a recreated topic")
    os.close(ours)


def deleted_match(t, _):
    """The full pipe keeps the member from finding the topic missing before it has to commit."""
    t.out("topic", "create", "match-gone", "match-stays", "-p", "1")
    t.out("produce", "match-stays", given=numbered(1, 100000))
    with running(t.command("consume", "-r", "match-.*", "-g", "match", "--from-beginning", "-n", "100000")) as reader:
        line = reader.stdout.readline()
        t.out("topic", "delete", "match-gone", "--yes")
        check(line + reader.stdout.read() == numbered(1, 100000) and reader.wait(PATIENCE) == 0,
              "a member goes on if one topic of its pattern is deleted")


def last_offsets(t, broker):
    t.out("topic", "create", "marked", "-p", "1")
    with broker.connect() as conn:
        patiently(lambda: txn_wire.find_coordinator(conn, "marker")[0] == 0, PATIENCE)
        producer = patiently(lambda: (found := txn_wire.init(conn, "marker", 600000))[0] == 0 and found[1], PATIENCE)
        txn_wire.add_partitions(conn, producer, [("marked", 0)])
        txn_wire.produce(conn, producer, ("marked", 0), 0, b"committed")
        txn_wire.end(conn, producer, True)
    patiently(lambda: t.out("consume", "marked", "-e"), PATIENCE)
    check(t.out("consume", "marked", "-o", "-1", "-e") == b"committed\n", "a marker does not count as a record")
    t.out("produce", "marked", given=b"plain\n")
    done = t.run("consume", "marked", "-o", "-1", "-e")
    check((done.stdout, done.stderr) == (b"plain\n", b""), "without a gap, there is no note", done)


def offsets_outside_the_log(t, broker):
    t.out("topic", "create", "trimmed", "-p", "1")
    t.out("produce", "trimmed", given=numbered(1, 10))
    t.out("group", "reset", "behind", "--topic", "trimmed", "--to-offset", "2", "--yes")
    t.out("topic", "delete-records", "trimmed", "--before-offset", "7", "--yes")
    group = described(t, "behind")
    check((group["lag"], group.get("deleted_unread")) == (8, 5), "the deleted part of the lag is named", group)
    check(b"5 records were deleted" in t.out("group", "describe", "behind"), "also in the text")
    with broker.connect() as conn:
        group_wire.commit(conn, "behind", {("trimmed", 0): 50})
    check(b"beyond the end of trimmed-0" in t.out("group", "describe", "behind"), "a lag of 0 may hide a wrong offset")


def open_transaction(t, broker):
    t.out("topic", "create", "held", "-p", "1")
    t.out("produce", "held", given=b"before\n")
    with broker.connect() as conn:
        patiently(lambda: txn_wire.find_coordinator(conn, "holder")[0] == 0, PATIENCE)
        producer = patiently(lambda: (found := txn_wire.init(conn, "holder", 600000))[0] == 0 and found[1], PATIENCE)
        txn_wire.add_partitions(conn, producer, [("held", 0)])
        txn_wire.produce(conn, producer, ("held", 0), 0, b"pending")
    t.out("produce", "held", given=b"after\n")
    warns(t, b"before\n", "an open transaction hides offsets 1 to 2 of held-0", "consume", "held", "-e")
    warns(t, b"", "hides offsets 2 to 2", "consume", "held", "-o", "2", "--timeout-ms", "1")


def blocked_pipe(t, broker):
    """The reader takes one line, and then nothing until after the signal."""
    t.out("topic", "create", "blocked", "-p", "1")
    t.out("produce", "blocked", given=numbered(1, 100000))
    with running(t.command("consume", "blocked", "-g", "blocked", "--from-beginning")) as reader:
        printed = reader.stdout.readline()
        check_soon(lambda: committed(broker, "blocked", "blocked") > 0,
                   "a member commits while its reader is blocked", pause=0.2)
        reader.send_signal(signal.SIGINT)
        check(reader.wait(PATIENCE) == 0, "Ctrl-C ends it")
        printed += reader.stdout.read()
    check(printed + t.out("consume", "blocked", "-g", "blocked", "-e") == numbered(1, 100000),
          "it has committed exactly the lines that it wrote")


def rebalance_while_blocked(t, _):
    t.out("topic", "create", "halves", "-p", "2")
    t.out("produce", "halves", given=numbered(1, 100000))
    command = t.command("consume", "halves", "-g", "halves", "--until-end")
    with running(command) as first:
        line = first.stdout.readline()
        with running(command) as second, ThreadPoolExecutor() as pool:
            check_soon(lambda: shares(t, "halves") == [1, 1],
                       "a member with a full pipe takes part in a rebalance", pause=0.2)
            printed = line + b"".join(pool.map(lambda reader: reader.stdout.read(), (first, second)))
    check(sorted(map(int, printed.split())) == list(range(1, 100001)), "the two members print each record once")


def closed_pipe(t, _):
    t.out("topic", "create", "quiet", "-p", "1")
    with running(t.command("consume", "quiet")) as reader:
        reader.stdout.close()
        check(reader.wait(PATIENCE) == 0, "a closed pipe ends the command while no record comes")
    t.out("produce", "quiet", given=b"x\n")
    with open("/dev/full", "wb") as full, running(t.command("consume", "quiet", "-g", "full", "-e"), full) as reader:
        check(reader.wait(PATIENCE) == 1, "a full disk is a failure")
    check(t.out("consume", "quiet", "-g", "full", "-e") == b"x\n", "the unwritten record is not committed")


def foreign_member(t, broker, strategy, leads):
    """The member that joins first leads the group."""
    name = f"{strategy}-{leads}"
    t.out("topic", "create", name, "-p", "4")
    kcat = ["kcat", "-q", "-b", broker.bootstrap, "-X", f"partition.assignment.strategy={strategy}",
            "-X", "heartbeat.interval.ms=100", "-G", name, name]
    ours = t.command("consume", name, "-g", name)
    with running(ours if leads else kcat):
        patiently(lambda: shares(t, name) == [4], PATIENCE, 0.2)
        with running(kcat if leads else ours):
            check_soon(lambda: shares(t, name) == [2, 2],
                       f"it {'leads' if leads else 'joins'} a group with {strategy}", pause=0.2)


SCENARIOS = {
    **{s.__name__: (s,) for s in (files, ranges, patterns, open_transaction, blocked_pipe, rebalance_while_blocked,
                                  closed_pipe, deleted_match, last_offsets, offsets_outside_the_log)},
    "patterns_in_a_group": (patterns, "-g", "matching"),
    "recreated_topic": (recreated_topic, "reborn"),
    "recreated_topic_in_a_group": (recreated_topic, "reborn-shared", "-g", "reborn"),
    "prompt_of_delete_records": (recreated_at_the_prompt, "asked-1", "topic", "delete-records", "asked-1", "--to-end"),
    "prompt_of_reset": (recreated_at_the_prompt, "asked-2", "group", "reset", "asked", "--topic", "asked-2",
                        "--to-latest"),
    **{f"{role}_{strategy}": (foreign_member, strategy, role == "leads")
       for strategy in ("roundrobin", "cooperative-sticky") for role in ("leads", "joins")},
}
PROPERTIES = {"group.initial.rebalance.delay.ms": 0, "offsets.topic.num.partitions": 1,
              "transaction.state.log.num.partitions": 1}


def play(name, fluxmq, broker):
    scenario, *arguments = SCENARIOS[name]
    scenario((ToolForKafka if broker.jars else Tool)(fluxmq, broker.bootstrap), broker, *arguments)


@pytest.mark.light
@pytest.mark.parametrize("name", SCENARIOS)
def test_scenario(fluxmq, name):
    with Broker(fluxmq=fluxmq, properties=PROPERTIES) as broker:
        play(name, fluxmq, broker.start())


@pytest.mark.slow
@pytest.mark.kafka
def test_against_kafka(fluxmq, kafka):
    with Broker(kafka=kafka, properties=PROPERTIES) as broker, ThreadPoolExecutor(len(SCENARIOS)) as pool:
        broker.start(timeout=2 * PATIENCE)
        list(pool.map(lambda name: play(name, fluxmq, broker), SCENARIOS))
