"""Decides which of the cases that fluxmq ran beside may be published."""

from dataclasses import replace

from bench.lines import bulk, failover, ordinary
from bench.report.results import Result, Results
from bench.runner import search
from bench.runner.figures import BASELINE, FLUXMQ, KAFKA, MIRROR_MAKER, MIRROR_MAKER_ALONE, Cases, summary, values

COMPILER_SHARE = 0.1  # A JVM whose JIT compiler takes more of its CPU time is not warm.
QUEUED_MS = 50  # A median latency above this means that requests piled up.
COUNTS = ("device_per_byte", "device_ios")  # These need no warm JVM: a slow server only gets larger batches.
LATENCIES = ("p50", "p99", "p999")
# On few cores, the compilers of three JVMs never rest under these loads, so a long warm-up must do.
LONG_WARM_UP = {*ordinary.LINES, *ordinary.PRODUCTION_LINES, *bulk.BULK}
NEWLY_STARTED = ("scale-start", "scale-idle")  # No warm-up applies to these.
STALLED_MS = 1000  # With such a pause before the fault, a failover's pause would measure an overload.


def is_warm(cases: Cases, case: str) -> bool:
    share = summary(cases, case, "compiler_share")
    return share is not None and share <= COMPILER_SHARE


def fell_behind(name: str, cases: Cases, case: str) -> bool:
    """Whether a server of a line in LONG_WARM_UP missed the schedule, or let records queue, in any round."""
    bound_ms = QUEUED_MS + (ordinary.LINGER_MS if name in ordinary.PRODUCTION_LINES else 0)
    return 0 in values(cases, case, "kept_up") or any(p50 > bound_ms for p50 in values(cases, case, "p50"))


def is_comparable(name: str, result: Result, kafka_case: str) -> bool:
    """Whether Kafka ran as many rounds as fluxmq, and had the warm-up that its line needs.

    The result of a search for its highest rate is never shown, because pauses of JVMs that lack cores decide it."""
    cases = result.cases
    if len(cases[kafka_case]) != len(cases.get(kafka_case.replace(KAFKA, FLUXMQ, 1), [])):
        return False
    if values(cases, kafka_case, "highest_rate"):
        return False
    if name in LONG_WARM_UP:
        return bool(result.options["warm"] >= ordinary.WARM_S)
    if name in failover.LINES:
        return all(0 < gap_ms <= STALLED_MS for gap_ms in values(cases, kafka_case, "usual_gap_ms"))
    if name in NEWLY_STARTED:
        return True
    return is_warm(cases, kafka_case) and (summary(cases, kafka_case, "p50") or 0) <= QUEUED_MS


def caveats(shown: Results, with_latency: bool = True) -> list[str]:
    """What a reader must know to judge these publishable results. `with_latency` explains a missing latency."""
    runs, sentences = {name: result for name, result in shown.items() if name in LONG_WARM_UP}, []
    of_kafka = [(r, case) for r in runs.values() for case in r.cases if case.startswith(KAFKA)]
    if of_kafka:
        warm_s = min(r.options["warm"] for r, _ in of_kafka)
        sentences.append(f"Before its rate, CPU time and latency were measured, Kafka got a warm-up of {warm_s:g} s "
                         "or more.")
        share = max(summary(r.cases, case, "compiler_share") or 0 for r, case in of_kafka)
        if share > COMPILER_SHARE:
            sentences.append(f"Its JIT compiler still took up to {100 * share:.0f} % of its CPU time. That time is not "
                             "counted, but it can lower the rate and raise the latency.")
    if with_latency and any(values(r.cases, c, "kept_up") and not values(r.cases, c, "p99") for r, c in of_kafka):
        sentences.append("Where Kafka fell behind in a round, its latency is left out.")
    for name, r in runs.items():
        if any(fell_behind(name, r.cases, case) for case in r.cases if case.startswith(FLUXMQ)):
            sentences.append("fluxmq fell behind in at least one round.")
        if summary(r.cases, FLUXMQ, "highest_rate") == 0:
            sentences.append(f'"None" means that the p99 was too high even at {search.LOWEST} records/s.')
    return sentences


def publishable(results: Results) -> Results:
    """The results without the older release, a Kafka that is not comparable, and a MirrorMaker 2 that is not warm.

    Such a Kafka keeps only its COUNTS. A Kafka that fell behind has no latencies, because they measure its queue."""

    def kept(name: str, result: Result) -> Cases:
        cases = result.cases
        counts = {case: [{f: r[f] for f in COUNTS if f in r} for r in rounds] for case, rounds in cases.items()
                  if case.startswith(KAFKA) and values(cases, case, COUNTS[0])}
        return counts | {
            case: [{figure: value for figure, value in r.items() if figure not in LATENCIES} for r in rounds]
            if case.startswith(KAFKA) and name in LONG_WARM_UP and fell_behind(name, cases, case) else rounds
            for case, rounds in cases.items()
            if not case.startswith(BASELINE) and (not case.startswith(KAFKA) or is_comparable(name, result, case))
            and (not case.startswith((MIRROR_MAKER, MIRROR_MAKER_ALONE)) or is_warm(cases, case))
        }

    return {name: replace(result, cases=kept(name, result)) for name, result in results.items()}
