"""Reads history.edn, and pairs each invocation with its completion (README.md has the format)."""

import json
import re
from collections.abc import Iterable, Iterator
from dataclasses import dataclass, field
from typing import Any

from jepsen.checker import edn

Send = tuple[int, int | None, int]  # key, offset, value
Records = list[list[int]]  # [[offset, value], ...], in the order of delivery

DATA_FUNCTIONS = ("send", "poll", "txn")
# Nearly all lines have this form, and json reads their values ten times as fast as edn.loads().
USUAL_LINE = re.compile(r"\{:type :(invoke|ok|fail|info), :process (\d+), :f :(send|poll|txn), "
                        r":value (\[\[:[-\d\[\]{} ,:sendpoli]*), :time (\d+)\}$")
USUAL_INVOCATION = re.compile(r"\[(?:\[:send \d+ \d+\] ?|\[:poll\] ?)+\]")
TO_JSON = str.maketrans({"{": "[", "}": "]", " ": ",", ",": None})


class Malformed(Exception):
    def __init__(self, line: int, reason: str) -> None:
        super().__init__(f"line {line}: {reason}")
        self.line = line


@dataclass(slots=True, eq=False)
class Operation:
    process: int
    f: str
    invoked_line: int
    invoked_ns: int
    type: str = "info"
    line: int = 0  # of the completion
    time_ns: int = 0
    sends: list[Send] | tuple[()] = ()
    polls: list[tuple[int, Records]] | tuple[()] = ()  # (key, records), in the order of the polls
    keys: frozenset[int] = frozenset()  # that were assigned, or that a rebalance moved

    @property
    def is_telling(self) -> bool:
        """Whether it says something about the cluster. An empty poll succeeds even when the cluster is down."""
        return self.f in DATA_FUNCTIONS and bool(self.sends or self.polls or self.type != "ok")


@dataclass(slots=True)
class NemesisEvent:
    f: str
    value: Any
    asked_ns: int
    in_force_ns: int | None = None  # None: the probe did not see it take effect

    @property
    def is_fault(self) -> bool:
        return not self.f.startswith(("stop-", "heal"))


@dataclass
class History:
    operations: list[Operation] = field(default_factory=list)  # in the order of their invocations
    nemesis: list[NemesisEvent] = field(default_factory=list)


class Unread:
    """The value of an invocation, as EDN."""

    __slots__ = ("text",)

    def __init__(self, text: str) -> None:
        self.text = text

    def __len__(self) -> int:
        return self.text.count(":")

    def __iter__(self) -> Iterator[Any]:
        yield from edn.loads(self.text)


def integer(value: Any) -> int:
    if type(value) is not int:
        raise ValueError(f"found {value!r:.40}, expected an integer")
    return value


def read_records(records: Any) -> Records:
    if type(records) is not list:
        raise ValueError("a poll has a vector of records for each key")
    for offset, value in records:
        if type(offset) is not int or type(value) is not int:
            raise ValueError("a polled record is [offset value]")
    return records


def read_micro_operations(op: Operation, value: Any) -> None:
    sends: list[Send] = []
    polls: list[tuple[int, Records]] = []
    for micro in value:
        if micro[0] == "send":
            _, key, sent = micro
            offset, sent = sent if type(sent) is list else (None, sent)
            sends.append((integer(key), offset if offset is None else integer(offset), integer(sent)))
        elif micro[0] != "poll":
            raise ValueError("a micro-operation is :send or :poll")
        elif len(micro) > 1 and micro[1]:
            found = micro[1]  # a map, or on a usual line its keys and values in turn
            pairs = found.items() if type(found) is dict else zip(found[::2], found[1::2], strict=True)
            polls += [(integer(key), read_records(records)) for key, records in pairs]
    op.sends, op.polls = sends or (), polls or ()


