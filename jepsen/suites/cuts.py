"""Cuts the links of a partition's leader, for less and for more than the timeouts.

    follower   to one of its followers
    followers  to both followers
    one-way    in one direction, to one or both followers
    clients    to the clients

Writes must go on within 2 s after the cut has ended, or after the timeout by which the nodes notice it.
"""

import argparse
import itertools
import random
from typing import Any

from jepsen.faults.partitions import FROM_CLIENTS
from jepsen.run import amount, positive
from jepsen.runner.interface import Strike
from jepsen.runner.plan import Plan, Step
from jepsen.suites import scripted
from jepsen.workloads.load import Bystander
from jepsen.workloads.steady import RAW, Producers

KINDS = {"follower": "bridge", "followers": "halves", "one-way": "one-way", "clients": "isolate"}
# An election takes 0.5 s, a session and a client's request time out after 3 s, and a follower may lag for 5 s.
LENGTHS_S = (0.3, 1.5, 8.0)
NOTICED_S = {"bridge": 5, "halves": 3, "one-way": 5}
GOES_ON_S = 2
PROBE_S = 0.3  # a cut has lasted so long when its probe ends


class NoCut(Bystander):
    """--plant cut: the network notes each cut without making it."""

    def before_fault(self, step: Step) -> None:
        nodes: Any = self.context.cluster
        nodes.net.drop, nodes.net.heal = lambda *link: nodes.net.cuts.add(link), nodes.net.cuts.clear


def bound(client: str, strike: Strike | None) -> float | None:
    """librdkafka has no bound, because it may ask the node that is cut off who leads."""
    if client != RAW or not strike:
        return None
    length_s = strike.healed - strike.began
    return min(length_s, NOTICED_S.get(strike.step.kind, length_s)) + GOES_ON_S


def plans(options: argparse.Namespace) -> list[Plan]:
    rng, cuts = random.Random(options.seed), list(itertools.product(options.kinds, options.lengths))
    script = [Step(KINDS[kind], "leader", max(0, length_s - PROBE_S), rng.getrandbits(32),
                   variant=FROM_CLIENTS if kind == "clients" else number % 4)
              for number in range(options.rounds) for kind, length_s in rng.sample(cuts, len(cuts))]
    actors = [Producers(options, bound), *([NoCut()] if options.plant == "cut" else [])]
    return [scripted.plan("cuts", options, script, actors, {"replica.lag.time.max.ms": 5000})]


def main() -> int:
    parser = scripted.make_parser("cuts", __doc__, ["cut"])
    parser.add_argument("--rounds", type=positive, default=4, help="each has every kind in every length (default: 4)")
    parser.add_argument("--kinds", nargs="+", choices=KINDS, default=list(KINDS))
    parser.add_argument("--lengths", nargs="+", type=amount, default=LENGTHS_S, metavar="S")
    return scripted.run(plans(parser.parse_args()))
