"""An operator who changes share groups and their topics in random order, under load. No change may skip a record."""

from collections import Counter
from typing import Any

from jepsen.workloads.load import Actor
from jepsen.workloads.share import topics
from tests.support.harness.wire import groups, share
from tests.support.harness.wire import kafka as wire

TIMEOUT_MS = 3000
GROUP_SETTINGS = {"share.record.lock.duration.ms": (topics.LOCK_MS, 2 * topics.LOCK_MS),
                  "share.partition.max.record.locks": (100, 2000), "share.retry.backoff.ms": (0, 10)}


class RandomOperator(Actor):
    interval_s = 0.5

    def __init__(self, group_names: list[str], rewound: str) -> None:
        """It resets and deletes only the offsets of the group `rewound`."""
        super().__init__()
        self.group_names, self.rewound = group_names, rewound
        self.actions = [self.move_queue, self.move_state, self.elect, self.configure, self.rewind, self.delete_offsets]
        self.done: Counter[str] = Counter()

    def connect(self) -> None:
        """It needs no agent."""

    def move(self, connection: Any, place: topics.Place) -> None:
        replicas = self.rng.sample(sorted(self.context.cluster.nodes), self.load.replica_count)
        wire.alter_reassignments(connection, {place: replicas}, TIMEOUT_MS)

    def move_queue(self, connection: Any) -> None:
        self.move(connection, self.rng.choice(topics.PLACES))

    def move_state(self, connection: Any) -> None:
        self.move(connection, (topics.STATE, self.rng.randrange(topics.STATE_PARTITIONS)))

    def elect(self, connection: Any) -> None:
        wire.elect_preferred_leaders(connection, TIMEOUT_MS)

    def configure(self, connection: Any) -> None:
        name, values = self.rng.choice(sorted(GROUP_SETTINGS.items()))
        share.set_group_configs(connection, self.rng.choice(self.group_names), {name: self.rng.choice(values)})

    def rewind(self, connection: Any) -> None:
        place = self.rng.choice(topics.PLACES)
        start, _ = topics.describe_offsets(connection, self.rewound).get(place, (0, 0))
        topics.reset_offsets(connection, self.rewound, {place: max(0, start - self.rng.randrange(50))})

    def delete_offsets(self, connection: Any) -> None:
        topics.delete_offsets(connection, self.rewound, self.rng.choice(topics.QUEUES))

    def act(self, connection: Any) -> None:
        """An action that has never succeeded comes first."""
        action = self.rng.choice([a for a in self.actions if not self.done[a.__name__]] or self.actions)
        action(connection)
        self.done[action.__name__] += 1

    def step(self) -> None:
        asked = self.rng.choice(sorted(self.context.cluster.nodes))
        if coordinator := self.load.ask(asked, lambda c: groups.find_coordinator(c, self.rewound)):
            self.load.ask(coordinator, self.act)

    def final_check(self) -> None:
        self.recorder.observe("run", operator=[f"{count} {name}" for name, count in sorted(self.done.items())])
        if missing := [action.__name__ for action in self.actions if not self.done[action.__name__]]:
            self.recorder.observe("incomplete", value=f"These actions of the operator never succeeded: {missing}.")
