"""Starts the image's variant `kafka` as the modules of Testcontainers and typical Compose files do.

The sequences are those of Testcontainers for Java 2.0, Go 0.40 and Python 4.15. The modules themselves need an engine.
"""

import re
import statistics
import subprocess
import time
from pathlib import Path
from typing import NamedTuple

from tests.cluster.containers.image import Container
from tests.cluster.containers.network import HOST, publish
from tests.support.harness.checks import check, say
from tests.support.harness.cluster import PATIENCE
from tests.support.harness.wait import patiently

CLUSTER_ID = "4L6g3nShT-eMCtK--X86sw"
CONFLUENT = "/etc/confluent/docker"
RUNNING, STARTED = "Transitioning from RECOVERY to RUNNING", r"\[KafkaServer id=\d+\] started"


def variables(prefix="KAFKA_", **keys):
    return {prefix + key.upper(): value for key, value in keys.items()}


def listeners(prefix="KAFKA_", **ports):
    return variables(prefix, listeners=",".join(f"{name}://0.0.0.0:{port}" for name, port in ports.items()),
                     listener_security_protocol_map=",".join(f"{name}:PLAINTEXT" for name in ports))


def quorum(voters, node=1, prefix="KAFKA_"):
    return variables(prefix, node_id=node, process_roles="broker,controller", controller_listener_names="CONTROLLER",
                     controller_quorum_voters=voters)


class Module(NamedTuple):
    """The container waits for `path`. The module writes `lines` there when it knows the published port."""

    environment: dict
    port: int
    path: str
    shell: str
    lines: list
    waits_for: str


def modules():
    common = variables(inter_broker_listener_name="BROKER", offsets_topic_replication_factor=1,
                       offsets_topic_num_partitions=1, transaction_state_log_replication_factor=1,
                       transaction_state_log_min_isr=1, log_flush_interval_messages=2**63 - 1,
                       group_initial_rebalance_delay_ms=0)
    new = {**common, **listeners(PLAINTEXT=9092, BROKER=9093, CONTROLLER=9094), **quorum("1@localhost:9094"),
           "CLUSTER_ID": CLUSTER_ID}
    zookeeper = {**common, **listeners(PLAINTEXT=9093, BROKER=9092), "KAFKA_BROKER_ID": 1}
    kraft = {**zookeeper, **listeners(PLAINTEXT=9093, BROKER=9092, CONTROLLER=9094), **quorum("1@localhost:9094")}
    with_id = {**kraft, "CLUSTER_ID": CLUSTER_ID}
    java, python = "/tmp/testcontainers_start.sh", "/tc-start.sh"
    no_checks, read_config = f"echo '' > {CONFLUENT}/ensure", f". {CONFLUENT}/bash-config"
    launch = [f"{CONFLUENT}/configure", f"{CONFLUENT}/launch"]

    def advertise(broker):
        return f"export KAFKA_ADVERTISED_LISTENERS=PLAINTEXT://PUBLISHED,BROKER://{broker}"

    def formats(cluster):
        return [f"sed -i '/KAFKA_ZOOKEEPER_CONNECT/d' {CONFLUENT}/configure",
                f"echo 'kafka-storage format --ignore-formatted -t \"{cluster}\" -c /etc/kafka/kafka.properties'"
                f" >> {CONFLUENT}/configure"]

    def embeds(file):
        return [f"echo clientPort=2181 > {file}", f"zookeeper-server-start {file} &"]

    return {
        "java": Module(new, 9092, java, "", [advertise("java:9093"), "/etc/kafka/docker/run"], RUNNING),
        "java-confluent": Module(new, 9092, java, "", [advertise("java-confluent:9093"), f"{CONFLUENT}/run"], RUNNING),
        "java-older": Module({**zookeeper, "KAFKA_ZOOKEEPER_CONNECT": "localhost:2181"}, 9093, java, "",
                             [advertise("java-older:9092"), no_checks, *embeds("/tmp/zookeeper.properties"),
                              f"{CONFLUENT}/run"], STARTED),
        "java-older-kraft": Module(with_id, 9093, java, "", [advertise("java-older-kraft:9092"), no_checks,
                                                             *formats(CLUSTER_ID), f"{CONFLUENT}/run"], RUNNING),
        "go": Module({**kraft, "KAFKA_REST_BOOTSTRAP_SERVERS": kraft["KAFKA_LISTENERS"]}, 9093,
                     "/usr/sbin/testcontainers_start.sh", "bash",
                     [read_config, advertise("go:9092"), *formats("$(kafka-storage random-uuid)"), no_checks, *launch],
                     RUNNING),
        "python": Module(zookeeper, 9093, python, "sh",
                         [*embeds("zookeeper.properties"), "export KAFKA_ZOOKEEPER_CONNECT=localhost:2181",
                          advertise("$(hostname -i):9092"), read_config, *launch], STARTED),
        "python-kraft": Module({**with_id, **quorum("1@python-kraft:9094")}, 9093, python, "sh",
                               [*formats(CLUSTER_ID), advertise("$(hostname -i | cut -d' ' -f1):9092"), read_config,
                                *launch], "Kafka Server started"),
    }


