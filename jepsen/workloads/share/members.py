"""The consumers of the share groups. They accept most records, and reject, release or abandon the others."""

from collections import defaultdict
from typing import Any

from jepsen.clients import settings
from jepsen.clients.agents import LIBRDKAFKA, ClientError
from jepsen.workloads.load import WIRE_ERRORS, Actor
from jepsen.workloads.processes import NOT_A_NUMBER
from jepsen.workloads.share import topics
from tests.support.harness.wire import kafka as wire
from tests.support.harness.wire import share

Delivery = tuple[int, int, int]  # offset, value, delivery count
Place = tuple[bytes, int]  # topic id, partition

CRASH, FORGET = 0.02, 0.03  # the chance of each, per step and per partition in a response
# After this many deliveries a record is always finished, so that it stays far from the delivery limit.
RETRIES_MAX = 4
CONTROL_BATCH = 0x20


def number_in(text: str) -> int:
    return int(text) if text.isdecimal() else NOT_A_NUMBER


class Member(Actor):
    interval_s = 0.1

    def __init__(self, group: str, library: str = LIBRDKAFKA) -> None:
        super().__init__(library)
        self.group = group
        self.confirmed_count = 0

    def happens(self, chance: float) -> bool:
        """While the queue is drained, a member accepts everything."""
        return not self.context.stop.is_set() and self.rng.random() < chance

    def decide(self, count: int) -> int:
        return int(share.RELEASE if count < RETRIES_MAX and self.happens(0.15)
                   else share.REJECT if self.happens(0.1) else share.ACCEPT)

    def observe_acknowledgement(self, outcome: str, values: list[int], epoch: int | None = None) -> None:
        self.confirmed_count += outcome == "ok"
        self.recorder.observe("queue-ack", type=outcome, group=self.group, values=values, epoch=epoch)


class LibraryMember(Member):
    """A library fetches ahead and does not say from which leader, so a repeated delivery proves nothing here."""

    def open(self) -> None:
        self.call("open_share_consumer", settings.share_consumer(self.context, self.library, self.group), topics.QUEUES)

    def step(self) -> None:
        polled: dict[str, list[Delivery]] = defaultdict(list)
        finished: dict[str, list[int]] = defaultdict(list)
        types, confirmed = [], []
        for topic, partition, offset, text, count in self.call("share_poll", 100):
            name = topics.name_of((topic, partition))
            polled[name].append((offset, number_in(text), count))
            types.append(self.decide(count))
            if types[-1] != share.RELEASE:
                finished[name].append(number_in(text))
        for name, records in polled.items():
            self.recorder.observe("queue-poll", group=self.group, partition=name, records=records)
        if polled and self.happens(CRASH):
            self.disconnect()
        elif polled:
            try:
                confirmed = self.call("share_acknowledge", types)
            finally:
                for name, values in finished.items():
                    self.observe_acknowledgement("ok" if name in confirmed else "info", values)


class RawMember(Member):
    """Reads the partitions that one node claims to lead, also if that node is cut off, and then moves to the next node.

    It does not join the group, which leaders do not check. The node's metadata before a fetch and after an
    acknowledgement bounds the leader epoch of each. If the group is rewound, `is_final` is false and no epoch is noted.
    """

    def __init__(self, group: str, is_final: bool = True) -> None:
        super().__init__(group)
        self.is_final, self.moves, self.node = is_final, 0, 0
        self.session: Any = None
        self.names: dict[Place, str] = {}
        self.epochs: dict[Place, int] = {}  # the highest in which the node can have led
        self.led: set[Place] = set()

    def connect(self) -> None:
        """It needs no agent."""

    def disconnect(self) -> None:
        if self.session:
            self.session.conn.close()
        self.session = None

    def move(self) -> None:
        nodes = self.context.cluster.nodes
        self.moves += 1
        self.node = sorted(nodes)[(self.number + self.moves) % len(nodes)]
        self.session = share.Session(nodes[self.node].connect(timeout=5), self.group)
        self.read_metadata()

    def read_metadata(self) -> None:
        self.led = set()
        for topic in wire.metadata(self.session.conn, topics.QUEUES).topics:
            if topic.error:
                raise wire.KafkaError(topic.error, topic.name)
            for p in topic.partitions:
                place = topic.topic_id, p.index
                self.names[place] = topics.name_of((topic.name, p.index))
                self.epochs[place] = p.leader_epoch - (p.leader not in (self.node, -1))
                if p.leader == self.node:
                    self.led.add(place)

    def fetch(self) -> dict[Place, dict[int, Delivery | None]]:
        """Returns the acquired offsets. An offset without a record is a gap."""
        invoked = self.recorder.now_ns()
        others = self.names.keys() - self.led if self.session.epoch else ()
        response = self.session.fetch(sorted(self.led), forget=others, MaxWaitMs=100,
                                      MaxRecords=self.rng.choice((3, 50, 500)), ShareAcquireMode=self.rng.randrange(2))
        if response.error:
            raise wire.KafkaError(response.error, "ShareFetch")
        held = {}
        for place, p in response.partitions.items():
            values = {offset: number_in((value or b"").decode("latin-1")) for batch in p.batches
                      if not batch.attributes & CONTROL_BATCH for offset, _, _, value, _ in wire.decode_records(batch)}
            if p.acquired:
                held[place] = {offset: (offset, values[offset], count) if offset in values else None
                               for first, last, count in p.acquired for offset in range(first, last + 1)}
                self.recorder.observe("queue-poll", group=self.group, partition=self.names[place], node=self.node,
                                      records=list(filter(None, held[place].values())), invoked=invoked,
                                      epoch=self.epochs[place] if self.is_final else None)
        return held

    def acknowledge(self, held: dict[Place, dict[int, Delivery | None]]) -> None:
        types = {place: {offset: self.decide(d[2]) if d else share.GAP for offset, d in offsets.items()}
                 for place, offsets in held.items()}
        errors = {}
        try:
            response = self.session.acknowledge({place: [(o, o, kind) for o, kind in sorted(kinds.items())]
                                                 for place, kinds in types.items()})
            if response.error:
                raise wire.KafkaError(response.error, "ShareAcknowledge")
            self.read_metadata()
            errors = {place: p.error for place, p in response.partitions.items()}
        finally:
            for place, offsets in held.items():
                self.observe_acknowledgement(
                    {0: "ok", share.INVALID_RECORD_STATE: "fail"}.get(errors.get(place, -1), "info"),
                    [d[1] for offset, d in offsets.items() if d and types[place][offset] != share.RELEASE],
                    self.epochs[place] if self.is_final else None)

    def step(self) -> None:
        try:
            if not self.session:
                self.move()
            held = self.fetch() if self.led else {}
            if not self.led or self.happens(CRASH) or (not held and self.context.stop.is_set()):
                self.disconnect()
            elif held := {place: offsets for place, offsets in held.items() if not self.happens(FORGET)}:
                self.acknowledge(held)
            else:
                self.read_metadata()
        except WIRE_ERRORS as e:
            raise ClientError(f"node {self.node}: {e!r}") from None
