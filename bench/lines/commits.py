"""The lines on offset commits to three nodes. bench/load/commit_load.c reads every offset back."""

import math
import time
from functools import partial
from pathlib import Path

from bench.runner import machine
from bench.runner.clients import Failed, started
from bench.runner.figures import FLUXMQ, KAFKA, Cases, Figures
from bench.runner.line import Line
from bench.runner.servers import Server, Topic
from bench.runner.session import Session, turns_of
from bench.runner.targets import Target
from tests.support.harness.sync_watch import fake_syncs
from tests.support.harness.wait import patiently

PARTITIONS = 10  # as in commit_load.c
COMMITS_PER_S = 50_000
SYNC_MS = 2
SLOW_DISKS = f" The disks are a model, on which a sync takes {SYNC_MS} ms. Kafka does not sync for this load."
A_THIRD = 0.333


def on_slow_disks(session: Session) -> Server:
    server = session.add(FLUXMQ, 3)
    fake_syncs(server.cluster, SYNC_MS)
    server.cluster.start()
    return server


def commit(server: Server, topic: Topic, groups: int, connections: int, seconds: float, crash: bool = False) -> Figures:
    """With `crash`, all nodes are killed afterwards, and the offsets are read back once more."""
    program = server.clients.tools / "commit_load"
    with started(program, server.first.bootstrap, topic.name, groups, connections, math.ceil(seconds)) as client:
        report = client.report(seconds)
        figures = {"commit_rate": report["commits_per_s"], "groups": report["groups"], "rss_mb": server.rss_mb()}
        if crash:
            began = time.monotonic()
            for node in server.cluster.nodes:
                server.cluster.kill(node)
            server.cluster.start()
            client.input.write(b"\n")
            client.read_line()
            figures["crash_start_s"] = time.monotonic() - began
    return figures | {name: report[name] / 1000 for name in ("p50", "p99")}


def steady(session: Session, which: int) -> Cases:
    o = session.options
    server = session.start(KAFKA if o.kafka_broker else FLUXMQ, 3)
    case = partial(commit, server, server.create(PARTITIONS), o.groups, o.connections[which], o.seconds)
    return {server.name: [case(crash=number == o.rounds - 1) for number in range(o.rounds)]}


def cost_of_commits(session: Session, is_slow: bool) -> Cases:
    def case(server: Server, connections: int, seconds: float) -> Figures:
        with server.cost() as cost:
            figures = commit(server, topics[server], o.groups, connections, seconds)
        offsets = figures["commit_rate"] * math.ceil(seconds)
        return figures | {"cpu_per_offset": 1e6 * cost.cpu_s / offsets} | cost.warmth()

    o = session.options
    servers = [on_slow_disks(session)] if is_slow else session.shared_servers(3, FLUXMQ, KAFKA)
    topics = {server: server.create(PARTITIONS) for server in servers}
    return session.in_turns(turns_of(servers, {f"{n} connections": n for n in sorted(o.connections)}, case))


def many_groups(session: Session) -> Cases:
    def snapshots() -> list[set[Path]]:
        return [set(Path(node.log_dirs[0]).glob("fluxmq-raft/snapshot-*.meta")) for node in nodes]

    def has_new_snapshots() -> bool:
        """a snapshot of all groups on each node"""
        figures.update(load(5))
        return all(now - then for now, then in zip(snapshots(), before, strict=True))

    o, server = session.options, session.start(FLUXMQ, 3)
    nodes = server.cluster.nodes.values()
    load = partial(commit, server, server.create(PARTITIONS), o.many, o.connections[0])
    figures = load(o.many * PARTITIONS / COMMITS_PER_S)
    if figures["groups"] < o.many:
        raise Failed(f"only {figures['groups']} of {o.many} groups have committed")
    before = snapshots()
    patiently(has_new_snapshots, 300)
    turn_s = max(node.metric('fluxmq_worker_turn_duration_seconds{quantile="1"}') for node in nodes)
    peak_mb = max(machine.rss_mb(pid, "VmHWM") for pid in server.pids)
    return {FLUXMQ: [figures | {"turn_ms": 1000 * turn_s, "peak_mb": peak_mb}]}


METHOD = "Each connection has one request in flight, which commits ten offsets to three nodes."
OPTIONS = {"rounds": 3, "seconds": 5, "groups": 1000, "connections": [200, 40], "kafka_broker": None}
SHOWN = ["commit_rate", "p50", "p99"]
COST = {"rounds": 3, "groups": 1000, "connections": [200, 40]}

LINES = {
    "commits-cpu": Line(
        "Offset commits of {groups:,} groups", METHOD,
        partial(cost_of_commits, is_slow=False), COST | {"seconds": 3, "warm": 120}, [*SHOWN, "cpu_per_offset"],
        [Target("commit_rate", KAFKA, 1, is_minimum=True), Target("cpu_per_offset", KAFKA, A_THIRD)], shared_nodes=3),
    "commits-slow": Line(
        f"Offset commits of {{groups:,}} groups, with syncs of {SYNC_MS} ms", METHOD + SLOW_DISKS,
        partial(cost_of_commits, is_slow=True), COST | {"seconds": 1, "warm": 0}, [*SHOWN, "cpu_per_offset"]),
    "commits-latency": Line(
        "{groups:,} groups, {connections[1]} connections", METHOD,
        partial(steady, which=1), OPTIONS, SHOWN, [Target("p50", None, 10)]),
    "commits-rate": Line(
        "{groups:,} groups, {connections[0]} connections", METHOD,
        partial(steady, which=0), OPTIONS, SHOWN, [Target("commit_rate", None, COMMITS_PER_S, is_minimum=True)]),
    "commits-many": Line(
        "{many:,} groups, {connections[0]} connections",
        "The peak is that of the largest node, after each has written a snapshot of all groups.",
        many_groups, {"many": 100_000, "connections": [200, 40]}, [*SHOWN, "peak_mb", "turn_ms"],
        [Target("peak_mb", None, 300), Target("turn_ms", None, 10)]),
}
