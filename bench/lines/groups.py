"""The lines on rebalances of a consumer group. bench/load/group_load.c plays all members."""

import math
import statistics
import uuid
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from functools import partial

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
EVENTS = {"start": "all_start", "join": "join", "crash": "crash"}
STARTS = 10  # Without delays, a classic start waits for no heartbeat. It is short, so it is repeated.


def new_group(server: Server, members: int, events: str, protocol: str) -> Figures:
    """The broker's own time is what follows the last heartbeat that was told something new."""
    figures: Figures = {}
    program = server.clients.tools / "group_load"
    text = output_of(program, server.cluster.bootstrap, "groups", uuid.uuid4(), protocol, members, events)
    for event, ms, told_ms in map(str.split, text.splitlines()):
        figures |= {f"{EVENTS[event]}_s": float(ms) / 1000, f"{EVENTS[event]}_own_ms": float(ms) - float(told_ms)}
    return figures


def warm_kafka(server: Server, members: int, groups: int) -> None:
    def accepts() -> bool:
        """the first group, for which Kafka creates its topic of offsets"""
        with suppress(Failed):
            return bool(new_group(server, 2, "start", "classic"))
        return False

    patiently(accepts, server.cluster.patience, pause=1)
    with ThreadPoolExecutor(max(groups, 1)) as pool:
        list(pool.map(partial(new_group, server, members, "start"), [*PROTOCOLS.values()] * groups))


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
            warm_kafka(server, o.members, math.ceil(o.warm))
    return session.in_turns(turns_of(servers, PROTOCOLS, case), warm_up=False)


LINES = {
    name: Line(
        title,
        "{members:,} members with a session timeout of 6 s share {partitions:,} partitions. A rebalance lasts until "
        "every member has fetched its share.",
        partial(measure, delays=delays), {"rounds": 3, "warm": 5, "members": 100, "partitions": 1000},
        [f"{event}_s" for event in EVENTS.values()],
        # Within 2 %, both brokers wait for the same heartbeats, so their own time decides.
        [Target(f"{event}_s", KAFKA, 1, tie=(0.02, Target(f"{event}_own_ms", KAFKA, 1))) for event in EVENTS.values()])
    for name, title, delays in (("groups-defaults", "Default delays", {}), ("groups-no-delays", "No delays", NO_DELAYS))
}
