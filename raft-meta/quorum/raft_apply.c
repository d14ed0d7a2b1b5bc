/* raft-meta/quorum/raft_apply.c -- publishes the image of each entry, and takes and installs
 * snapshots; see raft_node_internal.h. */
#include "raft-meta/quorum/raft_node_internal.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

#include "raft-meta/image/txn_table.h"
#include "raft-meta/libraft/raft_snapshot_policy.h"
#include "raft-meta/quorum/application.h"
#include "raft-meta/quorum/feed_server.h"

#define FOLLOWER_SILENCE_MS 10000 /* after this, no snapshot waits for the follower */

static const enum config_resource config_types[] = {
    CONFIG_TOPIC, CONFIG_BROKER, CONFIG_BROKER_LOGGER, CONFIG_CLIENT_METRICS, CONFIG_GROUP};

/* ---- the state machine ---- */

static bool delta_is_empty(const struct image_delta *d)
{
    return d->topic_count == 0 && d->config_count == 0 && !d->brokers_changed &&
           !d->features_changed && !d->coordinators_changed && !d->links_changed;
}

static void show_txns(struct raft_node *n, const struct image *before)
{
    if (n->o.on_txns != NULL && !txn_table_same(image_txns(before), image_txns(n->image)))
        n->o.on_txns(n->o.ctx, before, n->image);
}

static enum err fail_entry(struct raft_node *n, const struct application *a)
{
    n->is_too_old = a->error == ERR_UNSUPPORTED_VERSION;
    errmsg_set(&n->problem, "entry %" PRIu64 ", command %d: %s", a->index, a->command_count,
               n->is_too_old
                   ? "written by a newer version of fluxmq. Run the newer version on this node"
                   : "malformed");
    if (n->state != STATE_LOADING)
        node_fail(n, n->is_too_old ? ERR_CONFIG : ERR_IO, n->problem.text);
    return a->error;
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

enum err node_publish(struct raft_node *n, struct application *a)
{
    const struct image_delta *d = a->delta;

    if (a->error != ERR_NONE)
        return fail_entry(n, a);
    if (d->features_changed && !may_go_on(n, d->after))
        return ERR_UNSUPPORTED_VERSION;
    for (int k = 0; k < a->own_count; k++) {
        proposals_resolve(n, a->own[k].command, a->index, a->own[k].outcome);
        a->own[k].outcome = NULL;
    }
    feed_server_on_entry(feed_server_of(n), a->index, a->entry_bytes, &a->concerns);
    image_unref(n->image);
    n->image = image_ref(fsm_step_image(a->step));
    atomic_store_explicit(&n->applied_index.value, a->index, memory_order_relaxed);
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
    watched_entry_show(&a->watched, n->o.watcher, d);
    proposals_answer_resolved(n);
    counter_add(&n->commands, (uint64_t)a->command_count);
    counter_add(&n->entries, (uint64_t)a->entry_count);
    counter_add(&n->entry_bytes, a->entry_bytes);
    return ERR_NONE;
}

/* Q56. If another node's snapshot has taken the image past the index, the attempt fails. */
static void release_snapshot(struct raft_node *n)
{
    struct snapshot_taking *t = &n->taking;

    if (t->awaited_index == 0 || t->is_cancelled || image_index(n->image) < t->awaited_index)
        return;
    if (image_index(n->image) == t->awaited_index)
        t->image = image_ref(n->image);
    t->awaited_index = 0;
    guard_release_snapshot(n->guard);
}

void node_on_applied(struct raft_node *n)
{
    release_snapshot(n);
    proposals_on_applied(n);
}

static struct log_growth growth_of(const struct raft_node *n)
{
    return (struct log_growth){.snapshot_bytes = n->snapshot_bytes,
                               .bytes = n->bytes_since_snapshot,
                               .entries = n->entries_since_snapshot,
                               .age_ns = node_now_ns(n) - n->snapshot_ns,
                               .overrun_bytes = n->snapshot_overrun_bytes};
}

/* An entry takes space in the log even if the image had it already. */
static void count_entry(struct raft_node *n, size_t size)
{
    n->bytes_since_snapshot += size;
    n->entries_since_snapshot++;

    struct log_growth g = growth_of(n);

    if (n->snapshot_always || snapshot_policy_is_due(&g))
        raft_set_snapshot_threshold(&n->raft, 1);
}

static int on_apply(struct raft_fsm *fsm, const struct raft_buffer *buf, void **result)
{
    struct raft_node *n = fsm->data;

    *result = NULL;
    /* libraft counts it as applied only when we have returned. */
    if (node_apply(n, raft_last_applied(&n->raft) + 1, buf->base, buf->len) != ERR_NONE)
        return RAFT_MALFORMED;
    count_entry(n, buf->len);
    return 0;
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
                            .coordinators_changed = true,
                            .links_changed = true};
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

struct dropped_image {
    struct job job;
    struct image *image;
};

static void work_drop(struct job *j)
{
    struct dropped_image *d = CONTAINER_OF(j, struct dropped_image, job);

    image_unref(d->image);
    free(d);
}

/* An image that shares nothing with the current one may be millions of allocations, so it is not
 * freed on the pool that appends wait for. */
static void drop_on_pool(struct raft_node *n, struct image *i)
{
    struct dropped_image *d = xcalloc(1, sizeof *d);

    d->job.work = work_drop;
    d->image = i;
    env_pool_submit(n->o.env, JOB_CATCH_UP, &d->job);
}

enum err node_install(struct raft_node *n, struct image *i)
{
    struct image *before = n->image;

