# shellcheck shell=bash
# page: docs/operate/tiered-storage.md
PYTHONPATH=$ROOT python3 - >url <<'END' &
from tests.cluster.tier.faulty_store import FaultyStore
store = FaultyStore()
store.users, store.bucket_path = {"KEY": ("SECRET", None)}, "/example-tier"
print(store.url, flush=True)
store.serve_forever()
END
eventually grep http url

# The mock is "another store than AWS", so the node gets an access key instead of the instance role.
block set-it-up.2 | sed "/credentials=/d; /region=/d; s,endpoint=.*,endpoint=$(cat url)," >store.properties
block set-it-up.3 >>store.properties
start_node 1 "$(cat store.properties)" remote.log.manager.task.interval.ms=100 log.retention.check.interval.ms=100
eventually fluxmq status
run set-it-up.4 's/local.retention.ms=3600000/local.retention.ms=100/'
seq 100 | fluxmq produce events
eventually test ! -e data-1/events-0/00000000000000000000.log
eventually fluxmq tier status
run check-the-bucket.1

run turn-it-off.1
holds events 100
run turn-it-off.2
eventually says '"start_offset": *100\b' fluxmq topic describe events --json
