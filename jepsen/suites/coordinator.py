"""Kills or pauses the coordinator of a consumer group, whose members must notice nothing.

The group keeps its members, epoch and assignment. No member joins again or skips a record. No node returns an offset
older than one that was acknowledged, and commits go on soon.
"""

import argparse

from jepsen.run import positive
from jepsen.runner.plan import Plan, Step
from jepsen.suites import scripted
from jepsen.workloads.quiet_group import PLANTS, QuietGroup
from jepsen.workloads.steady import Producers

TRIALS = {"kill": 10, "pause": 4}
PROTOCOLS = ("classic", "consumer")


def plans(options: argparse.Namespace) -> list[Plan]:
    script = [Step(kind, "coordinator") for kind in options.fault for _ in range(options.trials or TRIALS[kind])]
    return [scripted.plan(f"coordinator-{name}", options, script, [QuietGroup(options, name), Producers(options)],
                          {"group.initial.rebalance.delay.ms": 500}) for name in options.protocol]


def main() -> int:
    parser = scripted.make_parser("coordinator", __doc__, PLANTS)
    add = parser.add_argument
    add("--trials", type=int, metavar="N", help="of each kind (default: 10 kills, 4 pauses)")
    add("--fault", nargs="+", choices=TRIALS, default=list(TRIALS))
    add("--protocol", nargs="+", choices=PROTOCOLS, default=PROTOCOLS)
    add("--leader", action="store_true", help="only coordinators that also lead the metadata quorum")
    add("--client", choices=("librdkafka", "java"), default="librdkafka")
    add("--members", type=positive, default=3, metavar="N")
    add("--logs", action="store_true", help="print the nodes' logs after a long wait")
    parser.set_defaults(interval=100)
    return scripted.run(plans(parser.parse_args()))
