"""Runs the admin and record commands of the binary, and checks their refusals."""

import contextlib
import json
import os
import pty
import subprocess

from tests.support.harness.checks import check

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


def numbered(first, last):
    return b"".join(b"%d\n" % n for n in range(first, last + 1))
