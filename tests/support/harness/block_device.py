"""Real ext4 or XFS on a block device that can be slow, stall and lose its power. See why_not() for what it needs.

    with Disk("xfs", **CLOUD) as disk:      # mounted at disk.path
        disk.set(latency_ms=200)
        with disk.stalled():
            ...
        print(disk.counters().written_bytes)

block_server.c keeps one file in memory, and a loop device with direct I/O lies over it. So the page cache, read-ahead,
the journal and dirty throttling are the kernel's own. disk_cluster.py puts nodes on such disks.

The first Disk moves its thread into a new mount namespace, so make it on the main thread, before the threads and
processes that use it. When the last of those has ended, however it ended, the mount and the device disappear.

A deleted file keeps its memory until its blocks are used again. So in a long run, a disk takes `size_mb` of memory.
"""

import atexit
import collections
import contextlib
import ctypes
import fcntl
import functools
import mmap
import os
import random
import shutil
import struct
import subprocess
import tempfile
import time
from pathlib import Path

from tests.support.harness.wait import patiently

# All are 0 at first, which means no limit.
SETTINGS = (
    "mb_per_s", "iops",  # Reads and writes share these, in the order of their arrival.
    "latency_ms",  # of each read and write; the latencies of several requests overlap
    "read_ms",  # is added to the latency of a read
    "flush_ms",  # of a flush of the write cache, during which the loop device starts no other request
    "discard_mb_per_s",
    "small_bytes",  # A request of at most this size passes the larger ones.
    "failing_bytes",  # A write of at least this size fails. The journal's writes are mostly small.
)
# `waiting` is the number of requests that the device holds now. The others count completed requests.
Counters = collections.namedtuple("Counters", "reads read_bytes writes written_bytes flushes discarded_bytes "
                                              "dropped_blocks longest_wait_ms waiting")
# The fields of `struct control` in block_server.c, in its order.
FIELDS = (*SETTINGS, "stalled_until_s", "unlimited", "write_cache", "kept_share", "loop_number", *Counters._fields)
SET, POWER_OFF, POWER_ON = b"s", b"0", b"1"

FAST = dict.fromkeys(SETTINGS, 0)
CLOUD = FAST | {"mb_per_s": 125, "iops": 3000, "latency_ms": 1}  # a basic network volume
# An eighth of that bandwidth. The kernel's queue is then eight times as long in seconds, so small requests pass it.
SCALED = FAST | {"mb_per_s": 15, "iops": 1000, "latency_ms": 4, "small_bytes": 32768}
STALL_S_MAX = 90  # The server holds no request for longer.

MKFS = {"ext4": ["mkfs.ext4", "-q", "-m", "0", "-E", "lazy_itable_init=0,lazy_journal_init=1"],
        "xfs": ["mkfs.xfs", "-q"]}
PACKAGES = ("e2fsprogs", "xfsprogs")
LOOP_NUMBERS = range(70000, 80000)  # The devices are new ones, because their queue settings would outlast a test.

BLOCK_BYTES = 4096
CLONE_NEWNS, MNT_DETACH = 0x20000, 2
MS_NOATIME, MS_REC, MS_PRIVATE, MS_SHARED = 0x400, 0x4000, 0x40000, 0x100000
LOOP_CONFIGURE, LOOP_CTL_ADD, LOOP_CTL_REMOVE, BLKFLSBUF = 0x4C0A, 0x4C80, 0x4C81, 0x1261
LO_FLAGS_AUTOCLEAR, LO_FLAGS_DIRECT_IO = 4, 16
LOOP_CONFIG = struct.Struct("II52xI240x")  # the backing file, the block size and the flags

libc = ctypes.CDLL(None, use_errno=True)


def _call(name, *arguments):
    if getattr(libc, name)(*(os.fsencode(a) if isinstance(a, str | Path) else a for a in arguments)):
        raise OSError(ctypes.get_errno(), f"{name}{arguments}: {os.strerror(ctypes.get_errno())}")


@contextlib.contextmanager
def _opened(path, flags=os.O_RDONLY):
    descriptor = os.open(path, flags)
    try:
        yield descriptor
    finally:
        os.close(descriptor)


@functools.cache
def why_not(fs="ext4"):
    """Returns None, or why this machine cannot have such a disk."""
    if os.geteuid() != 0:
        return "it needs root"
    for device in ("/dev/fuse", "/dev/loop-control"):
        try:
            os.close(os.open(device, os.O_RDWR))
        except OSError as error:
            return f"it needs {device} ({error.strerror})"
    for program in ("cc", MKFS[fs][0]):
        if not shutil.which(program):
            return f"it needs {program}"
    trial = subprocess.run(["unshare", "--mount", "true"], capture_output=True, text=True, check=False)
    return f"it needs a mount namespace ({trial.stderr.strip()})" if trial.returncode else None


