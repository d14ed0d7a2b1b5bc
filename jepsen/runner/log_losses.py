"""Records where partitions may have lost the ends of their logs. Each new leader logs that."""

import re
from collections import defaultdict
from collections.abc import Iterable
from pathlib import Path

from jepsen.runner.interface import Recorder
from jepsen.workloads.load import KEY_OF

REPORT = re.compile(rb"(\S+)-(\d+) may have lost the end of its log, which now ends at (\d+), "
                    rb"with the high watermark (\d+)(?:\. Its records are confirmed up to (\d+))?")


class LogLosses:
    def __init__(self, recorder: Recorder) -> None:
        self.recorder = recorder
        self.sizes: dict[Path, int] = {}  # of what was read

    def record(self, logs: Iterable[Path], since_ns: int) -> None:
        """Takes the new lines of the nodes' logs, which are from a fault that began at `since_ns`."""
        offsets: dict[int, set[int]] = defaultdict(set)
        for path in filter(Path.exists, logs):
            with path.open("rb") as log:
                log.seek(self.sizes.get(path, 0))
                lines = log.read().rpartition(b"\n")[0]
            self.sizes[path] = self.sizes.get(path, 0) + len(lines)
            for topic, partition, end, high_watermark, confirmed in REPORT.findall(lines):
                if (key := KEY_OF.get((topic.decode(), int(partition)))) is not None:
                    offsets[key] |= {int(confirmed or high_watermark), int(end)}
        for key, found in offsets.items():
            self.recorder.observe("log-loss", key=key, offsets=sorted(found), invoked=since_ns)
