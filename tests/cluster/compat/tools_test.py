"""The stock Kafka tools against fluxmq: what they print must be what they print against Apache Kafka.

One script of invocations (CASES) is run against a fresh broker. The output of Apache Kafka stands
in tools_golden.txt, recorded by --record; so the comparison needs the tools' jars, but no control
broker. Before comparing, only ports, random ids, times, durations and details of the JDK are
replaced (NORMAL). Every other difference must be told by an entry of tools_differences.txt, with
its reason; an entry that explains nothing is a failure too, so the list cannot rot.

--cluster runs another script, CLUSTER_CASES, on three nodes, with files of its own: where replicas
are, who leads, what is left when a node dies.

API version ranges and features are compared with kafka-4.4.0-apis.txt instead.

    ./dev test compat/tools
    ./dev test compat/tools --kafka-broker LIBDIR            # the control: no difference is allowed
    ./dev test compat/tools --kafka-broker LIBDIR --record   # write the golden files anew
"""

import difflib
import fnmatch
import json
import os
import re
import time
from collections import namedtuple

import pytest

from tests.runner.options import KAFKA_BROKER, Option
from tests.support.harness import broker as brokers
from tests.support.harness import checks
from tests.support.harness import cluster as clusters
from tests.support.harness.wire import kafka as wire
from tests.support.harness.stock_tools import TOOLS, Member, ShareMember, ToolRunner
from tests.support.harness.wait import patiently

OPTIONS = {"cluster": Option(False, "three nodes, and their own cases"),
           "record": Option(False, "write the golden file from what the control printed"),
           "only": Option(None, "only cases whose names match this glob (later cases need earlier ones)"),
           "plant": Option(False, "expect one other character: the run must fail"),
           "show": Option(False, "print every output"),
           "kafka_broker": KAFKA_BROKER}
pytestmark = pytest.mark.kafka

HERE = os.path.dirname(os.path.abspath(__file__))
APIS = os.path.join(HERE, "kafka-4.4.0-apis.txt")

ENDLESS = {"replica-verification": 3}  # runs until it is ended: that many lines are looked at

# name: unique, names the golden section. tool: of TOOLS, or "nodes": see act(), or "members": members
# of groups that live while other cases run, see attend(), or a function that takes the cluster.
# args: {bs} is the bootstrap server, {dir} a directory.
# compare False: its output is looked at in another way (check_apis), or differs by its nature.
# eventually: Kafka lets a changed broker configuration be seen a moment later: asked again for 2 s.
# sort_rows: the tool prints the rows of its one table in a random order, so they are sorted.
Case = namedtuple("Case", "name tool args stdin compare eventually sort_rows")


def case(name, tool, args, stdin="", compare=True, eventually=False, sort_rows=False):
    return Case(name, tool, args.split() if isinstance(args, str) else args, stdin, compare,
                eventually, sort_rows)


READ = "--timeout-ms 20000 "
ALL_FIELDS = ("--formatter-property print.key=true --formatter-property print.offset=true "
              "--formatter-property print.partition=true --formatter-property print.headers=true "
              "--formatter-property print.timestamp=true ")



def group(name, args, **more):
    """A case of kafka-consumer-groups."""
    return case("groups " + name, "consumer-groups", args, **more)


def reset(name, group_id, how, text="--execute"):
    return group("reset " + name, "--reset-offsets --group %s %s %s" % (group_id, how, text))


