"""Runs the image's stand-ins for Kafka's tools against one node, without the image."""

import os
import subprocess
from pathlib import Path

from tests.cluster.containers.image import PACKAGING
from tests.support.harness import broker as brokers
from tests.support.harness.checks import check
from tests.support.harness.cluster import PATIENCE

PROPERTIES = {"authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
              "super.users": "User:ANONYMOUS", "auto.create.topics.enable": "true"}


class Tools:
    def __init__(self, node):
        self.node, self.directory = node, Path(node.dir)
        (self.directory / "fluxmq").symlink_to(node.binary)

    def expect(self, line, *more, code=0, out=None, says="", stdin="", server=None):
        """`line` is split at spaces, and each of `more` is one argument."""
        tool, *words = line.split()
        done = subprocess.run(
            [PACKAGING / "container/kafka/tools" / tool, *words, *more, "--bootstrap-server",
             server or self.node.bootstrap],
            env={"PATH": f"{self.directory}:{os.environ['PATH']}"}, cwd=self.directory, input=stdin, text=True,
            capture_output=True, timeout=PATIENCE, check=False)
        check(done.returncode == code and out in (None, done.stdout) and says in done.stdout + done.stderr,
              f"{' '.join([line, *more])} exits with {code}", done)


def check_topics(expect):
    expect("kafka-topics --create --topic a-1 --partitions=2 --replication-factor 1 --config retention.ms=9000000",
           out="Created topic a-1.\n")
    expect("kafka-topics --create --topic a-1", code=1,
           out="Error while executing topic command : Topic 'a-1' already exists.\n")
    expect("kafka-topics --create --topic a-1 --if-not-exists", out="")
    expect("kafka-topics --create --topic b --replication-factor 3", code=1, says="Error while executing")
    expect("kafka-topics --create --topic -y", out="Created topic -y.\n")
    expect("kafka-topics --alter --topic a-1 --partitions 3", out="")
    expect("kafka-topics --describe --topic a-[0-9]+",
           says="\tPartitionCount: 3\tReplicationFactor: 1\tConfigs: retention.ms=9000000\n"
                "\tTopic: a-1\tPartition: 0\tLeader: 1\tReplicas: 1\tIsr: 1\t")
    expect("kafka-topics --describe --under-replicated-partitions", out="")
    expect("kafka-topics --list", out="-y\na-1\n")
    expect("kafka-topics --delete --topic a", code=1, says="Topic 'a' does not exist as expected")
    expect("kafka-topics --delete --topic a --if-exists", out="")
    expect("kafka-topics --delete --topic -y,c", out="")
    expect("kafka-topics --list", out="a-1\n")


def check_others(expect, node):
    expect("kafka-broker-api-versions", says=f"{node.bootstrap} (id: 1 ")
    expect("kafka-cluster cluster-id", says="Cluster ID: ")
    expect("kafka-topics -list -topic a-1", out="a-1\n")
    expect("kafka-topics --list", server=node.bootstrap[node.bootstrap.rindex(":"):], out="a-1\n")
    expect("cub kafka-ready 1 30")
    expect("cub kafka-ready 2 0", code=1, says="Expected 2 brokers but found only 1")
    expect("kafka-console-producer --topic new --property parse.key=true --property key.separator=:",
           stdin="k:$(id)\n", out="")
    expect("kafka-console-consumer --topic new --from-beginning --max-messages 1 --property print.key=true",
           out="k\t$(id)\n")
    expect("kafka-configs --alter --entity-type topics --entity-name a-1 --add-config",
           "cleanup.policy=[compact,delete],segment.ms=600000", out="Completed updating config for topic a-1.\n")
    expect("kafka-configs --alter --topic a-1 --delete-config retention.ms,segment.ms")
    expect("kafka-configs --describe --topic a-1",
           out="Dynamic configs for topic a-1 are:\n  cleanup.policy=compact,delete sensitive=false\n")
    for pairs in ("SCRAM-SHA-256=[password=first]",
                  "SCRAM-SHA-256=[iterations=8192,password=a=b],SCRAM-SHA-512=[password=other]"):
        expect("kafka-configs --alter --entity-type users --entity-name shop --add-config", pairs,
               out="Completed updating config for user shop.\n")
    users = subprocess.run([node.binary, "user", "list", "-b", node.bootstrap], capture_output=True, text=True,
                           timeout=PATIENCE, check=False).stdout
    check("8192" in users and "SCRAM-SHA-512" in users, "the user has both mechanisms, with their iterations", users)
    expect("kafka-configs --alter --user shop --add-config producer_byte_rate=1", code=1, says="fluxmq quota")
    expect("kafka-acls --add --allow-principal User:shop --operation Write --topic a --resource-pattern-type PREFIXED")
    expect("kafka-acls --list", says="User:shop")


def check_mistakes(expect, directory):
    for line, says in (("kafka-topics --list --zookeeper z:2181", "give --bootstrap-server with a broker"),
                       ("kafka-topics --list --unknown", "--unknown is not supported"),
                       ("kafka-topics --list --partitions 1", "--partitions cannot be used with --list"),
                       ("kafka-topics --list --delete", "exactly one of"),
                       ("kafka-topics --delete", "--topic is missing"),
                       ("kafka-topics --delete --topic", "--topic needs a value"),
                       ("kafka-topics --delete --topic a --topic b", "only once"),
                       ("kafka-topics --delete --topic a b", "belongs to no option"),
                       (r"kafka-topics --delete --topic a-\d", "POSIX"),
                       ("kafka-topics --delete --topic a[", "not a valid"),
                       ("kafka-topics --list --command-config missing", "missing"),
                       ("kafka-configs --describe --entity-type users --entity-name u", "fluxmq user")):
        expect(line, code=1, says=says)
    text = "x[$(:>evaluated)]"
    for line in ("kafka-topics --create --topic", "kafka-topics --create --topic c --partitions", "cub kafka-ready 1",
                 "kafka-configs --alter --topic a-1 --add-config"):
        expect(line, text, code=1)
    expect("kafka-topics", f"--{text}", code=1)
    check(not (directory / "evaluated").exists(), "the shell has evaluated no argument")


def test_stand_ins(fluxmq):
    with brokers.Broker(fluxmq=fluxmq, properties=PROPERTIES) as node:
        node.start()
        tools = Tools(node)
        check_topics(tools.expect)
        check_others(tools.expect, node)
        check_mistakes(tools.expect, tools.directory)
        node.stop()
        tools.expect("kafka-broker-api-versions", code=1, out="")
        tools.expect("cub kafka-ready 1 0", code=1, says="found only 0")
