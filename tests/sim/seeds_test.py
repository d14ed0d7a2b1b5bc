"""Runs the simulator. The gate uses fixed seeds, so that its result depends only on the code."""

import os
import re
import subprocess
import time
from pathlib import Path

import pytest

SIMULATOR = "build/sim/fluxmq_sim"

pytestmark = [pytest.mark.computation, pytest.mark.build("sim", "fluxmq_sim")]


def usual_percentages():
    rows = re.findall(r"^ +X\((\w+), \w+, (\d+),", Path("tests/sim/checkers/excuses.h").read_text(), re.M)
    return {name: int(percent) for name, percent in rows}


def excuse_counts(output):
    """Maps each excuse of a summary to its numbers of seeds and of times."""
    rows = re.findall(r"^(\w+) +(?:PASSES|SKIPS) +(\d+) +(\d+)  \S", output, re.M)
    return {name: (int(seeds), int(times)) for name, seeds, times in rows}


def test_seeds_that_once_failed():
    """These seeds have all kinds of plans, so they also show whether an excuse has begun to hide much more."""
    command = [SIMULATOR, "--regressions", "tests/sim/regressions"]
    done = subprocess.run(command, stdout=subprocess.PIPE, text=True, errors="replace", check=False)
    print(done.stdout)
    assert done.returncode == 0
    total = int(re.search(r"^\d+ of (\d+) found seeds", done.stdout, re.M)[1])
    counts = excuse_counts(done.stdout)
    grown = [
        f"{name} applies in {percent:.0f} % of the seeds, and usually in {usual} %"
        for name, usual in usual_percentages().items()
        if (percent := 100 * counts[name][0] / total) > 1.5 * usual + 3
    ]
    assert not grown, "\n".join([*grown, "See 'Excuses' in tests/sim/README.md."])


def test_seeds_1_to_100():
    assert subprocess.call([SIMULATOR, "--seeds", "100", "--first", "1"]) == 0


def test_the_summary_lists_every_excuse():
    output = subprocess.check_output([SIMULATOR, "--seeds", "3", "--first", "1", "--plan", "n=1,w=5,f=4"], text=True)
    counts = excuse_counts(output)
    assert list(counts) == list(usual_percentages())
    assert 0 < counts["CUT"][0] <= 3 < counts["CUT"][1]
    assert counts["LEVEL_13"] == (0, 0)


def test_each_excuse_is_counted_somewhere():
    """Otherwise its zero in the summary would mean nothing."""
    used = {name for path in Path("tests/sim").rglob("*.c") for name in re.findall(r"EXCUSE_(\w+),", path.read_text())}
    assert used - {"PREFIX"} == set(usual_percentages())


def test_seeds_with_two_clusters():
    assert subprocess.call([SIMULATOR, "--seeds", "12", "--first", "1", "--plan", "l=1"]) == 0


def test_seeds_with_disasters():
    assert subprocess.call([SIMULATOR, "--seeds", "40", "--first", "1", "--plan", "d=3"]) == 0


@pytest.mark.parametrize("plan", ["n=3,w=1,s=10000,q=2eff", "d=2,q=81"], ids=["faults", "disasters"])
def test_seeds_with_a_share_group(plan):
    assert subprocess.call([SIMULATOR, "--seeds", "3", "--first", "1", "--plan", plan]) == 0


@pytest.mark.parametrize("plan", ["n=3,w=1,f=7,s=8000,q=28495", "d=3,q=20081"], ids=["faults", "disasters"])
def test_seeds_with_a_share_group_without_configs(plan):
    assert subprocess.call([SIMULATOR, "--seeds", "2", "--first", "1", "--plan", plan]) == 0


@pytest.mark.parametrize(
    "plan", ["n=1,w=1,f=4,s=10000,q=c001", "n=3,w=1,f=4,s=3000,q=c801"], ids=["power_failures", "unclean_elections"]
)
def test_seeds_with_consumer_groups_and_slow_jobs(plan):
    assert subprocess.call([SIMULATOR, "--seeds", "3", "--first", "1", "--plan", plan]) == 0


@pytest.mark.parametrize(
    ("seeds", "plan"),
    [("8", "n=1,w=1,t=1f"), ("6", "n=3,w=1,f=180013,s=20000,t=1f"), ("2", "n=3,w=81001,f=3,s=20000,t=f")],
    ids=["one_node", "failovers", "upgrade"],
)
def test_seeds_with_a_streams_group(seeds, plan):
    assert subprocess.call([SIMULATOR, "--seeds", seeds, "--first", "1", "--plan", plan]) == 0


@pytest.mark.parametrize(
    ("seeds", "plan"),
    [("4", "n=1,w=40007,f=17,s=15000,b=17f"), ("3", "n=3,w=40407,f=180017,s=15000,b=1ff"), ("2", "d=2,o=141,b=207")],
    ids=["one_node", "failovers", "disasters"],
)
def test_seeds_with_tiered_topics(seeds, plan):
    assert subprocess.call([SIMULATOR, "--seeds", seeds, "--first", "1", "--plan", plan]) == 0


