"""The actors whose operations make up the history. README.md says how an outcome is classified."""

import time
from dataclasses import dataclass, field
from typing import Any

from jepsen.checker import edn
from jepsen.checker.edn import Keyword
from jepsen.clients import settings
from jepsen.clients.agents import LIBRDKAFKA, ClientError
from jepsen.clients.settings import Group
from jepsen.workloads.load import BACKOFF_S, KEY_OF, KEYS, PREFIX, Actor, as_rows

SEND, POLL = Keyword("send"), Keyword("poll")
LOST, GAINED = -1, -2  # in the place of an offset in an agent's response
NOT_A_NUMBER = -1  # no operation sends this value, so the checker reports a phantom read
DIGITS_MAX = 18

# The chance of each, per operation.
REASSIGN, CRASH, ABORT, ABANDON = 1 / 128, 1 / 1000, 1 / 32, 1 / 300
# A client waits at least this long before it retries a request.
RETRY_BACKOFF_S = 0.08


@dataclass
class Operation:
    micros: list[list[Any]]  # each is replaced by its completed form as soon as it has one
    first: dict[int, int] = field(default_factory=dict)  # by key: the first offset that it polled
    next: dict[int, int] = field(default_factory=dict)  # by key: the offset after the last one
    moved: set[int] = field(default_factory=set)  # the keys that a rebalance gave or took
    is_fenced: bool = False  # it polled records whose offsets it has no right to commit


class Process(Actor):
    """Sends and polls, with a consumer that assigns keys to itself."""

    share = 1.0
    poll_timeout_ms = 5
    group: Group | None = None

    def open(self) -> None:
        self.process = next(self.load.processes)
        self.positions: dict[int, int] = {}  # by assigned key: where the next operation goes on
        self.open_producer()
        self.open_consumer()

    def open_producer(self) -> None:
        self.call("open_producer", settings.producer(self.context, self.library))

    def open_consumer(self) -> None:
        self.call("open_consumer", settings.consumer(self.context, self.library))
        self.reassign()

    def control(self, f: str, keys: list[int], argument: Any, from_beginning: bool = False) -> None:
        self.recorder.invoke(self.process, f, keys, from_beginning)
        try:
            self.call(f, argument)
        except ClientError as e:
            self.recorder.complete(self.process, "info", keys, error=str(e))
            raise
        self.recorder.complete(self.process, "ok", keys)

    def reassign(self) -> None:
        """A key that stays assigned keeps its position, as the checker expects."""
        keys = sorted(self.rng.sample(range(len(KEYS)), self.rng.randint(2, 3)))
        self.positions = {key: self.positions.get(key, max(self.load.recent[key] - 10, 0)) for key in keys}
        self.control("assign", keys, as_rows(self.positions))

    def crash(self) -> None:
        self.recorder.invoke(self.process, "crash", None)
        self.recorder.complete(self.process, "info", None)
        self.disconnect()

    def step(self) -> None:
        chance = self.rng.random()
        if chance < CRASH:
            self.crash()
        elif chance < REASSIGN and not self.group:
            self.reassign()
        else:
            self.operate()

    def new_send(self) -> list[Any]:
        return [SEND, self.rng.randrange(len(KEYS)), next(self.load.values)]

    def new_micro(self) -> list[Any]:
        return self.new_send() if self.rng.random() < 0.6 else [POLL]

    def operate(self) -> None:
        op = Operation([self.new_micro()])
        self.perform_alone(op)
        self.positions.update(op.next)

    def perform_alone(self, op: Operation, most: int = settings.POLL_RECORDS_MAX) -> None:
        """Runs a send or a poll outside a transaction."""
        self.recorder.invoke(self.process, op.micros[0][0], op.micros)
        try:
            self.perform(op, most)
        except ClientError as e:
            self.complete(op, "info", str(e))
            raise
        self.complete(op, "ok")

    def complete(self, op: Operation, kind: str, error: str | None = None) -> None:
        moved = [edn.keyword_map(keys=sorted(op.moved))] if op.moved else None
        self.recorder.complete(self.process, kind, op.micros, error=error, rebalance_log=moved)

    def perform(self, op: Operation, most: int = settings.POLL_RECORDS_MAX) -> None:
        for i, micro in enumerate(op.micros):
            if micro[0] == SEND:
                _, key, value = micro
                op.micros[i] = [SEND, key, [self.call("send", *KEYS[key], None, str(value)), value]]
            else:
                op.micros[i] = [POLL, self.take(op, self.call("poll", self.poll_timeout_ms, most))]

    def take(self, op: Operation, response: dict[str, Any]) -> dict[int, list[list[int]]]:
        """Returns the records of one poll, by key."""
        records: dict[int, list[list[int]]] = {}
        for topic, partition, offset, text in response["polled"]:
            key = KEY_OF[topic, partition]
            if text is None:
                op.moved.add(key)
                op.is_fenced |= op.first.pop(key, None) is not None
                op.next.pop(key, None)
                continue
            value = int(text) if text.isdecimal() and len(text) <= DIGITS_MAX else NOT_A_NUMBER
            records.setdefault(key, []).append([offset, value])
            op.first.setdefault(key, offset)
            op.next[key] = offset + 1
            self.load.recent[key] = max(self.load.recent[key], offset)
        return records


