"""The figures that a line can have, and the targets for them."""

import statistics
from dataclasses import dataclass

from bench.runner.session import FLOOR, FLUXMQ, Cases

FIGURES = {
    "rate": "records/s",
    "slowest_second": "records in the slowest second",
    "mb_per_s": "MB/s",
    "cpu_per_gb": "CPU s per GB",
    "cpu_per_record": "CPU µs per record",
    "client_cpu_per_record": "producers' CPU µs per record",
    "p50": "p50 in ms",
    "p99": "p99 in ms",
    "rss_mb": "resident MB",
    "device_kb": "KB to the device per record",
    "device_mb_per_s": "MB/s to the device",
    "from_disk": "% read from the disk",
    "reader_mb_per_s": "cold reader's MB/s",
    "start_s": "start in s",
    "start_cpu_s": "CPU s of the start",
    "stop_s": "clean stop in s",
    "client_cores": "cores of the producers",
    "broker_cores": "cores of the broker",
    "consumer_cores": "cores of the checking consumer",
    "idle_cores": "idle cores",
}
CLIENT_BOUND = 0.95  # of the floor's rate
MET, MISSED, BOUND_BY_CLIENT, UNKNOWN = "met", "missed", "client-bound", "not measured"


def values(cases: Cases, case: str, figure: str) -> list[float]:
    return [figures[figure] for figures in cases.get(case, []) if figure in figures]


def median(cases: Cases, case: str, figure: str) -> float | None:
    found = values(cases, case, figure)
    return statistics.median(found) if found else None


def number(value: float | None) -> str:
    """Three significant digits."""
    if value is None:
        return ""
    rounded = float(f"{value:.3g}")
    if rounded >= 100 or rounded == 0:
        return f"{rounded:,.0f}"
    return f"{rounded:#.3g}" if rounded >= 0.1 else f"{rounded:.3f}"


@dataclass(frozen=True)
class Target:
    """A bound for fluxmq's median of a figure: for its ratio to the case `reference`, or for the figure itself."""

    figure: str
    reference: str | None
    bound: float
    is_minimum: bool = False
    or_client_bound: bool = False

    def text(self) -> str:
        bound = f"at {'least' if self.is_minimum else 'most'} {self.bound:,.10g}"
        bound += f" × {self.reference}" if self.reference else ""
        return bound + (", or client-bound" if self.or_client_bound else "")

    def measured(self, cases: Cases) -> float | None:
        ours = median(cases, FLUXMQ, self.figure)
        if ours is None or self.reference is None:
            return ours
        theirs = median(cases, self.reference, self.figure)
        return ours / theirs if theirs else None

    def rounds(self, cases: Cases) -> list[float]:
        """What each round alone would have given."""
        ours = values(cases, FLUXMQ, self.figure)
        if self.reference is None:
            return ours
        return [a / b for a, b in zip(ours, values(cases, self.reference, self.figure), strict=False) if b]

    def verdict(self, cases: Cases) -> str:
        measured = self.measured(cases)
        if measured is None:
            return UNKNOWN
        if measured >= self.bound if self.is_minimum else measured <= self.bound:
            return MET
        if self.or_client_bound and Target("rate", FLOOR, CLIENT_BOUND, is_minimum=True).verdict(cases) == MET:
            return BOUND_BY_CLIENT
        return MISSED
