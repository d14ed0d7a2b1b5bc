"""The line in which the Kubernetes operator creates many topics, and then has nothing to do."""

import multiprocessing
import tempfile
import time
from concurrent.futures import ProcessPoolExecutor, ThreadPoolExecutor
from pathlib import Path
from typing import Any

from bench.runner import machine
from bench.runner.clients import Failed
from bench.runner.figures import FLUXMQ, Cases, Figures
from bench.runner.line import Line
from bench.runner.session import Session
from bench.runner.targets import Target
from tests.cluster.operator.rig import open_rig
from tests.support.harness.wire import kafka as wire

RESOURCE, PARTITIONS, REPLICAS, CREATORS = "fluxmqtopics", 1, 3, 4
SPEC = {"cluster": "main", "partitions": PARTITIONS, "replicationFactor": REPLICAS,
        "config": {"retention.ms": "86400000"}}
SETTLED_SECONDS = 75  # The operator checks each resource when it starts, and again within a minute.


def is_ready(model: Any) -> bool:
    return any(condition["status"] == "True" for condition in model.get("status", {}).get("conditions", []))


def create(rig: Any, names: list[str]) -> Figures:
    pid = rig.operator.process.pid
    began, cpu_before = time.monotonic(), machine.cpu_s(pid)
    with ThreadPoolExecutor(CREATORS) as pool:
        list(pool.map(lambda name: rig.create("FluxmqTopic", name, SPEC), names))
    # A list of all resources is expensive for the API server, so this polls only the last one at first.
    rig.wait(lambda: is_ready(rig.get(RESOURCE, names[-1])) and all(map(is_ready, rig.list(RESOURCE))), "all are ready")
    return {"ready_s": time.monotonic() - began, "cpu_s": machine.cpu_s(pid) - cpu_before}


def count_writes(rig: Any, clients: Any) -> int:
    before = clients.ask(wire.describe_quorum).high_watermark
    rig.operator.uses_proxy = True
    rig.operator.start()
    return int(len(rig.writes_during(SETTLED_SECONDS)) + clients.ask(wire.describe_quorum).high_watermark - before)


def one_round(fluxmq: str, topics: int) -> Figures:
    names = [f"topic-{i}" for i in range(topics)]
    with tempfile.TemporaryDirectory(prefix="bench-") as work, open_rig(fluxmq, Path(work)) as rig:
        rig.operator.uses_proxy = False  # The proxy counts writes, but it would slow them down.
        rig.operator.start()
        clients = rig.cluster().wait_settled().clients()
        figures = create(rig, names)
        rig.wait(lambda: sum(len(p.isr) for p in clients.partitions().values()) == topics * PARTITIONS * REPLICAS,
                 "the cluster has every replica in sync")
        first_peak = machine.rss_mb(rig.operator.process.pid, "VmHWM")
        figures["writes"] = count_writes(rig, clients)
        figures["peak_mb"] = max(first_peak, machine.rss_mb(rig.operator.process.pid, "VmHWM"))
        rig.patch(RESOURCE, names[0], {"spec": {"partitions": PARTITIONS + 1}})
        rig.wait_condition(RESOURCE, names[0], "Ready")
        if not rig.operator.writes:
            raise Failed("the proxy has not counted the operator's write after an edit")
        return figures


def measure(session: Session) -> Cases:
    """A process cannot leave the rig's namespaces, so each round has its own."""
    o = session.options
    with ProcessPoolExecutor(1, multiprocessing.get_context("spawn"), max_tasks_per_child=1) as pool:
        return {FLUXMQ: [pool.submit(one_round, o.fluxmq, o.topics).result() for _ in range(o.rounds)]}


LINES = {
    "operator": Line(
        "The Kubernetes operator with {topics:,} topic resources",
        "etcd, the API server and three nodes with TLS and SASL share the machine. Each topic has one partition with "
        "three replicas, and the time includes creating the resources. The operator then restarts. Its writes to the "
        f"API server and all new entries of the metadata log are counted for {SETTLED_SECONDS} s. The operator is the "
        "tests' build, which is not optimized.",
        measure, {"rounds": 1, "topics": 1000}, ["ready_s", "peak_mb", "max_writes"],
        [Target("max_ready_s", None, 60), Target("max_peak_mb", None, 100), Target("max_writes", None, 0)]),
}
