"""Builds a release, and lets it write its archives in data/.

    python3 -m tests.cluster.releases.write COMMIT...

Each commit must be in the table of releases, in docs/operate/upgrades.md.
"""

import argparse
import json
import tempfile
import time
from pathlib import Path

from tests.cluster.releases import archive, kinds
from tests.cluster.releases.deployment import Deployment
from tests.cluster.releases.state import differences
from tests.support.harness import provision

# The metadata keeps the nodes' addresses. No other test listens on this one, so stale addresses lead nowhere.
HOST = "127.0.0.74"


def settled_answers(states):
    """Returns the answers once they have stayed the same for a second."""
    answers = None
    for _ in range(10):
        earlier, answers = answers, {state.name: state.read() for state in states}
        if not (changes := list(differences(earlier, answers, ""))):
            return answers
        time.sleep(1)
    raise AssertionError("\n".join(["the answers keep changing", *changes]))


def write(release, stop, folder):
    notes = {}
    with Deployment(provision.old_release(release.commit), release.level, folder, HOST) as d:
        d.start()
        for phase in kinds.PHASES:
            for state in kinds.states(d, notes, [phase]):
                print(f"{release.commit} {stop}: {state.name}", flush=True)
                state.write()
            if phase == "snapshot":
                d.take_snapshot()
                snapshots = d.snapshots()
        d.cluster.wait_in_sync()
        answers = settled_answers(kinds.states(d, notes))
        d.stop() if stop == "clean" else d.kill()
        assert d.snapshots() == snapshots, "a later snapshot has replaced the tail of the Raft log"
        d.save_bucket()
    manifest = {"stopped_at": round(time.time()), "notes": notes, "answers": answers}
    (folder / archive.MANIFEST).write_text(json.dumps(manifest, indent=1))
    archive.pack(folder, release.archive(stop))


def main():
    releases = {release.commit: release for release in archive.releases()}
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("commits", nargs="+", choices=releases, metavar="COMMIT")
    for commit in parser.parse_args().commits:
        for stop in archive.STOPS:
            with tempfile.TemporaryDirectory() as folder:
                write(releases[commit], stop, Path(folder))


if __name__ == "__main__":
    main()
