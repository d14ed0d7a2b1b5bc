"""bench check: finds regressions by the number of instructions that the hot paths execute.

A real node runs under valgrind's callgrind, beside a second node that runs normally. Each figure is the mean number of
instructions in user space for one step. The counts do not depend on the machine's speed or load: the clock of both
nodes stands still during the steps, and the client sends each request only when both nodes are idle. The slow paths of
malloc and free are not counted, because they depend on the heap's history.

The counts depend on the compiler, the libraries and valgrind. If those differ from the ones that made the baseline,
the reference is the commit that last changed the baseline. It is built with your tools once, which takes minutes.

The exit code is 1 if a count is more than 3 % above its reference, and 2 if nothing could be compared.
"""

import argparse
import itertools
import json
import platform
import re
import shutil
import subprocess
import sys
import tempfile
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path

from bench.profile import hot_functions, tls_listener
from bench.profile.callgrind import THREAD, Callgrind
from bench.profile.stepped_clock import SteppedClock
from bench.profile.wide_fetch import TIMEOUT_S, WideFetch
from tests.support.harness.wire import kafka as wire
from tests.support.harness.wire import txn
from tests.support.harness.broker import Broker, NotReady
from tests.support.harness.cluster import UNSYNCED_NODE, Cluster
from tests.support.harness.provision import ROOT, build, install, old_release
from tests.support.harness.wait import patiently
from tests.support.harness.wire.primitives import WireError

BASELINE = ROOT / "bench/profile/check_baseline.json"
TOLERANCE = 0.03
STEPS = 100
# This is longer than the period of the worker's timers, so each has a whole period left when the steps begin.
JUMP_MS = 2000
PLAIN, COUNTED = 1, 2  # node ids; the plain node is the only voter
# The records have a fixed, old timestamp, so retention would delete them during a long run.
NO_TIMEOUTS = {"broker.session.timeout.ms": 1000 * TIMEOUT_S, "replica.lag.time.max.ms": 1000 * TIMEOUT_S,
               "log.retention.ms": -1}
# After a blocked append, the worker leaves appends to the write thread, whose instructions are not counted.
AFTER_A_BLOCKED_APPEND = "send_to_write_thread"
TIMESTAMP_MS = 1_700_000_000_000

Step = Callable[[], object]
Prepare = Callable[[Cluster, SteppedClock, str], Step]  # The string is the name of a new topic.
Connect = Callable[..., wire.Connection]  # It gets a node and a timeout.
Counts = dict[str, int]


def batch_of(records: int, with_headers: bool = False) -> bytes:
    key, headers = (b"k" * 16, [(b"traceparent", b"h" * 55)]) if with_headers else (None, [])
    return bytes(wire.encode_batch([(key, b"v" * 100, headers)] * records, TIMESTAMP_MS))


def producing(replicas: list[int], batch: bytes, connect: Connect = Broker.connect) -> Prepare:
    """The first replica leads. With acks=all, each step includes one Fetch of each follower."""

    def prepare(cluster: Cluster, clock: SteppedClock, topic: str) -> Step:
        conn = connect(cluster.nodes[replicas[0]], timeout=TIMEOUT_S)

        def accepts() -> bool:
            """the first Produce to a new topic"""
            return not wire.produce(conn, topic, 0, batch, check=False).error

        with clock.running():
            cluster.create(topic, replicas=[replicas])
            patiently(accepts, cluster.patience)
        return lambda: wire.produce(conn, topic, 0, batch)

    return prepare


def fetching(batches: int, records: int, connect: Connect = Broker.connect) -> Prepare:
    """Fills a partition. Each step then fetches one batch. The steps jump, so that each needs the index."""

    def prepare(cluster: Cluster, clock: SteppedClock, topic: str) -> Step:
        batch = batch_of(records)
        produce = producing([COUNTED], batch)(cluster, clock, topic)
        for _ in range(batches):
            clock.wait_until_idle()  # Otherwise the mapped part of the segment depends on a race with the pool.
            produce()
        conn = connect(cluster.nodes[COUNTED], timeout=TIMEOUT_S)
        offsets = (n * 151 % batches * records for n in itertools.count())

        def step() -> None:
            # The kernel may reclaim idle pages, and a Fetch that finds a cold page is served twice.
            for file in Path(cluster.nodes[COUNTED].log_dirs[0], f"{topic}-0").glob("0*"):
                with file.open("rb") as data:
                    data.read(batches * len(batch))
            (partition,) = wire.fetch(conn, [(topic, [(0, next(offsets))])], partition_bytes=len(batch))
            if len(partition.records) != len(batch):
                raise WireError(f"a Fetch from {topic} did not return one batch")

        return step

    return prepare


