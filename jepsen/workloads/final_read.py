"""Reads every key from its beginning, after the faults are healed."""

import time

from jepsen.clients import settings
from jepsen.clients.agents import ClientError
from jepsen.workloads.load import BACKOFF_S, KEYS, as_rows
from jepsen.workloads.processes import POLL, Operation, Process

RECORDS_PER_POLL = 500


class FinalReader(Process):
    """It reads up to the high watermarks, and not only to the last stable offsets. So it waits for the markers of
    all transactions, and a transaction that stays open forever shows as unseen records."""

    poll_timeout_ms = 100

    def open(self) -> None:
        self.process = next(self.load.processes)
        self.call("open_consumer", settings.consumer(self.context, self.library) | {"fetch.min.bytes": 1})
        self.control("assign", list(self.positions), as_rows(self.positions), not any(self.positions.values()))

    def advance(self) -> None:
        """A new consumer goes on where a failed one has stopped."""
        try:
            if not self.connection:
                self.connect()
            self.perform_alone(Operation([[POLL]]), RECORDS_PER_POLL)
            for key, offset in enumerate(self.call("positions", KEYS)):
                self.positions[key] = max(self.positions[key], offset)
        except ClientError:
            self.disconnect()
            time.sleep(BACKOFF_S)

    def read_all(self) -> None:
        patience_s = self.context.cluster.patience
        ends = self.load.await_result(lambda: self.load.high_watermarks(KEYS))
        if ends is None:
            self.recorder.observe("incomplete", value="A partition had no leader after the faults were healed.")
        self.positions = dict.fromkeys(range(len(KEYS)), 0)
        # Without the high watermarks, it reads whatever it can get until it gives up.
        targets = ends or [1 << 62] * len(KEYS)
        deadline = time.monotonic() + patience_s
        while behind := [key for key, end in enumerate(targets) if self.positions[key] < end]:
            before = dict(self.positions)
            self.advance()
            if self.positions != before:
                deadline = time.monotonic() + patience_s
            elif time.monotonic() > deadline:
                self.recorder.observe("incomplete", value=f"The final read of the keys {behind} made no progress "
                                                          f"for {patience_s:.0f} s.")
                break
        self.disconnect()
