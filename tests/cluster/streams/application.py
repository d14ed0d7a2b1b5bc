"""Runs a Kafka Streams application, tests/support/java/OrderTotals.java, with its input and its output."""

import contextlib
import json
import subprocess
from argparse import Namespace
from collections import defaultdict
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

from tests.support.harness import toolchains
from tests.support.harness.broker import NotReady, broker_choice
from tests.support.harness.cluster import Cluster
from tests.support.harness.stock_tools import java_program
from tests.support.harness.wait import eventually
from tests.support.harness.wire import groups

SUPPORT = Path(__file__).resolve().parents[2] / "support"
GROUP = "shop"
PARTITIONS = 4
TASKS = [f"{subtopology}_{partition}" for subtopology in (0, 1) for partition in range(PARTITIONS)]
REPARTITION_TOPIC = "shop-customers-repartition"
INTERNAL_TOPICS = [REPARTITION_TOPIC, "shop-pairs-other-join-store-changelog", "shop-pairs-this-join-store-changelog",
                   "shop-sums-changelog"]
CUSTOMERS = 23
PATIENCE_S = 180
BROKER_PROPERTIES = {"group.streams.min.heartbeat.interval.ms": 500, "group.streams.heartbeat.interval.ms": 500,
                     "group.streams.min.session.timeout.ms": 6000, "group.streams.initial.rebalance.delay.ms": 0,
                     "group.initial.rebalance.delay.ms": 0, "offsets.topic.num.partitions": 1,
                     "transaction.state.log.num.partitions": 3}


def order(number: int) -> str:
    return f"{number}:customer-{number % CUSTOMERS}"


def payment(number: int) -> str:
    return f"{number}:{number + 1}"


def totals_of(orders: int) -> dict[str, str]:
    """Returns each customer's count and sum after that many paid orders."""
    amounts = {f"customer-{i}": range(i + 1, orders + 1, CUSTOMERS) for i in range(CUSTOMERS)}
    return {customer: f"{len(paid)} {sum(paid)}" for customer, paid in amounts.items() if paid}


def jars_of(version: str) -> str:
    """Returns the folder with that release of Kafka Streams, which is downloaded once."""
    return toolchains.maven_jars(toolchains.Cache(), f"kafka-streams-{version}", str(SUPPORT / "kafka-streams/pom.xml"),
                                 f"-Dkafka.version={version}")


class Jvm:
    """A JVM that runs any number of instances."""

    def __init__(self, jars: str, log: Path):
        self.log = log
        command = java_program(jars, str(SUPPORT / "java/OrderTotals.java"), "-Dlog4j2.level=INFO",
                               f"-Djava.io.tmpdir={log.parent}")
        with log.open("ab") as out:
            self.process = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=out,
                                            text=True)

    def ask(self, do: str, **arguments: Any) -> Any:
        print(json.dumps({"do": do, **arguments}), file=self.process.stdin, flush=True)
        response = json.loads(self.process.stdout.readline() or '{"error": "the JVM has ended"}')
        if "error" in response:
            raise NotReady(f"{do}: {response['error']}")
        return response["result"]

    def kill(self) -> None:
        self.process.kill()
        self.process.wait()


