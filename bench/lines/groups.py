"""The lines on rebalances of consumer groups and streams groups. bench/load/group_load.c plays all members."""

import math
import statistics
import uuid
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from functools import partial

from bench.runner import machine
from bench.runner.clients import Failed, output_of
from bench.runner.figures import KAFKA, Cases, Figures
from bench.runner.line import Line
from bench.runner.servers import Server
from bench.runner.session import Session, turns_of
from bench.runner.targets import Target
from tests.support.harness.wait import patiently

SESSION = {"group.consumer.session.timeout.ms": 6000, "group.consumer.min.session.timeout.ms": 6000}
NO_DELAYS = {"group.initial.rebalance.delay.ms": 0, "group.consumer.assignment.interval.ms": 0}
PROTOCOLS = {"classic protocol": "classic", "consumer protocol (KIP-848)": "consumer"}
EVENTS = {"start": "all_start", "join": "join", "crash": "crash", "leave": "leave"}
STARTS = 10  # Without delays, a classic start waits for no heartbeat. It is short, so it is repeated.
WARM_AT_ONCE = 25  # streams groups


def new_group(server: Server, members: int, events: str, protocol: str) -> Figures:
    """The broker's own time is what follows the last heartbeat that was told something new."""
    figures: Figures = {}
    program = server.clients.tools / "group_load"
    text = output_of(program, server.cluster.bootstrap, "groups", uuid.uuid4(), protocol, members, events)
    for event, *numbers in map(str.split, text.splitlines()):
        if event != "settled":
            ms, told_ms = map(float, numbers)
            figures |= {f"{EVENTS[event]}_s": ms / 1000, f"{EVENTS[event]}_own_ms": ms - told_ms}
        elif not server.is_kafka:  # Kafka keeps its groups in a topic, and not in its metadata log.
            figures |= dict(zip(("writes", "heartbeats"), map(float, numbers), strict=True))
    return figures


def warm_kafka(server: Server, members: int, events: str, protocols: list[str]) -> None:
    """Runs a group for each entry of `protocols`, all at the same time."""

    def accepts() -> bool:
        """the first group, for which Kafka creates its topic of offsets"""
        with suppress(Failed):
            return bool(new_group(server, 2, "start", "classic"))
        return False

    patiently(accepts, server.cluster.patience, pause=1)
    with ThreadPoolExecutor(max(len(protocols), 1)) as pool:
        list(pool.map(partial(new_group, server, members, events), protocols))


def measure(session: Session, delays: dict[str, int]) -> Cases:
    def case(server: Server, protocol: str, _seconds: float) -> Figures:
        events = ["all"] + ["start"] * (STARTS if delays and protocol == "classic" else 0)
        with server.cost() as cost:
            runs = [new_group(server, o.members, which, protocol) for which in events]
        return {name: statistics.median(run[name] for run in runs if name in run) for name in runs[0]} | cost.warmth()

    o, servers = session.options, session.start_both(1, SESSION | delays)
    for server in servers:
        server.cluster.create("groups", o.partitions, 1)
        if server.is_kafka:
            warm_kafka(server, o.members, "start", [*PROTOCOLS.values()] * math.ceil(o.warm))
    return session.in_turns(turns_of(servers, PROTOCOLS, case), warm_up=False)


def measure_streams(session: Session) -> Cases:
    def case(server: Server, _seconds: float) -> Figures:
        with server.cost() as cost:
            figures = new_group(server, o.members, "all", "streams")
        return figures | cost.warmth()

    o, servers = session.options, session.start_both(1, {})
    for server in servers:
        server.cluster.create("groups", o.partitions, 1)
        if server.is_kafka:
            with machine.compilers_first(server.pids):
                for left in range(math.ceil(o.warm), 0, -WARM_AT_ONCE):
                    warm_kafka(server, o.members, "all", ["streams"] * min(left, WARM_AT_ONCE))
    return session.in_turns({server.name: partial(case, server) for server in servers}, warm_up=False)


def no_slower(*events: str) -> list[Target]:
    """Within 2 %, both brokers wait for the same heartbeats, so their own time decides."""
    return [Target(f"{event}_s", KAFKA, 1, tie=(0.02, Target(f"{event}_own_ms", KAFKA, 1))) for event in events]


LINES = {
    name: Line(
        title,
        "{members:,} members with a session timeout of 6 s share {partitions:,} partitions. A rebalance lasts until "
        "every member has fetched its share.",
        partial(measure, delays=delays), {"rounds": 3, "warm": 5, "members": 100, "partitions": 1000},
        ["all_start_s", "join_s", "crash_s"], no_slower("all_start", "join", "crash"))
    for name, title, delays in (("groups-defaults", "Default delays", {}), ("groups-no-delays", "No delays", NO_DELAYS))
}
LINES["groups-streams"] = Line(
    "A streams group",
    "{members:,} members with default timers share {partitions:,} stateless tasks. A rebalance lasts until every "
    "member has fetched its share. The writes are the entries that the metadata log gets while the settled group sends "
    "heartbeats for two intervals.",
    measure_streams, {"rounds": 5, "warm": 20, "members": 100, "partitions": 1000},
    ["all_start_s", "join_s", "leave_s", "max_writes"],
    [*no_slower("all_start", "join", "leave"), Target("max_writes", None, 0)])
