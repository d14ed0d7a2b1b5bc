#include "tests/sim/checkers/group_positions.h"

#include <inttypes.h>
#include <stdlib.h>

#include "broker/context/node_context.h"
#include "raft-meta/fsm/fsm_internal.h"
#include "raft-meta/groups/abandoned_offsets.h"
#include "raft-meta/groups/offset_expiry.h"
#include "raft-meta/image/tier_table.h"
#include "replication/replica_manager.h"

#define MONTH_MS (INT64_C(30) * 24 * 3600 * 1000)

static struct sim *observed;

void group_positions_observe(struct sim *s)
{
    observed = s;
}

/* ---- GR6 ---- */

static bool is_repartition_topic(const struct group_image *g, struct str topic)
{
    struct streams_topology *t =
        group_stored_kind(g) == GROUP_STREAMS ? group_streams_stored_topology(g) : NULL;
    int32_t k = t != NULL ? streams_topology_find_topic(t, topic) : -1;
    bool is = k >= 0 && t->topics[k].kind == STREAMS_TOPIC_REPARTITION;

    streams_topology_free(t);
    return is;
}

/* It asks the group's core, which the state machine does not use. */
static bool subscribes(const struct group_image *g, struct str topic)
{
    static const struct group_options any = {.classic = {.size_max = INT32_MAX, .seed = 1},
                                             .consumer = {.seed = 1},
                                             .streams = {.seed = 1}};
    struct group core;

    if (group_stored_kind(g) == GROUP_SHARE || is_repartition_topic(g, topic) ||
        group_init(&core, &any, g, 0) != ERR_NONE)
        return false;

    bool does =
        (core.kind != GROUP_CLASSIC || str_eq_lit(group_protocol_type(&core), "consumer")) &&
        group_may_subscribe(&core, topic);

    group_deinit(&core);
    return does;
}

static void check_group(const struct group_image *g, const struct topic_image *t, int32_t first)
{
    bool has_committed = false;
    bool is_copied = false;
    struct committed_offset o;

    for (struct topic_partition at = {t->id, 0}; at.partition < first; at.partition++) {
        if (group_image_offset(g, &at, &o)) {
            has_committed = true;
            is_copied = is_copied || o.is_copied;
        }
    }

    const bool reads = has_committed || subscribes(g, t->name);

    for (struct topic_partition at = {t->id, first}; at.partition < t->partition_count;
         at.partition++) {
        const int64_t offset = group_image_offset(g, &at, &o) ? o.offset : -1;

        if (reads)
            sim_checked(observed, "GR6");
        if (offset != (reads ? 0 : -1))
            sim_violation(observed, "GR6",
                          "group %.*s %s %.*s, and has the offset %" PRId64
                          " in its new partition %d",
                          STR_ARG(group_image_id(g)), reads ? "reads" : "does not read",
                          STR_ARG(t->name), offset, at.partition);
        if (reads && o.is_copied != is_copied)
            sim_violation(observed, "GR6", "a link %s replace the offset of group %.*s in %.*s-%d",
                          is_copied ? "cannot" : "can", STR_ARG(group_image_id(g)),
                          STR_ARG(t->name), at.partition);
    }
}

static void check_topic(const struct image *i, const MetaItemOutcome *item, int32_t first)
{
    if (item->error != ERR_NONE || image_feature(i, "fluxmq.version") < NEW_PARTITION_START_LEVEL)
        return;
    for (const struct group_image *g = group_table_next(image_groups(i), STR_NULL); g != NULL;
         g = group_table_next(image_groups(i), group_image_id(g)))
        check_group(g, image_topic(i, str_from(item->name)), first);
}

/* ---- GR7 ---- */

static void check_due(const struct image *i, const struct group_image *g,
                      const struct topic_partition *at)
{
    const struct topic_image *t = image_topic_by_id(i, &at->topic);
    struct committed_offset o;

    if (t != NULL && group_image_offset(g, at, &o) && o.offset >= 0 && o.expire_ms == 0)
        sim_violation(observed, "GR7",
                      "the offset of group %.*s in %.*s-%d would expire by its age",
                      STR_ARG(group_image_id(g)), STR_ARG(t->name), at->partition);
}

