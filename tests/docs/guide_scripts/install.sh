# shellcheck shell=bash
# page: docs/deploy/install.md

skip build-the-packages.1 # tests/cluster/platforms/packages_test.py runs it
skip docker.1 three-nodes-with-compose.1 # they need an engine; tests/cluster/containers tests both files

# The test must not change the machine. So it creates no user, and /usr, /etc and /var are below its own directory.
# tests/cluster/operations/install_test.py checks what `cmake --install` puts into a prefix.
own_paths='s# /\(usr\|etc\|var\)/# ./\1/#g'
install -D "$ROOT/broker/packaging/server.properties" usr/local/share/fluxmq/server.properties
run install-the-files.1 "/^systemd-sysusers /d; s/ -[og] fluxmq//g; $own_paths"
echo '# kept' >>etc/fluxmq/server.properties
run install-the-files.1 "/^systemd-sysusers /d; s/ -[og] fluxmq//g; $own_paths"
grep -q '^# kept' etc/fluxmq/server.properties

run run-one-node.1 's/$/ 2>node.log \&/'
eventually fluxmq health
run run-one-node.2
prints '^all is well$'
run run-one-node.3 "$own_paths"
prints '^log\.dirs *= */var/lib/fluxmq/data'
