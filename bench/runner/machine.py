"""What Linux reports about processes, memory and disks, and the state of the page cache."""

import glob
import mmap
import os
import platform
import re
import threading
import time
from collections.abc import Iterable, Iterator
from contextlib import contextmanager, suppress
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
COMPILER = "CompilerThre"  # in the names of a JVM's compiler threads


def cpu_s(pid: int) -> float:
    """The CPU time of all threads that the process has had, as clock_getcpuclockid(3) gives it."""
    return time.clock_gettime(~pid << 3 | 2)


def threads_cpu_s(pid: int, name: str) -> dict[int, float]:
    """The CPU time of each thread whose name contains `name`, by its id."""
    found = {}
    for task in Path(f"/proc/{pid}/task").iterdir():
        with suppress(OSError):  # The thread may have ended.
            if name in (task / "comm").read_text():
                found[int(task.name)] = int((task / "schedstat").read_text().split()[0]) / 1e9
    return found


def compiler_cpu_s(pid: int) -> float:
    """The part of a JVM's CPU time that its JIT compiler took."""
    return sum(threads_cpu_s(pid, COMPILER).values())


@contextmanager
def compilers_first(pids: list[int]) -> Iterator[None]:
    """On few cores, the load starves the JIT compiler. As root, this gives it priority during the block."""

    def renice(niceness: int) -> None:
        for pid in pids:
            with suppress(OSError):
                for thread in threads_cpu_s(pid, COMPILER):
                    os.setpriority(os.PRIO_PROCESS, thread, niceness)

    renice(-12)
    try:
        yield
    finally:
        renice(0)


def _number(path: str, name: str) -> int:
    found = re.search(rf"^{name}:?\s+(\d+)", Path(path).read_text(), re.MULTILINE)
    return int(found.group(1)) if found else 0


def sleeps(pid: int) -> dict[int, int]:
    """How often each thread has given up its core to wait, by its id. A JVM's compiler is left out."""
    found = {}
    for task in Path(f"/proc/{pid}/task").iterdir():
        with suppress(OSError):  # The thread may have ended.
            if COMPILER not in (task / "comm").read_text():
                found[int(task.name)] = _number(f"{task}/status", "voluntary_ctxt_switches")
    return found


def rss_mb(pid: int, kind: str = "VmRSS") -> float:
    """The kind VmHWM is the peak, and RssAnon leaves out mapped files."""
    return _number(f"/proc/{pid}/status", kind) * 1024 / 1e6


def pss_mb(pid: int) -> float:
    """A page that several processes map is divided among them."""
    return _number(f"/proc/{pid}/smaps_rollup", "Pss") * 1024 / 1e6


def with_descendants(pid: int) -> list[int]:
    parents, family = {}, [pid]
    for name in filter(str.isdigit, os.listdir("/proc")):
        with suppress(OSError):  # The process has ended.
            parents[int(name)] = _number(f"/proc/{name}/status", "PPid")
    for member in family:
        family += [child for child, parent in parents.items() if parent == member]
    return family


def device_written() -> int:
    """Bytes that the whole machine has sent to block devices, with the file system's journal."""
    return _number("/proc/vmstat", "pgpgout") * 1024


def device_read() -> int:
    return _number("/proc/vmstat", "pgpgin") * 1024


def idle_s() -> float:
    """The time in which a core had nothing to run, over all cores. Waiting for the disk counts."""
    fields = Path("/proc/stat").read_text().split(maxsplit=6)
    return (int(fields[4]) + int(fields[5])) / os.sysconf("SC_CLK_TCK")


def stolen_s() -> float:
    """The time in which the host of a virtual machine ran something else on a core, over all cores."""
    return int(Path("/proc/stat").read_text().split(maxsplit=9)[8]) / os.sysconf("SC_CLK_TCK")


def evict(paths: Iterable[str]) -> None:
    """Writes these files to the disk and drops them from the page cache, except for mapped pages."""
    for path in paths:
        with open(path, "rb") as f:
            os.fdatasync(f.fileno())
            os.posix_fadvise(f.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)


@contextmanager
def warm_memory(size: int) -> Iterator[None]:
    """During the block, the page cache can grow by `size` bytes into pages that were in use a moment ago.

    A virtual machine gives free pages back to its host within seconds, and the next write to them is slow. So the
    pages are touched first, and are freed only just before the page cache needs them. They are huge pages, because
    the page cache takes large blocks, and does not get them from small pages that were just freed.
    """
    step = 16 << 20
    size = min(size, _number("/proc/meminfo", "MemAvailable") * 1024 // 2)
    size += 4 * step - size % step
    done, cached_kb = threading.Event(), _number("/proc/meminfo", "Cached")

    def release(ballast: mmap.mmap) -> None:
        for freed in range(0, size, step):
            while (_number("/proc/meminfo", "Cached") - cached_kb) * 1024 + 3 * step < freed:
                if done.wait(0.01):
                    return
            ballast.madvise(mmap.MADV_DONTNEED, freed, step)

    with mmap.mmap(-1, size, flags=mmap.MAP_PRIVATE | mmap.MAP_ANONYMOUS) as ballast:
        with suppress(OSError):  # The kernel may have no huge pages.
            ballast.madvise(mmap.MADV_HUGEPAGE)
        ballast[:: mmap.PAGESIZE] = bytes(size // mmap.PAGESIZE)
        releaser = threading.Thread(target=release, args=(ballast,))
        releaser.start()
        try:
            yield
        finally:
            done.set()
            releaser.join()


def unnamed_files(pid: int) -> list[str]:
    return [p for p in glob.glob(f"/proc/{pid}/fd/*") if os.path.isfile(p) and os.stat(p).st_nlink == 0]


def description() -> str:
    model = re.search(r"^model name\s*: (.*)", Path("/proc/cpuinfo").read_text(), re.MULTILINE)
    memory_gib = _number("/proc/meminfo", "MemTotal") / 2**20
    kernel = ".".join(platform.release().split(".")[:2])
    processor = model.group(1) if model else platform.machine()
    if os.path.exists("/proc/net/tls_stat"):
        kernel += " with kernel TLS"
    return f"{len(os.sched_getaffinity(0))} cores ({processor}), {memory_gib:.0f} GiB of memory and Linux {kernel}"
