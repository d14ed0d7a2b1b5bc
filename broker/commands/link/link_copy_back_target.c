/* broker/commands/link/link_copy_back_target.c -- finds what the old cluster would refuse, before
 * `fluxmq link copy-back` writes to it. */
#include <stdlib.h>

#include "broker/client/configs.h"
#include "broker/client/links.h"
#include "broker/commands/link/link_copy_back_internal.h"
#include "broker/os/clock.h"
#include "broker/text/rows.h"
#include "raft-meta/image/acl_table.h"

#define BYTES_PER_SECOND (10 << 20) /* a cautious guess, for the age of the last records */
#define BATCH_OVERHEAD   128        /* the header, and the frame of a codec */

/* ---- configs ---- */

static struct str text_of(const json_t *rows, const char *key)
{
    return row_text(configs_row(rows, str_from(key)), "value");
}

static int64_t number_of(const json_t *rows, const char *key, int64_t otherwise)
{
    int64_t value;

    return parse_int64(text_of(rows, key), &value) && value >= 0 ? value : otherwise;
}

static bool has_policy(const json_t *rows, const char *policy)
{
    struct str list = text_of(rows, "cleanup.policy");

    return list.len > 0 && memmem(list.ptr, (size_t)list.len, policy, strlen(policy)) != NULL;
}

/* Kafka 3 has one older key for both limits, which counts unless the newer one is set. */
static int64_t timestamp_limit(const json_t *rows, const char *key)
{
    int64_t limit = number_of(rows, key, INT64_MAX);

    if (str_eq_lit(text_of(rows, "message.timestamp.type"), "LogAppendTime"))
        return INT64_MAX;
    return limit < INT64_MAX ? limit
                             : number_of(rows, "message.timestamp.difference.max.ms", limit);
}

static struct copy_back_rules rules_of(const json_t *rows)
{
    struct copy_back_rules r = {
        .batch_bytes_max = MIN(number_of(rows, "max.message.bytes", INT32_MAX),
                               number_of(rows, "segment.bytes", INT32_MAX)),
        .before_ms_max = timestamp_limit(rows, "message.timestamp.before.max.ms"),
        .after_ms_max = timestamp_limit(rows, "message.timestamp.after.max.ms"),
        .min_isr = number_of(rows, "min.insync.replicas", 1),
        .codec = RECORD_COMPRESSION_PRODUCER,
        .is_compacted = has_policy(rows, "compact"),
        .keeps_timestamps = !str_eq_lit(text_of(rows, "message.timestamp.type"), "LogAppendTime"),
        .allows_deletion = has_policy(rows, "delete")};

    r.retention_ms = r.allows_deletion ? number_of(rows, "retention.ms", INT64_MAX) : INT64_MAX;
    r.retention_bytes =
        r.allows_deletion ? number_of(rows, "retention.bytes", INT64_MAX) : INT64_MAX;
    for (int i = COMPRESSION_NONE; i <= COMPRESSION_ZSTD; i++)
        if (str_eq(text_of(rows, "compression.type"),
                   str_from(i == COMPRESSION_NONE ? "uncompressed" : compression_name(i))))
            r.codec = i;
    return r;
}

static bool check_no_mirror(struct copy_back *x, struct copy_back_topic *t)
{
    struct peer_link_call call = links_call("inspect", STR_EMPTY);
    struct describe_cluster_request q;
    struct peer_link_result result;

    call.topics.v = &t->name;
    call.topics.n = 1;
    admin_need_memory(links_wrap(&call, x->there->arena, &q));

    const struct describe_cluster_response *r =
        admin_ask(x->there, TO_ANY_NODE, API_DESCRIBE_CLUSTER, &q);

    if (r == NULL)
        return copy_back_fail_there(x);
    if (!links_unwrap(r, x->there->arena, &result) || result.logs.n != 1)
        return true; /* Apache Kafka has no mirrors */

    const struct peer_link_result_peer_topic_log *log = result.logs.v;

    if (log->state >= 0 && log->state != MIRROR_PROMOTED)
        admin_fail(x->there, EXIT_FINDING,
                   "topic %.*s is read-only, because it is a mirror or `link reverse` has frozen "
                   "it; go back with `fluxmq link promote` there",
                   STR_ARG(t->name));
    else if (uuid_eq(&log->source_topic_id, &t->log.topic.topic_id) &&
             log->sealed_ms > t->log.topic.sealed_ms)
        admin_fail(x->there, EXIT_FINDING,
                   "topic %.*s has been mirrored back and promoted there, so a copy would repeat "
                   "its records",
                   STR_ARG(t->name));
    else
        return true;
    return copy_back_fail_there(x);
}

/* Replaces the rules of this cluster. The command copies no configs, so it names those by which the
 * old cluster would remove records that this one keeps. */