@functools.cache
def _server_program():
    directory = tempfile.mkdtemp(prefix="block-server-")
    atexit.register(shutil.rmtree, directory, ignore_errors=True)
    program = Path(directory, "block_server")
    subprocess.run(["cc", "-O1", "-Wall", "-Wextra", "-Wconversion", "-Werror", "-o", program,
                    Path(__file__).with_name("block_server.c")], check=True)
    return program


@functools.cache
def _enter_mount_namespace():
    _call("unshare", CLONE_NEWNS)
    _call("mount", None, "/", None, MS_REC | MS_PRIVATE, None)
    _call("mount", None, "/", None, MS_REC | MS_SHARED, None)  # An unmount must reach the namespaces of the nodes.


@contextlib.contextmanager
def _loop_control():
    """The lock keeps remove_leftovers() away from a device that is being set up."""
    with _opened("/dev/loop-control", os.O_RDWR) as control:
        fcntl.flock(control, fcntl.LOCK_EX)
        yield control


def remove_leftovers():
    """A server that is killed itself, as at the end of a PID namespace, leaves an empty loop device."""
    for device in Path("/sys/block").glob("loop*"):
        if (number := int(device.name.removeprefix("loop"))) in LOOP_NUMBERS:
            with contextlib.suppress(OSError), _loop_control() as control:  # The kernel refuses if it is in use.
                fcntl.ioctl(control, LOOP_CTL_REMOVE, number)


