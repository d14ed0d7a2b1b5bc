"""Builds build/pgo/fluxmq with a profile of the standard load, and compares it with the plain release binary.

Both binaries get each load in turns, and the table has the CPU time of their three nodes. A first round warms up.
"""

import argparse
import statistics

from bench.profile.standard_load import LOADS, ROOT, Load, LoadedCluster, loaded_cluster
from bench.runner.machine import cpu_s

PLAIN, PROFILED = str(ROOT / "build/release/fluxmq"), str(ROOT / "build/pgo/fluxmq")


def train(binary: str) -> None:
    with loaded_cluster(binary) as loaded:
        for load in LOADS.values():
            with loaded.topic_for(load) as topic:
                loaded.run(load, topic)
        for node, broker in loaded.cluster.nodes.items():  # A node writes its profile when it exits.
            if loaded.cluster.stop(node) != 0:
                raise SystemExit(f"Node {node} did not stop cleanly, so it wrote no profile:\n{broker.log_tail()}")


def cpu_ms(loaded: LoadedCluster, load: Load) -> float:
    nodes = loaded.cluster.nodes.values()
    with loaded.topic_for(load) as topic:
        before = sum(cpu_s(node.pid) for node in nodes)
        loaded.run(load, topic)
        return (sum(cpu_s(node.pid) for node in nodes) - before) * 1000


def compare(binary: str, plain: str, rounds: int, loads: list[Load]) -> None:
    print(f"{'CPU time in ms, median':<36} {'plain':>8} {'profiled':>8} {'ratio':>6}  range of the ratios")
    with loaded_cluster(plain) as without, loaded_cluster(binary) as profiled:
        for load in loads:
            times: dict[LoadedCluster, list[float]] = {without: [], profiled: []}
            for turn in range(rounds + 1):
                for loaded in (without, profiled) if turn % 2 else (profiled, without):
                    times[loaded].append(cpu_ms(loaded, load))
            old, new = times[without][1:], times[profiled][1:]
            ratios = [n / o for n, o in zip(new, old, strict=True)]
            print(f"{load.what:<36} {statistics.median(old):8.0f} {statistics.median(new):8.0f} "
                  f"{statistics.median(ratios):6.2f}  {min(ratios):.2f} to {max(ratios):.2f}", flush=True)


def main() -> None:
    parser = argparse.ArgumentParser(prog="./dev pgo", description=__doc__, allow_abbrev=False)
    parser.add_argument("--rounds", type=int, default=7, help="0 only builds (default: 7)")
    parser.add_argument("--only", nargs="+", choices=LOADS, default=list(LOADS), help="compare only these loads")
    # ./dev calls this module before the first build, between the two builds, and after the second.
    parser.add_argument("--step", choices=["check-options", "train", "compare"], default="compare",
                        help=argparse.SUPPRESS)
    options = parser.parse_args()
    if options.rounds < 0:
        parser.error("--rounds must not be negative")
    if options.step == "train":
        train(PROFILED)
    elif options.step == "compare" and options.rounds > 0:
        compare(PROFILED, PLAIN, options.rounds, [LOADS[name] for name in options.only])


if __name__ == "__main__":
    main()