@pytest.mark.parametrize("plan", ["n=1,w=1,f=7,s=10000", "n=3,w=1,f=180017,s=15000"], ids=["one_node", "failovers"])
def test_seeds_that_undo_deletions(plan):
    assert subprocess.call([SIMULATOR, "--seeds", "4", "--first", "1", "--plan", f"{plan},e=10000"]) == 0


@pytest.mark.parametrize("extras", ["800000", "a00000"], ids=["unsynced", "synced"])
def test_seeds_with_acks_one(extras):
    plan = f"n=3,w=1,f=1,s=1,e={extras}"
    assert subprocess.call([SIMULATOR, "--seeds", "4", "--first", "1", "--plan", plan]) == 0


@pytest.mark.parametrize("tiers", ["", ",b=1"], ids=["local", "tiered"])
def test_seeds_with_old_timestamps(tiers):
    plan = f"n=3,w=1,f=1,s=1,e=2000000{tiers}"
    assert subprocess.call([SIMULATOR, "--seeds", "4", "--first", "1", "--plan", plan]) == 0


def test_seeds_with_healing():
    plan = "n=5,w=405,f=180013,s=10000,e=80000"
    assert subprocess.call([SIMULATOR, "--seeds", "6", "--first", "1", "--plan", plan]) == 0


@pytest.mark.parametrize("faults", ["601", "4000601"], ids=["one_directory", "two_directories"])
def test_seeds_with_sick_disks(faults):
    plan = f"n=3,w=5,f={faults},s=5000,e=8000"
    assert subprocess.call([SIMULATOR, "--seeds", "3", "--first", "1", "--plan", plan]) == 0


@pytest.mark.parametrize("extras", ["100000", "100008"], ids=["voters", "observers"])
def test_seeds_with_lost_and_late_nodes(extras):
    plan = f"n=3,w=5,f=1,s=1,e={extras}"
    assert subprocess.call([SIMULATOR, "--seeds", "4", "--first", "1", "--plan", plan]) == 0


def test_seeds_with_batched_observers():
    plan = "n=3,w=42005,f=180011,s=3000,e=8"
    assert subprocess.call([SIMULATOR, "--seeds", "3", "--first", "1", "--plan", plan]) == 0


def test_seeds_that_damage_all_copies():
    assert subprocess.call([SIMULATOR, "--seeds", "6", "--first", "8", "--plan", "n=3,w=1,f=1,s=1000,e=20000"]) == 0


@pytest.mark.parametrize("nodes", [1, 3])
def test_seeds_with_directory_moves(nodes):
    plan = f"n={nodes},w=60015,f=f,s=8000,e=40000"
    assert subprocess.call([SIMULATOR, "--seeds", "3", "--first", "1", "--plan", plan]) == 0


@pytest.mark.build("asan", "fluxmq_sim")
@pytest.mark.parametrize(
    "seeds",
    [
        "5",
        pytest.param("20", marks=pytest.mark.slow),
        pytest.param("10 --plan l=1", marks=pytest.mark.slow, id="links"),
        pytest.param("20 --plan d=3", marks=pytest.mark.slow, id="disasters"),
        pytest.param("10 --queues", marks=pytest.mark.slow, id="queues"),
        pytest.param("10 --streams", marks=pytest.mark.slow, id="streams"),
        pytest.param("10 --tiers", marks=pytest.mark.slow, id="tiers"),
    ],
)
def test_gcc_and_clang_give_the_same_trace(seeds):
    """The two builds also have different allocators."""
    os.environ["ASAN_OPTIONS"] = "detect_leaks=0:detect_stack_use_after_return=0"
    hashes = []
    for simulator in (SIMULATOR, "build/asan/fluxmq_sim"):
        done = subprocess.run([simulator, "--seeds", *seeds.split()], stdout=subprocess.PIPE, text=True, check=False)
        print(done.stdout)
        assert done.returncode == 0
        hashes.append(re.search(r"^trace hash.*", done.stdout, re.M)[0])
    assert hashes[0] == hashes[1]


@pytest.mark.slow
def test_new_seeds():
    assert subprocess.call([SIMULATOR, "--seeds", "1000", "--first", f"{time.time():.0f}000"]) == 0


@pytest.mark.slow
@pytest.mark.build("sim", "fluxmq_raft_sim")
def test_new_seeds_of_the_quorum_alone():
    assert subprocess.call(["./dev", "sim", "--raft", "10000", "--first", f"{time.time():.0f}0000"]) == 0


@pytest.mark.slow
@pytest.mark.timeout(12 * 3600)
def test_every_mutant_is_caught():
    assert subprocess.call(["./dev", "sim", "--mutants"]) == 0
