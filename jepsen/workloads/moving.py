"""The clients of the suite `link`, which move between two clusters."""

import itertools
from typing import Any

from jepsen.clients.agents import JAVA, LIBRDKAFKA
from jepsen.clients.settings import Group
from jepsen.runner.interface import Context
from jepsen.workloads.final_read import FinalReader
from jepsen.workloads.load import KEY_OF, PARTITIONS, PREFIX, TOPICS, Load
from jepsen.workloads.processes import POLL, SEND, Process, Sender, Transactor, Transformer
from jepsen.workloads.workload import Workload

INPUT, OUTPUT = TOPICS
GROUP = Group(f"{PREFIX}processors", "classic", INPUT)
PROCESSES_PER_STAY = 100_000


class Processor(Transformer):
    """In each transaction, it reads the input and writes to two partitions of the output."""

    def new_transaction(self) -> list[list[Any]]:
        return [[POLL], *([SEND, KEY_OF[OUTPUT, partition], next(self.load.values)]
                          for partition in self.rng.sample(range(PARTITIONS), 2))]


class MovingWorkload(Workload):
    """The clients' time on one cluster is a stay. Each stay has its own range of process numbers."""

    def __init__(self) -> None:
        super().__init__([Sender(), Process(JAVA), Transactor(), Processor(LIBRDKAFKA, GROUP), Processor(JAVA, GROUP)])
        self.next_first_process = PROCESSES_PER_STAY

    def move(self, context: Context) -> None:
        """Points the stopped actors at another cluster. The old `reader` can still read the old one."""
        load = Load(context, self.agents)
        load.values, load.processes = self.reader.load.values, itertools.count(self.next_first_process)
        self.next_first_process += PROCESSES_PER_STAY
        self.reader = FinalReader()
        for number, actor in enumerate((*self.actors, self.reader)):
            actor.setup(load, number)
