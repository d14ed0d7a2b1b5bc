"""How a lab starts and ends, who controls it, and what it does with bad input."""

import json
import os
import shlex
import signal
import socket
import struct
import subprocess
from pathlib import Path

import pytest

from tests.cluster.lab.by_hand import Lab, batch, command, state_of
from tests.support.harness.wait import patiently
from tests.support.harness.wire import kafka as wire

PRODUCE = 'echo v | "$0" produce a -b $KAFKA_BOOTSTRAP_SERVERS'
VERDICT = ["--input", "a", "--output", "b"]


@pytest.fixture(autouse=True)
def labs(tmp_path, monkeypatch):
    """The folder in which this test's labs are."""
    folder = tmp_path / ("a long name " * 10)
    folder.mkdir()
    monkeypatch.setenv("TMPDIR", str(folder))
    monkeypatch.delenv("FLUXMQ_LAB", raising=False)
    return folder


def run(fluxmq, script, *words):
    done = command(fluxmq, "run", "--json", "--nodes", 1, "--topic", "a:1", *words, "--", "sh", "-c", script, fluxmq)
    return done.returncode, json.loads(done.stdout)


def control(lab, text):
    os.chdir(lab.dir)
    return exchange(text)


def exchange(text):
    with socket.socket(socket.AF_UNIX) as s:
        s.connect("fluxmq-lab.socket")
        if text:
            s.sendall(text)
        s.shutdown(socket.SHUT_WR)
        return json.loads(s.recv(4096))


def test_the_exit_code_of_a_run(fluxmq, labs):
    assert run(fluxmq, 'echo noise; test -d "$FLUXMQ_LAB" -a -n "$SCHEMA_REGISTRY_URL"', "--faults", "none")[0] == 0
    for script, words, code, reason in [
            ("exit 7", [], 1, "exited with 7"), ("true", [], 3, "no fault took effect"),
            ("sleep 600", ["--deadline", "200ms"], 1, "deadline"),
            ("exit 7", VERDICT, 1, "no fault came shortly before"),
            (f'mkdir "$FLUXMQ_LAB/once" && {PRODUCE}; exit 7', [*VERDICT, "--faults", "error:nth=1"], 1, "5 times")]:
        got, report = run(fluxmq, script, *words)
        assert (got, reason in report["reasons"][0]) == (code, True), report
    assert not list(labs.iterdir())


def test_a_slow_application_has_lost_nothing(fluxmq):
    with Lab(fluxmq, "--nodes", 1, *VERDICT, "--records", 10, "--", "sleep", 600) as lab:
        lab.fault("kill-app")
        lab.fault("heal")
        patiently(lambda: lab.end() == 10)
        wire.produce(lab.connect(), "b", 0, batch(b"1"))
        done = lab.ask("check", "--deadline", "1500ms")
        assert (done.returncode, "had not caught up" in done.stdout) == (3, True)


def test_the_report_of_a_lab_that_was_up_has_the_verdict(fluxmq, tmp_path):
    with Lab(fluxmq, "--nodes", 1, *VERDICT, "--promise", "exactly-once", "--report", tmp_path) as lab:
        for topic in "abb":
            wire.produce(lab.connect(), topic, 0, batch())
    assert json.loads((tmp_path / "report.json").read_text())["check"]["counts"]["repeated"] == 1


def test_the_printed_command_repeats_the_schedule(fluxmq):
    code, first = run(fluxmq, PRODUCE + " # it's quoted", "--faults", "lost-response,error,delay")
    done = subprocess.run(shlex.split(first["repeat"]), capture_output=True, check=True)
    again = json.loads(done.stdout)
    assert (code, again["seed"], again["repeat"]) == (0, first["seed"], first["repeat"])
    assert again["faults"][0]["text"] == first["faults"][0]["text"]


@pytest.mark.parametrize("how", [signal.SIGINT, signal.SIGKILL], ids=["interrupt", "kill"])
def test_nothing_is_left(fluxmq, tmp_path, labs, how):
    child = tmp_path / "child"
    child.touch()
    with Lab(fluxmq, "--", "sh", "-c", 'sleep 600 & echo $! >"$0"; wait', child, start_new_session=True) as lab:
        patiently(child.read_text)
        lab.fault("pause:node=2")
        os.killpg(lab.process.pid, how)
        pids = [int(child.read_text())] + [node["pid"] for node in lab.nodes.values()]
        patiently(lambda: not any(map(state_of, pids)) and not list(labs.iterdir()))


