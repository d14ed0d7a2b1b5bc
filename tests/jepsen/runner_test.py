"""Tests the runner's logic that needs no cluster, and that a run leaves nothing behind."""

import fcntl
import itertools
import os
import select
import signal
import subprocess
import sys
import tempfile
import unittest
from pathlib import Path
from unittest import mock

from jepsen import run
from jepsen.__main__ import peers_command
from jepsen.check import check_file
from jepsen.faults import catalogue, targets
from jepsen.report import report
from jepsen.runner import sandbox, schedule, session, settings
from jepsen.runner.plan import ROOT, Choice, Loss, Plan
from jepsen.runner.recorder import Recorder
from jepsen.suites import full


def plan_of(faults, **fields):
    return Plan("queue", catalogue.parse(faults), Path("fluxmq"), **fields)


def first_steps(plan, count):
    return list(itertools.islice(schedule.steps(plan), count))


class ScheduleTest(unittest.TestCase):
    def test_the_seed_decides(self):
        self.assertEqual(first_steps(plan_of("mix", seed=7), 50), first_steps(plan_of("mix", seed=7), 50))
        self.assertNotEqual(first_steps(plan_of("mix", seed=7), 50), first_steps(plan_of("mix", seed=8), 50))

    def test_each_kind_and_target_comes_before_any_comes_again(self):
        self.assertCountEqual([s.kind for s in first_steps(plan_of("mix"), len(catalogue.MIX))], catalogue.MIX)
        self.assertCountEqual([s.target for s in first_steps(plan_of("kill"), 6)], catalogue.ANY)

    def test_only_a_synced_cluster_loses_the_power_of_several_nodes_unasked(self):
        def aimed_at(plan):
            return {step.target for step in first_steps(plan, 30)}

        synced = {"flush.messages": "1"}
        self.assertEqual(aimed_at(plan_of("power-loss", topic_settings={"flush.messages": "2"})), set(targets.ONE_NODE))
        self.assertEqual(aimed_at(plan_of("power-loss")), set(catalogue.ANY))
        self.assertEqual(aimed_at(plan_of("power-loss", topic_settings=synced)), set(catalogue.ANY))
        self.assertEqual(aimed_at(plan_of("wipe", topic_settings=synced)), set(targets.ONE_NODE))
        self.assertEqual(aimed_at(plan_of("power-loss:all")), {"all"})

    def test_no_fault_that_loses_data_overlaps_with_another(self):
        pairs = [(s.kind, s.second.kind) for s in first_steps(plan_of("mix"), 500) if s.second]
        self.assertTrue(pairs)
        self.assertEqual({catalogue.KINDS[kind].loss for pair in pairs for kind in pair}, {Loss.NOTHING})

    def test_full_reaches_its_totals(self):
        def total(flag):
            return sum(int(words[words.index(flag) + 1]) for words in full.cells(1).values())

        mixes = sum(name.endswith(".mix") for name in full.cells(1))
        self.assertGreaterEqual(total("--fault-count") + mixes * (len(catalogue.MIX) - full.FAULTS), 1000)
        self.assertGreaterEqual(total("--operations"), 10**6)


class AllowedLossTest(unittest.TestCase):
    def test_the_table_of_the_durability_page(self):
        synced = {"topic_settings": {"flush.messages": "1"}}
        unsynced = {"node_settings": {"log.flush.interval.messages": "1000"}}
        for loss, nodes, fields, allowed in [
                (Loss.NOTHING, 3, {}, False), (Loss.PAGE_CACHE, 1, unsynced, False), (Loss.DISK, 1, {}, False),
                (Loss.PAGE_CACHE, 3, {}, False), (Loss.PAGE_CACHE, 3, unsynced | synced, False),
                (Loss.PAGE_CACHE, 2, {"kafka": "jars"}, True), (Loss.PAGE_CACHE, 2, unsynced, True),
                (Loss.PAGE_CACHE, 3, synced, False), (Loss.DISK, 2, synced, True),
                (Loss.NOTHING, 1, {"acks": "1"}, True), (Loss.DISK, 2, {"strict": True}, False),
                (Loss.DISK, 1, {"topic_settings": {"min.insync.replicas": "1"}}, True),
                (Loss.DISK, 2, {"topic_settings": {"min.insync.replicas": "3"}}, False)]:
            with self.subTest(loss=loss, nodes=nodes, **fields):
                self.assertEqual(bool(plan_of("none", **fields).why_loss_is_allowed([(loss, nodes)])), allowed)