# With topics of their own, last: Apache Kafka then has a topic __consumer_offsets.
GROUP_CASES = [
    case("groups create topic", "topics", "--create --topic orders --partitions 3"),
    case("groups create another topic", "topics", "--create --topic letters --partitions 1"),
    case("groups produce", "console-producer", "--topic orders --sync --timeout 0 --reader-property "
         "parse.key=true --reader-property key.separator=:",
         "".join("k%d:order %d\n" % (i, i) for i in range(30))),
    case("groups produce another", "console-producer", "--topic letters --sync --timeout 0",
         "".join("letter %d\n" % i for i in range(10))),
    group("list none", "--list"),
    group("describe unknown", "--describe --group nothing"),
    group("delete unknown", "--delete --group nothing"),
    group("validate regex", "--validate-regex order(s|_.*)"),
    group("validate regex wrong", "--validate-regex order(s"),
    # They need a while to start: other groups are busy meanwhile.
    case("groups join", "members", "join --topic orders --group-id live --reset-policy earliest"),
    case("groups join consumer", "members", "join --topic orders --group-id modern --reset-policy "
         "earliest --group-protocol consumer"),
    case("groups join static", "members", "join --topic orders --group-id static --reset-policy "
         "earliest --group-instance-id desk-1 --session-timeout 120000"),
    case("groups console-consumer", "console-consumer", READ + ALL_FIELDS + "--topic letters "
         "--group readers --from-beginning --max-messages 6"),
    case("groups console-consumer goes on", "console-consumer", READ + ALL_FIELDS + "--topic letters "
         "--group readers --from-beginning --max-messages 2"),
    case("groups console-consumer consumer", "console-consumer", READ + ALL_FIELDS + "--topic letters "
         "--group new-readers --from-beginning --max-messages 7 --command-property "
         "group.protocol=consumer"),
    case("groups console-consumer consumer goes on", "console-consumer", READ + ALL_FIELDS + "--topic "
         "letters --group new-readers --max-messages 2 --command-property group.protocol=consumer"),
    case("groups consumer-perf", "consumer-perf", "--topic letters --group measured --num-records 10"),
    case("groups verifiable-consumer", "verifiable-consumer", "--topic letters --group-id verified "
         "--max-messages 10 --reset-policy earliest --verbose"),
    # It is assigned nothing first when it hears of its partition before it has the topic's metadata.
    # What it commits is seen below.
    case("groups verifiable-consumer consumer", "verifiable-consumer", "--topic letters --group-id "
         "new-verified --max-messages 10 --reset-policy earliest --group-protocol consumer",
         compare=False),
    case("groups joined", "members", "committed 30"),
    # what there is
    group("list", "--list"),
    group("list state", "--list --state"),
    group("list state stable", "--list --state stable"),
    group("list type", "--list --type"),
    group("list type consumer", "--list --type consumer"),
    group("list type and state", "--list --type classic --state empty"),
    case("groups of all types", "groups", "--list"),
    case("groups of consumers", "groups", "--list --consumer"),
    case("groups of type classic", "groups", "--list --group-type classic"),
    case("groups of type consumer", "groups", "--list --group-type consumer"),
    case("groups of protocol consumer", "groups", "--list --protocol consumer"),
    case("groups of protocol unknown", "groups", "--list --protocol connect"),
    case("groups of shares", "groups", "--list --share"),
    case("groups of streams", "groups", "--list --streams"),
    *[group("describe %s%s" % (g, how), "--describe --group %s%s" % (g, how))
      for g in ("live", "modern", "static", "readers", "new-readers")
      for how in ("", " --members --verbose", " --state --verbose")],
    group("describe offsets verbose", "--describe --group modern --offsets --verbose"),
    group("describe all", "--describe --all-groups"),
    group("describe all members", "--describe --all-groups --members"),
    group("describe all state", "--describe --all-groups --state"),
    # what a group with members refuses
    reset("live", "live", "--topic orders --to-earliest"),
    reset("live consumer", "modern", "--topic orders --to-earliest"),
    group("delete live", "--delete --group live"),
    group("delete live and empty", "--delete --group modern --group verified"),
    group("delete-offsets live", "--delete-offsets --group live --topic orders"),
    group("delete-offsets live consumer", "--delete-offsets --group modern --topic orders"),
    group("delete-offsets live other topic", "--delete-offsets --group live --topic letters"),
    case("groups leave", "members", "leave"),
    group("describe left", "--describe --group live"),
    group("describe left consumer", "--describe --group modern"),
    group("describe left static", "--describe --group static --members --verbose"),
    # offsets are set
    reset("dry run", "live", "--topic orders --to-earliest", "--dry-run"),
    reset("neither", "live", "--topic orders --to-earliest", ""),
    reset("to earliest", "live", "--topic orders --to-earliest"),
    reset("to latest", "live", "--topic orders:0,1 --to-latest"),
    reset("to offset", "live", "--topic orders:2 --to-offset 4"),
    reset("to offset beyond", "live", "--topic orders:2 --to-offset 400"),
    reset("shift", "live", "--topic orders --shift-by 2"),
    reset("shift back", "live", "--topic orders --shift-by -5"),
    reset("to datetime", "live", "--topic orders --to-datetime 2020-01-01T00:00:00.000"),
    reset("to datetime to come", "live", "--topic orders --to-datetime 2099-01-01T00:00:00.000"),
    reset("by duration", "live", "--topic orders --by-duration PT1H"),
    reset("to current", "live", "--all-topics --to-current"),
    reset("from file", "modern", "--from-file {dir}/reset.csv"),
    reset("export", "modern", "--all-topics --to-current", "--export --dry-run"),
    reset("new group", "made", "--topic letters --to-offset 3"),
    reset("unknown topic", "live", "--topic nothing --to-earliest"),
    reset("unknown partition", "live", "--topic orders:7 --to-earliest"),
    reset("several groups", "readers", "--group new-readers --topic letters --to-earliest"),
    group("describe reset", "--describe --group live"),
    group("describe made", "--describe --group made"),
    group("describe made state", "--describe --group made --state"),
    case("groups console-consumer after reset", "console-consumer", READ + ALL_FIELDS +
         "--topic letters --group made --max-messages 1"),
    # ...and deleted
    group("delete-offsets", "--delete-offsets --group live --topic orders:0,1"),
    group("delete-offsets absent", "--delete-offsets --group live --topic letters"),
    group("delete-offsets unknown topic", "--delete-offsets --group live --topic nothing"),
    group("delete-offsets unknown group", "--delete-offsets --group nothing --topic orders"),
    group("describe deleted offsets", "--describe --group live"),
    group("delete", "--delete --group live"),
    group("delete two", "--delete --group modern --group nothing"),
    group("delete all", "--delete --all-groups"),
    group("list after delete", "--list"),
    case("groups console-consumer consumer pattern", "console-consumer", READ + ALL_FIELDS +
         "--include let.* --group collectors --from-beginning --max-messages 4 --command-property "
         "group.protocol=consumer"),
    case("groups topics", "topics", "--list"),
]

