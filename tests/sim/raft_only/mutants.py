#!/usr/bin/env python3
"""The planted bugs of the quorum, and each rule of raft_io_guard.h left out: something must notice.

    mutants.py BUILD_DIRECTORY        (of the preset `mutants`)

A seed of the raft-only simulation must fail that passes without the bug. A planted bug must break a
promise there; a rule may also be one against a crash. Where that simulation does not show what a rule
is for (its disk never fails, and is not raft_uv), a seed of whole clusters must fail instead, or
else a unit test. G4 is M25. Exits with 1 when one survives.
"""
import argparse
import concurrent.futures
import os
import re
import subprocess
import sys

SEEDS = 10000
RULE = 1000  # protocol/base/mutant.h
BUGS = (18, 118, 24)
SIMULATED = (1, 2, 3, 9, 11, 12, 14, 15, 16, 17, 19, 20, 21, 22, 23, 25, 26, 34)
PLANS = {RULE + 3: "n=3,c=1,w=a5,f=147", RULE + 21: "n=3,c=1,w=2021,f=1080611"}  # of whole clusters
# G5, G10 and G13 are second lines of defence: no history reaches them while the others (G1, G9, G22) hold.
# G18, G29 and G33 matter in one seed of 10,000 to 100,000, which moves with each change of the simulation.
TESTED = {5: "raft_voter_test", **dict.fromkeys((10, 13, 18, 24, 27, 28, 29, 30), "raft_guard_test"),
          **dict.fromkeys((31, 33, 35), "raft_slow_disk_test")}


def run(*command, **environment):
    return subprocess.run([*map(str, command)], stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True,
                          errors="replace", env={**os.environ, **environment}, timeout=600, check=False)


def by_seeds(build, mutant):
    """-> how it was caught, or None"""
    name, arguments = ("fluxmq_sim", ("--plan", PLANS[mutant])) if mutant in PLANS else ("fluxmq_raft_sim", (1,))
    simulator = os.path.join(build, name)
    for seed in range(1, 1 + SEEDS):
        r = run(simulator, seed, *arguments, "--mutant", mutant)
        harm = re.search(r"((?<=VIOLATION )seed .*|seed \d+ broke a promise.*)", r.stdout)
        if (harm or r.returncode != 0 and mutant > RULE) and run(simulator, seed, *arguments).returncode == 0:
            return harm[1] if harm else "seed %d: a crash" % seed
    return None


def by_test(build, mutant):
    name = TESTED[mutant - RULE]
    test = os.path.join(build, name)
    failed = re.search(r"\[  FAILED  \] (\w+)", run(test, FLUXMQ_MUTANT=str(mutant)).stdout)
    return "%s: %s" % (name, failed[1]) if failed and run(test).returncode == 0 else None


def main():
    p = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    p.add_argument("build")
    o = p.parse_args()
    mutants = [*BUGS, *(RULE + rule for rule in sorted((*SIMULATED, *TESTED)))]
    survived = 0
    with concurrent.futures.ThreadPoolExecutor(os.cpu_count()) as pool:
        caught = pool.map(lambda m: (by_test if m - RULE in TESTED else by_seeds)(o.build, m), mutants)
        for m, how in zip(mutants, caught):
            print("%-12s %s" % ("without G%d" % (m - RULE) if m > RULE else "M%d" % m, how or "SURVIVED"), flush=True)
            survived += how is None
    print("%d of %d survived" % (survived, len(mutants)))
    sys.exit(1 if survived else 0)


if __name__ == "__main__":
    main()
