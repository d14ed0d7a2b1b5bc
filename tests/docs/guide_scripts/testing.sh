# shellcheck shell=bash
# page: docs/deploy/testing-applications.md
# needs: --clients
# tests/cluster/lab/examples_test.py and fixture_test.py run the page's Java, Go and Python.
export TMPDIR=$PWD XDG_RUNTIME_DIR=$PWD # The labs of other tests must not count as this user's.

cat >run-tests <<'END'
#!/bin/sh -e
seq 100 | fluxmq produce orders -b "$KAFKA_BOOTSTRAP_SERVERS"
echo "read $(fluxmq consume orders --until-end -b "$KAFKA_BOOTSTRAP_SERVERS" | wc -l)"
END
chmod +x run-tests
run run-your-tests-under-faults.1 's/--topic/--seed 1 &/'
prints '^read 100$'

cp "$ROOT/tests/cluster/lab/applications/invoices.py" .
run find-lost-and-repeated-records.1 's/--records/--faults kill-app:api=OffsetCommit:nth=1 &/' # One fault is quicker.
[ "$(jq -r .verdict lab-report/report.json)" = valid ] || fail "the verdict is not valid"

run inject-faults-by-hand.1
[ "$(grep -cx hello "$GUIDE/output")" = 1 ] || fail "the record is not there once"
