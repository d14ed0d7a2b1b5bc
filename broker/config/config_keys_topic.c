/* broker/config/config_keys_topic.c -- the tables of topic, group and client-metrics keys, sorted
 * by name; which broker keys are the default of which topic key; finding a key.
 */
#include "broker/config/config_keys.h"
#include "broker/config/config_schemas.h"

/* Kafka has none of the keys for schemas, so DescribeConfigs lists them only where they are set. */
#define OF_SCHEMAS     (DYNAMIC | OURS | UNLISTED)
#define STRATEGY(name) SUBJECT_STRATEGY_PACKAGE name "NameStrategy"
#define STRATEGIES     "in:" STRATEGY("Topic") "|" STRATEGY("Record") "|" STRATEGY("TopicRecord")

const struct config_key config_topic_keys[] = {
    WORKS("acks.one.waits.for.isr", BOOLEAN, "true", "", NULL, DYNAMIC | OURS | UNLISTED,
          "Whether a Produce with acks=1 waits for the replicas that are in sync, from feature "
          "level 22. With false, the leader alone acknowledges it, as in Kafka."),
    WORKS("cleanup.policy", LIST, "delete", "list:compact|delete", NULL,
          DYNAMIC | LOSES_IF_CHANGED | OF_LOGS,
          "With delete, old segments are deleted by time and size. With compact, the last value of "
          "each key is kept, and records need a key."),
    WORKS("compression.gzip.level", INT, "-1", "gzip", NULL, DYNAMIC,
          "Level of gzip when compression.type makes the broker compress with it; -1 is the "
          "library's default."),
    WORKS("compression.lz4.level", INT, "9", "[1,17]", NULL, DYNAMIC,
          "Level of lz4 when compression.type makes the broker compress with it."),
    WORKS("compression.type", STRING, "producer", "in:uncompressed|zstd|lz4|snappy|gzip|producer",
          NULL, DYNAMIC,
          "With producer, batches are stored as they were sent. With a codec's name or "
          "uncompressed, the broker rewrites batches that use another codec."),
    WORKS("compression.zstd.level", INT, "3", "[-131072,22]", NULL, DYNAMIC,
          "Level of zstd when compression.type makes the broker compress with it."),
    WORKS("confluent.key.schema.validation", BOOLEAN, "false", "", NULL, OF_SCHEMAS,
          "Whether each key must have the id of a schema that is registered for the topic."),
    WORKS("confluent.key.subject.name.strategy", STRING, STRATEGY("Topic"), STRATEGIES, NULL,
          OF_SCHEMAS,
          "The subject that must have a key's schema. The other classes of that package are "
          "RecordNameStrategy and TopicRecordNameStrategy."),
    WORKS("confluent.schema.validation.context.name", STRING, "default", "", NULL, OF_SCHEMAS,
          "The context of the schema registry in which ids and subjects are looked up, such as "
          ".staging."),
    WORKS("confluent.value.schema.validation", BOOLEAN, "false", "", NULL, OF_SCHEMAS,
          "Whether each value must have the id of a schema that is registered for the topic."),
    WORKS("confluent.value.subject.name.strategy", STRING, STRATEGY("Topic"), STRATEGIES, NULL,
          OF_SCHEMAS,
          "The subject that must have a value's schema. The other classes of that package are "
          "RecordNameStrategy and TopicRecordNameStrategy."),
    WORKS("delete.retention.ms", LONG, "86400000", "[0,]", NULL, DYNAMIC | LOSES_IF_LOWER | OF_LOGS,
          "The minimum time for which compaction keeps a tombstone or a transaction marker."),
    WORKS("errors.deadletterqueue.group.enable", BOOLEAN, "false", "", NULL, DYNAMIC,
          "Whether share groups may write dead letters to this topic."),
    WORKS("file.delete.delay.ms", LONG, "60000", "[0,]", NULL, DYNAMIC,
          "How long the files of a deleted partition stay before they are removed."),
    WORKS("flush.messages", LONG, "1", "[1,]", NULL, DYNAMIC | DEVIATES,
          "The number of records after which the log is synced to the disk. With 1, every "
          "acknowledgement waits for a sync, and concurrent requests share one. With more, none "
          "waits. Kafka's default is 9223372036854775807. That is also the default below feature "
          "level 22."),
    WORKS("flush.ms", LONG, "9223372036854775807", "[0,]", NULL, DYNAMIC,
          "The time after which the log is synced to the disk."),
    WORKS("follower.replication.throttled.replicas", LIST, "", "throttled", NULL, DYNAMIC,
          "The replicas that are throttled as followers, each as partition:broker, or * for all."),
    WORKS("healing.pinned", BOOLEAN, "false", "", NULL, DYNAMIC | OURS | UNLISTED,
          "Whether healing and `fluxmq cluster rebalance` leave the topic's replicas where they "
          "are."),
    WORKS("index.interval.bytes", INT, "4096", "[0,]", NULL, DYNAMIC,
          "The number of bytes of records between two index entries."),
    WORKS(
        "key.schema.validation.mode", STRING, NULL, "in:id|full", NULL, OF_SCHEMAS,
        "If this is set, keys are validated. With id, only the schema's id is checked. With full, "
        "each key is also decoded."),
    WORKS("leader.replication.throttled.replicas", LIST, "", "throttled", NULL, DYNAMIC,
          "The replicas that are throttled as leaders, each as partition:broker, or * for all."),
    WORKS("local.retention.bytes", LONG, "-2", "[-2,]", NULL, DYNAMIC,
          "For a tiered topic, the local size of a partition beyond which uploaded segments are "
          "deleted from the disks. With -2, it is retention.bytes."),
    WORKS("local.retention.ms", LONG, "-2", "[-2,]", NULL, DYNAMIC,
          "For a tiered topic, the age at which uploaded segments are deleted from the disks. With "
          "-2, it is retention.ms."),
    WORKS("max.compaction.lag.ms", LONG, "9223372036854775807", "[1,]", NULL, DYNAMIC,
          "A log with an uncompacted record of this age is rolled and compacted, whatever its "
          "dirty ratio."),
    WORKS("max.decompressed.message.bytes", INT, "2147483639", "[0,]", NULL, DYNAMIC,
          "Largest size of one record of a compressed batch, once decompressed; a batch that has a "
          "larger one is refused."),
    WORKS("max.message.bytes", INT, "1048588", "[0,]", NULL, DYNAMIC,
          "Largest batch that a producer may send, as it is on the wire."),
    WORKS("message.timestamp.after.max.ms", LONG, "3600000", "[0,]", NULL, DYNAMIC,
          "How far a record's timestamp may be ahead of the node's clock."),
    WORKS("message.timestamp.before.max.ms", LONG, "9223372036854775807", "[0,]", NULL, DYNAMIC,
          "How far a record's timestamp may be behind the node's clock."),
    WORKS("message.timestamp.type", STRING, "CreateTime", "in:CreateTime|LogAppendTime", NULL,
          DYNAMIC, "CreateTime keeps the producer's timestamps, LogAppendTime writes the node's."),
    WORKS("min.cleanable.dirty.ratio", DOUBLE, "0.5", "[0,1]", NULL, DYNAMIC,
          "Share of uncompacted bytes above which a log is compacted."),
    WORKS("min.compaction.lag.ms", LONG, "0", "[0,]", NULL, DYNAMIC | LOSES_IF_LOWER | OF_LOGS,
          "A record stays uncompacted for at least this time."),
    WORKS("min.insync.replicas", INT, "2", "[1,]", NULL, DYNAMIC | DEVIATES,
          "How many replicas must have a record before acks=all is acknowledged, and at most the "
          "replication factor. Kafka's default is 1."),
    ACCEPTED("preallocate", BOOLEAN, "false", "", NULL, DYNAMIC,
             "Whether a segment's whole file is reserved when it is created; fluxmq always "
             "reserves space in small steps ahead of the writer."),
    ACCEPTED("remote.copy.lag.bytes", LONG, "-1", "[-2,]", NULL, DYNAMIC,
             "How many bytes a segment must lie back before it goes to remote storage."),
    ACCEPTED("remote.copy.lag.ms", LONG, "0", "[-2,]", NULL, DYNAMIC,
             "How old a segment must be before it goes to remote storage."),
    WORKS("remote.log.copy.disable", BOOLEAN, "false", "", NULL, DYNAMIC,
          "Whether a tiered topic uploads no more records. What the bucket has stays readable."),
    WORKS("remote.log.delete.on.disable", BOOLEAN, "false", "", NULL, DYNAMIC,
          "Whether remote.storage.enable may be turned off, which deletes the topic's records in "
          "the bucket."),
    WORKS("remote.storage.enable", BOOLEAN, "false", "", NULL, DYNAMIC | LOSES_IF_OFF | OF_LOGS,
          "Whether the topic's records are copied to the bucket of tiered storage."),
    WORKS("retention.bytes", LONG, "-1", "", NULL, DYNAMIC | LOSES_IF_LOWER | OF_LOGS,
          "Size of a partition beyond which the oldest segments are deleted; -1 is no limit."),
    WORKS("retention.counts.from.arrival", BOOLEAN, "true", "", NULL,
          DYNAMIC | OURS | UNLISTED | LOSES_IF_OFF | OF_LOGS,
          "Whether a record must also have been in the cluster for retention.ms before it is "
          "deleted, from feature level 22. With false, only its timestamp counts, as in Kafka."),
    WORKS("retention.ms", LONG, "604800000", "[-1,]", NULL, DYNAMIC | LOSES_IF_LOWER | OF_LOGS,
          "Age at which segments are deleted; -1 keeps everything."),
    WORKS("segment.bytes", INT, "1073741824", "[1048576,]", NULL, DYNAMIC,
          "Size at which a new segment begins."),
    WORKS("segment.index.bytes", INT, "10485760", "[4,]", NULL, DYNAMIC,
          "Largest size of an index file; a new segment begins when it is full."),
    WORKS("segment.jitter.ms", LONG, "0", "[0,]", NULL, DYNAMIC,
          "Random part by which segment.ms is shortened, so that segments do not all end at once."),
    WORKS("segment.ms", LONG, "604800000", "[1,]", NULL, DYNAMIC,
          "Age at which a new segment begins."),
    WORKS("unclean.leader.election.enable", BOOLEAN, "false", "", NULL, DYNAMIC | LOSES_IF_ON,
          "Whether a replica that may lack acknowledged records may lead when no other is left."),
    WORKS("value.schema.validation.mode", STRING, NULL, "in:id|full", NULL, OF_SCHEMAS,
          "If this is set, values are validated. With id, only the schema's id is checked. With "
          "full, "
          "each value is also decoded."),
};

