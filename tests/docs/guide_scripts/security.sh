# shellcheck shell=bash
# page: docs/security/README.md

nodes=(one two three)
hosts "${nodes[@]}"

start_nodes() {
    local node
    pids=()
    for node in "${nodes[@]}"; do
        # The nodes share one machine, so each binds its own address. Of two lines with one key, the last counts.
        sed -e "s,://\(one\)\?:,://$node:,g" -e "s,/etc/fluxmq/node,$node,; s,/etc/fluxmq/,," \
            "$node.base" server.properties >"$node.properties"
        fluxmq server --config "$node.properties" >>"$node.log" 2>&1 &
        pids+=($!)
    done
    for node in "${nodes[@]}"; do eventually fluxmq health "http://$node:9644/ready"; done
}

# restart_with BLOCK: adds a block to the configuration. To save time, the nodes are killed together.
# tests/cluster/security/rolling_test.py takes the same steps one node at a time, under load.
restart_with() {
    block "$1" >>server.properties
    kill -KILL "${pids[@]}"
    wait "${pids[@]}" 2>/dev/null || true
    start_nodes
}

cat >server.properties <<END
listeners=PLAINTEXT://:9092,CONTROLLER://:9093
controller.listener.names=CONTROLLER
controller.quorum.voters=1@one:9093,2@two:9093,3@three:9093
cluster.secret=$(openssl rand -hex 24)
controller.quorum.election.timeout.ms=150
raft.founding.wait.ms=0
END
id=0
for node in "${nodes[@]}"; do
    printf '%s\n' "node.id=$((++id))" "log.dirs=$PWD/$node" "metrics.listener=$node:9644" >"$node.base"
done
start_nodes
run before-you-begin.1
eventually fluxmq status --bootstrap one:9092
fluxmq topic create app-orders --bootstrap one:9092
fluxmq topic create payroll --bootstrap one:9092

restart_with 1-open-the-new-listeners.1
restart_with 2-use-tls-between-the-nodes-and-turn-acls-on.1
echo plain | fluxmq produce app-orders --bootstrap one:9092

run 3-move-the-clients.1 <<<app-secret
block 3-move-the-clients.2 | sed 's/<password>/app-secret/' >app.properties

restart_with 4-close-the-plaintext-paths.1
eventually fluxmq status --profile admin
run 4-close-the-plaintext-paths.2
prints 'User:app'

echo secured | fluxmq produce app-orders --command-config app.properties
[ "$(fluxmq consume app-orders --profile admin --from-beginning --until-end | sort | xargs)" = "plain secured" ] ||
    fail "a record is missing"
if echo denied | fluxmq produce payroll --command-config app.properties 2>denial; then fail "no ACL is enforced"; fi
grep -q TOPIC_AUTHORIZATION_FAILED denial || fail "$(cat denial)"
if (: <>/dev/tcp/one/9092) 2>/dev/null; then fail "the plaintext port is open"; fi
