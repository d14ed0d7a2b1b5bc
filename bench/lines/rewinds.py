"""The line in which all logs of a node may have lost their ends, so groups must go back before it takes records."""

import time
from collections.abc import Callable, Iterable
from functools import cache, partial
from pathlib import Path

from bench.lines.scale import write_each
from bench.lines.shapes import start_with
from bench.runner.clients import Failed
from bench.runner.figures import FLUXMQ, Cases, Figures, case_name
from bench.runner.line import Line
from bench.runner.servers import Server, Topic
from bench.runner.session import Session, turns_of
from bench.runner.targets import Target
from tests.support.harness.wait import patiently
from tests.support.harness.wire import groups, schema

Place = tuple[str, int]
Shape = Callable[[int], Iterable[int]]  # from the number of a group to those of its partitions

WIDE = 100
NO_GROUPS = "No groups"
SHAPES: dict[str, Shape | None] = {
    NO_GROUPS: None,
    "Each group in its own partition": lambda n: [n],
    "All groups in one partition": lambda _: [0],
    f"Each group in {WIDE} partitions": lambda n: range(n // WIDE * WIDE, (n // WIDE + 1) * WIDE),
}
BEYOND_THE_END = 1_000_000
IN_FLIGHT = 200
SAMPLES = 100
POLL_S = 0.005
PLACEHOLDER = "x" * 12


def name_of(number: int) -> str:
    return f"g{number:0{len(PLACEHOLDER) - 1}}"


@cache
def commit_body(places: tuple[Place, ...]) -> bytes:
    """Encoding each request anew would take longer than the measurement."""
    return bytes(groups.commit_body(PLACEHOLDER, dict.fromkeys(places, BEYOND_THE_END)))


def commit_all(server: Server, wanted: list[tuple[Place, ...]]) -> None:
    with server.first.connect(timeout=300) as conn:
        patiently(lambda: not groups.fetch(conn, name_of(0))[0], what="the coordinator")
        for first in range(0, len(wanted), IN_FLIGHT):
            numbers = range(first, min(first + IN_FLIGHT, len(wanted)))
            for n in numbers:
                body = commit_body(wanted[n]).replace(PLACEHOLDER.encode(), name_of(n).encode())
                conn.send(groups.OFFSET_COMMIT, 9, body)
            for _ in numbers:
                conn.receive()


def check_offsets(server: Server, wanted: list[tuple[Place, ...]], are_beyond: bool) -> None:
    with server.first.connect(timeout=300) as conn:
        if len(found_groups := groups.list_groups(conn)) != len(wanted):
            raise Failed(f"the node has {len(found_groups)} groups, not {len(wanted)}")
        for n in range(0, len(wanted), max(1, len(wanted) // SAMPLES)):
            _, offsets = groups.fetch(conn, name_of(n))
            found = {place: offset == BEYOND_THE_END for place, (_, offset) in offsets.items()}
            if found != dict.fromkeys(wanted[n], are_beyond):
                raise Failed(f"group {name_of(n)} {'lacks its offsets' if are_beyond else 'was not moved back'}")


def lose_page_cache(server: Server, topics: list[Topic]) -> Figures:
    node = server.first

    def has_registered() -> bool:
        """the registration of the restarted node"""
        return "it has registered again" in node.log_since_start()

    server.wait_until_calm(20, 0.5)
    node.kill()
    Path(node.log_dirs[0], "storage-life").unlink(missing_ok=True)
    node.start(wait=False)
    patiently(has_registered, 300, POLL_S)
    began, cpu_s = time.monotonic(), server.cpu_s()
    patiently(node.answers, 300, POLL_S, "the start of the node")
    for topic in topics:
        write_each(server, topic)
    return {"acknowledged_s": time.monotonic() - began, "cpu_s": server.cpu_s() - cpu_s}


def case(topics: list[Topic], count: int, server: Server, shape: Shape | None, _seconds: float) -> Figures:
    places = [(topic.name, p) for topic in topics for p in range(topic.partitions)]
    wanted = [tuple(places[k % len(places)] for k in shape(n)) for n in range(count)] if shape else []
    commit_all(server, wanted)
    check_offsets(server, wanted, are_beyond=True)
    figures = lose_page_cache(server, topics)
    check_offsets(server, wanted, are_beyond=False)
    with server.first.connect(timeout=300) as conn:
        for first in range(0, len(wanted), IN_FLIGHT):
            names = [name_of(n) for n in range(first, min(first + IN_FLIGHT, len(wanted)))]
            schema.call(conn, "DeleteGroups", 2, {"GroupsNames": names})
    return figures


def measure(session: Session) -> Cases:
    server, topics = start_with(session, session.options.partitions, 1)
    for topic in topics:
        write_each(server, topic)
    cases = session.in_turns(turns_of([server], SHAPES, partial(case, topics, session.options.groups)), warm_up=False)
    without = cases[case_name(FLUXMQ, NO_GROUPS)]
    for rounds in cases.values():
        for figures, other in zip(rounds, without, strict=True):
            if figures is not other:
                figures["delay_s"] = figures["acknowledged_s"] - other["acknowledged_s"]
    return cases


LINES = {
    "rewinds": Line(
        "A loss in {partitions:,} partitions with {groups:,} groups",
        "A node with {partitions:,} partitions is killed, and starts as after a power failure. All offsets of "
        "{groups:,} groups lie beyond the ends of the logs, so they must go back. The time runs from the node's "
        "registration until each partition has acknowledged a record.",
        measure, {"rounds": 3, "partitions": 10_000, "groups": 10_000}, ["delay_s", "cpu_s"],
        [Target("delay_s", None, 1, variant=shape) for shape in SHAPES if shape != NO_GROUPS]),
}
