"""What the actors of one run share, and the loop in which each of them runs."""

import itertools
import random
import time
from collections.abc import Callable, Mapping, Sequence
from typing import Any

from jepsen.clients.agents import LIBRDKAFKA, Agent, ClientError, Connection
from jepsen.runner.interface import Context, Witness
from jepsen.runner.recorder import Recorder
from tests.support.harness.wire import kafka as wire
from tests.support.harness.wire.primitives import WireError

PREFIX = "jepsen-"  # of all topics, groups and transactional ids that the clients may use
PARTITIONS = 3
TOPICS = [f"{PREFIX}0", f"{PREFIX}1"]
# A key of the history is an index into this list.
KEYS = [(topic, partition) for topic in TOPICS for partition in range(PARTITIONS)]
KEY_OF = {place: key for key, place in enumerate(KEYS)}

BACKOFF_S = 0.2
WIRE_ERRORS = (OSError, WireError, wire.KafkaError)


def as_rows(offsets: Mapping[int, int]) -> list[list[Any]]:
    return [[*KEYS[key], offset] for key, offset in offsets.items()]


class Load:
    """Its state needs no lock: next() of a count and a store into a list are atomic, and `recent` is only a hint."""

    def __init__(self, context: Context, agents: Mapping[str, Agent]) -> None:
        assert isinstance(context.recorder, Recorder)
        self.context, self.recorder, self.agents = context, context.recorder, agents
        self.values, self.processes = itertools.count(1), itertools.count()
        self.recent = [0] * len(KEYS)  # by key: an offset that a consumer has read lately
        self.replica_count = min(3, len(context.cluster.nodes))

    def create_topic(self, name: str, partitions: int, settings: Mapping[str, str]) -> None:
        defaults = {"min.insync.replicas": str(min(2, self.replica_count)), "segment.ms": "3000"}
        self.context.cluster.create(name, partitions, self.replica_count,
                                    {**defaults, **settings, **self.context.topic_settings})

    def ask(self, node: int, question: Callable[[Any], Any]) -> Any:
        """Returns question(a super user's connection to the node), or None after an error."""
        try:
            with self.context.cluster.nodes[node].connect(timeout=5) as connection:
                return question(connection)
        except WIRE_ERRORS:
            return None

    def high_watermarks(self, places: Sequence[tuple[str, int]]) -> list[int] | None:
        """Asks every node, because a deposed leader may still respond. Returns None if a partition has no leader."""
        request = [(topic, [(p, wire.LATEST) for t, p in places if t == topic]) for topic in dict(places)]
        found: dict[tuple[str, int], int] = {}
        for node in self.context.cluster.running():
            for place, (error, _, offset) in (self.ask(node, lambda c: wire.list_offsets(c, request)) or {}).items():
                if not error:
                    found[place] = max(offset, found.get(place, 0))
        return [found[place] for place in places] if len(found) == len(places) else None

    def await_result(self, attempt: Callable[[], Any]) -> Any:
        """Returns the first result that is not None, or None when the cluster's patience has run out."""
        deadline = time.monotonic() + self.context.cluster.patience
        while (result := attempt()) is None and time.monotonic() < deadline:
            time.sleep(BACKOFF_S)
        return result


class Actor(Witness):
    """One thread of a workload. It calls step() at a limited rate, and keeps one connection to an agent."""

    share = 0.0  # its weight when the run's rate is divided
    interval_s = 0.2  # between two steps, if it has no share

    def __init__(self, library: str = LIBRDKAFKA) -> None:
        self.library = library
        self.connection: Connection | None = None

    def prepare(self) -> None:
        """Installs what it needs besides its agent."""

    def groups(self) -> list[str]:
        """The consumer groups that it uses."""
        return []

    def setup(self, load: Load, number: int) -> None:
        self.load, self.number = load, number
        self.context, self.recorder = load.context, load.recorder
        self.rng = random.Random(f"{load.context.seed}/{number}")

    def open(self) -> None:
        """Opens the clients of a new connection."""
        raise NotImplementedError

    def step(self) -> None:
        """If it raises ClientError, the next step gets a new connection."""
        raise NotImplementedError

    def final_check(self) -> None:
        """Runs after the faults are healed and all actors have stopped."""

    def call(self, command: str, *arguments: Any) -> Any:
        assert self.connection
        return self.connection.call(command, *arguments)

    def connect(self) -> None:
        self.connection = self.load.agents[self.library].connect()
        self.open()

    def disconnect(self) -> None:
        if self.connection:
            self.connection.close()
        self.connection = None

    def log(self, error: ClientError) -> None:
        """The history lacks the errors that occur outside an operation, such as those of InitProducerId."""
        with (self.context.folder / "client-errors.log").open("a") as log:
            log.write(f"{self.recorder.now_ns() / 1e9:.3f} s, {type(self).__name__} {self.number}: {error}\n")

    def attempt(self) -> bool:
        """Makes one step, and returns whether it had no error."""
        try:
            if not self.connection:
                self.connect()
            self.step()
        except ClientError as e:
            self.log(e)
            self.disconnect()
            return False
        return True

    def run(self) -> None:
        while not self.context.stop.is_set():
            due = time.monotonic() + self.interval_s
            if not self.attempt():
                due = time.monotonic() + BACKOFF_S
            time.sleep(max(0, min(due - time.monotonic(), 1)))
        self.disconnect()


class Bystander(Actor):
    """It acts only when the runner calls it: at the start, around each fault, and at the end."""

    def run(self) -> None:
        pass
