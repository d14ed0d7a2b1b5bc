"""Builds build/pgo/fluxmq with a profile of the standard load, and compares it with the plain release binary.

Both binaries get each load in turns, and the table has the CPU time of their three nodes. A first round warms up.
"""

import argparse
import shutil
import statistics

from bench.profile.standard_load import LOADS, Load, three_nodes
from bench.runner.servers import Server
from tests.support.harness import provision

FOLDER = provision.ROOT / "build/pgo"
PROFILED = str(FOLDER / "fluxmq")


def build(compiler_flags: str, linker_flags: str) -> None:
    """The other builds check the warnings."""
    flags = [f"-DCMAKE_C_FLAGS=-w {compiler_flags}", f"-DCMAKE_EXE_LINKER_FLAGS={linker_flags}"]
    libraft = f"-DCMAKE_PREFIX_PATH={provision.CACHE}/libraft-0.15.0"
    provision.run("cmake", "--preset", "release", "-B", FOLDER, libraft, *flags, capture=True)
    provision.run("ninja", "-C", FOLDER, "--quiet", "fluxmq")


def train() -> None:
    with three_nodes(PROFILED) as server:
        for load in LOADS.values():
            load.run(server)
        for node, broker in server.cluster.nodes.items():  # A node writes its profile when it exits.
            if broker.stop() != 0:
                raise SystemExit(f"Node {node} did not stop cleanly, so it wrote no profile:\n{broker.log_tail()}")


def compare(rounds: int, loads: list[Load]) -> None:
    with three_nodes(None) as without, three_nodes(PROFILED) as profiled:
        print(f"{'CPU time in ms, median':<36} {'plain':>8} {'profiled':>8} {'ratio':>6}  range of the ratios")
        for load in loads:
            times: dict[Server, list[float]] = {without: [], profiled: []}
            for turn in range(rounds + 1):
                for server in (without, profiled) if turn % 2 else (profiled, without):
                    times[server].append(1000 * load.run(server))
            old, new = times[without][1:], times[profiled][1:]
            ratios = [n / o for n, o in zip(new, old, strict=True)]
            print(f"{load.what:<36} {statistics.median(old):8.0f} {statistics.median(new):8.0f} "
                  f"{statistics.median(ratios):6.2f}  {min(ratios):.2f} to {max(ratios):.2f}", flush=True)


def main(arguments: list[str]) -> int:
    parser = argparse.ArgumentParser(prog="./dev pgo", description=__doc__, allow_abbrev=False)
    parser.add_argument("--rounds", type=int, default=7, help="0 only builds (default: 7)")
    parser.add_argument("--only", nargs="+", choices=LOADS, default=list(LOADS), help="compare only these loads")
    options = parser.parse_args(arguments)
    if options.rounds < 0:
        parser.error("--rounds must not be negative")
    provision.build("release", "fluxmq")
    shutil.rmtree(FOLDER, ignore_errors=True)
    build("-fprofile-generate -fprofile-update=atomic", "-fprofile-generate")
    train()
    # Code that the load does not reach is optimized as usual, and not for size.
    build("-fprofile-use -fprofile-partial-training", "")
    print(PROFILED, flush=True)
    if options.rounds > 0:
        compare(options.rounds, [LOADS[name] for name in options.only])
    return 0
