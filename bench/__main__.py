"""The entry point of `./dev bench`, `./dev flame` and `./dev pgo`."""

import platform
import signal
import subprocess
import sys
import time

from bench import run
from bench.profile import check, flame, pgo
from bench.report import publish
from tests.support.harness import provision

CLEANUP_S = 10


def vector(arguments: list[str]) -> int:
    if platform.machine() != "x86_64":
        raise SystemExit("bench vector compares scalar code with AVX2, so it needs x86-64")
    return subprocess.call([provision.build("release", "vector_bench") / "vector_bench", *arguments])


COMMANDS = {"publish": publish.main, "check": check.main, "vector": vector, "flame": flame.main, "pgo": pgo.main}


def handle_interrupts() -> None:
    """Ignores a second Ctrl-C for a while, because it would end the cleanup and leave the servers' logs behind."""
    ignored_until = 0.0

    def interrupt(*_: object) -> None:
        nonlocal ignored_until
        if time.monotonic() >= ignored_until:
            ignored_until = time.monotonic() + CLEANUP_S
            raise KeyboardInterrupt

    signal.signal(signal.SIGINT, interrupt)
    signal.signal(signal.SIGTERM, interrupt)


def main(arguments: list[str]) -> int:
    handle_interrupts()
    try:
        if arguments and arguments[0] in COMMANDS:
            return COMMANDS[arguments[0]](arguments[1:])
        return run.main(arguments)
    except KeyboardInterrupt:
        print("Interrupted.", file=sys.stderr)
        return 130


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
