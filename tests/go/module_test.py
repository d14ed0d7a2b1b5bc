"""Runs the Go tests of the operator, and checks its generated files and the contents of its image."""

import json
import re
import subprocess

import pytest

from tests.go.generate import generated_files
from tests.support.harness import go
from tests.support.harness.checks import check

pytestmark = [pytest.mark.computation, pytest.mark.packages(*go.PACKAGES)]


def test_go_tests():
    go.build_operator()
    # The linters run `go vet`.
    assert subprocess.call(go.command("go", "test", "-vet=off", "-count=1", "-timeout=0", "./...")) == 0


@pytest.mark.slow
def test_generated_files_are_current():
    for path, text in generated_files().items():
        check(path.exists() and path.read_text() == text, f"{path.name} is current", "run ./dev operator generate")
    check(subprocess.call(go.command("go", "mod", "tidy", "-diff")) == 0, "go.mod and go.sum are current",
          "run ./dev operator go mod tidy")


@pytest.mark.slow
@pytest.mark.root
def test_the_image_needs_no_other_file(tmp_path):
    root = tmp_path / "root"
    image = dict(re.findall(r"(?m)^([A-Z]+) (.*)$", (go.OPERATOR / "Containerfile").read_text()))
    subprocess.run(go.command("./rootfs.sh", root), check=True)
    assert list(root.glob("usr/share/doc/fluxmq-operator/licenses/k8s.io/client-go@*/LICENSE"))
    listed = json.loads((root / "usr/share/fluxmq-operator/fluxmq-operator.cdx.json").read_text())["components"]
    assert {"stdlib", "k8s.io/client-go"} <= {component["name"] for component in listed}
    for argument, code, text in (("--help", 0, "-lease-name"), ("start", 2, "unexpected argument"),
                                 ("--namespace=", 2, "one namespace"), ("--namespace=a,b", 2, "one namespace"),
                                 ("--log-level=loud", 2, "log-level"), ("--log-level=info", 1, "/missing")):
        done = subprocess.run(["chroot", f"--userspec={image['USER']}", root, *json.loads(image["ENTRYPOINT"]),
                               "--kubeconfig=/missing", argument], capture_output=True, text=True, check=False)
        check(done.returncode == code and text in done.stderr, f"with {argument}, the program exits with {code}", done)
