"""What `cmake --install` installs: the binary, its man pages, completion, the unit and the sample."""

import argparse
import os
import re
import subprocess
import sys
import tempfile
from pathlib import Path

from tests.support.harness import checks
from tests.support.harness.checks import check


def output(*command):
    return subprocess.check_output(command, text=True, env={**os.environ, "LC_ALL": "C"})


def binary(path):
    elf = output("readelf", "-W", "--dynamic", "--program-headers", "--dyn-syms", path)
    needed = set(re.findall(r"Shared library: \[(.*)\]", elf))
    check("libc.so.6" in needed and all(re.match(r"lib[cm]\.so|ld-linux", n) for n in needed),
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


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--fluxmq", required=True, type=Path, help="the binary in the release build's folder")
    with tempfile.TemporaryDirectory() as folder:
        prefix = Path(folder)
        output("cmake", "--install", parser.parse_args().fluxmq.parent, "--prefix", prefix)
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
    return checks.finish()


if __name__ == "__main__":
    sys.exit(main())
