"""bench check: finds regressions by the number of instructions that the hot paths execute.

A real node runs under valgrind's callgrind, beside a second node that runs normally. A client sends one request at a
time, so the counts do not depend on the machine's speed or load. Each figure is the number of instructions in user
space for one step, as the lower quartile of several rounds, which leaves out rare work such as timers. The slow paths
of malloc and free are not counted, because they depend on the heap's history.

The counts depend on the compiler, the libraries and valgrind. If those differ from the ones that made the baseline,
nothing is compared: use --against, which builds another revision with your tools.

The exit code is 1 if a count is more than 3 % above its reference, and 2 if nothing could be compared.
"""

import argparse
import itertools
import json
import platform
import re
import statistics
import subprocess
import sys
import tempfile
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path

from bench.profile.callgrind import THREAD, Callgrind
from tests.support.harness.wire import kafka as wire
from tests.support.harness.broker import NotReady
from tests.support.harness.cluster import Cluster
from tests.support.harness.provision import ROOT, build, install, old_release
from tests.support.harness.wait import patiently
from tests.support.harness.wire.primitives import WireError

BASELINE = ROOT / "bench/profile/check_baseline.json"
TOLERANCE = 0.03
ROUNDS, STEPS = 15, 20
PLAIN, COUNTED = 1, 2  # node ids; the plain node is the only voter
TIMESTAMP_MS = 1_700_000_000_000

Step = Callable[[], object]
Counts = dict[str, int]


def batch_of(records: int, with_headers: bool = False) -> bytes:
    key, headers = (b"k" * 16, [(b"traceparent", b"h" * 55)]) if with_headers else (None, [])
    return bytes(wire.encode_batch([(key, b"v" * 100, headers)] * records, TIMESTAMP_MS))


def producing(replicas: list[int], batch: bytes) -> Callable[[Cluster, str], Step]:
    """The first replica leads. With acks=all, each step includes one Fetch of each follower."""

    def prepare(cluster: Cluster, topic: str) -> Step:
        cluster.create(topic, replicas=[replicas])
        conn = cluster.nodes[replicas[0]].connect()

        def accepts() -> bool:
            """the first Produce to a new topic"""
            return not wire.produce(conn, topic, 0, batch, check=False).error

        patiently(accepts, cluster.patience)
        return lambda: wire.produce(conn, topic, 0, batch)

    return prepare


def fetching(batches: int, records: int) -> Callable[[Cluster, str], Step]:
    """Fills a partition. Each step then fetches one batch. The steps jump, so that each needs the index."""

    def prepare(cluster: Cluster, topic: str) -> Step:
        batch = batch_of(records)
        produce = producing([COUNTED], batch)(cluster, topic)
        for _ in range(batches):
            produce()
        conn = cluster.nodes[COUNTED].connect()
        offsets = (n * 151 % batches * records for n in itertools.count())

        def step() -> None:
            (partition,) = wire.fetch(conn, [(topic, [(0, next(offsets))])], partition_bytes=len(batch))
            if len(partition.records) != len(batch):
                raise WireError(f"a Fetch from {topic} did not return one batch")

        return step

    return prepare


@dataclass(frozen=True)
class HotPath:
    name: str
    prepare: Callable[[Cluster, str], Step]
    parts: dict[str, str]  # the name in the table -> the C function, with all that it calls


PRODUCE_PARTS = {"request": THREAD, "decode": "codec_decode_request", "validation": "record_batch_validate",
                 "append": "log_append"}
HOT_PATHS = [
    HotPath("Produce of 1 record", producing([COUNTED], batch_of(1)), PRODUCE_PARTS),
    HotPath("Produce of 100 records", producing([COUNTED], batch_of(100)), PRODUCE_PARTS),
    HotPath("Produce of 100 records with headers", producing([COUNTED], batch_of(100, with_headers=True)),
            {"validation": "record_batch_validate"}),
    HotPath("Consumer's Fetch", fetching(400, 40),
            {"request": THREAD, "handler": "handle_fetch", "index lookup": "index_floor_key"}),
    HotPath("Leader with one follower", producing([COUNTED, PLAIN], batch_of(1)),
            {"Produce and Fetch": THREAD, "the follower's Fetch": "handle_fetch"}),
    # This comes last, because the counted node keeps fetching afterwards.
    HotPath("Follower", producing([PLAIN, COUNTED], batch_of(1)),
            {"Fetch and append": THREAD, "append": "log_append_replicated"}),
]