def read_line(text: str) -> dict[str, Any]:
    usual = USUAL_LINE.match(text)
    if usual:
        kind, process, f, value, time_ns = usual.groups()
        if kind == "invoke" and USUAL_INVOCATION.fullmatch(value):
            # The completion repeats the values, so they are read only if it has none.
            return {"type": kind, "process": int(process), "f": f, "time": int(time_ns),
                    "value": Unread(value)}
        value = value.replace(":send", '"send"').replace(":poll", '"poll"').replace("nil", "null")
        try:
            return {"type": kind, "process": int(process), "f": f, "time": int(time_ns),
                    "value": json.loads(value.translate(TO_JSON))}
        except (ValueError, RecursionError):
            pass  # edn.loads() reads it, or says what is wrong
    event = edn.loads(text)
    if not isinstance(event, dict):
        raise ValueError("a line holds one map")
    return event


def read_events(lines: Iterable[bytes]) -> Iterator[tuple[int, dict[str, Any]]]:
    """Yields (line number, map) for each line that is not blank."""
    for number, raw in enumerate(lines, 1):
        try:
            text = raw.decode("utf-8-sig" if number == 1 else "utf-8").strip()
            event = read_line(text) if text and text[0] != ";" else None
        except ValueError as e:
            raise Malformed(number, str(e)) from None
        if event is not None:
            yield number, event


class Reader:
    def __init__(self) -> None:
        self.history = History()
        self.open: dict[int, tuple[Operation, Any]] = {}  # by process, with the invocation's value
        self.sent: set[tuple[int, int]] = set()
        self.asked: dict[str, NemesisEvent] = {}
        self.time_ns = 0

    def add(self, line: int, event: dict[str, Any]) -> None:
        kind, process, f, time_ns = event["type"], event["process"], event["f"], integer(event["time"])
        if time_ns < self.time_ns:
            raise ValueError(":time is less than on the line before")
        if not isinstance(f, str):
            raise ValueError(":f is a keyword")
        self.time_ns = time_ns
        if process == "nemesis":
            self.add_nemesis(f, event)
        elif kind == "invoke":
            if integer(process) in self.open:
                raise ValueError(f"process {process} already has an open operation")
            op = Operation(process, f, line, time_ns)
            self.open[process] = op, event.get("value")
            self.history.operations.append(op)
        elif kind not in ("ok", "fail", "info"):
            raise ValueError(":type is :invoke, :ok, :fail or :info")
        elif integer(process) not in self.open or self.open[process][0].f != f:
            raise ValueError(f"process {process} has not invoked :{f}")
        else:
            self.complete(line, event)

    def add_nemesis(self, f: str, event: dict[str, Any]) -> None:
        asked = self.asked.pop(f, None)
        if asked is None:
            self.asked[f] = NemesisEvent(f, event.get("value"), self.time_ns)
            self.history.nemesis.append(self.asked[f])
        elif "error" not in event:
            asked.in_force_ns, asked.value = self.time_ns, event.get("value") or asked.value

    def complete(self, line: int, event: dict[str, Any]) -> None:
        op, invoked_value = self.open.pop(event["process"])
        op.type, op.line, op.time_ns = event["type"], line, self.time_ns
        value = event.get("value") or invoked_value
        if op.f in ("assign", "subscribe"):
            op.keys = frozenset(map(integer, value or ()))
        if op.f not in DATA_FUNCTIONS:
            return
        if len(value) != len(invoked_value):
            raise ValueError(f"the invocation on line {op.invoked_line} has other micro-operations")
        read_micro_operations(op, value)
        if "rebalance-log" in event:
            op.keys = frozenset(key for entry in event["rebalance-log"] for key in entry["keys"])
        for key, _, sent in op.sends:
            if (key, sent) in self.sent:
                raise ValueError(f"the value {sent} was sent to key {key} before")
            self.sent.add((key, sent))


def read_history(lines: Iterable[bytes]) -> History:
    reader = Reader()
    for line, event in read_events(lines):
        try:
            reader.add(line, event)
        except KeyError as e:
            raise Malformed(line, f":{e.args[0]} is missing") from None
        except ValueError as e:
            raise Malformed(line, str(e)) from None
        except (TypeError, IndexError):
            raise Malformed(line, "a value does not have the form that its :f needs") from None
    for op, _ in reader.open.values():
        raise Malformed(op.invoked_line, "this invocation has no completion")
    return reader.history
