"""Generates the operator's deep copies, CustomResourceDefinitions and reference page from its types."""

import shutil
import tempfile
from pathlib import Path

from tests.support.harness import go
from tests.support.harness.provision import ROOT, run

CHART = go.OPERATOR / "chart"
REFERENCE = ROOT / "docs/reference/operator-fields.md"


def generated_files():
    """Returns the text that each generated file should have, by its path."""
    with tempfile.TemporaryDirectory() as scratch:
        run(*go.command(go.tool(go.CONTROLLER_GEN), "object", "crd", "paths=./api/...",
                        f"output:object:dir={scratch}/api/v1alpha1", f"output:crd:dir={scratch}/chart/crds"))
        files = {go.OPERATOR / path.relative_to(scratch): path.read_text() for path in Path(scratch).rglob("*.*")}
        shutil.copy(CHART / "values.yaml", f"{scratch}/chart")
        page = run(*go.command("go", "run", "./tools/reference", f"{scratch}/chart"), capture=True)
    return files | {REFERENCE: page + "\n"}


def generate():
    for path, text in generated_files().items():
        path.parent.mkdir(exist_ok=True)
        path.write_text(text)
