"""jepsen coordinator: a consumer group's coordinator dies or hangs, and the members notice nothing.

    kill    kill -9 of the node that FindCoordinator has just named
    pause   SIGSTOP of it, until others have gone on without it

A group of stock clients reads and commits every 50 ms; a raw member of a group of its own, with the
same coordinator, commits a number that grows, and that is read back from every node all the time:
also from the one that hangs, which finds the questions when it wakes. In each trial:

  G1  the group has the same members with the same assignment, and epoch, afterwards
  G2  no client sends a JoinGroup, is given other partitions, skips a record or gets it twice
  G3  the raw member's generation, or epoch, stays good
  G4  no OffsetFetch that began after a commit was acknowledged returns an older one
  G5  commits go on soon (BOUNDS)
"""

import os
import random
import select
import statistics
import subprocess
import sys
import threading
import time

from jepsen import trial
from jepsen.runner import sandbox
from jepsen.trial import TROUBLE, check, checks, now, patiently, say, wire

from tests.support.harness.wire import groups
from tests.support.harness import toolchains
from tests.support.harness.stock_group import StockGroup, silence_after

MEMBERS = os.path.join(trial.ROOT, "tests", "cluster", "consumers")
TOPIC = trial.CLIENTS[0]
JAVA_VERSION = "4.4.0"
SESSION_S, REQUEST_S = 3.0, 3.0  # of nodes; of the clients' requests
PROPERTIES = {"group.initial.rebalance.delay.ms": 500}
# (fault, is it the raw client) -> (median, longest) in seconds; None: not bounded
BOUNDS = {("kill", True): (1.0, None), ("kill", False): (1.0, None),
          ("pause", True): (None, SESSION_S + 1),
          ("pause", False): (None, SESSION_S + 1 + REQUEST_S)}
ANSWER_S = 0.5    # the raw client asks elsewhere after that
UNREAD_MAX = 1000  # OffsetFetch requests that wait in a node that hangs
UNANSWERED_S = 30
GOES_ON_S = 60
LATE_MIN = 100     # of them must there have been


