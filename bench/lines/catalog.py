"""All lines, and the names that select several of them."""

from bench.lines import clients, commands, commits, compaction, core, failover, groups, partitions, quotas, scale
from bench.lines import flush, links, operator, ordinary, rewinds, schemas, security, share, tier, transactions
from bench.lines import bulk, healing, lab, large

SETS = {
    "production": ordinary.PRODUCTION_LINES,
    "throughput": bulk.LINES,  # In this order, a line finds the servers of the line before it, with or without TLS.
    "ordinary": ordinary.LINES,
    "core": core.LINES,
    "single": clients.SINGLE,
    "cluster": clients.CLUSTER,
    "syncs": flush.LINES,
    "commands": commands.LINES,
    "failover": failover.LINES,
    "groups": groups.LINES,
    "transactions": transactions.LINES,  # These warm Kafka for the commits too.
    "commits": commits.LINES,
    "rewinds": rewinds.LINES,
    "share": share.LINES,
    "compaction": compaction.LINES,
    "security": security.LINES,
    "schemas": schemas.LINES,
    "links": links.LINES,
    "tier": tier.LINES,
    "quotas": quotas.LINES,
    "scale": scale.LINES,
    "partitions": partitions.LINES,
    "large": large.LINES,
    "healing": healing.LINES,
    "lab": lab.LINES,
    "operator": operator.LINES,
}
LINES = {name: line for lines in SETS.values() for name, line in lines.items()}
SHAPES = ["flush-one", "idle", "consumer", "spread", "many"]
# The lines of the manual's table (bench/report/headline.py), with the options that keep their run short.
HEADLINE: dict[str, dict[str, object]] = {
    "production-librdkafka": {"seconds": 6},
    "production-java": {"seconds": 6},
    "ordinary-librdkafka": {"seconds": 6},
    "lz4": {"seconds": 2, "warm": 8},
    "zstd": {"seconds": 2, "warm": 8},
    "single-librdkafka": {"seconds": 2},
    "transactions-rate": {},
    "transactions-slow": {},
    "commits-cpu": {},
    "commits-slow": {},
    "flush-xfs": {"warm": 6},
    "compaction-latency": {"alone": True},
    "tier-produce": {},
    "failover-kill": {"trials": 5, "clients": ["librdkafka"]},
    "failover-cut": {"trials": 5, "clients": ["raw", "librdkafka", "watchful"]},
    "scale-start": {"alone": True},
    "scale-idle": {"alone": True},
    "lab": {},
}
NAMES = {name: [name] for name in LINES} | {name: list(lines) for name, lines in SETS.items()}
NAMES |= {"headline": [name for name in LINES if name in HEADLINE], "shapes": SHAPES, "all": list(LINES)}
NEED_JAVA = ["java", "java-lz4", "minute", "minute-lz4", "single-java", "quotas"]
NEED_JAVA += ["production-java", "ordinary-java", "ordinary-java-highest", "share-cpu", "share-failover"]
NEED_BASELINE = ["security-plaintext", "schemas-memory", "transactions-plain"]
