"""Moves a test's process into new namespaces, for the mark `namespaces`."""

import ctypes
import os
import subprocess
from pathlib import Path

CLONE = {"mount": 0x00020000, "uts": 0x04000000, "user": 0x10000000, "net": 0x40000000}


def enter(kinds):
    """The process must have one thread. Raises OSError if the system refuses."""
    uid, gid = os.geteuid(), os.getegid()
    if ctypes.CDLL(None, use_errno=True).unshare(sum(CLONE[kind] for kind in kinds) | (CLONE["user"] if uid else 0)):
        raise OSError(ctypes.get_errno(), os.strerror(ctypes.get_errno()))
    if uid:
        for name, text in (("setgroups", "deny"), ("uid_map", f"0 {uid} 1"), ("gid_map", f"0 {gid} 1")):
            Path("/proc/self", name).write_text(text)
    if "mount" in kinds:
        subprocess.run(["mount", "--make-rprivate", "/"], check=True)
    if "net" in kinds:
        subprocess.run(["ip", "link", "set", "lo", "up"], check=True)
