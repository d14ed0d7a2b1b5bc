#!/usr/bin/env bash
# `./dev sim`: builds the simulator that the arguments need, and runs it.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/../.."

# Each seed is a new process, which would otherwise fault its heap in by pages of 4 KiB.
export MIMALLOC_LARGE_OS_PAGES=1

hash_of() { # hash_of PATH...: one hash over the sources there
    find "$@" CMakeLists.txt CMakePresets.json -type f ! -name '*.md' ! -name '*.pyc' -print0 |
        LC_ALL=C sort -z | xargs -0 sha256sum | sha256sum | cut -c1-40
}

# What the run of a seed depends on: of whole clusters, and of the quorum alone.
sim_tree() { hash_of protocol storage replication raft-meta proto broker tests/sim/*.[ch] tests/sim/{world,workloads,checkers,links,recovery,queue,streams,tier,undo}; }
raft_tree() { hash_of protocol raft-meta/{libraft,transport,fsm} tests/sim/raft_only/*.c; }

# build/tuned/fluxmq_sim, for long runs: for this processor, by a profile of some seeds, with a heap of its own.
build_tuned() {
    local tree
    tree=$(sim_tree)
    [ "$(cat build/tuned/tree 2>/dev/null)" != "$tree" ] || return 0
    ./dev install --preset sim
    rm -rf build/tuned
    tuned_pass '-fprofile-generate -fprofile-update=single' '-fprofile-generate -u __gcov_dump'
    build/tuned/fluxmq_sim --seeds 40 >/dev/null || : # a finding is for the run to tell
    tuned_pass '-fprofile-use -fprofile-correction' ''
    echo "$tree" >build/tuned/tree
}

tuned_pass() { # tuned_pass COMPILER_FLAGS LINKER_FLAGS; warnings are the other builds' business
    local flags="-O2 -w -DSIM_TUNED -march=native -fno-pie -fno-plt"
    [ "$(uname -m)" != x86_64 ] || flags+=" -mstringop-strategy=libcall -momit-leaf-frame-pointer"
    cmake --preset sim -B build/tuned -DFLUXMQ_MIMALLOC=OFF -DCMAKE_C_FLAGS_DEBUG="$flags $1" \
        -DCMAKE_EXE_LINKER_FLAGS="-no-pie $2" >/dev/null
    ninja -C build/tuned --quiet fluxmq_sim
}

sim_run() {
    local preset=sim arg
    case ${1:---help} in
        -h | --help)
            echo "usage: ./dev sim [--tuned] --seeds N [--first S] [--resume LEDGER]"
            echo "       ./dev sim SEED [--trace] | --shrink SEED | --mutants | --raft N"
            echo "docs/internals/testing.md explains each form."
            exit $(($# ? 0 : 2))
            ;;
    esac
    if [ "${1:-}" = --tuned ]; then
        build_tuned
        exec build/tuned/fluxmq_sim --tree "$(sim_tree)" "${@:2}"
    fi
    for arg in "$@"; do
        case $arg in --mutants | --mutant) preset=mutants ;; esac
    done
    ./dev build-preset "$preset"
    if [ "${1:-}" = --raft ]; then
        python3 tests/sim/raft_only/many.py "build/$preset/fluxmq_raft_sim" --tree "$(raft_tree)" "${@:2}"
        return
    fi
    "build/$preset/fluxmq_sim" --tree "$(sim_tree)" "$@"
    case " $* " in
        *" --only "*) ;;
        *" --mutants "*)
            python3 tests/sim/raft_only/mutants.py build/mutants
            python3 tests/unit/mutants.py build/mutants
            ;;
    esac
}

sim_run "$@"
