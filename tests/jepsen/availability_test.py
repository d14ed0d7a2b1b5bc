"""The checks of availability name each planted failure, and accuse none of their clean twins."""

import tempfile
import unittest
from pathlib import Path

from jepsen.check import check_file
from jepsen.profile import watcher
from jepsen.report.report import write_report
from jepsen.runner.recorder import Recorder
from tests.jepsen.histories import correct, lines
from tests.support.harness.wire import kafka as wire


def ns(seconds):
    return None if seconds is None else round(seconds * 1e9)


def change(at, kind, node=None):
    return "change", {"time": ns(at), "type": kind, "value": "<planted>", "node": node}


def pause(start, end, partition="t-0"):
    return "pause", {"partition": partition, "start": ns(start), "end": ns(end)}


def kill(start=100, healed=105, end=130):
    return "disturbance", {"value": "a kill", "phase": "under a fault", "planned": False, "nodes": [],
                           "start": ns(start), "healed": ns(healed), "end": ns(end)}


def restart(end=210):
    return "disturbance", {"value": "a restart", "phase": "in the restart", "planned": True, "nodes": [2],
                           "start": ns(200), "healed": ns(201), "end": ns(end)}


BOUNDS = "availability", {"pause_bound": 1, "return_bound": 10}


class ChecksTest(unittest.TestCase):
    def judge(self, *observations):
        """Goes through the files of a run, with a valid history."""
        self.folder = Path(self.enterContext(tempfile.TemporaryDirectory()))
        recorder = Recorder(self.folder)
        recorder.history.writelines(line.decode().rstrip("\n") + "\n" for line in lines(correct(1, 100)))
        recorder.nemesis("start-kill", "node 1")
        recorder.nemesis("start-kill", "node 1")
        for f, fields in observations:
            recorder.observe(f, **fields)
        recorder.close()
        self.history, verdict = check_file(self.folder)
        self.assertEqual(verdict.name, "valid")
        return verdict

    def assert_finds(self, names, *observations):
        verdict = self.judge(BOUNDS, pause(0, 0.01), *observations)
        self.assertEqual(sorted(verdict.observed.availability.findings.counts), names)
        self.assertEqual(verdict.exit_code, 1 if names else 0)

    def test_a_change_needs_a_disturbance(self):
        for kind in ("fence", "election", "isr-change"):
            self.assert_finds([f"needless-{kind}"], kill(), change(99, kind, 1))
            self.assert_finds([f"needless-{kind}"], kill(), change(132, kind, 1))
            self.assert_finds([], kill(), change(101, kind, 1), change(130.5, kind, 1))

    def test_a_restart_may_fence_only_its_own_node(self):
        self.assert_finds([], restart(), change(202, "fence", 2), change(202, "election"), change(203, "isr-change"))
        self.assert_finds(["needless-fence"], restart(), change(202, "fence", 3))

    def test_only_a_fault_excuses_a_long_pause(self):
        self.assert_finds([], pause(10, 11))
        self.assert_finds(["long-pause"], pause(10, 11.1))
        self.assert_finds(["long-pause"], restart(), pause(200, 201.1))
        self.assert_finds([], kill(), pause(99.9, 108))
        self.assert_finds(["long-pause"], kill(), pause(98, 101))

    def test_writes_must_return_after_healing(self):
        self.assert_finds([], kill(), pause(100, 115))
        self.assert_finds(["slow-return"], kill(), pause(100, 115.1))
        self.assert_finds(["slow-return"], kill(), pause(110, 121))
        self.assert_finds([], kill(end=106), kill(107, 120, 130), pause(100, 121))

    def test_the_cluster_must_recover(self):
        self.assert_finds(["slow-return"], kill(end=None))
        self.assert_finds(["slow-return"], restart(end=None))

    def test_a_run_without_measured_pauses_is_not_called_available(self):
        self.assertEqual(self.judge(BOUNDS).exit_code, 3)

    def test_a_run_outside_the_profile_has_no_such_verdict(self):
        verdict = self.judge()
        self.assertEqual((verdict.exit_code, verdict.observed.availability.summary()), (0, []))

    def test_the_report_has_the_longest_pause_of_each_partition(self):
        verdict = self.judge(BOUNDS, kill(), pause(1, 1.25), pause(2, 2.5), pause(3, 3.75, "t-1"), pause(100, 104),
                             change(50, "election"))
        self.assertEqual(verdict.observed.availability.longest,
                         {"without a fault": {"t-0": 0.5, "t-1": 0.75}, "under a fault": {"t-0": 4}})
        page = write_report(self.folder, self.history, verdict).read_text()
        for text in ("Valid; unavailable", "<td>t-0</td><td>4.00</td><td>0.50</td>", "&lt;planted&gt;"):
            self.assertIn(text, page)


def metadata(leader=1, epoch=5, isr=(1, 2, 3), brokers=(1, 2, 3)):
    partition = wire.PartitionInfo(0, 0, leader, epoch, [1, 2, 3], list(isr), [])
    return wire.MetadataAnswer([wire.Broker(i, "", 0, None) for i in brokers], "", 1,
                               [wire.TopicInfo(0, "t", b"", [partition])])


class WatcherTest(unittest.TestCase):
    def changes(self, *views):
        view = watcher.View()
        return [change.kind for shown in views for change in view.metadata_changes(shown)]

    def test_it_sees_each_kind_of_change(self):
        self.assertEqual(self.changes(metadata(), metadata(isr=(3, 2, 1))), [])
        self.assertEqual(self.changes(metadata(), metadata(isr=(1, 2))), ["isr-change"])
        self.assertEqual(self.changes(metadata(), metadata(2, 6, (2, 3), (2, 3))), ["fence", "election", "isr-change"])

    def test_it_sees_elections_that_were_undone_between_two_looks(self):
        self.assertEqual(self.changes(metadata(), metadata(epoch=7)), ["election"])

    def test_the_return_to_the_preferred_leader_is_no_failure(self):
        self.assertEqual(self.changes(metadata(leader=2), metadata(leader=1, epoch=6)), [])

    def test_it_ignores_a_node_that_lags(self):
        self.assertEqual(self.changes(metadata(), metadata(2, 4, (2,), (2,)), metadata()), [])

    def test_it_sees_each_new_term_once(self):
        view = watcher.View()
        self.assertEqual([len(list(view.quorum_changes(wire.Quorum(1, term, 0, {}, {})))) for term in (3, 3, 4, 3, 4)],
                         [0, 0, 1, 0, 0])

    def test_each_partition_gets_its_long_pauses_or_else_its_longest(self):
        acknowledgements = [(1, 0), (10.0625, 1), (10.5, 0), (10.5625, 0), (12.5625, 0)]
        self.assertEqual(watcher.pauses(acknowledgements, 10), [(0, 10, 0.5), (0, 10.5625, 2), (1, 10, 0.0625)])
