"""jepsen cuts: links fall silent under load, and nothing acknowledged is lost.

    follower   the leader and one of its followers do not reach each other
    followers  the leader and both of them; clients reach all
    one-way    what goes one way between the leader and one or both of them is lost
    clients    clients do not reach the leader; the nodes reach each other

Each kind shorter than all time-outs, between that of the quorum's election and that of the
session, and longer than all of them (LENGTHS). A cut counts once a probe has shown that what is
to be lost is lost, and that nothing else is.

What must hold, beside the logs: a client that reaches all nodes is served again soon after the
time-out of whoever has to notice, though the cut goes on.
"""

import bisect
import random
import statistics
import sys
import time

from jepsen import trial
from jepsen.runner import sandbox
from jepsen.trial import check, checks, netns, now, say

# Seconds. Time-outs: an election 0.5, a session and the clients' requests 3, a follower's lag 5.
LENGTHS = (0.3, 1.5, 8.0)
PROPERTIES = {"replica.lag.time.max.ms": 5000}
# After how long the nodes go on without who is cut off: a leader loses its session, a follower its
# place in the ISR. Nobody but the clients notices the other cuts.
NOTICED_S = {"follower": 5.0, "followers": 3.0, "one-way": 5.0}
GOES_ON_S = 2.0


def follower(net, leader, followers, _):
    net.cut(leader, followers[0])


def both(net, leader, followers, _):
    for f in followers:
        net.cut(leader, f)


def one_way(net, leader, followers, number):
    for f in followers[:1 + number // 2 % 2]:
        net.drop(*((leader, f) if number % 2 else (f, leader)))


def clients(net, leader, followers, _):
    net.cut(leader, netns.CLIENTS)


KINDS = {"follower": follower, "followers": both, "one-way": one_way, "clients": clients}


class Cuts:
    def __init__(self, t, options):
        self.t, self.options = t, options
        self.random = random.Random(options.seed)
        self.done = []  # kind, length, from, until, how long until all went on

    def cut(self, kind, length, number):
        t, net = self.t, self.t.net
        topic = self.random.choice(t.loads).topic
        leader = t.leader(topic, self.random.randrange(self.options.partitions))
        followers = [i for i in t.nodes if i != leader]
        self.random.shuffle(followers)
        began = now()
        KINDS[kind](net, leader, followers, number)
        cuts = sorted(net.cuts)
        if self.options.plant == "cut":
            net.heal()
            net.cuts.update(cuts)
        wrong = net.prove()
        time.sleep(max(0, began + length - now()))
        if self.options.plant == "cut":
            net.cuts.clear()
        net.heal()
        healed = now()
        what = "%s, %.1f s (%s)" % (kind, healed - began, ", ".join("%d -> %d" % c for c in cuts))
        if wrong:
            check(False, what + ": the probe", wrong)
        wrong = net.prove()
        if wrong:
            check(False, what + ": the probe after it", wrong)
        took = t.in_sync(what)
        self.done.append((kind, length, began, healed, took))
        say("%s: all goes on after %.1f s" % (what, took))
        time.sleep(self.random.random())

    def all(self):
        for number in range(self.options.rounds):
            plan = [(k, s) for k in self.options.kinds for s in self.options.lengths]
            self.random.shuffle(plan)
            for kind, length in plan:
                self.cut(kind, length, number)

    def silences(self, load):
        """-> for each cut the longest silence of a partition that began in it, or just before"""
        begins = [d[2] - 0.2 for d in self.done]
        longest, last = [0.0] * len(begins), {}
        for at, partition, _, _, _ in load.acks:
            before = last.get(partition, at)
            cut = bisect.bisect(begins, before) - 1
            if cut >= 0:
                longest[cut] = max(longest[cut], at - before)
            last[partition] = at
        return longest

    def judge(self):
        """By the client that loses no time itself. Others may ask the one that is cut off who leads."""
        late = []
        for (kind, _, began, healed, _), silence in zip(self.done, self.silences(self.t.loads[0])):
            length = healed - began
            allowed = min(length, NOTICED_S.get(kind, length)) + GOES_ON_S
            if silence > allowed:
                late.append("%s, %.1f s: after %.1f s" % (kind, length, silence))
        check(not late, "in each cut every partition is soon served again", late)

    def show(self):
        """How long the clients waited: by kind and length."""
        silence = {load.client: self.silences(load) for load in self.t.loads}
        acks = sum(sum(a[4] for a in load.acks if d[2] <= a[0] <= d[3])
                   for load in self.t.loads for d in self.done)
        print("\n%-10s %6s %5s  %-17s %s" % (
            "cut", "length", "times", "goes on after", "longest silence of a partition"))
        print("%-10s %6s %5s  %-17s %s" % ("", "s", "", "median, longest", "  ".join(
            "%-17s" % c for c in silence)))
        for key in sorted({d[:2] for d in self.done}):
            at = [k for k, d in enumerate(self.done) if d[:2] == key]
            rows = [[self.done[k][4] for k in at]] + [[s[k] for k in at] for s in silence.values()]
            print("%-10s %6.1f %5d  %s" % (*key, len(at), "  ".join(
                "%6.2f, %6.2f s " % (statistics.median(r), max(r)) for r in rows)))
        print("%d cuts, each proven; %d records were acknowledged during them\n" % (
            len(self.done), acks))


def main():
    p = trial.parser(__doc__, ["cut"])
    p.add_argument("--rounds", type=int, default=4, help="each has every kind in every length")
    p.add_argument("--kinds", nargs="+", choices=KINDS, default=list(KINDS))
    p.add_argument("--lengths", nargs="+", type=float, default=LENGTHS, metavar="S")
    o = p.parse_args()
    sandbox.enter()
    with trial.Trial(o, PROPERTIES) as t:
        t.begin()
        cuts = Cuts(t, o)
        cuts.all()
        t.end_load()
        cuts.show()
        cuts.judge()
        t.judge()
    return checks.finish()


if __name__ == "__main__":
    sys.exit(main())
