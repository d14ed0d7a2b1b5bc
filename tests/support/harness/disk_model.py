"""A modelled disk for one node: limited bandwidth, slow syncs and cold reads, changeable while the node runs.

    with Cluster(fluxmq=binary) as cluster:
        disks = give_disks(cluster, mb_per_s=125, sync_ms=2)    # before the start; node id -> ModelledDisk
        cluster.start()
        disks[1].set(sync_ms=300)
        print(disks[1].counters().largest_sync_bytes)

The model (tests/support/preload) keeps the state of each page of each regular file that the node uses:

- A write makes pages dirty and does not wait. So does an append through a mapping, and MADV_POPULATE_WRITE.
  Preallocation writes nothing. Truncating or deleting a file drops its dirty pages.
- The writes form one queue, which is served in order at `mb_per_s`. While cold reads wait too, each side gets half.
- fsync, fdatasync, msync, syncfs and a write with O_DSYNC queue the dirty pages that they cover. They then wait for
  everything in the queue, and for `sync_ms` more.
- sync_file_range queues and waits for its range only, and without `sync_ms`. Its WRITE blocks while more than 32 MiB
  are queued. A file that has been dirty for 30 s is queued as a whole, as by the kernel's flusher.
- A read of pages that are not cached takes `read_ms` and uses up bandwidth. With RWF_NOWAIT it fails with EAGAIN.
  Clean pages leave the cache at evict(), or when `cache_mb` of other pages have entered it since their last use.
- Kernel AIO is refused, so the Raft log is written by pwritev with O_DSYNC. This needs x86-64.

The model does not see stores that overwrite mapped bytes, or reads through a mapping. It does not throttle a writer
that has many dirty pages, and it forgets the dirty pages when the process ends.

Syncs do not reach the real disk unless `real_syncs` is set. Writes with O_DSYNC always do, so put the data on tmpfs
(TMPDIR=/dev/shm) if the real disk is busy.
"""

import atexit
import collections
import functools
import mmap
import shutil
import subprocess
import tempfile
import time
from pathlib import Path

ROOT = Path(__file__).resolve().parents[3]

# The fields of `struct control` in disk_model.c, in its order. Each setting has its factor to the model's unit.
SETTINGS = {"mb_per_s": 1e6, "sync_ms": 1e6, "read_ms": 1e6, "cache_mb": 1e6, "stalled": 1, "real_syncs": 1}
EVICTED_AT = len(SETTINGS)
FIRST_COUNTER = EVICTED_AT + 1
Counters = collections.namedtuple(
    "Counters", "written_bytes syncs longest_sync_ns largest_sync_bytes largest_queue_bytes cold_reads read_bytes")


@functools.cache
def library():
    """Builds the library, once in each process, and returns its path."""
    directory = tempfile.mkdtemp(prefix="disk-model-")
    atexit.register(shutil.rmtree, directory, ignore_errors=True)
    built = Path(directory) / "disk_model.so"
    sources = sorted((ROOT / "tests/support/preload").glob("disk_*.c"))
    subprocess.run(["cc", "-shared", "-fPIC", "-O1", "-Wall", "-Wextra", "-Wconversion", "-Werror", "-I", ROOT,
                    "-o", built, *sources], check=True)
    return built


class ModelledDisk:
    """`path` is the control file that it creates. The settings and the counters outlast restarts of the node."""

    def __init__(self, path, **settings):
        self.path = Path(path)
        self.path.write_bytes(bytes(8 * (FIRST_COUNTER + len(Counters._fields))))
        with self.path.open("r+b") as file:
            self.fields = memoryview(mmap.mmap(file.fileno(), 0)).cast("Q")
        self.set(**settings)

    def environment(self, base=None):
        """Returns the variables of `base`, with those that put a process on this disk."""
        base = base or {}
        return {**base, "DISK_MODEL": str(self.path), "LD_PRELOAD": f"{base.get('LD_PRELOAD', '')} {library()}".strip()}

    def set(self, **settings):
        """Changes the named SETTINGS, also for calls that are waiting. All are 0 at first, which means no limit.

        While `stalled` is true, no write-back, sync or cold read ends."""
        for name, value in settings.items():
            self.fields[list(SETTINGS).index(name)] = round(value * SETTINGS[name])

    def evict(self):
        """Drops all clean pages from the modelled cache."""
        self.fields[EVICTED_AT] = time.time_ns()

    def counters(self):
        """Bytes count as written when they are queued."""
        return Counters(*self.fields[FIRST_COUNTER:])

    def reset_counters(self):
        for i in range(FIRST_COUNTER, len(self.fields)):
            self.fields[i] = 0


def give_disk(broker, **settings):
    """Gives a Broker a disk of its own from its next start on."""
    disk = ModelledDisk(Path(broker.dir) / "disk-model", **settings)
    broker.environment = disk.environment(broker.environment)
    return disk


def give_disks(cluster, **settings):
    return {i: give_disk(broker, **settings) for i, broker in cluster.nodes.items()}
