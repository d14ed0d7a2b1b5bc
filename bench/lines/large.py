"""What limits a cluster of many brokers with many cores, in CPU time by thread, which a small machine can measure."""

import socket
import time
from collections.abc import Callable, Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from functools import partial
from itertools import count, cycle
from threading import Event

from bench.lines import ordinary
from bench.runner import machine
from bench.runner.clients import Failed
from bench.runner.figures import BASELINE, FLUXMQ, Cases, Figures, case_name
from bench.runner.line import Line
from bench.runner.servers import Server
from bench.runner.session import NO_DELAY, Session
from bench.runner.targets import Target
from tests.support.harness.broker import Broker
from tests.support.harness.separate_roles import SeparateRoles
from tests.support.harness.wait import patiently
from tests.support.harness.wire import groups, schema, txn
from tests.support.harness.wire import kafka as wire
from tests.support.harness.wire.primitives import Reader

RELEASE = 20
CONTROLLERS, FEW, PARTITIONS, CLIENTS = 3, 3, 10, 100
WIDE = 500  # partitions of each transaction of a checkpoint
WORKERS, BUSY, QUIET, DEPTH = 16, 32, 3, 200
TURN_METRIC = "fluxmq_meta_turn_cpu_max_seconds"

Client = Iterator[bool]  # Each step reads the last response and sends a request. True: an operation has ended.


class Large:
    """Three dedicated controllers, and brokers of which the last has no replica and coordinates none of the clients."""

    def __init__(self, session: Session, kind: str, brokers: int, partitions: int, stack: ExitStack) -> None:
        o = session.options
        self.cluster = SeparateRoles(CONTROLLERS, brokers, fluxmq=o.baseline if kind == BASELINE else o.fluxmq,
                                     workers=1, properties={"offsets.commit.timeout.ms": 60_000})
        self.server, self.stack = Server(kind, self.cluster, session.clients), stack
        session.servers.append(self.server)
        self.cluster.launch(self.cluster.controllers)
        self.cluster.start(self.cluster.brokers)
        *others, self.bystander = self.cluster.brokers
        self.places = [("t", p) for p in range(partitions)]
        self.cluster.create("t", replicas=[[others[(p + k) % len(others)] for k in (0, 1)] for p in range(partitions)])
        self.cluster.wait_serving()

    def leader(self) -> Broker:
        node: Broker = self.cluster.nodes[self.cluster.raft_leader()]
        return node

    def elections(self) -> float:
        nodes = [self.cluster.nodes[i] for i in self.cluster.controllers]
        return float(sum(node.metric("fluxmq_raft_leader_changes_total") for node in nodes))

    def connect(self, number: int, find: Callable[[wire.Connection, str], int]) -> list[tuple[str, wire.Connection]]:
        """Returns that many ids, each with a connection to its coordinator."""
        found: list[tuple[str, wire.Connection]] = []
        with self.cluster.nodes[self.bystander].connect() as conn:
            for name in (f"client-{k}" for k in count()):
                if (node := find(conn, name)) != self.bystander:
                    found.append((name, self.stack.enter_context(self.cluster.nodes[node].connect(timeout=100))))
                if len(found) == number:
                    break
        return found

    def producers(self, number: int) -> list[tuple[txn.Producer, wire.Connection]]:
        found = []
        for name, conn in self.connect(number, lambda conn, name: txn.find_coordinator(conn, name)[1]):
            error, producer = txn.init(conn, name, timeout_ms=600_000)
            require(not error, f"InitProducerId got {wire.error_name(error)}")
            found.append((producer, conn))
        return found


def require(holds: bool, otherwise: str) -> None:
    if not holds:
        raise Failed(otherwise)


def committer(group: str, conn: wire.Connection, places: Sequence[tuple[str, int]]) -> Client:
    body = groups.commit_body(group, dict.fromkeys(places, 10**9))
    while True:
        conn.send(groups.OFFSET_COMMIT, 9, body)
        yield True
        require(not any(groups.read_commit(conn.receive()[3]).values()), "a commit was refused")


class Transaction:
    """The requests of one producer, which writes no records."""

    def __init__(self, producer: txn.Producer, conn: wire.Connection, places: Sequence[tuple[str, int]]) -> None:
        ids = {"TransactionalId": producer.name, "ProducerId": producer.id, "ProducerEpoch": producer.epoch}
        added = ids | {"Topics": [{"Name": "t", "Partitions": [p for _, p in places]}]}
        self.name, self.conn = producer.name, conn
        self.add_body = schema.encode("AddPartitionsToTxn", 3, {f"V3AndBelow{key}": v for key, v in added.items()})
        self.end_body = schema.encode("EndTxn", 3, ids | {"Committed": True})

    def add(self) -> None:
        self.conn.send(txn.ADD_PARTITIONS, 3, self.add_body)

    def is_added(self) -> bool:
        (topic,) = schema.decode("AddPartitionsToTxn", 3, self.conn.receive()[3])["ResultsByTopicV3AndBelow"]
        return not any(p["PartitionErrorCode"] for p in topic["ResultsByPartition"])

    def end(self) -> None:
        self.conn.send(txn.END_TXN, 3, self.end_body)

    def has_ended(self) -> bool:
        return not schema.decode("EndTxn", 3, self.conn.receive()[3])["ErrorCode"]

    def ends_again(self) -> bool:
        """the commit of a transaction"""
        self.end()
        return self.has_ended()

    def is_complete(self) -> bool:
        """the last marker of a transaction"""
        return bool(txn.describe(self.conn, self.name).state == "CompleteCommit")

    def repeat(self) -> Client:
        while True:
            self.add()
            yield False
            if self.is_added():  # Otherwise the last transaction still has markers to write.
                self.end()
                yield True
                require(self.has_ended(), "an EndTxn was refused")