static void take_rules(struct copy_back *x, struct copy_back_topic *t, struct copy_back_rules there)
{
    t->expires_sooner = there.retention_ms < t->rules.retention_ms;

    const char *key = there.is_compacted > t->rules.is_compacted ||
                              there.allows_deletion > t->rules.allows_deletion
                          ? "cleanup.policy"
                      : t->expires_sooner                                ? "retention.ms"
                      : there.retention_bytes < t->rules.retention_bytes ? "retention.bytes"
                                                                         : NULL;

    if (key != NULL)
        admin_warn(x->here,
                   "the old cluster may remove records of topic %.*s that this cluster keeps; "
                   "check its %s",
                   STR_ARG(t->name), key);
    t->rules = there;
}

bool copy_back_read_rules(struct copy_back *x, struct copy_back_topic *t)
{
    struct configs_target target = {CONFIGS_TOPIC, t->name};
    json_t *rows = configs_describe(x->here, target);

    if (rows == NULL)
        return false;
    t->delete_retention_ms =
        has_policy(rows, "compact") ? number_of(rows, "delete.retention.ms", 0) : -1;
    t->rules = rules_of(rows);
    t->rules.min_isr = 1; /* a link does not copy it */
    json_decref(rows);
    rows = configs_describe(x->there, target);
    if (rows != NULL)
        take_rules(x, t, rules_of(rows));
    else if (x->there->error_code == ERR_TOPIC_AUTHORIZATION_FAILED)
        admin_warn(x->here,
                   "the principal in the old cluster lacks DescribeConfigs on topic %.*s, so the "
                   "records are checked against this cluster's configs",
                   STR_ARG(t->name));
    else
        return copy_back_fail_there(x);
    json_decref(rows);
    return check_no_mirror(x, t);
}

/* ---- records ---- */

/* Snappy can add a sixth. */
int64_t copy_back_safe_bytes(const struct copy_back_topic *t)
{
    return t->rules.batch_bytes_max / 5 * 4 - BATCH_OVERHEAD;
}

void copy_back_add_record(struct record_batch_builder *b, const struct record *r)
{
    struct record_header *headers =
        r->header_count > 0 ? xcalloc((size_t)r->header_count, sizeof *headers) : NULL;
    struct bytes rest = r->headers;
    int32_t count = 0;

    while (count < r->header_count &&
           record_header_next(&rest, &headers[count].key, &headers[count].value))
        count++;
    record_batch_builder_add(b,
                             r->timestamp == RECORD_NO_TIMESTAMP ? clock_unix_ms() : r->timestamp,
                             r->key, r->value, headers, count);
    free(headers);
}

static int64_t size_alone(const struct record *r, int codec)
{
    struct record_batch_builder b;
    struct iobuf *batch = NULL;
    int64_t size = r->size_bytes;

    record_batch_builder_init(&b, 0);
    b.codec = codec;
    copy_back_add_record(&b, r);
    if (record_batch_builder_finish(&b, &batch) == ERR_NONE) {
        size = (int64_t)batch->len;
        iobuf_unref(batch);
    }
    record_batch_builder_deinit(&b);
    return size;
}

bool copy_back_check_record(struct copy_back *x, struct copy_back_partition *p,
                            const struct record *r)
{
    struct copy_back_topic *t = p->topic;
    int64_t size = 0;

    t->records++;
    t->bytes += r->size_bytes;
    if (r->timestamp != RECORD_NO_TIMESTAMP) {
        t->timestamp_min = MIN(t->timestamp_min, MAX(r->timestamp, (int64_t)0));
        t->timestamp_max = MAX(t->timestamp_max, r->timestamp);
    }
    if (r->size_bytes > copy_back_safe_bytes(t))
        size =
            MAX(size_alone(r, x->codec), t->rules.codec >= 0 ? size_alone(r, t->rules.codec) : 0);
    if (size > t->rules.batch_bytes_max)
        admin_fail(x->here, EXIT_FINDING,
                   "the record at offset %lld of %.*s-%d needs %lld bytes, and max.message.bytes "
                   "or segment.bytes in the old cluster allows %lld; raise that, or try another "
                   "--compression",
                   (long long)r->offset, STR_ARG(t->name), p->log->index, (long long)size,
                   (long long)t->rules.batch_bytes_max);
    else if (t->rules.is_compacted && r->key.len < 0)
        admin_fail(x->here, EXIT_FINDING,
                   "the record at offset %lld of %.*s-%d has no key, and the topic is compacted in "
                   "the old cluster; change its cleanup.policy there",
                   (long long)r->offset, STR_ARG(t->name), p->log->index);
    else
        return true;
    return false;
}

/* ---- topics ---- */

