"""Two producers that write to every partition at a steady rate, and must never see an error.

One topic is read from every node meanwhile. Their records are not in the history. They are compared with the logs by
the rules of tests/support/harness/load/noted.py.
"""

import argparse
import bisect
import json
import time
from collections.abc import Callable, Iterable, Sequence
from typing import Any

from jepsen.runner.interface import Strike
from jepsen.runner.plan import Profile
from jepsen.workloads.load import Bystander, Load
from tests.support.harness import provision, toolchains
from tests.support.harness.broker import NotReady
from tests.support.harness.load import noted
from tests.support.harness.wait import patiently

RAW = "raw"  # this client retries at once, so its waits are those of the cluster
CLIENTS = (RAW, "librdkafka")  # each writes to a topic of its name
PLANTS = ("error", "offset", "replica", "given")
EARLY_S = 0.2  # a wait that began so shortly before a fault belongs to it

# Returns how long a client may wait from a fault until the next, or None for no bound. Before the first fault, it gets
# no strike.
Bound = Callable[[str, Strike | None], float | None]


def longest_waits(acks: Iterable[Sequence[Any]], starts: Sequence[float]) -> list[float]:
    """Returns the longest time between two acknowledgements of a partition: before all starts, and after each."""
    longest = [0.0] * (len(starts) + 1)
    last: dict[int, float] = {}
    for at, partition, *_ in acks:
        before, last[partition] = last.get(partition, at), at
        index = bisect.bisect(starts, before + EARLY_S)
        longest[index] = max(longest[index], at - before)
    return longest


class Producers(Bystander):
    def __init__(self, options: argparse.Namespace, bound: Bound = lambda client, strike: None) -> None:
        super().__init__()
        self.options, self.bound = options, bound
        self.strikes: list[Strike] = []

    def prepare(self) -> None:
        # Before 2.3.0, librdkafka counts a batch that timed out as stored, and gives up when the next leader rightly
        # refuses the one behind it (its pull request 4438).
        self.librdkafka = toolchains.newest_librdkafka(toolchains.Cache())
        built = (path for path in (self.options.fluxmq.parent, Profile.tools) if (path / "raw_producer").exists())
        self.build = next(built, None) or provision.build("release", "raw_producer")

    def setup(self, load: Load, number: int) -> None:
        super().setup(load, number)
        o, cluster = self.options, self.context.cluster
        tools = noted.Tools(self.context.folder, self.build, clients=CLIENTS, librdkafka=self.librdkafka)
        self.producers = []
        for client in CLIENTS:
            cluster.create(client, o.partitions, configs={"min.insync.replicas": "2"})
            debug = [f"debug={o.debug}"] if o.debug and client != RAW else []
            self.producers.append(noted.NotedLoad(tools, client, cluster, client, o.partitions, o.interval, debug))
            self.producers[-1].wait_ready()
        self.reader = noted.NotedReader(cluster, RAW, o.partitions)

    def after_fault(self, strike: Strike) -> None:
        self.strikes.append(strike)
        since = time.monotonic()
        patiently(lambda: self.reader.goes_on(since), self.context.cluster.patience, what="news in every partition")

    def observe_waits(self, producer: Any) -> None:
        waits = longest_waits(producer.acks, [strike.began for strike in self.strikes])
        for strike, seconds in zip([None, *self.strikes], waits, strict=True):
            when = strike.step.kind if strike else "before the faults"
            if strike and strike.step.seconds:
                when += f" for {strike.step.seconds:g} s after its probe"
            self.recorder.observe("wait", value=f"Writes of {producer.client}, {when}", seconds=round(seconds, 4),
                                  bound=self.bound(producer.client, strike))

    def final_check(self) -> None:
        cluster, observe = self.context.cluster, self.recorder.observe
        for producer in self.producers:
            producer.end()
        self.reader.end()
        try:
            cluster.wait_in_sync()
        except NotReady as e:
            observe("stalled", value=f"At the end: {e}")
        noted.plant(self.options.plant, cluster, self.producers[0], self.reader)
        for producer in self.producers:
            self.observe_waits(producer)
            for _, partition, number, error in producer.errors:
                observe("client-error", value=f"Record {number} for {producer.topic}-{partition} got {error}.")
            wrong = noted.check_logs(cluster, producer, self.reader if producer.topic == RAW else None)
            for text in wrong:
                observe("wrong-log", value=text)
            if wrong:
                (self.context.folder / f"acknowledged-{producer.client}.json").write_text(json.dumps(producer.acks))
            print(f"Compared {producer.records()} acknowledged records of {producer.client} with the logs.", flush=True)
