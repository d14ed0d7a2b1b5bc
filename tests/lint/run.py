"""Runs clang-tidy, ruff, mypy and shellcheck on every source file that exempt.txt does not list.

mypy runs only on Python outside tests/. tsc and ESLint check the web console's scripts.
gofmt, go vet and staticcheck check the operator's whole module.
clang-tidy skips a file that has passed in any clone, unless that file, one that it includes or a setting has changed.
Exits 1 if a tool has a finding.
"""

import argparse
import json
import os
import shutil
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from pathlib import Path

from tests.lint.verdicts import Verdicts
from tests.support.harness import go
from tests.support.harness.provision import CACHE, ROOT, install, venv

HERE = Path(__file__).resolve().parent
WEB = "broker/console/web/"
# The static analyzer explores each function until it has used its budget of nodes, which .clang-tidy sets.
QUICK_ANALYSIS = [f"--extra-arg={word}" for word in ("-Xclang", "-analyzer-config", "-Xclang", "max-nodes=5000")]
PACKAGES = ("clang-tidy-14", "clang-tools-14", "shellcheck", "python3-venv", "nodejs", "npm", *go.PACKAGES)


def exempt_files():
    lines = (HERE / "exempt.txt").read_text().splitlines()
    return {line for line in lines if line and not line.startswith("#")}


def all_files():
    """Tracked files, and new ones that are not ignored."""
    names = subprocess.check_output(["git", "ls-files", "-z", "-co", "--exclude-standard"], cwd=ROOT, text=True)
    return sorted({n for n in names.split("\0") if (ROOT / n).is_file() and not n.startswith("tests/fuzz/corpus/")})


def language(name):
    if name.endswith((".c", ".cc")):
        return "c"
    if name.endswith(".h"):
        return "header"
    if name.startswith(WEB) and name.endswith((".js", ".ts")):
        return "web"
    if name.endswith(".go") and (ROOT / name).is_relative_to(go.OPERATOR):
        return "go"
    with open(ROOT / name, "rb") as f:
        first = f.readline(100).strip()
    if name.endswith(".py") or (first.startswith(b"#!") and b"python" in first):
        return "python"
    if name.endswith((".sh", ".bash")) or (first.startswith(b"#!") and first.endswith(b"sh")):
        return "shell"
    return None


def web_commands():
    """The pinned tsc and ESLint are installed on first use. They always check all scripts."""
    wanted, folder = HERE / "web", CACHE / "lint-web"
    lock, installed = (wanted / "package-lock.json").read_text(), folder / "installed.json"
    shutil.copytree(wanted, folder, dirs_exist_ok=True)
    if not installed.exists() or installed.read_text() != lock:
        subprocess.run(["npm", "ci", "--silent", "--ignore-scripts", "--no-audit", "--no-fund"], cwd=folder, check=True)
        installed.write_text(lock)
    yield [folder / "node_modules/.bin/tsc", "--project", WEB]
    yield [folder / "node_modules/.bin/eslint", "--config", folder / "eslint.config.mjs", WEB]


def go_commands():
    go.build_operator()  # Both linters read the compiled libraries, and would each compile them.
    yield go.command("gofmt", "-d", ".")
    yield go.command("go", "vet", "./...")
    # With the flags of the Go clients, it is optimized and shares their build of the standard library.
    yield go.command(go.tool(go.STATICCHECK, flags=("GOFLAGS=-buildvcs=false",)), "./...")


def commands(files, build, quick):
    tidy = ["clang-tidy-14", "--quiet", "-p", build, *(QUICK_ANALYSIS if quick else [])]
    of = {kind: [n for n in files if language(n) == kind] for kind in ("c", "header", "python", "shell")}
    typed = [n for n in of["python"] if not n.startswith("tests/")]
    tools = venv("lint", HERE / "requirements.txt")
    only_new = json.dumps([{"name": "/" + n} for n in of["c"] + of["header"]])
    if of["python"]:
        yield [tools / "ruff", "check", "--quiet", "--no-cache", "--output-format=concise", *of["python"]]
    if typed:
        yield [tools / "mypy", "--cache-dir", build / "mypy", *typed]
    if of["shell"]:
        yield ["shellcheck", "--external-sources", *of["shell"]]
    if any(language(n) == "web" for n in files):
        yield from web_commands()
    for name in of["c"]:
        yield [*tidy, "--header-filter=.*", "--line-filter", only_new, name]
    for name in of["header"]:  # Source files cover their own headers and C++ headers. Others may hold inline code.
        if name[:-1] + "c" not in of["c"] and "\nnamespace " not in (ROOT / name).read_text():
            yield [*tidy, "--extra-arg-before=-xc-header", "--extra-arg=-Wno-unused-function", name]
    if any(language(n) == "go" for n in files):
        yield from go_commands()


def passes(command):
    done = subprocess.run(command, cwd=ROOT, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True)
    if done.returncode:
        print(done.stdout, flush=True)
    return done.returncode == 0


def passes_or_has_passed(command, verdicts):
    if command[0] != "clang-tidy-14":
        return passes(command)
    if verdicts.has_passed(command):
        return True
    if passed := passes(command):
        verdicts.remember(command)
    return passed


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--build", type=Path, default=ROOT / "build/dev", help="has compile_commands.json")
    parser.add_argument("--quick", action="store_true", help="run all checks, but follow fewer paths through C code")
    parser.add_argument("files", nargs="*", help="only these files")
    options = parser.parse_args()
    install(*PACKAGES)
    present, exempt = all_files(), exempt_files()
    gone = sorted(exempt - set(present))
    for name in gone:
        print(f"tests/lint/exempt.txt lists {name}, which does not exist")
    files = [n for n in options.files or present if n not in exempt and language(n)]
    build = options.build.resolve()
    verdicts = Verdicts(ROOT, build, [n for n in files if language(n) in ("c", "header")], CACHE / "linted")
    check = partial(passes_or_has_passed, verdicts=verdicts)
    with ThreadPoolExecutor(os.cpu_count()) as pool:
        failed = list(pool.map(check, commands(files, build, options.quick))).count(False) + len(gone)
    print(f"lint: {len(files)} files, {failed} checks failed")
    return 1 if failed else 0


if __name__ == "__main__":
    sys.exit(main())
