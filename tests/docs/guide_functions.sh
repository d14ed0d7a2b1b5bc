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

# start_node ID [KEY=VALUE]...: starts a node of a cluster whose first voter is node 1. Its ports are 9092 and 9093, plus
# 100 for each further id, and its directory is data-ID.
pids=()
start_node() {
    local port=$((8992 + 100 * $1))
    cat >"$1.properties" <<TEXT
process.roles=broker,controller
node.id=$1
controller.quorum.voters=1@127.0.0.1:9093
controller.listener.names=CONTROLLER
listeners=PLAINTEXT://127.0.0.1:$port,CONTROLLER://127.0.0.1:$((port + 1))
log.dirs=$PWD/data-$1
cluster.secret=the-secret-of-this-guide
# A busy machine must not fence a node between two commands.
broker.session.timeout.ms=30000
TEXT
    printf '%s\n' "${@:2}" >>"$1.properties"
    fluxmq server --config "$1.properties" --metrics-port "964$1" >>"$1.log" 2>&1 &
    pids[$1]=$!
}

# stop_node ID
stop_node() {
    kill "${pids[$1]}"
    wait "${pids[$1]}"
}

# says PATTERN COMMAND...: the command succeeds, and a line of its output matches this extended regular expression.
says() { "${@:2}" | grep -E -e "$1"; }

# holds TOPIC COUNT: the topic's records are the numbers from 1 to COUNT.
holds() { diff <(fluxmq consume "$1" --until-end) <(seq "$2"); }

# status_says PATTERN: the report matches this basic regular expression, which may span lines.
status_says() { { fluxmq status || true; } | grep -z "$1"; }
