"""What the checks have found: a count of each anomaly, and its first examples."""

from collections import Counter
from dataclasses import dataclass, field

EXAMPLES_MAX = 10

# Kafka's protocol permits these, so they never make a run invalid.
HARMLESS = frozenset({"int-send-skip", "G0", "redelivery"})


@dataclass
class Example:
    text: str
    lines: list[int]  # of history.edn


@dataclass
class Findings:
    counts: Counter[str] = field(default_factory=Counter)
    examples: dict[str, list[Example]] = field(default_factory=dict)

    def add(self, name: str, text: str, *lines: int) -> None:
        self.counts[name] += 1
        if self.counts[name] <= EXAMPLES_MAX:
            self.examples.setdefault(name, []).append(Example(text, sorted(set(lines))))
