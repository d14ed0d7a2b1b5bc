# shellcheck shell=bash
# page: docs/security/access.md

skip scram.2 # it needs a secured cluster, as in tests/cluster/security
block give-rights-to-groups.1 >server.properties
fluxmq server --host 127.0.0.1 --config server.properties --enable-acl --super-users User:ANONYMOUS 2>node.log &
eventually fluxmq health

run acls.1
prints 'User:billing'
run give-rights-to-groups.2 '/ create /s,$, >/dev/null,; / explain /s/$/ || echo denied/'
prints 'Group:interns'
prints '^denied$'
run keep-acls-in-a-file.1
fluxmq acl list --json | diff acls.json -
