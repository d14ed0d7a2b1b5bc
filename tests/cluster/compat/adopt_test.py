"""Takes over a data directory that Apache Kafka wrote: every record must be served as before.

    ./dev test adopt [--plant]

Kafka writes topics in every codec, idempotently, with keys, one with deleted records, one with
settings of its own, is started again, which begins new leader epochs, and stops cleanly. fluxmq
starts on the same directory with --adopt-log-dirs. What kcat reads (partition, offset, timestamp,
key, value) must be the same lines, topic ids and settings too, and what a group has committed;
then more is written, and a kill -9 loses nothing. A directory that was not stopped cleanly, or
without the flag, is refused.
"""
import contextlib
import os
import shutil
import subprocess
import time

import pytest

from tests.runner.options import Option, sizes
from tests.support.harness.wire import groups
from tests.support.harness.wire import kafka as wire
from tests.support.harness.broker import Broker, NotReady
from tests.support.harness.checks import check
from tests.support.harness.stock_tools import TOOLS, ToolRunner
from tests.support.harness.toolchains import SHORT_LIVED_JVM

OPTIONS = {"restarts": Option(2, "how often Apache Kafka is restarted"),
           "plant": Option(False, "lose a record before comparing: must fail")}
CODECS = ("none", "gzip", "snappy", "lz4", "zstd")
PARTITIONS = 3
RECORDS = 3000


def kcat(bootstrap, *args, given=None):
    p = subprocess.run(["kcat", "-q", "-b", bootstrap, *args], input=given, stdout=subprocess.PIPE,
                       stderr=subprocess.PIPE, timeout=120)
    if p.returncode != 0:
        raise SystemExit("kcat %s: %s" % (" ".join(args), p.stderr.decode()))
    return p.stdout


def read_all(bootstrap, topic):
    out = kcat(bootstrap, "-C", "-t", topic, "-o", "beginning", "-e", "-X", "fetch.wait.max.ms=10",
               "-f", "%p %o %T %K %k %S %s\n")
    return sorted(out.split(b"\n"))


def write(bootstrap, topic, codec, first, count):
    lines = "".join("key-%d:value %d of %s\n" % (i % 97, i, topic) for i in range(first, first + count))
    kcat(bootstrap, "-P", "-t", topic, "-K:", "-z", codec, "-X", "enable.idempotence=true", given=lines.encode())


def kafka_topics(tools, bootstrap, *args):
    class_name, option = TOOLS["topics"]
    code, out, err = tools.run(class_name, "", [option, bootstrap, *args])
    assert code == 0, out + err
    return out


def describe(tools, bootstrap):
    """Topic, id, partition count and settings, as kafka-topics prints them."""
    out = kafka_topics(tools, bootstrap, "--describe", "--exclude-internal")
    return sorted(line.split("\tReplicationFactor")[0] + "|" + ",".join(sorted(
        c for c in line.split("Configs: ")[1].split(",") if c and not c.startswith("min.insync")))
        for line in out.split("\n") if line.startswith("Topic: ") and "Configs:" in line)


def fill(b, tools):
    topics = ["t-" + c for c in CODECS] + ["deleted", "settings"]
    for t in topics:
        settings = ["--config", "cleanup.policy=compact,delete", "--config", "retention.ms=86400000",
                    "--config", "segment.bytes=1048576"] if t == "settings" else []
        kafka_topics(tools, b.bootstrap, "--create", "--topic", t, "--partitions", str(PARTITIONS), *settings)
        write(b.bootstrap, t, t[2:] if t.startswith("t-") else "lz4", 0, RECORDS)
    with b.connect() as c:
        wire.delete_records(c, [("deleted", [(0, 100), (1, 333)])])
    return topics


def commit(b, offsets):
    """As a consumer without a group's membership does, once Kafka has made its topic for it."""
    deadline = time.monotonic() + 60
    with b.connect() as c:
        while (groups.find_coordinators(c, ["readers"])["readers"][0] or
               any(groups.commit(c, "readers", offsets, metadata="by hand").values())):
            if time.monotonic() > deadline:
                raise SystemExit("Kafka takes no commit")
            time.sleep(0.2)


