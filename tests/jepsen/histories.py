"""Generates correct histories from a model of a broker, for testing and timing the checker.

    python3 -m tests.jepsen.histories 1000000 > history.edn
"""

import random
import sys
from collections import defaultdict

from jepsen.checker import edn
from jepsen.checker.edn import Keyword

SEND, POLL = Keyword("send"), Keyword("poll")
KEYS = list(range(4))


def event(kind, process, f, value, **more):
    process = Keyword(process) if isinstance(process, str) else process
    return edn.keyword_map(type=Keyword(kind), process=process, f=Keyword(f), value=value, **more)


def lines(events):
    return [edn.dumps({**e, Keyword("time"): i * 1000}).encode() for i, e in enumerate(events)]


class Model:
    """Concurrent transactions on logs with read_committed consumers. A transaction can abort, and
    its outcome can be unknown. Each step of a client is one `yield`."""

    def __init__(self, seed, threads):
        self.rng, self.threads, self.events = random.Random(seed), threads, []
        self.logs = defaultdict(list)  # entries are [value, None while open | whether it committed]
        self.value = 0

    def stable(self, key, position, most):
        """Returns (records, the next position)."""
        records, log = [], self.logs[key]
        while position < len(log) and log[position][1] is not None and len(records) < most:
            if log[position][1]:
                records.append([position, log[position][0]])
            position += 1
        return records, position

    def transaction(self, process, positions):
        micros, results, entries, moved = [], [], [], dict(positions)
        for _ in range(self.rng.randint(1, 3)):
            self.value += 1
            micros.append([SEND, self.rng.choice(KEYS), self.value] if self.rng.random() < 0.5 else [POLL])
        self.events.append(event("invoke", process, "txn", micros))
        for micro in micros:
            yield
            key = micro[1] if micro[0] == SEND else self.rng.choice(list(moved))
            if micro[0] == SEND:
                entries.append([micro[2], None])
                results.append([SEND, key, [len(self.logs[key]), micro[2]]])
                self.logs[key].append(entries[-1])
            else:
                records, moved[key] = self.stable(key, moved[key], 4)
                results.append([POLL, {key: records} if records else {}])
        kind = self.rng.choices(("ok", "fail", "info"), (94, 4, 2))[0]
        commits = kind == "ok" or (kind == "info" and self.rng.random() < 0.5)
        for entry in entries:
            entry[1] = commits
        yield
        self.events.append(event(kind, process, "txn", results))
        if kind == "ok":
            positions.update(moved)
        return kind

    def assign(self, process):
        self.events += [event(kind, process, "assign", KEYS) for kind in ("invoke", "ok")]

    def client(self, process, count):
        while len(self.events) < 2 * count:
            self.assign(process)
            positions = {key: max(len(self.logs[key]) - 20, 0) for key in KEYS}
            while (yield from self.transaction(process, positions)) != "info" and len(self.events) < 2 * count:
                pass
            process += self.threads

    def run(self, count):
        self.events += [event("info", "nemesis", "start-kill", "n1")] * 2
        clients = [self.client(i, count) for i in range(self.threads)]
        while clients:
            client = self.rng.choice(clients)
            if next(client, "ended") == "ended":
                clients.remove(client)
        reader = 10**8
        self.assign(reader)
        for key in KEYS:
            records, position = self.stable(key, 0, 100)
            while records:
                self.events += [event("invoke", reader, "poll", [[POLL]]),
                                event("ok", reader, "poll", [[POLL, {key: records}]])]
                records, position = self.stable(key, position, 100)
        return self.events


def correct(seed, count, threads=5):
    return Model(seed, threads).run(count)


if __name__ == "__main__":
    sys.stdout.buffer.writelines(line + b"\n" for line in lines(correct(1, int(sys.argv[1]))))
