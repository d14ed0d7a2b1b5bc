#!/usr/bin/env bash
# `./dev fuzz [SECONDS]`: runs each fuzz target in turn.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/../.."

seconds=${1:-60}
./dev build-preset fuzz
for t in build/fuzz/*_fuzz; do
    echo "== $(basename "$t") for $seconds s"
    mkdir -p "build/fuzz/found/$(basename "$t")"
    "$t" -max_total_time="$seconds" -rss_limit_mb=2048 -print_final_stats=1 \
        -artifact_prefix="build/fuzz/found/$(basename "$t")/" \
        "build/fuzz/found/$(basename "$t")" "tests/fuzz/corpus/$(basename "$t" _fuzz)" 2>&1 | tail -n 12
done
