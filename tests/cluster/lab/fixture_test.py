"""The pytest fixture, as a user gets it: from a wheel, in an environment that is not on the PATH."""

import os
import platform
import shlex
import subprocess
import sys
import tarfile
from pathlib import Path

import pytest

from bench.runner.machine import with_descendants
from broker.packaging import packages
from tests.cluster.lab.programs import example
from tests.support.harness import toolchains
from tests.support.harness.wait import patiently

HERE = Path(__file__).parent
HANGS = """
import sys

def test_hangs(fluxmq_lab):
    fluxmq_lab.pause(1)
    print(fluxmq_lab.directory, file=sys.stderr, flush=True)
    sys.stdin.read()
"""
USES_EACH_FAULT = """
import os, subprocess, sys
import pytest

pytestmark = pytest.mark.fluxmq_lab(nodes=1)

@pytest.mark.fluxmq_lab(nodes=3, input="in", output="out", promise="exactly-once", command=[sys.executable, "app.py"])
def test_each_fault(fluxmq_lab):
    lab, numbers = fluxmq_lab, iter(range(100))

    def pass_a_record():
        number, where = next(numbers), ["-b", os.environ["KAFKA_BOOTSTRAP_SERVERS"]]
        subprocess.run(["kcat", *where, "-Pt", "in", "-K:", "-Xenable.idempotence=true"], input=b"%d:x" % number,
                       check=True)
        # kill-app closes all connections, and without -E, kcat exits at that.
        subprocess.run(["kcat", *where, "-ECt", "out", f"-c{number + 1}"], check=True, timeout=300)

    pass_a_record()
    faults = {
        "kill": {"node": 1}, "stop": {"node": 2}, "pause": {"seconds": 0.1}, "isolate": {"seconds": 0.1},
        "delay": {"by": 0.05, "api": "Produce"}, "rolling_restart": {}, "move_leader": {"topic": "in"},
        "move_coordinator": {}, "lost_response": {"api": "EndTxn", "client_id": "rdkafka"},
        "error": {"error": "REQUEST_TIMED_OUT", "topic": "out", "when": "after"}, "rebalance": {},
        "fence_producer": {}, "kill_app": {"api": "EndTxn", "nth": 1, "when": "before"}, "aborted_input": {}}
    for name, keys in faults.items():
        getattr(lab, name)(**keys)
        pass_a_record()
        lab.heal()
    verdict = lab.check()
    assert verdict
    assert {fault["name"].replace("-", "_") for fault in verdict.report["faults"]} == set(faults)
"""
MAKES_MISTAKES = """
import pytest
from fluxmq import Lab, LabError

@pytest.mark.fluxmq_lab(nodes=1, topics=["a", "b"])
def test_mistakes(fluxmq_lab):
    with pytest.raises(LabError, match="node=2"):
        fluxmq_lab.kill(2)
    with pytest.raises(ValueError, match="colon"):
        fluxmq_lab.kill(client_id="a:node=1")
    with pytest.raises(LabError, match="twice"):
        fluxmq_lab.check(input="a", output="b", promise="twice")
    with pytest.raises(LabError, match="num.partitions"):
        Lab(overrides={"num.partitions": "many"})
    verdict = fluxmq_lab.check(input="a", output="b")
    assert verdict.verdict == "unknown" and not verdict
    fluxmq_lab.close()
    with pytest.raises(LabError):
        fluxmq_lab.heal()
"""


@pytest.fixture
def python(fluxmq, tmp_path, monkeypatch):
    """The interpreter of an environment with the wheel. Its binary is a wrapper, which is quicker to pack."""
    wrapper, tarball = tmp_path / "wrapper", tmp_path / f"fluxmq-0.0.0-linux-{platform.machine()}.tar.gz"
    wrapper.write_text(f'#!/bin/sh\nexec {shlex.quote(os.path.abspath(fluxmq))} "$@"\n')
    with tarfile.open(tarball, "w") as archive:
        archive.add(wrapper, "fluxmq/bin/fluxmq")
    packages.write_wheel(tarball, (2, 28), "1")
    tools = Path(toolchains.python_packages(toolchains.Cache(), HERE / "requirements.txt"))
    interpreter = tmp_path / "venv/bin/python"
    monkeypatch.chdir(tmp_path)
    monkeypatch.delenv("PYTHONPATH", raising=False)
    monkeypatch.delenv("PYTEST_DISABLE_PLUGIN_AUTOLOAD", raising=False)
    toolchains.run([sys.executable, "-m", "venv", "--without-pip", "venv"])
    (site,) = tmp_path.glob("venv/lib/*/site-packages")
    (site / "tools.pth").write_text(str(next(tools.glob("lib/*/site-packages"))))
    subprocess.run([interpreter, "-m", "pip", "install", "-q", "--no-index", *tmp_path.glob("*.whl")], check=True)
    return interpreter


def output_of(*command):
    done = subprocess.run(command, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, check=False)
    print(done.stdout)
    return done.stdout


def test_the_guides_example_under_xdist(python):
    Path("test_guide.py").write_text(example("python"))
    Path("test_bug.py").write_text(example("python").replace("True", "False"))
    Path("test_mistakes.py").write_text(MAKES_MISTAKES)
    said = output_of(python, "-m", "pytest", "-n2", "--strict-markers")
    assert "1 failed, 2 passed" in said and "FAILED test_bug.py" in said and "verdict='invalid'" in said
    assert output_of(python, "-c", "import fluxmq, sys; print('pytest' in sys.modules)") == "False\n"


def test_no_node_outlives_a_killed_pytest(python):
    def runs(pid):
        return os.path.exists(f"/proc/{pid}/exe")

    Path("test_hangs.py").write_text(HANGS)
    with subprocess.Popen([python, "-m", "pytest", "-s"], stdin=subprocess.PIPE, stderr=subprocess.PIPE,
                          text=True) as tests:
        directory = Path(tests.stderr.readline().strip())
        family = with_descendants(tests.pid)
        assert sum(map(runs, family)) >= 5 and directory.is_dir()
        tests.kill()
    patiently(lambda: not any(map(runs, family)) and not directory.exists(), what="the end of the lab")


@pytest.mark.slow
def test_each_fault_is_a_method(python):
    Path("app.py").symlink_to(HERE / "applications/batcher.py")
    Path("test_faults.py").write_text(USES_EACH_FAULT)
    assert " 1 passed in " in output_of(python, "-m", "pytest")


@pytest.mark.slow
def test_a_type_checker_knows_the_methods(python):
    Path("typed.py").write_text(example("python") + '    fluxmq_lab.kill(when="never")\n')
    said = output_of(python, "-m", "mypy", "--strict", "typed.py")
    assert 'Argument "when" to "kill"' in said and "Found 1 error" in said
