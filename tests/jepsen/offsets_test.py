"""A committed offset may go back to where a log has lost its end, and nowhere else."""

from types import SimpleNamespace

import pytest

from jepsen.checker import edn, observations
from jepsen.checker.findings import Findings
from jepsen.runner.log_losses import LogLosses
from jepsen.workloads.load import KEYS

REGRESSION, INVENTED = "committed-offset-regression", "committed-offset-invented"


def commit(offset, time, kind="ok"):
    return "commit", {"type": edn.Keyword(kind), "group": "g", "offsets": {0: offset}, "time": time}


def read(offset, time):
    return "committed", {"group": "g", "offsets": {0: offset}, "invoked": time - 1, "time": time}


def loss(*offsets, key=0, invoked=100):
    return "log-loss", {"key": key, "offsets": list(offsets), "invoked": invoked, "time": invoked + 50}


BEFORE = [commit(30, 10), commit(80, 20), read(80, 30)]
GONE_ON = [loss(40, 50), read(50, 160), commit(60, 170), read(60, 180)]

CASES = {
    "to the end": ([loss(40, 50), read(50, 160)], []),
    "to the high watermark": ([loss(40, 50), read(40, 160)], []),
    "before the runner sees the loss": ([read(50, 120), loss(40, 50)], []),
    "a late commit is stored as the end": ([loss(40, 50), commit(90, 160), read(50, 170)], []),
    "a consumer goes on from there": ([*GONE_ON, commit(70, 190), read(70, 200)], []),
    "a consumer starts again": ([loss(40, 50), read(50, 160), commit(5, 170), read(5, 180)], []),
    "a second loss": ([*GONE_ON, loss(55, invoked=200), read(55, 260)], []),
    "a second loss gives up the first one's records": ([*GONE_ON, loss(70, invoked=200), read(50, 260)], []),
    "without a loss": ([read(50, 160)], [INVENTED, REGRESSION]),
    "a loss of another key": ([loss(40, 50, key=1), read(50, 160)], [INVENTED, REGRESSION]),
    "before the fault": ([read(50, 90), loss(40, 50)], [INVENTED, REGRESSION]),
    "beside the end": ([loss(40, 50), read(49, 160)], [INVENTED, REGRESSION]),
    "to an earlier commit": ([loss(40, 50), read(30, 160)], [REGRESSION]),
    "to nothing": ([loss(40, 50), read(-1, 160)], [REGRESSION]),
    "to the end once more": ([*GONE_ON, read(50, 190)], [REGRESSION]),
    "a commit after the loss is lost": ([*GONE_ON, commit(70, 190), read(60, 200)], [REGRESSION]),
}


@pytest.mark.parametrize(("events", "expected"), CASES.values(), ids=CASES)
def test_an_offset_goes_back(events, expected):
    findings = Findings()
    lines = [edn.dumps(edn.keyword_map(f=edn.Keyword(f), **fields)).encode() for f, fields in BEFORE + events]
    observations.check(lines, findings)
    assert sorted(name for name, count in findings.counts.items() if count) == expected


def test_each_whole_line_of_a_log_is_recorded_once(tmp_path):
    def line(topic, end, confirmed=""):
        return (f"INFO node: {topic}-{KEYS[1][1]} may have lost the end of its log, which now ends at {end}, with the "
                f"high watermark 40{confirmed}. Groups that have read further go back to one of these offsets\n")

    seen, log = [], tmp_path / "node-1.log"
    losses = LogLosses(SimpleNamespace(observe=lambda f, **fields: seen.append((f, fields))))
    text = line(KEYS[1][0], 50) + line("other", 60) + line(KEYS[1][0], 70, ". Its records are confirmed up to 45")
    for since_ns, size in enumerate((text.rindex("40") + 1, len(text), len(text))):
        log.write_text(text[:size])
        losses.record([log, tmp_path / "missing.log"], since_ns)
    assert seen == [("log-loss", {"key": 1, "offsets": [40, 50], "invoked": 0}),
                    ("log-loss", {"key": 1, "offsets": [45, 70], "invoked": 1})]
