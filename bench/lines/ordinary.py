"""The loads that most teams run: keyed records over many partitions, three replicas and two consumer groups."""

import json
import os
import random
import time
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass
from functools import partial

from bench.runner import machine, search
from bench.runner.clients import Client, started
from bench.runner.figures import BASELINE, FLOOR, FLUXMQ, KAFKA, Cases, Figures
from bench.runner.line import Line
from bench.runner.servers import Server, Topic
from bench.runner.session import Session, figures_of, latency_of
from bench.runner.targets import KAFKAS_PACE, Target
from tests.support.harness.toolchains import Cache, newest_librdkafka

RDKAFKA, JAVA = "librdkafka", "Java"
NODES, PARTITIONS, RATE, BOUND_MS = 3, 120, 2000, 50
LINGER_MS = 50  # of the production load
FILL_BYTES = 20_000_000  # These take each log past the size at which fluxmq maps it.
WARM_S, CLIENT_WARM_S = 120, 20  # of Kafka, and of the Java clients


def repeated_letter(size: int) -> list[str]:
    return ["x" * size]


def orders(size: int) -> list[str]:
    """JSON that lz4 shrinks to about half. There are so many that no batch has one twice."""
    rng = random.Random(1)

    def item() -> dict[str, object]:
        return {"sku": f"{rng.getrandbits(48):x}", "count": rng.randrange(9), "price": rng.random(), "state": "open"}

    return [json.dumps([item() for _ in range(size // 66)])[:size] for _ in range(2000)]


@dataclass(frozen=True)
class Shape:
    partitions: int
    value_bytes: int
    values: Callable[[int], list[str]]
    producer: tuple[str, ...] = ()
    tls: bool = False

    def settings(self, session: Session, library: str) -> list[str]:
        words = [f"producer.{setting}" for setting in self.producer]
        if self.tls:
            trust = session.authority.properties() if library == JAVA else {
                "ssl.ca.location": session.authority.certificate}
            words += ["security.protocol=SSL", *(f"{key}={value}" for key, value in trust.items())]
        return words


ORDINARY = Shape(PARTITIONS, 500, repeated_letter)
# With Java's default batch.size, a batch would be full long before the linger ends.
PRODUCTION = Shape(12, 4000, orders, ("compression.type=lz4", f"linger.ms={LINGER_MS}", "batch.size=262144"),
                   tls=True)


@dataclass
class Load:
    """A producer and two consumer groups that stay connected to one server. bench/load/ordinary_load.c has more."""

    server: Server
    topic: Topic
    client: Client
    index: int

    def turn(self, rate: int, seconds: float, behind_s: float = 5) -> Figures:
        """The producer gives up if a group is `behind_s` behind. Afterwards, the server has no work left."""
        before = machine.cpu_s(self.client.pid)
        with self.server.cost() as cost:
            self.client.input.write(f"{rate} {round(1000 * seconds)} {round(1000 * behind_s)} {self.index}\n".encode())
            report = self.client.report(seconds)
        self.topic.size += report["bytes"]
        self.server.records_checked += report["records"]
        return figures_of(report, cost) | latency_of(report) | {
            "cpu_per_mb": 1e9 * cost.cpu_s / report["bytes"],
            "kept_up": report["kept_up"],
            "client_cpu_per_record": (machine.cpu_s(self.client.pid) - before) * 1e6 / report["records"],
            "rss_mb": self.server.rss_mb(),
        }

    def paced_turn(self, rate: int, seconds: float) -> Figures:
        """A short turn can end before the producer gives up, so the rate also decides whether the server kept up."""
        figures = self.turn(rate, seconds)
        return figures | {"kept_up": int(figures["kept_up"] and figures["rate"] >= 0.9 * rate)}

    def warm(self, rate: int, seconds: float) -> None:
        deadline = time.monotonic() + seconds
        with machine.compilers_first([*self.server.pids, self.client.pid]):
            while (left := deadline - time.monotonic()) > 0:
                self.turn(rate, left, behind_s=2)


def warm_up(loads: list[Load], library: str, shape: Shape, rate: int, seconds: float) -> None:
    """Kafka gets `seconds` of this load in a run, and half as much again when the library changes."""
    began = time.monotonic()
    for load in loads:
        if load.server.is_kafka and library not in load.server.warmed_by:
            load.warm(rate, seconds / 2 if load.server.warmed_by else seconds)
            load.server.warmed_by.add(library)
    if library == JAVA:
        loads[0].warm(rate, began + min(seconds, CLIENT_WARM_S) - time.monotonic())
    for load in loads:
        if not load.server.is_kafka:
            load.turn(FILL_BYTES // shape.value_bytes, min(seconds, 1))
    if seconds >= 1:
        os.sync()  # Otherwise the first turn would pay for what the warm-up of every server has written.
    for load in loads:
        load.warm(rate, min(seconds, 5 if load.server.is_kafka else 1))


@contextmanager
def warm_loads(session: Session, library: str, rate: int, shape: Shape = ORDINARY,
               servers: list[Server] | None = None) -> Iterator[list[Load]]:
    servers = servers or session.shared_servers(NODES, FLUXMQ, BASELINE, KAFKA, FLOOR, tls=shape.tls)
    values, settings = session.clients.work / "values", shape.settings(session, library)
    values.write_text("".join(f"{value}\n" for value in shape.values(shape.value_bytes - 1)))
    with ExitStack() as stack:
        topics = [stack.enter_context(server.topic(shape.partitions, balanced=True)) for server in servers]
        arguments = [(s.cluster.bootstrap, t.name, t.partitions) for s, t in zip(servers, topics, strict=True)]
        if library == JAVA:
            java = session.clients.java("OrdinaryLoad", "-Xms1g", "-XX:+AlwaysPreTouch")
            clusters = [word for a in arguments for word in a]
            clients = [stack.enter_context(started(*java, values, *clusters, *settings))] * len(servers)
        else:
            program, newest = session.clients.tools / "ordinary_load", newest_librdkafka(Cache())
            clients = [stack.enter_context(started(program, values, *a, *settings, preload=newest)) for a in arguments]
        for client in clients:
            client.report()
        loads = [Load(servers[i], topics[i], clients[i], i) for i in range(len(servers))]
        warm_up(loads, library, shape, rate, session.options.warm)
        yield loads


def at_fixed_rate(session: Session, library: str, shape: Shape = ORDINARY) -> Cases:
    rate = session.options.rate
    with warm_loads(session, library, rate, shape) as loads:
        return session.in_turns({load.server.name: partial(load.paced_turn, rate) for load in loads}, warm_up=False)


def highest_of(load: Load, seconds: float) -> Figures:
    last: Figures = {}

    def holds(length_s: float, rate: int) -> bool:
        # If one of two groups is this far behind, more than 1 % of a whole turn's latencies are over the bound.
        last.update(load.turn(rate, length_s, behind_s=BOUND_MS / 1000 + max(0.03 * seconds, 0.3)))
        outcome = f"p50 {last['p50']:.1f} ms, p99 {last['p99']:.1f} ms" if last["kept_up"] else "fell behind"
        print(f"  {load.server.name}, {rate:,} records/s for {length_s:g} s: {outcome}", flush=True)
        return bool(last["kept_up"]) and last["p99"] < BOUND_MS

    def holds_briefly(rate: int) -> bool:
        """One pause can spoil a short probe, so it is repeated if its median was within the bound."""
        return holds(seconds / 5, rate) or (last["p50"] < BOUND_MS and holds(seconds / 5, rate))

    with load.server.cost() as cost:
        rate = search.highest_rate(holds_briefly, partial(holds, seconds))
    if rate == 0:
        print(f"  {load.server.name} had a p99 under {BOUND_MS} ms at no rate, down to {search.LOWEST} records/s.")
    return (last if rate else cost.warmth()) | {"highest_rate": rate}


def highest(session: Session, library: str) -> Cases:
    with warm_loads(session, library, RATE) as loads:
        cases = {load.server.name: partial(highest_of, load) for load in loads}
        return session.in_turns(cases, warm_up=False, rounds=session.options.searches)


TURNS = {"rounds": 3, "seconds": 10, "warm": WARM_S}
KEEPS_UP = [KAFKAS_PACE, Target("kept_up", None, 1, is_minimum=True)]


def production_line(library: str) -> Line:
    return Line(
        f"TLS and lz4, {library}, {{rate:,}} records/s",
        f"One producer sends keyed JSON records of 4 KB to {PRODUCTION.partitions} partitions, with lz4 and a linger "
        f"of {LINGER_MS} ms. Clients and replication use TLS.",
        partial(at_fixed_rate, library=library, shape=PRODUCTION), TURNS | {"rate": 5000}, ["cpu_per_mb", "p50", "p99"],
        [Target("cpu_per_mb", BASELINE, 0.8), Target("cpu_per_mb", KAFKA, 1), Target("p99", BASELINE, 1),
         Target("p99", KAFKA, 1), *KEEPS_UP], shared_nodes=NODES, release=20)


def fixed_line(library: str) -> Line:
    return Line(
        f"{library}, {{rate:,}} records/s", "If a group falls 5 s behind, the round ends early.",
        partial(at_fixed_rate, library=library), TURNS | {"rate": RATE}, ["cpu_per_record", "p50", "p99"],
        [Target("cpu_per_record", BASELINE, 0.9), Target("p50", BASELINE, 1), Target("p99", BASELINE, 1),
         Target("cpu_per_record", KAFKA, 1), *KEEPS_UP], shared_nodes=NODES, release=20)


def highest_line(library: str) -> Line:
    return Line(
        f"{library}, at its highest rate",
        f"A rate counts if its p99 is under {BOUND_MS} ms over {{seconds:g}} s. The rates that are tried are 19 % "
        f"apart, from {search.LOWEST} to {search.rate_of(search.LAST_STEP):,} records/s.",
        partial(highest, library=library), {"searches": 1, "seconds": 10, "warm": WARM_S},
        ["highest_rate", "cpu_per_record"],
        [Target("highest_rate", BASELINE, 1, is_minimum=True), Target("highest_rate", KAFKA, 5, is_minimum=True)],
        shared_nodes=NODES, release=20)


PRODUCTION_LINES = {"production-librdkafka": production_line(RDKAFKA), "production-java": production_line(JAVA)}
LINES = {
    "ordinary-librdkafka": fixed_line(RDKAFKA),
    "ordinary-highest": highest_line(RDKAFKA),
    "ordinary-java": fixed_line(JAVA),
    "ordinary-java-highest": highest_line(JAVA),
}
