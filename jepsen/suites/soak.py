"""Runs a cluster for a long time, in which its memory, descriptors, maps and Raft files must not grow.

Topics come and go, old segments are deleted, and every minute the next node restarts. A restart hides slow growth. So
with --steady, only node 3 restarts, and groups, producers, transactions and consumers come and go too.
"""

import argparse
import math
from typing import Any

from jepsen.profile.options import number
from jepsen.runner.plan import Plan, Step
from jepsen.suites import scripted
from jepsen.workloads import visits
from jepsen.workloads.load import Actor
from jepsen.workloads.steady import Producers
from jepsen.workloads.usage import LifeUsage, SteadyUsage
from jepsen.workloads.visits import Visitor

STEADY, RESTARTED = (1, 2), "3"
# By default, deleted topics are kept until there are 2,000. That takes most of a run, and looks like a leak.
SETTINGS = {"log.retention.check.interval.ms": 1000, "log.deleted.retention.ms": 30000}
# A log opens its two index files with its 512th index entry. At the default interval, the producers' slow logs would do
# that after an hour, which looks like a leak.
STEADY_SETTINGS = {**visits.PROPERTIES, "log.index.interval.bytes": 0}
leaked: list[object] = []  # by --plant leak


def leak_connection(cluster: Any, n: int) -> None:
    leaked.append(cluster.nodes[STEADY[n % len(STEADY)]].connect(timeout=5))


def plans(options: argparse.Namespace) -> list[Plan]:
    duration_s, every_s = 60 * options.minutes, options.every
    turns = range(1, math.ceil(duration_s / every_s) + 1)
    settings = SETTINGS | ({"workers": options.workers} if options.workers else {})
    actors: list[Actor] = [Producers(options), Visitor(visits.visit_bulk, 0.05),
                           Visitor(visits.visit_topic, 0.5, repeats=True)]
    if options.steady:
        settings |= STEADY_SETTINGS
        script = [Step("stop", RESTARTED, at_s=min(k * every_s, duration_s)) for k in turns]
        actors += [visits.SharedTopics(bulk_retention_mib=4), SteadyUsage(STEADY, duration_s),
                   Visitor(visits.visit_transaction, 0.5),
                   *(Visitor(v, 0.25) for v in (visits.visit_group, visits.visit_producer, visits.visit_reader)),
                   *([Visitor(leak_connection, 0.25)] if options.plant == "leak" else [])]
    else:
        watch_s = every_s / 3  # The open files peak when the bulk topic rolls its segments, about every 12 s.
        script = [Step("stop", str((k - 1) % 3 + 1), at_s=k * every_s - watch_s) for k in turns]
        # A life has one sample. If segments stayed until their idle files close, it would depend on the write rate.
        actors = [visits.SharedTopics(bulk_retention_mib=1.5), *actors, LifeUsage(watch_s, options.settled)]
        # The Raft files grow until the next snapshot, so a sample must span several snapshots.
        actors.append(Visitor(visits.visit_offsets, 0.1))
    return [scripted.plan("soak", options, script, [visits.PastTopics(), *actors], settings)]


def main() -> int:
    parser = scripted.make_parser("soak", __doc__, ["leak"])
    add = parser.add_argument
    add("minutes", type=number, nargs="?", default=30, help="(default: 30)")
    add("--every", type=number, default=60, metavar="S", help="seconds between two restarts (default: 60)")
    add("--settled", type=float, default=300, metavar="S", help="compare the lives that end later (default: 300)")
    add("--workers", type=int, metavar="N", help="worker threads of each node")
    add("--steady", action="store_true", help="keep two nodes running, and check that they level off")
    options = parser.parse_args()
    if options.plant == "leak" and not options.steady:
        parser.error("--plant leak needs --steady")
    options.interval = max(options.interval, 200)  # nothing deletes the producers' records
    return scripted.run(plans(options))
