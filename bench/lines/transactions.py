"""The lines on transactions on three nodes. Their load is bench/load/txn_load.c."""

import math
import re
from functools import partial

from bench.lines.clients import transfer
from bench.lines.commits import A_THIRD, SLOW_DISKS, SYNC_MS, on_slow_disks
from bench.runner import machine
from bench.runner.clients import Report, output_of
from bench.runner.figures import BASELINE, FLUXMQ, KAFKA, Cases, Figures, case_name
from bench.runner.line import Line
from bench.runner.servers import Server
from bench.runner.session import Session, turns_of
from bench.runner.targets import Target

KINDS = {"records": "", "offsets": ", with an offset commit"}
WARM_UP = [("offsets", 64), ("records", 16), ("offsets", 128), ("records", 64)] * 2


def load(session: Session, server: Server, kind: str, threads: int, amount: float) -> Report:
    where = [server.first.bootstrap, "transactions", session.options.protocol]
    return session.clients.run("txn_load", *where, kind, threads, max(1, math.ceil(amount)))


def warmed(session: Session, server: Server) -> Server:
    """Kafka gets each kind of load several times, because new producers make its JIT compiler start over."""
    if "transactions" not in server.warmed_by:
        server.warmed_by.add("transactions")
        server.cluster.create("transactions", replicas=[[1, 2, 3], [2, 3, 1], [3, 1, 2]] * 2)
        server.cluster.wait_in_sync()
        loads = WARM_UP if server.is_kafka else WARM_UP[:1]
        with machine.compilers_first(server.pids):
            for kind, threads in loads:
                load(session, server, kind, threads, session.options.warm / len(loads) if server.is_kafka else 1)
    return server


def warm_clusters(session: Session) -> list[Server]:
    return [warmed(session, server) for server in session.shared_servers(3, FLUXMQ, KAFKA)]


def back_to_back(session: Session, is_slow: bool) -> Cases:
    def case(server: Server, variant: tuple[str, int], seconds: float) -> Figures:
        with server.cost() as cost:
            report = load(session, server, *variant, seconds)
        cpu_us = 1e6 * cost.cpu_s / report["transactions"]
        return {"transaction_rate": report["rate"], "cpu_per_transaction": cpu_us} | cost.warmth()

    counts = session.options.producers
    variants = {f"{n} producer{'s' * (n > 1)}{more}": (kind, n) for kind, more in KINDS.items() for n in counts}
    servers = [warmed(session, on_slow_disks(session))] if is_slow else warm_clusters(session)
    return session.in_turns(turns_of(servers, variants, case), warm_up=False)


def one_commit(session: Session) -> Cases:
    def case(server: Server) -> Figures:
        with server.cost() as cost:
            report = load(session, server, "latency", 1, session.options.commits)
        return {name.removeprefix("commit_"): us / 1000 for name, us in report.items()} | cost.warmth()

    return {server.name: [case(server)] for server in warm_clusters(session)}


def live_heap_mb(pid: int) -> float:
    return int(re.findall(r"(?m)^Total +\d+ +(\d+)", output_of("jcmd", pid, "GC.class_histogram"))[0]) / 1e6


def idle_ids(session: Session) -> Cases:
    """Every fluxmq node holds all ids, and a Kafka node a third."""

    def case(server: Server) -> Figures:
        def memory_mb(pid: int) -> float:
            return live_heap_mb(pid) if server.is_kafka else machine.rss_mb(pid)

        before = {pid: memory_mb(pid) for pid in server.pids}
        load(session, server, "idle", 128, session.options.ids)
        return {"added_mb": max(memory_mb(pid) - mb for pid, mb in before.items())}

    return {case_name(s.name, f"{session.options.ids:,} ids"): [case(s)] for s in warm_clusters(session)}


def plain(session: Session) -> Cases:
    def case(server: Server, seconds: float) -> Figures:
        return transfer(server, seconds, session.options.records, 100)

    servers = [session.start(kind, 3) for kind in session.kinds(FLUXMQ, BASELINE)]
    return session.in_turns({server.name: partial(case, server) for server in servers})


COMMON = {"warm": 60, "protocol": "v2"}
METHOD = "A transaction writes ten records of 100 B to each of two partitions with three replicas."
RATE = {"protocol": "v2", "rounds": 3, "producers": [1, 16, 64]}
SHOWN = ["transaction_rate", "cpu_per_transaction"]
LINES = {
    "transactions-rate": Line(
        "Transactions back to back", METHOD,
        partial(back_to_back, is_slow=False), RATE | {"seconds": 3, "warm": 160}, SHOWN,
        [*(Target("transaction_rate", KAFKA, times, is_minimum=True) for times in (1, 1.5)),
         Target("cpu_per_transaction", KAFKA, A_THIRD)], shared_nodes=3),
    "transactions-slow": Line(
        f"Transactions back to back, with syncs of {SYNC_MS} ms", METHOD + SLOW_DISKS,
        partial(back_to_back, is_slow=True), RATE | {"seconds": 1}, SHOWN),
    # fluxmq syncs each decision and Kafka does not, so this line has no target.
    "transactions-commit": Line(
        "{commits} single commits", "A commit lasts from EndTxn to its response, or to a `read_committed` consumer.",
        one_commit, COMMON | {"commits": 200}, ["p50", "p99", "visible_p50", "visible_p99"], shared_nodes=3),
    "transactions-idle": Line(
        "Idle producers", "The added memory is that of the largest node.",
        idle_ids, COMMON | {"ids": 100_000}, ["added_mb"], [Target("added_mb", None, 50, variant="100,000 ids")]),
    "transactions-plain": Line(
        "No transactions, beside --baseline", "librdkafka writes and reads records of 100 B with three replicas.",
        plain, {"rounds": 3, "seconds": 2, "records": 5_000_000}, [],
        [Target("cpu_per_record", BASELINE, 1.1), Target("consume_cpu_per_record", BASELINE, 1.1)]),
}
