"""What `cmake --install` installs: the binary, its man pages, completion, the unit, the sample and the manual.

It also checks the list of linked libraries that `./dev package` writes.
"""

import os
import re
import subprocess
import sys
import tempfile
from pathlib import Path

from tests.docs.manual_test import split_page
from tests.support.harness.checks import check

ROOT = Path(__file__).resolve().parents[3]


def output(*command):
    return subprocess.check_output(command, text=True, env={**os.environ, "LC_ALL": "C"})


def binary(path):
    elf = output("readelf", "-W", "--dynamic", "--program-headers", "--dyn-syms", path)
    needed = set(re.findall(r"Shared library: \[(.*)\]", elf))
    check("libc.so.6" in needed and all(re.match(r"lib(c|m|pthread|dl|rt)\.so|ld-linux", n) for n in needed),
          "the binary needs only the C library", needed)
    missing = [w for w in ("BIND_NOW", "PIE", "GNU_RELRO", "__stack_chk_fail", "printf_chk") if w not in elf]
    check(not missing, "the binary is hardened", missing)
    version = output(path, "--version")
    head = subprocess.run(["git", "rev-parse", "HEAD"], cwd=Path(__file__).parent, capture_output=True, text=True)
    check(f"(commit {head.stdout[:12] or 'unknown'}" in version, "--version names the commit", version)


def completes(prefix, *words):
    script = 'source "$0"; COMP_WORDS=("$@"); COMP_CWORD=$(($# - 1)); _fluxmq; echo "${COMPREPLY[@]}"'
    return output("bash", "-c", script, prefix / "share/bash-completion/completions/fluxmq",
                  prefix / "bin/fluxmq", *words).split()


def manual(folder):
    check((folder / "docs/operate/upgrades.md").exists() and not (folder / "docs/internals").exists(),
          "the users' pages are installed, and the internals are not")
    broken = [f"{page.relative_to(folder)}: {target}" for page in sorted(folder.rglob("*.md"))
              for target in re.findall(r"\]\((?![a-z]+:)([^)#\s]+)[^)\s]*\)", split_page(page.read_text())[0])
              if not (page.parent / target).exists()]
    check(not broken, "each link in them leads to an installed file", broken)


def libraries(built, licenses):
    listed = output(sys.executable, ROOT / "broker/packaging/libraries.py", built, f"{built}.map")
    rows = re.findall(r"(?m)^(\S+) +(static|header|shared) +(\S+) +\d\S*$", listed)
    check({("libssl.a", "static"), ("libraft.a", "static"), ("xxhash.h", "header"), ("libc.so.6", "shared"),
           ("jsoncons", "header"), ("libprotobuf.a", "static")}
          <= {(name, how) for name, how, _ in rows}, "the linked libraries are listed with their versions", listed)
    check((licenses / "libjsoncons-dev").exists(), "the notice of jsoncons is installed")
    check(any(licenses.glob("libstdc++-*")), "the notice of libstdc++ is installed")
    # The notice of libstdc++ covers libgcc too, and libc6-dev adds only stubs that call the shared C library.
    missing = {package for _, how, package in rows if how != "shared" and not (licenses / package).exists()
               and not re.fullmatch(r"-|libc6-dev|libgcc-\d+-dev", package)}
    check(not missing, "the notice of each library in the binary is installed", missing)


def test_install(options):
    built = Path(options.fluxmq).resolve()
    with tempfile.TemporaryDirectory() as folder:
        prefix = Path(folder)
        output("cmake", "--install", built.parent, "--prefix", prefix)
        fluxmq = prefix / "bin/fluxmq"
        binary(fluxmq)
        commands = [word for word in completes(prefix, "") if not word.startswith("-")]
        check({"server", "status", "group", "format"} <= set(commands), "commands complete", commands)
        check(completes(prefix, "status", "--js") == ["--json"], "options complete")
        check(completes(prefix, "group", "re") == ["reset", "rewind"], "subcommands complete")
        check(completes(prefix, "consume", "--until-e") == ["--until-end"]
              and completes(prefix, "topic", "create", "--if") == ["--if-not-exists"], "their options complete")
        pages = [(prefix / f"share/man/man1/fluxmq-{c}.1").read_text().replace("\\-", "-") for c in commands]
        check(all(f"SYNOPSIS\n.nf\nfluxmq {c}" in page for c, page in zip(commands, pages, strict=True)),
              "each command has a man page")
        unit = (prefix / "lib/systemd/system/fluxmq.service").read_text()
        check(f"ExecStart={fluxmq} server" in unit, "the unit starts the installed binary")
        printed = output(fluxmq, "server", "--config", prefix / "share/fluxmq/server.properties", "--print-config")
        check("/var/lib/fluxmq/data" in printed, "the sample configuration is valid")
        monitoring = sorted(path.name for path in (prefix / "share/fluxmq/monitoring").iterdir())
        check(monitoring == ["alerts.yml", "dashboard.json"], "the alert rules and the dashboard are there", monitoring)
        manual(prefix / "share/doc/fluxmq")
        libraries(built, prefix / "share/doc/fluxmq/licenses")