class Disk:
    """options:     of the mount, such as "lazytime".
    dirty_mb:    the kernel throttles writers at so much dirty data on this disk. It needs Linux 6.2.
    write_cache: the device can lose up to 256 MiB of writes that no flush has covered. power_cut() needs it."""

    def __init__(self, fs="ext4", size_mb=4096, options="", read_ahead_kb=128, dirty_mb=None, write_cache=False,
                 **settings):
        _enter_mount_namespace()
        self.fs, self.options, self.has_write_cache = fs, options, write_cache
        self.path = Path(tempfile.mkdtemp(prefix="disk-"))
        self._server, self._loop, self._is_mounted = None, None, False
        atexit.register(self.close)
        with tempfile.NamedTemporaryFile(prefix="disk-image-") as image:
            self._start_server(image.name, size_mb << 20)
            try:
                self._attach(image.name)
            finally:
                _call("umount2", image.name, MNT_DETACH)
        self._tune({"queue/max_sectors_kb": 256, "queue/read_ahead_kb": read_ahead_kb, "queue/rotational": 0,
                    "queue/nomerges": 0})
        if dirty_mb:
            self._tune({"bdi/max_bytes": dirty_mb << 20, "bdi/strict_limit": 1})
        subprocess.run([*MKFS[fs], self.device], check=True)
        self.mount()
        self.sync()
        self._command(SET, write_cache=write_cache, **settings)
        self.reset_counters()

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.close()

    def _start_server(self, image, size):
        program = _server_program()
        with _opened("/dev/fuse", os.O_RDWR) as fuse, tempfile.TemporaryFile(dir="/dev/shm") as control:
            control.truncate(8 * len(FIELDS))
            self._fields = memoryview(mmap.mmap(control.fileno(), 0)).cast("d")
            _call("mount", "block_server", image, "fuse", 0,
                  f"fd={fuse},rootmode=100000,user_id=0,group_id=0,allow_other")
            # In its own process group, it outlives a test that is killed with its group.
            self._server = subprocess.Popen([program, str(fuse), str(control.fileno()), str(size)],
                                            pass_fds=(fuse, control.fileno()), stdin=subprocess.PIPE,
                                            stdout=subprocess.PIPE, bufsize=0, process_group=0)

    def _attach(self, image):
        with _opened(image, os.O_RDWR | os.O_DIRECT) as backing, _loop_control() as control:
            os.fstat(backing)  # The kernel learns the size.
            number = next(n for n in random.SystemRandom().sample(LOOP_NUMBERS, 100)
                          if not Path(f"/sys/block/loop{n}").exists())
            self._command(SET, loop_number=number)
            fcntl.ioctl(control, LOOP_CTL_ADD, number)
            self.device = Path(f"/dev/loop{number}")
            self._loop = os.open(self.device, os.O_RDWR)
            fcntl.ioctl(self._loop, LOOP_CONFIGURE,
                        LOOP_CONFIG.pack(backing, BLOCK_BYTES, LO_FLAGS_AUTOCLEAR | LO_FLAGS_DIRECT_IO))

    def _tune(self, values):
        for name, value in values.items():
            Path("/sys/block", self.device.name, name).write_text(str(value))

    def _command(self, command, **fields):
        for name, value in fields.items():
            self._fields[FIELDS.index(name)] = float(value)
        self._server.stdin.write(command)
        if not self._server.stdout.read(1):
            raise OSError(f"the server of the disk at {self.path} has ended")

    def mount(self):
        _call("mount", self.device, self.path, self.fs, MS_NOATIME, self.options)
        self._is_mounted = True

    def _detach(self):
        _call("umount2", self.path, MNT_DETACH)
        self._is_mounted = False

    def _is_unused(self):
        """the end of the file system, which an open file or another mount namespace can delay"""
        with contextlib.suppress(OSError), _opened(self.device, os.O_EXCL):
            return True
        return False

    def unmount(self):
        self._detach()
        patiently(self._is_unused)

    def break_it(self):
        """ext4 meets an error. With the option errors=remount-ro, it refuses writes until it is mounted again."""
        Path("/sys/fs/ext4", self.device.name, "trigger_fs_error").write_text("an error on purpose\n")

    def set(self, **settings):
        """Changes the named SETTINGS, also for the requests that are waiting."""
        self._command(SET, **settings)

    def stall(self, seconds=STALL_S_MAX):
        """No request completes for this long, or until resume(). Returns at once."""
        if seconds > STALL_S_MAX:
            raise ValueError(f"a stall lasts at most {STALL_S_MAX} s")
        self._command(SET, stalled_until_s=time.monotonic() + seconds)

    def resume(self):
        self.stall(0)

    def is_stalled(self):
        return time.monotonic() < self._fields[FIELDS.index("stalled_until_s")]

    @contextlib.contextmanager
    def stalled(self):
        """Stalls the disk for the block. Fails if the block outlasts the stall, as when it waits for this disk."""
        self.stall()
        try:
            yield
            assert self.is_stalled(), "the stall ended before the block did"
        finally:
            self.resume()

    def lift_limits(self):
        """Ends all stalls and limits for good. Even SIGKILL does not end a process that waits for the disk."""
        self._fields[FIELDS.index("unlimited")] = 1.0
        if self._server:
            self._command(SET)

    def counters(self):
        return Counters(*map(round, self._fields[-len(Counters._fields):]))

    def reset_counters(self):
        for name in set(Counters._fields) - {"waiting"}:
            self._fields[FIELDS.index(name)] = 0.0

    def sync(self):
        with _opened(self.path) as root:
            _call("syncfs", root)

    def evict(self, pattern="*.log", sync=True, keep_bytes=0):
        """Drops these files from the page cache, except for the last `keep_bytes` of each.

        Mapped pages stay. Without `sync`, so do dirty pages, and the kernel starts to write them."""
        if sync:
            self.sync()
        for path in (Path(folder, name) for folder, _, names in os.walk(self.path) for name in names):
            if path.match(pattern):
                with contextlib.suppress(FileNotFoundError), _opened(path) as file:
                    if (end := os.fstat(file).st_size - keep_bytes) > 0:
                        os.posix_fadvise(file, 0, end if keep_bytes else 0, os.POSIX_FADV_DONTNEED)

    def close(self):
        """If a process still has a file open, the device stays until that file is closed."""
        server, self._server = self._server, None
        if not server:
            return
        server.stdin.close()
        server.stdout.close()
        if self._is_mounted:
            self._detach()
        self.path.rmdir()
        if self._loop is not None:
            is_unused = self._is_unused()
            os.close(self._loop)
            if is_unused:
                server.wait(STALL_S_MAX)


def power_cut(disks, processes=(), kept_share=0.0):
    """Kills the processes (of subprocess.Popen), and mounts the disks again with what they had flushed.

    Each block that a disk had taken but not flushed survives with the probability `kept_share`."""
    if not all(disk.has_write_cache for disk in disks):
        raise ValueError("a power cut needs disks with write_cache=True")
    for disk in disks:
        disk.stall()
    for process in processes:  # before the power goes, so that none sees a flush succeed that has stored nothing
        process.kill()
    for disk in disks:
        disk._command(POWER_OFF, kept_share=kept_share)
    for process in processes:
        process.wait()
    for disk in disks:
        disk.unmount()
        fcntl.ioctl(disk._loop, BLKFLSBUF)
        disk._command(POWER_ON, stalled_until_s=0, unlimited=True)
        disk.mount()
        disk._command(SET, unlimited=False)