const int config_topic_key_count = (int)ARRAY_COUNT(config_topic_keys);

const struct config_key config_group_keys[] = {
    WORKS("consumer.assignment.interval.ms", INT, "1000", "[0,]", NULL, DYNAMIC,
          "Minimum time between two assignments of this group."),
    WORKS("consumer.heartbeat.interval.ms", INT, "5000", "[1,]", NULL, DYNAMIC,
          "Heartbeat interval for this group's members."),
    WORKS("consumer.session.timeout.ms", INT, "45000", "[1,]", NULL, DYNAMIC,
          "A member of this group that sends no heartbeat for this long is removed."),
    WORKS("errors.deadletterqueue.copy.record.enable", BOOLEAN, "false", "", NULL, DYNAMIC,
          "Whether a dead letter has the key, value and headers of the failed record."),
    WORKS("errors.deadletterqueue.topic.name", STRING, "", "", NULL, DYNAMIC,
          "The dead-letter topic of this share group. If it is empty, failed records are skipped."),
    WORKS("share.assignment.interval.ms", INT, "1000", "[0,]", NULL, DYNAMIC,
          "Minimum time between two assignments of this share group."),
    WORKS("share.auto.offset.reset", STRING, "earliest", "offsetreset", NULL, DYNAMIC | DEVIATES,
          "Where this share group begins to read: latest, earliest or by_duration:PnDTnHnMn.nS. "
          "Kafka's default is latest."),
    WORKS("share.delivery.count.limit", INT, "2147483647", "[2,]", NULL, DYNAMIC | DEVIATES,
          "How often a record is delivered before it counts as failed. The default means no limit. "
          "With a dead-letter topic, it is 5. Kafka's default is 5."),
    WORKS("share.heartbeat.interval.ms", INT, "5000", "[1,]", NULL, DYNAMIC,
          "Heartbeat interval for this share group's members."),
    WORKS("share.isolation.level", STRING, "read_committed", "in:read_committed|read_uncommitted",
          NULL, DYNAMIC | DEVIATES,
          "Whether this share group sees records of open and aborted transactions. Kafka's "
          "default is read_uncommitted."),
    WORKS("share.partition.max.record.locks", INT, "2000", "[100,]", NULL, DYNAMIC,
          "Maximum number of records of a partition that were delivered to this share group and "
          "are not finished."),
    WORKS("share.record.lock.duration.ms", INT, "30000", "[1000,]", NULL, DYNAMIC,
          "How long a record that a member acquired stays its own."),
    WORKS("share.renew.acknowledge.enable", BOOLEAN, "true", "", NULL, DYNAMIC,
          "Whether a member may lengthen its hold on a record."),
    WORKS("share.retry.backoff.max.ms", INT, "60000", "[0,86400000]", NULL,
          DYNAMIC | OURS | UNLISTED,
          "The wait of share.retry.backoff.ms does not double beyond this time."),
    WORKS("share.retry.backoff.ms", INT, "1000", "[0,86400000]", NULL, DYNAMIC | OURS | UNLISTED,
          "How long a record waits after its first failed delivery. The wait doubles with each "
          "further delivery."),
    WORKS("share.session.timeout.ms", INT, "45000", "[1,]", NULL, DYNAMIC,
          "A member of this share group that sends no heartbeat for this long is removed."),
    WORKS("streams.assignment.interval.ms", INT, "1000", "[0,]", NULL, DYNAMIC,
          "Minimum time between two assignments of this streams group."),
    ACCEPTED("streams.assignor.name", STRING, "sticky", "", NULL, DYNAMIC,
             "Task assignor of this streams group."),
    WORKS("streams.heartbeat.interval.ms", INT, "5000", "[1,]", NULL, DYNAMIC,
          "Heartbeat interval for this streams group's members."),
    WORKS("streams.initial.rebalance.delay.ms", INT, "3000", "[0,]", NULL, DYNAMIC,
          "How long the first assignment waits for more members."),
    WORKS("streams.num.standby.replicas", INT, "0", "[0,]", NULL, DYNAMIC,
          "Standby copies of each stateful task."),
    WORKS("streams.rack.aware.assignment.tags", LIST, "", "", NULL, DYNAMIC,
          "Keys of the client tags by which standby tasks are spread, the most important first."),
    WORKS("streams.session.timeout.ms", INT, "45000", "[1,]", NULL, DYNAMIC,
          "A member of this streams group that sends no heartbeat for this long is removed."),
    WORKS("streams.topology.update.enable", BOOLEAN, "false", "", NULL, DYNAMIC | OURS | UNLISTED,
          "Whether this streams group takes a changed topology while it has no members."),
};

