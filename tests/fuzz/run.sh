#!/usr/bin/env bash
# `./dev fuzz [SECONDS [TARGET]...]`: runs the fuzz targets, or the named ones. A target that fails stops no other.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/../.."

fuzz_one() {
    local seconds=$1 name=$2 found=build/fuzz/found/$2 outcome=passed

    mkdir -p "$found"
    "build/fuzz/$name" -max_total_time="$seconds" -rss_limit_mb=2048 -print_final_stats=1 -artifact_prefix="$found/" \
        "$found" "tests/fuzz/corpus/${name%_fuzz}" >"$found.log" 2>&1 || outcome="FAILED, see $found.log"
    printf '== %s for %s s: %s\n%s\n' "$name" "$seconds" "$outcome" "$(tail -n 12 "$found.log")"
    [ "$outcome" = passed ]
}
export -f fuzz_one

seconds=${1:-60}
if ! [[ $seconds =~ ^[0-9]+$ ]]; then
    echo "usage: ./dev fuzz [SECONDS [TARGET]...]" >&2
    exit 2
fi
targets=("${@:2}")
for name in "${targets[@]##*/}"; do
    if [[ $name != *_fuzz || ! -f tests/fuzz/$name.c ]]; then
        echo "There is no fuzz target $name. Each file tests/fuzz/*_fuzz.c is a target, such as codec_fuzz." >&2
        exit 2
    fi
done
./dev build-preset fuzz
[ $# -gt 1 ] || targets=(build/fuzz/*_fuzz)
# Each target gets a core. At most four run at a time, because each may take 2 GiB.
basename -a "${targets[@]}" |
    xargs -n 1 -P $(($(nproc) < 4 ? $(nproc) : 4)) bash -c 'fuzz_one "$@"' fuzz "$seconds" || exit 1