CASES = [
    # topics
    case("topics list none", "topics", "--list"),
    case("topics create", "topics", "--create --topic alpha --partitions 3 --replication-factor 1 "
         "--config retention.ms=3600000 --config segment.bytes=2097152"),
    case("topics create defaults", "topics", "--create --topic plain"),
    case("topics create exists", "topics", "--create --topic alpha --partitions 3"),
    case("topics create if-not-exists", "topics", "--create --if-not-exists --topic alpha"),
    case("topics create bad name", "topics", "--create --topic bad/name"),
    case("topics create dot name", "topics", "--create --topic .."),
    case("topics create long name", "topics", "--create --topic " + "n" * 250),
    case("topics create collision", "topics", "--create --topic with.dot_under --partitions 1"),
    case("topics create collides", "topics", "--create --topic with_dot.under --partitions 1"),
    case("topics create zero partitions", "topics", "--create --topic zero --partitions 0"),
    case("topics create rf too large", "topics", "--create --topic rf --replication-factor 2"),
    case("topics create unknown config", "topics", "--create --topic c --config no.such.key=1"),
    case("topics create bad config", "topics", "--create --topic c --config retention.ms=abc"),
    case("topics create config out of range", "topics", "--create --topic c --config "
         "min.cleanable.dirty.ratio=2"),
    case("topics create small segment", "topics", "--create --topic c --config segment.bytes=10"),
    case("topics create assignment", "topics", "--create --topic assigned --replica-assignment 1,1"),
    case("topics create assignment unknown broker", "topics",
         "--create --topic c --replica-assignment 7"),
    case("topics create compacted", "topics", "--create --topic compacted --config "
         "cleanup.policy=compact"),
    case("topics create metadata", "topics", "--create --topic __cluster_metadata"),
    case("topics list", "topics", "--list"),
    case("topics list exclude-internal", "topics", "--list --exclude-internal"),
    case("topics list pattern", "topics", "--list --topic al.*"),
    case("topics describe", "topics", "--describe"),
    case("topics describe one", "topics", "--describe --topic alpha"),
    case("topics describe unknown", "topics", "--describe --topic nothing"),
    case("topics describe overrides", "topics", "--describe --topics-with-overrides"),
    case("topics describe under-replicated", "topics", "--describe --under-replicated-partitions"),
    case("topics describe unavailable", "topics", "--describe --unavailable-partitions"),
    case("topics describe under-min-isr", "topics", "--describe --under-min-isr-partitions"),
    case("topics describe at-min-isr", "topics", "--describe --at-min-isr-partitions --topic alpha"),
    case("topics alter", "topics", "--alter --topic plain --partitions 4"),
    case("topics alter fewer", "topics", "--alter --topic plain --partitions 2"),
    case("topics alter same", "topics", "--alter --topic plain --partitions 4"),
    case("topics alter unknown", "topics", "--alter --topic nothing --partitions 4"),
    case("topics describe altered", "topics", "--describe --topic plain"),
    case("topics delete", "topics", "--delete --topic assigned"),
    case("topics delete unknown", "topics", "--delete --topic nothing"),
    case("topics delete if-exists", "topics", "--delete --if-exists --topic nothing"),
    # configs
    case("configs topic", "configs", "--describe --entity-type topics --entity-name alpha"),
    case("configs topic all", "configs", "--describe --all --entity-type topics --entity-name alpha"),
    case("configs topics", "configs", "--describe --entity-type topics"),
    case("configs topic unknown", "configs", "--describe --entity-type topics --entity-name nothing"),
    case("configs alter", "configs", "--alter --entity-type topics --entity-name alpha --add-config "
         "max.message.bytes=100000,cleanup.policy=[compact,delete]"),
    case("configs altered", "configs", "--describe --entity-type topics --entity-name alpha"),
    case("configs alter delete", "configs", "--alter --entity-type topics --entity-name alpha "
         "--delete-config cleanup.policy,max.message.bytes"),
    case("configs altered back", "configs", "--describe --entity-type topics --entity-name alpha"),
    case("configs alter unknown key", "configs", "--alter --entity-type topics --entity-name alpha "
         "--add-config no.such.key=1"),
    case("configs alter bad value", "configs", "--alter --entity-type topics --entity-name alpha "
         "--add-config retention.ms=abc"),
    case("configs alter bad enum", "configs", "--alter --entity-type topics --entity-name alpha "
         "--add-config compression.type=rar"),
    case("configs alter delete absent", "configs", "--alter --entity-type topics --entity-name alpha "
         "--delete-config flush.ms"),
    case("configs alter unknown topic", "configs", "--alter --entity-type topics --entity-name nothing "
         "--add-config retention.ms=1000"),
    case("configs broker", "configs", "--describe --entity-type brokers --entity-name 1"),
    case("configs broker all", "configs", "--describe --all --entity-type brokers --entity-name 1"),
    case("configs broker default", "configs", "--describe --entity-type brokers --entity-default"),
    case("configs broker alter", "configs", "--alter --entity-type brokers --entity-name 1 "
         "--add-config log.retention.ms=500000000"),
    case("configs broker altered", "configs", "--describe --entity-type brokers --entity-name 1",
         eventually=True),
    case("configs broker seen by topic", "configs",
         "--describe --all --entity-type topics --entity-name plain", eventually=True),
    case("configs broker alter back", "configs", "--alter --entity-type brokers --entity-name 1 "
         "--delete-config log.retention.ms"),
    case("configs broker default alter", "configs", "--alter --entity-type brokers --entity-default "
         "--add-config message.max.bytes=2000000"),
    case("configs broker default altered", "configs",
         "--describe --entity-type brokers --entity-default", eventually=True),
    case("configs broker default alter back", "configs", "--alter --entity-type brokers "
         "--entity-default --delete-config message.max.bytes"),
    case("configs broker read-only", "configs", "--alter --entity-type brokers --entity-name 1 "
         "--add-config node.id=7"),
    # producing and consuming
    case("console-producer", "console-producer", "--topic alpha --sync --timeout 0 --reader-property "
         "parse.key=true --reader-property key.separator=:", "".join("k%d:value %d\n" % (i, i)
                                                                     for i in range(60))),
    case("console-producer headers", "console-producer", "--topic headers --sync --timeout 0 "
         "--reader-property parse.headers=true --reader-property headers.delimiter=|", "a:1,b:2|one\nc:|two\n"),
    *[case("console-producer " + c, "console-producer", "--topic compressed-%s --sync --timeout 0 "
           "--compression-codec %s" % (c, c), "x" * 64 + "\n" + "second\n")
      for c in ("gzip", "snappy", "lz4", "zstd")],
    case("console-producer unknown topic", "console-producer", "--topic nothing --sync --timeout 0 "
         "--max-block-ms 1500", "lost\n"),
    case("console-producer null key to compacted", "console-producer", "--topic compacted --sync "
         "--timeout 0", "without a key\n"),
    *[case("console-consumer partition %d" % p, "console-consumer", READ + ALL_FIELDS + "--topic alpha "
           "--partition %d --offset earliest --max-messages %d" % (p, n))
      for p, n in ((0, 15), (1, 10), (2, 12))],
    case("console-consumer headers", "console-consumer", READ + ALL_FIELDS + "--topic headers "
         "--partition 0 --offset earliest --max-messages 2"),
    case("console-consumer from offset", "console-consumer", READ + "--topic alpha --partition 1 "
         "--offset 3 --max-messages 4"),
    case("console-consumer unknown partition", "console-consumer", "--timeout-ms 3000 --topic alpha "
         "--partition 9 --offset 0"),
    case("console-consumer read committed", "console-consumer", READ + "--topic alpha --partition 0 "
         "--offset 5 --max-messages 2 --isolation-level read_committed"),
    *[case("console-consumer " + c, "console-consumer", READ + "--topic compressed-%s --partition 0 "
           "--offset earliest --max-messages 2" % c) for c in ("gzip", "snappy", "lz4", "zstd")],
    # offsets
    case("get-offsets", "get-offsets", "--topic alpha"),
    case("get-offsets earliest", "get-offsets", "--topic alpha --time -2"),
    case("get-offsets max timestamp", "get-offsets", "--topic compressed-gzip --time -3"),
    case("get-offsets earliest local", "get-offsets", "--topic alpha --time -4"),
    case("get-offsets tiered", "get-offsets", "--topic alpha --time -5"),
    case("get-offsets pending upload", "get-offsets", "--topic alpha --time -6"),
    case("get-offsets timestamp 0", "get-offsets", "--topic alpha --time 0"),
    case("get-offsets far timestamp", "get-offsets", "--topic alpha --time 99999999999999"),
    case("get-offsets partitions", "get-offsets", "--topic alpha --partitions 0,2"),
    case("get-offsets topic-partitions", "get-offsets", "--topic-partitions alpha:1,plain:0-2"),
    case("get-offsets all", "get-offsets", ""),
    case("get-offsets unknown", "get-offsets", "--topic nothing"),
    # delete-records
    # One partition at a time: what Kafka's tool prints of several is in no order.
    case("delete-records", "delete-records", "--offset-json-file {dir}/delete.json"),
    case("delete-records another", "delete-records", "--offset-json-file {dir}/delete-another.json"),
    case("delete-records beyond", "delete-records", "--offset-json-file {dir}/delete-beyond.json"),
    case("delete-records unknown", "delete-records", "--offset-json-file {dir}/delete-unknown.json "
         "--command-config {dir}/impatient.properties"),
    case("delete-records all", "delete-records", "--offset-json-file {dir}/delete-all.json"),
    case("get-offsets after delete", "get-offsets", "--topic alpha --time -2"),
    case("console-consumer deleted offset", "console-consumer", READ + "--topic alpha "
         "--partition 0 --offset 0 --max-messages 1 --command-property auto.offset.reset=earliest"),
    # log dirs, quorum, cluster
    case("log-dirs", "log-dirs", "--describe"),
    case("log-dirs topic", "log-dirs", "--describe --topic-list alpha --broker-list 1"),
    case("log-dirs unknown broker", "log-dirs", "--describe --broker-list 9"),
    case("metadata-quorum status", "metadata-quorum", "describe --status"),
    case("metadata-quorum replication", "metadata-quorum", "describe --replication"),
    case("metadata-quorum human", "metadata-quorum", "describe --replication --human-readable"),
    case("cluster id", "cluster", "cluster-id --bootstrap-server {bs}"),
    case("cluster endpoints", "cluster", "list-endpoints --bootstrap-server {bs}"),
    case("broker-api-versions", "broker-api-versions", "", compare=False),
    case("features", "features", "describe", compare=False),
    case("features unknown", "features", "upgrade --feature no.such.feature=1"),
    case("features downgrade dry run", "features", "downgrade --dry-run --feature no.such.feature=0"),
    # load tools: their batches depend on time, so on topics of their own
    case("producer-perf", "producer-perf", "--topic perf --num-records 5000 --record-size 100 "
         "--throughput -1 --producer-props bootstrap.servers={bs} acks=all"),
    case("producer-perf acks 1", "producer-perf", "--topic perf --num-records 1000 --record-size 1000 "
         "--throughput 20000 --producer-props bootstrap.servers={bs} acks=1 compression.type=lz4"),
    case("verifiable-producer", "verifiable-producer", "--topic verified --max-messages 20 "
         "--acks -1"),
    case("get-offsets perf", "get-offsets", "--topic-partitions perf:0,verified:0"),
    case("topics delete all", "topics", "--delete --topic .*"),
    case("topics list after delete", "topics", "--list"),
    *GROUP_CASES,
    # Last, because only Apache Kafka creates it.
    case("topics create internal", "topics", "--create --topic __share_group_state"),
]


