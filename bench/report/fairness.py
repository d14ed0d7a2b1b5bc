"""Decides which of the cases that fluxmq ran beside may be published."""

from dataclasses import replace

from bench.report.results import Results
from bench.runner.figures import BASELINE, FLUXMQ, KAFKA, Cases, summary

COMPILER_SHARE = 0.1  # A JVM whose JIT compiler takes more of its CPU time is not warm.
QUEUED_MS = 50  # A median latency above this means that requests piled up.


def is_comparable(cases: Cases, kafka_case: str) -> bool:
    """Whether Kafka is known to have been warm, kept up with the load, and ran as many rounds as fluxmq."""
    share = summary(cases, kafka_case, "compiler_share")
    is_warm = share is not None and share <= COMPILER_SHARE
    kept_up = (summary(cases, kafka_case, "p50") or 0) <= QUEUED_MS
    return is_warm and kept_up and len(cases[kafka_case]) == len(cases.get(kafka_case.replace(KAFKA, FLUXMQ, 1), []))


def publishable(results: Results) -> Results:
    """The results without the older release, and without Kafka wherever it is not comparable."""

    def kept(cases: Cases) -> Cases:
        return {
            case: rounds
            for case, rounds in cases.items()
            if not case.startswith(BASELINE) and (not case.startswith(KAFKA) or is_comparable(cases, case))
        }

    return {name: replace(result, cases=kept(result.cases)) for name, result in results.items()}
