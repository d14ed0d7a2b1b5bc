"""The benchmark suite notices lost and changed records, judges targets correctly, and agrees with the docs.

No speed is measured here. The floor and the load generators must have been built beside --fluxmq.
"""

import argparse
import sys
import tempfile
from contextlib import closing
from dataclasses import replace
from pathlib import Path

from bench.suite import publish, report, results
from bench.suite.clients import Failed
from bench.suite.lines import LINES
from bench.suite.session import FLOOR, FLUXMQ, KAFKA, Options, Session
from bench.suite.targets import BOUND_BY_CLIENT, MET, MISSED, UNKNOWN, Target
from tests.support.harness import checks


def fails_read_back(server, fault):
    """Writes records, applies fault(server, topic), and returns whether the suite then reports a failure."""
    try:
        with server.topic(2) as topic:
            server.produce(topic, 60, mb=1, size=1000, batch=40, connections=2, partitions=2)
            fault(server, topic)
    except Failed:
        return True
    return False


def acknowledge_elsewhere(server, topic):
    with server.topic() as other:
        topic.add(server.produce(other, 60, mb=1, size=1000, batch=500))


def store_unacknowledged(server, topic):
    server.clients.produce(server.first.port, topic.name, 60, mb=1, size=1000, batch=500)


def acknowledge_other_value(_server, topic):
    topic.add({"records": 0, "digest": 2})


def damage_files(server, topic):
    for path in server.files(topic):
        with open(path, "r+b") as f:
            f.seek(1000)
            f.write(b"not what was sent")


def check_read_back(session):
    for server in session.single_nodes(FLUXMQ, FLOOR):
        is_intact = not fails_read_back(server, lambda *_: None)
        checks.check(is_intact and server.records_checked == 1000, f"all records of {server.name} are read back")
    (floor,) = session.single_nodes(FLOOR)
    for what, fault in (
        ("lost records", acknowledge_elsewhere),
        ("additional records", store_unacknowledged),
        ("another value", acknowledge_other_value),
        ("a damaged batch", damage_files),
    ):
        checks.check(fails_read_back(floor, fault), f"the read-back notices {what}")


def check_verdicts():
    cases = {name: [{"rate": rate}, {"rate": rate}, {"rate": 1}] for name, rate in ((FLUXMQ, 120), (KAFKA, 100))}
    faster = Target("rate", KAFKA, 1.5, is_minimum=True, or_client_bound=True)
    for target, floor_rate, verdict in (
        (Target("rate", KAFKA, 1.2, is_minimum=True), 200, MET),
        (Target("rate", KAFKA, 1.1), 200, MISSED),
        (Target("rate", None, 121), 200, MET),
        (Target("rate", "an absent case", 1), 200, UNKNOWN),
        (faster, 125, BOUND_BY_CLIENT),
        (faster, 130, MISSED),
    ):
        found = target.verdict(cases | {FLOOR: [{"rate": floor_rate}]})
        checks.check(found == verdict, f"120 beside Kafka's 100 and the floor's {floor_rate}, {target.text()}", found)


def check_fairness():
    tail = results.load(publish.PUBLISHED)["tail"]
    for what, rounds, is_shown in (
        ("is warm and keeps up", [{"p50": 7.77, "compiler_share": 0.05}] * 3, True),
        ("still compiles", [{"p50": 7.77, "compiler_share": 0.2}] * 3, False),
        ("queues requests", [{"p50": 777}] * 3, False),
        ("ran fewer rounds", [{"p50": 7.77}], False),
    ):
        run = {"tail": replace(tail, cases={FLUXMQ: [{"p50": 1.11}] * 3, KAFKA: rounds})}
        for block in ("headline", "latency"):
            text = report.BLOCKS[block](run)
            is_right = "1.11" in text and ("77" in text) == is_shown
            checks.check(is_right, f"the {block} table {'shows' if is_shown else 'omits'} a Kafka that {what}", text)


def check_docs():
    shown = {load.line for load in report.BY_BYTES + report.BY_RECORDS + report.PACED + report.STARTS}
    checks.check(shown == set(LINES), "every line has a row in the docs", shown ^ set(LINES))
    published = results.load(publish.PUBLISHED)
    for page in publish.PAGES:
        text = page.read_text()
        is_current = publish.rendered(text, published) == text != publish.rendered(text, {})
        checks.check(is_current, f"{page.name} has the published results", "run ./dev bench publish")


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--fluxmq", required=True, type=Path)
    binary = parser.parse_args().fluxmq.resolve()
    sizes = dict.fromkeys(("rounds", "seconds", "warm", "sustain", "idle", "spread", "many"), 1)
    options = Options(str(binary), binary.parent, kafka=None, baseline=None, **sizes)
    with tempfile.TemporaryDirectory() as work, closing(Session(options, Path(work))) as session:
        check_read_back(session)
    check_verdicts()
    check_fairness()
    check_docs()
    return checks.finish()


if __name__ == "__main__":
    sys.exit(main())
