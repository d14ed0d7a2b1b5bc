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
            server.properties "$node.base" >"$node.properties"
        run start-a-new-cluster.2 "s/server.properties/$node.properties >>$node.log 2>\&1 \&/"
        pids+=($!)
    done
    for node in "${nodes[@]}"; do eventually fluxmq health "http://$node:9644/ready"; done
}

kill_nodes() {
    kill -KILL "${pids[@]}"
    wait "${pids[@]}" 2>/dev/null || true
}

# restart_with BLOCK: adds a block to the configuration. To save time, the nodes are killed together.
# tests/cluster/security/rolling_test.py takes the same steps one node at a time, under load.
restart_with() {
    block "$1" >>server.properties
    kill_nodes
    start_nodes
}

knows_the_user() { echo probe | fluxmq produce app-probe --command-config app.properties --bootstrap "$1:9095"; }

add_users() {
    local node
    run add-users.1 <<<app-secret
    block add-users.2 | sed 's/<password>/app-secret/' >app.properties
    eventually fluxmq status --profile admin
    fluxmq topic create app-probe payroll --profile admin
    for node in "${nodes[@]}"; do eventually knows_the_user "$node"; done
    run add-users.3
}

is_protected() {
    [ "$(fluxmq consume app-greetings --profile admin --until-end)" = hello ] || fail "the greeting is missing"
    if echo no | fluxmq produce payroll --command-config app.properties 2>denial; then fail "no ACL is enforced"; fi
    grep -q TOPIC_AUTHORIZATION_FAILED denial || fail "$(cat denial)"
    if (: <>/dev/tcp/one/9092) 2>/dev/null; then fail "the plaintext port is open"; fi
    eventually run check-each-node.1
    if grep -E 'super.users|plaintext.mode|insecure.peers' "$GUIDE/output"; then fail "a node is still open"; fi
}

id=0
for node in "${nodes[@]}"; do
    printf '%s\n' "node.id=$((++id))" "log.dirs=$PWD/$node" "metrics.listener=$node:9644" \
        controller.quorum.election.timeout.ms=150 raft.founding.wait.ms=0 >"$node.base"
done
run before-you-begin.1

block start-a-new-cluster.1 | sed "/^log.dirs=/d; s/<secret>/$(openssl rand -hex 24)/" >server.properties
start_nodes
add_users
is_protected
kill_nodes
rm -r "${nodes[@]}"
fluxmq profile delete admin --yes

cat >server.properties <<END
listeners=PLAINTEXT://:9092,CONTROLLER://:9093
controller.listener.names=CONTROLLER
controller.quorum.voters=1@one:9093,2@two:9093,3@three:9093
cluster.secret=$(openssl rand -hex 24)
allow.insecure.peers=true
END
start_nodes
eventually fluxmq status --bootstrap one:9092
fluxmq topic create app-orders --bootstrap one:9092

restart_with 1-open-the-new-listeners.1
restart_with 2-use-tls-between-the-nodes-and-turn-acls-on.1
echo plain | fluxmq produce app-orders --bootstrap one:9092
add_users
eventually run check-each-node.1
prints 'node 3 has User:ANONYMOUS in super.users'
prints 'node 3 has controller.plaintext.mode'

restart_with 4-close-the-plaintext-paths.1
eventually fluxmq status --profile admin
run 4-close-the-plaintext-paths.2
prints 'User:app'

echo secured | fluxmq produce app-orders --command-config app.properties
[ "$(fluxmq consume app-orders --profile admin --from-beginning --until-end | sort | xargs)" = "plain secured" ] ||
    fail "a record is missing"
is_protected
