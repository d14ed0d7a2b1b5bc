"""All lines, and the names that select several of them."""

from bench.lines import clients, commands, commits, compaction, core, failover, groups, partitions, quotas, scale
from bench.lines import flush, links, operator, ordinary, rewinds, schemas, security, share, tier, transactions
from bench.lines import bulk, durable, healing, lab, large

SETS = {
    "production": ordinary.PRODUCTION_LINES,
    "ordinary": ordinary.LINES,
    "throughput": bulk.LINES,
    "core": core.LINES,
    "single": clients.SINGLE,
    "cluster": clients.CLUSTER,
    "syncs": flush.LINES,
    "durable": durable.LINES,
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
# The lines with TLS come first, so that each kind of cluster starts only once. Keyed records warm Kafka for bulk.
LINES = ordinary.PRODUCTION_LINES | {"bulk-tls": bulk.LINES["bulk-tls"]}
LINES |= {name: line for lines in SETS.values() for name, line in lines.items()}
SHAPES = ["flush-one", "idle", "consumer", "spread", "many"]
# The lines of the manual's table (bench/report/headline.py), with the options that keep their run short.
HEADLINE: dict[str, dict[str, object]] = {
    "production-librdkafka": {"seconds": 6},
    "production-java": {"seconds": 6},
    "bulk-tls": {},
    "ordinary-librdkafka": {"seconds": 6},
    "bulk": {},
    "failover-kill": {"trials": 5, "clients": ["librdkafka", "ordinary"], "beside": 5, "beside_clients": ["ordinary"]},
    "failover-cut": {"trials": 5, "clients": ["raw", "librdkafka", "watchful"]},
    "scale-start": {"rounds": 5},
    "scale-idle": {},
    "lab": {},
}
# The lines of bench/RESULTS.md, with the options of their rows. No other line is published.
DOCUMENTED: dict[str, dict[str, object]] = HEADLINE | {
    "ordinary-java": {"seconds": 6},
    **{name: {"seconds": 2, "warm": 8} for name in ("lz4", "zstd")},
    **{name: {"seconds": 4, "warm": 8} for name in ("1m", "small", "tail", "cached", "cold", "java-lz4", "replicated")},
    "single-librdkafka": {"seconds": 2},
    "cluster-latency": {"paced": 3000, "alone": True},
    "flush-xfs": {"warm": 6},
    **{name: {} for name in durable.LINES if name != "durable-opted-out"},
    **{name: {"trials": 5, "clients": ["librdkafka", "ordinary"]}
       for name in ("failover-raft", "failover-pause", "failover-stop")},
    "share-cpu": {"records": 300_000, "alone": True},
    **{name: {} for name in ("waiting", "transactions-rate", "transactions-slow", "commits-cpu", "commits-slow")},
    **{name: {} for name in ("io-uring", "many", "links-cpu", "links-rate", "tier-read", "tier-produce")},
    **{name: {"alone": True} for name in (
        "scale-connections", "scale-partitions", "partitions", "commits-many", "rewinds", "compaction-rate",
        "compaction-latency", "security-connections", "schemas-full", *large.LINES, *healing.LINES)},
}
NAMES = {name: [name] for name in LINES} | {name: list(lines) for name, lines in SETS.items()}
NAMES |= {"headline": [name for name in LINES if name in HEADLINE], "shapes": SHAPES, "all": list(LINES)}
NAMES |= {"documented": [name for name in LINES if name in DOCUMENTED]}
NEED_JAVA = ["java", "java-lz4", "minute", "minute-lz4", "single-java", "quotas"]
NEED_JAVA += ["production-java", "ordinary-java", "ordinary-java-highest", "share-cpu", "share-failover"]
NEED_JAVA += ["durable-java"]
NEED_BASELINE = ["security-plaintext", "schemas-memory", "transactions-plain"]
