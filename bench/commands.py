"""bench commands: the rate of `fluxmq produce` and `fluxmq consume`, beside kcat's.

Both tools write the lines of one file to a fresh topic of one node, with acks=all and idempotence. Both then read
their topic into a file, with read_committed and CRC checks, and the lines must come back. They take turns in each
round, and the medians of the rounds are compared. A rate counts the whole process, from its start to its exit.

kcat gets a larger queue and a shorter fetch wait than its defaults, with which it would pause for up to a second.
To show that memory does not grow with the input, fluxmq also runs once with a tenth of the records.

The exit code is 1 if fluxmq reaches less than 0.8 of kcat's rate, or if its memory grows by more than a half.
"""

import argparse
import statistics
import subprocess
import sys
import tempfile
import time
from dataclasses import dataclass
from pathlib import Path

from tests.support.harness.cluster import Cluster

RATE_SHARE_MIN = 0.8
MEMORY_GROWTH_MAX = 1.5
TOOLS = ("fluxmq", "kcat")


@dataclass
class Usage:
    seconds: float
    cpu_seconds: float
    memory_mib: float


def timed(command: list[str], source: Path, target: Path) -> Usage:
    """A child of Python would inherit Python's peak memory, so GNU time starts the command."""
    report = target.with_name("usage")
    with source.open("rb") as given, target.open("wb") as printed:
        began = time.monotonic()
        subprocess.run(["time", "-o", str(report), "-f", "%U %S %M", *command], stdin=given, stdout=printed, check=True)
        seconds = time.monotonic() - began
    user, system, kib = map(float, report.read_text().split())
    return Usage(seconds, user + system, kib / 1024)


def commands_of(tool: str, binary: str, bootstrap: str, topic: str, records: int) -> dict[str, list[str]]:
    if tool == "fluxmq":
        return {"produce": [binary, "produce", topic, "--bootstrap", bootstrap],
                "consume": [binary, "consume", topic, "--until-end", "--bootstrap", bootstrap]}
    kcat = ["kcat", "-q", "-b", bootstrap, "-t", topic]
    return {"produce": [*kcat, "-P", "-X", "acks=all", "-X", "enable.idempotence=true"],
            "consume": [*kcat, "-C", "-o", "beginning", "-c", str(records), "-X", "check.crcs=true",
                        "-X", "isolation.level=read_committed", "-X", "fetch.wait.max.ms=10",
                        "-X", "queued.min.messages=10000000", "-X", "queued.max.messages.kbytes=2000000"]}


def digest(path: Path) -> int:
    """The order of the lines does not count, because the partitions are read in any order."""
    with path.open("rb") as lines:
        return sum(map(hash, lines))


def write_lines(path: Path, records: int, size: int) -> int:
    with path.open("wb") as f:
        f.writelines(b"%0*d\n" % (size, n) for n in range(records))
    return digest(path)


def measure(cluster: Cluster, options: argparse.Namespace, work: Path, size: int) -> bool:
    def turn(tool: str, topic: str, records: int, expected: int) -> dict[str, Usage]:
        cluster.create(topic, options.partitions, 1)
        commands = commands_of(tool, options.fluxmq, cluster.bootstrap, topic, records)
        usage = {deed: timed(command, work / "input", work / "output") for deed, command in commands.items()}
        if digest(work / "output") != expected:
            sys.exit(f"{tool} has not read back the lines that it wrote")
        subprocess.run([options.fluxmq, "topic", "delete", topic, "--yes", "--bootstrap", cluster.bootstrap],
                       check=True, stdout=subprocess.DEVNULL)
        return usage

    records = options.megabytes * 1_000_000 // size
    tenth = turn("fluxmq", f"tenth-{size}", records // 10, write_lines(work / "input", records // 10, size))
    expected = write_lines(work / "input", records, size)
    rounds: dict[str, list[dict[str, Usage]]] = {tool: [] for tool in TOOLS}
    for number in range(options.rounds):
        for tool in TOOLS[::-1] if number % 2 else TOOLS:
            rounds[tool].append(turn(tool, f"{tool}-{size}-{number}", records, expected))
    holds = True
    for deed in ("produce", "consume"):
        rates = {tool: records / statistics.median(r[deed].seconds for r in rounds[tool]) for tool in TOOLS}
        memory = {tool: max(r[deed].memory_mib for r in rounds[tool]) for tool in TOOLS}
        for tool in TOOLS:
            cpu_ns = statistics.median(r[deed].cpu_seconds for r in rounds[tool]) / records * 1e9
            print(f"{deed} {size:4} B  {tool:6} {rates[tool]:11,.0f} records/s {cpu_ns:6.0f} ns of CPU each "
                  f"{memory[tool]:5.0f} MiB")
        share, growth = rates["fluxmq"] / rates["kcat"], memory["fluxmq"] / tenth[deed].memory_mib
        is_met = share >= RATE_SHARE_MIN and growth <= MEMORY_GROWTH_MAX
        print(f"  {share:.2f} x kcat's rate, and {growth:.2f} x the memory of a tenth of the input: "
              f"{'met' if is_met else 'MISSED'}", flush=True)
        holds &= is_met
    return holds


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--fluxmq", required=True, help="the binary")
    parser.add_argument("--megabytes", type=int, default=300, help="of values in each turn")
    parser.add_argument("--partitions", type=int, default=3)
    parser.add_argument("--rounds", type=int, default=5)
    options = parser.parse_args()
    with tempfile.TemporaryDirectory() as work, Cluster(1, fluxmq=options.fluxmq) as cluster:
        cluster.start()
        results = [measure(cluster, options, Path(work), size) for size in (100, 1024)]
    return 0 if all(results) else 1


if __name__ == "__main__":
    sys.exit(main())
