"""Installs Go and its tools, and builds the operator.

All commands on the operator's module share one set of flags, because Go compiles Kubernetes' libraries again for each
set. The flags turn optimization off, which shortens a cold build.
"""

import contextlib
import fcntl
import functools
import json
import os
import re
import shutil
import tempfile
from collections.abc import Iterator
from pathlib import Path

from tests.support.harness.provision import CACHE, ROOT, install, run

OPERATOR = ROOT / "broker/operator"
BUILD = ROOT / "build/operator"
VERSION = (1, 27, 5)
PACKAGES = ("golang-go", "ca-certificates")
FLAGS = ("CGO_ENABLED=0", "GOFLAGS=-buildvcs=false -trimpath '-gcflags=all=-N -l -dwarf=false'")
# The tools spend less time on garbage collection if they may use more memory.
TOOL_SETTINGS = ("GOTOOLCHAIN=local", "GOWORK=off", "GOGC=400", "GOMEMLIMIT=3GiB")
CONTROLLER_GEN = "sigs.k8s.io/controller-tools/cmd/controller-gen@v0.23.0"
STATICCHECK = "honnef.co/go/tools/cmd/staticcheck@v0.8.2"


@contextlib.contextmanager
def locked(path: Path) -> Iterator[None]:
    path.parent.mkdir(parents=True, exist_ok=True)
    with open(f"{path}.lock", "w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        yield


def ask_installed_go(*arguments: str) -> str:
    return run("env", "GOTOOLCHAIN=local", "GO111MODULE=on", "go", *arguments, cwd=Path("/"), capture=True)


def download_go(release: str, folder: Path) -> None:
    """Go's releases are also modules, which even Debian 12's Go 1.19 can fetch and verify."""
    module = f"golang.org/toolchain@v0.0.1-{release}.linux-{ask_installed_go('env', 'GOHOSTARCH')}"
    archive = json.loads(ask_installed_go("mod", "download", "-json", module))["Zip"]
    with tempfile.TemporaryDirectory(dir=folder.parent) as scratch:
        shutil.unpack_archive(archive, scratch)
        tree = Path(scratch, module)
        # A module can hold neither file modes nor another module.
        for program in [*tree.glob("bin/*"), *tree.glob("pkg/tool/*/*")]:
            program.chmod(0o755)
        for hidden in list(tree.rglob("_go.mod")):
            hidden.rename(hidden.with_name("go.mod"))
        tree.rename(folder)


@functools.cache
def toolchain() -> Path:
    """Returns the root of a Go with the minor version of VERSION. The pinned linter cannot read a newer Go's files."""
    install(*PACKAGES)
    if tuple(map(int, re.findall(r"\d+", ask_installed_go("version"))[:2])) == VERSION[:2]:
        return Path(ask_installed_go("env", "GOROOT"))
    folder = CACHE / "go{}.{}.{}".format(*VERSION)
    with locked(folder):
        if not folder.exists():
            download_go(folder.name, folder)
    return folder


def search_path() -> str:
    return f"{toolchain()}/bin:{os.environ['PATH']}"


def command(*words: str | Path, flags: tuple[str, ...] = FLAGS) -> list[str | Path]:
    """Returns a command that runs `words` in the operator's folder, with the right Go and its flags."""
    return ["env", "-C", OPERATOR, "-u", "GOROOT", f"PATH={search_path()}", *TOOL_SETTINGS, *flags, *words]


def tool(package: str, flags: tuple[str, ...] = FLAGS) -> Path:
    """Returns the program of `package`, which is a path with a version."""
    folder = CACHE / "go-tools" / Path(package).name
    program = folder / folder.name.partition("@")[0]
    with locked(folder):
        if not program.exists():
            run(*command(f"GOBIN={folder}", "go", "install", "-ldflags=-s -w", package, flags=flags))
    return program


def build_operator() -> Path:
    """Returns the binary. It may download modules, so a test calls it before it leaves the machine's network."""
    binary = BUILD / "fluxmq-operator"
    with locked(binary):  # Two cold builds at once would both compile everything.
        run(*command("go", "build", "-ldflags=-s -w", "-o", binary, "."))
    return binary
