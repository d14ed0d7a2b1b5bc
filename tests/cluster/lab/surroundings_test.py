"""The lab among wrapper scripts, test runners and unusual clients."""

import json
import os
import resource
import select
import signal
import socket
import subprocess
import sys

import pytest

from tests.cluster.lab.by_hand import Lab, batch, command, state_of
from tests.support.harness.wait import patiently
from tests.support.harness.wire import kafka as wire

# SIGTERM ends its wrapper, and it cleans up only after that.
TIDY_PROGRAM = """
import os, signal, time
wrapper, wanted = os.getppid(), {signal.SIGINT, signal.SIGTERM}
signal.pthread_sigmask(signal.SIG_BLOCK, wanted)
print("started", flush=True)
got = signal.sigwait(wanted)
while got == signal.SIGTERM and os.getppid() == wrapper:
    time.sleep(0.01)
time.sleep(0.2)
print("cleaned up after", got.name)
"""


@pytest.mark.parametrize("how", [signal.SIGTERM, signal.SIGKILL], ids=["stop", "kill"])
def test_a_program_in_another_process_group_ends_too(fluxmq, tmp_path, how):
    pids = tmp_path / "pids"
    pids.touch()
    script = """timeout 150 sh -c 'echo $$ >>"$0"; exec sleep 150' "$0"; true"""
    with Lab(fluxmq, "--nodes", 1, "--", "sh", "-c", script, pids) as lab:
        patiently(pids.read_text)
        lab.fault("kill-app")
        patiently(lambda: len(pids.read_text().split()) == 2)
        first, second = pids.read_text().split()
        assert state_of(first) is None
        lab.process.send_signal(how)
        patiently(lambda: not lab.dir.exists())
        assert state_of(second) is None


@pytest.mark.parametrize("how", [signal.SIGINT, signal.SIGTERM], ids=["interrupt", "stop"])
def test_a_wrapped_program_gets_the_signal_and_can_clean_up(fluxmq, how):
    with subprocess.Popen([fluxmq, "lab", "run", "--nodes", "1", "--", "sh", "-c", '"$@"; true', "sh", sys.executable,
                           "-c", TIDY_PROGRAM], stdout=subprocess.PIPE, text=True) as lab:
        assert lab.stdout.readline() == "started\n"
        lab.send_signal(how)
        assert f"cleaned up after {how.name}" in lab.stdout.read()


def test_a_detached_lab_keeps_no_pipe_of_its_caller(fluxmq):
    reader, writer = os.pipe()
    done = command(fluxmq, "up", "--json", "--nodes", 1, "--deadline", "5m", pass_fds=[writer])
    os.close(writer)
    has_ended = select.select([reader], [], [], 0)[0]
    os.close(reader)
    assert command(fluxmq, "down", "--dir", json.loads(done.stdout)["dir"]).returncode == 0
    assert has_ended


def test_the_registry_responds_on_a_half_closed_connection(fluxmq):
    with Lab(fluxmq, "--nodes", 1) as lab:
        port = int(lab.facts["schema_registry_url"].rpartition(":")[2])
        for _ in range(20):
            with socket.create_connection(("127.0.0.1", port), timeout=60) as s, s.makefile("rb") as response:
                s.sendall(b"GET /subjects HTTP/1.1\r\nHost: localhost\r\n\r\n", socket.MSG_MORE)
                s.shutdown(socket.SHUT_WR)
                assert response.read().startswith(b"HTTP/1.1 200")


def test_delayed_records_without_acks_arrive_after_their_producer_has_left(fluxmq):
    with Lab(fluxmq, "--nodes", 1) as lab:
        lab.fault("delay:by=10ms")
        with lab.connect() as conn:
            for _ in range(10):
                conn.send(wire.PRODUCE, 9, wire.produce_body([("a", [(0, batch())])], acks=0))
        patiently(lambda: lab.end() == 10)


def test_the_relay_recovers_from_a_lack_of_descriptors(fluxmq):
    with Lab(fluxmq, "--nodes", 1) as lab:
        resource.prlimit(lab.process.pid, resource.RLIMIT_NOFILE, (100, 100))
        crowd = [socket.create_connection(("127.0.0.1", lab.port(1)), timeout=60) for _ in range(60)]
        assert select.select(crowd, [], [], 30)[0], "the relay closes the connections that it cannot carry"
        for s in crowd:
            with s:
                s.shutdown(socket.SHUT_WR)
                assert s.recv(1) == b""
        assert wire.api_versions(lab.connect())
