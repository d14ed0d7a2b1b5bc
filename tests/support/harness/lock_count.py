"""Counts how often the workers of a node take each lock (tests/support/preload/lock_count.c).

    counter = LockCounter(broker)    # before the start; the binary must have its symbols
    broker.start()
    with counting([counter]):
        ...
    print(counter.take())
"""

import atexit
import collections
import contextlib
import functools
import mmap
import shutil
import subprocess
import tempfile
from pathlib import Path

SOURCE = Path(__file__).resolve().parents[1] / "preload/lock_count.c"
HEADER_FIELDS, LOCK_FIELDS, LOCKS_MAX = 4, 4, 4093  # of `struct counts`
Lock = collections.namedtuple("Lock", "address count workers caller")
Symbol = collections.namedtuple("Symbol", "address size name")


@functools.cache
def library():
    directory = tempfile.mkdtemp(prefix="lock-count-")
    atexit.register(shutil.rmtree, directory, ignore_errors=True)
    built = Path(directory) / "lock_count.so"
    subprocess.run(["cc", "-shared", "-fPIC", "-O1", "-Wall", "-Wextra", "-Werror", "-o", built, SOURCE], check=True)
    return built


@functools.cache
def symbols(binary):
    lines = map(str.split, subprocess.check_output(["nm", "--print-size", binary], text=True).splitlines())
    return [Symbol(int(w[0], 16), int(w[1], 16), w[3].split(".")[0]) for w in lines if len(w) == 4]


class LockCounter:
    def __init__(self, broker):
        path = Path(broker.dir) / "lock-count"
        path.write_bytes(bytes(8 * (HEADER_FIELDS + LOCK_FIELDS * LOCKS_MAX)))
        with path.open("r+b") as file:
            self.fields = memoryview(mmap.mmap(file.fileno(), 0)).cast("Q")
        self.symbols = symbols(broker.binary)
        by_name = {s.name: s for s in self.symbols}
        self.fields[1], self.fields[2], _ = by_name["env_uv_ops"]
        self.fields[3] = by_name["env_uv_mutex_lock"].address
        broker.environment = {**broker.environment, "LOCK_COUNT": str(path), "LD_PRELOAD": str(library())}

    def take(self):
        """Returns the locks that were taken since the last call. `workers` is how many have ever taken one."""
        locks = []
        for at in range(HEADER_FIELDS, len(self.fields), LOCK_FIELDS):
            if self.fields[at + 1]:
                address, count, workers, caller = self.fields[at:at + LOCK_FIELDS]
                locks.append(Lock(address, count, workers.bit_count(), caller))
                self.fields[at + 1] = 0
        return locks

    def function_at(self, address):
        return next((s.name for s in self.symbols if 0 <= address - s.address < s.size), "a library")


@contextlib.contextmanager
def counting(counters):
    for counter in counters:
        counter.fields[0] = 1
    yield
    for counter in counters:
        counter.fields[0] = 0
