"""Writes history.edn and observations.edn (checker/README.md has both formats)."""

import threading
import time
from pathlib import Path
from typing import Any

from jepsen.checker import edn
from jepsen.checker.edn import Keyword
from jepsen.checker.history import DATA_FUNCTIONS


def fields_as_edn(fields: dict[str, Any]) -> str:
    """Each field begins with a comma. A field whose value is None is left out."""
    return "".join(f", :{name.replace('_', '-')} {edn.dumps(value)}"
                   for name, value in fields.items() if value is not None)


class Recorder:
    """`lock` guards the files, the counts and `open`. A line gets its time under the lock, so times never fall."""

    def __init__(self, folder: Path) -> None:
        self.lock = threading.Lock()
        self.history = (folder / "history.edn").open("w", encoding="utf-8")
        self.observations = (folder / "observations.edn").open("w", encoding="utf-8")
        self.open: dict[int, tuple[str, str]] = {}  # by process: (f, the invocation's value)
        self.operation_count = self.ok_count = self.failed_count = 0
        self.start_ns = time.monotonic_ns()

    def now_ns(self) -> int:
        return time.monotonic_ns() - self.start_ns

    def write(self, kind: str, process: int | str, f: str, value: str, more: str = "") -> None:
        """The caller holds the lock. A client that outlives close() writes nothing."""
        if not self.history.closed:
            self.history.write(f"{{:type :{kind}, :process {process}, :f :{f}, :value {value}, "
                               f":time {self.now_ns()}{more}}}\n")

    def invoke(self, process: int, f: str, value: Any, from_beginning: bool = False) -> None:
        text = edn.dumps(value)
        with self.lock:
            self.open[process] = f, text
            self.write("invoke", process, f, text, ", :seek-to-beginning? true" if from_beginning else "")

    def complete(self, process: int, kind: str, value: Any, **fields: Any) -> None:
        text, more = edn.dumps(value), fields_as_edn(fields)
        with self.lock:
            f, _ = self.open.pop(process)
            self.write(kind, process, f, text, more)
            self.operation_count += 1
            if f in DATA_FUNCTIONS and kind != "ok":
                self.failed_count += 1
            elif f in DATA_FUNCTIONS and any(micro[1] != {} for micro in value):
                self.ok_count += 1

    def nemesis(self, f: str, value: str, error: str | None = None) -> None:
        with self.lock:
            self.write("info", ":nemesis", f, edn.dumps(value), fields_as_edn({"error": error}))

    def observe(self, f: str, **fields: Any) -> None:
        if "type" in fields:
            fields["type"] = Keyword(fields["type"])
        if "allowed" in fields:
            fields["allowed"] = [Keyword(name) for name in sorted(fields["allowed"])]
        with self.lock:
            if not self.observations.closed:
                line = edn.keyword_map(f=Keyword(f), **{"time": self.now_ns(), **fields})
                self.observations.write(edn.dumps(line) + "\n")

    def close(self) -> None:
        with self.lock:
            for process, (f, value) in self.open.items():
                self.write("info", process, f, value, ', :error "The run has ended."')
            self.history.close()
            self.observations.close()
