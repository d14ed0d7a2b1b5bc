"""Two things that block_device.py cannot do, by a preloaded library (tests/support/preload/sync_watch.c).

A device does not know which call its writes belong to, so it cannot tell the size of a sync. And on a real file system,
syncs wait for each other in the journal.
"""

import atexit
import functools
import os
import re
import shutil
import subprocess
import tempfile
from pathlib import Path

SOURCE = Path(__file__).resolve().parents[1] / "preload/sync_watch.c"
CAN_MEASURE = [int(n) for n in re.findall(r"\d+", os.uname().release)[:2]] >= [6, 5]  # for cachestat()


@functools.cache
def library():
    directory = tempfile.mkdtemp(prefix="sync-watch-")
    atexit.register(shutil.rmtree, directory, ignore_errors=True)
    built = f"{directory}/sync_watch.so"
    subprocess.run(["cc", "-shared", "-fPIC", "-O1", "-Wall", "-Wextra", "-Wconversion", "-Werror", "-o", built,
                    SOURCE], check=True)
    return built


def _preload(node, **variables):
    libraries = f"{node.environment.get('LD_PRELOAD', '')} {library()}".strip()
    node.environment = {**node.environment, **variables, "LD_PRELOAD": libraries}


def watch_syncs(cluster):
    """Call it before the start. Returns a function that gives the most dirty bytes that a sync has covered."""
    sizes = Path(cluster.nodes[1].dir, "sync-sizes")
    sizes.touch()
    for node in cluster.nodes.values():
        _preload(node, SYNC_WATCH=str(sizes), SYNC_WATCH_TREE=node.log_dirs[0])
    return lambda: max(map(int, sizes.read_text().split()))


def fake_syncs(cluster, milliseconds):
    """Call it before the start. Each sync then takes this long, whatever other syncs do, and writes nothing.

    An append to the Raft log is written, and takes at least as long."""
    for node in cluster.nodes.values():
        _preload(node, SYNC_FAKE_MS=str(milliseconds))