/* The records go on ageing for `copy_ms`, until the topic is copied. */
static bool check_timestamps(struct copy_back *x, const struct copy_back_topic *t, int64_t copy_ms)
{
    int64_t now_ms = clock_unix_ms();
    int64_t age_ms = now_ms + copy_ms - t->timestamp_min, lead_ms = t->timestamp_max - now_ms;
    bool is_old = age_ms > t->rules.before_ms_max;

    if (t->expires_sooner && t->rules.keeps_timestamps && age_ms > t->rules.retention_ms) {
        admin_fail(x->here, EXIT_FINDING,
                   "a record of topic %.*s would expire on arrival, because it is %lld ms old and "
                   "retention.ms is %lld in the old cluster; raise that as in this cluster",
                   STR_ARG(t->name), (long long)age_ms, (long long)t->rules.retention_ms);
        return false;
    }
    if (!is_old && lead_ms <= t->rules.after_ms_max)
        return true;
    admin_fail(x->here, EXIT_FINDING,
               "a record of topic %.*s would arrive with a timestamp %lld ms in the %s, and "
               "message.timestamp.%s.max.ms is %lld in the old cluster; raise that for the copy",
               STR_ARG(t->name), (long long)(is_old ? age_ms : lead_ms), is_old ? "past" : "future",
               is_old ? "before" : "after",
               (long long)(is_old ? t->rules.before_ms_max : t->rules.after_ms_max));
    return false;
}

static bool check_right(struct copy_back *x,
                        const struct metadata_response_metadata_response_topic *t,
                        unsigned operation, const char *name)
{
    if (t->topic_authorized_operations == INT32_MIN ||
        ((uint32_t)t->topic_authorized_operations >> operation & 1) != 0)
        return true;
    admin_fail(
        x->there, EXIT_FINDING,
        "the principal lacks %s on topic %.*s (%s); grant it, or remove the ACL that denies it",
        name, STR_ARG(t->name), err_name(ERR_TOPIC_AUTHORIZATION_FAILED));
    return copy_back_fail_there(x);
}

static bool check_partitions(struct copy_back *x, const struct copy_back_topic *t,
                             const struct metadata_response_metadata_response_topic *there)
{
    for (int32_t i = 0; i < there->partitions.n; i++) {
        const struct metadata_response_metadata_response_partition *m = &there->partitions.v[i];

        if (m->partition_index < 0 || m->partition_index >= t->log.topic.partition_count)
            continue;

        const struct copy_back_partition *p = &t->partitions[m->partition_index];

        if (x->deletes_records && copy_back_deleted_end(p) > p->start_there) {
            if (!check_right(x, there, ACL_DELETE, "Delete"))
                return false;
            if (!t->rules.allows_deletion) {
                admin_fail(x->there, EXIT_FINDING,
                           "--delete-records needs `delete` in the cleanup.policy of topic %.*s",
                           STR_ARG(t->name));
                return copy_back_fail_there(x);
            }
        }
        if (p->note.offset < p->log->end_offset &&
            m->isr_nodes.n < MIN(t->rules.min_isr, (int64_t)m->replica_nodes.n)) {
            admin_fail(x->there, EXIT_FINDING,
                       "the ISR of %.*s-%d has the size %d, and min.insync.replicas is %lld; start "
                       "the missing brokers",
                       STR_ARG(t->name), m->partition_index, m->isr_nodes.n,
                       (long long)t->rules.min_isr);
            return copy_back_fail_there(x);
        }
    }
    return true;
}

bool copy_back_check_target(struct copy_back *x, int64_t delay_ms)
{
    int64_t rate = x->throttle > 0 ? MIN(x->throttle, (int64_t)BYTES_PER_SECOND) : BYTES_PER_SECOND;
    int64_t bytes = 0;

    for (int32_t k = 0; k < x->count; k++) {
        const struct copy_back_topic *t = &x->topics[k];
        struct metadata_request_metadata_request_topic asked = {.name = t->name};
        struct metadata_request q = {.topics = {&asked, 1},
                                     .include_topic_authorized_operations = true};
        const struct metadata_response *m = admin_ask(x->there, TO_ANY_NODE, API_METADATA, &q);

        bytes += t->bytes;
        if (m == NULL)
            return copy_back_fail_there(x);
        if (!check_timestamps(x, t, delay_ms + (bytes / rate + 1) * 1000))
            return false;
        for (int32_t i = 0; i < m->topics.n; i++)
            if ((t->records > 0 && !check_right(x, &m->topics.v[i], ACL_WRITE, "Write")) ||
                !check_right(x, &m->topics.v[i], ACL_READ, "Read") ||
                !check_partitions(x, t, &m->topics.v[i]))
                return false;
    }
    return true;
}
