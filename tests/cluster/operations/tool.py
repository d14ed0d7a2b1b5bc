"""Runs the admin and record commands of the binary, and checks their refusals."""

import contextlib
import itertools
import json
import os
import pty
import subprocess

from tests.support.harness.checks import check
from tests.support.harness.wait import patiently

PATIENCE = 120


class Tool:
    """Runs the binary against one cluster."""

    def __init__(self, binary, bootstrap, *options):
        self.binary, self.options = binary, ["--bootstrap", bootstrap, "--timeout", f"{PATIENCE}s", *options]

    def command(self, *words):
        return [self.binary, *words, *self.options]

    def run(self, *words, given=b""):
        return subprocess.run(self.command(*words), input=given, capture_output=True, timeout=PATIENCE, check=False)

    def out(self, *words, given=b""):
        done = self.run(*words, given=given)
        if done.returncode != 0:
            raise AssertionError(f"{words} exited with {done.returncode}: {done.stderr!r}")
        return done.stdout

    def json(self, *words):
        return json.loads(self.out(*words, "--json"))

    def records(self, *words):
        return [json.loads(line) for line in self.out("consume", *words, "--until-end", "--json").splitlines()]

    def refuses(self, code, text, *words, given=b""):
        done = self.run(*words, given=given)
        lines = [line for line in done.stderr.decode().splitlines() if "retrying" not in line]
        check(done.returncode == code and len(lines) == 1 and text in lines[0], f"{' '.join(words[:3])}: {text}", done)

    def on_terminal(self, *words, typed=b""):
        """Returns the exit code and all that a terminal would show."""
        ours, theirs = pty.openpty()
        shown = b""
        with subprocess.Popen(self.command(*words), stdin=theirs, stdout=theirs, stderr=theirs) as process:
            os.close(theirs)
            os.write(ours, typed)
            with contextlib.suppress(OSError):  # EIO says that the process has closed the terminal
                while piece := os.read(ours, 65536):
                    shown += piece
        os.close(ours)
        return process.returncode, shown


class ToolForKafka(Tool):
    """Apache Kafka acknowledges a new or deleted topic before its broker knows of the change."""

    def out(self, *words, given=b""):
        printed = super().out(*words, given=given)
        creates = words[:2] == ("topic", "create")
        if creates or (words[:2] == ("topic", "delete") and "--yes" in words):
            for topic in itertools.takewhile(lambda word: not word.startswith("-"), words[2:]):
                patiently(lambda topic=topic: (self.run("consume", topic, "--until-end").returncode == 0) == creates,
                          PATIENCE, 0.2, f"the broker knows of the change to {topic}")
        return printed


def numbered(first, last):
    return b"".join(b"%d\n" % n for n in range(first, last + 1))