def without_session(waits: bool, rotates: bool = False) -> Prepare:
    def prepare(cluster: Cluster, clock: SteppedClock, _topic: str) -> Step:
        with clock.running():
            consumer = WideFetch(cluster, COUNTED, batch_of(1), waits=waits, rotates=rotates)
        return lambda: consumer.step(clock.wait_until_idle)

    return prepare


def transacting(cluster: Cluster, clock: SteppedClock, topic: str) -> Step:
    """Each step writes a record and commits it, as in KIP-890 part 2. The counted node leads and coordinates."""
    producing([COUNTED], batch_of(1))(cluster, clock, topic)
    conn = cluster.nodes[COUNTED].connect(timeout=TIMEOUT_S)

    def require(error: int, api: str) -> None:
        if error:
            raise wire.KafkaError(error, api)

    with clock.running():
        name = next(name for name in map(str, range(100, 200)) if txn.find_coordinator(conn, name) == (0, COUNTED))
        error, producer = txn.init(conn, name)
    require(error, "InitProducerId")

    def step() -> None:
        nonlocal producer
        require(txn.produce(conn, producer, (topic, 0), 0, b"v" * 100, version=12), "Produce")
        clock.wait_until_idle()
        error, producer = txn.end(conn, producer, commit=True, version=5)
        require(error, "EndTxn")

    return step


@dataclass(frozen=True)
class HotPath:
    name: str
    prepare: Prepare
    parts: dict[str, str]  # the name in the table -> the C function, with all that it calls
    steps: int = STEPS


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
    HotPath("Follower", producing([PLAIN, COUNTED], batch_of(1)),
            {"Fetch and append": THREAD, "append": "log_append_replicated"}),
    HotPath("1,000 partitions, record ready", without_session(waits=False), {"Produce and Fetch": THREAD}, 10),
    HotPath("1,000 partitions, woken", without_session(waits=True), {"Produce and Fetch": THREAD}, 10),
    HotPath("1,000 partitions, rotating", without_session(waits=True, rotates=True), {"Produce and Fetch": THREAD}, 10),
    HotPath("TLS, Produce of 100 records", producing([COUNTED], batch_of(100), tls_listener.connect),
            {"request": THREAD}, 40),
    HotPath("TLS, Fetch of 400 records", fetching(20, 400, tls_listener.connect), {"request": THREAD}, 40),
    HotPath("Transaction", transacting, {"Produce, EndTxn and marker": THREAD}, 40),
]


class NoReference(LookupError):
    """Nothing on this machine has counts that can be compared."""


def regressions(counts: Counts, reference: Counts) -> list[str]:
    return [name for name, now in counts.items() if reference.get(name) and now > reference[name] * (1 + TOLERANCE)]


