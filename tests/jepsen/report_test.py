"""report.html shows each anomaly with its operations, and keeps all text as text.

    ./dev test jepsen/report
"""

import re
import tempfile
import unittest
from html.parser import HTMLParser
from pathlib import Path

from jepsen.check import NO_OBSERVATIONS, check_file
from jepsen.checker import edn, observations
from jepsen.checker.history import History, NemesisEvent
from jepsen.report import plots, report
from tests.jepsen.checker_test import A, B, K, op, poll, send
from tests.jepsen.histories import correct, event, lines

MARKUP = '</title></pre></svg><script>alert("x")</script><img src=x>'


class Page(HTMLParser):
    def __init__(self, source):
        super().__init__()
        self.tags, self.text = set(), ""
        self.feed(source)

    def handle_starttag(self, tag, attributes):
        self.tags.add(tag)

    def handle_data(self, data):
        self.text += data


def page_of(events, observations=()):
    with tempfile.TemporaryDirectory() as name:
        folder = Path(name)
        (folder / "history.edn").write_bytes(b"\n".join(lines(events)))
        (folder / "observations.edn").write_text("\n".join(observations))
        return Page(report.write_report(folder, *check_file(folder)).read_text())


class Report(unittest.TestCase):
    def test_an_anomaly_is_shown_with_its_operations(self):
        page = page_of([*op(A, send(K, 0, 1), kind="fail"), *op(B, poll(K, (0, 1))), *correct(1, 30)])
        self.assertIn("Invalid: G1a", page.text)
        self.assertIn(f"line 2 {{:type :fail, :process {A},", page.text)
        self.assertIn(f"line 4 {{:type :ok, :process {B},", page.text)

    def test_text_stays_text(self):
        quoted = edn.dumps(MARKUP)
        fault = {**event("info", "nemesis", "x", MARKUP), edn.Keyword("f"): MARKUP}
        page = page_of([fault, fault, *op(A, send(K, 0, 1), note=MARKUP)],
                       [f"{{:f :{f}, :value {quoted}}}" for f in ("node-crashed", "incomplete")]
                       + [f"{{:f :run, {quoted} [{quoted}]}}"])
        self.assertFalse(page.tags & {"script", "img", "a", "link"})
        self.assertGreaterEqual(page.text.count(MARKUP), 6)

    def test_missing_observations_are_named(self):
        self.assertIn(NO_OBSERVATIONS, page_of(correct(1, 30)).text)
        self.assertNotIn(NO_OBSERVATIONS, page_of(correct(1, 30), ["{:f :run, :seed 1}"]).text)

    def test_unread_records_of_an_interrupted_run_are_explained(self):
        interrupted, unread = ['{:f :incomplete, :value "x"}'], op(A, send(K, 0, 1))
        self.assertIn("may only be unread", page_of(unread, interrupted).text)
        self.assertNotIn("may only be unread", page_of(unread).text)

    def test_an_empty_history_has_a_report(self):
        self.assertIn("No fault took effect.", page_of([]).text)

    def test_a_fault_is_shaded_until_it_ends(self):
        events = [("start-isolate", 1, 2), ("start-kill", 3, 4), ("stop-kill", 5, 6), ("start-pause", 7, None),
                  ("stop-pause", 8, 9), ("heal", 10, 11), ("start-kill", 12, 13)]
        spans = plots.fault_spans(History([], [NemesisEvent(f, "", *times) for f, *times in events]), 20)
        self.assertEqual([(s.name, s.start_ns, s.end_ns) for s in spans],
                         [("isolate", 1, 11), ("kill", 3, 6), ("kill", 12, 20)])

    def test_every_anomaly_is_explained(self):
        checker = Path(report.__file__).parent.with_name("checker")
        named = {name for path in checker.glob("*.py")
                 for name in re.findall(r'(?:findings\.add|report)\("([\w-]+)",', path.read_text())}
        self.assertGreater(len(named), 10)
        self.assertFalse({*named, *observations.ANOMALIES} - report.MEANINGS.keys())