class OptionsTest(unittest.TestCase):
    def plan(self, *words):
        return run.make_plan(run.make_parser().parse_args(["--fluxmq", sys.executable, "--faults", "kill", *words]))

    def test_faults(self):
        self.assertEqual(catalogue.parse("kill:leader,isolation"), [Choice("kill", "leader"), Choice("isolate")])
        self.assertEqual([c.kind for c in catalogue.parse("partition:all")], ["isolate", "flap"])
        for wrong in ("", "kill,", "fire", "kill:nobody", "wipe:all", "retire"):
            self.assertRaises(ValueError, catalogue.parse, wrong)

    def test_what_upgrade_and_join_need(self):
        for words, reason in [(["--faults", "upgrade"], "needs --old"), (["--old", sys.executable], "needs the fault"),
                              (["--faults", "join,wipe"], "every node to be a voter"),
                              (["--faults", "join", "--workload", "secure"], "fixed set of nodes")]:
            self.assertRaisesRegex(ValueError, reason, self.plan, *words)

    def test_the_minutes_of_peers_become_an_option(self):
        for words, passed in [("", ""), ("0.5 --seed 2", "--minutes 0.5 --seed 2"),
                              ("--seed 2 3", "--seed 2 --minutes 3"), ("--seed=2 3", "--seed=2 --minutes 3")]:
            self.assertEqual(peers_command(words.split())[1:], ["test", "peers", *passed.split()])

    def test_settings_reach_nodes_or_topics(self):
        with tempfile.NamedTemporaryFile("w") as f, mock.patch("builtins.print"):
            f.write("# mine\nlog.dirs=/data\nworkers = 4\nmin.insync.replicas=1\nx=a,\\\n  b\n")
            f.flush()
            plan = self.plan("--config", f.name, "--set", "flush.messages=1", "--set", "workers=1")
        self.assertEqual(plan.node_settings, {"workers": "1", "min.insync.replicas": "1", "x": "a,b"})
        self.assertEqual(plan.topic_settings, {"min.insync.replicas": "1", "flush.messages": "1"})
        self.assertRaises(ValueError, self.plan, "--set", "log.dirs=/data")

    def test_a_file_has_the_syntax_of_java(self):
        text = "\ufeff# a comment \\\r\na.b: 1\r\nc 2\n ! other\nd = x:y=z \ne=\\\\\nf=1,\\\n  2\ng=\n"
        self.assertEqual(settings.parse_properties(text),
                         [("a.b", "1"), ("c", "2"), ("d", "x:y=z"), ("e", "\\\\"), ("f", "1,2"), ("g", "")])
        self.assertRaisesRegex(ValueError, "^line 2 is not", settings.parse_properties, "a=1\nhunter2\n")

    def test_keys_that_the_nodes_would_ignore(self):
        def print_config(command, **_):
            remarks = {"num.io.threads=8": ", no effect", "flush.mesages=1": ", unknown key, ignored"}
            lines = enumerate(Path(command[3]).read_text().splitlines(), 1)
            return mock.Mock(stdout="".join(f"[hidden]=[hidden]  # {command[3]}:{number}{remarks.get(line, '')}\n"
                                            for number, line in lines))

        def said(*words):
            options = run.make_parser().parse_args(["--fluxmq", sys.executable, *words])
            plan = plan_of("none")
            run.apply_settings(plan, options)
            with mock.patch("subprocess.run", print_config), mock.patch("builtins.print") as printed:
                run.check_keys(plan, options)
            return "".join(call.args[0] for call in printed.call_args_list)

        self.assertEqual(said("--set", "workers=1"), "")
        self.assertIn("does not test num.io.threads", said("--set", "num.io.threads=8"))
        self.assertRaisesRegex(ValueError, "flush.mesages: unknown key", said, "--set", "flush.mesages=1")
        with tempfile.NamedTemporaryFile("w", buffering=1) as f:
            f.write("flush.mesages=1\n")
            self.assertIn("does not test flush.mesages", said("--config", f.name))

    def test_the_report_names_the_settings_but_no_secret(self):
        folder = Path(self.enterContext(tempfile.TemporaryDirectory()))
        plan = self.plan("--acks", "1", "--set", "flush.messages=1", "workers=4", "a.password=hunter2")
        session.Session.close(mock.Mock(plan=plan, recorder=Recorder(folder), nemesis=mock.Mock(losses=[])))
        page = report.write_report(folder, *check_file(folder)).read_text()
        for text in ("Acks</td><td>1", "Topic settings</td><td>flush.messages=1", "workers=4, a.password=[hidden]"):
            self.assertIn(text, page)


class SandboxTest(unittest.TestCase):
    # The sleeper holds the pipe open, so the end of the output proves that it is gone.
    SCRIPT = """
import subprocess, sys, time
from jepsen.runner import sandbox
sandbox.enter(not sandbox.why_no_namespaces())
subprocess.Popen(["setpriv", "--pdeathsig", "KILL", "sleep", "600"])
try:
    print(flush=True)
    for _ in range(6000):  # If a signal comes just before a sleep, Python runs its handler only after that sleep.
        time.sleep(0.1)
except KeyboardInterrupt:
    sys.exit(130)
"""

    def setUp(self):
        self.tmp = Path(self.enterContext(tempfile.TemporaryDirectory()))
        self.enterContext(mock.patch("tempfile.tempdir", str(self.tmp)))
        self.enterContext(mock.patch("builtins.print"))

    def end_a_run(self, number):
        with subprocess.Popen([sys.executable, "-c", self.SCRIPT], cwd=ROOT, stdout=subprocess.PIPE, bufsize=0,
                              env={**os.environ, "TMPDIR": str(self.tmp)}) as process:
            self.assertEqual(process.stdout.read(1), b"\n")
            sandbox.remove_leftovers()
            self.assertEqual(len(list(self.tmp.iterdir())), 1, "a live run keeps its directory")
            process.send_signal(number)
            self.assertTrue(select.select([process.stdout], [], [], 300)[0])
            self.assertEqual(process.stdout.read(), b"")
        return process.returncode

    def test_ctrl_c_leaves_nothing(self):
        self.assertEqual(self.end_a_run(signal.SIGINT), 130)
        self.assertEqual(list(self.tmp.iterdir()), [])

    def test_the_next_run_removes_what_a_killed_run_left_and_nothing_else(self):
        self.end_a_run(signal.SIGKILL)
        (left,) = self.tmp.iterdir()
        with (left / sandbox.LOCK_NAME).open() as lock:  # waits until the last process of the run has closed it
            fcntl.flock(lock, fcntl.LOCK_EX)
        foreign = self.tmp / (sandbox.SCRATCH_PREFIX + "of-a-user")
        foreign.mkdir()
        sandbox.remove_leftovers()
        self.assertEqual(list(self.tmp.iterdir()), [foreign])
