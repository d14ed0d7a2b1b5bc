"""The targets of a line, and how they are judged."""

import math
from dataclasses import dataclass

from bench.runner.figures import FIGURES, FLOOR, FLUXMQ, KAFKA, Cases, summary, values

CLIENT_BOUND = 0.95  # of the floor's rate
MET, MISSED, BOUND_BY_CLIENT, UNKNOWN = "met", "missed", "client-bound", "not measured"


@dataclass(frozen=True)
class Target:
    """A bound for one of fluxmq's figures: for its ratio to the case `reference`, or for the figure itself."""

    figure: str
    reference: str | None
    bound: float
    is_minimum: bool = False
    or_client_bound: bool = False
    is_difference: bool = False  # The bound is for what the figure adds to that of `reference`.
    variant: str = ""  # The target holds for the variants whose names begin with this.
    tie: "tuple[float, Target] | None" = None  # If the ratio is this close to 1, that other target decides.

    def text(self) -> str:
        bound = f"{FIGURES[self.figure]} at {'least' if self.is_minimum else 'most'} {self.bound:,.10g}"
        bound += f" {'above' if self.is_difference else '×'} {self.reference}" if self.reference else ""
        bound += f" (in a tie, {self.tie[1].text()})" if self.tie else ""
        return bound + (", or client-bound" if self.or_client_bound else "")

    def measured(self, cases: Cases) -> float | None:
        ours = summary(cases, FLUXMQ, self.figure)
        if ours is None or self.reference is None:
            return ours
        theirs = summary(cases, self.reference, self.figure)
        if self.is_difference:
            return None if theirs is None else ours - theirs
        if theirs == 0 and self.figure == "highest_rate":  # The other server kept the bound at no rate.
            return math.inf if ours else 0
        return ours / theirs if theirs else None

    def rounds(self, cases: Cases) -> list[float]:
        """What each round alone would have given."""
        ours = values(cases, FLUXMQ, self.figure)
        if self.reference is None:
            return ours
        pairs = zip(ours, values(cases, self.reference, self.figure), strict=False)
        return [a - b if self.is_difference else a / b for a, b in pairs if b]

    def verdict(self, cases: Cases) -> str:
        measured = self.measured(cases)
        if measured is None:
            return UNKNOWN
        if self.tie and abs(measured - 1) <= self.tie[0]:
            return self.tie[1].verdict(cases)
        if measured >= self.bound if self.is_minimum else measured <= self.bound:
            return MET
        if self.or_client_bound and Target("rate", FLOOR, CLIENT_BOUND, is_minimum=True).verdict(cases) == MET:
            return BOUND_BY_CLIENT
        return MISSED


KAFKAS_RATE = Target("rate", KAFKA, 1, is_minimum=True)
KAFKAS_READ_RATE = Target("consume_rate", KAFKA, 1, is_minimum=True)
KAFKAS_PACE = Target("rate", KAFKA, 0.99, is_minimum=True)  # On a schedule, the rates of two servers differ by chance.
