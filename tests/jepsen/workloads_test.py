"""The actors classify each outcome as jepsen/workloads/README.md says. Their agent is a script here.

    ./dev test jepsen/workloads
"""

import tempfile
import threading
import types
import unittest
import unittest.mock
from pathlib import Path

from jepsen.checker import edn
from jepsen.checker.history import read_history
from jepsen.clients.agents import LIBRDKAFKA, ClientError
from jepsen.runner.interface import Context
from jepsen.runner.recorder import Recorder
from jepsen.workloads import GROUPS, churn, processes
from jepsen.workloads.load import TOPICS, Load
from jepsen.workloads.processes import GAINED, LOST, POLL, SEND

TOPIC = TOPICS[0]
RECORD = [TOPIC, 0, 7, "70"]


def polled(*entries, generation=3):
    return {"polled": list(entries), "generation": generation}


class ScriptedAgent:
    """`script` has the results of each command, in order. An exception among them is raised."""

    def __init__(self, script):
        self.script, self.calls = script, []

    def connect(self):
        return self

    def close(self):
        pass

    def call(self, command, *arguments):
        self.calls.append((command, *arguments))
        result = self.script[command].pop(0) if self.script.get(command) else None
        if isinstance(result, Exception):
            raise result
        return result


class Outcomes(unittest.TestCase):
    def operate(self, actor, micros, chance=0.5, **script):
        """Runs one operation. Returns its outcome, and whether the actor asked for new clients."""
        folder = Path(self.enterContext(tempfile.TemporaryDirectory()))
        self.agent, recorder = ScriptedAgent(script), Recorder(folder)
        cluster = types.SimpleNamespace(nodes=[1, 2, 3], bootstrap="")
        context = Context(cluster, None, recorder, threading.Event(), folder, 1, 100, "all", {})
        actor.setup(Load(context, {LIBRDKAFKA: self.agent}), 0)
        actor.connect()
        actor.rng = types.SimpleNamespace(random=lambda: chance, randint=lambda *_: len(micros))
        actor.new_micro = iter(micros).__next__
        try:
            actor.operate()
        except ClientError:
            actor.disconnect()
        recorder.close()
        self.operations = read_history((folder / "history.edn").read_bytes().splitlines()).operations
        self.observations = [edn.loads(line) for line in (folder / "observations.edn").read_text().splitlines()]
        return self.operations[1].type, actor.connection is None

    def transform(self, micros, **script):
        return self.operate(processes.Transformer(LIBRDKAFKA, GROUPS[0]), micros, **script)

    def commands(self):
        return [call[0] for call in self.agent.calls]

    def commits(self):
        return [(o["type"], o["offsets"]) for o in self.observations if o["f"] == "commit"]

    def setUp(self):
        self.enterContext(unittest.mock.patch.object(processes, "BACKOFF_S", 0))

    def test_a_send_with_an_error_may_have_happened(self):
        self.assertEqual(self.operate(processes.Process(), [[SEND, 0, 1]], send=[5]), ("ok", False))
        self.assertEqual(self.operations[1].sends, [(0, 5, 1)])
        self.assertEqual(self.operate(processes.Process(), [[SEND, 0, 1]], send=[ClientError()]), ("info", True))

    def test_a_transaction_commits_the_offsets_that_it_polled(self):
        self.assertEqual(self.transform([[POLL]], poll=[polled(RECORD)]), ("ok", False))
        self.assertEqual(self.agent.calls[-2:], [("send_offsets", [[TOPIC, 0, 8]]), ("commit_transaction",)])
        self.assertEqual(self.commits(), [("ok", {0: 8})])

    def test_a_transaction_fails_only_before_its_commit(self):
        outcome = self.transform([[POLL], [SEND, 0, 1]], poll=[polled(RECORD)], send=[ClientError("send: late")])
        self.assertEqual((outcome, self.agent.calls[-1]), (("fail", False), ("seek", [[TOPIC, 0, 7]])))
        self.assertNotIn("commit_transaction", self.commands())
        outcome = self.transform([[POLL]], poll=[polled(RECORD)], commit_transaction=[ClientError()])
        self.assertEqual((outcome, self.commits()), (("info", True), [("info", {0: 8})]))

    def test_a_failed_poll_ends_the_consumer(self):
        self.assertEqual(self.transform([[POLL]], poll=[ClientError("poll: bad checksum")]), ("fail", True))

    def test_a_member_that_lost_a_key_or_its_generation_aborts(self):
        lost_and_regained = polled([TOPIC, 0, LOST, None], [TOPIC, 0, GAINED, None])
        for second_poll in (lost_and_regained, polled(generation=-1)):
            self.assertEqual(self.transform([[POLL], [POLL]], poll=[polled(RECORD), second_poll]), ("fail", False))
            self.assertIn("abort_transaction", self.commands())
            self.assertNotIn("send_offsets", self.commands())

    def test_an_offset_commit_with_an_error_does_not_undo_the_poll(self):
        member = processes.Member(LIBRDKAFKA, GROUPS[0])
        self.assertEqual(self.operate(member, [], poll=[polled(RECORD)], commit=[ClientError()]), ("ok", False))
        self.assertEqual(self.commits(), [("info", {0: 8})])

    def test_a_commit_may_arrive_again_only_after_a_timeout_and_a_retry(self):
        member = processes.Member(LIBRDKAFKA, GROUPS[0])
        for last_success_began, began, expected in [(8, 9.8, True), (9.5, 9.8, False), (8, 9.99, False)]:
            member.last_success_began = last_success_began
            with unittest.mock.patch.object(processes.time, "monotonic", lambda: 10):
                self.assertEqual(member.may_arrive_again(began), expected)

    def test_damaged_values_stay_readable(self):
        for text in ("", "7 x", "9" * 5000):
            self.operate(processes.Process(), [[POLL]], poll=[polled([TOPIC, 0, 7, text])])
            self.assertEqual(self.operations[1].polls, [(0, ((7, processes.NOT_A_NUMBER),))])

    def test_closing_the_recorder_completes_open_operations(self):
        folder = Path(self.enterContext(tempfile.TemporaryDirectory()))
        recorder = Recorder(folder)
        recorder.invoke(4, "send", [[SEND, 0, 1]])
        recorder.close()
        recorder.complete(4, "ok", [[SEND, 0, [5, 1]]])
        (op,) = read_history((folder / "history.edn").read_bytes().splitlines()).operations
        self.assertEqual((op.type, op.sends), ("info", [(0, None, 1)]))


class AdministrativeChanges(unittest.TestCase):
    def test_only_acknowledged_changes_are_required(self):
        changed, old = churn.Expected(True, 2, "b"), {"t": (1, "a")}
        for expected, found, count in [(changed, {"t": (2, "b")}, 0), (changed, {}, 1), (changed, old, 2),
                                       (churn.Expected(True, None, None), old, 0),
                                       (churn.Expected(False), old, 1), (churn.Expected(False), {}, 0),
                                       (churn.Expected(None), old, 0), (churn.Expected(None), {}, 0)]:
            with self.subTest(expected=expected, found=found):
                self.assertEqual(len(churn.differences({"t": expected}, found)), count)
