"""Decides which of the cases that fluxmq ran beside may be published."""

from dataclasses import replace

from bench.lines import ordinary
from bench.report.results import Result, Results
from bench.runner import search
from bench.runner.figures import BASELINE, FLUXMQ, KAFKA, MIRROR_MAKER, MIRROR_MAKER_ALONE, Cases, summary, values

COMPILER_SHARE = 0.1  # A JVM whose JIT compiler takes more of its CPU time is not warm.
QUEUED_MS = 50  # A median latency above this means that requests piled up.
COUNTS = ("device_per_byte", "device_ios")  # These need no warm JVM: a slow server only gets larger batches.
KEYED = ordinary.LINES | ordinary.PRODUCTION_LINES


def is_warm(cases: Cases, case: str) -> bool:
    share = summary(cases, case, "compiler_share")
    return share is not None and share <= COMPILER_SHARE


def is_comparable(name: str, result: Result, kafka_case: str) -> bool:
    """Whether Kafka is known to have been warm, kept up with the load, and ran as many rounds as fluxmq.

    With keyed records, how well it keeps up is the result. It is shown after a full warm-up, with its caveats().
    Its highest rate is never shown, because pauses of JVMs that lack cores decide that search."""
    cases = result.cases
    if len(cases[kafka_case]) != len(cases.get(kafka_case.replace(KAFKA, FLUXMQ, 1), [])):
        return False
    if values(cases, kafka_case, "highest_rate"):
        return False
    if name in KEYED:
        return bool(result.options["warm"] >= ordinary.WARM_S)
    return is_warm(cases, kafka_case) and (summary(cases, kafka_case, "p50") or 0) <= QUEUED_MS


def caveats(shown: Results) -> list[str]:
    """What a reader must know to judge these results with keyed records."""
    runs, sentences = [result for name, result in shown.items() if name in KEYED], []
    if beside := [result for result in runs if KAFKA in result.cases]:
        sentences.append(f"Kafka first got keyed records for at least {min(r.options['warm'] for r in beside):g} s.")
        share = max(summary(r.cases, KAFKA, "compiler_share") or 0 for r in beside)
        if share > COMPILER_SHARE:
            sentences.append(f"Its JIT compiler still took up to {100 * share:.0f} % of its CPU time. That time is not "
                             "counted, but it can raise the latency.")
    for case in (FLUXMQ, KAFKA):
        if any(0 in values(r.cases, case, "kept_up") for r in runs):
            sentences.append(f"{case} fell behind in at least one round.")
        if any(summary(r.cases, case, "highest_rate") == 0 for r in runs):
            sentences.append(f'"None" means that the p99 was too high even at {search.LOWEST} records/s.')
    if any(values(r.cases, FLUXMQ, "highest_rate") for r in runs):
        sentences.append("The highest rate depends greatly on the machine and on its other load.")
    return sentences


def publishable(results: Results) -> Results:
    """The results without the older release, a Kafka that is not comparable, and a MirrorMaker 2 that is not warm.

    Such a Kafka keeps only its COUNTS."""

    def kept(name: str, result: Result) -> Cases:
        cases = result.cases
        counts = {case: [{figure: r[figure] for figure in COUNTS} for r in rounds] for case, rounds in cases.items()
                  if case.startswith(KAFKA) and values(cases, case, COUNTS[0])}
        return counts | {
            case: rounds
            for case, rounds in cases.items()
            if not case.startswith(BASELINE) and (not case.startswith(KAFKA) or is_comparable(name, result, case))
            and (not case.startswith((MIRROR_MAKER, MIRROR_MAKER_ALONE)) or is_warm(cases, case))
        }

    return {name: replace(result, cases=kept(name, result)) for name, result in results.items()}
