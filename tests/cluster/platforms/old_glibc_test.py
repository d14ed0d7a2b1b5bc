"""The release binary runs on glibc 2.28, which RHEL 8 has."""

import platform
import re
import subprocess
from pathlib import Path

import pytest

from broker.packaging.libraries import shared_libraries
from broker.packaging.packages import needed_glibc
from tests.cluster.platforms import mixed
from tests.runner import namespaces
from tests.support.harness import provision
from tests.support.harness.cluster import Cluster
from tests.support.harness.name_server import NameServer

PARTS_OF_GLIBC = r"libc\.so\.6|libm\.so\.6|libpthread\.so\.0|libdl\.so\.2|librt\.so\.1|ld-linux-.*"


def check_symbols(binary):
    table = subprocess.check_output(["readelf", "--wide", "--dyn-syms", binary], text=True)
    versions = re.findall(r" UND (\w+)@(\S+)", table)
    assert "getaddrinfo" in dict(versions), "the binary must use the system's resolver"
    late = [symbol for symbol in versions
            if not re.fullmatch(r"GLIBC_2\.[\d.]+", symbol[1]) or int(symbol[1].split(".")[1]) > 28]
    assert late == [], "define these in broker/packaging/old_glibc.c, or name their library in old_glibc.cmake"
    assert needed_glibc(binary) <= (2, 28)
    assert [name for name in shared_libraries(binary) if not re.fullmatch(PARTS_OF_GLIBC, name)] == []


def old_loader(machine):
    """Returns the command words that run a program with the libraries of a real glibc 2.28."""
    folder = provision.conda("glibc-2.28", "sysroot_linux-64=2.28", "sysroot_linux-aarch64=2.28").parent
    libraries = folder / f"{machine}-conda-linux-gnu/sysroot/lib64"
    return [libraries / "ld-2.28.so", "--inhibit-cache", "--library-path", libraries]


def test_symbols(fluxmq):
    check_symbols(fluxmq)


@pytest.mark.slow
@pytest.mark.root
def test_cluster(fluxmq, tmp_path):
    """The nodes find each other by DNS, so the old resolver's modules are loaded too."""
    loader = old_loader(platform.machine())
    namespaces.enter(["mount", "net"])  # after the download
    names = NameServer(tmp_path)

    def has_only_old_libraries(c):
        mapped = set(re.findall(r"/\S+\.so\S*", Path(f"/proc/{c.nodes[1].pid}/maps").read_text()))
        assert {Path(path).parent for path in mapped} == {loader[-1].resolve()}
        assert {"libc-2.28.so", "libnss_dns-2.28.so"} <= {Path(path).name for path in mapped}

    with Cluster(fluxmq=fluxmq, registry=True) as c:
        names.names = {f"node-{i}.test": ["127.0.0.1"] for i in c.nodes}
        c.properties["controller.quorum.voters"] = ",".join(
            f"{i}@node-{i}.test:{node.controller_port}" for i, node in c.nodes.items())
        for node in c.nodes.values():
            node.properties["listeners"] = f"PLAINTEXT://{node.bootstrap},CONTROLLER://:{node.controller_port}"
        mixed.exercise(c, mixed.Platform(loader, fluxmq), mixed.Platform([], fluxmq), has_only_old_libraries)
