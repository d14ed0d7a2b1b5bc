"""A remembered verdict of clang-tidy holds exactly as long as its inputs are the same."""

import json
import shutil

import pytest

from tests.lint.verdicts import Verdicts

SOURCES = {".clang-tidy": "", "a.c": '#include "a.h"\n', "a.h": '#include "deep.h"\n', "deep.h": "", "other.h": ""}


def verdicts_of(root, flags="", names=("a.c", "a.h")):
    build = root / "build"
    build.mkdir(exist_ok=True)
    (build / "compile_commands.json").write_text(json.dumps([
        {"file": f"{root}/a.c", "command": f"/usr/bin/clang-14 -I{root} {flags} -o a.o -c {root}/a.c"}]))
    return Verdicts(root, build, names, root.parent / "stamps")


@pytest.mark.packages("clang-tidy-14", "clang-tools-14")
@pytest.mark.parametrize("name", ["a.c", "a.h"])
def test_what_a_verdict_depends_on(tmp_path, name):
    def has_passed(root, *words, **options):
        return verdicts_of(root, **options).has_passed(["clang-tidy-14", "-p", root / "build", *words, name])

    first, clone = tmp_path / "first", tmp_path / "clone"
    first.mkdir()
    for path, text in SOURCES.items():
        (first / path).write_text(text)
    assert not has_passed(first)
    verdicts_of(first).remember(["clang-tidy-14", "-p", first / "build", name])
    shutil.copytree(first, clone)
    (clone / "other.h").write_text("int other;")
    assert has_passed(clone)
    assert not has_passed(clone, "--extra-arg=-DA")
    assert not has_passed(clone, flags="-DA")
    assert not has_passed(clone, names=("a.c", "a.h", "deep.h"))
    for path in (name, "deep.h", ".clang-tidy"):
        for text in ("\n", '#include "missing.h"\n'):
            (clone / path).write_text(SOURCES[path] + text)
            assert not has_passed(clone), path
        (clone / path).write_text(SOURCES[path])
    assert has_passed(clone)