class Sender(Process):
    """Only sends. The members of a group do not send, so that a failed send causes no rebalance."""

    def open_consumer(self) -> None:
        pass

    def reassign(self) -> None:
        pass

    def new_micro(self) -> list[Any]:
        return self.new_send()


class Subscriber(Process):
    """A process whose consumer is a member of a group."""

    group: Group

    def groups(self) -> list[str]:
        return [self.group.name]

    def __init__(self, library: str, group: Group) -> None:
        super().__init__(library)
        self.group = group

    def open_consumer(self) -> None:
        self.owned: set[int] = set()
        self.last_claim = self.recorded_claim = (-1, frozenset[int]())
        self.call("open_consumer", settings.consumer(self.context, self.library, self.group))
        self.control("subscribe", [KEY_OF[place] for place in KEYS if place[0] == self.group.topic], self.group.topic)

    def take(self, op: Operation, response: dict[str, Any]) -> dict[int, list[list[int]]]:
        records = super().take(op, response)
        for topic, partition, change, text in response["polled"]:
            if text is None:
                (self.owned.add if change == GAINED else self.owned.discard)(KEY_OF[topic, partition])
        generation = response["generation"]
        op.is_fenced |= generation <= 0 and bool(op.next)  # a coordinator does not check a commit without a generation
        # A client learns its generation and its assignment at different moments, so two polls must agree.
        claim = generation, frozenset(self.owned)
        if generation > 0 and claim == self.last_claim != self.recorded_claim:
            self.recorded_claim = claim
            self.recorder.observe("owns", group=self.group.name, generation=generation,
                                  member=f"process {self.process}", keys=sorted(self.owned))
        self.last_claim = claim
        return records

    def observe_commit(self, op: Operation, kind: str) -> None:
        self.recorder.observe("commit", type=kind, group=self.group.name, offsets=op.next)


class Member(Subscriber):
    """Polls, and commits the offsets of what it has polled."""

    share = 0.4

    def open_producer(self) -> None:
        self.last_success_began = 0.0

    def may_arrive_again(self, began: float) -> bool:
        """Whether an attempt of the commit that has just succeeded may still be on a connection that the client gave
        up. A client gives a connection up when any request on it times out. Responses come in order, so that request
        was sent after the last successful commit began. librdkafka's ConsumerGroupHeartbeat has a short timeout."""
        is_impatient = (self.library, self.group.protocol) == (LIBRDKAFKA, "consumer")
        timeout_ms = settings.HEARTBEAT_INTERVAL_MS if is_impatient else settings.REQUEST_TIMEOUT_MS
        now = time.monotonic()
        return now - began > RETRY_BACKOFF_S and now - self.last_success_began > timeout_ms / 1000

    def operate(self) -> None:
        op = Operation([[POLL]])
        self.perform_alone(op)
        if not op.next or op.is_fenced:
            return
        began = time.monotonic()
        try:
            self.call("commit", as_rows(op.next))
        except ClientError:
            self.observe_commit(op, "info")
            return
        if self.may_arrive_again(began):
            self.observe_commit(op, "info")
        self.last_success_began = began
        self.observe_commit(op, "ok")