def move(name, action, text=""):
    """A case of kafka-reassign-partitions with the plan of that name."""
    return case("reassign %s %s%s" % (action, name, text), "reassign",
                "--%s --reassignment-json-file {dir}/%s.json%s" % (action, name, text))


KEEP = " --preserve-throttles"  # else the tool tells each node, also one that is dead

CLUSTER_CASES = [
    case("topics create moving", "topics", "--create --topic moving --replica-assignment 1:2,2:3,3:1 "
         "--config min.insync.replicas=2"),
    case("topics create wide", "topics", "--create --topic wide --replica-assignment 1:2:3,2:3:1 "
         "--config min.insync.replicas=2"),
    case("topics create single", "topics", "--create --topic single --replica-assignment 1,3 "
         "--config min.insync.replicas=1"),
    case("produce", "console-producer", "--topic wide --sync --timeout 0 --reader-property "
         "parse.key=true --reader-property key.separator=:",
         "".join("k%d:value %d\n" % (i, i) for i in range(20))),
    # replicas move
    case("reassign generate", "reassign", "--generate --topics-to-move-json-file {dir}/topics.json "
         "--broker-list 2"),
    case("reassign generate too few brokers", "reassign",
         "--generate --topics-to-move-json-file {dir}/topics-moving.json --broker-list 2"),
    case("reassign generate broker twice", "reassign",
         "--generate --topics-to-move-json-file {dir}/topics.json --broker-list 2,2"),
    case("reassign generate unknown topic", "reassign",
         "--generate --topics-to-move-json-file {dir}/topics-unknown.json --broker-list 2"),
    move("plan", "verify"),
    move("plan", "execute", " --disallow-replication-factor-change"),
    case("some reassigned", "nodes", "settle"),
    move("plan", "execute"),
    case("reassigned", "nodes", "settle"),
    case("reassign list none", "reassign", "--list"),
    move("plan", "verify", KEEP),
    move("plan", "cancel"),
    case("topics describe moved", "topics", "--describe"),
    move("unknown-broker", "execute"),
    move("unknown-topic", "execute"),
    move("unknown-partition", "execute"),
    move("no-replicas", "execute"),
    move("broker-twice", "execute"),
    case("log-dirs moved", "log-dirs", "--describe"),
    # leaders are elected
    case("elect preferred one", "elect", "--election-type preferred --topic moving --partition 2"),
    case("elect preferred all", "elect", "--election-type preferred --all-topic-partitions"),
    case("elect preferred all again", "elect", "--election-type preferred --all-topic-partitions"),
    case("elect preferred needless", "elect", "--election-type preferred --topic wide --partition 1"),
    case("elect unclean needless", "elect", "--election-type unclean --topic wide --partition 1"),
    case("elect unknown topic", "elect", "--election-type preferred --topic nothing --partition 0"),
    case("elect unknown partition", "elect", "--election-type preferred --topic wide --partition 9"),
    case("elect from file", "elect", "--election-type preferred --path-to-json-file {dir}/elect.json"),
    case("topics describe elected", "topics", "--describe"),
    # a node dies
    case("node 3 dies", "nodes", "kill 3"),
    case("topics describe without 3", "topics", "--describe"),
    case("topics describe under-replicated", "topics", "--describe --under-replicated-partitions"),
    case("topics describe under-min-isr", "topics", "--describe --under-min-isr-partitions"),
    case("topics describe at-min-isr", "topics", "--describe --at-min-isr-partitions"),
    case("topics describe unavailable", "topics", "--describe --unavailable-partitions"),
    case("elect preferred dead", "elect", "--election-type preferred --topic moving --partition 0"),
    case("elect unclean dead", "elect", "--election-type unclean --topic single --partition 1"),
    case("elect preferred all without 3", "elect",
         "--election-type preferred --all-topic-partitions"),
    # a move to a node that is not there stays under way
    move("to-dead", "execute"),
    case("move to 3", "nodes", "move single 0 3"),
    case("reassign list", "reassign", "--list"),
    move("to-dead", "verify", KEEP),
    case("topics describe moving", "topics", "--describe --topic single"),
    case("topics describe moving under-replicated", "topics",
         "--describe --topic single --under-replicated-partitions"),
    move("another", "execute"),
    move("to-dead", "cancel", KEEP),
    move("to-dead", "cancel", KEEP + " "),
    case("reassign list cancelled", "reassign", "--list"),
    case("topics describe cancelled", "topics", "--describe --topic single"),
    # ...and comes back
    case("node 3 is back", "nodes", "start 3"),
    case("in sync again", "nodes", "settle"),
    case("elect preferred all with 3", "elect", "--election-type preferred --all-topic-partitions"),
    case("topics describe with 3", "topics", "--describe"),
    case("replicas are equal", "replica-verification",
         "--topics-include wide --time -2 --report-interval-ms 500"),
]

