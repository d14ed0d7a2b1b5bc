"""A line is one measurement of the suite, with its method and its targets."""

from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from typing import Any

from bench.runner.figures import Cases
from bench.runner.session import Session
from bench.runner.targets import Target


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

    def targets_of(self, variant: str) -> list[Target]:
        return [target for target in self.targets if variant.startswith(target.variant)]