class RawMember:
    """The only member of its group, and a reader at each node."""

    def __init__(self, cluster, name, protocol):
        self.cluster, self.name, self.protocol = cluster, name, protocol
        self.member_id, self.generation, self.owned = "", -1, {}
        self.floor = -1     # the newest acknowledged commit
        self.number = 0     # the newest one that was tried
        self.acks, self.wrong, self.over = [], [], False
        self.reads = 0      # OffsetFetch requests that were answered with an offset
        self.late = 0       # that had waited in a node that hung, whatever it then said
        self.threads = [threading.Thread(target=self._live, daemon=True)] + [
            threading.Thread(target=self._read_from, args=(i, b), daemon=True)
            for i, b in cluster.nodes.items()]
        for t in self.threads:
            t.start()

    def end(self):
        self.over = True
        for t in self.threads:
            t.join()

    # ---- the member

    def _live(self):
        """Who was silent last is not asked for the coordinator."""
        nodes, at = self.cluster.nodes, 1
        while not self.over:
            try:
                asked = at = at % len(nodes) + 1
                with nodes[asked].connect("raw", timeout=ANSWER_S) as conn:
                    asked = groups.find_coordinator(conn, self.name)
                with nodes[asked].connect("raw", timeout=ANSWER_S) as conn:
                    self._belong(conn)
            except TROUBLE:
                at = asked
                time.sleep(0.01)

    def _belong(self, conn):
        """Until it has to look for the coordinator again."""
        if self.generation < 0 and not self._join(conn):
            return
        beat = 0
        while not self.over:
            if now() > beat + 0.5:
                self._take(self._heartbeat(conn), "heartbeat")
                beat = now()
            self.number += 1
            number = self.number
            errors = groups.commit(conn, self.name, {(TOPIC, 0): number}, self.generation,
                                   self.member_id)
            if self._take(errors[TOPIC, 0], "commit"):
                self.floor = number
                self.acks.append(now())
            time.sleep(0.02)

    def _take(self, error, what):
        """What tells it to look elsewhere is raised; any other error is told. -> was it none?"""
        if error in groups.COORDINATOR_ELSEWHERE:
            raise wire.KafkaError(error, what)
        if error:
            self.wrong.append("G3: %s: %s" % (what, wire.error_name(error)))
            time.sleep(0.1)
        return not error

    def _join(self, conn):
        conn.sock.settimeout(10)
        if self.protocol == "classic":
            joined = groups.join(conn, self.name)
            if not self._take(joined.error, "join"):
                return False
            self._take(groups.sync(conn, self.name, joined, {joined.member_id: b""})[0], "sync")
            self.member_id, self.generation = joined.member_id, joined.generation
        else:
            self.member_id = "%s-member" % self.name
            beat = groups.consumer_join(conn, self.name, self.member_id, [TOPIC])
            if not self._take(beat.error, "join"):
                return False
            self.generation, self.owned = beat.epoch, beat.assignment or {}
        conn.sock.settimeout(ANSWER_S)
        return True

    def _heartbeat(self, conn):
        if self.protocol == "classic":
            return groups.heartbeat(conn, self.name, self.generation, self.member_id)
        beat = groups.consumer_heartbeat(conn, self.name, self.member_id, self.generation,
                                         owned=self.owned)
        if not beat.error and beat.epoch != self.generation:
            self.wrong.append("G3: epoch %d became %d" % (self.generation, beat.epoch))
            self.generation = beat.epoch
        return beat.error

    # ---- the readers

    def _read_from(self, i, node):
        while not self.over:
            try:
                with node.connect("reader", timeout=2) as conn:
                    self._ask_on(i, conn)
            except TROUBLE:
                time.sleep(0.02)

    def _ask_on(self, i, conn):
        """A question every 10 ms, whether or not those before have been answered; all are."""
        floors = {}
        body = groups.fetch_body(self.name, [(TOPIC, 0)])
        while floors or not self.over:
            if len(floors) < UNREAD_MAX and not self.over:
                floor = self.floor
                floors[conn.send(groups.OFFSET_FETCH, 9, body)] = (floor, now())
            due = now() + 0.01
            while (left := due - now()) > 0:
                if not select.select([conn.sock], [], [], left)[0]:
                    oldest = next(iter(floors.values()), (0, now()))[1]
                    if self.over and now() - oldest > UNANSWERED_S:
                        self.wrong.append("G4: node %d leaves %d questions unanswered" % (
                            i, len(floors)))
                        return
                    break
                data = conn.sock.recv(1 << 16)
                if not data:
                    return
                for number, _, _, r in conn.feed(data):
                    self._compare(i, *floors.pop(number), *groups.read_fetch(r))

    def _compare(self, i, floor, asked, error, offsets):
        self.late += now() - asked > SESSION_S / 2
        if error:
            if error not in groups.COORDINATOR_ELSEWHERE:
                self.wrong.append("G4: OffsetFetch at node %d: %s" % (i, wire.error_name(error)))
            return
        ((error, offset),) = offsets.values()
        self.reads += 1
        if error or offset < floor:
            self.wrong.append("G4: node %d, asked %.3f s ago, gives %s; %d was acknowledged" % (
                i, now() - asked, wire.error_name(error) if error else offset, floor))


def command(client, work):
    """The words that start the members' program."""
    cache = toolchains.Cache()
    if client == "librdkafka":
        return [toolchains.python_packages(cache) + "/bin/python",
                os.path.join(MEMBERS, "confluent_members.py")]
    words = toolchains.java(JAVA_VERSION)(cache)
    jars = words[words.index("-cp") + 1].split(":", 1)[1]
    subprocess.run(["javac", "-cp", jars, "-d", work, os.path.join(MEMBERS, "JavaMembers.java")],
                   check=True)
    return ["java", "-Xmx256m", "-XX:+UseSerialGC", "-cp", work + ":" + jars, "JavaMembers"]