PREPARED = ["headers", "compressed-gzip", "compressed-snappy", "compressed-lz4", "compressed-zstd",
            "perf", "verified"]



def offsets_file(*offsets):
    return {"version": 1, "partitions": [{"topic": t, "partition": p, "offset": o}
                                         for t, p, o in offsets]}


def topics_file(*names):
    return {"version": 1, "topics": [{"topic": name} for name in names]}


def plan_file(*moves):
    return {"version": 1, "partitions": [{"topic": t, "partition": p, "replicas": r}
                                         for t, p, r in moves]}


FILES = {
    "delete.json": offsets_file(("alpha", 0, 3)),
    "delete-another.json": offsets_file(("alpha", 1, 2)),
    "delete-beyond.json": offsets_file(("alpha", 0, 1000000)),
    "delete-unknown.json": offsets_file(("nothing", 0, 1)),
    "delete-all.json": offsets_file(("alpha", 2, -1)),
    "reset.csv": "orders,0,3\norders,2,5\n",
}
CLUSTER_FILES = {
    "topics.json": topics_file("single"),
    "topics-moving.json": topics_file("moving"),
    "topics-unknown.json": topics_file("nothing"),
    # Another node, one more, another order, one less, and the only one.
    "plan.json": plan_file(("moving", 0, [3, 2]), ("moving", 1, [2, 3, 1]), ("moving", 2, [1, 3]),
                           ("wide", 0, [2, 3]), ("single", 0, [2])),
    "unknown-broker.json": plan_file(("moving", 0, [9, 2])),
    "unknown-topic.json": plan_file(("nothing", 0, [1])),
    "unknown-partition.json": plan_file(("single", 7, [1])),
    "no-replicas.json": plan_file(("single", 0, [])),
    "broker-twice.json": plan_file(("moving", 0, [1, 1])),
    "to-dead.json": plan_file(("single", 0, [3])),
    "another.json": plan_file(("wide", 1, [1, 2])),
    "elect.json": {"partitions": [{"topic": "moving", "partition": 0},
                                  {"topic": "wide", "partition": 0}]},
}