static void check_passed(struct node *n, const struct group_image *g,
                         const struct topic_partition *at)
{
    struct replica *r = replica_manager_find(n->replicas, &at->topic, at->partition);
    struct replica_view v;
    struct committed_offset o;

    if (r == NULL)
        return;
    replica_look(r, &v);
    replica_unref(r);

    /* Before its first manifest, a tiered partition starts no lower than its local log. */
    struct image *i = image_slot_acquire(&n->images);
    int64_t start = v.log_start_offset;

    if (tier_table_topic(image_tiers(i), &at->topic) != NULL) {
        struct tier_partition p = tier_table_partition(image_tiers(i), &at->topic, at->partition);

        start = p.generation > 0 ? p.start_offset : MAX(start, p.start_offset);
    }
    CHECK(group_image_offset(g, at, &o));
    sim_count(observed, "groups: a log has passed an offset");
    if (o.offset >= start && image_topic_by_id(i, &at->topic) != NULL)
        sim_violation(observed, "GR7",
                      "the offset %" PRId64 " of group %.*s would expire, but its log starts at "
                      "%" PRId64,
                      o.offset, STR_ARG(group_image_id(g)), start);
    image_unref(i);
}

/* NOLINTBEGIN(bugprone-reserved-identifier,cert-dcl37-c,cert-dcl51-cpp): the linker's names */
MetaOutcome *__real_fsm_create_topics(struct fsm_step *s, const MetaCreateTopics *c);
MetaOutcome *__wrap_fsm_create_topics(struct fsm_step *s, const MetaCreateTopics *c);

MetaOutcome *__wrap_fsm_create_topics(struct fsm_step *s, const MetaCreateTopics *c)
{
    MetaOutcome *o = __real_fsm_create_topics(s, c);

    for (size_t k = 0; k < o->n_items; k++)
        if (c->topics[k]->origin == NULL && c->topics[k]->restore == NULL)
            check_topic(fsm_step_image(s), o->items[k], 0);
    return o;
}

MetaOutcome *__real_fsm_create_partitions(struct fsm_step *s, const MetaCreatePartitions *c);
MetaOutcome *__wrap_fsm_create_partitions(struct fsm_step *s, const MetaCreatePartitions *c);

MetaOutcome *__wrap_fsm_create_partitions(struct fsm_step *s, const MetaCreatePartitions *c)
{
    int32_t *counts = xcalloc(c->n_topics + 1, sizeof *counts);

    for (size_t k = 0; k < c->n_topics; k++) {
        const struct topic_image *t = image_topic(fsm_step_image(s), str_from(c->topics[k]->name));

        counts[k] = t != NULL ? t->partition_count : 0;
    }

    MetaOutcome *o = __real_fsm_create_partitions(s, c);

    for (size_t k = 0; k < o->n_items; k++)
        check_topic(fsm_step_image(s), o->items[k], counts[k]);
    free(counts);
    return o;
}

__typeof__(offsets_expire) __real_offsets_expire, __wrap_offsets_expire;

void __wrap_offsets_expire(const struct image *i, const struct group_image *stored,
                           const struct group *live, int64_t now_ms,
                           struct offset_retention retention, struct expired_offsets *out)
{
    if (retention.keeps_positions) {
        __real_offsets_expire(i, stored, live, now_ms + MONTH_MS, retention, out);
        sim_checked(observed, "GR7");
        for (int32_t k = 0; k < out->due.n; k++)
            check_due(i, stored, &out->due.v[k]);
        partition_set_clear(&out->due);
    }
    __real_offsets_expire(i, stored, live, now_ms, retention, out);
}

__typeof__(abandoned_find_passed) __real_abandoned_find_passed, __wrap_abandoned_find_passed;

struct passed_offsets __wrap_abandoned_find_passed(const struct image *i,
                                                   const struct group_image *g, int64_t cutoff_ms,
                                                   log_start_fn *log_start, void *ctx)
{
    struct passed_offsets later =
        __real_abandoned_find_passed(i, g, cutoff_ms + MONTH_MS, log_start, ctx);

    for (int32_t k = 0; k < later.partitions.n; k++)
        check_passed(ctx, g, &later.partitions.v[k]);
    partition_set_clear(&later.partitions);
    free(later.log_starts);
    return __real_abandoned_find_passed(i, g, cutoff_ms, log_start, ctx);
}
/* NOLINTEND(bugprone-reserved-identifier,cert-dcl37-c,cert-dcl51-cpp) */
