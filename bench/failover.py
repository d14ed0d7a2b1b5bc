"""bench failover: how long no partition is served when a node of three dies, hangs, is cut off or
stops, beside Apache Kafka by the same script.

    kill    kill -9 of the node that leads 100 partitions
    raft    the same, and it also leads the metadata quorum
    pause   SIGSTOP of it
    cut     all of its links fall silent (network namespaces; needs root)
    stop    SIGTERM

A trial: a topic whose first 100 partitions the victim leads, and 20 more that it follows; a client
writes to each of them every 20 or 50 ms, idempotent, acks=all; the fault; when all go on again the victim
comes back, and the logs of all three are compared with what was acknowledged. What is told is the
longest time in which some partition acknowledged nothing.

The clients: `raw` repeats at once and follows what answers say; librdkafka (the newest; --librdkafka
system: the distribution's, which does not know the hints of KIP-951) and Java have their
default retries, and requests that time out after 3 s (tests/cluster/producers/README.md).

The client `ordinary` is that librdkafka with one partition, which the victim leads, and 200 records
a second. It has no other traffic that would refresh its metadata, so it depends on the first
Metadata response after the disconnect. It runs the faults kill and raft.

Exit 1 when a bound is broken, or a log (rules L1 to L4 in tests/support/harness/load/noted.py).
"""
import argparse
import json
import os
import random
import statistics
import sys
import tempfile
import time

ROOT = os.path.dirname(os.path.dirname(os.path.abspath(__file__)))
from tests.support.harness.wire import kafka as wire
from tests.support.harness import netns
from tests.support.harness.broker import NotReady, help_formatter
from tests.support.harness.cluster import Cluster
from tests.support.harness.wait import patiently
from tests.support.harness.load.noted import CLIENTS, NotedLoad, Tools, check_logs, plant
from tests.support.harness.toolchains import Cache, newest_librdkafka

LED, FOLLOWED = 100, 20  # partitions of a trial's topic
INTERVAL_MS = {"raw": 20, "librdkafka": 50, "java": 50}  # what two cores carry without a wait
ORDINARY, ORDINARY_INTERVAL_MS, ORDINARY_FAULTS = "ordinary", 5, ("kill", "raft")
SESSION_S = 3.0          # broker.session.timeout.ms
REQUEST_S = 3.0          # request time-out of librdkafka and Java
FAULTS = ("kill", "raft", "pause", "cut", "stop")
PLANTS = ("gap", "error", "offset", "replica")

# (fault, client) -> (median, longest) in seconds; None: not bounded
BOUNDS = {
    **{("kill", c): (0.4, 1.0) for c in CLIENTS},
    **{("raft", c): (0.6, 1.2) for c in CLIENTS},
    **{(f, c): (None, SESSION_S + 1 + (0 if c == "raw" else REQUEST_S))
       for f in ("pause", "cut") for c in CLIENTS},
    ("kill", ORDINARY): (0.4, 1.2),
    ("raft", ORDINARY): (0.4, 1.2),
    ("stop", "raw"): (None, 0.1),
    ("stop", "librdkafka"): (None, 0.25),
}