# Ports, random ids (the name of the broker's own directory is one), times and durations: nothing else
# may be replaced.
NORMAL = [
    # These depend on the JDK: its own stack frames, and the order in which Jackson finds an event's fields.
    (r"(?m)^\tat (java\.base/|jdk\.internal\.).*\n", ""),
    (r'(?m)^\{"timestamp":.*\}$', lambda m: json.dumps(json.loads(m.group()), sort_keys=True, separators=(",", ":"))),
    (r"((?:Topic|Cluster|Directory)\s?(?:Id|ID)[\"]?:\s*\"?)[A-Za-z0-9_-]{22}\b", r"\1ID"),
    (r"(?m)^(\d+ *\t)[A-Za-z0-9_-]{22}\t", r"\1ID\t"),     # metadata-quorum's column DirectoryId
    (r"\"directoryId\": \"[A-Za-z0-9_-]{22}\"", '"directoryId": "ID"'),
    (r"\b20\d\d-\d\d-\d\d[T ]\d\d:\d\d:\d\d[.,\d]*Z?", "TIME"),
    (r"\b\d+ ?ms ago *", lambda m: "N ms ago".ljust(len(m.group()))),
    (r"\b[\d.]+ (records/sec|ms|MB/sec)\b", r"N \1"),
    (r"(\"avg_throughput\":)[-\d.]+", r"\1N"),
    (r"\b1[6-9]\d{11}\b", "TIME"),
    (r"(MaxFollowerLagTimeMs:\s+)\d+", r"\1N"),
    # consumer-perf: when it began and ended; then MB, MB/s, records, records/s, durations and rates
    (r"(?m)^TIME:\d+, TIME:\d+, ([\d.]+), [^,]+, (\d+), .*", r"TIME, TIME, \1, N, \2, N..."),
    # members of groups: the id is drawn by the broker (after the client's id), or by the member
    (r"-[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}\b", "-ID"),
    (r"(?<=\s)[\w-]{22}(?= +/)", "ID"),
    # members of streams groups: the member's id, and after it the id of its process
    (r"(?<=\s)[\w-]{22}( +(?:streams +\d+ +)?)[0-9a-f-]{36}\b", r"ID\1ID"),
]

Suite = namedtuple("Suite", "cases files topics golden differences")
ONE_NODE = Suite(CASES, FILES, PREPARED, os.path.join(HERE, "tools_golden.txt"),
                 os.path.join(HERE, "tools_differences.txt"))
THREE_NODES = Suite(CLUSTER_CASES, CLUSTER_FILES, [], os.path.join(HERE, "tools_cluster_golden.txt"),
                    os.path.join(HERE, "tools_cluster_differences.txt"))

Difference = namedtuple("Difference", "cases side pattern reason line")


class Single:
    """One broker with the interface of a cluster, as far as it is needed here."""

    def __init__(self, properties, **options):
        self.node = brokers.Broker(properties=properties, **options)
        self.nodes = {"": self.node}

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.node.remove()

    def start(self):
        self.node.start()

    bootstrap = property(lambda self: self.node.bootstrap)


