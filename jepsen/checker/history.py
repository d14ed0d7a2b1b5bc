"""Reads history.edn, and pairs each invocation with its completion (README.md has the format)."""

import json
import re
from collections import defaultdict
from collections.abc import Iterable, Iterator
from dataclasses import dataclass, field
from typing import Any

from jepsen.checker import edn

Send = tuple[int, int | None, int]  # key, offset, value
Records = tuple[tuple[int, int], ...]  # (offset, value), in the order of delivery

DATA_FUNCTIONS = ("send", "poll", "txn")
# Nearly all lines match USUAL_LINE, with their fields in any order. It has checked the form of the value, so the value
# can be read as JSON, which is ten times as fast as edn.loads(). TO_JSON turns both :send and :poll into 0.
USUAL_SEND = rb"\[:send \d+ (?:\d+|\[\d+ \d+\])\]"
USUAL_POLL = rb"\[:poll(?: \{(?:\d+ \[(?:\[\d+ \d+\],? ?)*\](?:,? )?)*\})?\]"
USUAL_LINE = re.compile(rb"\{(?:(?::type :(invoke|ok|fail|info)|:process (\d{1,18})|:f :(send|poll|txn)"
                        rb"|:value (\[(?:(?:%s|%s),? ?)+\])|:time (\d{1,18})|:index \d+)(?:,? |(?=\})))+\}\s*"
                        % (USUAL_SEND, USUAL_POLL))
TO_JSON = bytes.maketrans(b":{} ", b"0[],"), b"sendpol,"
WORDS = {word.encode(): word for word in (*DATA_FUNCTIONS, "invoke", "ok", "fail", "info")}
read_json = json.JSONDecoder().raw_decode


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
    return tuple(map(tuple, records))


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
            polls += [(integer(key), read_records(records)) for key, records in micro[1].items()]
    op.sends, op.polls = sends or (), polls or ()


def read_usual_micro_operations(op: Operation, text: bytes) -> None:
    sends: list[Send] = []
    polls: list[tuple[int, Records]] = []
    for micro in read_json(text.translate(*TO_JSON).decode())[0]:
        if len(micro) == 3:
            _, key, sent = micro
            sends.append((key, None, sent) if type(sent) is int else (key, sent[0], sent[1]))
        elif len(micro) == 2:
            found = iter(micro[1])  # keys and their records, in turn
            for key in found:
                polls.append((key, tuple(map(tuple, next(found)))))
    op.sends, op.polls = sends or (), polls or ()


def read_line(number: int, raw: bytes) -> dict[str, Any] | None:
    """Returns None for a blank line or a comment."""
    try:
        text = raw.decode("utf-8-sig" if number == 1 else "utf-8").strip()
        if not text or text[0] == ";":
            return None
        event = edn.loads(text)
    except ValueError as e:
        raise Malformed(number, str(e)) from None
    if not isinstance(event, dict):
        raise Malformed(number, "a line holds one map")
    return event


def read_events(lines: Iterable[bytes]) -> Iterator[tuple[int, dict[str, Any]]]:
    """Yields (line number, map) for each line that is not blank."""
    for number, raw in enumerate(lines, 1):
        if (event := read_line(number, raw)) is not None:
            yield number, event


class Reader:
    def __init__(self) -> None:
        self.history = History()
        self.open: dict[int, tuple[Operation, Any]] = {}  # by process, with its value (bytes if it is not read yet)
        self.sent: dict[int, set[int]] = defaultdict(set)  # by key
        self.asked: dict[str, NemesisEvent] = {}
        self.time_ns = 0

    def add_usual(self, line: int, raw: bytes) -> bool:
        """Does what add() does, for a usual line without a mistake. Otherwise it returns False."""
        usual = USUAL_LINE.fullmatch(raw)
        if not usual or None in (fields := usual.groups()):
            return False
        kind, process, f, value, time_ns = WORDS[fields[0]], int(fields[1]), WORDS[fields[2]], fields[3], int(fields[4])
        if time_ns < self.time_ns or (kind == "invoke") == (process in self.open):
            return False
        if kind == "invoke":  # the completion repeats the value, so it is read only if that has none
            op = Operation(process, f, line, time_ns)
            self.open[process] = op, value
            self.history.operations.append(op)
        else:
            op, invoked = self.open[process]
            if op.f != f or type(invoked) is not bytes or invoked.count(b":") != value.count(b":"):
                return False
            try:
                read_usual_micro_operations(op, value)
            except ValueError:  # EDN, but not JSON
                return False
            del self.open[process]
            op.type, op.line, op.time_ns = kind, line, time_ns
            self.note_sends(op)
        self.time_ns = time_ns
        return True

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
        if type(invoked_value) is bytes:
            invoked_value = edn.loads(invoked_value.decode())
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
        self.note_sends(op)

    def note_sends(self, op: Operation) -> None:
        for key, _, sent in op.sends:
            if sent in self.sent[key]:
                raise ValueError(f"the value {sent} was sent to key {key} before")
            self.sent[key].add(sent)


def read_history(lines: Iterable[bytes]) -> History:
    reader = Reader()
    for line, raw in enumerate(lines, 1):
        try:
            if not reader.add_usual(line, raw) and (event := read_line(line, raw)) is not None:
                reader.add(line, event)
        except KeyError as e:
            raise Malformed(line, f":{e.args[0]} is missing") from None
        except ValueError as e:
            raise Malformed(line, str(e)) from None
        except (TypeError, IndexError, AttributeError):
            raise Malformed(line, "a value does not have the form that its :f needs") from None
    for op, _ in reader.open.values():
        raise Malformed(op.invoked_line, "this invocation has no completion")
    return reader.history
