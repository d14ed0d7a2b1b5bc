"""Fills the queues. Each step writes a few unique values to one partition, mostly as one batch."""

from jepsen.clients import settings
from jepsen.clients.agents import ClientError
from jepsen.workloads import keyed
from jepsen.workloads.load import PREFIX, Actor, Load
from jepsen.workloads.share import topics

ABORT, ABANDON = 0.3, 0.01  # the chance of each, per transaction


class Writer(Actor):
    share = 0.5
    topic = topics.PLAIN

    def setup(self, load: Load, number: int) -> None:
        super().setup(load, number)
        load.create_topic(self.topic, topics.PARTITIONS, keyed.TOPIC_SETTINGS if self.topic == topics.COMPACTED else {})
        self.attempt()  # so the groups have a backlog before they have any stored state (SH4)

    def open(self) -> None:
        self.call("open_producer", settings.producer(self.context, self.library) | {"linger.ms": 2})

    def is_replaceable(self, _value: int) -> bool:
        """Whether a later record gets the same key, so that compaction may remove this one."""
        return False

    def send(self, partition: int, values: list[int]) -> None:
        records = [[self.topic, partition, str(v), "hot" if self.is_replaceable(v) else str(v)] for v in values]
        for result in self.call("send_all", records):
            if isinstance(result, str):
                raise ClientError(f"send_all: {result}")

    def write(self, partition: int, values: list[int]) -> None:
        """Keeps `outcome` true at each point where it may raise."""
        self.outcome = "info"
        self.send(partition, values)
        self.outcome = "ok"

    def step(self) -> None:
        partition = self.rng.randrange(topics.PARTITIONS)
        values = [next(self.load.values) for _ in range(self.rng.randint(1, 5))]
        try:
            self.write(partition, values)
        finally:
            self.recorder.observe("queue-write", type=self.outcome, partition=topics.name_of((self.topic, partition)),
                                  values=values, replaceable=list(filter(self.is_replaceable, values)))


class KeyedWriter(Writer):
    topic = topics.COMPACTED

    def is_replaceable(self, value: int) -> bool:
        return value % 3 != 0


class TransactionalWriter(Writer):
    share = 0.25
    topic = topics.TRANSACTIONAL

    def open(self) -> None:
        self.call("open_producer", settings.producer(self.context, self.library, f"{PREFIX}queue-{self.number}"))

    def write(self, partition: int, values: list[int]) -> None:
        self.outcome = "fail"
        self.call("begin")
        self.send(partition, values)
        chance = self.rng.random()
        if chance < ABANDON:
            self.disconnect()
        elif chance < ABORT:
            self.call("abort_transaction")
        else:
            self.outcome = "info"
            self.call("commit_transaction")
            self.outcome = "ok"
