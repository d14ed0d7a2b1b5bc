# shellcheck shell=bash
# What the stand-ins for Kafka's tools share (docs/reference/kafka-image.md).
#
# An argument is only ever passed on as one quoted word. It never reaches eval, an arithmetic expression without a
# check, or the text of a jq program. Every failure exits with 1, as in Kafka's tools.
set -euo pipefail

tool=${0##*/}
declare -A option=() # name -> its last value, or "true" for a flag
given=()             # name, value, name, value, ... in the order of the command line
operands=()          # the arguments that are not options
connection=()        # the options with which fluxmq connects
WAIT_SECONDS=60      # Kafka's default.api.timeout.ms
UNREACHABLE=3        # an exit code of fluxmq

fail() {
    printf '%s: %s\n' "$tool" "$1" >&2
    exit 1
}

has() { [ -n "${option[$1]+set}" ]; }

# parse_with_operands SPEC ARGUMENT...: SPEC has a word for each option. "--list" is a flag, "--topic=" takes a value,
# and "--config=+" may be repeated. "-b:--bootstrap-server" is another name for an option.
parse_with_operands() {
    local words word name kind value names=
    read -r -d '' -a words <<<"$1" || true
    shift
    for word in "${words[@]}"; do
        [[ $word == *:* ]] || names+=" ${word%%=*}"
    done
    while [ $# -gt 0 ]; do
        name=${1%%=*} kind='' value=true
        if [[ $1 != -* ]]; then
            operands+=("$1")
            shift
            continue
        elif [ "$1" = --help ]; then
            echo "$tool stands in for Kafka's tool, and runs fluxmq. Its options are:$names"
            exit 0
        fi
        [[ $name != -[!-]?* ]] || name=-$name # Kafka's parser takes -topic for --topic.
        [ "$name" != --zookeeper ] || fail "fluxmq has no ZooKeeper; give --bootstrap-server with a broker's address"
        for word in "${words[@]}"; do
            [[ $word != "$name":* ]] || name=${word#*:}
        done
        for word in "${words[@]}"; do
            [ "${word%%=*}" != "$name" ] || kind=x${word#"$name"}
        done
        [ -n "$kind" ] || fail "the option $name is not supported in the fluxmq image; the options are$names"
        if [ "$kind" = x ]; then
            [[ $1 != *=* ]] || fail "$name takes no value"
        elif [[ $1 == *=* ]]; then
            value=${1#*=}
        else
            [[ $# -gt 1 && $2 != --* ]] || fail "$name needs a value"
            value=$2
            shift
        fi
        if [ "$kind" = x= ] && has "$name"; then
            fail "$name may be given only once"
        fi
        option[$name]=$value
        given+=("$name" "$value")
        shift
    done
}

# The message leaves the argument out, because it may be a part of a password.
parse() {
    parse_with_operands "$@"
    [ ${#operands[@]} = 0 ] || fail "an argument belongs to no option; put quotes around a value with spaces"
}

need() { has "$1" || fail "the option $1 is missing"; }

# choose_action NAME...: sets `action` to the one of these options that is given.
choose_action() {
    local name chosen=()
    for name; do
        ! has "$name" || chosen+=("$name")
    done
    [ ${#chosen[@]} = 1 ] || fail "give exactly one of $*"
    action=${chosen[0]}
}

# allow NAME...: refuses all other options, except for the action and those of the connection.
allow() {
    local name
    for name in "${!option[@]}"; do
        [[ " $action --bootstrap-server --command-config $* " == *" $name "* ]] ||
            fail "$name cannot be used with $action"
    done
}

# forward NAME...: appends these options to `arguments`, for those that fluxmq knows by the same name.
arguments=()
forward() {
    local i
    for ((i = 0; i < ${#given[@]}; i += 2)); do
        [[ " $* " != *" ${given[i]} "* ]] || arguments+=("${given[i]}" "${given[i + 1]}")
    done
}

forward_flags() {
    local name
    for name; do
        ! has "$name" || arguments+=("$name")
    done
}

set_connection() {
    need --bootstrap-server
    connection=(--bootstrap "${option[--bootstrap-server]/#:/localhost:}") # Java takes an empty host for this one.
    ! has --command-config || connection+=(--command-config "${option[--command-config]}")
}

# Waits for a broker as Kafka's tools do, because init containers rely on that. Sets `topics` to the names of all
# topics, one on each line.
connect() {
    local code deadline=$((SECONDS + WAIT_SECONDS)) internal=(--internal)
    ! has --exclude-internal || internal=()
    set_connection
    while true; do
        code=0
        topics=$(fluxmq topic list --names "${internal[@]}" "${connection[@]}" 2>&1) || code=$?
        [[ $code == "$UNREACHABLE" && $SECONDS -lt $deadline ]] || break
        sleep 0.2
    done
    [ "$code" = 0 ] || fail "$topics"
    # A warning of fluxmq has a space, and a topic's name has none.
    grep ' ' <<<"$topics" >&2 || true
    topics=$(grep -v ' ' <<<"$topics" | LC_ALL=C sort) || true
}

# Kafka's clients have the broker create a missing topic. The commands of fluxmq never do.
create_if_automatic() {
    local automatic
    [[ $'\n'$topics$'\n' != *$'\n'"$1"$'\n'* ]] || return 0
    automatic=$(fluxmq config describe auto.create.topics.enable --json "${connection[@]}" | jq -r '.[0].value') ||
        return 0
    [ "$automatic" != true ] || fluxmq topic create --if-not-exists "${connection[@]}" -- "$1" >/dev/null || exit 1
}

# Prints the brokers that are not fenced as a JSON array, and fails if there is none. Other problems do not count.
live_brokers() {
    { fluxmq status --json "${connection[@]}" || true; } |
        jq -es '[.[].nodes[]? | select(.fenced | not)] | if length > 0 then . else false end'
}