const int config_group_key_count = (int)ARRAY_COUNT(config_group_keys);

const struct config_key config_metrics_keys[] = {
    ACCEPTED("interval.ms", INT, "300000", "[100,3600000]", NULL, DYNAMIC,
             "How often clients push the metrics of this subscription."),
    ACCEPTED("match", LIST, "", "", NULL, DYNAMIC,
             "Which clients the subscription is for, selector=pattern each; empty is all."),
    ACCEPTED("metrics", LIST, "", "", NULL, DYNAMIC,
             "Prefixes of the names of metrics that clients push; * is all."),
};

const int config_metrics_key_count = (int)ARRAY_COUNT(config_metrics_keys);

static const struct config_synonyms synonyms[] = {
    {"acks.one.waits.for.isr", {"acks.one.waits.for.isr"}, {1}},
    {"cleanup.policy", {"log.cleanup.policy"}, {1}},
    {"compression.gzip.level", {"compression.gzip.level"}, {1}},
    {"compression.lz4.level", {"compression.lz4.level"}, {1}},
    {"compression.type", {"compression.type"}, {1}},
    {"compression.zstd.level", {"compression.zstd.level"}, {1}},
    {"delete.retention.ms", {"log.cleaner.delete.retention.ms"}, {1}},
    {"file.delete.delay.ms", {"log.segment.delete.delay.ms"}, {1}},
    {"flush.messages", {"log.flush.interval.messages"}, {1}},
    {"flush.ms", {"log.flush.interval.ms", "log.flush.scheduler.interval.ms"}, {1, 1}},
    {"index.interval.bytes", {"log.index.interval.bytes"}, {1}},
    {"local.retention.bytes", {"log.local.retention.bytes"}, {1}},
    {"local.retention.ms", {"log.local.retention.ms"}, {1}},
    {"max.compaction.lag.ms", {"log.cleaner.max.compaction.lag.ms"}, {1}},
    {"max.decompressed.message.bytes", {"max.decompressed.message.bytes"}, {1}},
    {"max.message.bytes", {"message.max.bytes"}, {1}},
    {"message.timestamp.after.max.ms", {"log.message.timestamp.after.max.ms"}, {1}},
    {"message.timestamp.before.max.ms", {"log.message.timestamp.before.max.ms"}, {1}},
    {"message.timestamp.type", {"log.message.timestamp.type"}, {1}},
    {"min.cleanable.dirty.ratio", {"log.cleaner.min.cleanable.ratio"}, {1}},
    {"min.compaction.lag.ms", {"log.cleaner.min.compaction.lag.ms"}, {1}},
    {"min.insync.replicas", {"min.insync.replicas"}, {1}},
    {"preallocate", {"log.preallocate"}, {1}},
    {"remote.copy.lag.bytes", {"log.remote.copy.lag.bytes"}, {1}},
    {"remote.copy.lag.ms", {"log.remote.copy.lag.ms"}, {1}},
    {"retention.bytes", {"log.retention.bytes"}, {1}},
    {"retention.counts.from.arrival", {"log.retention.counts.from.arrival"}, {1}},
    {"retention.ms",
     {"log.retention.ms", "log.retention.minutes", "log.retention.hours"},
     {1, 60 * 1000, 60 * 60 * 1000}},
    {"segment.bytes", {"log.segment.bytes"}, {1}},
    {"segment.index.bytes", {"log.index.size.max.bytes"}, {1}},
    {"segment.jitter.ms", {"log.roll.jitter.ms", "log.roll.jitter.hours"}, {1, 60 * 60 * 1000}},
    {"segment.ms", {"log.roll.ms", "log.roll.hours"}, {1, 60 * 60 * 1000}},
    {"unclean.leader.election.enable", {"unclean.leader.election.enable"}, {1}},
};

