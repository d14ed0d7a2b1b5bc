"""The guide's examples for Java and Go pass, and fail without idempotence."""

import os
import subprocess
from pathlib import Path

import pytest

from tests.cluster.lab.programs import command_of, example

EXAMPLES = {
    "java": ("RetryTest.java", '"enable.idempotence", true', '"enable.idempotence", false'),
    "go": ("retry_test.go", "NewClient(", "NewClient(kgo.DisableIdempotentWrite(), "),
}


@pytest.mark.parametrize("language", EXAMPLES)
@pytest.mark.parametrize("has_bug", [False, pytest.param(True, marks=pytest.mark.slow)])
def test_example(fluxmq, tmp_path, language, has_bug):
    name, correct, wrong = EXAMPLES[language]
    (tmp_path / name).write_text(example(language).replace(correct, wrong if has_bug else correct))
    (tmp_path / "fluxmq").symlink_to(Path(fluxmq).resolve())
    done = subprocess.run(
        ["fluxmq", "lab", "run", "--faults", "none", "--topic", "orders:1", "--", *command_of(tmp_path / name)],
        env={**os.environ, "PATH": f"{tmp_path}:{os.environ['PATH']}"}, stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT, text=True, check=False)
    assert (done.returncode, "the retry repeated the order" in done.stdout) == (int(has_bug), has_bug), done.stdout