def count_path(cluster: Cluster, callgrind: Callgrind, path: HotPath, topic: str) -> Counts:
    step = path.prepare(cluster, topic)
    with cluster.nodes[COUNTED].connect() as conn:
        rounds = []
        for _ in range(ROUNDS + 1):  # The first round includes the preparation, and is not used.
            for _ in range(STEPS):
                step()
            rounds.append(callgrind.take(conn))
    counts = {}
    for part, function in path.parts.items():
        typical = statistics.quantiles((taken[function] for taken in rounds[1:]), n=4)[0]
        counts[f"{path.name}: {part}"] = round(typical / STEPS)
    return counts


def count(binary: str) -> Counts:
    counts: Counts = {}
    with tempfile.TemporaryDirectory() as folder:
        callgrind = Callgrind(Path(folder))
        with Cluster(1, {"broker.session.timeout.ms": 60_000}, fluxmq=binary, workers=1) as cluster:
            cluster.add(COUNTED).wrapper = callgrind.wrapper
            cluster.start()
            for number, path in enumerate(HOT_PATHS):
                counts |= count_path(cluster, callgrind, path, f"topic-{number}")
    return counts


def count_all(binary: str) -> Counts:
    """Only an older revision may lack a function. In the binary under test, that would hide a regression."""
    counts = count(binary)
    for name, instructions in counts.items():
        if instructions == 0:
            raise LookupError(f'Nothing was counted for "{name}". If its function was renamed, change HOT_PATHS.')
    return counts


def tools_of(binary: str) -> dict[str, str]:
    """What changes the counts although the source is the same."""
    comment = subprocess.check_output(["readelf", "-p", ".comment", binary], text=True)
    return {
        "compiler": ", ".join(sorted(set(re.findall(r"(?:GCC: \(.*\)|clang version) ([\d.]+)", comment)))),
        "libc": " ".join(platform.libc_ver()),
        "valgrind": subprocess.check_output(["valgrind", "--version"], text=True).strip(),
        "processor": platform.machine() + (" with AVX2" if " avx2" in Path("/proc/cpuinfo").read_text() else ""),
    }


def read_baseline(binary: str) -> Counts:
    baseline, tools = json.loads(BASELINE.read_text()), tools_of(binary)
    for name, here in tools.items():
        if baseline["tools"].get(name) != here:
            raise LookupError(f"The baseline's {name} is {baseline['tools'].get(name)} and yours is {here}, so the "
                              "counts would differ. Run `./dev bench check --against REVISION`.")
    return dict(baseline["instructions"])


def report(counts: Counts, reference: Counts) -> int:
    if counts.keys() != reference.keys():
        raise LookupError("The baseline lists other paths than HOT_PATHS. Run `./dev bench check --update`.")
    print(f"{'Instructions for one step':<50} {'now':>8} {'reference':>10} {'change':>8}")
    changes = {name: now / reference[name] - 1 for name, now in counts.items() if reference[name]}
    for name in counts:
        if name not in changes:
            print(f"{name:<50} {counts[name]:>8}  The reference does not call this function.")
            continue
        change = changes[name]
        verdict = "  REGRESSION" if change > TOLERANCE else "  better" if change < -TOLERANCE else ""
        print(f"{name:<50} {counts[name]:>8} {reference[name]:>10} {change:>+8.1%}{verdict}")
    regressed = any(change > TOLERANCE for change in changes.values())
    if any(abs(change) > TOLERANCE for change in changes.values()):
        print("If these changes are intended, run `./dev bench check --update` and commit the baseline.")
    return int(regressed)


def run(options: argparse.Namespace) -> int:
    install("valgrind")
    options.fluxmq = options.fluxmq or str(build("release", "fluxmq") / "fluxmq")
    if options.against and not Path(options.against).is_file():
        try:
            options.against = old_release(options.against)
        except SystemExit as error:
            raise LookupError(f"{options.against} is neither a file nor a revision that builds.") from error
    if options.update:
        baseline = {"tools": tools_of(options.fluxmq), "instructions": count_all(options.fluxmq)}
        BASELINE.write_text(json.dumps(baseline, indent=2) + "\n")
        print(f"Wrote {BASELINE.relative_to(ROOT)}.")
        return 0
    reference = count(options.against) if options.against else read_baseline(options.fluxmq)
    return report(count_all(options.fluxmq), reference)


def main(arguments: list[str]) -> int:
    parser = argparse.ArgumentParser(prog="./dev bench check", description=__doc__, allow_abbrev=False,
                                     formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--fluxmq", help="the binary to check")
    action = parser.add_mutually_exclusive_group()
    action.add_argument("--against", metavar="REVISION", help="compare with this revision, or with this binary")
    action.add_argument("--update", action="store_true", help="write the counts to the baseline")
    try:
        return run(parser.parse_args(arguments))
    except (LookupError, OSError, NotReady, subprocess.CalledProcessError, WireError, wire.KafkaError) as error:
        print(f"bench check: {error}", file=sys.stderr)
        return 2
