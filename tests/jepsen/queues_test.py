"""The checker of share groups accepts a correct record, and finds each planted anomaly."""

import pytest

from jepsen.checker import edn, observations
from jepsen.checker.findings import Findings
from jepsen.checker.queues import DELIVERY_LIMIT

VALUE = 99


def write(kind="ok", value=VALUE, **more):
    return "queue-write", {"type": edn.Keyword(kind), "partition": "t-0", "values": [value], **more}


def poll(value=VALUE, count=1, epoch=1, invoked=10):
    return "queue-poll", {"group": "g", "records": [[value, value, count]], "epoch": epoch, "invoked": invoked}


def finish(kind="ok", value=VALUE, epoch=1, time=20):
    return "queue-ack", {"type": edn.Keyword(kind), "group": "g", "values": [value], "epoch": epoch, "time": time}


def end(*left, group="g"):
    return "queue-end", {"group": group, "left": dict.fromkeys(left, "its lag is 1")}


def judge(*events, finished=10):
    findings = Findings()
    events = [*(event(value=value) for value in range(finished) for event in (write, poll, finish)), *events]
    lines = [edn.dumps(edn.keyword_map(f=edn.Keyword(f), **fields)).encode() for f, fields in events]
    observed = observations.check(lines, findings)
    return " ".join(sorted(findings.counts)) or ("unknown" if observed.incomplete else "valid")


CASES = {
    "accepted": ("valid", [write(), poll(), finish()]),
    "delivered before its write is recorded": ("valid", [poll(), finish(), write("info")]),
    "perhaps never written": ("valid", [write("info")]),
    "aborted and left out": ("valid", [write("fail")]),
    "compacted away": ("valid", [write(replaceable=[VALUE])]),
    "out of deliveries": ("valid", [write(), poll(count=DELIVERY_LIMIT)]),
    "again after an unknown outcome": ("valid", [write(), poll(), finish("info"), poll(invoked=30)]),
    "fetched before the confirmation": ("valid", [write(), poll(), finish(), poll(invoked=19)]),
    "again from a former leader": ("valid", [write(), poll(), finish(), poll(epoch=0, invoked=30)]),
    "again from an unknown leader": ("valid", [write(), poll(), finish(), poll(epoch=None, invoked=30)]),
    "again from the same leader": ("lost-acknowledgement", [write(), poll(), finish(), poll(invoked=21)]),
    "finished twice": ("lost-acknowledgement", [write(), poll(), finish(), poll(epoch=2, invoked=30),
                                                finish(epoch=2, time=40)]),
    "confirmed by a former leader": ("lost-acknowledgement", [write(), poll(epoch=2), poll(invoked=15), finish()]),
    "never delivered": ("skipped-record", [write()]),
    "never delivered again": ("skipped-record", [write(), poll(count=DELIVERY_LIMIT - 1)]),
    "passed after a refusal": ("skipped-record", [write(), poll(), finish("fail")]),
    "finished only by another group": ("skipped-record", [end(group="other")]),
    "aborted": ("aborted-delivery", [poll(), write("fail")]),
    "invented": ("phantom-read", [poll()]),
}


def test_verdicts():
    assert {name: judge(*events, end()) for name, (_, events) in CASES.items()} == {
        name: expected for name, (expected, _) in CASES.items()}


def test_a_stuck_partition_hides_no_skip_in_another():
    assert judge(write(), end("t-0")) == "stuck-queue"
    assert judge(write(), end("t-1")) == "skipped-record stuck-queue"


@pytest.mark.parametrize("events, finished", [([], 10), ([end()], 9), ([write()], 0)])
def test_too_little_proves_nothing(events, finished):
    assert judge(*events, finished=finished) == "unknown"
