"""Provides Prometheus, promtool and Burrow."""

import os
from pathlib import Path

import pytest

from tests.support.harness import provision, toolchains

PACKAGES = ("prometheus", "burrow")


def unpack(directory):
    """The packages are not installed, because they would start services."""
    if os.geteuid() == 0:
        toolchains.run(["apt-get", "update", "-qq"])
    toolchains.run(["apt-get", "download", "-qq", *PACKAGES], cwd=directory)
    for package in list(Path(directory).glob("*.deb")):
        toolchains.run(["dpkg", "-x", str(package), directory])
        package.unlink()


@pytest.fixture
def monitoring_programs(monkeypatch):
    """Puts the programs on the PATH. Its first use downloads them into the cache."""
    directory = toolchains.Cache(provision.CACHE).directory("monitoring", [], unpack, *PACKAGES)
    monkeypatch.setenv("PATH", f"{directory}/usr/bin", prepend=os.pathsep)