const struct config_synonyms *config_topic_synonyms(const char *topic_key)
{
    for (size_t i = 0; i < ARRAY_COUNT(synonyms); i++)
        if (strcmp(synonyms[i].topic, topic_key) == 0)
            return &synonyms[i];
    return NULL;
}

const struct config_synonyms *config_broker_synonyms(const char *broker_key)
{
    for (size_t i = 0; i < ARRAY_COUNT(synonyms); i++)
        for (size_t b = 0; synonyms[i].broker[1] != NULL && b < 3 && synonyms[i].broker[b]; b++)
            if (strcmp(synonyms[i].broker[b], broker_key) == 0)
                return &synonyms[i];
    return NULL;
}

/* ---- finding a key in its table ---- */

/* Most steps of a search end at the first letter. */
static int compare_name(struct str name, const char *key)
{
    if (name.len > 0 && name.ptr[0] != key[0])
        return (uint8_t)name.ptr[0] - (uint8_t)key[0];
    return str_cmp(name, str_from(key));
}

static int find(const struct config_key *keys, int count, struct str name)
{
    int low = 0, high = count;

    while (low < high) {
        int middle = low + (high - low) / 2;
        int order = compare_name(name, keys[middle].name);

        if (order == 0)
            return middle;
        if (order < 0)
            high = middle;
        else
            low = middle + 1;
    }
    return -1;
}

int config_key_index(struct str name)
{
    return find(config_broker_keys, config_broker_key_count, name);
}

const struct config_key *config_key_find(struct str name)
{
    int i = config_key_index(name);

    return i < 0 ? NULL : &config_broker_keys[i];
}

const struct config_key *config_resource_key_find(enum config_resource type, struct str name)
{
    const struct config_key *keys = NULL;
    int count = 0, i;

    if (type == CONFIG_TOPIC) {
        keys = config_topic_keys;
        count = config_topic_key_count;
    } else if (type == CONFIG_GROUP) {
        keys = config_group_keys;
        count = config_group_key_count;
    } else if (type == CONFIG_CLIENT_METRICS) {
        keys = config_metrics_keys;
        count = config_metrics_key_count;
    } else if (type == CONFIG_BROKER) {
        keys = config_broker_keys;
        count = config_broker_key_count;
    }
    i = find(keys, count, name);
    return i < 0 ? NULL : &keys[i];
}

const struct config_key *config_topic_key_find(struct str name)
{
    return config_resource_key_find(CONFIG_TOPIC, name);
}
