"""Judges a history. If an observations.edn lies beside it, that is checked too.

The exit code is 0 for valid, 1 for invalid or unavailable, 2 for a file that cannot be read, and 3 for unknown.
"""

import argparse
import gc
import os
import sys
from pathlib import Path

from jepsen.checker.history import History, Malformed, read_history
from jepsen.checker.verdict import Verdict, judge
from jepsen.report.report import write_report

NO_OBSERVATIONS = ("observations.edn is missing or empty, so crashes, replicas, recovery and committed offsets were "
                   "not checked, and no loss is allowed.")


class Unreadable(Exception):
    pass


def check_file(path: Path) -> tuple[History, Verdict]:
    """`path` is a history, or the folder of a run."""
    path = path / "history.edn" if path.is_dir() else path
    gc.disable()  # a history has millions of objects and no reference cycles
    try:
        with path.open("rb") as f:
            history = read_history(f)
        path = path.with_name("observations.edn")
        observations = path.read_bytes().splitlines() if path.exists() else []
        verdict = judge(history, observations)
        if not observations:
            verdict.notes.append(NO_OBSERVATIONS)
        return history, verdict
    except Malformed as e:
        raise Unreadable(f"{path}: {e}") from None
    except OSError as e:
        raise Unreadable(f"{path}: {e.strerror}") from None
    finally:
        gc.freeze()  # or else the first collection would visit all of them
        gc.enable()


def main() -> int:
    parser = argparse.ArgumentParser(prog="./dev jepsen check", description=__doc__)
    parser.add_argument("history", type=Path, help="history.edn, or the folder of a run")
    parser.add_argument("--report", action="store_true", help="also write report.html beside the history")
    options = parser.parse_args()
    path = options.history / "history.edn" if options.history.is_dir() else options.history
    try:
        history, verdict = check_file(path)
        if options.report:
            print(f"The report is {write_report(path.parent, history, verdict, path.name)}")
    except (Unreadable, OSError) as e:
        print(e, file=sys.stderr)
        return 2
    print("\n".join(verdict.summary()), flush=True)
    os._exit(verdict.exit_code)  # freeing the objects one by one would take seconds
