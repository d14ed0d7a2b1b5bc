"""Apache Kafka's command line tools, as their scripts run them."""

import atexit
import base64
import json
import os
import subprocess
import threading

from tests.support.harness import toolchains

HERE = os.path.dirname(os.path.abspath(__file__))

# The class, and the option that names the cluster.
TOOLS = {
    "topics": ("org.apache.kafka.tools.TopicCommand", "--bootstrap-server"),
    "configs": ("org.apache.kafka.tools.ConfigCommand", "--bootstrap-server"),
    "get-offsets": ("org.apache.kafka.tools.GetOffsetShell", "--bootstrap-server"),
    "delete-records": ("org.apache.kafka.tools.DeleteRecordsCommand", "--bootstrap-server"),
    "log-dirs": ("org.apache.kafka.tools.LogDirsCommand", "--bootstrap-server"),
    "broker-api-versions": ("org.apache.kafka.tools.BrokerApiVersionsCommand", "--bootstrap-server"),
    "features": ("org.apache.kafka.tools.FeatureCommand", "--bootstrap-server"),
    "metadata-quorum": ("org.apache.kafka.tools.MetadataQuorumCommand", "--bootstrap-server"),
    "cluster": ("org.apache.kafka.tools.ClusterTool", None),
    "console-producer": ("org.apache.kafka.tools.ConsoleProducer", "--bootstrap-server"),
    "console-consumer": ("org.apache.kafka.tools.consumer.ConsoleConsumer", "--bootstrap-server"),
    "producer-perf": ("org.apache.kafka.tools.ProducerPerformance", None),
    "verifiable-producer": ("org.apache.kafka.tools.VerifiableProducer", "--bootstrap-server"),
    "consumer-groups": ("org.apache.kafka.tools.consumer.group.ConsumerGroupCommand",
                        "--bootstrap-server"),
    "groups": ("org.apache.kafka.tools.GroupsCommand", "--bootstrap-server"),
    "share-groups": ("org.apache.kafka.tools.consumer.group.ShareGroupCommand", "--bootstrap-server"),
    "console-share-consumer": ("org.apache.kafka.tools.consumer.ConsoleShareConsumer", "--bootstrap-server"),
    "streams-groups": ("org.apache.kafka.tools.streams.StreamsGroupCommand", "--bootstrap-server"),
    "streams-application-reset": ("org.apache.kafka.tools.StreamsResetter", "--bootstrap-server"),
    "consumer-perf": ("org.apache.kafka.tools.ConsumerPerformance", "--bootstrap-server"),
    "verifiable-consumer": ("org.apache.kafka.tools.VerifiableConsumer", "--bootstrap-server"),
    "reassign": ("org.apache.kafka.tools.reassign.ReassignPartitionsCommand", "--bootstrap-server"),
    "elect": ("org.apache.kafka.tools.LeaderElectionCommand", "--bootstrap-server"),
    "replica-verification": ("org.apache.kafka.tools.ReplicaVerificationTool", "--broker-list"),
}


def java(jars, *options):
    return ["java", "-Xmx256m", *toolchains.SHORT_LIVED_JVM, *toolchains.QUIET_JVM,
            "-Dorg.apache.logging.log4j.simplelog.StatusLogger.level=OFF", "-Dlog4j2.level=OFF",
            *options, "-cp", jars + "/*"]


def java_program(jars, source, *options):
    """The command that runs a source file. It is compiled once, into the cache."""
    name = os.path.basename(source).removesuffix(".java")

    def build(directory):
        toolchains.run(["javac", *("-J" + flag for flag in toolchains.SHORT_LIVED_JVM), "-proc:none",
                        "-cp", jars + "/*", "-d", directory, source])

    classes = toolchains.Cache().directory(name, [os.path.abspath(source)], build, sorted(os.listdir(jars)))
    return java(classes + ":" + jars, *options) + [name]


class ToolRunner:
    """The tools, all in one JVM (tests/support/java/ToolRunner.java)."""

    def __init__(self, jars):
        self.jars = jars
        self.process = subprocess.Popen(
            java_program(jars, os.path.join(HERE, "..", "java", "ToolRunner.java"),
                         "--add-opens", "java.base/java.lang=ALL-UNNAMED"),
            stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)

    def run_endless(self, class_name, lines, args):
        """One that only a signal ends, in a JVM of its own -> as run(), of its first lines"""
        process = subprocess.Popen(java(self.jars) + [class_name] + args, stdout=subprocess.PIPE,
                                   stderr=subprocess.PIPE, text=True)
        timer = threading.Timer(60, process.kill)
        timer.start()
        out = "".join(process.stdout.readline() for _ in range(lines))
        timer.cancel()
        process.kill()
        return 0, out, process.communicate()[1]

    def run(self, class_name, stdin, args):
        """-> (exit code, standard output, standard error)"""
        fields = ["=" + base64.b64encode(f.encode()).decode() for f in [class_name, stdin] + args]
        self.process.stdin.write(" ".join(fields) + "\n")
        self.process.stdin.flush()
        line = self.process.stdout.readline()
        if not line:
            raise SystemExit("the JVM with the tools has ended")
        code, out, err = line.split()
        decode = lambda f: base64.b64decode(f[1:]).decode(errors="replace")
        return int(code), decode(out), decode(err)

    def close(self):
        self.process.stdin.close()
        self.process.wait(20)


class Member:
    """kafka-verifiable-consumer in a JVM of its own: in its group until it is closed."""

    tool = "verifiable-consumer"

    def __init__(self, jars, bootstrap, args):
        class_name, option = TOOLS[self.tool]
        self.process = subprocess.Popen(java(jars) + [class_name, option, bootstrap] + args,
                                        stdout=subprocess.PIPE, stderr=subprocess.DEVNULL, text=True)
        atexit.register(self.process.kill)  # whatever happens to the test

    def wait_committed(self, records):
        """Until it has committed that many, over all its partitions."""
        timer = threading.Timer(60, self.process.kill)
        timer.start()
        committed = {}
        for line in self.process.stdout:
            event = json.loads(line)
            if event["name"] == "offsets_committed":
                committed.update((p["partition"], p["offset"]) for p in event["offsets"])
            if sum(committed.values()) >= records:
                break
        else:
            raise SystemExit("a member of a group ended, having committed %s" % committed)
        timer.cancel()

    def close(self):
        """It leaves its group, as after a signal."""
        self.process.terminate()
        try:
            self.process.communicate(timeout=30)
        except subprocess.TimeoutExpired:
            self.process.kill()
            self.process.communicate()


class ShareMember(Member):
    """kafka-console-share-consumer. It accepts the records that it prints, at the latest when it is closed."""

    tool = "console-share-consumer"

    def wait_committed(self, records):
        timer = threading.Timer(60, self.process.kill)
        timer.start()
        printed = [self.process.stdout.readline() for _ in range(records)]
        timer.cancel()
        if not all(printed):
            raise SystemExit("a member of a share group ended, having printed %s" % printed)