class Trials:
    def __init__(self, cluster, net, tools, options):
        self.cluster, self.net, self.tools, self.options = cluster, net, tools, options
        self.random = random.Random(options.seed)
        self.made = 0
        self.gaps, self.wrong = {}, []

    def victim(self, fault):
        """For `kill` somebody else than the quorum's leader, for the others anybody."""
        leader = self.cluster.raft_leader()
        if fault == "raft":
            return leader
        return self.random.choice([i for i in self.cluster.nodes if fault != "kill" or i != leader])

    def create(self, victim, partitions):
        """A topic with its first partitions led by the victim, the others by those that remain."""
        self.made += 1
        name = "trial-%d" % self.made
        a, b = (i for i in self.cluster.nodes if i != victim)
        replicas = [[victim, a, b], [victim, b, a]] * (LED // 2)
        replicas += [[a, b, victim], [b, a, victim]] * (FOLLOWED // 2)
        self.cluster.create(name, replicas=replicas[:partitions])
        return name

    def strike(self, fault, victim):
        if fault in ("kill", "raft"):
            self.cluster.kill(victim)
        elif fault == "pause":
            self.cluster.pause(victim)
        elif fault == "cut":
            self.net.isolate(victim)
        elif self.cluster.stop(victim) is None:
            self.wrong.append("SIGTERM: node %d had to be killed" % victim)

    def bring_back(self, fault, victim):
        if fault == "pause":
            self.cluster.resume(victim)
        elif fault == "cut":
            self.net.heal()
        else:
            self.cluster.start([victim])

    def run(self, fault, client):
        """-> the longest gap in seconds, and the longest one before the fault"""
        c = self.cluster
        victim = self.victim(fault)
        program, partitions, interval_ms = (
            ("librdkafka", 1, ORDINARY_INTERVAL_MS) if client == ORDINARY
            else (client, LED + FOLLOWED, INTERVAL_MS[client]))
        topic = self.create(victim, partitions)
        others = [i for i in c.nodes if i != victim]
        load = NotedLoad(self.tools, program, c, topic, partitions, interval_ms)

        def moved():
            """other leaders for the victim's partitions"""
            return all(p.leader not in (victim, -1)
                       for p in c.partitions([topic], by=others[0]).values())
        try:
            load.wait_ready()
            # The ordinary client must meet the fault at any phase of librdkafka's 1 s timer.
            time.sleep(0.7 + self.random.random() * (1.0 if client == ORDINARY else 0.3))
            marks = {i: b.log_mark_here() for i, b in c.nodes.items()}
            began = time.monotonic()
            self.strike(fault, victim)
            patiently(moved, c.patience)
            if self.options.plant == "gap":
                for i in others:
                    c.pause(i)
                time.sleep(SESSION_S + REQUEST_S + 2)
                for i in others:
                    c.resume(i)
            time.sleep(1.0)
            load.end()
        finally:
            load.kill()
        self.bring_back(fault, victim)
        c.wait_in_sync([topic])
        if self.options.plant not in (None, "gap"):
            plant(self.options.plant, c, load)
        for text in check_logs(c, load):
            self.wrong.append("%s, %s: %s" % (fault, client, text))
        self.wrong += ["%s, %s: the application is told %s" % (fault, client, e[3])
                       for e in load.errors]
        c.ask(lambda conn: wire.delete_topics(conn, [topic]))
        gap = load.gap(began)[0]
        if self.options.logs and gap > BOUNDS.get((fault, client), (None, 1.0))[1]:
            for i, text in marks.items():
                print("--- node %d%s\n%s" % (i, ", the victim" if i == victim else "", text()[:4000]))
        return gap, load.gap(began - 0.5, began)[0], load.rate()

    def all(self):
        for fault in self.options.faults:
            for client in self.options.clients:
                if client == ORDINARY and fault not in ORDINARY_FAULTS:
                    continue
                gaps = []
                for k in range(self.options.trials):
                    gap, before, rate = self.run(fault, client)
                    gaps.append(gap)
                    print("      %s, %s, %d: %.0f ms (before: %.0f ms; %.0f acknowledged/s)" % (
                        fault, client, k + 1, 1000 * gap, 1000 * before, rate), flush=True)
                self.gaps[fault, client] = gaps


def show(name, gaps, bounded):
    """-> how many bounds are broken"""
    broken = 0
    print("\n%-14s %-7s %-11s %8s %8s %8s" % (name, "fault", "client", "median", "longest", "trials"))
    for (fault, client), g in gaps.items():
        median, longest = statistics.median(g), max(g)
        verdict = ""
        if bounded and (fault, client) in BOUNDS:
            m, most = BOUNDS[fault, client]
            ok = (m is None or median < m) and longest < most
            broken += not ok
            verdict = "%s  (%slongest < %.0f ms)" % (
                "ok  " if ok else "FAIL", "" if m is None else "median < %.0f ms, " % (1000 * m),
                1000 * most)
        print("%-14s %-7s %-11s %5.0f ms %5.0f ms %8d  %s" % (
            "", fault, client, 1000 * median, 1000 * longest, len(g), verdict))
    return broken


def one_side(o, kind, net, work):
    programs = {"librdkafka" if client == ORDINARY else client for client in o.clients}
    newest = "librdkafka" in programs and o.librdkafka == "newest"
    tools = Tools(work, os.path.dirname(os.path.abspath(o.fluxmq)), o.kafka, programs,
                  newest_librdkafka(Cache()) if newest else None)
    with Cluster(place=net and net.place, **kind) as c:
        c.start()
        trials = Trials(c, net, tools, o)
        try:
            trials.all()
        except (OSError, NotReady, wire.WireError, wire.KafkaError) as e:
            trials.wrong.append(str(e))
        if trials.wrong and o.logs:
            for i, b in c.nodes.items():
                print("--- node %d\n%s" % (i, b.log_tail(60)))
    for text in trials.wrong[:20]:
        print("FAIL  " + text)
    print("%s  %s: nothing acknowledged is lost, doubled or moved; replicas are equal%s" % (
        "FAIL" if trials.wrong else "ok  ", c.name,
        ": %d findings" % len(trials.wrong) if trials.wrong else ""))
    return trials


def main():
    p = argparse.ArgumentParser(description=__doc__, formatter_class=help_formatter)
    p.add_argument("--fluxmq", default=os.path.join(ROOT, "build", "release", "fluxmq"))
    p.add_argument("--kafka", metavar="LIBDIR", help="Apache Kafka's jars, for the Java client and --beside")
    p.add_argument("--beside", type=int, default=0, metavar="N", help="N trials of each with Apache Kafka too")
    p.add_argument("--trials", type=int, default=20)
    p.add_argument("--faults", nargs="+", choices=FAULTS, default=list(FAULTS))
    p.add_argument("--clients", nargs="+", choices=[*CLIENTS, ORDINARY], default=[*CLIENTS, ORDINARY])
    p.add_argument("--librdkafka", choices=("newest", "system"), default="newest")
    p.add_argument("--seed", type=int, default=1)
    p.add_argument("--plant", choices=PLANTS, help="falsify one thing: must fail")
    p.add_argument("--logs", action="store_true", help="show what the nodes said when a bound was broken")
    p.add_argument("--out", help="all gaps as JSON")
    o = p.parse_args()
    net = None
    if "cut" in o.faults:
        netns.enter()
        net = netns.Network(3)
    with tempfile.TemporaryDirectory(prefix="failover-") as work:
        ours = one_side(o, {"fluxmq": o.fluxmq}, net, work)
        sides = {"fluxmq": ours}
        if o.beside:
            o.trials = o.beside
            sides["Apache Kafka"] = one_side(o, {"kafka": o.kafka}, net, work)
    if net:
        net.remove()
    broken = sum(show(name, t.gaps, t is ours) for name, t in sides.items())
    if o.out:
        with open(o.out, "w") as f:
            json.dump({n: {"%s %s" % k: g for k, g in t.gaps.items()} for n, t in sides.items()}, f, indent=1)
    print("%d bounds broken, %d findings in the logs" % (broken, len(ours.wrong)))
    return 1 if broken or ours.wrong else 0


if __name__ == "__main__":
    sys.exit(main())