def act(cluster, what, *args):
    """The cases that are no tools: kill N, start N, settle, move TOPIC PARTITION N. Returns when
    every node that runs has heard of it."""
    gone = None
    if what == "start":
        cluster.start([int(args[0])])
        return
    if what == "move":
        topic, partition, node = args
        cluster.ask(lambda conn: wire.alter_reassignments(
            conn, {(topic, int(partition)): [int(node)]}))
        return
    if what == "kill":
        gone = int(args[0])
        cluster.kill(gone)

    def settled():
        """the same on all nodes, nothing led by who is gone, or all in sync"""
        states = [cluster.partitions(by=i) for i in cluster.running()]
        return all(s == states[0] for s in states) and all(
            p.leader != gone if gone else p.leader > 0 and len(p.isr) == len(p.replicas)
            for p in states[0].values())
    patiently(settled, cluster.patience, pause=0.1)


def attend(members, jars, bootstrap, what, *args):
    """The cases of members that live for a while: join or share ARGS..., committed RECORDS (each of them), leave."""
    if what == "join":
        members.append(Member(jars, bootstrap, list(args)))
    elif what == "share":
        members.append(ShareMember(jars, bootstrap, list(args)))
    elif what == "committed":
        for member in members:
            member.wait_committed(int(args[0]))
    else:
        while members:
            members.pop().close()


def normalise(text, cluster):
    for i, broker in cluster.nodes.items():
        text = text.replace(broker.dir, "DIR%s" % i)
        for port, name in ((broker.port, "PORT"), (broker.controller_port, "CONTROLLER_PORT"),
                           (broker.metrics_port, "METRICS_PORT")):
            text = re.sub(r"\b%d\b" % port, "%s%s" % (name, i), text)
    for pattern, replacement in NORMAL:
        text = re.sub(pattern, replacement, text)
    return text


def split_json(text):
    """log-dirs prints all partitions in one line: here each gets a line of its own, in the same order."""
    out = []
    for line in text.splitlines():
        if line.startswith('{"brokers":'):
            line = line.replace('{"partition":', '\n{"partition":')
        out += line.split("\n")
    return out


def run_cases(cluster, suite, jars, only, golden, seconds):
    """-> {case name: [lines]}; seconds: {case name: how long it took}, filled here"""
    first = next(iter(cluster.nodes.values()))
    if suite.topics:
        with first.connect() as conn:
            wire.create_topics(conn, [wire.Topic(name) for name in suite.topics])
    for name, content in suite.files.items():
        with open(os.path.join(first.dir, name), "w") as f:
            f.write(content if isinstance(content, str) else json.dumps(content))
    with open(os.path.join(first.dir, "impatient.properties"), "w") as f:
        f.write("default.api.timeout.ms=20000\nrequest.timeout.ms=10000\nretries=2\n")
    runner, out, members = ToolRunner(jars), {}, []
    for c in suite.cases:
        if c.tool == "nodes":
            act(cluster, *c.args)
            continue
        if only and not fnmatch.fnmatch(c.name, only):
            continue
        if callable(c.tool):
            c.tool(cluster)
            continue
        if c.tool == "members":
            attend(members, jars, cluster.bootstrap, *c.args)
            continue
        class_name, bootstrap = TOOLS[c.tool]
        args = [a.format(bs=cluster.bootstrap, dir=first.dir) for a in c.args]
        if bootstrap:
            args = [bootstrap, cluster.bootstrap] + args
        began = time.monotonic()
        if c.eventually and golden is None:
            time.sleep(1)
        while True:
            code, stdout, stderr = (
                runner.run_endless(class_name, ENDLESS[c.tool], args) if c.tool in ENDLESS
                else runner.run(class_name, c.stdin, args))
            out[c.name] = ["exit %d" % code] + split_json(normalise(stdout, cluster)) + [
                "! " + line for line in normalise(stderr, cluster).splitlines()]
            if c.sort_rows:
                out[c.name][2:] = sorted(out[c.name][2:])  # after the exit code and the heading
            if (not c.eventually or golden is None or out[c.name] == golden.get(c.name)
                    or time.monotonic() > began + 2):
                break
            time.sleep(0.2)
        seconds[c.name] = time.monotonic() - began
    runner.close()
    return out


def write_golden(path, cases, results):
    """What was not run now (--only) stays as it is."""
    if os.path.exists(path):
        results = {**read_golden(path), **results}
    with open(path, "w") as f:
        f.write("# What the stock tools print against Apache Kafka 4.4.0, normalised.\n"
                "# Written by tools_test.py --record; \"! \" marks standard error.\n")
        for c in cases:
            if c.compare and c.name in results:
                f.write("\n### %s\n" % c.name)
                f.writelines("|%s\n" % line for line in results[c.name])


def read_golden(path):
    golden, lines = {}, None
    with open(path) as f:
        for line in f.read().splitlines():
            if line.startswith("### "):
                lines = golden.setdefault(line[4:], [])
            elif line.startswith("|"):
                lines.append(line[1:])
    return golden


def read_differences(path):
    """Entries of three lines: cases, "-" or "+" and a pattern for whole lines, "why" and a reason."""
    entries, cases, lines = [], None, []
    with open(path) as f:
        for number, line in enumerate(f.read().splitlines(), 1):
            word, _, rest = line.partition(" ")
            if not line or line.startswith("#"):
                continue
            if word == "case":
                cases, lines = rest, []
            elif word in "-+":
                lines.append((word, re.compile(rest), number))
            elif word == "why" and cases and lines:
                entries += [Difference(cases, side, p, rest, n) for side, p, n in lines]
                cases = None
            else:
                raise SystemExit("%s:%d: not understood: %s" % (path, number, line))
    return entries


