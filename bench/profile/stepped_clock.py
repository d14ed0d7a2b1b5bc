"""Gives the nodes of a cluster one clock, which moves only in steps and only while they are idle (stepped_clock.c)."""

import contextlib
import mmap
import os
import subprocess
import threading
import time
from collections.abc import Iterator
from pathlib import Path

from tests.support.harness.cluster import Cluster

SOURCE = Path(__file__).with_suffix(".c")
TICK_MS = 50


class SteppedClock:
    """Make it after the last node was added, and before the nodes start. It stands still outside running()."""

    def __init__(self, cluster: Cluster, folder: Path) -> None:
        self.cluster, self.folder = cluster, folder
        library = folder / "stepped_clock.so"
        subprocess.run(["cc", "-shared", "-fPIC", "-O2", "-Wall", "-Wextra", "-o", library, SOURCE], check=True)
        (folder / "now").write_bytes(bytes(16))
        with (folder / "now").open("r+b") as file:
            self.words = memoryview(mmap.mmap(file.fileno(), 0)).cast("Q")  # struct now
        self.now_ms = [time.monotonic_ns() // 10**6, time.time_ns() // 10**6]
        self._advance(0)
        for node in cluster.nodes.values():
            node.environment = {**node.environment, "LD_PRELOAD": str(library), "STEPPED_CLOCK": str(folder)}

    def _sleeping_threads(self) -> dict[str, bytes] | None:
        """How often each thread has left the processor, or None if a thread does not sleep."""
        switches = {}
        try:
            for pid in filter(None, (node.pid for node in self.cluster.nodes.values())):
                for thread in os.listdir(f"/proc/{pid}/task"):
                    with open(f"/proc/{pid}/task/{thread}/status", "rb", buffering=0) as file:
                        status = file.readall()
                    if b"\nState:\tS" not in status and b"\nState:\tZ" not in status:
                        return None
                    switches[thread] = status.partition(b"\nvoluntary_ctxt_switches:")[2]
        except (FileNotFoundError, ProcessLookupError):  # A thread has just ended.
            return None
        return switches

    def _is_idle(self) -> bool:
        """One look is not enough, because a thread may wake one that was already seen, and then sleep."""
        first = self._sleeping_threads()
        return first is not None and first == self._sleeping_threads()

    def wait_until_idle(self) -> None:
        """Returns when the nodes can do nothing more without a request or a step of the clock."""
        deadline = time.monotonic() + self.cluster.patience
        while not self._is_idle():
            if time.monotonic() > deadline:
                raise TimeoutError("The nodes stay busy although they get no requests and their clock stands still.")
            time.sleep(0.001)

    def _advance(self, ms: int) -> None:
        self.now_ms = [now + ms for now in self.now_ms]
        for at, now in enumerate(self.now_ms):
            self.words[at] = (now // 1000) << 32 | now % 1000 * 10**6
        for path in self.folder.glob("*.fifo"):
            fifo = os.open(path, os.O_RDWR | os.O_NONBLOCK)
            os.write(fifo, b".")
            os.close(fifo)

    def jump(self, ms: int) -> None:
        """Runs the timers of the next `ms` milliseconds at one instant, and waits for all that they cause."""
        self.wait_until_idle()
        self._advance(ms)
        self.wait_until_idle()

    @contextlib.contextmanager
    def running(self) -> Iterator[None]:
        """For work that needs timers, such as a start or the creation of a topic."""
        stop = threading.Event()

        def tick() -> None:
            while not stop.wait(0.01):
                if self._is_idle():
                    self._advance(TICK_MS)

        thread = threading.Thread(target=tick)
        thread.start()
        try:
            yield
        finally:
            stop.set()
            thread.join()
