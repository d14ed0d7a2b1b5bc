"""Runs nodes of two releases in one cluster. Each run begins with the older binary on all three.

    load   Each node is upgraded in turn, and then goes back. Topics are created through every node in every mixture.
    power  Two nodes of different releases lose most of a partition. Both releases must elect the longest log.
    voter  The older release removes a voter, whose node then starts with each binary.
"""

import argparse
from dataclasses import replace
from pathlib import Path

from jepsen.runner.plan import Plan, Step
from jepsen.suites import scripted
from jepsen.workloads.steady import Producers
from tests.support.harness import provision


def upgrades(*targets: int | str) -> list[Step]:
    return [Step("upgrade", str(target)) for target in targets]


SCRIPTS = {"load": [*upgrades(1, 2, 3, 1, 2, 3), Step("stop", "all")],
           "power": [*upgrades(1, 3), Step("lost-tails", "3"), *upgrades(2, "all")],
           "voter": [Step("retire", "3"), *upgrades(3, 3)]}
AGREE_S = 20  # without the producers, the nodes must agree so soon after each step


def plans(options: argparse.Namespace, old: Path) -> list[Plan]:
    def plan(name: str) -> Plan:
        actors = [Producers(options)] if name == "load" else []
        made = scripted.plan(f"mixed-{name}", options, SCRIPTS[name], actors, {"unclean.recovery.wait.ms": 3000})
        return replace(made, old=old, patience_s=made.patience_s if actors else AGREE_S)
    return [plan(name) for name in SCRIPTS if name in options.only]


def main() -> int:
    parser = scripted.make_parser("mixed", __doc__)
    parser.add_argument("old", nargs="?", metavar="REVISION", help="or a binary (default: the last release)")
    parser.add_argument("--only", nargs="+", choices=SCRIPTS, default=list(SCRIPTS))
    options = parser.parse_args()
    old = options.old or provision.release_commit()
    return scripted.run(plans(options, Path(old if Path(old).is_file() else provision.old_release(old)).resolve()))
