"""Checks the order in which each process polled and sent the records of a key."""

from collections import defaultdict
from dataclasses import dataclass, field

from jepsen.checker.findings import Findings
from jepsen.checker.history import Operation
from jepsen.checker.logs import Logs

Last = dict[int, tuple[int, int]]  # by key: (offset, line)


@dataclass
class Process:
    is_assigned: bool = False  # a subscribed consumer goes on from its group's committed offset
    polled: Last = field(default_factory=dict)
    sent: Last = field(default_factory=dict)


def check_polls(op: Operation, process: Process, logs: Logs, findings: Findings) -> None:
    inside: Last = {}
    for key, records in op.polls:
        position = logs[key].position
        before = inside.get(key) or (process.polled.get(key) if op.type == "ok" else None)
        prefix = "int-" if key in inside else ""
        for offset, _ in records:
            step = position[offset] - position[before[0]] if before else 1
            if before and step != 1 and key not in op.keys:
                findings.add(prefix + ("poll-skip" if step > 1 else "nonmonotonic-poll"),
                             f"Process {op.process} polled offset {offset} of key {key} after offset "
                             f"{before[0]}.", before[1], op.line)
            before, prefix = (offset, op.line), "int-"
        if before and records:
            inside[key] = before
    if process.is_assigned and op.type == "ok":
        process.polled.update(inside)


def check_sends(op: Operation, process: Process, logs: Logs, findings: Findings) -> None:
    inside: Last = {}
    for key, _, value in op.sends:
        offset = logs[key].offset_of.get(value)
        if offset is None:
            continue
        before = inside.get(key) or process.sent.get(key)
        step = logs[key].position[offset] - logs[key].position[before[0]] if before else 1
        if before and (step < 1 or (step > 1 and key in inside)):
            findings.add(("int-" if key in inside else "") + ("nonmonotonic-send" if step < 1 else "send-skip"),
                         f"Process {op.process} wrote offset {offset} of key {key} after offset "
                         f"{before[0]}.", before[1], op.line)
        inside[key] = offset, op.line
    process.sent.update(inside)


def check(operations: list[Operation], logs: Logs, findings: Findings) -> None:
    processes: dict[int, Process] = defaultdict(Process)
    for op in operations:
        process = processes[op.process]
        if op.f == "crash":
            del processes[op.process]
        elif op.f in ("assign", "subscribe") and op.type != "fail":
            process.is_assigned = op.f == "assign"
            process.polled = {key: last for key, last in process.polled.items()
                              if key in op.keys and process.is_assigned}
        if op.polls:
            check_polls(op, process, logs, findings)
        if op.sends and op.type != "fail":
            check_sends(op, process, logs, findings)


def count_redeliveries(operations: list[Operation], exactly_once: bool, findings: Findings) -> None:
    """Records that subscribed consumers received again in an operation that succeeded. With `exactly_once`, each such
    operation has committed its offsets in a transaction, so a second delivery is an anomaly."""
    name = "processed-twice" if exactly_once else "redelivery"
    subscribed: set[int] = set()
    delivered: dict[int, dict[int, int]] = defaultdict(dict)
    for op in operations:
        if op.f in ("assign", "subscribe") and op.type != "fail":
            (subscribed.add if op.f == "subscribe" else subscribed.discard)(op.process)
        for key, records in op.polls if op.type == "ok" and op.process in subscribed else ():
            for _, value in records:
                first = delivered[key].setdefault(value, op.line)
                if first != op.line:
                    findings.add(name, f"{value} of key {key} was delivered again.", first, op.line)