def costs(large: Large, clients: Iterator[Client], rate: int, seconds: float) -> tuple[float, float]:
    """The µs that each operation adds to an idle cluster, on the leader's meta thread and on the bystander."""
    leader, bystander = large.leader().pid, large.cluster.nodes[large.bystander].pid

    def used() -> tuple[float, float, float]:
        return sum(machine.threads_cpu_s(leader, "meta").values()), machine.cpu_s(bystander), time.monotonic()

    def used_since(before: tuple[float, float, float]) -> list[float]:
        time.sleep(1)  # An observer may get its entries late.
        return [now - then for now, then in zip(used(), before, strict=True)]

    before, operations = used(), 0
    for step in range(round(rate * seconds)):
        time.sleep(max(0, before[2] + step / rate - time.monotonic()))
        operations += next(next(clients))
    busy = used_since(before)
    idle = used_since(used())
    require(operations > 0, "no operation has ended")
    meta_us, bystander_us = (1e6 * (busy[k] - idle[k] * busy[2] / idle[2]) / operations for k in (0, 1))
    return meta_us, bystander_us


def commits_and_transactions(session: Session) -> Cases:
    def case(large: Large, committers: Iterator[Client], producers: Iterator[Client], seconds: float) -> Figures:
        names = ["leader_commit_us", "bystander_commit_us", "leader_transaction_us", "bystander_transaction_us"]
        found = [*costs(large, committers, o.rate, seconds), *costs(large, producers, o.rate, seconds)]
        large.server.check_running()
        return dict(zip(names, found, strict=True))

    o, cases = session.options, Cases()
    few, many = f"{FEW} brokers", f"{o.brokers} brokers"
    for variant, brokers in (few, FEW), (many, o.brokers):
        with ExitStack() as stack:
            turns = {}
            for kind in session.kinds(FLUXMQ, BASELINE):
                large = Large(session, kind, brokers, PARTITIONS, stack)
                committers = [committer(*c, large.places) for c in large.connect(CLIENTS, groups.find_coordinator)]
                producers = [Transaction(*p, large.places).repeat() for p in large.producers(CLIENTS)]
                turns[case_name(kind, variant)] = partial(case, large, cycle(committers), cycle(producers))
            cases |= session.in_turns(turns)
        session.end_line()
    for kind in session.kinds(FLUXMQ, BASELINE):
        for small, big in zip(cases[case_name(kind, few)], cases[case_name(kind, many)], strict=True):
            big["leader_growth"] = big["leader_commit_us"] / small["leader_commit_us"]
    return cases


def longest_silence_ms(leader: Broker, done: Event) -> float:
    """The meta thread accepts and reads this connection, so a response takes at least two of its turns."""
    longest, request = 0.0, wire.encode_request(wire.API_VERSIONS, 0, 1, b"")
    while not done.wait(0.005):
        before = sum(machine.threads_cpu_s(leader.pid, "meta").values())
        with socket.create_connection((leader.host, leader.controller_port), 100) as sock:
            sock.sendall(request)
            sock.recv(1)
        longest = max(longest, sum(machine.threads_cpu_s(leader.pid, "meta").values()) - before)
    return 1000 * longest


def checkpoint(session: Session) -> Cases:
    def case(large: Large, transactions: list[Transaction], _seconds: float) -> Figures:
        for t in transactions:
            t.add()
            require(t.is_added(), "an AddPartitionsToTxn was refused")
        leader, elections, done = large.leader(), large.elections(), Event()
        with ThreadPoolExecutor(1) as pool:
            silence = pool.submit(longest_silence_ms, leader, done)
            try:
                for i in large.cluster.brokers:  # The requests then arrive together, as they do from many machines.
                    large.cluster.pause(i)
                for t in transactions:
                    t.end()
                for i in large.cluster.brokers:
                    large.cluster.resume(i)
                refused = [t for t in transactions if not t.has_ended()]
                for t in refused:
                    patiently(t.ends_again, 100)
                for t in transactions:
                    patiently(t.is_complete, 100)
            finally:
                done.set()
        figures = {"silence_ms": silence.result(), "elections": large.elections() - elections, "refused": len(refused)}
        return figures | ({"meta_turn_ms": 1000 * leader.metric(TURN_METRIC)} if large.server.name == FLUXMQ else {})

    with ExitStack() as stack:
        turns = {}
        for kind in session.kinds(FLUXMQ, BASELINE):
            large = Large(session, kind, FEW, WIDE, stack)
            transactions = [Transaction(*p, large.places) for p in large.producers(session.options.producers[0])]
            turns[kind] = partial(case, large, transactions)
        return session.in_turns(turns, warm_up=False)