def test_several_labs(fluxmq, labs):
    assert command(fluxmq, "down").returncode == 3
    detached = json.loads(command(fluxmq, "up", "--json", "--nodes", 1, "--deadline", "5m").stdout)
    with Lab(fluxmq, "--nodes", 1) as lab:
        assert "several labs run" in command(fluxmq, "down").stderr
        assert "a lab runs there" in command(fluxmq, "up", "--dir", lab.dir).stderr
        lab.fault("kill")
        assert state_of(detached["nodes"][0]["pid"])
    assert command(fluxmq, "down").returncode == 0
    assert (state_of(detached["nodes"][0]["pid"]), list(labs.iterdir())) == (None, [])


def test_a_node_that_dies_by_itself_ends_the_lab(fluxmq):
    with Lab(fluxmq, stderr=subprocess.PIPE) as lab:
        os.kill(lab.nodes[2]["pid"], signal.SIGKILL)
        assert lab.process.wait(120) == 3
        assert b"node 2 has ended by itself" in lab.process.stderr.read()


def test_mistakes(fluxmq, tmp_path, labs):
    (tmp_path / "mine").touch()
    for words, message in [
            ("--faults kil", "did you mean kill?"), ("--faults kill:node=4", "one of the lab's nodes"),
            ("--faults kill:by=1s", "expected KEY=VALUE"), ("--faults delay:api=Nothing", "one of Kafka's APIs"),
            ("--faults error:api=Produce:when=after:error=MESSAGE_TOO_LARGE", "REQUEST_TIMED_OUT"),
            ("--faults aborted-input", "--input"), ("--records 5", "--input"), ("--topic a:0", "PARTITIONS"),
            ("--bootstrap x", "--bootstrap"), ("--override controller.quorum.voters=", "cannot be set"),
            ("--override log.dirs=x", "cannot be set"), ("--override num.partitions=many", "num.partitions"),
            (f"--dir {shlex.quote(str(tmp_path))}", "not empty"), ("--nodes 1", "cannot run ./missing")]:
        done = command(fluxmq, "run", *shlex.split(words), "--", "./missing")
        assert (done.returncode, message in done.stderr) == (2, True), (words, done.stderr)
    assert ((tmp_path / "mine").exists(), list(labs.iterdir())) == (True, [])


def test_bad_input_leaves_the_lab_working(fluxmq):
    with Lab(fluxmq, "--nodes", 1, env={**os.environ, "KAFKA_NODE_ID": "9", "FLUXMQ_NODE_ID": "9"}) as lab:
        assert b"NODE_ID" not in Path(f"/proc/{lab.nodes[1]['pid']}/environ").read_bytes()
        for text in [b"", b"[]", b'{"action":"fault"}', b'{"action":"down","pid":1}', b" " * 17000]:
            assert control(lab, text)["code"] == 2
        for frame in [b"\0\0\0\0", b"\xff\xff\xff\xff", b"\0\0\0\1x", struct.pack(">ihhih", 10, 0, 9, 1, 0)]:
            with lab.connect() as conn:
                conn.sock.sendall(frame)
                assert conn.sock.recv(1) == b""
        assert wire.produce(lab.connect(), "a", 0, batch()).base_offset == 0


def test_large_frames_wait_for_memory(fluxmq):
    with Lab(fluxmq, "--nodes", 1) as lab:
        greedy, large = lab.connect(), lab.connect()
        greedy.sock.sendall(struct.pack(">i", 100 << 20))
        wire.produce(lab.connect(), "a", 0, batch())
        large.send(wire.PRODUCE, 9, wire.produce_body([("a", [(0, batch(b"v" * 20000))])]))
        assert [wire.produce(lab.connect(), "a", 0, batch()).base_offset for _ in range(3)] == [1, 2, 3]
        greedy.close()
        large.receive()
        assert lab.end() == 5


@pytest.mark.root
def test_another_user_is_refused(fluxmq):
    with Lab(fluxmq, "--nodes", 1) as lab:
        assert lab.dir.stat().st_mode & 0o777 == 0o700
        for path in (lab.dir, lab.dir / "fluxmq-lab.socket"):
            path.chmod(0o777)
        os.chdir(lab.dir)
        os.seteuid(65534)
        try:
            assert exchange(b"")["error"] == "this lab belongs to another user"
        finally:
            os.seteuid(0)
