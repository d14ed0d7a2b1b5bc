/* raft-meta/quorum/raft_apply.c -- applies committed entries to the image, and takes and installs
 * snapshots; see raft_node_internal.h. */
#include "raft-meta/quorum/raft_node_internal.h"

#include <inttypes.h>
#include <stdlib.h>

#include "raft-meta/image/txn_table.h"

#define SNAPSHOT_AFTER_BYTES_MIN   ((uint64_t)1 << 20)
#define SNAPSHOT_AFTER_BYTES_QUIET ((uint64_t)1 << 17) /* where the last one is that old */
#define SNAPSHOT_QUIET_NS          60000000000u

static const enum config_resource config_types[] = {
    CONFIG_TOPIC, CONFIG_BROKER, CONFIG_BROKER_LOGGER, CONFIG_CLIENT_METRICS, CONFIG_GROUP};

/* ---- the state machine ---- */

static bool delta_is_empty(const struct image_delta *d)
{
    return d->topic_count == 0 && d->config_count == 0 && !d->brokers_changed &&
           !d->features_changed && !d->coordinators_changed;
}

static void show_txns(struct raft_node *n, const struct image *before)
{
    if (n->o.on_txns != NULL && !txn_table_same(image_txns(before), image_txns(n->image)))
        n->o.on_txns(n->o.ctx, before, n->image);
}

/* A node finds its own commands by their request ids, whoever led when they were stored. */
static void take_outcome(struct raft_node *n, const MetaCommand *c, uint64_t index, MetaOutcome *o)
{
    if (c->node == n->o.node_id)
        proposals_resolve(n, c, index, o);
    else
        meta_outcome__free_unpacked(o, NULL);
}

static enum err apply_commands(struct raft_node *n, struct fsm_step *s, uint64_t index,
                               const void *bytes, size_t size)
{
    struct entry_reader r;
    MetaCommand *c;

    entry_reader_init(&r, bytes, size);
    for (int i = 0;; i++) {
        enum err e = entry_reader_next(&r, &c);

        if (e != ERR_NONE) {
            n->is_too_old = e == ERR_UNSUPPORTED_VERSION;
            errmsg_set(
                &n->problem, "entry %" PRIu64 ", command %d: %s", index, i,
                e == ERR_UNSUPPORTED_VERSION
                    ? "written by a newer version of fluxmq. Run the newer version on this node"
                    : "malformed");
            return e;
        }
        if (c == NULL)
            return ERR_NONE;
        take_outcome(n, c, index, fsm_apply(s, c));
        meta_command__free_unpacked(c, NULL);
        counter_add(&n->commands, 1);
    }
}

/* Some times the last snapshot: so the log takes a bounded multiple of what it leads to, on the
 * disk, in memory and at a start, and snapshots a bounded share of what is written. */
static uint64_t snapshots_worth(const struct raft_node *n, uint64_t least, uint64_t most)
{
    return MIN(MAX((uint64_t)4 * n->snapshot_bytes, least), most);
}

static bool needs_snapshot(const struct raft_node *n)
{
    bool quiet = node_now_ns(n) - n->snapshot_ns >= SNAPSHOT_QUIET_NS;

    return n->snapshot_always ||
           n->bytes_since_snapshot >=
               snapshots_worth(n, quiet ? SNAPSHOT_AFTER_BYTES_QUIET : SNAPSHOT_AFTER_BYTES_MIN,
                               SNAPSHOT_AFTER_BYTES);
}

static void count_entry(struct raft_node *n, size_t size)
{
    counter_add(&n->entries, 1);
    counter_add(&n->entry_bytes, size);
    if (n->guard == NULL)
        return;
    n->bytes_since_snapshot += size;
    n->entries_since_snapshot++;
    if (needs_snapshot(n))
        raft_set_snapshot_threshold(&n->raft, 1);
}

static bool may_go_on(struct raft_node *n, const struct image *i)
{
    struct errmsg why;

    if (n->o.knows_features == NULL || n->o.knows_features(n->o.ctx, i, &why))
        return true;
    n->is_too_old = true;
    node_fail(n, ERR_CONFIG, why.text);
    return false;
}

enum err node_apply(struct raft_node *n, uint64_t index, const void *bytes, size_t size)
{
    const struct image_delta *d;
    struct fsm_step *s;
    enum err e;

