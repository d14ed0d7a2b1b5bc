# shellcheck shell=bash
# The functions for the scripts in guide_scripts/. guides_test.py explains how a BLOCK is named.
# $GUIDE is the directory of this run, and $ROOT is the repository.
set -euo pipefail
ip link set lo up

fail() {
    echo "$*" >&2
    exit 1
}

# block BLOCK: prints a block, for example to write it to a properties file.
block() {
    cat "$GUIDE/blocks/$1" || fail "the page has no block $1"
    touch "$GUIDE/used/$1"
}

# skip BLOCK...: marks shell blocks that the script does not run. Give the reason in a comment.
skip() {
    local name
    for name in "$@"; do block "$name" >/dev/null; done
}

# run BLOCK [SED-SCRIPT]: runs a block in this shell, after sed has edited it. A command that fails ends the script.
# The block's output is kept in $GUIDE/output until the next block runs.
run() {
    echo "running $1"
    block "$1" | sed -e "${2:-}" >"$GUIDE/commands"
    rm -f "$GUIDE/output"
    # shellcheck source=/dev/null
    source "$GUIDE/commands" >"$GUIDE/output" 2>&1
}

# prints PATTERN: a line of the last block's output matches this extended regular expression.
prints() {
    grep -Eq -e "$1" "$GUIDE/output" || fail "no line of the output matches: $1"
}

# prints_block BLOCK: each line of this block is a line of the last block's output.
prints_block() {
    local line
    block "$1" >"$GUIDE/expected"
    while IFS= read -r line; do
        grep -Fxq -e "$line" "$GUIDE/output" || fail "the output lacks this line of $1: $line"
    done <"$GUIDE/expected"
}

# eventually COMMAND...: repeats a command until it succeeds. It stands for the pause of a reader between two blocks.
eventually() {
    local deadline=$((SECONDS + 120))
    until "$@" >"$GUIDE/attempt" 2>&1; do
        [ "$SECONDS" -lt "$deadline" ] || fail "this never succeeded: $*: $(cat "$GUIDE/attempt")"
        sleep 0.1
    done
}

# hosts NAME...: makes the names resolve to 127.0.0.1, 127.0.0.2 and so on, for this script only.
hosts() {
    local name number=0
    {
        echo "127.0.0.1 localhost"
        for name in "$@"; do echo "127.0.0.$((++number)) $name"; done
    } >"$GUIDE/hosts"
    mount --bind "$GUIDE/hosts" /etc/hosts
}
