#!/usr/bin/env python3
"""Many seeds of the raft-only simulation, on all cores, resumable.

    many.py fluxmq_raft_sim COUNT [--first S] [--jobs J] [--resume LEDGER --tree HASH]

The ledger is the simulator's (tests/sim/README.md): behind "tree HASH" a line "raft FIRST COUNT" for
each range of seeds that passed. Exits with 1 when a seed broke a promise.
"""
import argparse
import collections
import concurrent.futures
import os
import re
import subprocess
import sys
import time

CHUNK = 1000
LIMIT_S = 600  # for a chunk, which takes some 5 s: a seed that never ends has failed too


def passed_before(ledger, tree):
    """The first seeds of the chunks that this tree has passed, and whether its part stands last."""
    ranges, ours = set(), False
    if ledger is not None and os.path.exists(ledger):
        with open(ledger) as f:
            for words in map(str.split, f):
                if words[:1] == ["tree"]:
                    ours = words[1:] == [tree]
                elif ours and words[:1] == ["raft"] and int(words[2]) == CHUNK:
                    ranges.add(int(words[1]))
    return ranges, ours


def main():
    p = argparse.ArgumentParser()
    p.add_argument("binary")
    p.add_argument("count", type=int)
    p.add_argument("--first", type=int, default=1)
    p.add_argument("--jobs", type=int, default=os.cpu_count())
    p.add_argument("--resume")
    p.add_argument("--tree", default="")
    o = p.parse_args()
    done, ours = passed_before(o.resume, o.tree)
    todo = [s for s in range(o.first, o.first + o.count, CHUNK) if s not in done]
    sums, failed, began = collections.Counter(), 0, time.time()

    def note(line):
        if o.resume is not None:
            with open(o.resume, "a") as f:
                f.write(line + "\n")

    def run(first):
        return first, subprocess.run(["timeout", str(LIMIT_S), o.binary, str(first), str(CHUNK)],
                                     stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True,
                                     check=False)

    if todo and not ours:
        note("tree " + o.tree)
    with concurrent.futures.ThreadPoolExecutor(o.jobs) as pool:
        for first, r in pool.map(run, todo):
            if r.returncode != 0:
                failed += 1
                print("seeds from %d: %s" % (first, r.stdout[-2000:]), flush=True)
                continue
            note("raft %d %d" % (first, CHUNK))
            for number, what in re.findall(r"(\d+) ([a-z][^,\n]*)", r.stdout.split(":", 1)[1]):
                sums[what] += int(number)
    passed = len(todo) - failed + len(done & set(range(o.first, o.first + o.count, CHUNK)))
    print("%d seeds ok, %d of them before; %.0f seeds/s; of this run: %s" % (
        passed * CHUNK, (passed - len(todo) + failed) * CHUNK,
        (len(todo) - failed) * CHUNK / max(time.time() - began, 0.001),
        ", ".join("%d %s" % (n, what) for what, n in sums.items())))
    if failed:
        print("%d chunks failed" % failed)
    sys.exit(1 if failed else 0)


if __name__ == "__main__":
    main()