    if (index <= image_index(n->image)) /* it came by the other way */
        return ERR_NONE;
    s = fsm_begin(n->image, index);
    e = apply_commands(n, s, index, bytes, size);
    if (e != ERR_NONE) {
        fsm_step_free(s);
        if (n->state != STATE_LOADING)
            node_fail(n, n->is_too_old ? ERR_CONFIG : ERR_IO, n->problem.text);
        return e;
    }
    d = fsm_finish(s);
    if (d->features_changed && !may_go_on(n, fsm_step_image(s))) {
        fsm_step_free(s);
        return ERR_UNSUPPORTED_VERSION;
    }
    image_unref(n->image);
    n->image = image_ref(fsm_step_image(s));
    atomic_store_explicit(&n->applied_index.value, index, memory_order_relaxed);
    if (node_leads(n))
        cluster_time_lead(&n->o.slot->time, image_time_ms(n->image), node_now_ns(n));
    else
        cluster_time_follow(&n->o.slot->time, image_time_ms(n->image), node_now_ns(n));
    if (n->state != STATE_LOADING) {
        image_slot_publish(n->o.slot, n->image);
        if (!delta_is_empty(d))
            n->o.on_delta(n->o.ctx, d);
        show_txns(n, d->before);
    }
    fsm_step_free(s);
    proposals_answer_resolved(n);
    count_entry(n, size);
    return ERR_NONE;
}

static int on_apply(struct raft_fsm *fsm, const struct raft_buffer *buf, void **result)
{
    struct raft_node *n = fsm->data;

    *result = NULL;
    /* libraft counts it as applied only when we have returned. */
    return node_apply(n, raft_last_applied(&n->raft) + 1, buf->base, buf->len) == ERR_NONE
               ? 0
               : RAFT_MALFORMED;
}

/* ---- a snapshot of another node's: everything may have changed ---- */

static void add_topics(const struct image *from, struct image_delta *d, struct topic_change *list)
{
    const struct topic_image *t = NULL;

    while ((t = image_topic_next(from, t != NULL ? t->name : STR_NULL)) != NULL) {
        const struct topic_image *before = image_topic_by_id(d->before, &t->id);

        if (from == d->after && before != NULL)
            continue; /* it is there already */
        list[d->topic_count++] = (struct topic_change){
            .id = t->id, .before = before, .after = image_topic_by_id(d->after, &t->id)};
    }
}

static int32_t count_configs(const struct image *i)
{
    int32_t count = 0;

    for (size_t k = 0; k < ARRAY_COUNT(config_types); k++) {
        for (struct str name = STR_NULL; image_config_next(i, config_types[k], name, &name);)
            count++;
    }
    return count;
}

static void add_configs(const struct image *from, struct image_delta *d, struct config_change *list)
{
    for (size_t k = 0; k < ARRAY_COUNT(config_types); k++) {
        for (struct str name = STR_NULL; image_config_next(from, config_types[k], name, &name);) {
            const struct config_entry *entries;
            int32_t count;

            if (from == d->after &&
                image_config_entries(d->before, config_types[k], name, &entries, &count))
                continue;
            list[d->config_count++] = (struct config_change){config_types[k], name};
        }
    }
}

static void show_jump(struct raft_node *n, const struct image *before)
{
    struct image_delta d = {.before = before,
                            .after = n->image,
                            .brokers_changed = true,
                            .features_changed = true,
                            .coordinators_changed = true};
    size_t topics = (size_t)image_topic_count(before) + (size_t)image_topic_count(n->image);
    size_t configs = (size_t)count_configs(before) + (size_t)count_configs(n->image);
    struct topic_change *topic_list = xcalloc(topics + 1, sizeof *topic_list);
    struct config_change *config_list = xcalloc(configs + 1, sizeof *config_list);

    add_topics(before, &d, topic_list);
    add_topics(n->image, &d, topic_list);
    add_configs(before, &d, config_list);
    add_configs(n->image, &d, config_list);
    d.topics = topic_list;
    d.configs = config_list;
    n->o.on_delta(n->o.ctx, &d);
    free(topic_list);
    free(config_list);
}

enum err node_install(struct raft_node *n, struct image *i)
{
    struct image *before = n->image;

    if (image_index(i) < image_index(before)) { /* Q1 */
        image_unref(i);
        return ERR_NONE;
    }
    if (!may_go_on(n, i)) {
        image_unref(i);
        return ERR_UNSUPPORTED_VERSION;
    }
    n->image = i;
    atomic_store_explicit(&n->applied_index.value, image_index(i), memory_order_relaxed);
    cluster_time_follow(&n->o.slot->time, image_time_ms(i), node_now_ns(n));
    if (n->state != STATE_LOADING) {
        image_slot_publish(n->o.slot, n->image);
        n->restored++;
        show_jump(n, before);
        show_txns(n, before);
        proposals_after_restore(n);
    }
    image_unref(before);
    return ERR_NONE;
}

