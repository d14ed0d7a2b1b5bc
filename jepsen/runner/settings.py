"""The user's settings: reads a server.properties, and asks fluxmq which of the keys it would ignore."""

import re
import subprocess
import tempfile
from collections.abc import Mapping
from pathlib import Path

UNKNOWN = "unknown key"
SECRET = re.compile(r"password|secret|jaas", re.IGNORECASE)


def parse_properties(text: str) -> list[tuple[str, str]]:
    """Reads Java's syntax. Escapes stay in the values, because the nodes read these from a properties file again."""
    settings = []
    lines = enumerate(text.removeprefix("\ufeff").splitlines(), 1)
    for number, raw in lines:
        line = raw.strip()
        if not line or line[0] in "#!":
            continue
        while (len(line) - len(line.rstrip("\\"))) % 2:
            line = line[:-1] + next(lines, (0, ""))[1].strip()
        match = re.fullmatch(r"([\w.-]+)(?:\s*[=:]\s*|\s+)(.*)", line)
        if not match:
            raise ValueError(f"line {number} is not of the form key=value")  # the line may hold a secret
        settings.append((match[1], match[2]))
    return settings


def ignored_keys(fluxmq: Path, settings: Mapping[str, str]) -> dict[str, str]:
    """Returns fluxmq's remark on each key that is unknown or has no effect.

    If fluxmq refuses the settings, the result is empty. The start of the nodes then reports the reason.
    """
    with tempfile.NamedTemporaryFile("w", encoding="utf-8", suffix=".properties") as f:
        f.writelines(f"{key}={value}\n" for key, value in settings.items())
        f.flush()
        shown = subprocess.run([fluxmq, "server", "--config", f.name, "--print-config"], stdin=subprocess.DEVNULL,
                               capture_output=True, text=True, errors="replace", check=False).stdout
    keys = list(settings)  # fluxmq hides some unknown keys, so the line number identifies them
    remarks = re.findall(rf"  # {re.escape(f.name)}:(\d+), ([^\n]*)", shown)
    return {keys[int(line) - 1]: remark for line, remark in remarks if UNKNOWN in remark or "no effect" in remark}


def for_report(settings: Mapping[str, str]) -> list[str]:
    """A report gets passed on, so it shows no secret."""
    return [f"{key}={'[hidden]' if SECRET.search(key + value) else value}" for key, value in settings.items()]