    if (image_index(i) < image_index(before)) { /* Q1 */
        drop_on_pool(n, i);
        return ERR_NONE;
    }
    if (!may_go_on(n, i)) {
        image_unref(i);
        return ERR_UNSUPPORTED_VERSION;
    }
    feed_server_on_entry(feed_server_of(n), image_index(i), 0, NULL);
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
    if (n->o.watcher != NULL)
        n->o.watcher->on_snapshot(n->o.watcher, i);
    drop_on_pool(n, before);
    return ERR_NONE;
}

/* The start of the node has checked the files, and has kept the image of the newest snapshot. */
static bool take_checked_image(struct raft_node *n, const char *path, struct image **out)
{
    const char *slash = strrchr(path, '/');

    if (n->checked.image == NULL || slash == NULL || strcmp(slash + 1, n->checked.name) != 0)
        return false;
    *out = n->checked.image;
    n->checked.image = NULL;
    return true;
}

static int on_restore(struct raft_fsm *fsm, struct raft_buffer *buf)
{
    struct raft_node *n = fsm->data;
    const struct snapshot_reference *file = snapshot_reference_of(buf);
    enum err e = ERR_NONE;
    struct errmsg why;
    struct image *i;

    CHECK(file != NULL);
    if (!snapshot_receive_take_image(n, buf, &i) && !take_checked_image(n, file->path, &i))
        e = snapshot_file_decode(n->o.env, file->path, &i, &why);
    if (e != ERR_NONE) {
        n->is_too_old = e == ERR_UNSUPPORTED_VERSION;
        errmsg_set(&n->problem, "the newest snapshot: %s", why.text);
        return e == ERR_CORRUPT ? RAFT_CORRUPT : RAFT_IOERR;
    }
    if (i != NULL && node_install(n, i) != ERR_NONE)
        return RAFT_CORRUPT;
    n->snapshot_bytes = file->size;
    n->bytes_since_snapshot = n->entries_since_snapshot = 0;
    raft_set_snapshot_threshold(&n->raft, SNAPSHOT_NEVER);
    raft_free(buf->base);
    return 0;
}

/* ---- snapshots ---- */

/* Whether a follower that still responds needs entries that a snapshot would remove. */
static bool follower_catches_up(struct raft_node *n, unsigned trailing)
{
    const struct raft_configuration *c = &n->raft.configuration;

    for (unsigned i = 0; i < c->n && node_leads(n); i++) {
        const struct guard_follower *f = guard_follower(n->guard, c->servers[i].id);

        if (f != NULL && f->heard > 0 &&
            f->heard + FOLLOWER_SILENCE_MS > n->inner->time(n->inner) &&
            f->match + trailing <= raft_last_applied(&n->raft))
            return true;
    }
    return false;
}

static int on_snapshot(struct raft_fsm *fsm, struct raft_buffer *bufs[], unsigned *count)
{
    struct raft_node *n = fsm->data;
    struct log_growth g = growth_of(n);
    unsigned trailing =
        n->snapshot_always ? 1 : snapshot_policy_trailing(&g, node_voter_count(n) > 1);

    *bufs = NULL;
    *count = 0;
    if (n->taking.is_active || n->guard == NULL || !guard_may_snapshot(n->guard) ||
        apply_queue_last_index(n) > raft_last_applied(&n->raft) || /* the feed was ahead */
        (!n->snapshot_always && snapshot_policy_may_wait(&g) && follower_catches_up(n, trailing)) ||
        !raft_space_fits_snapshot(n->space, n->snapshot_bytes))
        return RAFT_BUSY;
    n->taking = (struct snapshot_taking){.is_active = true, .size = n->snapshot_bytes};
    /* libraft asks only right after it has handed entries over. If it were refused while they are
     * queued, a run of long entries would never be compacted. */
    if (apply_queue_last_index(n) == image_index(n->image)) {
        n->taking.image = image_ref(n->image);
    } else {
        n->taking.awaited_index = apply_queue_last_index(n);
        guard_hold_snapshot(n->guard);
    }
    raft_set_snapshot_trailing(&n->raft, trailing);
    raft_set_snapshot_threshold(&n->raft, SNAPSHOT_NEVER);
    n->bytes_since_snapshot = n->entries_since_snapshot = 0;
    n->snapshot_ns = node_now_ns(n);
    return 0;
}

static enum err write_snapshot(struct raft_node *n, const char *path)
{
    struct snapshot_taking *t = &n->taking;
    struct snapshot_plan *plan = snapshot_plan_new(t->image);
    enum err e = ERR_TOO_LARGE;