class Engine:
    def __init__(self, image, network):
        self.image, self.network, self.numbers = image, network, {}

    def address(self, name):
        if name not in self.numbers:
            self.numbers[name] = self.network.attach()
            self.network.names = {**self.network.names, name: [self.network.bridge.address(self.numbers[name])]}
        return self.network.names[name][0]

    def run(self, name, environment, command=(), mounts=None, user=None):
        self.address(name)
        (self.image.directory / f"{name}.log").unlink(missing_ok=True)
        return Container(self.image, self.network, self.numbers[name], name, command, environment, mounts or {},
                         user, writable=True)


def wait_for_line(container, pattern):
    patiently(lambda: re.search(pattern, container.log.read_text()) or container.process.poll() is not None,
              PATIENCE, 0.002)
    check(container.process.poll() is None, f"{container.log.stem} prints its line", container.log.read_text())


def kcat(bootstrap, *words, stdin=""):
    return subprocess.run(["kcat", "-q", "-b", bootstrap, *words], input=stdin, capture_output=True, text=True,
                          timeout=PATIENCE, check=False)


def check_records(bootstrap, topic="greetings"):
    sent = kcat(bootstrap, "-P", "-t", topic, stdin="hello\n")
    read = kcat(bootstrap, "-G", "readers", "-X", "auto.offset.reset=earliest", "-c", "1", topic)
    check(sent.returncode == 0 and read.stdout == "hello\n", "kcat produces, and consumes in a group", (sent, read))


def check_module(engine, name, module, published):
    wait = f"while [ ! -f {module.path} ]; do sleep 0.1; done; {module.shell} {module.path}"
    container = engine.run(name, module.environment, ["sh", "-c", wait])
    publish((HOST, published), lambda: (engine.address(name), module.port))
    script = container.root / "script"
    script.write_text("\n".join(["#!/bin/bash", *module.lines]).replace("PUBLISHED", f"{HOST}:{published}"))
    script.chmod(0o644 if module.shell else 0o777)
    script.rename(f"{container.root}{module.path}")
    wait_for_line(container, module.waits_for)
    check("allow.insecure.peers" not in container.log.read_text(), "a single node accepts no peers")
    # This tool does not wait or try again.
    done = container.execute("kafka-broker-api-versions", "--bootstrap-server", "localhost:9092")
    check(done.returncode == 0, "the node serves when the line is there", done)
    check_records(f"{HOST}:{published}")
    container.stop(9)
    # After a restart, the script edits the files for a second time.
    kept = {path: Path(f"{container.root}{path}") for path in (module.path, CONFLUENT, engine.image.volume)}
    container = engine.run(name, module.environment, ["sh", "-c", wait], kept)
    wait_for_line(container, module.waits_for)
    check(kcat(f"{HOST}:{published}", "-C", "-t", "greetings", "-e").stdout == "hello\n", "a restart keeps the record")
    container.stop(9)


