"""The schedule's faults hit a real application in the middle of its work, and the verdict claims no more than that."""

import json
import os
import signal
import subprocess
from pathlib import Path

import pytest

from tests.cluster.lab.by_hand import Lab, command, state_of
from tests.cluster.lab.programs import command_of
from tests.support.harness.wait import patiently
from tests.support.harness.wire import groups, txn
from tests.support.harness.wire import kafka as wire

pytestmark = pytest.mark.light
TOPICS = ["--nodes", 1, "--input", "in", "--output", "out", "--id", "json:id", "--seed", 1]


def application(habits):
    return command_of(Path(__file__).with_name("habits.py")) + habits.split()


@pytest.fixture
def run(fluxmq):
    def start(habits, *options):
        done = command(fluxmq, "run", "--json", *TOPICS, "--records", 1000, *options, "--", *application(habits))
        print(done.stderr, done.stdout)
        return json.loads(done.stdout)
    return start


def events(result):
    return [event["text"] for event in result["events"]]


def test_stop_app_finds_a_loss_at_shutdown(run):
    bug = run("forgets-at-stop", "--faults", "stop-app", "--settle", "3s")
    assert (bug["verdict"], bug["check"]["anomalies"][0]["kind"]) == ("invalid", "lost")
    twin = run("", "--faults", "stop-app")
    assert (twin["verdict"], twin["tried"]) == ("valid", ["stop-app at a read", "stop-app before a write"])


@pytest.mark.slow
def test_stop_app_finds_a_missing_flush(run):
    assert run("never-flushes", "--faults", "stop-app", "--settle", "3s")["check"]["counts"]["lost"] > 0


def test_a_pause_fences_only_a_producer_with_an_open_transaction(fluxmq):
    def begin(name):
        patiently(lambda: txn.init(conn, name)[0] == 0)
        producer = txn.init(conn, name)[1]
        assert txn.add_offsets(conn, producer, "g") == 0
        txn.commit_offsets(conn, producer, "g", {("a", 0): 0})
        return producer

    words = ["lab", "run", "--nodes", "1", "--topic", "a:1", "--faults", "none", "--", "sh", "-c",
             'echo "$FLUXMQ_LAB $KAFKA_BOOTSTRAP_SERVERS"; exec sleep 600']
    with subprocess.Popen([fluxmq, *words], stdout=subprocess.PIPE, text=True) as lab:
        try:
            folder, address = lab.stdout.readline().split()
            conn = wire.Connection("127.0.0.1", int(address.split(":")[1]))
            idle, busy = begin("idle"), begin("busy")
            assert txn.end(conn, idle, True)[0] == 0
            assert command(fluxmq, "fault", "pause-app:for=1h", "--dir", folder).returncode == 0
            patiently(lambda: txn.add_offsets(conn, idle, "g") == 0)
            assert txn.end(conn, busy, True)[0] != 0
        finally:
            lab.terminate()


def test_a_woken_instance_repeats_what_its_replacement_has_written(run):
    result = run("", "--faults", "pause-app", "--promise", "exactly-once")
    assert (result["verdict"], result["check"]["anomalies"][0]["kind"]) == ("invalid", "repeated")
    assert events(result)[1:4] == ["started instance 2", "woke instance 1", "instance 1 exited with 0"]


def test_an_application_that_cannot_run_twice_is_not_valid_unless_the_pause_is_skipped(run):
    result = run("locks", "--faults", "pause-app,delay")
    (missing,) = result["not_tried"]
    assert (result["verdict"], missing["name"], missing["important"]) == ("unknown", "pause-app", True)
    assert "LAB_INSTANCE" in missing["reason"] and result["check"]["missing"] == 0
    result = run("locks", "--faults", "pause-app,delay", "--skip-faults", "pause-app")
    assert (result["verdict"], result["not_tried"][0]["important"]) == ("valid", False)


def test_a_fault_that_does_not_fit_is_listed_and_leaves_no_doubt(run):
    result = run("", "--faults", "fence-producer,delay")
    assert result["verdict"] == "valid"
    assert [row["reason"] for row in result["not_tried"]] == ["the application has no transactions"]


def test_a_stronger_promise_gets_the_errors_that_fail_a_batch(run):
    options = ["--faults", "error", "--promise", "at-least-once,ordered"]
    assert run("ignores-errors", *options, "--settle", "3s")["check"]["counts"]["lost"] > 0
    twin = run("", *options)
    assert (twin["verdict"], "error with MESSAGE_TOO_LARGE" in twin["tried"]) == ("valid", True)