def spread_of_workers(session: Session) -> Cases:
    def case(server: Server, busy: list[tuple[wire.Connection, bytes]], seconds: float) -> Figures:
        deadline, before = time.monotonic() + seconds, machine.threads_cpu_s(server.pids[0], "worker")
        while time.monotonic() < deadline:
            for conn, request in busy:
                conn.sock.sendall(request * DEPTH)
            for conn, _ in busy:
                size = 4 + int.from_bytes(conn.sock.recv(4, socket.MSG_PEEK | socket.MSG_WAITALL))
                responses = conn.sock.recv(size * DEPTH, socket.MSG_WAITALL)
                (last,) = wire.read_produce(Reader(responses[-size:], False, 8), 7)
                require(not last.error, f"a Produce got {wire.error_name(last.error)}")
        used = [cpu - before.get(tid, 0) for tid, cpu in machine.threads_cpu_s(server.pids[0], "worker").items()]
        return {"busiest_share": WORKERS * max(used) / sum(used), "worker_cores": sum(used) / seconds}

    batch, turns = wire.encode_batch([(None, bytes(100), [])]), {}
    with ExitStack() as stack:
        for kind in session.kinds(FLUXMQ, BASELINE):
            server, busy = session.start(kind, properties=NO_DELAY | {"workers": WORKERS}), []
            topic = server.create(BUSY, {"retention.bytes": 1 << 20, "segment.bytes": 8 << 20})
            for partition in range(BUSY):
                for _ in range(QUIET + 1):
                    conn = stack.enter_context(server.first.connect())
                    wire.api_versions(conn)
                conn.sock.settimeout(None)  # MSG_WAITALL needs a blocking socket.
                body = wire.produce_body([(topic.name, [(partition, batch)])], acks=1, version=7)
                busy.append((conn, wire.encode_request(wire.PRODUCE, 7, 1, body)))
            turns[kind] = partial(case, server, busy)
            turns[kind](session.options.warm)
        return session.in_turns(turns, warm_up=False)


def cost_of_workers(session: Session) -> Cases:
    o, servers = session.options, []
    for kind in session.kinds(FLUXMQ, BASELINE):
        servers += [session.start(kind, ordinary.NODES, f"{kind} with {n}", NO_DELAY | {"workers": n}) for n in (1, 8)]
    with ordinary.warm_loads(session, ordinary.RDKAFKA, o.rate, servers=servers) as loads:
        cases = session.in_turns({load.server.name: partial(load.paced_turn, o.rate) for load in loads}, warm_up=False)
    return {
        kind: [eight | {"workers_cost": eight["cpu_per_record"] / one["cpu_per_record"]}
               for one, eight in zip(cases[f"{kind} with 1"], cases[f"{kind} with 8"], strict=True)]
        for kind in session.kinds(FLUXMQ, BASELINE)}


LINES = {
    "large-commits": Line(
        "{rate:,} requests/s",
        "Three dedicated controllers serve commits of ten offsets, and then transactions of ten partitions without "
        "records. The bystander is a broker that neither coordinates them nor has their partitions. Each figure is the "
        "CPU time that one commit or transaction adds to an idle cluster.",
        commits_and_transactions, {"rounds": 3, "seconds": 4, "rate": 1000, "brokers": 30},
        ["leader_commit_us", "bystander_commit_us", "leader_transaction_us", "bystander_transaction_us"],
        [Target("leader_growth", None, 1.3, variant="30"), Target("bystander_commit_us", BASELINE, 0.4),
         Target("bystander_transaction_us", BASELINE, 0.4)], release=RELEASE),
    "large-checkpoint": Line(
        f"{{producers[0]:,}} transactions of {WIDE} partitions end at once",
        "The times are CPU time of the meta thread on the quorum's leader, until all markers are written. The silence "
        "lasts from a new connection to its first response.",
        checkpoint, {"rounds": 3, "producers": [1000]}, ["max_meta_turn_ms", "max_silence_ms", "max_elections"],
        [Target("max_meta_turn_ms", None, 20), Target("max_elections", None, 0), Target("max_refused", None, 0)],
        release=RELEASE),
    "large-spread": Line(
        f"{BUSY} busy and {QUIET * BUSY} quiet connections on {WORKERS} workers",
        f"Every fourth connection sends small Produce requests without a pause, {DEPTH} at a time.",
        spread_of_workers, {"rounds": 3, "seconds": 4, "warm": 10}, ["busiest_share", "worker_cores"],
        [Target("busiest_share", None, 2)], release=RELEASE),
    "large-workers": Line(
        "The ordinary load on 8 workers, {rate:,} records/s",
        "A cluster with one worker on each node gets the same load in turns.",
        cost_of_workers, {"rounds": 3, "seconds": 6, "warm": 5, "rate": ordinary.RATE},
        ["cpu_per_record", "workers_cost"], [Target("workers_cost", None, 1.1)], release=RELEASE),
}
