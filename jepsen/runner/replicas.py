"""Compares the replicas in the directories of stopped nodes."""

import subprocess
from pathlib import Path

from tests.support.harness.cluster import Cluster


def compare(fluxmq: Path | str, cluster: Cluster) -> tuple[bool, list[str]]:
    """Returns whether they are equal below the high watermark, and the lines of `fluxmq verify --compare`."""
    directories = [directory for node in cluster.nodes.values() for directory in node.log_dirs]
    done = subprocess.run([fluxmq, "verify", "--compare", *directories], stdout=subprocess.PIPE,
                          stderr=subprocess.STDOUT, text=True, errors="replace", check=False)
    return done.returncode == 0, done.stdout.strip().split("\n")
