"""The runner runs a sample of tests that fail in every way, and must report each of them."""

import os
import re
import shutil
import signal
import subprocess
import sys
from pathlib import Path
from types import SimpleNamespace

import pytest

from tests.runner.schedule import may_start
from tests.runner.shortcuts import SHORTCUTS, translate
from tests.support.harness.provision import ROOT
from tests.support.harness.wait import patiently

SAMPLE = '''
import os, pathlib, subprocess, sys, time, unittest
import pytest
from tests.runner.options import Option
from tests.support.harness.checks import check

OPTIONS = {"size": Option(1), "plant": Option(False)}

@pytest.fixture
def bad_teardown():
    yield
    raise OSError

def test_good(): check(True, "good")
def test_assertion(): assert False
def test_check(): check(False, "a failed check")
def test_teardown(bad_teardown): pass
def test_exit(): sys.exit(0)
def test_death(): os._exit(0)
def test_skip(): pytest.skip("no reason")

class Cases(unittest.TestCase):
    def test_subtest(self):
        with self.subTest():
            self.fail()

@pytest.mark.timeout(0.2)
def test_hang(): time.sleep(600)

@pytest.mark.build("missing")
def test_unbuilt(): pass

@pytest.mark.slow
@pytest.mark.options(size=2)
def test_options(own_options): assert vars(own_options) == {"size": 2, "plant": True}

@pytest.mark.slow
def test_child():
    child = subprocess.Popen(["sh", "-c", "trap '' INT; echo $$ >new; mv new pid; exec sleep 600"])
    child.wait()
'''
COMMAND = [sys.executable, "-c", "import sys, pytest; from tests.runner import command_line, plugin;"
           "plugin.Runner.provide = lambda *_: None; plugin.provision.build = lambda *_: sys.exit('no compiler');"
           "sys.exit(pytest.main(['.'], [plugin.Runner(command_line.parse(sys.argv[1:]))]))"]


@pytest.fixture
def sample(tmp_path):
    (tmp_path / "sample_test.py").write_text(SAMPLE)
    for name in ("pyproject.toml", "tests/conftest.py"):
        shutil.copy(ROOT / name, tmp_path)
    os.chdir(tmp_path)
    os.environ.update(PYTHONPATH=str(ROOT), CI="")


def run(*words):
    done = subprocess.run([*COMMAND, *words], capture_output=True, text=True, check=False)
    return done.returncode, done.stdout.strip() + done.stderr


def test_every_kind_of_failure_is_reported(sample):
    code, said = run()
    assert (code, said.splitlines()[-1]) == (1, "1 passed, 8 failed, 1 skipped")
    assert set(re.findall(r"repeat: ./dev test sample::\S*test_(\w+)", said)) == {
        "assertion", "check", "teardown", "exit", "death", "subtest", "hang"}
    assert "a failed check" in said and "no compiler" in said


def test_ci_allows_no_skip(sample):
    os.environ["CI"] = "true"
    assert run("sample::test_skip")[0] == 1


def test_a_file_that_cannot_be_imported_fails_the_run(sample):
    Path("broken_test.py").write_text("import missing_module")
    code, said = run("sample::test_good")
    assert code != 0 and "missing_module" in said


def test_options_reach_the_test_and_mistakes_are_refused(sample):
    assert run("sample::test_options", "--plant")[0] == 0
    words = ["sample::test_options", "--plant", "--size", "3"]
    assert "repeat: ./dev test " + " ".join(words) in run(*words)[1]
    assert "no selected test takes --sise" in run("sample", "--sise", "3")[1]
    assert "did you mean sample::test_good?" in run("sample::test_god")[1]


def test_an_interrupted_run_leaves_no_process(sample):
    with subprocess.Popen([*COMMAND, "sample::test_child"]) as process:
        patiently(Path("pid").exists)
        child = Path("/proc", Path("pid").read_text().strip(), "cwd")
        assert child.exists()
        process.send_signal(signal.SIGINT)
        assert process.wait() != 0
    patiently(lambda: not child.exists())


@pytest.mark.parametrize("new, running, allowed", [
    ("plain", "plain plain plain computation", True), ("light", "plain plain plain plain", False),
    ("light", "plain plain plain light light", True), ("heavy", "heavy", False), ("computation", "compiler", True),
    ("computation", "compiler computation", False),
    ("alone", "computation", False), ("computation", "alone", False), ("alone", "", True)])
def test_schedule(new, running, allowed):
    job, *others = (SimpleNamespace(marks={mark}, needs=[]) for mark in [new, *running.split()])
    assert may_start(job, others, 4) == allowed


def test_every_shortcut_names_tests_that_exist():
    calls = [*SHORTCUTS, "sites stretched failover migration", "containers image operator", "arm --tree",
             "verify-mutate --list"]
    words = [word for call in calls for word in translate(call.split()[0], call.split()[1:])]
    assert subprocess.call(["./dev", "test", "--list", *words, *translate("kill9", ["3"])]) == 0


def test_the_two_parts_of_ci_are_the_gate():
    quick, rest, gate = (subprocess.check_output(["./dev", "test", "--list", *words], text=True).strip().splitlines()
                         for words in (["--quick"], ["--rest"], []))
    assert sorted(quick + rest) == sorted(gate)
    assert not [line for line in quick if {"kafka", "root", "old_release", "requirements"} & set(line.split()[1:])]