class Transactor(Process):
    """Sends and polls in transactions. After any error, a new producer fences the old one."""

    @property
    def transactional_id(self) -> str:
        return f"{PREFIX}txn-{self.number}"

    def open_producer(self) -> None:
        self.has_producer = False
        self.call("open_producer", settings.producer(self.context, self.library, self.transactional_id))
        self.has_producer = True

    def new_transaction(self) -> list[list[Any]]:
        return [self.new_micro() for _ in range(self.rng.randint(1, 4))]

    def operate(self) -> None:
        if not self.has_producer:
            try:
                self.open_producer()
            except ClientError:
                self.crash()
                raise
        op = Operation(self.new_transaction())
        self.recorder.invoke(self.process, "txn", op.micros)
        kind, error = self.transact(op)
        self.complete(op, kind, error)
        self.finish(op, kind)
        if kind == "ok":
            self.positions.update(op.next)
        elif kind == "info":
            raise ClientError(error)
        elif error and error.startswith("poll:"):  # the consumer's position is not known
            self.crash()
        else:
            self.rewind(op)
        if not self.has_producer:
            time.sleep(BACKOFF_S)

    def transact(self, op: Operation) -> tuple[str, str | None]:
        """Returns (type, error). A transaction can commit only if its producer has asked for that."""
        asked_to_commit = False
        chance = self.rng.random()
        try:
            self.call("begin")
            self.perform(op)
            self.add_offsets(op)
            if chance < ABANDON:
                self.has_producer = False
                return "fail", "The transaction was left open on purpose."
            if chance < ABORT or op.is_fenced:
                self.call("abort_transaction")
                return "fail", "A rebalance took a key." if op.is_fenced else "The transaction was aborted on purpose."
            asked_to_commit = True
            self.call("commit_transaction")
        except ClientError as e:
            self.has_producer = False
            return "info" if asked_to_commit else "fail", str(e)
        return "ok", None

    def rewind(self, op: Operation) -> None:
        try:
            self.call("seek", as_rows(op.first))
        except ClientError:
            self.crash()
            raise

    def add_offsets(self, op: Operation) -> None:
        """Runs before the end of the transaction."""

    def finish(self, op: Operation, kind: str) -> None:
        """Runs when the transaction has its outcome."""


class Transformer(Subscriber, Transactor):
    """A member of a group that commits its offsets in the transaction that polled the records."""

    def add_offsets(self, op: Operation) -> None:
        if op.next and not op.is_fenced:
            began = time.monotonic()
            self.call("send_offsets", as_rows(op.next))
            # In the older protocol, an attempt that has timed out could arrive during the next transaction.
            # A new producer has a new epoch, which fences that attempt.
            if time.monotonic() - began > settings.REQUEST_TIMEOUT_MS / 1000:
                self.has_producer = False

    def finish(self, op: Operation, kind: str) -> None:
        if op.next:
            self.observe_commit(op, kind)


class OffsetReader(Actor):
    """Reads a group's committed offsets, without being a member."""

    interval_s = 0.1

    def __init__(self, group: Group) -> None:
        super().__init__()
        self.group = group

    def open(self) -> None:
        self.call("open_consumer", settings.consumer(self.context, self.library, self.group))

    def step(self) -> None:
        places = [place for place in KEYS if place[0] == self.group.topic]
        invoked = self.recorder.now_ns()
        offsets = self.call("committed", places)
        self.recorder.observe("committed", group=self.group.name, invoked=invoked,
                              offsets={KEY_OF[place]: offset for place, offset in zip(places, offsets, strict=True)})
