"""Runs `fluxmq lab` as a child process."""

from __future__ import annotations

import json
import os
import shutil
import subprocess
import tempfile
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from importlib import metadata
from typing import TYPE_CHECKING, Any, Literal

from .faults import Faults, duration

if TYPE_CHECKING:
    _Paths = str | os.PathLike[str] | list[str] | list[os.PathLike[str]]  # one for all input topics, or one for each


class LabError(Exception):
    """The lab has not started, has ended, or has refused a command."""


@dataclass(frozen=True)
class Verdict:
    """It is true only if it is valid, so `assert lab.check()` also fails if the verdict is unknown."""

    verdict: Literal["valid", "invalid", "unknown"]
    reasons: list[str]
    counts: dict[str, int | None] = field(repr=False)  # of each kind of anomaly
    report: dict[str, Any] = field(repr=False)  # what `fluxmq lab check --json` prints

    def __bool__(self) -> bool:
        return self.verdict == "valid"


def _installed_binary() -> str:
    """The wheel's own binary comes first, because its environment may not be on the PATH."""
    for distribution in metadata.distributions(name="fluxmq"):
        for file in distribution.files or []:
            if file.name == "fluxmq" and os.path.isfile(path := str(file.locate())):
                return path
    if found := shutil.which("fluxmq"):
        return found
    raise LabError("the program fluxmq is neither in this environment nor on the PATH")


def _flags(**values: object) -> list[str]:
    """A list repeats its option, and None omits it."""
    return [word for name, value in values.items() for item in (value if isinstance(value, list) else [value])
            if item is not None for word in ("--" + name.replace("_", "-"), str(item))]


def _reasons(printed: str) -> str:
    """If the runs for a reference are of no use, the lab prints their report."""
    try:
        return "; ".join(json.loads(printed)["reasons"])
    except (ValueError, KeyError, TypeError):
        return printed


def _as_list(words: Sequence[str] | None) -> list[str]:
    return [words] if isinstance(words, str) else list(words or ())


class Lab(Faults):
    """A running cluster on loopback. It ends with close(), with its `with` block, or with this process.

    The arguments are the options of `fluxmq lab up`.
    """

    def __init__(self, *, nodes: int = 3, topics: Sequence[str] = (), overrides: Mapping[str, object] | None = None,
                 faults: Sequence[str] = (), seed: int | None = None, input: Sequence[str] | None = None,
                 output: str | None = None, id: str | None = None, promise: str | None = None,
                 records: int | None = None, input_file: _Paths | None = None,
                 command: Sequence[str] = (), binary: str | os.PathLike[str] | None = None,
                 output_command: str | None = None, reset_command: str | None = None, reference: bool = False,
                 compare: Literal["records", "last"] | None = None, ignore_fields: Sequence[str] = (),
                 instances: int | None = None, skip_faults: Sequence[str] = (), settle: float | None = None,
                 input_schema: _Paths | None = None, dead_letter: str | None = None) -> None:
        self.binary = os.fspath(binary or _installed_binary())
        options = _flags(nodes=nodes, topic=_as_list(topics), faults=",".join(_as_list(faults)) or None, seed=seed,
                         override=[f"{key}={value}" for key, value in (overrides or {}).items()],
                         input=_as_list(input), output=output, id=id, promise=promise, records=records,
                         input_file=input_file, output_command=output_command, reset_command=reset_command,
                         compare=compare, ignore_field=_as_list(ignore_fields), instances=instances,
                         skip_faults=",".join(_as_list(skip_faults)) or None, settle=duration(settle),
                         input_schema=input_schema, dead_letter=dead_letter)
        options += ["--reference"] if reference else []
        self._log = tempfile.TemporaryFile()
        # However this process ends, the kernel closes the lab's stdin.
        self._process = subprocess.Popen(
            [self.binary, "lab", "up", "--json", "--foreground", "--until-stdin-closes", *options,
             *(["--", *_as_list(command)] if command else [])],
            stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=self._log, text=True)
        try:
            ready = self._wait_until_ready()
        except BaseException:
            self.close()
            raise
        self.pid = self._process.pid
        self.directory: str = ready["dir"]
        self.bootstrap_servers: str = ready["bootstrap_servers"]
        self.schema_registry_url: str = ready["schema_registry_url"]

    def _wait_until_ready(self) -> Any:
        assert self._process.stdout
        line = self._process.stdout.readline()
        if '"bootstrap_servers"' not in line:
            rest = self._process.stdout.read()  # communicate() would skip what readline() has buffered.
            self._process.wait()
            raise LabError(f"the lab has not started: {self.log()}{_reasons(line + rest)}".strip())
        return json.loads(line)

    def __enter__(self) -> Lab:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def close(self) -> None:
        """Stops the nodes, and deletes their data."""
        if self._log.closed:
            return
        with self._log, self._process:
            self._process.terminate()  # A forked child may keep stdin open.
            self._process.wait()

    @property
    def environment(self) -> dict[str, str]:
        """The variables that lead an application to this lab."""
        return {"KAFKA_BOOTSTRAP_SERVERS": self.bootstrap_servers, "SCHEMA_REGISTRY_URL": self.schema_registry_url,
                "FLUXMQ_LAB": self.directory}

    def log(self) -> str:
        """What the running lab and its `command` have printed."""
        if self._log.closed:
            return ""
        descriptor = self._log.fileno()
        return os.pread(descriptor, os.fstat(descriptor).st_size, 0).decode(errors="replace")

    def _run(self, verb: str, *words: str) -> subprocess.CompletedProcess[str]:
        return subprocess.run([self.binary, "lab", verb, "--dir", self.directory, *words], stdin=subprocess.DEVNULL,
                              capture_output=True, encoding="utf-8", errors="replace", check=False)

    def fault(self, text: str) -> None:
        done = self._run("fault", text)
        if done.returncode:
            raise LabError((done.stderr or done.stdout).strip())

    def check(self, *, input: Sequence[str] | None = None, output: str | None = None, id: str | None = None,
              promise: str | None = None, report: str | os.PathLike[str] | None = None,
              deadline: float | None = None, output_command: str | None = None,
              settle: float | None = None, dead_letter: str | None = None) -> Verdict:
        """Ends all faults, waits up to `deadline` seconds for the application to catch up, and checks its output.

        The directory `report` gets the timeline and JUnit XML.
        """
        done = self._run("check", "--json", *_flags(
            input=_as_list(input), output=output, output_command=output_command, id=id, promise=promise, report=report,
            deadline=duration(deadline), settle=duration(settle), dead_letter=dead_letter))
        result = json.loads(done.stdout or "{}")
        if "verdict" not in result:
            raise LabError((done.stderr or done.stdout).strip())
        return Verdict(result["verdict"], result["reasons"], (result["check"] or {}).get("counts", {}), result)
