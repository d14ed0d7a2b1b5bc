"""Runs transactions under five kinds of fault, as a part of `./dev test`.

Counts end the run, not seconds, so a slow machine only makes it longer. If the machine does not allow a kind of fault,
the run says so and uses another.
"""

import argparse
from pathlib import Path

from jepsen.faults import catalogue
from jepsen.run import add_binary_option
from jepsen.runner import session
from jepsen.runner.plan import Plan

FAULTS = "kill,pause,isolate,one-way,power-loss"
SUBSTITUTES = "stop,wipe,voters"  # these need neither root nor namespaces


def main() -> int:
    parser = argparse.ArgumentParser(prog="./dev jepsen quick", description=__doc__)
    parser.add_argument("--seed", type=int, default=1, metavar="N", help="decides the schedule (default: 1)")
    parser.add_argument("--out", type=Path, metavar="DIR", help="the result folder (default: in build/jepsen)")
    add_binary_option(parser)
    options = parser.parse_args()
    plan = Plan("txn", catalogue.parse(FAULTS), options.fluxmq, seed=options.seed, fault_count=6,
                operation_count=1000, rate=100, patience_s=600, folder=options.out)
    missing = catalogue.drop_unavailable(plan)
    plan.faults += catalogue.parse(SUBSTITUTES)[:len(missing)]
    print(*missing, f"The faults are {', '.join(map(str, plan.faults))}.", sep="\n")
    return session.run(plan)
