# shellcheck shell=bash
# page: docs/operate/upgrades.md
# needs: --old
#
# Upgrades three nodes, rolls them back, upgrades them again and raises the level.
hosts one two three
names=([1]=one two three)
pids=()

start_node() { # start_node ID
    "node-$1/fluxmq" server --config "node-$1/server.properties" --metrics-port "964$1" >>"node-$1/log" 2>&1 &
    pids[$1]=$!
}

stop_node() { # stop_node ID
    kill "${pids[$1]}"
    wait "${pids[$1]}"
}

# These two stand in for the programs of the machine that runs the node $node.
sudo() { "$@"; }
systemctl() {
    [ "$*" = "restart fluxmq" ] || fail "there is no stand-in for: systemctl $*"
    stop_node "$node"
    start_node "$node"
}

is_well() { # is_well HOST
    fluxmq status --bootstrap "$1:9092" --timeout 2s | grep -z '3 of 3 serve.*all is well'
}

replace_binary() { # replace_binary ID BINARY: step 3 of the page
    local node=$1
    ln -sf "$2" "node-$node/fluxmq"
    run upgrade-a-cluster.2
    eventually is_well "${names[node]}"
    records=$((records + 1))
    echo "record $records" | fluxmq produce kept --bootstrap one:9092
}

level_is_highest() {
    fluxmq feature describe --json --bootstrap one:9092 |
        jq -e '.[] | select(.feature == "fluxmq.version") | .level == .highest and .held_back_by == []'
}

for id in 1 2 3; do
    mkdir "node-$id"
    ln -s "$OLD" "node-$id/fluxmq"
    cat >"node-$id/server.properties" <<TEXT
process.roles=broker,controller
node.id=$id
controller.quorum.voters=1@one:9093,2@two:9093,3@three:9093
controller.listener.names=CONTROLLER
listeners=PLAINTEXT://${names[id]}:9092,CONTROLLER://${names[id]}:9093
log.dirs=$PWD/node-$id/data
cluster.secret=the-secret-of-this-guide
TEXT
    start_node "$id"
done
eventually is_well one
fluxmq topic create kept --partitions 1 --replication-factor 3 --bootstrap one:9092
records=0
new=$(command -v fluxmq)

run upgrade-a-cluster.1
prints '^all is well$'
for id in 1 2 3; do replace_binary "$id" "$new"; done
for id in 1 2 3; do replace_binary "$id" "$OLD"; done

for id in 1 2; do replace_binary "$id" "$new"; done
run upgrade-a-cluster.3
prints 'HELD-BACK-BY'
prints '^fluxmq\.version .* 3$'
replace_binary 3 "$new"
! level_is_highest || fail "the level rose before it was raised"
run upgrade-a-cluster.4
eventually level_is_highest
[ "$(fluxmq consume kept --until-end --bootstrap one:9092)" = "$(seq -f 'record %g' "$records")" ] ||
    fail "the topic does not hold the $records records that were written"

# It is now too late to roll back.
stop_node 3
ln -sf "$OLD" node-3/fluxmq
start_node 3
exit_code=0
wait "${pids[3]}" || exit_code=$?
[ "$exit_code" = 2 ] || fail "the older binary ended with code $exit_code instead of 2"
