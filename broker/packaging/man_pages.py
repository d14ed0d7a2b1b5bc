#!/usr/bin/env python3
"""man_pages.py [EMULATOR...] BINARY DIR -- writes a man page for fluxmq and for each of its commands.

The text is that of --help, so the two cannot disagree.
"""

import re
import subprocess
import sys
from pathlib import Path


def output(binary: list[str], *arguments: str) -> str:
    return subprocess.check_output([*binary, *arguments], text=True)


def escaped(text: str) -> str:
    text = text.replace("\\", r"\e").replace("-", r"\-").replace("`", r"\(ga").replace("'", r"\(aq")
    return re.sub(r"(?m)^\.", r"\\&.", text)


def paragraph(text: str) -> str:
    """An indented paragraph is a table or an example, and keeps its lines."""
    if re.search(r"(?m)^ ", text):
        return f".PP\n.nf\n{escaped(text)}\n.fi\n"
    return f".PP\n{escaped(text)}\n"


def subcommand_sections(binary: list[str], command: str) -> str:
    text = ""
    overview = output(binary, command, "--help")
    for name in re.findall(rf"(?m)^(?:Usage:| {{6}}) fluxmq {command} ([a-z][a-z-]*)", overview):
        parts = output(binary, command, name, "--help").strip().split("\n\n")
        text += f".SH {escaped(name.upper())}\n"
        text += "".join(paragraph(part) for part in parts if not part.startswith("Exit codes: "))
    return text


def page(name: str, summary: str, help_text: str, version: str, see_also: list[str], sections: str = "") -> str:
    usage = description = exit_status = ""
    for part in help_text.strip().split("\n\n"):
        if part.startswith("Usage: "):
            usage = escaped(re.sub(r"(?m)^.{7}", "", part))
        elif part.startswith("Exit codes: "):
            exit_status = ".SH EXIT STATUS\n" + paragraph(part.removeprefix("Exit codes: "))
        else:
            description += paragraph(part)
    others = ", ".join(rf"\fB{escaped(other)}\fR(1)" for other in see_also)
    return (f'.TH {name.upper()} 1 "" "fluxmq {version}" "fluxmq manual"\n'
            f".SH NAME\n{escaped(name)} \\- {escaped(summary)}\n"
            f".SH SYNOPSIS\n.nf\n{usage}\n.fi\n"
            f".SH DESCRIPTION\n{description}{sections}{exit_status}"
            f".SH SEE ALSO\n{others}\n")


def main(binary: list[str], folder: Path) -> None:
    version = output(binary, "--version").split()[1]
    overview = output(binary, "--help")
    commands = dict(re.findall(r"(?m)^  ([a-z-]+)  +(\S.*)$", overview))
    folder.mkdir(exist_ok=True)
    for command, summary in commands.items():
        name = f"fluxmq-{command}"
        text = page(name, summary, output(binary, command, "--help"), version, ["fluxmq"],
                    subcommand_sections(binary, command))
        (folder / f"{name}.1").write_text(text)
    text = page("fluxmq", "a message broker that speaks the Kafka protocol", overview, version,
                [f"fluxmq-{command}" for command in commands])
    (folder / "fluxmq.1").write_text(text)


if __name__ == "__main__":
    main(sys.argv[1:-1], Path(sys.argv[-1]))
