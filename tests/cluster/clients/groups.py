"""Members of a consumer group that come, go and are killed, and the verdict on what they processed.

A member is a client program of its own, so that it can be killed. It notes what it does as it
happens, a JSON line each: {"assigned": [[topic, partition], ...]} whenever that changes,
{"processed": [[topic, partition, offset, key], ...]} before it commits, and
{"committed": [[topic, partition, offset], ...]} after the broker has said so. The numbers are
explained in tests/cluster/README.md.
"""
import itertools
import json
import os
import shutil
import time

from tests.cluster.clients.driver import ClientError, Driver

TOPICS = 3
# A line is done at once, then the group must come to rest. + joins, - leaves, ! is killed. The
# member `s` is static where the client can be: it comes back as itself before it is missed.
STEPS = ("+a", "+b +s", "-a +c", "-b +a", "!s +s", "-a -c", "+a +b", "-b +c", "-a +b", "-c +a",
         "!a !b")
# Each kind of change, in fewer steps.
SHORT_STEPS = ("+a", "+b +s", "-a", "!s +s", "!b")
# A member with a capital letter has the other protocol: the group goes over to KIP-848 when the first
# of them comes, and back when the last has left.
MIGRATIONS = ("+A", "-a +B", "-b", "+a", "-A +b", "-B")
SESSION_MS = 6000  # the least that a stock broker takes
REST_SECONDS_MAX = 30


class Member:
    """What one member noted, from its joining to its end."""

    def __init__(self, name, path):
        self.name, self.path, self.killed = name, path, False
        self.events, self.at = [], 0

    def follow(self):
        """Takes in what was noted since. A line that a kill cut short was not noted."""
        if os.path.exists(self.path):
            with open(self.path, "rb") as f:
                f.seek(self.at)
                whole = f.read().rpartition(b"\n")
            self.at += len(whole[0]) + len(whole[1])
            self.events += [json.loads(line) for line in whole[0].splitlines()]

    def noted(self, kind):
        return [tuple(row) for event in self.events for row in event.get(kind, ())]

    def assigned(self):
        return next(([tuple(tp) for tp in event["assigned"]]
                     for event in reversed(self.events) if "assigned" in event), [])


def unrest(members, partitions):
    """CM14: each partition has one of these members, and each member has a partition."""
    owned = sorted(tp for m in members for tp in m.assigned())
    if owned == sorted(partitions) and all(m.assigned() for m in members):
        return None
    return "CM14: no rest: " + ", ".join(
        f"{m.name} has {[f'{t[-1]}-{p}' for t, p in m.assigned()]}" for m in members)


def verdict(sent, members):
    """CM15 and CM16, or None. `sent` is the key of each (topic, partition, offset)."""
    seen, settled = set(), {}
    for m in members:
        committed, last = {}, {}
        for topic, partition, offset in m.noted("committed"):
            committed[topic, partition] = offset
        for topic, partition, offset, key in m.noted("processed"):
            at, name = (topic, partition, offset), f"{topic} {partition}@{offset}"
            if at not in sent:
                return f"CM15: {m.name} processed {name}, which nobody sent"
            if sent[at] != key:
                return f"CM15: {m.name} processed {name} with key {key}, sent was {sent[at]}"
            if offset <= last.get(at[:2], -1):
                return f"CM16: {m.name} processed {name} after {last[at[:2]]}"
            last[at[:2]] = offset
            seen.add(at)
            if m.killed and offset >= committed.get(at[:2], 0):
                continue  # whether this was committed, nobody knows: it may be processed again
            if at in settled:
                return f"CM16: {settled[at]} and {m.name} processed {name}"
            settled[at] = m.name
    lost = sorted(sent.keys() - seen)
    if lost:
        return f"CM15: {len(lost)} records were not processed, first {lost[0]}"
    return None


def processes_for(steps):
    """A member that leaves gives its process back, and one that is killed does not."""
    return max(itertools.accumulate({"+": 1, "-": -1, "!": 0}[change[0]] for change in " ".join(steps).split()))


class Group:
    """The members of one group, each in a process of one client. The processes are started before
    they are needed, and one that has left serves a later member, for some clients start slowly."""

    def __init__(self, argv, bootstrap, work, steps, **join):
        self.bootstrap, self.work, self.join_arguments = bootstrap, work, join
        self.idle = [Driver(argv, bootstrap, os.path.join(work, f"stderr-{i}.log"))
                     for i in range(processes_for(steps))]
        self.living, self.members = {}, []

    def __enter__(self):
        shutil.rmtree(self.work, ignore_errors=True)  # of an earlier run
        os.makedirs(self.work)
        try:
            for driver in self.idle:
                driver.allow(Driver.CALL_SECONDS_MAX)
                driver.send("version")
            for driver in self.idle:
                driver.receive("version")
        except ClientError:
            self.__exit__()
            raise
        return self

    def __exit__(self, *_):
        for driver in [*self.idle, *(driver for driver, _ in self.living.values())]:
            driver.kill()

    def change(self, how, name):
        if how == "+":
            path = os.path.join(self.work, f"{len(self.members):02}-{name}.jsonl")
            driver, member = self.idle.pop(0), Member(name, path)
            self.members.append(member)
            self.living[name] = driver, member
            join = dict(self.join_arguments, instance=self.instance(name))
            if name.isupper():
                join["protocol"] = "consumer"
            driver.send("join", bootstrap=self.bootstrap, session_ms=SESSION_MS, out=path,
                        until=path + ".leave", **join)
            return
        driver, member = self.living.pop(name)
        if how == "!":
            driver.kill()
            member.killed = True
            return
        open(member.path + ".leave", "w", encoding="utf-8").close()
        driver.allow(Driver.CALL_SECONDS_MAX)
        driver.receive("join")
        self.idle.append(driver)

    def instance(self, name):
        """With KIP-848 a static member that was killed is refused until its session has ended."""
        return name if name == "s" and self.join_arguments["protocol"] != "consumer" else None

    def step(self, text, partitions):
        """Makes the changes; returns what is wrong if the group does not come to rest."""
        began = time.monotonic()
        for change in text.split():
            self.change(change[0], change[1:])
        while True:
            members = [member for _, member in self.living.values()]
            for driver, member in self.living.values():
                member.follow()
                if driver.has_answered():
                    driver.receive("join")
                    return f"CM14: {member.name} has left by itself after {text}"
            difference = unrest(members, partitions)
            seconds = time.monotonic() - began
            if not difference or seconds > REST_SECONDS_MAX:
                break
            time.sleep(0.05)
        with open(os.path.join(self.work, "steps.txt"), "a", encoding="utf-8") as f:
            f.write(f"{text:8} {seconds:5.1f} s\n")
        return difference and f"{difference}, {REST_SECONDS_MAX} s after {text}"

    def leave_all(self):
        for name in list(self.living):
            self.change("-", name)
        for member in self.members:
            member.follow()
