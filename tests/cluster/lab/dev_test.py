"""`./dev up` keeps its records through a kill, and takes over from nodes that run without a lab."""

import os
import signal
import subprocess
from pathlib import Path
from threading import Thread

import pytest

from tests.support.harness.provision import ROOT
from tests.support.harness.wait import patiently

pytestmark = [pytest.mark.root, pytest.mark.namespaces("net")]


@pytest.fixture
def dev(fluxmq, tmp_path, monkeypatch):
    """Runs a copy of the script that builds nothing."""
    def run(*words):
        return subprocess.check_output(["bash", "dev", *words], text=True)

    (tmp_path / "a clone/build/release").mkdir(parents=True)
    (tmp_path / "a clone/build/release/fluxmq").symlink_to(Path(fluxmq).resolve())
    monkeypatch.chdir(tmp_path / "a clone")
    monkeypatch.delenv("FLUXMQ_RUN_DIR", raising=False)
    Path("dev").write_text((ROOT / "dev").read_text().replace("    build release fluxmq\n", ""))
    yield run
    run("down")


def pids():
    return [int(word) for word in Path("build/run/pid").read_text().split()]


@pytest.mark.parametrize("flags", ["--nodes 3", *(pytest.param(flags, marks=pytest.mark.slow) for flags in (
    "--nodes 1", "--nodes 5", "--secure", "--secure --nodes 1"))])
def test_records_survive_a_kill(dev, flags):
    assert "read 1000 back" in dev("up", "--detach", *flags.split())
    started = pids()
    os.kill(started[0], signal.SIGKILL)
    said = dev("up", "--detach", *flags.split())
    for expected in ("read 2000 back", "servers=127.0.0.1:9092", "console on http://127.0.0.1:9644", "127.0.0.1:8081"):
        assert expected in said
    if "--secure" in flags:  # Python's default context is that strict.
        (folder,) = Path("build/run").glob("secure-*")
        subprocess.run(["openssl", "verify", "-x509_strict", "-CAfile", "ca.crt", "node.crt"], cwd=folder, check=True)
    started += pids()
    assert dev("down").startswith("stopped") and dev("down") == "not running\n"
    assert not [pid for pid in started if os.path.exists(f"/proc/{pid}/exe")]


def test_a_node_of_an_older_checkout(dev):
    binary = "build/release/fluxmq"
    node = subprocess.Popen([binary, "server", "--host", "127.0.0.1", "--data-dir", "build/run/data"])
    Thread(target=node.wait, daemon=True).start()  # The script waits until the pid is gone.
    patiently(lambda: subprocess.call([binary, "topic", "create", "sample", "--if-not-exists"]) == 0, what="a topic")
    subprocess.run([binary, "produce", "sample"], input=b"old\n", check=True)
    Path("build/run/pid").write_text(f"{node.pid}\n")
    assert "read 1001 back" in dev("up", "--detach", "--nodes", "1")
    assert node.wait() == 0
