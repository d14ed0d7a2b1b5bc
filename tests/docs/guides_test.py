"""Runs the code blocks of the manual's guides from the pages themselves.

Each script in tests/docs/guide_scripts/ follows one page, which its line `# page: PATH` names. The script refers to a
fenced block as ANCHOR.N, which is the Nth block under the heading with that anchor. It must run or skip every block
that is marked `sh`. tests/docs/guide_functions.sh has the functions that a script can call.

A script runs in an empty directory with the binary on its PATH. It has its own network and process namespaces, so a
page can use fixed ports, and no node outlives the script. Files outside that directory are the machine's own.

A script with the line `# needs: --old` is a long test. It finds the binary of the last release in $OLD.
A script with the line `# needs: --kafka` finds the folder with Kafka's jars in $KAFKA.
A script with the line `# needs: --clients` has a `python3` with Kafka clients.
A script with the line `# needs: --long` is a long test.
"""

import collections
import os
import re
import subprocess
import textwrap
from pathlib import Path

import pytest

from tests.docs.product import ROOT
from tests.jepsen.suites_test import run_suite
from tests.support.harness import checks, toolchains

SCRIPTS = ROOT / "tests/docs/guide_scripts"
FUNCTIONS = ROOT / "tests/docs/guide_functions.sh"
HEADING_OR_BLOCK = re.compile(r"^#+ +(?P<title>[^\n]*)|^ *```(?P<language>\w*)\n(?P<code>.*?)^ *```$", re.M | re.S)
NAMESPACES = ["unshare", "--net", "--mount-proc", "--pid", "--kill-child"]
HANG_SECONDS = 300
MARKS = {"--old": [pytest.mark.slow, pytest.mark.old_release], "--kafka": [pytest.mark.kafka], "--clients": [],
         "--long": [pytest.mark.slow]}
FAULT_TESTING = "docs/operate/fault-testing.md"
# These guides need more than a script has. Each test reads commands from its page, except that of the Helm chart,
# which takes the same steps with its own names.
OTHER_TESTS = {
    "docs/deploy/helm.md": "tests/cluster/containers/containers_test.py",
    "docs/deploy/kubernetes-operator.md": "tests/cluster/operator/access_test.py",
    "docs/deploy/migrate-from-kafka.md": "tests/cluster/sites/link_commands_test.py",
    "docs/links/failover.md": "tests/cluster/sites/link_commands_test.py",
    FAULT_TESTING: "tests/docs/guides_test.py",
}


def blocks(page):
    """Yields the name, the language and the text of each fenced block."""
    anchor, counts = "", collections.Counter()
    for match in HEADING_OR_BLOCK.finditer(page.read_text()):
        if match["title"]:
            anchor = re.sub(r"[^\w\- ]", "", match["title"].strip().lower()).replace(" ", "-")
        else:
            counts[anchor] += 1
            yield f"{anchor}.{counts[anchor]}", match["language"], textwrap.dedent(match["code"])


def run_script(script, fluxmq, old, kafka, directory):
    """Returns the script's exit code, or None if it hangs."""
    environment = {"PATH": f"{directory}/bin:{os.environ['PATH']}", "HOME": str(directory / "work"), "LC_ALL": "C",
                   "GUIDE": str(directory), "ROOT": str(ROOT), "OLD": old or "", "KAFKA": kafka or ""}
    if "# needs: --clients" in script.read_text():
        environment["PATH"] = f"{toolchains.python_packages(toolchains.Cache())}/bin:{environment['PATH']}"
    (directory / "bin/fluxmq").symlink_to(fluxmq)
    as_root = [] if os.geteuid() == 0 else ["--map-root-user"]
    command = [*NAMESPACES, *as_root, "bash", "-c", 'source "$1"; source "$2"', "guide", FUNCTIONS, script]
    with (directory / "log").open("a") as log:
        try:
            return subprocess.call(command, cwd=directory / "work", env=environment, stdin=subprocess.DEVNULL,
                                   stdout=log, stderr=log, timeout=HANG_SECONDS)
        except subprocess.TimeoutExpired:
            return None


def page_of(script):
    return re.search(r"(?m)^# page: (\S+)$", script.read_text())[1]


def guide(script):
    needs = re.findall(r"(?m)^# needs: (\S+)$", script.read_text())
    return pytest.param(script, id=script.stem, marks=[mark for need in needs for mark in MARKS[need]])


@pytest.mark.parametrize("script", [guide(script) for script in sorted(SCRIPTS.glob("*.sh"))])
def test_guide(script, options, tmp_path):
    page = page_of(script)
    directory = tmp_path
    for name in ("bin", "blocks", "used", "work"):
        (directory / name).mkdir()
    found = list(blocks(ROOT / page))
    for name, _, code in found:
        (directory / "blocks" / name).write_text(code)

    exit_code = run_script(script, Path(options.fluxmq).resolve(), options.old, options.kafka, directory)
    tail = [line for name in ("log", "output") if (directory / name).exists()
            for line in (directory / name).read_text(errors="replace").splitlines()[-20:]]
    detail = "\n    ".join([f"exit code {exit_code}", *tail])
    if checks.check(exit_code == 0, f"the commands of {page} work", detail):
        unused = [name for name, language, _ in found if language == "sh" and not (directory / "used" / name).exists()]
        checks.check(not unused, f"{script.name} runs or skips each shell block of that page", unused)


@pytest.mark.slow
@pytest.mark.root
@pytest.mark.parametrize("name", ["fault-testing.1", "test-your-own-configuration.1"])
def test_fault_testing(name, fluxmq):
    """A script cannot run these, because they may have to download their clients. Each run is shortened."""
    (code,) = [code for found, _, code in blocks(ROOT / FAULT_TESTING) if found == name]
    words = code.removeprefix("./dev jepsen run ").replace("server.properties", "broker/packaging/server.properties")
    run_suite("run", fluxmq, *words.split(), "--time", "20", "--fault-count", "3", "--seed", "1")


def test_each_guide_with_commands_has_a_test():
    guides = {str(page.relative_to(ROOT)) for page in (ROOT / "docs").rglob("*.md")
              if page.parent.name not in ("internals", "reference", "releases")
              and any(language == "sh" for _, language, _ in blocks(page))}
    assert guides - {page_of(script) for script in SCRIPTS.glob("*.sh")} == OTHER_TESTS.keys()
    assert all((ROOT / test).exists() for test in OTHER_TESTS.values())
