"""Creates a share group, waits for its progress after each fault, and drains it at the end."""

import time
from collections.abc import Sequence

from jepsen.checker.queues import DELIVERY_LIMIT
from jepsen.runner.interface import Strike
from jepsen.workloads.load import Bystander, Load
from jepsen.workloads.share import topics
from jepsen.workloads.share.members import Member
from tests.support.harness.wait import eventually, patiently
from tests.support.harness.wire import kafka as wire
from tests.support.harness.wire import share

CONFIRMATIONS = 10  # after a fault, before the next one
# If the run sets these on its topics, the state of the groups needs them too.
DURABILITY_KEYS = ("flush.messages", "min.insync.replicas")


class ShareGroup(Bystander):
    def __init__(self, members: Sequence[Member], reset: str) -> None:
        """The group starts at offset 0. If `reset` is latest, a broker that forgets this will skip records."""
        super().__init__()
        self.members, self.name, self.reset = members, members[0].group, reset

    def groups(self) -> list[str]:
        return [self.name]

    def setup(self, load: Load, number: int) -> None:
        super().setup(load, number)
        cluster = self.context.cluster
        cluster.ask(lambda c: share.set_group_configs(c, self.name, {
            "share.auto.offset.reset": self.reset, "share.isolation.level": "read_committed",
            "share.delivery.count.limit": DELIVERY_LIMIT}))
        cluster.ask(lambda c: topics.reset_offsets(c, self.name, dict.fromkeys(topics.PLACES, 0)))
        patiently(self.has_state_topic, cluster.patience, what=f"the topic {topics.STATE}")
        if durability := {key: value for key, value in self.context.topic_settings.items() if key in DURABILITY_KEYS}:
            cluster.ask(lambda c: wire.set_topic_configs(c, topics.STATE, durability))

    def has_state_topic(self) -> bool:
        """The first fetch creates it."""
        self.members[0].attempt()
        return all(self.context.cluster.partitions([topics.STATE], by=i) for i in self.context.cluster.nodes)

    def confirmed_count(self) -> int:
        return sum(member.confirmed_count for member in self.members)

    def after_fault(self, strike: Strike) -> None:
        goal, patience = self.confirmed_count() + CONFIRMATIONS, self.context.cluster.patience
        has_recovered = eventually(lambda: self.confirmed_count() >= goal, patience)
        self.recorder.observe("recovery", value=f"group {self.name} finished records again", bound=patience,
                              seconds=round(time.monotonic() - strike.healed, 3) if has_recovered else None)

    def left(self) -> dict[str, str]:
        """Describes each partition that the broker does not show as drained."""
        ends = self.load.high_watermarks(topics.PLACES) or [-1] * len(topics.PLACES)
        found = next(filter(None, (self.load.ask(node, lambda c: topics.describe_offsets(c, self.name))
                                   for node in self.context.cluster.running())), None) or {}
        return {topics.name_of(place): f"it ends at {end}, and the start offset and the lag are {found.get(place)}"
                for place, end in zip(topics.PLACES, ends, strict=True) if found.get(place) != (end, 0)}

    def final_check(self) -> None:
        member, deadline = self.members[0], 0.0
        seen: list[dict[str, str]] = []
        while left := self.left():
            if left not in seen:
                seen.append(left)
                deadline = time.monotonic() + self.context.cluster.patience
            elif time.monotonic() > deadline:
                break
            for _ in range(5):
                member.attempt()
        member.disconnect()
        self.recorder.observe("queue-end", group=self.name, left=left)
