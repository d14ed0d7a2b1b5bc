"""Rebuilds each partition's log from a history, and finds lost, duplicated and invented records.

The log of a key holds what any poll reported, and the sends of committed operations. An operation
is committed if it is :ok, or if it is :info and an :ok poll has returned one of its values.
"""

from collections import defaultdict
from dataclasses import dataclass, field

from jepsen.checker.findings import Findings
from jepsen.checker.history import Operation


@dataclass
class Log:
    writer: dict[int, Operation] = field(default_factory=dict)  # by value
    reader: dict[int, Operation] = field(default_factory=dict)  # the first :ok poll, by value
    value_at: dict[int, int] = field(default_factory=dict)
    offset_of: dict[int, int] = field(default_factory=dict)
    position: dict[int, int] = field(default_factory=dict)  # by offset; it counts without gaps
    reported: set[tuple[int, int]] = field(default_factory=set)  # conflicts, as (offset, value)

    def lines_of(self, *values: int) -> list[int]:
        return [op.line for v in values for op in (self.writer.get(v), self.reader.get(v)) if op]


Logs = dict[int, Log]


def is_committed(op: Operation, logs: Logs) -> bool:
    return op.type == "ok" or (op.type == "info" and any(v in logs[k].reader for k, _, v in op.sends))


def place(log: Log, key: int, offset: int, value: int, op: Operation, findings: Findings) -> None:
    there = log.value_at.setdefault(offset, value)
    where = log.offset_of.setdefault(value, offset)
    if (there == value and where == offset) or (offset, value) in log.reported:
        return
    log.reported.add((offset, value))
    if there != value:
        findings.add("inconsistent-offsets", f"Key {key} has {there} and {value} at offset {offset}.",
                     op.line, *log.lines_of(there))
    if where != offset:
        findings.add("duplicate", f"Key {key} has {value} at offsets {where} and {offset}.",
                     op.line, *log.lines_of(value))


def build(operations: list[Operation], findings: Findings) -> Logs:
    logs: Logs = defaultdict(Log)
    for op in operations:
        for key, _, value in op.sends:
            logs[key].writer[value] = op
        for key, records in op.polls if op.type == "ok" else ():
            reader = logs[key].reader
            for _, value in records:
                reader.setdefault(value, op)
    for op in operations:
        for key, sent_offset, value in op.sends if is_committed(op, logs) else ():
            if sent_offset is not None:
                place(logs[key], key, sent_offset, value, op, findings)
        for key, records in op.polls:
            log = logs[key]
            for offset, value in records:
                if log.value_at.get(offset) != value:
                    place(log, key, offset, value, op, findings)
    for log in logs.values():
        log.position = {offset: i for i, offset in enumerate(sorted(log.value_at))}
    return logs


def check_reads(operations: list[Operation], logs: Logs, findings: Findings) -> None:
    for key, log in logs.items():
        for value in (log.offset_of.keys() | log.reader.keys()) - log.writer.keys():
            findings.add("phantom-read", f"Key {key} has {value}, which was never sent.",
                         *log.lines_of(value))
        for value in log.reader:
            if value in log.writer and log.writer[value].type == "fail":
                findings.add("G1a", f"{value} of key {key} was read, but its send had failed.",
                             *log.lines_of(value))
    for op in operations:
        for key, records in op.polls if op.sends else ():
            for _, value in records:
                if logs[key].writer.get(value) is op:
                    findings.add("precommitted-read",
                                 f"An operation polled {value} of key {key}, which it sent itself.", op.line)


def check_writes(operations: list[Operation], logs: Logs, findings: Findings) -> None:
    furthest = {key: max(log.reader, key=log.offset_of.__getitem__)
                for key, log in logs.items() if log.reader}
    for op in operations:
        unread = [(key, value) for key, _, value in op.sends if value not in logs[key].reader]
        if unread and len(unread) < len(op.sends) and op.f == "txn":
            findings.add("torn-transaction", "Only a part of a transaction was read. These (key, value) "
                         f"pairs were not: {unread}.", op.line)
        for key, value in unread if unread and is_committed(op, logs) else ():
            log = logs[key]
            findings.add("unseen", f"{value} was written to key {key} and never read.", op.line)
            if key in furthest and log.offset_of.get(value, 1 << 63) <= log.offset_of[furthest[key]]:
                findings.add("lost-write", f"{value} was written to key {key} at offset "
                             f"{log.offset_of[value]}. Polls passed that offset and never returned it.",
                             op.line, log.reader[furthest[key]].line)