def compare(results, golden, differences):
    """-> (passed cases, [complaint])"""
    used, passed, complaints = set(), 0, []
    for name, lines in results.items():
        if name not in golden:
            complaints.append("%s: not in the golden file (--record)" % name)
            continue
        bad = []
        delta = difflib.ndiff(golden[name], lines)
        for line in delta:
            side, text = line[0], line[2:]
            if side not in "-+":
                continue
            match = [d for d in differences if d.side == side and d.pattern.fullmatch(text)
                     and fnmatch.fnmatch(name, d.cases)]
            used.update(d.line for d in match)
            if not match:
                bad.append("  %s %s" % (side, text))
        if bad:
            complaints.append("%s\n%s" % (name, "\n".join(bad)))
        passed += not bad
    stale = [d for d in differences if d.line not in used]
    return passed, complaints, stale


def check_apis(broker, results):
    """What is advertised against kafka-4.4.0-apis.txt. -> (checks passed, [complaint])"""
    with broker.connect() as conn:
        keys, supported, finalized = wire.api_versions_full(conn, version=4)
    passed, complaints, seen = 0, [], set()
    with open(APIS) as f:
        entries = [line.split() for line in f if line.strip() and not line.startswith("#")]

    def check(ok, text):
        nonlocal passed
        passed += bool(ok)
        if not ok:
            complaints.append(text)

    printed = "\n".join(results.get("broker-api-versions", []))
    features = "\n".join(results.get("features", []))
    for kind, name, key, versions, state in entries:
        low, high = (int(v) for v in versions.split("-"))
        if kind == "api":
            there = keys.get(int(key))
            seen.add(int(key))
        else:
            there = (supported if kind == "supported" else finalized).get(name)
            seen.add((kind, name))
        if state == "later":
            check(there is None, "%s %s is advertised, %s says it is not built" % (
                kind, name, os.path.basename(APIS)))
            continue
        check(there == (low, high), "%s %s: %s, expected %d-%d" % (
            kind, name, there, low, high))
        if kind == "api" and printed:
            check("%s(%s): %s" % (name, key, low if low == high else "%d to %d" % (low, high))
                  in printed, "broker-api-versions does not print %s %d to %d" % (name, low, high))
        elif kind != "api" and features:
            check(re.search(r"(?m)^Feature: %s\b" % re.escape(name), features),
                  "features does not print " + name)
    for key in set(keys) - seen:
        check(False, "API key %d is advertised, Kafka 4.4 does not have it" % key)
    for kind, there in (("supported", supported), ("finalized", finalized)):
        for name in there:
            check((kind, name) in seen, "%s feature %s is not in the list" % (kind, name))
    return passed, complaints


def run_suite(options, suite=None, properties=None):
    control = bool(options.kafka_broker)
    assert control or not options.record, "--record needs --kafka-broker"

    suite = suite or (THREE_NODES if options.cluster else ONE_NODE)
    began = time.monotonic()
    # Kafka then writes no no-op records, whose number depends on the time, into its metadata log.
    properties = {"metadata.max.idle.interval.ms": 0, **(properties or {})}
    choice = brokers.broker_choice(options)
    with (clusters.Cluster(properties=properties, **choice) if options.cluster
          else Single(properties, **choice)) as cluster:
        cluster.start()
        seconds = {}
        results = run_cases(cluster, suite, options.kafka, options.only,
                            None if options.record else read_golden(suite.golden), seconds)
        api_passed, complaints = ((0, []) if control or options.cluster
                                  else check_apis(cluster.node, results))
        for broker in cluster.nodes.values():
            code = broker.ended()
            if code is not None:
                complaints.append("a broker ended with %d:\n%s" % (code, broker.log_tail()))
    if options.show:
        for name, lines in results.items():
            print("### %s (%.1f s)\n%s\n" % (name, seconds[name], "\n".join(lines)))
    if options.record:
        write_golden(suite.golden, suite.cases, results)
        print("wrote %s: %d cases" % (suite.golden, len(results)))
        return

    results = {c.name: results[c.name] for c in suite.cases
               if c.compare and c.name in results}
    differences = [] if control else read_differences(suite.differences)
    golden = read_golden(suite.golden)
    if options.plant:
        next(iter(golden.values()))[-1] += "?"
    passed, wrong, stale = compare(results, golden, differences)
    checks.check(not wrong, "the tools print what they print against Apache Kafka", "\n" + "\n".join(wrong))
    checks.check(not complaints, "no broker has ended" + ", and the API versions are as listed" * bool(api_passed),
                 "\n" + "\n".join(complaints))
    if not options.only:
        checks.check(not stale, "each entry of %s explains a difference" % os.path.basename(suite.differences),
                     "".join("\nline %d: %s %s" % (d.line, d.side, d.pattern.pattern) for d in stale))
    print("%d tool runs against %s compared in %.0f s: %d as Apache Kafka prints, %d known lines of "
          "difference in the list; %d version ranges and features" % (
              len(results), broker.name, time.monotonic() - began, passed, len(differences),
              api_passed))


def test_one_node(options):
    run_suite(options)


@pytest.mark.options(cluster=True)
def test_three_nodes(options):
    run_suite(options)