def check_single(engine):
    """A broker in the style of Confluent's older files, with health checks and an init container that starts first."""
    environment = variables(broker_id=1, zookeeper_connect="zookeeper:2181", offsets_topic_replication_factor=1,
                            advertised_listeners="PLAINTEXT://kafka:29092,HOST://localhost:9092", log_level="error",
                            listener_security_protocol_map="PLAINTEXT:PLAINTEXT,HOST:PLAINTEXT")
    init = engine.run("init", {}, ["/bin/sh", "-ec", """
        echo waiting
        kafka-topics --bootstrap-server kafka:29092 --create --if-not-exists --topic orders --partitions 3
        cub kafka-ready -b kafka:29092 1 60
        echo seed | kafka-console-producer --broker-list kafka:29092 --topic seeds"""])
    wait_for_line(init, "waiting")
    mounts = {engine.image.volume: engine.image.new_volume("kafka")}
    broker = engine.run("kafka", environment, mounts=mounts)
    check(init.process.wait(PATIENCE) == 0, "an init container waits for the broker", init.log.read_text())
    local = "--bootstrap-server localhost:9092"
    for line in (*(f"{folder}kafka-topics{end} {local} --list | grep -qx orders" for end in ("", ".sh")
                   for folder in ("", "/bin/", "/usr/bin/", "/opt/kafka/bin/", "/opt/bitnami/kafka/bin/")),
                 f"kafka-broker-api-versions.sh {local} | grep -q 'id: 1'", f"kafka-cluster.sh cluster-id {local}",
                 f"kafka-console-consumer {local} --topic seeds --from-beginning --max-messages 1 | grep seed",
                 "nc -z localhost 9092", "nc -vz -w 2 kafka 29092", "! nc -z localhost 9",
                 "bash -c '</dev/tcp/localhost/9092'", "! kafka-broker-api-versions --bootstrap-server localhost:9"):
        done = broker.execute("/bin/sh", "-c", line)
        check(done.returncode == 0, line, done)
    check_records("kafka:29092", "orders")
    check(broker.stop() == 0, "the node is process 1, and stops cleanly on SIGTERM")
    broker = engine.run("kafka", environment, mounts=mounts)
    wait_for_line(broker, RUNNING)
    check(kcat("kafka:29092", "-C", "-t", "seeds", "-e").stdout == "seed\n", "the data is in Confluent's volume")
    broker.stop()
    second = engine.run("second", {**environment, "KAFKA_BROKER_ID": 2})
    check(second.process.wait(PATIENCE) == 2 and RUNNING not in second.log.read_text(),
          "a second broker of a ZooKeeper cluster is refused", second.log.read_text())


def check_cluster(engine):
    """Three nodes with Bitnami's variables and volumes."""
    names, prefix = [f"kafka-{i}" for i in range(3)], "KAFKA_CFG_"
    voters = ",".join(f"{i}@{name}:9093" for i, name in enumerate(names))
    volumes = [engine.image.new_volume(name, "/bitnami/kafka") for name in names]

    def start(i, **more):
        environment = {**listeners(prefix, PLAINTEXT=9092, CONTROLLER=9093), **quorum(voters, i, prefix),
                       f"{prefix}ADVERTISED_LISTENERS": f"PLAINTEXT://{names[i]}:9092",
                       "KAFKA_KRAFT_CLUSTER_ID": CLUSTER_ID, **more}
        return engine.run(names[i], environment, mounts={"/bitnami/kafka": volumes[i]})

    secured = start(0, KAFKA_CFG_LISTENER_SECURITY_PROTOCOL_MAP="PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT,APPS:SSL")
    check(secured.process.wait(PATIENCE) == 2 and "cluster.secret" in secured.log.read_text(),
          "a cluster that mentions TLS needs a secret", secured.log.read_text())
    nodes = [start(0)]
    wait_for_line(nodes[0], "waiting for node")
    check(RUNNING not in nodes[0].log.read_text(), "a node without a quorum does not print the line")
    nodes += [start(1), start(2)]
    for node in nodes:
        wait_for_line(node, RUNNING)
    done = nodes[0].execute("sh", "-c", "cub kafka-ready -b kafka-1:9092 3 60 && kafka-topics.sh --create --topic "
                            "greetings --replication-factor 3 --bootstrap-server kafka-0:9092")
    check(done.returncode == 0, "three nodes form a cluster without a further variable", done)
    check_records("kafka-2:9092")
    check(all((volume / "data/greetings-0").is_dir() for volume in volumes), "the data is in Bitnami's volumes")
    for node in nodes:
        node.stop(9)


def report_start(engine):
    times = []
    for _ in range(11):
        container = engine.run("default", {})
        begun = time.monotonic()
        patiently(lambda container=container: RUNNING in container.log.read_text(), PATIENCE, 0.002)
        times.append((time.monotonic() - begun) * 1000)
        container.stop()
    say(f"from the image's command to the line: median {statistics.median(times):.0f} ms, "
        f"{min(times):.0f} to {max(times):.0f} ms in {len(times)} starts")


def check_kafka_image(image, network):
    say(f"the root file system has {image.megabytes():.1f} MB")
    engine = Engine(image, network)
    for published, (name, module) in enumerate(modules().items(), 20000):
        check_module(engine, name, module, published)
    check_single(engine)
    check_cluster(engine)
    report_start(engine)
    for number in engine.numbers.values():
        network.detach(number)
