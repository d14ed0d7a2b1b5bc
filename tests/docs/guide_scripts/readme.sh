# shellcheck shell=bash
# page: README.md

skip run-and-test-it.1 # these commands build and run the tests
mkdir -p build/release
ln -s "$(command -v fluxmq)" build/release/fluxmq
run run-and-test-it.2 '/dev build/d; s/$/ 2>server.log \&/'
eventually fluxmq health
run run-and-test-it.3
prints '^hello$'
skip run-and-test-it.4 # testing.sh runs the same command