static int on_restore(struct raft_fsm *fsm, struct raft_buffer *buf)
{
    struct raft_node *n = fsm->data;
    struct errmsg why;
    struct image *i;
    enum err e = snapshot_decode(buf->base, buf->len, &i, &why);

    if (e != ERR_NONE) {
        n->is_too_old = e == ERR_UNSUPPORTED_VERSION;
        errmsg_set(&n->problem, "the newest snapshot: %s", why.text);
        return RAFT_CORRUPT;
    }
    if (node_install(n, i) != ERR_NONE)
        return RAFT_CORRUPT;
    n->snapshot_bytes = buf->len;
    raft_free(buf->base);
    return 0;
}

/* ---- snapshots ---- */

static int on_snapshot(struct raft_fsm *fsm, struct raft_buffer *bufs[], unsigned *count)
{
    struct raft_node *n = fsm->data;
    /* Kept for peers that lag: behind it they need a snapshot [H24]. The faster it is written, the
     * more. */
    uint64_t least = MIN(n->bytes_since_snapshot, SNAPSHOT_AFTER_BYTES_MIN);
    uint64_t trail = n->snapshot_always        ? 1
                     : node_voter_count(n) > 1 ? snapshots_worth(n, least, 2 * SNAPSHOT_AFTER_BYTES)
                                               : least;
    uint64_t each = n->bytes_since_snapshot / MAX(n->entries_since_snapshot, (uint64_t)1) + 1;

    *bufs = NULL;
    *count = 0;
    if (n->frozen != NULL || !guard_may_snapshot(n->guard) ||
        image_index(n->image) > raft_last_applied(&n->raft) || /* the feed was ahead */
        !raft_space_fits_snapshot(n->space, n->snapshot_bytes))
        return RAFT_BUSY;
    n->frozen = image_ref(n->image);
    /* libraft counts entries, we bytes: by the average since the last snapshot. */
    raft_set_snapshot_trailing(&n->raft, (unsigned)MAX(trail / each, (uint64_t)1));
    raft_set_snapshot_threshold(&n->raft, SNAPSHOT_NEVER);
    n->bytes_since_snapshot = n->entries_since_snapshot = 0;
    n->snapshot_ns = node_now_ns(n);
    return 0;
}

/* On the pool: the image is immutable. */
static int on_snapshot_async(struct raft_fsm *fsm, struct raft_buffer *bufs[], unsigned *count)
{
    struct raft_node *n = fsm->data;
    struct raft_buffer *list;

    snapshot_encode(n->frozen, &n->encoded);
    /* No node could read it, so it must not replace the log. */
    if (n->encoded.bytes_total > n->snapshot_bytes_max) {
        log_error(n->o.logger, "raft",
                  "the cluster's metadata has %zu bytes, which is too large for a snapshot; the "
                  "metadata log grows until you delete topics, groups or transactional ids",
                  n->encoded.bytes_total);
        return RAFT_TOOBIG;
    }
    list = raft_malloc(n->encoded.part_count * sizeof *list);
    CHECK(list != NULL);
    for (size_t i = 0; i < n->encoded.part_count; i++)
        list[i] = (struct raft_buffer){n->encoded.parts[i].bytes, n->encoded.parts[i].size};
    *bufs = list;
    *count = (unsigned)n->encoded.part_count;
    return 0;
}

static int on_snapshot_finalize(struct raft_fsm *fsm, struct raft_buffer *bufs[], unsigned *count)
{
    struct raft_node *n = fsm->data;

    if (*bufs != NULL) {
        raft_free(*bufs);
        counter_add(&n->snapshots, 1);
    }
    *bufs = NULL;
    *count = 0;
    n->snapshot_bytes = n->encoded.bytes_total;
    snapshot_deinit(&n->encoded);
    image_unref(n->frozen);
    n->frozen = NULL;
    return 0;
}

struct raft_fsm node_fsm(struct raft_node *n)
{
    return (struct raft_fsm){.version = 3,
                             .data = n,
                             .apply = on_apply,
                             .snapshot = on_snapshot,
                             .restore = on_restore,
                             .snapshot_finalize = on_snapshot_finalize,
                             .snapshot_async = on_snapshot_async};
}
