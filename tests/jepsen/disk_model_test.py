"""The modelled disk charges each call for the pages that Linux would write or read."""

import os
import subprocess
import sys
import tempfile
import time
import unittest
from pathlib import Path

from tests.support.harness.disk_model import ModelledDisk

PAGE, MIB = 4096, 1 << 20

# Runs each line of its input, and then prints "done" or the name of the exception.
PROGRAM = """
import ctypes, mmap, os, sys
libc = ctypes.CDLL(None)
PAGE, MIB, WRITE, WAIT_AFTER = 4096, 1 << 20, 2, 4
a, b = (os.open(name, os.O_RDWR | os.O_CREAT) for name in "ab")
def sync_file_range(fd, offset, size, flags):
    assert libc.sync_file_range(fd, ctypes.c_long(offset), ctypes.c_long(size), flags) == 0
for line in sys.stdin:
    try:
        exec(line)
        print("done", flush=True)
    except OSError as e:
        print(type(e).__name__, flush=True)
"""


@unittest.skipUnless(os.uname().machine == "x86_64", "the disk model needs x86-64")
class DiskModel(unittest.TestCase):
    def setUp(self):
        directory = self.enterContext(tempfile.TemporaryDirectory())
        self.disk = ModelledDisk(Path(directory) / "control")
        self.child = self.enterContext(subprocess.Popen(
            [sys.executable, "-BSc", PROGRAM], cwd=directory, env=self.disk.environment(),
            stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True, bufsize=1))
        self.addCleanup(self.child.kill)

    def do(self, line, expected="done"):
        """Returns the counters of this line alone."""
        self.disk.reset_counters()
        print(line, file=self.child.stdin)
        self.assertEqual(self.child.stdout.readline().strip(), expected)
        return self.disk.counters()

    def written(self, line):
        return self.do(line).written_bytes

    def test_a_sync_writes_the_dirty_pages_of_its_file_once(self):
        self.assertEqual(self.written("os.write(a, bytes(MIB)); os.pwrite(a, b'x', 5); os.write(b, b'x')"), 0)
        self.assertEqual(self.written("os.fdatasync(a)"), MIB)
        self.assertEqual(self.written("os.fsync(a)"), 0)
        self.assertEqual(self.written("libc.syncfs(a)"), PAGE)

    def test_write_back_covers_only_its_range(self):
        self.assertEqual(self.written("os.write(a, bytes(4 * MIB)); sync_file_range(a, MIB, MIB, WRITE)"), MIB)
        self.assertEqual(self.written("sync_file_range(a, 3 * MIB, 0, WRITE)"), MIB)
        self.assertEqual(self.written("os.fsync(a)"), 2 * MIB)

    def test_preallocated_truncated_and_deleted_pages_are_not_written(self):
        self.assertEqual(self.written("os.posix_fallocate(a, 0, MIB); os.fsync(a)"), 0)
        self.assertEqual(self.written("os.write(a, bytes(MIB)); os.ftruncate(a, PAGE + 1); os.fsync(a)"), 2 * PAGE)
        self.assertEqual(self.written("os.write(b, bytes(MIB)); os.unlink('b'); libc.syncfs(a)"), 0)

    def test_appends_through_a_mapping_are_written(self):
        self.do("os.posix_fallocate(a, 0, MIB); m = mmap.mmap(a, MIB)")
        self.assertEqual(self.written("m.write(b'x' * (PAGE + 1)); os.fsync(a)"), 2 * PAGE)
        self.assertEqual(self.written("os.fsync(a)"), 0)
        self.assertEqual(self.written("m.write(b'x' * 2 * PAGE); m.flush(0, 2 * PAGE)"), PAGE)
        self.assertEqual(self.written("m.write(b'x' * PAGE); m.close(); os.fsync(a)"), 3 * PAGE)

    def test_a_write_with_o_dsync_is_a_sync_and_kernel_aio_is_refused(self):
        counters = self.do("os.write(os.open('a', os.O_WRONLY | os.O_DSYNC), b'x')")
        self.assertEqual((counters.syncs, counters.written_bytes), (1, PAGE))
        self.do("assert libc.syscall(206, 1, ctypes.byref(ctypes.c_long(0))) == -1")  # io_setup

    def test_a_small_sync_waits_behind_the_queue(self):
        self.disk.set(mb_per_s=10)
        began = time.monotonic()
        self.do("os.write(a, bytes(MIB)); sync_file_range(a, 0, 0, WRITE); os.write(b, b'x'); os.fsync(b)")
        self.assertGreaterEqual(time.monotonic() - began, MIB / 10e6)

    def test_a_stalled_disk_ends_no_sync_until_it_is_released(self):
        self.disk.set(stalled=True)
        self.do("os.write(a, b'x'); sync_file_range(a, 0, 0, WRITE); sync_file_range(b, 0, 0, WAIT_AFTER)")
        print("os.fsync(b)", file=self.child.stdin)
        time.sleep(0.1)
        self.assertEqual(self.disk.counters().syncs, 0)
        self.disk.set(stalled=False)
        self.assertEqual(self.child.stdout.readline(), "done\n")
        self.assertEqual(self.disk.counters().syncs, 1)

    def test_only_clean_pages_become_cold(self):
        self.do("os.write(a, bytes(2 * MIB)); os.write(b, bytes(MIB)); os.fsync(a)")
        self.disk.evict()
        self.assertEqual(self.do("os.pread(b, MIB, 0)").cold_reads, 0)
        self.do("os.preadv(a, [bytearray(1)], 0, os.RWF_NOWAIT)", "BlockingIOError")
        self.assertEqual(self.do("os.pread(a, MIB, 0); os.pread(a, MIB, 0)").read_bytes, MIB)
        self.do("os.preadv(a, [bytearray(1)], 0, os.RWF_NOWAIT)")

    def test_newer_pages_push_older_ones_out_of_the_cache(self):
        self.disk.set(cache_mb=2)
        self.do("os.write(a, b'x'); [os.write(a, bytes(MIB)) for _ in range(4)]; os.fsync(a)")
        self.assertEqual(self.do("os.pread(a, 1, 4 * MIB)").cold_reads, 0)
        self.assertEqual(self.do("os.pread(a, 1, 0)").cold_reads, 1)
