"""The line on how close real clients come to their quota, and on what they cost a client without one."""

import statistics
import time
from concurrent.futures import ThreadPoolExecutor

from bench.runner.clients import output_of
from bench.runner.figures import ALONE, FLUXMQ, Cases, Figures, case_name
from bench.runner.line import Line
from bench.runner.session import Session
from bench.runner.targets import Target
from tests.support.harness.wire import quotas

SIZE, QUOTA = 1000, 2_000_000
LIMITED = {"writer": "producer_byte_rate", "java": "producer_byte_rate", "reader": "consumer_byte_rate"}


def measure(session: Session) -> Cases:
    def kcat_s(client_id: str, *arguments: object) -> float:
        began = time.monotonic()
        output_of("kcat", "-q", "-b", server.cluster.bootstrap, "-X", f"client.id={client_id}", *arguments)
        return time.monotonic() - began

    def java_s() -> float:
        report = session.clients.perf_producer(server.cluster.bootstrap, of_java, records, SIZE, "client.id=java")
        return float(report["seconds"])

    def unlimited() -> list[Figures]:
        return [{"rate": records / statistics.median(kcat_s("free", "-P", "-t", free, "-l", path) for _ in range(9))}]

    server, path, seconds = session.start(FLUXMQ), session.clients.work / "records", session.options.seconds
    records = int(seconds * QUOTA / SIZE)
    path.write_bytes((b"x" * SIZE + b"\n") * records)
    free, of_kcat, of_java = (server.create().name for _ in range(3))
    with server.first.connect() as conn:
        quotas.alter(conn, [({"client-id": client}, {key: QUOTA}) for client, key in LIMITED.items()])
    cases = {case_name(ALONE, "no quota"): unlimited()}
    with ThreadPoolExecutor() as pool:
        running = {
            "kcat produces": pool.submit(kcat_s, "writer", "-P", "-t", of_kcat, "-l", path),
            "kcat consumes": pool.submit(kcat_s, "reader", "-C", "-t", free, "-c", records, "-f", "."),
            "Java produces": pool.submit(java_s),
        }
        time.sleep(min(5, seconds / 2))  # The JVM has started by then.
        cases[case_name(FLUXMQ, "no quota")] = unlimited()
    return cases | {case_name(FLUXMQ, name): [{"quota_share": seconds / s.result()}] for name, s in running.items()}


LINES = {
    "quotas": Line(
        "Clients with a quota",
        "Each client moves {seconds:g} seconds' worth of its quota of 2 MB/s as fast as it may.",
        measure, {"seconds": 30}, ["quota_share"],
        [Target("quota_share", None, bound, is_minimum=bound < 1, variant=client)
         for client in ("kcat", "Java") for bound in (0.9, 1.1)]),
}
