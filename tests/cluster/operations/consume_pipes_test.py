"""In a group or a share group, `fluxmq consume` commits only what the reader of its output has taken."""

import contextlib
import os
import resource
import signal
import socket
import subprocess

import pytest

from tests.cluster.operations.tool import PATIENCE, Tool, numbered
from tests.support.harness.broker import Broker
from tests.support.harness.wait import patiently
from tests.support.harness.wire import share

pytestmark = pytest.mark.light

PROPERTIES = {**share.ONE_NODE, "group.share.assignment.interval.ms": 0, "group.initial.rebalance.delay.ms": 0}
COUNT = 400


class Group:
    """A group at the start of a topic whose records are their own offsets."""

    def __init__(self, tool, flag):
        self.tool, self.flag = tool, flag
        tool.out("topic", "create", "t", "-p", "1")
        tool.out("produce", "t", given=numbered(0, COUNT - 1))
        kind = ["--type", "share"] if flag == "--share-group" else []
        tool.out("group", "reset", "g", *kind, "--topic", "t", "--to-earliest", "--yes")

    def offset(self):
        return self.tool.json("group", "describe", "g")[0]["offsets"][0]["offset"]

    @contextlib.contextmanager
    def consuming(self, output, *words, **options):
        with subprocess.Popen(self.tool.command("consume", "t", self.flag, "g", *words), stdout=output,
                              stderr=subprocess.PIPE, **options) as process:
            try:
                yield process
            finally:
                process.kill()


@pytest.fixture(name="group", params=["--group", "--share-group"])
def new_group(fluxmq, request):
    with Broker(fluxmq=fluxmq, properties=PROPERTIES) as broker:
        yield Group(Tool(fluxmq, broker.start().bootstrap), request.param)


@pytest.mark.parametrize("kind", ["pipe", "socket"])
def test_reader_leaves_without_reading(group, kind):
    ours, theirs = os.pipe() if kind == "pipe" else (end.detach() for end in socket.socketpair())
    with group.consuming(theirs, "-n", str(COUNT)) as consumer:
        os.close(theirs)
        with pytest.raises(subprocess.TimeoutExpired):  # the periodic commits go on meanwhile
            consumer.wait(3)
        os.close(ours)
        assert consumer.wait(PATIENCE) == 1
        assert b"closed before all records were read" in consumer.stderr.read()
    assert group.offset() == 0


def test_head_skips_nothing(group):
    for lines in (1, 100):
        before = group.offset()
        with group.consuming(subprocess.PIPE, "-n", "200") as consumer:
            head = subprocess.run(["head", f"-{lines}"], stdin=consumer.stdout, capture_output=True, check=True)
            assert len(head.stdout.split()) == lines
            with pytest.raises(subprocess.TimeoutExpired):
                consumer.wait(2)
            consumer.stdout.close()
            assert consumer.wait(PATIENCE) == 1
        assert group.offset() <= before + lines


def test_reader_that_takes_all_and_leaves_is_no_failure(group):
    with group.consuming(subprocess.PIPE, "-n", str(COUNT)) as consumer:
        assert b"".join(consumer.stdout.readline() for _ in range(COUNT)) == numbered(0, COUNT - 1)
        consumer.stdout.close()
        assert consumer.wait(PATIENCE) == 0
    assert group.offset() == COUNT


def test_commits_follow_a_slow_reader_and_ctrl_c_repeats_nothing(group):
    with group.consuming(subprocess.PIPE, bufsize=0) as consumer:
        for n in range(2):
            assert consumer.stdout.readline() == b"%d\n" % n
            patiently(lambda n=n: group.offset() > n, pause=0.3)
            assert group.offset() == n + 1
        consumer.send_signal(signal.SIGINT)
        assert consumer.wait(PATIENCE) == 0
        assert consumer.stdout.read() == b""
    assert group.offset() == 2


def test_file_that_cannot_grow(group, tmp_path):
    def limit_files():
        signal.signal(signal.SIGXFSZ, signal.SIG_IGN)
        resource.setrlimit(resource.RLIMIT_FSIZE, (len(numbered(0, 99)) + 1, resource.RLIM_INFINITY))

    with (tmp_path / "out").open("wb") as out, group.consuming(out, preexec_fn=limit_files) as consumer:
        assert consumer.wait(PATIENCE) == 1
        assert b"cannot write the output" in consumer.stderr.read()
    assert group.offset() == 100
