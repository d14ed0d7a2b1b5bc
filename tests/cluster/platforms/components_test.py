"""The binary, a node, a debug bundle and an image each say which libraries they contain."""

import json
import re
import subprocess
import tarfile
from pathlib import Path

import pytest

from broker.packaging import libraries
from tests.support.harness.provision import ROOT

CONTAINER = ROOT / "broker/packaging/container"


def output(*command, **options):
    return subprocess.check_output(command, text=True, **options)


def named_by(fluxmq):
    first, *rows = output(fluxmq, "--version", "--verbose").splitlines()
    assert f"{first}\n" == output(fluxmq, "--version")
    return dict(row.split() for row in rows)


def components_of(prefix):
    return json.loads((prefix / "share/fluxmq/fluxmq.cdx.json").read_text())["components"]


def test_the_binary_names_what_the_linker_has_taken(fluxmq):
    named = named_by(fluxmq)
    assert named["openssl"].startswith("3.5.")
    assert f"OpenSSL {named['openssl'].partition('-')[0]} ".encode() in Path(fluxmq).read_bytes()
    linked = re.findall(r"(?m)^(\S+) +(?:static|header) +(\S+) +(\S+)$",
                        libraries.listing(Path(fluxmq), Path(f"{fluxmq}.map")))
    # libc6-dev adds only stubs that call the shared C library.
    assert {version for _, package, version in linked if package != "libc6-dev"} == set(named.values())


def test_the_metrics_and_a_bundle_name_them(broker, tmp_path):
    output(broker.binary, "debug-bundle", "-b", broker.bootstrap, "--output", tmp_path / "bundle.tar.gz")
    with tarfile.open(tmp_path / "bundle.tar.gz") as bundle:
        (metrics,) = (bundle.extractfile(file).read().decode() for file in bundle if file.name.endswith("metrics.txt"))
    found = re.findall(r'(?m)^fluxmq_library_info\{library="(.*)",version="(.*)"\} 1$', metrics)
    assert dict(found) == named_by(broker.binary)


@pytest.mark.root
@pytest.mark.packages("busybox", "jq", "netcat-openbsd", "libgssapi-krb5-2")
def test_the_installed_files_and_the_images_list_them(fluxmq, tmp_path):
    stage, root = tmp_path / "stage", tmp_path / "root"
    output("cmake", "--install", Path(fluxmq).parent, "--prefix", stage, "--strip")
    assert {c["name"]: c["version"] for c in components_of(stage)} == named_by(fluxmq)
    output(CONTAINER / "rootfs.sh", stage / "bin/fluxmq", root, stage)
    assert {"openssl", "libc6", "libkrb5-3", "ca-certificates"} <= {c["name"] for c in components_of(root / "usr")}
    output(CONTAINER / "kafka/rootfs.sh", root)
    names = [c["name"] for c in components_of(root / "usr")]
    assert {"openssl", "bash", "busybox", "jq", "libonig5"} <= set(names) and len(set(names)) == len(names)


def test_outdated_libraries_are_named(tmp_path):
    """These stand-ins play a machine that cannot reach its sources, and holds one package back."""
    for name, script in {"id": "echo 0", "apt-get": "exit 100", "dpkg-query": "echo installed zlib1g-dev",
                         "apt": "echo 'zlib1g-dev/stable-security 1:1.3-2 amd64 [upgradable from: 1:1.3-1]'"}.items():
        (tmp_path / name).write_text(f"#!/bin/sh\n{script}\n")
        (tmp_path / name).chmod(0o755)
    said = output(ROOT / "broker/packaging/upgrade_libraries.sh", "zlib1g-dev", env={"PATH": f"{tmp_path}:/usr/bin"})
    assert "has not responded" in said and "zlib1g-dev 1:1.3-1 is outdated, and 1:1.3-2 is available" in said