def count_path(path: HotPath, topic: str, cluster: Cluster, clock: SteppedClock, callgrind: Callgrind) -> Counts:
    step = path.prepare(cluster, clock, topic)
    clock.jump(JUMP_MS)
    with cluster.nodes[COUNTED].connect(timeout=TIMEOUT_S) as conn:
        for steps in (path.steps // 5, path.steps):  # The first round fills caches, and its counts are dropped.
            for _ in range(steps):
                clock.wait_until_idle()
                step()
            clock.wait_until_idle()
            taken = callgrind.take(conn)
    if taken[AFTER_A_BLOCKED_APPEND]:
        raise LookupError("The worker left appends to the write thread, so they cannot be counted.")
    return {f"{path.name}: {part}": round(taken[function] / path.steps) for part, function in path.parts.items()}


def count(binary: str, paths: list[HotPath], adjust: Callable[[Cluster], None] = lambda _: None,
          on_profile: Callable[[str], None] = lambda _: None) -> Counts:
    counts: Counts = {}
    properties = NO_TIMEOUTS | UNSYNCED_NODE  # How many records share a sync depends on the timing.
    with tempfile.TemporaryDirectory() as folder, Cluster(1, properties, fluxmq=binary, workers=1) as cluster:
        callgrind = Callgrind(Path(folder))
        cluster.patience = TIMEOUT_S
        cluster.add(COUNTED).wrapper = callgrind.wrapper
        tls_listener.add(cluster.nodes[COUNTED], Path(folder))
        adjust(cluster)
        clock = SteppedClock(cluster, Path(folder))
        with clock.running():
            cluster.start()
        for number, path in enumerate(paths):
            counts |= count_path(path, f"topic-{number}", cluster, clock, callgrind)
            on_profile(callgrind.last_profile)
    return counts


def count_all(binary: str, paths: list[HotPath], on_profile: Callable[[str], None] = lambda _: None) -> Counts:
    """Only an older revision may lack a function. In the binary under test, that would hide a regression."""
    counts = count(binary, paths, on_profile=on_profile)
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


def binary_of(revision: str) -> str:
    try:
        return revision if Path(revision).is_file() else old_release(revision)
    except SystemExit as error:
        raise NoReference(f"{revision} is neither a file nor a revision that builds.") from error


def baseline_commit() -> str:
    """In a shallow clone, the oldest commit seems to have changed every file, so a commit needs a parent to count."""
    words = ["git", "log", "-1", "--min-parents=1", "--format=%H", "--", str(BASELINE)]
    found = shutil.which("git") and subprocess.run(words, cwd=ROOT, capture_output=True, text=True, check=False).stdout
    if not found:
        raise NoReference("Other tools made the baseline, and this copy lacks the Git history to build its commit.")
    return found.strip()


def reference_for(binary: str, paths: list[HotPath]) -> Counts:
    baseline, tools = json.loads(BASELINE.read_text()), tools_of(binary)
    if baseline["tools"] == tools:
        return dict(baseline["instructions"])
    print(f"The baseline was made with {baseline['tools']}, and this machine has {tools}.")
    commit = baseline_commit()
    print(f"The reference is therefore commit {commit[:12]}, built on this machine.", flush=True)
    rebuilt = binary_of(commit)
    if tools_of(rebuilt) != tools:
        raise NoReference(f"{rebuilt} is from another compiler than {binary}. If it is outdated, remove build/old.")
    return count(rebuilt, paths)


def report(counts: Counts, reference: Counts) -> int:
    if counts.keys() - reference.keys():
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
    if any(abs(change) > TOLERANCE for change in changes.values()):
        print("If these changes are intended, run `./dev bench check --update` and commit the baseline.")
    return int(bool(regressions(counts, reference)))


def run(options: argparse.Namespace) -> int:
    install("valgrind")
    options.fluxmq = options.fluxmq or str(build("release", "fluxmq") / "fluxmq")
    if not Path(options.fluxmq).is_file():
        raise LookupError(f"{options.fluxmq} is not a program.")
    paths = [path for path in HOT_PATHS if options.only.lower() in path.name.lower()]
    if not paths or (options.only and options.update):
        raise LookupError("--only needs a part of a path's name, and cannot be used with --update.")
    if options.update:
        profiles: list[str] = []
        counts = count_all(options.fluxmq, paths, profiles.append)
        baseline = {"tools": tools_of(options.fluxmq), "instructions": counts}
        BASELINE.write_text(json.dumps(baseline, indent=2) + "\n")
        hot_functions.LIST.write_text(hot_functions.text_of(profiles))
        print(f"Wrote {BASELINE.relative_to(ROOT)} and {hot_functions.LIST.relative_to(ROOT)}.")
        return 0
    against = options.against
    reference = count(binary_of(against), paths) if against else reference_for(options.fluxmq, paths)
    return report(count_all(options.fluxmq, paths), reference)


def main(arguments: list[str]) -> int:
    parser = argparse.ArgumentParser(prog="./dev bench check", description=__doc__, allow_abbrev=False,
                                     formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--fluxmq", help="the binary to check")
    parser.add_argument("--only", default="", metavar="TEXT", help="only the paths whose names contain this")
    action = parser.add_mutually_exclusive_group()
    action.add_argument("--against", metavar="REVISION", help="compare with this revision, or with this binary")
    action.add_argument("--update", action="store_true", help="write the counts to the baseline")
    try:
        return run(parser.parse_args(arguments))
    except (LookupError, OSError, NotReady, subprocess.CalledProcessError, WireError, wire.KafkaError) as error:
        print(f"bench check: {error}", file=sys.stderr)
        return 2
