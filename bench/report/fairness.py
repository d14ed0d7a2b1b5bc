"""Decides which of the cases that fluxmq ran beside may be published."""

from dataclasses import replace

from bench.report.results import Results
from bench.runner.figures import BASELINE, FLUXMQ, KAFKA, MIRROR_MAKER, MIRROR_MAKER_ALONE, Cases, summary

COMPILER_SHARE = 0.1  # A JVM whose JIT compiler takes more of its CPU time is not warm.
QUEUED_MS = 50  # A median latency above this means that requests piled up.


def is_warm(cases: Cases, case: str) -> bool:
    share = summary(cases, case, "compiler_share")
    return share is not None and share <= COMPILER_SHARE


def is_comparable(cases: Cases, kafka_case: str) -> bool:
    """Whether Kafka is known to have been warm, kept up with the load, and ran as many rounds as fluxmq."""
    kept_up = (summary(cases, kafka_case, "p50") or 0) <= QUEUED_MS
    has_all_rounds = len(cases[kafka_case]) == len(cases.get(kafka_case.replace(KAFKA, FLUXMQ, 1), []))
    return is_warm(cases, kafka_case) and kept_up and has_all_rounds


def publishable(results: Results) -> Results:
    """The results without the older release, a Kafka that is not comparable, and a MirrorMaker 2 that is not warm."""

    def kept(cases: Cases) -> Cases:
        return {
            case: rounds
            for case, rounds in cases.items()
            if not case.startswith(BASELINE) and (not case.startswith(KAFKA) or is_comparable(cases, case))
            and (not case.startswith((MIRROR_MAKER, MIRROR_MAKER_ALONE)) or is_warm(cases, case))
        }

    return {name: replace(result, cases=kept(result.cases)) for name, result in results.items()}
