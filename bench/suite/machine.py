"""What Linux reports about processes, memory and disks, and the state of the page cache."""

import glob
import os
import platform
import re
import time
from collections.abc import Iterable
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]


def cpu_s(pid: int) -> float:
    """The CPU time of all threads that the process has had, as clock_getcpuclockid(3) gives it."""
    return time.clock_gettime(~pid << 3 | 2)


def compiler_cpu_s(pid: int) -> float:
    """The part of a JVM's CPU time that its JIT compiler took."""
    total = 0
    for task in Path(f"/proc/{pid}/task").iterdir():
        try:
            if "CompilerThre" in (task / "comm").read_text():
                total += int((task / "schedstat").read_text().split()[0])
        except OSError:  # The thread has ended.
            continue
    return total / 1e9


def _number(path: str, name: str) -> int:
    found = re.search(rf"^{name}:?\s+(\d+)", Path(path).read_text(), re.MULTILINE)
    return int(found.group(1)) if found else 0


def rss_mb(pid: int) -> float:
    return _number(f"/proc/{pid}/status", "VmRSS") * 1024 / 1e6


def device_written() -> int:
    """Bytes that the whole machine has sent to block devices, with the file system's journal."""
    return _number("/proc/vmstat", "pgpgout") * 1024


def device_read() -> int:
    return _number("/proc/vmstat", "pgpgin") * 1024


def idle_s() -> float:
    """The time in which a core had nothing to run, over all cores. Waiting for the disk counts."""
    fields = Path("/proc/stat").read_text().split(maxsplit=6)
    return (int(fields[4]) + int(fields[5])) / os.sysconf("SC_CLK_TCK")


def evict(paths: Iterable[str]) -> None:
    """Writes these files to the disk and drops them from the page cache, except for mapped pages."""
    for path in paths:
        with open(path, "rb") as f:
            os.fdatasync(f.fileno())
            os.posix_fadvise(f.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)


def unnamed_files(pid: int) -> list[str]:
    return [p for p in glob.glob(f"/proc/{pid}/fd/*") if os.path.isfile(p) and os.stat(p).st_nlink == 0]


def description() -> str:
    model = re.search(r"^model name\s*: (.*)", Path("/proc/cpuinfo").read_text(), re.MULTILINE)
    memory_gib = _number("/proc/meminfo", "MemTotal") / 2**20
    kernel = ".".join(platform.release().split(".")[:2])
    processor = model.group(1) if model else platform.machine()
    return f"{len(os.sched_getaffinity(0))} cores ({processor}), {memory_gib:.0f} GiB of memory and Linux {kernel}"
