"""Draws a flame graph of a node's CPU time, in the kernel and outside it, as an SVG file.

Without --pid, it starts three nodes, runs the standard load on them and profiles node 1, which leads a third of the
partitions and follows the others. With --pid, it profiles that process. A binary from a package is stripped, so its
functions have no names in the graph. perf needs root, or kernel.perf_event_paranoid at 1 or below.
"""

import argparse
import itertools
import re
import signal
import subprocess
import tempfile
import time
from collections import Counter
from collections.abc import Callable
from pathlib import Path

from bench.profile.standard_load import LOADS, three_nodes
from tests.support.harness.provision import ROOT, install

# Brendan Gregg's flamegraph.pl, which Debian ships in libdevel-nytprof-perl.
FLAMEGRAPH = "/usr/share/perl5/Devel/NYTProf/flamegraph.pl"
SAMPLES_PER_S = 1999
FRAME = re.compile(r"\s*([0-9a-f]+) (.*) \((.*)\)")


def record(pid: int, data: Path, meanwhile: Callable[[], None]) -> None:
    # The software clock also works in virtual machines that have no hardware counters.
    command = ["perf", "record", "--quiet", "--no-buildid-cache", "-e", "cpu-clock", "-F", str(SAMPLES_PER_S), "-g"]
    with subprocess.Popen([*command, "-p", str(pid), "-o", str(data)]) as perf:
        try:
            meanwhile()
        finally:
            perf.send_signal(signal.SIGINT)
    if perf.returncode not in (0, -signal.SIGINT):
        raise SystemExit(f"perf could not profile process {pid}. Run as root, or lower kernel.perf_event_paranoid.")


def frame_name(address: str, symbol: str, binary: str) -> str:
    name = f"[{Path(binary).name.strip('[]')}]" if symbol == "[unknown]" else symbol
    return f"{name} [kernel]" if int(address, 16) >> 63 else name


def folded_stacks(data: Path) -> Counter[str]:
    """The number of samples of each stack, which is written "thread;outermost;...;innermost"."""
    script = ["perf", "script", "--no-inline", "-F", "comm,ip,sym,dso", "-i", str(data)]
    stacks: Counter[str] = Counter()
    for sample in subprocess.check_output(script, text=True, errors="replace").split("\n\n"):
        thread, *lines = sample.strip().split("\n")
        frames = [match.groups() for match in map(FRAME.fullmatch, lines) if match]
        # Debian's libuv has no frame pointers, so perf finds false callers of it. Those lie in no binary.
        callers = itertools.takewhile(lambda frame: frame[2] != "[unknown]", frames[1:])
        names = [frame_name(*frame) for frame in [*frames[:1], *callers]]
        if names:
            stacks[";".join([thread.strip(), *reversed(names)])] += 1
    return stacks


def draw(stacks: Counter[str], title: str, out: Path) -> None:
    folded = "".join(f"{stack} {count}\n" for stack, count in stacks.items())
    command = ["perl", FLAMEGRAPH, "--title", title, "--width", "1600", "--hash"]
    svg = subprocess.check_output(command, input=folded, text=True)
    out.parent.mkdir(parents=True, exist_ok=True)
    out.write_text(svg)


def record_standard_load(binary: str | None, names: list[str], seconds: float, data: Path) -> None:
    with three_nodes(binary) as server:

        def run_each() -> None:
            for name in names:
                LOADS[name].run(server)

        def repeat() -> None:
            deadline = time.monotonic() + seconds
            while time.monotonic() < deadline:
                run_each()

        run_each()  # The first use of memory is slow in a virtual machine, and would dominate the graph.
        record(server.first.pid, data, repeat)


def main(arguments: list[str]) -> int:
    parser = argparse.ArgumentParser(prog="./dev flame", description=__doc__,
                                     formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--fluxmq", help="the binary to start")
    target = parser.add_mutually_exclusive_group()
    target.add_argument("--pid", type=int, help="profile this running process")
    target.add_argument("--only", nargs="+", choices=LOADS, default=list(LOADS),
                        help="; ".join(f"{name}: {load.what}" for name, load in LOADS.items()))
    parser.add_argument("--seconds", type=float, default=10, help="profile for at least this long (default: 10)")
    parser.add_argument("--out", type=Path, default=ROOT / "build/flame.svg", help="default: build/flame.svg")
    options = parser.parse_args(arguments)
    if not 0 < options.seconds <= 3600:
        parser.error("--seconds must be above 0 and at most 3600")
    if options.pid is not None and not Path(f"/proc/{options.pid}").exists():
        parser.error(f"there is no process {options.pid}")
    install("linux-perf", "libdevel-nytprof-perl")
    with tempfile.TemporaryDirectory() as folder:
        data = Path(folder, "perf.data")
        if options.pid is None:
            title = f"fluxmq, node 1 of 3, loads: {', '.join(options.only)}"
            record_standard_load(options.fluxmq, options.only, options.seconds, data)
        else:
            title = f"Process {options.pid} for {options.seconds:g} s"
            record(options.pid, data, lambda: time.sleep(options.seconds))
        stacks = folded_stacks(data) if data.exists() and data.stat().st_size else Counter()
    if not stacks:
        raise SystemExit("perf took no samples. Put load on the process, or raise --seconds.")
    draw(stacks, title, options.out)
    in_kernel = sum(count for stack, count in stacks.items() if stack.endswith(" [kernel]"))
    print(f"{options.out}: {stacks.total()} samples, {in_kernel / stacks.total():.0%} of them in the kernel")
    return 0