    t->size = snapshot_plan_bytes(plan);
    if (t->size <= n->snapshot_bytes_max)
        e = snapshot_file_write(n->o.env, path, plan, &t->is_cancelled, &t->why);
    else /* No node could read it, so it must not replace the log. */
        log_error(n->o.logger, "raft",
                  "the cluster's metadata has %zu bytes, which is too large for a snapshot; the "
                  "metadata log grows until you delete topics, groups or transactional ids",
                  t->size);
    snapshot_plan_free(plan);
    return e;
}

/* On the pool: the image is immutable. What only this image still holds is freed here too. */
static int on_snapshot_async(struct raft_fsm *fsm, struct raft_buffer *bufs[], unsigned *count)
{
    struct raft_node *n = fsm->data;
    struct snapshot_taking *t = &n->taking;
    char path[PATH_BYTES_MAX + 32];

    (void)snprintf(path, sizeof path, "%s/" SNAPSHOT_FILE_TEMPORARY "own", n->raft_dir);
    t->error = t->image != NULL ? write_snapshot(n, path) : ERR_CLOSED;
    image_unref(t->image);
    t->image = NULL;
    if (t->error != ERR_NONE)
        return RAFT_IOERR;
    *bufs = raft_malloc(sizeof **bufs);
    CHECK(*bufs != NULL);
    **bufs = snapshot_reference_new(path, t->size);
    *count = 1;
    return 0;
}

/* The log is intact. Only a disk that fails stops the node (P10). */
static void report_failure(struct raft_node *n)
{
    const struct snapshot_taking *t = &n->taking;
    struct errmsg text;

    if (t->error == ERR_NONE || t->error == ERR_CLOSED || t->error == ERR_TOO_LARGE)
        return;
    errmsg_set(&text, "cannot write a snapshot of the metadata: %s", t->why.text);
    if (t->error == ERR_NO_SPACE || t->error == ERR_NO_DESCRIPTORS)
        log_warn(n->o.logger, "raft", "%s; the metadata log grows until the next attempt",
                 text.text);
    else
        node_fail(n, ERR_IO, text.text);
}

static int on_snapshot_finalize(struct raft_fsm *fsm, struct raft_buffer *bufs[], unsigned *count)
{
    struct raft_node *n = fsm->data;

    if (*bufs != NULL) {
        raft_free((*bufs)->base);
        raft_free(*bufs);
        counter_add(&n->snapshots, 1);
    }
    *bufs = NULL;
    *count = 0;
    report_failure(n);
    if (n->taking.image != NULL)
        image_unref(n->taking.image);
    n->taking.is_active = false;
    n->taking.awaited_index = 0;
    n->snapshot_bytes = n->taking.size;

    struct log_growth g = growth_of(n);

    n->snapshot_overrun_bytes = snapshot_policy_memory_bytes(&g);
    /* Entries that came meanwhile were measured against the size of the snapshot before. */
    if (!n->snapshot_always && !snapshot_policy_is_due(&g))
        raft_set_snapshot_threshold(&n->raft, SNAPSHOT_NEVER);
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
