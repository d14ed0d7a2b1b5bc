# shellcheck shell=bash
# page: docs/deploy/cluster.md
names=([1]=one two three four)
hosts "${names[@]}"
secret=$(openssl rand -hex 32)

# A reader who copies the file as it is must not get a secret that everyone knows.
block a-static-quorum.1 >copied.properties
if fluxmq server copied.properties --print-config >refusal 2>&1; then fail "the page's file works without an edit"; fi
grep -q 'add the line cluster.secret=' refusal || fail "$(cat refusal)"

# configure ID [BLOCK]: writes the page's file for that node. Of two lines with one key, the last counts.
configure() {
    {
        block a-static-quorum.1
        [ $# = 1 ] || block "$2"
        echo "cluster.secret=$secret"
        echo "metrics.listener=none"
    } | sed "s,://one,://${names[$1]},g; s/^node.id=1/node.id=$1/; s,/var/lib/fluxmq/data,data-$1," >"$1.properties"
}

# forms HOST PATTERN: starts the configured nodes, waits for this report from that host, and removes them.
forms() {
    local file
    pids=()
    for file in ?.properties; do
        fluxmq server "$file" >>"$file.log" 2>&1 &
        pids+=($!)
    done
    eventually says "$2" fluxmq status --bootstrap "$1:9092"
    kill -KILL "${pids[@]}"
    wait "${pids[@]}" 2>/dev/null || true
    rm -r data-?
}

for id in 1 2 3; do configure "$id"; done
forms one '3 of 3 serve'

run a-dynamic-quorum.2
for id in 1 2 3; do
    configure "$id" a-dynamic-quorum.1
    sed -i /^controller.quorum.voters=/d "$id.properties"
    run a-dynamic-quorum.3 "s/server.properties/$id.properties/"
done
forms one '3 of 3 serve'

for id in 1 2 3; do configure "$id" dedicated-controllers.1; done
configure 4 dedicated-controllers.2
forms four 'controllers: 3 of 3 serve'
