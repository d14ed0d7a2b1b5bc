"""A line is one measurement of the suite, with its method and its targets."""

from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from typing import Any

from bench.runner.figures import BASELINE, Cases, higher_is_better
from bench.runner.session import Session
from bench.runner.targets import Target

TOLERANCE = 0.05  # of --against


@dataclass(frozen=True)
class Line:
    title: str  # The title and the method may name options, as in {idle}.
    method: str
    measure: Callable[[Session], Cases]
    options: Mapping[str, Any]  # those that the line takes, with their defaults
    shown: Sequence[str]  # its main figures, which the docs show
    targets: Sequence[Target] = ()
    shared_nodes: int = 0  # It uses Session.shared_servers() with that many nodes.
    release: int | None = None  # Without --baseline, its baseline is the last release of this feature level.
    relative_to: str = ""  # The docs show only the ratios of its figures to those of this case.
    untimed: tuple[str, ...] = ()  # A variant whose name contains one of these does a fixed amount of work.

    def targets_of(self, variant: str, against: bool = False) -> list[Target]:
        if against and self.shown:
            return [Target(f, BASELINE, 1 - TOLERANCE, is_minimum=True) if higher_is_better(f)
                    else Target(f, BASELINE, 1 + TOLERANCE) for f in self.shown if not f.startswith("max_")]
        return [target for target in self.targets if variant.startswith(target.variant)]
