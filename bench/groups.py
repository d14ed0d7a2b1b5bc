"""bench groups: rebalances of a consumer group on fluxmq beside Apache Kafka 4.3.1, in one run.

100 members and a topic of 1,000 partitions, by the classic protocol and by KIP-848: all start at
once, one more joins, one crashes. The same program is the members on both sides (group_load.c); it
measures from the event until each partition was fetched by one member and every member has its
share. One node of each side and setting, in turns:

    no delays  group.initial.rebalance.delay.ms=0, by which the first rebalance of a classic group
               waits for more members, and group.consumer.assignment.interval.ms=0, which does the
               like for KIP-848
    defaults   3 s, which grow to 6 s while members come, and 1 s

The session timeout is 6 s everywhere. Most of the time goes by until the members' next heartbeats,
which come at the same times on both sides and which no broker can shorten. What is left after the last
member heartbeated that was told something new stands beside the whole time. That decides who is
ahead; but within 2 % of each other both wait for the same heartbeats, and then what is left does.
There fluxmq pays for what Kafka does not do: a member hears of nothing that is not on disk, and where
one member gets a few partitions, as in the crash under KIP-848, that fsync is most of it.
Exit 1 when fluxmq is behind in an event.
"""
import argparse
import os
import statistics
import subprocess
import sys
import time

from bench import beside
from tests.support.harness.cluster import Cluster

TOPIC = "groups"
SESSION = {"group.consumer.session.timeout.ms": 6000, "group.consumer.min.session.timeout.ms": 6000}
SETTINGS = {"no delays": {"group.initial.rebalance.delay.ms": 0, "group.consumer.assignment.interval.ms": 0},
            "defaults": {}}
PROTOCOLS = ("classic", "consumer")
STARTS = 10  # more of the one event that waits for no heartbeat: it is short, and luck counts most


class Side:
    """One of the two, as a node for each setting."""

    def __init__(self, name, o, **binary):
        self.name, self.program, self.members, self.groups = name, o.load, o.members, 0
        self.nodes = {s: Cluster(nodes=1, properties={**SESSION, **SETTINGS[s]}, workers=0, **binary)
                      for s in SETTINGS}
        self.figures = {}  # (setting, protocol, event) -> [(ms, ms until the last was told)]

    def load(self, setting, protocol, events, members, **options):
        """A new group."""
        self.groups += 1
        return subprocess.Popen([self.program, self.nodes[setting].bootstrap, TOPIC, "bench-%d" % self.groups,
                                 protocol, str(members), events], stdout=subprocess.PIPE, text=True, **options)

    def start(self, partitions, groups):
        """Runs a node of each setting, and many groups at once on it: Kafka's code is slow at first."""
        for setting, c in self.nodes.items():
            c.start()
            c.create(TOPIC, partitions, replication_factor=1)
            # Kafka makes its topic of offsets for the first group, and refuses it meanwhile.
            while self.load(setting, "classic", "start", 2, stderr=subprocess.DEVNULL).wait() != 0:
                time.sleep(1)
            for protocol in PROTOCOLS:
                for run in [self.load(setting, protocol, "start", self.members) for _ in range(groups)]:
                    run.wait()

    def measure(self, setting, protocol, events):
        run = self.load(setting, protocol, events, self.members)
        out, _ = run.communicate()
        if run.returncode != 0:
            sys.exit("%s, %s, %s: group_load failed\n%s" % (self.name, setting, protocol,
                                                           self.nodes[setting].nodes[1].log_tail()))
        for line in out.splitlines():
            event, ms, told_ms = line.split()
            self.figures.setdefault((setting, protocol, event), []).append((float(ms), float(told_ms)))

    def round(self):
        for setting in SETTINGS:
            for protocol in PROTOCOLS:
                self.measure(setting, protocol, "all")
        for _ in range(STARTS):
            self.measure("no delays", "classic", "start")

    def remove(self):
        for c in self.nodes.values():
            c.remove()


def compare(ours, theirs):
    """Prints the table. -> how many events are behind"""
    behind = 0
    print("\n%-28s %10s %10s %7s   %23s" % ("medians, ms", "fluxmq", "kafka", "ratio", "after the last was told"))
    for key in ours:
        a, b = (statistics.median(ms for ms, _ in f[key]) for f in (ours, theirs))
        a_left, b_left = (statistics.median(ms - told for ms, told in f[key]) for f in (ours, theirs))
        ahead = a_left < b_left if abs(a - b) <= 0.02 * b else a < b
        behind += not ahead
        print("%-28s %10.1f %10.1f %7.3f   %11.1f %11.1f  %s" % (", ".join(key), a, b, a / b, a_left, b_left,
                                                               "ahead" if ahead else "BEHIND"))
    return behind


def main():
    p = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    p.add_argument("--fluxmq", default=os.path.join(beside.ROOT, "build", "release", "fluxmq"))
    p.add_argument("--kafka", required=True,
                   help="directory of Apache Kafka's jars (tests/support/kafka-control/setup)")
    p.add_argument("--members", type=int, default=100)
    p.add_argument("--partitions", type=int, default=1000)
    p.add_argument("--rounds", type=int, default=3)
    p.add_argument("--warm", type=int, default=5, help="groups of each protocol on each node before the first round")
    p.add_argument("--out", help="raw results as JSON")
    o = p.parse_args()
    o.load = os.path.join(os.path.dirname(o.fluxmq), "group_load")
    sides = [Side("fluxmq", o, fluxmq=o.fluxmq), Side("kafka", o, kafka=o.kafka)]
    try:
        for s in sides:
            s.start(o.partitions, o.warm)
        for number in range(o.rounds):
            for s in sides if number % 2 == 0 else reversed(sides):
                s.round()
                print("round %d %s done" % (number + 1, s.name), flush=True)
    finally:
        for s in sides:
            s.remove()
    beside.keep(o.out, {s.name: {", ".join(key): f for key, f in s.figures.items()} for s in sides})
    behind = compare(*(s.figures for s in sides))
    print("%d events behind" % behind)
    return 1 if behind else 0


if __name__ == "__main__":
    sys.exit(main())
