"""Installs, downloads and builds what tests, fault runs and benchmarks need. A failure ends the program."""

import os
import re
import shutil
import subprocess
import sys
import tempfile
from pathlib import Path

ROOT = Path(__file__).resolve().parents[3]
CACHE = Path(os.environ.get("FLUXMQ_CACHE") or Path.home() / ".cache/fluxmq")
RELEASES = "docs/operate/upgrades.md"
CLIENT_PACKAGES = ("kcat", "openssl", "librdkafka-dev", "libjansson-dev", "gcc", "pkg-config", "default-jdk-headless",
                   "maven", "golang-go", "nodejs", "npm", "python3-venv", "e2fsprogs", "util-linux", "psmisc",
                   "iproute2", "libfaketime", "jq", "xfsprogs")


def run(*command: str | Path, cwd: Path = ROOT, capture: bool = False) -> str:
    """Returns the command's output if `capture` is set. Otherwise the output goes to stderr."""
    done = subprocess.run(command, cwd=cwd, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE if capture else 2,
                          text=True, check=False)
    if done.returncode:
        raise SystemExit(f"dev: `{' '.join(map(str, command))}` failed")
    return done.stdout.strip() if capture else ""


def install(*packages: str) -> None:
    """Installs those of the Debian packages that are missing."""
    run("./dev", "install", *packages)


def unpack(name: str, *packages: str) -> Path:
    """Unpacks Debian's packages into the cache, because installing them would start and enable their services."""
    root = CACHE / name
    if root.exists():
        return root
    with tempfile.TemporaryDirectory(dir=CACHE) as work:
        download = ["apt-get", "-qq", "download", *packages]
        if subprocess.run(download, cwd=work, check=False).returncode != 0:
            subprocess.run(["apt-get", "-qq", "update"], check=False)
            subprocess.run(download, cwd=work, check=True)
        for package in Path(work).glob("*.deb"):
            subprocess.run(["dpkg-deb", "--extract", package, f"{work}/root"], check=True)
        try:
            Path(work, "root").rename(root)
        except OSError:
            if not root.exists():  # If it does, another test was faster.
                raise
    return root


def install_clients() -> None:
    install(*CLIENT_PACKAGES)


def build(preset: str, *targets: str) -> Path:
    """Builds the targets, or the whole preset, and returns the build folder."""
    run("./dev", "build-preset", preset, *targets)
    return ROOT / "build" / preset


def kafka_jars() -> str:
    """Returns the folder with Apache Kafka's jars."""
    install("default-jdk-headless", "maven")
    return run("tests/support/kafka-control/setup", capture=True)


def venv(name: str, requirements: str | Path) -> Path:
    """Returns the bin folder of a virtual environment in the cache that has these requirements."""
    folder, wanted = CACHE / name, ROOT / requirements
    installed = folder / f"{wanted.parent.name}-{wanted.name}"
    if not (folder / "bin/pip").exists() or not (folder / "bin/python").exists():
        install("python3-venv")
        run(sys.executable, "-m", "venv", "--clear", folder)
    if not installed.exists() or installed.read_text() != wanted.read_text():
        run(folder / "bin/pip", "install", "-q", "--disable-pip-version-check", "-r", wanted)
        installed.write_text(wanted.read_text())
    return folder / "bin"


def conda(name: str, *packages: str) -> Path:
    """Returns the bin folder of an environment in the cache that has these packages of conda-forge."""
    folder, wanted = CACHE / name, " ".join(packages)
    installed = folder / "packages.txt"
    if not installed.exists() or installed.read_text() != wanted:
        if not shutil.which("micromamba"):
            raise SystemExit(f"dev: install micromamba, which fetches {wanted} from conda-forge")
        run("micromamba", "create", "-q", "-y", "-p", folder, "--override-channels", "-c", "conda-forge", *packages)
        installed.write_text(wanted)
    return folder / "bin"


def release_commit(level: int | None = None) -> str:
    """Returns the commit of the last release, or of the last one whose highest feature level is `level`."""
    for row in re.finditer(r"^\|[^|]*\| *(\d+) *\|[^|]*\| *`([0-9a-f]+)` *\|", (ROOT / RELEASES).read_text(), re.M):
        if level in (None, int(row[1])):
            return row[2]
    raise SystemExit(f"dev: the table of releases in {RELEASES} has no commit for level {level or 'any'}")


def old_release(revision: str) -> str:
    """Builds the release binary of a revision in a folder of its own, and returns its path."""
    commit = run("git", "rev-parse", "--short=12", "--verify", revision + "^{commit}", capture=True)
    folder = ROOT / "build/old" / commit
    binary = folder / "build/release/fluxmq"
    if not binary.exists():
        print(f"dev: building {revision}", file=sys.stderr, flush=True)
        run("./dev", "install", "--preset", "release", "libmicrohttpd-dev")  # The release of level 6 links it.
        folder.mkdir(parents=True, exist_ok=True)
        run("bash", "-o", "pipefail", "-c", 'git archive "$0" | tar -x -C "$1"', commit, folder)
        # The releases up to 0.4.0 know neither a later GCC's warnings nor its unions (see CMakeLists.txt).
        unions = "-fzero-init-padding-bits=unions" if int(run("gcc", "-dumpversion", capture=True)[:2]) >= 15 else ""
        run("cmake", "--preset", "release", f"-DCMAKE_C_FLAGS=-w {unions}", "-DCMAKE_CXX_FLAGS=-w",
            f"-DCMAKE_PREFIX_PATH={CACHE}/libraft-0.15.0", cwd=folder)
        run("cmake", "--build", "--preset", "release", "--target", "fluxmq", "--", "--quiet", cwd=folder)
    return str(binary)