@pytest.mark.slow
def test_a_retry_is_overtaken_by_the_requests_in_flight(run):
    result = run("unordered", "--faults", "error", "--promise", "ordered", "--topic", "out:1")
    assert result["check"]["counts"]["reordered"] > 0


def test_a_record_that_cannot_be_parsed(run):
    stuck = run("", "--faults", "bad-input")
    assert (stuck["verdict"], "cannot be parsed" in stuck["reasons"][-1]) == ("invalid", True)
    twin = run("skips-bad", "--faults", "bad-input")
    assert (twin["verdict"], events(twin)[-1]) == ("valid", "got past the record that cannot be parsed")


@pytest.mark.slow
def test_a_restart_proves_the_loss_of_an_application_that_only_commits(run):
    result = run("gives-up", "--faults", "error", "--settle", "3s")
    assert result["verdict"] == "invalid" and "although it goes on committing" in " ".join(result["reasons"])


def test_a_fault_by_hand_must_hit_some_work(fluxmq):
    with Lab(fluxmq, *TOPICS, "--records", 10, "--", *application("")) as lab:
        patiently(lambda: json.loads(lab.ask("check").stdout)["check"]["output_records"] == 10)
        lab.fault("kill-app")
        assert "had finished its input before each fault" in lab.report()["reasons"][0]
    with Lab(fluxmq, "--nodes", 1) as lab:
        lab.fault("pause:for=1ms")
        assert lab.report()["reasons"][0] == "no fault has hit a client"
        lab.fault("lost-response")
        assert "no request has set off" in lab.report()["reasons"][0]


def test_the_last_records_of_an_outbox_are_not_lost(run):
    result = run("outbox", "--faults", "delay", "--settle", "1s", "--deadline", "12s")
    assert (result["verdict"], result["check"]["counts"]["lost"]) == ("unknown", 0)
    assert result["check"]["missing"] > 0


@pytest.mark.slow
def test_a_stalled_application_is_named_with_its_last_error(run):
    result = run("hangs", "--faults", "error:api=Produce:nth=9:error=INVALID_RECORD", "--deadline", "45s")
    assert result["verdict"] == "unknown"
    assert "has stalled" in result["reasons"][0] and "INVALID_RECORD for Produce" in result["reasons"][0]


@pytest.mark.slow
def test_an_application_may_block_for_long_before_a_fault_ends_it(run):
    assert run("exits-late", "--faults", "error:api=Produce:nth=9:error=INVALID_RECORD")["verdict"] == "valid"


@pytest.mark.slow
def test_aborted_input_does_not_end_the_schedule(run):
    result = run("reads-aborted")
    (reason,) = result["reasons"]
    assert "read_committed" in reason and not any(row["important"] for row in result["not_tried"])


def test_one_instance_fails_and_the_others_keep_their_sessions(fluxmq):
    def members():
        with lab.past_relay(1) as conn:
            group = groups.describe(conn, "g")
        return {member.client_id: name for name, member in group.members.items() if group.state == "Stable"}

    with Lab(fluxmq, *TOPICS, "--instances", 3, "--", *application("")) as lab:
        patiently(lambda: len(members()) == 3)
        before = members()
        lab.fault("kill-app:api=Heartbeat:client-id=copy-2")
        patiently(lambda: len(members()) == 3 and members().get("copy-2", before["copy-2"]) != before["copy-2"])
        after = members()
        assert [after[name] == before[name] for name in sorted(before)] == [True, False, True]
        assert events(json.loads(lab.ask("check", "--deadline", "1ms").stdout))[3:] == ["started instance 2"]


def test_a_killed_lab_leaves_no_instance(fluxmq, tmp_path):
    pids = tmp_path / "pids"
    pids.touch()
    with Lab(fluxmq, "--nodes", 1, "--instances", 2, "--", "sh", "-c", 'sleep 600 & echo $! >>"$0"; wait', pids) as lab:
        patiently(lambda: len(pids.read_text().split()) == 2)
        lab.fault("pause-app:for=1h")
        patiently(lambda: sorted(map(state_of, pids.read_text().split())) == ["S", "S", "T"])
        assert lab.ask("fault", "pause-app").returncode == 1
        os.kill(lab.process.pid, signal.SIGKILL)
        patiently(lambda: not any(map(state_of, pids.read_text().split())))


def test_bad_options(fluxmq):
    for words, message in [("--skip-faults kil", "did you mean kill?"), ("--skip-faults kill:node=1", "--skip-faults"),
                           ("--instances 9", "--instances"), ("--settle 0s", "--settle"),
                           ("--faults bad-input", "--input")]:
        done = command(fluxmq, "run", *words.split(), "--", "true")
        assert (done.returncode, message in done.stderr) == (2, True), (words, done.stderr)
