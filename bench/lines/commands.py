"""The line on `fluxmq produce` and `fluxmq consume`, beside kcat."""

import os
import subprocess
import time
from functools import partial
from pathlib import Path

from bench.runner import machine
from bench.runner.clients import Failed
from bench.runner.figures import FLUXMQ, TENTH, Cases, Figures, case_name
from bench.runner.line import Line
from bench.runner.session import Session
from bench.runner.targets import Target

KCAT = "kcat"
KCAT_WRITES = "-P -X acks=all -X enable.idempotence=true"
# With its default queue and fetch wait, kcat would pause for up to a second.
KCAT_READS = ("-C -o beginning -X check.crcs=true -X isolation.level=read_committed -X fetch.wait.max.ms=10 "
              "-X queued.min.messages=10000000 -X queued.max.messages.kbytes=2000000")


def timed(command: list[str], source: Path, target: Path, records: int) -> Figures:
    """A child of Python would inherit Python's peak memory, so GNU time starts the command."""
    usage = target.with_name("usage")
    with source.open("rb") as given, target.open("wb") as printed:
        began = time.monotonic()
        subprocess.run(["time", "-o", usage, "-f", "%U %S %M", *command], stdin=given, stdout=printed, check=True)
        seconds = time.monotonic() - began
    user, system, kib = map(float, usage.read_text().split())
    return {"rate": records / seconds, "cpu_per_record": (user + system) * 1e6 / records, "peak_mb": kib * 1024 / 1e6}


def digest(path: Path) -> int:
    """The order of the lines does not count, because the partitions are read in any order."""
    with path.open("rb") as lines:
        return sum(map(hash, lines))


def measure(session: Session) -> Cases:
    def case(tool: str, source: Path, records: int, expected: int, _seconds: float) -> Figures:
        with server.topic(o.partitions) as topic:
            if tool == KCAT:
                kcat = ["kcat", "-q", "-b", server.cluster.bootstrap, "-t", topic.name]
                commands = [*kcat, *KCAT_WRITES.split()], [*kcat, *KCAT_READS.split(), "-c", str(records)]
            else:
                where = [topic.name, "--bootstrap", server.cluster.bootstrap]
                commands = [o.fluxmq, "produce", *where], [o.fluxmq, "consume", *where, "--until-end"]
            topic.size = source.stat().st_size
            with machine.warm_memory(int(2.2 * topic.size)):  # for the log and the output
                written, read = (timed(command, source, work / "output", records) for command in commands)
        if digest(work / "output") != expected:
            raise Failed(f"{commands[1][0]} has not read back the lines that it wrote")
        (work / "output").unlink()
        server.records_checked += records
        return written | {f"consume_{name}": value for name, value in read.items()}

    o, work, server = session.options, session.clients.work, session.start(FLUXMQ)
    cases: Cases = {}
    for variant, size in {"Lines of 100 B": 100, "Lines of 1 KB": 1024}.items():
        turns = {}
        for tools, divisor in (((FLUXMQ, KCAT), 1), ((TENTH,), 10)):
            source, records = work / f"input{divisor}", o.megabytes * 1_000_000 // size // divisor
            with source.open("wb") as f:
                f.writelines(b"%0*d\n" % (size, n) for n in range(records))
            expected = digest(source)
            for tool in tools:
                turns[case_name(tool, variant)] = partial(case, tool, source, records, expected)
        os.sync()
        cases |= session.in_turns(turns, warm_up=False)
    for source in work.glob("input*"):
        source.unlink()
    return cases


LINES = {
    "commands": Line(
        "`fluxmq produce` and `fluxmq consume` beside kcat",
        "`fluxmq produce` writes a file of {megabytes} MB with idempotence, and `fluxmq consume` reads it into a file. "
        "kcat does the same. Time and memory are those of the whole command.",
        measure, {"rounds": 5, "megabytes": 300, "partitions": 3},
        ["rate", "peak_mb", "consume_rate", "consume_peak_mb"],
        [Target("rate", KCAT, 0.8, is_minimum=True), Target("consume_rate", KCAT, 0.8, is_minimum=True),
         Target("max_peak_mb", TENTH, 1.5), Target("max_consume_peak_mb", TENTH, 1.5)]),
}