def refused(b, reason, what):
    """It must end by itself, and say why."""
    try:
        b.start()
        check(False, what, "it started")
    except NotReady as e:
        check(b.ended() == 2 and reason in b.log_since_start(), what, e)
    b.kill()


@pytest.mark.kafka
@pytest.mark.heavy
@sizes(short={"restarts": 1}, long={})
def test_a_kafka_directory_is_adopted(options):
    flags = " ".join(flag for flag in SHORT_LIVED_JVM if not flag.endswith("GC"))  # Broker chooses the collector.
    os.environ["JDK_JAVA_OPTIONS"] = flags
    with contextlib.closing(ToolRunner(options.kafka)) as tools, Broker(kafka=options.kafka) as k:
        k.start(timeout=240)
        topics = fill(k, tools)
        for i in range(options.restarts):
            k.stop()
            k.start(timeout=240)
            for t in topics:
                write(k.bootstrap, t, "lz4", RECORDS + i * 100, 100)
        commit(k, {("t-none", 0): 5, ("t-none", 1): 6, ("t-gzip", 2): 7})
        commit(k, {("t-none", 0): 400})
        before = {t: read_all(k.bootstrap, t) for t in topics}
        described = describe(tools, k.bootstrap)
        k.stop()
        if options.plant:
            before["t-gzip"].pop()
        with Broker(fluxmq=options.fluxmq, log_dirs=k.log_dirs) as f:
            refused(f, "--adopt-log-dirs takes it over", "without --adopt-log-dirs it is refused")
            f.properties["adopt.log.dirs"] = "true"
            marker = os.path.join(k.log_dirs[0], ".kafka_cleanshutdown")
            os.rename(marker, marker + ".aside")
            refused(f, "only a cleanly stopped data directory", "not stopped cleanly, it is refused")
            os.rename(marker + ".aside", marker)
            f.start()
            for t in topics:
                after = read_all(f.bootstrap, t)
                check(after == before[t], "%s: %d records as before" % (t, len(before[t]) - 1),
                      "%d lines instead of %d" % (len(after), len(before[t])))
            now = describe(tools, f.bootstrap)
            check(now == described, "topic ids, partitions and settings", "%s\n%s" % (described, now))
            with f.connect() as c:
                found = groups.fetch(c, "readers", metadata=True)
            check(found == (0, {("t-none", 0): (0, 400, "by hand"), ("t-none", 1): (0, 6, "by hand"),
                                ("t-gzip", 2): (0, 7, "by hand")}),
                  "a group reads on where it had committed", str(found))
            for t in topics:
                write(f.bootstrap, t, "zstd", RECORDS + 200, 500)
            more = {t: read_all(f.bootstrap, t) for t in topics}
            check(all(set(before[t]) <= set(more[t]) and len(more[t]) == len(before[t]) + 500 for t in topics),
                  "500 more written to each", str({t: (len(before[t]), len(more[t])) for t in topics}))
            f.kill()
            del f.properties["adopt.log.dirs"]
            f.start()
            check(all(read_all(f.bootstrap, t) == more[t] for t in topics), "a kill -9 loses none of it")
            told = f.log_tail(200) if hasattr(f, "log_tail") else ""
            check("__cluster_metadata" in open(f.log_path).read(), "internal folders are named and left alone", str(told))
            f.kill()
            shutil.rmtree(os.path.join(k.log_dirs[0], "fluxmq-raft"))
            os.unlink(os.path.join(k.log_dirs[0], "meta.properties"))
            f.properties["adopt.log.dirs"] = "true"
            f.start()
            now = "\n".join(describe(tools, f.bootstrap))
            check("Topic: settings" in now and "retention.ms" not in now,
                  "after a loss of the metadata, Kafka's outdated retention does not return", now)