class Application:
    """An instance's name is also the host of its application.server, to which nothing connects."""

    def __init__(self, cluster: Cluster, jars: str, directory: Path):
        self.cluster, self.jars, self.directory = cluster, jars, directory
        self.jvms: list[Jvm] = []
        self.instances: dict[str, Jvm] = {}

    def new_jvm(self) -> Jvm:
        self.jvms.append(Jvm(self.jars, self.directory / f"streams-{len(self.jvms)}.log"))
        return self.jvms[-1]

    def close(self) -> None:
        for jvm in self.jvms:
            jvm.kill()

    def start(self, name: str, properties: dict[str, Any] | None = None, store: str = "sums",
              own_jvm: bool = False) -> None:
        """Another name for the store changes the topology. An instance keeps its state directory."""
        jvm = self.new_jvm() if own_jvm or not self.jvms else self.jvms[0]
        jvm.ask("start", name=name, store=store, properties={
            "bootstrap.servers": self.cluster.bootstrap, "application.id": GROUP, "group.protocol": "streams",
            "client.id": name, "application.server": f"{name}:1", "state.dir": str(self.directory / name),
            "processing.guarantee": "exactly_once_v2", "commit.interval.ms": 200, "statestore.cache.max.bytes": 0,
            "replication.factor": len(self.cluster.nodes), "enable.metrics.push": False, **(properties or {})})
        self.instances[name] = jvm

    def ask(self, name: str, do: str, **arguments: Any) -> Any:
        return self.instances[name].ask(do, name=name, **arguments)

    def stop(self, name: str) -> None:
        assert self.ask(name, "stop"), f"{name} did not close"
        del self.instances[name]

    def kill(self, name: str) -> None:
        self.instances.pop(name).kill()

    def statuses(self) -> dict[str, Any]:
        return {name: self.ask(name, "status") for name in self.instances}

    def describe(self) -> Any:
        """Returns what Admin.describeStreamsGroups says."""
        jvm = next(jvm for jvm in self.jvms if jvm.process.poll() is None)
        return jvm.ask("describe", bootstrap=self.cluster.bootstrap, group=GROUP)

    def offsets(self) -> dict[tuple[str, int], int]:
        """Returns the group's committed offsets. The cluster must have only one node."""
        (node,) = self.cluster.nodes.values()
        with node.connect() as conn:
            _, found = groups.read_fetch(conn.call(groups.OFFSET_FETCH, 9, groups.fetch_body(GROUP, None)))
        return {key: offset for key, (_, offset) in found.items()}

    def wait(self, condition: Callable[[], Any], what: str) -> Any:
        """Returns the condition's first true result. It raises as soon as an instance has failed."""
        def attempt() -> Any:
            errors = {name: status["errors"] for name, status in self.statuses().items() if status["errors"]}
            if errors:
                raise NotReady(f"while waiting for {what}, instances failed: {errors}")
            return condition()

        result = eventually(attempt, PATIENCE_S, 0.3)
        if not result:
            raise NotReady(f"not within {PATIENCE_S} s: {what}; the instances are {self.statuses()}")
        return result

    def wait_settled(self, standbys: int = 0) -> Any:
        """Waits until the group is stable, and each instance runs the tasks that the coordinator lists for it.

        Each task must be active once, and have its standbys on other instances. Returns the group's description.
        """
        def settled() -> Any:
            statuses = self.statuses()
            for task in TASKS:
                active, standby = ({name for name, status in statuses.items() if task in status[role]}
                                   for role in ("active", "standby"))
                if len(active) != 1 or len(standby - active) != standbys:
                    return None
            if any(status["state"] != "RUNNING" for status in statuses.values()):
                return None
            group = self.describe()
            agrees = {member["host"] for member in group["members"]} == set(statuses) and all(
                status[role] == sorted(task for m in group["members"] if m["host"] == name for task in m[role])
                for name, status in statuses.items() for role in ("active", "standby"))
            return group if agrees and group["state"] == "Stable" else None
        return self.wait(settled, f"a stable group with {standbys} standbys for each task")

    # ---- input and output ----

    def create_topics(self, topics: tuple[str, ...] = ("orders", "payments", "totals")) -> None:
        for topic in topics:
            self.cluster.create(topic, PARTITIONS, len(self.cluster.nodes))

    def producer_command(self, topic: str) -> list[str]:
        return ["kcat", "-q", "-b", self.cluster.bootstrap, "-P", "-E", "-K:", "-t", topic,
                "-X", "enable.idempotence=true"]

    def write(self, orders: range, payments: range | None = None) -> None:
        """Without `payments`, it pays the same orders."""
        paid = orders if payments is None else payments
        for topic, lines in (("orders", map(order, orders)), ("payments", map(payment, paid))):
            subprocess.run(self.producer_command(topic), input="".join(line + "\n" for line in lines), text=True,
                           timeout=PATIENCE_S, check=True)

    def read(self, isolation: str = "read_committed", topic: str = "totals", form: str = "%k %s") -> list[str]:
        return subprocess.run(
            ["kcat", "-q", "-b", self.cluster.bootstrap, "-C", "-e", "-E", "-t", topic, "-f", form + "\n",
             "-X", f"isolation.level={isolation}", "-X", "fetch.wait.max.ms=10"],
            stdout=subprocess.PIPE, text=True, timeout=PATIENCE_S, check=False).stdout.splitlines()

    def assert_exact(self, orders: int) -> None:
        """Waits for the output of that many paid orders. Each customer's counts must be 1, 2, 3 and so on."""
        output = self.wait(lambda: len(lines := self.read()) >= orders and lines, f"{orders} totals")
        counts, last = defaultdict(list), {}
        for line in output:
            customer, count, amount = line.split()
            counts[customer].append(int(count))
            last[customer] = f"{count} {amount}"
        assert last == totals_of(orders), f"the totals are {last}, and should be {totals_of(orders)}"
        irregular = [customer for customer, seen in counts.items() if seen != list(range(1, len(seen) + 1))]
        assert not irregular, f"the counts of {irregular} have a gap or a repeat"


@contextlib.contextmanager
def application(options: Namespace, directory: Path, nodes: int = 1, jars: str | None = None,
                properties: dict[str, Any] | None = None) -> Iterator[Application]:
    """Starts a cluster, and yields the application without instances or topics."""
    replicated = {"offsets.topic.replication.factor": nodes, "transaction.state.log.replication.factor": nodes}
    with Cluster(nodes, {**BROKER_PROPERTIES, **replicated, **(properties or {})}, **broker_choice(options)) as cluster:
        cluster.start()
        app = Application(cluster, jars or options.kafka, directory)
        try:
            yield app
        except Exception:
            for jvm in app.jvms:
                print(f"The end of {jvm.log.name}:", *jvm.log.read_text().splitlines()[-200:], sep="\n")
            raise
        finally:
            app.close()
