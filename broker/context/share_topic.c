#include "broker/context/share_topic.h"

#include <inttypes.h>
#include <stdio.h>

#include "storage/format/share_topic_id.h"

#define PARTITION_SEED    0x7374617465u /* fixed for ever, because it places stored records */
#define SEGMENT_BYTES_MIN ((int64_t)1 << 20)

/* Clients cannot change these. */
static const struct share_topic_config FIXED[] = {
    {"cleanup.policy", "compact"},
    {"min.compaction.lag.ms", "0"},
    {"min.cleanable.dirty.ratio", "0.5"},
};

static const struct share_topic_config INITIAL[] = {
    {"delete.retention.ms", "86400000"},
    {"retention.ms", "-1"},
    {"unclean.leader.election.enable", "false"},
};

_Static_assert(ARRAY_COUNT(FIXED) + ARRAY_COUNT(INITIAL) + 2 == SHARE_TOPIC_CONFIG_COUNT,
               "share_topic_configs() fills the whole array");

bool share_topic_is(const struct topic_image *t)
{
    return t != NULL && share_topic_id_matches(&t->id);
}

const struct topic_image *share_topic_find(const struct image *i)
{
    const struct topic_image *t = image_topic(i, STR_LIT(SHARE_TOPIC_NAME));

    return share_topic_is(t) ? t : NULL;
}

int32_t share_topic_partition(const struct topic_image *t, struct bytes key)
{
    uint64_t count = (uint64_t)MIN(t->partition_count, SHARE_TOPIC_PARTITIONS_MAX);

    return (int32_t)(hash_bytes(PARTITION_SEED, key.ptr, (size_t)key.len) % count);
}

static void set_number(struct share_topic_config *out, const char *key, int64_t value)
{
    (void)snprintf(out->key, sizeof out->key, "%s", key);
    (void)snprintf(out->value, sizeof out->value, "%" PRId64, value);
}

void share_topic_configs(int64_t segment_bytes, int64_t min_isr,
                         struct share_topic_config out[SHARE_TOPIC_CONFIG_COUNT])
{
    set_number(&out[0], "segment.bytes", MAX(segment_bytes, SEGMENT_BYTES_MIN));
    set_number(&out[1], "min.insync.replicas", min_isr);
    memcpy(&out[2], FIXED, sizeof FIXED);
    memcpy(&out[2 + ARRAY_COUNT(FIXED)], INITIAL, sizeof INITIAL);
}

static bool is_kept(const struct share_topic_config *fixed, const struct config_op *ops,
                    int32_t op_count, bool replace_all)
{
    bool is_named = false;

    for (int32_t i = 0; i < op_count; i++) {
        if (!str_eq_lit(ops[i].key, fixed->key))
            continue;
        if (ops[i].op != CONFIG_OP_SET || !str_eq_lit(ops[i].value, fixed->value))
            return false;
        is_named = true;
    }
    return is_named || !replace_all;
}

enum err share_topic_check_alter(const struct config_op *ops, int32_t op_count, bool replace_all,
                                 struct errmsg *why)
{
    for (size_t i = 0; i < ARRAY_COUNT(FIXED); i++) {
        if (is_kept(&FIXED[i], ops, op_count, replace_all))
            continue;
        errmsg_set(why,
                   "Topic " SHARE_TOPIC_NAME " must keep %s=%s, because it holds the state of "
                   "share groups.",
                   FIXED[i].key, FIXED[i].value);
        return ERR_INVALID_CONFIG;
    }
    return ERR_NONE;
}
