# shellcheck shell=bash
# page: docs/security/tls.md
hosts
run try-it-on-one-node.1 '/^fluxmq server/s/$/ 2>node.log \&/'
eventually fluxmq health
run try-it-on-one-node.2 's/$/ -m 60/' # A busy machine can need more than kcat's five seconds.
prints 'broker 1 at localhost:9092'
