"""The JSON file of results. It has one entry for each line, so a line can be repeated alone."""

import json
import re
from dataclasses import asdict, dataclass, field
from pathlib import Path
from typing import Any

from bench.lines.catalog import LINES
from bench.runner.figures import Cases
from bench.runner.machine import ROOT
from bench.runner.timeline import Timeline

PUBLISHED = ROOT / "bench" / "results.json"
OF_LAST_RUN = ROOT / "build" / "bench" / "results.json"


@dataclass
class Result:
    version: str
    machine: str
    date: str
    options: dict[str, Any]
    command: str = ""
    method: str = ""
    took_s: float = 0
    stolen_cores: float = 0
    error: str | None = None
    records_checked: int = 0
    cases: Cases = field(default_factory=dict)
    per_second: list[int] = field(default_factory=list)
    timeline: Timeline = field(default_factory=dict)


Results = dict[str, Result]


def title(name: str, result: Result) -> str:
    return LINES[name].title.format(**result.options)


def load(path: Path) -> Results:
    stored = json.loads(path.read_text()) if path.exists() else {}
    return {name: Result(**stored[name]) for name in LINES if name in stored}


def merge_into(path: Path, new: Results) -> Results:
    """Replaces these lines in the file and keeps the others. Returns all of them."""
    merged = load(path) | new
    text = json.dumps({name: asdict(merged[name]) for name in LINES if name in merged}, indent=1)
    text = re.sub(r"\[[-+\d\s.,e]+\]|\{[^{}\[\]]+\}", lambda flat: " ".join(flat.group().split()), text)
    path.parent.mkdir(parents=True, exist_ok=True)
    unfinished = path.with_suffix(".new")
    unfinished.write_text(text + "\n")
    unfinished.replace(path)
    return load(path)
