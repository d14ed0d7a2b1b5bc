"""The requests, sleeps and copies of a server, which explain its CPU time. bench/README.md defines them."""

import re
import struct
import urllib.request
from collections.abc import Iterable
from dataclasses import dataclass
from pathlib import Path

from bench.runner import machine
from bench.runner.figures import Figures
from tests.support.harness.broker import Broker

REQUESTS = r"kafka_network_requestmetrics_requests_total\{.*\}"
PRODUCED_BYTES = "kafka_server_brokertopicmetrics_bytesin_total"


def copies_environment(tools: Path, folder: Path) -> dict[str, str]:
    """A server with these variables counts its copies in that folder."""
    return {"LD_PRELOAD": str(tools.resolve() / "libcount_copies.so"), "COUNT_COPIES_DIR": str(folder)}


def numbers(path: Path, *names: str) -> dict[str, float]:
    return dict(zip(names, struct.unpack(f"={len(names)}Q", path.read_bytes()), strict=True))


def of_fluxmq(node: Broker) -> dict[str, float]:
    with urllib.request.urlopen(f"http://127.0.0.1:{node.metrics_port}/metrics", timeout=60) as page:
        text = page.read().decode()
    series = {"requests": REQUESTS, "produced_bytes": PRODUCED_BYTES}
    return {key: sum(map(float, re.findall(rf"^{name} (\S+)$", text, re.MULTILINE))) for key, name in series.items()}


def of_floor(node: Broker) -> dict[str, float]:
    return numbers(Path(node.log_dirs[0], "counters"), "requests", "produced_bytes")


def copies_of(node: Broker) -> dict[str, float]:
    folder = node.environment.get("COUNT_COPIES_DIR")
    return numbers(Path(folder, str(node.pid)), "kernel_bytes", "user_bytes", "zero_bytes") if folder else {}


def summed(parts: Iterable[dict[str, float]]) -> dict[str, float]:
    total: dict[str, float] = {}
    for part in parts:
        for name, value in part.items():
            total[name] = total.get(name, 0) + value
    return total


@dataclass(frozen=True)
class Reading:
    """What the nodes have done since their start. Kafka has only sleeps."""

    totals: dict[str, float]
    sleeps: dict[int, int]  # of each thread

    @staticmethod
    def of(nodes: list[Broker], is_floor: bool) -> "Reading":
        own = [(of_floor if is_floor else of_fluxmq)(node) for node in nodes if not node.jars]
        sleeps = {thread: count for node in nodes for thread, count in machine.sleeps(node.pid).items()}
        return Reading(summed([*own, *map(copies_of, nodes)]), sleeps)

    def since(self, before: "Reading") -> dict[str, float]:
        sleeps = sum(count - before.sleeps.get(thread, 0) for thread, count in self.sleeps.items())
        return {name: value - before.totals[name] for name, value in self.totals.items()} | {"sleeps": sleeps}


def figures(counts: dict[str, float], records: int, size: int) -> Figures:
    """`counts` is from Reading.since(), and `size` is that of the records before compression."""
    found = {f"{name}_per_{unit}": counts[name] / amount for name in ("requests", "sleeps") if name in counts
             for unit, amount in (("record", records), ("mb", size / 1e6))}
    if "user_bytes" in counts and counts["produced_bytes"]:
        found |= {f"{side}_copies": counts[f"{side}_bytes"] / counts["produced_bytes"] for side in ("kernel", "user")}
        found["copies"] = found["kernel_copies"] + found["user_copies"]
        found["zeros"] = counts["zero_bytes"] / counts["produced_bytes"]
    return found
