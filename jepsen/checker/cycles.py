"""Finds cycles among operations: of write-read edges (G1c), of these and real time (G1c-realtime),
and of write-write edges (G0). A cycle through the order of a process is one through real time.

Operations are removed from the graph as soon as all their predecessors are. If none can be removed,
a walk backwards must run into a cycle. It is reported and opened, and the removal goes on.
"""

from collections import defaultdict
from itertools import islice, pairwise

from jepsen.checker.findings import Findings
from jepsen.checker.history import Operation
from jepsen.checker.logs import Logs

# The search ends after this many cycles of one kind, which keeps its time linear.
CYCLES_MAX = 20
G0_PREFIX = 1000  # records of each key

Edges = dict[Operation, set[Operation]]  # the predecessors of each operation


class Removal:
    """`operations` are in the order of their invocations. With `realtime`, an :ok operation also
    precedes every operation that was invoked after it completed."""

    def __init__(self, operations: list[Operation], edges: Edges, realtime: bool) -> None:
        self.operations, self.edges = operations, edges
        self.completed = sorted((op for op in operations if realtime and op.type == "ok"),
                                key=lambda op: op.line)
        self.removed: set[Operation] = set()
        self.blocked: dict[Operation, int] = {}  # started, with its count of remaining predecessors
        self.waiting_for: dict[Operation, list[Operation]] = defaultdict(list)
        self.next_invoked = self.next_completed = 0

    def remove(self, op: Operation) -> None:
        ready = [op]
        while ready:
            op = ready.pop()
            self.removed.add(op)
            for successor in self.waiting_for.pop(op, ()):
                if successor in self.blocked and op in self.edges[successor]:
                    self.blocked[successor] -= 1
                    if self.blocked[successor] == 0:
                        del self.blocked[successor]
                        ready.append(successor)

    def first_completed(self) -> Operation | None:
        """The :ok operation that completed first, of those that remain."""
        while self.next_completed < len(self.completed):
            if self.completed[self.next_completed] not in self.removed:
                return self.completed[self.next_completed]
            self.next_completed += 1
        return None

    def advance(self) -> None:
        while self.next_invoked < len(self.operations):
            op, first = self.operations[self.next_invoked], self.first_completed()
            if first is not None and first.line < op.invoked_line:
                return
            self.next_invoked += 1
            remaining = self.edges[op] - self.removed if op in self.edges else ()
            for predecessor in remaining:
                self.waiting_for[predecessor].append(op)
            if remaining:
                self.blocked[op] = len(remaining)
            else:
                self.remove(op)

    def next_cycle(self) -> list[Operation]:
        """Returns a cycle in its order and takes one of its edges out of `edges`, or returns []."""
        self.advance()
        if not self.blocked:
            return []
        op: Operation | None = self.first_completed() or next(iter(self.blocked))
        walk: dict[Operation, int] = {}
        while op not in walk:
            assert op is not None
            walk[op] = len(walk)
            op = (min(self.edges[op] - self.removed, key=lambda o: o.line) if op in self.blocked
                  else self.first_completed())
        assert op is not None
        cycle = list(walk)[walk[op]:]
        later, earlier = next(pair for pair in pairwise([*cycle, op]) if pair[0] in self.blocked)
        self.edges[later].remove(earlier)
        self.blocked[later] -= 1
        if self.blocked[later] == 0:
            del self.blocked[later]
            self.remove(later)
        return cycle[::-1]


def report(name: str, what: str, removal: Removal, findings: Findings) -> None:
    for _ in range(CYCLES_MAX):
        lines = [op.line for op in removal.next_cycle()]
        if not lines:
            return
        findings.add(name, f"Each operation {what}: lines {' -> '.join(map(str, [*lines, lines[0]]))}.", *lines)


def write_read_edges(operations: list[Operation], logs: Logs) -> Edges:
    edges: Edges = {}
    for op in operations:
        if op.polls and op.type == "ok":
            writers = {logs[key].writer.get(value) for key, records in op.polls for _, value in records}
            edges[op] = {w for w in writers if w is not None and w is not op and w.type != "fail"}
    return edges


def concurrent_write_read_edges(operations: list[Operation], logs: Logs) -> Edges:
    """The few write-read edges that real time does not imply."""
    edges: Edges = defaultdict(set)
    for op in operations:
        for key, records in op.polls if op.type == "ok" else ():
            writer = logs[key].writer
            for _, value in records:
                w = writer.get(value, op)
                if (w.line > op.invoked_line or w.type == "info") and w is not op and w.type != "fail":
                    edges[op].add(w)
    return edges


def write_write_edges(logs: Logs, prefix: int | None) -> Edges:
    edges: Edges = defaultdict(set)
    for log in logs.values():
        writers = (log.writer.get(log.value_at[offset]) for offset in islice(log.position, prefix))
        for earlier, later in pairwise(writers):
            if earlier is not None and later is not None and earlier is not later:
                edges[later].add(earlier)
    return edges


def check_reads(operations: list[Operation], logs: Logs, findings: Findings) -> None:
    if not Removal(operations, concurrent_write_read_edges(operations, logs), True).next_cycle():
        return  # this small graph has a cycle whenever one of the two large ones has
    edges = write_read_edges(operations, logs)
    if any(op.sends for op in edges):  # only an operation that polls and sends can be in such a cycle
        report("G1c", "sent a value that the next one polled", Removal(operations, edges, False), findings)
    report("G1c-realtime", "sent a value that the next one polled, or ended before the next one began",
           Removal(operations, edges, True), findings)


def find_g0(logs: Logs, prefix: int | None) -> Removal:
    edges = write_write_edges(logs, prefix)
    return Removal(sorted(set(edges).union(*edges.values()), key=lambda op: op.invoked_line), edges, False)


def check(operations: list[Operation], logs: Logs, findings: Findings) -> None:
    check_reads(operations, logs, findings)
    if any(len(op.sends) > 1 for op in operations):
        # Concurrent transactions interleave all the time, so the beginnings of the logs mostly have enough cycles.
        beginnings = find_g0(logs, G0_PREFIX)
        is_enough = all(beginnings.next_cycle() for _ in range(CYCLES_MAX))
        report("G0", "wrote directly before the next one", find_g0(logs, G0_PREFIX if is_enough else None), findings)