class Coordinators:
    def __init__(self, t, options):
        self.t, self.options = t, options
        self.random = random.Random(options.seed)
        self.made = 0
        self.group, self.raw = None, None
        self.command = command(options.client, t.work.name)
        self.waits = {}  # (protocol, fault, client): [[seconds of each member] of each trial]
        self.wrong = {}  # (protocol, fault): [text]
        self.reads = {}  # (protocol, fault): OffsetFetch answers; those after a hang
        self.led = {}    # (protocol, fault): trials in which the victim led the quorum

    # ---- whom to strike

    def coordinator(self, name):
        """As all running nodes say."""
        def agreed():
            """one coordinator of the group"""
            said = {self.t.ask(lambda conn: groups.find_coordinator(conn, name), [i])
                    for i in self.t.running()}
            return said.pop() if len(said) == 1 else None
        return patiently(agreed, trial.IN_SYNC_S)

    def name_at(self, node, what):
        """A new group's name that this node coordinates."""
        def found():
            """a name for a group of that node's"""
            self.made += 1
            names = ["%s-%d-%d" % (what, self.made, i) for i in range(200)]
            at = self.t.ask(lambda conn: groups.find_coordinators(conn, names))
            return next((n for n in names if at[n] == (0, node)), None)
        return patiently(found, trial.IN_SYNC_S, pause=0.2)

    def gather(self, protocol):
        """The stock group, which lives on from trial to trial where it can. -> its coordinator"""
        o = self.options
        if self.group and self.group.protocol == protocol:
            node = self.coordinator(self.group.name)
            if not o.leader or node == self.t.raft_leader():
                return node
        self.dismiss()
        node = self.t.raft_leader() if o.leader else self.random.choice(list(self.t.nodes))
        log = os.path.join(self.t.work.name, "members-%d.log" % self.made)
        self.group = StockGroup(self.command, self.t.bootstrap, TOPIC, self.name_at(node, protocol),
                                protocol, o.members, log=log,
                                options=["debug=" + o.debug] if o.debug else [])
        self.group.wait_ready()
        return self.coordinator(self.group.name)

    def dismiss(self):
        """The group ends; what its members were told that they had committed is there."""
        g, self.group = self.group, None
        if not g:
            return
        g.end()
        node = self.coordinator(g.name)
        _, there = self.t.ask(lambda conn: groups.fetch(conn, g.name), [node])
        lost = {p: (o, there.get((TOPIC, p))) for p, o in g.committed.items()
                if there.get((TOPIC, p), (0, -1))[1] < o}
        check(g.committed and not lost, "%s: its last %d acknowledged offsets are there" % (
            g.name, len(g.committed)), lost)

    def describe(self):
        """The members of the stock group: what may not change."""
        g = self.group
        ask = groups.describe if g.protocol == "classic" else groups.consumer_describe

        def described():
            """a description of the group by its coordinator"""
            said = self.t.ask(lambda conn: ask(conn, g.name), [self.coordinator(g.name)])
            return None if said.error in groups.COORDINATOR_ELSEWHERE else said
        said = patiently(described, trial.IN_SYNC_S)
        members = {k: (v.client_id, v.epoch, groups.read_assignment(v.assignment)
                       if g.protocol == "classic" else (v.assignment, v.target))
                   for k, v in said.members.items()}
        return said.error, said.state, said.epoch, members

    # ---- a trial

    def run(self, protocol, fault, number):
        t, wrong = self.t, []
        self.gather(protocol)
        mark, before = self.group.mark(), self.describe()
        if before[1].lower() != "stable" or len(before[3]) != self.options.members:
            wrong.append("G1: before the fault: %s" % (before,))
        self.raw = RawMember(t, self.name_at(self.coordinator(self.group.name), "raw"), protocol)
        patiently(lambda: len(self.raw.acks) > 20, trial.IN_SYNC_S)
        time.sleep(self.random.random() * 0.5)
        victim, leads = self.coordinator(self.group.name), t.raft_leader()
        marks, clock = {i: b.log_mark_here() for i, b in t.nodes.items()}, time.time()
        waits, raw = self.strike(fault, victim)
        after = self.describe()
        if self.options.plant == "stale":
            self.raw.floor += 1000
        t.start([victim]) if fault == "kill" else t.resume(victim)
        t.in_sync("%s, %s, %d" % (protocol, fault, number))
        self.raw.end()
        if self.options.plant == "join":
            self.group.end()
            self.group = StockGroup(self.command, t.bootstrap, TOPIC, self.group.name, protocol,
                                    self.options.members)
            self.group.wait_ready()
        for when, said in (("went on", after), ("was back", self.describe())):
            if said != before:
                wrong.append("G1: when node %d %s: %s, before: %s" % (victim, when, said, before))
        wrong += ["G2: member " + " ".join(map(str, e)) for e in self.group.disturbed(mark)]
        wrong += self.raw.wrong
        if fault == "pause" and self.raw.late < LATE_MIN:
            wrong.append("only %d questions had waited in node %d" % (self.raw.late, victim))
        self.note((protocol, fault), number, victim == leads, waits, raw, wrong)
        say("%s, %s, %d: node %d%s; commits go on after %s s, raw %.2f s; %d findings" % (
            protocol, fault, number, victim, " (led the quorum)" if victim == leads else "",
            " ".join("%.2f" % w for w in waits), raw, len(wrong)))
        if self.options.logs and (wrong or raw > (1 if fault == "kill" else SESSION_S + 1)):
            say("the fault came at %s.%03d" % (time.strftime("%T", time.gmtime(clock)),
                                               1000 * clock % 1000))
            for i, text in marks.items():
                print("--- node %d\n%s" % (i, text()[:6000]), flush=True)

    def strike(self, fault, victim):
        """-> seconds until commits went on: of each stock member, of the raw one"""
        t, began = self.t, now()
        t.kill(victim) if fault == "kill" else t.pause(victim)
        struck = now() + 0.05

        def goes_on():
            """commits of every member after the fault"""
            return self.group.go_on(struck) and any(a > struck for a in self.raw.acks[-1:])
        patiently(goes_on, GOES_ON_S)
        if self.options.plant == "wait":
            time.sleep(0.2)
            others = t.running()
            for i in others:
                t.pause(i)
            time.sleep(SESSION_S + REQUEST_S + 2)
            struck = now()
            for i in others:
                t.resume(i)
            patiently(goes_on, GOES_ON_S)
        time.sleep(0.3)
        return self.group.waits(began), silence_after(began, list(self.raw.acks))

    def note(self, key, number, led, waits, raw, wrong):
        self.waits.setdefault((*key, self.options.client), []).append(waits)
        self.waits.setdefault((*key, "raw"), []).append([raw])
        self.wrong.setdefault(key, []).extend("trial %d: %s" % (number, w) for w in wrong)
        reads = self.reads.setdefault(key, [0, 0])
        reads[0] += self.raw.reads
        reads[1] += self.raw.late
        self.led[key] = self.led.get(key, 0) + led

    def all(self):
        for protocol in self.options.protocol:
            for fault in self.options.fault:
                trials = self.options.trials or (10 if fault == "kill" else 4)
                for number in range(1, trials + 1):
                    self.run(protocol, fault, number)
        self.dismiss()

    def judge(self):
        print("\n%-9s %-6s %-11s %7s %8s %8s" % ("protocol", "fault", "client", "trials", "median",
                                                "longest"))
        for (protocol, fault, client), trials in self.waits.items():
            waits = [w for each in trials for w in each]
            print("%-9s %-6s %-11s %7d %6.2f s %6.2f s" % (protocol, fault, client, len(trials),
                                                          statistics.median(waits), max(waits)))
        print()
        for (protocol, fault, client), trials in self.waits.items():
            waits = [w for each in trials for w in each]
            median, longest = BOUNDS[fault, client == "raw"]
            ok = (median is None or statistics.median(waits) < median) and (
                longest is None or max(waits) < longest)
            check(ok, "G5: %s, %s, %s: commits go on within %.0f s%s" % (
                protocol, fault, client, median or longest, " (median)" if median else ""),
                sorted(round(w, 2) for w in waits)[-10:])
        for key, wrong in self.wrong.items():
            reads, late = self.reads[key]
            check(not wrong, "G1-G4: %s, %s: %d trials, %d of them with the quorum's leader: the "
                  "same members, generation and assignment; none of %d offsets read is too old%s" % (
                      *key, len(self.waits[(*key, "raw")]), self.led[key], reads,
                      ", nor what a node said to %d questions after it had hung" % late
                      if key[1] == "pause" else ""),
                  "%d findings\n      %s" % (len(wrong), "\n      ".join(wrong[:20])))


def main():
    p = trial.parser(__doc__, ["join", "stale", "wait"])
    p.add_argument("--trials", type=int, help="of each kind (default: 10 kills, 4 pauses)")
    p.add_argument("--fault", nargs="+", choices=("kill", "pause"), default=["kill", "pause"])
    p.add_argument("--protocol", nargs="+", choices=("classic", "consumer"),
                   default=["classic", "consumer"])
    p.add_argument("--leader", action="store_true",
                   help="only coordinators that lead the metadata quorum, too")
    p.add_argument("--client", choices=("librdkafka", "java"), default="librdkafka")
    p.add_argument("--members", type=int, default=3)
    p.add_argument("--logs", action="store_true", help="show what the nodes said when it took long")
    p.set_defaults(interval=100)
    o = p.parse_args()
    sandbox.enter()
    with trial.Trial(o, PROPERTIES) as t:
        t.begin()
        c = Coordinators(t, o)
        try:
            c.all()
        finally:
            if c.group:
                c.group.kill()
            c.judge()
        t.end_load()
        t.judge()
    return checks.finish()


if __name__ == "__main__":
    sys.exit(main())
