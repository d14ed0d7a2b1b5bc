#include "broker/tier/tier_sweep.h"

#include <stdlib.h>

#include "broker/tier/tier_loans.h"
#include "protocol/base/mutant.h"
#include "raft-meta/fsm/command.h"
#include "raft-meta/fsm/feature_levels.h"
#include "raft-meta/fsm/tier_state.h"
#include "storage/tier/tier_garbage.h"

struct progress {
    struct tier_sweep *sweep;
    struct tier_partition state; /* of the current manifest */
    struct tier_garbage garbage;
    struct tier_loans loans;
    struct tier_purge purge;
    uint64_t purged_generation; /* the manifests below it are garbage without a delay */
    uint64_t until_ns;
    bool may_delete, has_deleted;
};

static bool list(struct tier_sweep *s, struct tier_key prefix, struct s3_listing *out)
{
    const struct s3_query query = {.prefix = prefix.text, .entries_max = TIER_LISTING_KEYS_MAX};
    struct s3_failure f;
    enum s3_status status = tier_bucket_list(s->task.bucket, &query, out, &f);

    if (status != S3_OK && s->check.stage != TIER_CHECK_DONE)
        tier_check_fail(&s->check, &f.why);
    return tier_task_succeeds(&s->task, status, &f);
}

/* A key that fluxmq cannot have written is left alone. */
static bool parse(const struct tier_task *t, const struct s3_entry *e, struct tier_name *name)
{
    struct tier_place place;
    enum tier_kind kind;

    return tier_key_parse(tier_bucket_prefix(t->bucket), e->key, &place, &kind, name);
}

static void note_due(struct tier_sweep *s, int64_t in_ms)
{
    s->due_in_ms = MIN(s->due_in_ms, in_ms);
}

static bool keep_object(void *garbage, const struct tier_entry *object)
{
    tier_garbage_keep(garbage, object->name);
    return true;
}

static bool keep_manifest(struct progress *p, struct tier_name name, int64_t from_offset)
{
    struct tier_task *t = &p->sweep->task;
    struct tier_manifest m;
    struct s3_failure f;
    enum s3_status status = tier_bucket_manifest(t->bucket, &t->place, name, &m, &f);

    tier_garbage_keep(&p->garbage, name);
    for (int32_t i = 0; i < m.pages.count && !MUTANT(436); i++)
        tier_garbage_keep(&p->garbage, m.pages.v[i].name);
    if (status == S3_OK)
        status = tier_bucket_walk(t->bucket, &m, from_offset, keep_object, &p->garbage, &f);
    tier_manifest_deinit(&m);
    return tier_task_succeeds(t, status, &f);
}

/* TS12. Manifests above G count too, because a claim can give them older objects. */
static bool keep_loans(struct progress *p)
{
    struct tier_failure *f = &p->sweep->task.failure;

    for (int32_t k = 0; k < p->loans.count; k++) {
        const struct tier_loan *loan = &p->loans.v[k];

        if (keep_manifest(p, loan->manifest, loan->from_offset))
            continue;
        if (f->status == S3_NO_SUCH_KEY)
            errmsg_set(&f->why,
                       "the bucket lacks a manifest or a page of the restored topic %s. Put it "
                       "back, or delete that topic",
                       loan->topic);
        return false;
    }
    return true;
}

static void begin_item(struct tier_sweep *s)
{
    struct tier_task *t = &s->task;

    meta_tier_advance__item__init(&s->item);
    s->item.topic_id = binary_of(&t->topic_id);
    s->item.folder = binary_of(&t->place.folder);
    s->item.partition = t->place.partition;
    s->item.leader_epoch = t->leader_epoch;
    s->has_item = true;
}

void tier_sweep_store_suspects(struct tier_sweep *s)
{
    begin_item(s);
    s->suspects = tier_suspects_message(&s->check.suspects);
    s->item.suspects = &s->suspects;
}

/* TS12. Returns false if the sweep first asks for a higher limit. The sweep after that one does not
 * ask again, because further heads may come of age all the time. */
static bool accepts_limit(struct tier_sweep *s, const struct tier_heads *heads)
{
    if (!heads->has_limit || heads->next_limit <= heads->limit)
        return true;
    note_due(s, 0);
    if (s->raised_limit > 0 && s->raised_limit <= heads->limit)
        return true;
    begin_item(s);
    s->item.swept_generation = heads->next_limit;
    return false;
}

/* Returns false if the sweep must end. Each sweep deletes at least one key, however slow it is. */
static bool delete_key(struct progress *p, const char *key)
{
    struct tier_task *t = &p->sweep->task;
    struct s3_failure f;

    p->sweep->has_more = p->has_deleted && env_now_ns(t->node->env) >= p->until_ns;
    p->has_deleted = true;
    return !p->sweep->has_more && tier_task_succeeds(t, tier_bucket_remove(t->bucket, key, &f), &f);
}

/* The oldest head goes first. Heads go before the keys that their manifests need. */
static bool sweep_heads(struct progress *p, const struct s3_listing *heads)
{
    struct tier_name name;

    for (size_t i = heads->count; i-- > 0;)
        if (parse(&p->sweep->task, &heads->entries[i], &name) &&
            name.generation < p->garbage.generation && !delete_key(p, heads->entries[i].key))
            return false;
    return true;
}

static void sweep_chunk(struct progress *p, uint64_t chunk)
{
    struct tier_sweep *s = p->sweep;
    struct tier_task *t = &s->task;
    struct s3_listing keys;

    if (!list(s, tier_key_of_chunk(tier_bucket_prefix(t->bucket), &t->place, chunk), &keys))
        p->may_delete = false;
    tier_check_take_listing(&s->check, t, &keys);
    for (size_t i = 0; p->may_delete && i < keys.count; i++) {
        int64_t young_ms = s->delay_ms - (keys.date_ms - keys.entries[i].modified_ms);
        struct tier_name name;

        if (!parse(t, &keys.entries[i], &name))
            continue;
        if (tier_garbage_has(&p->garbage, name))
            p->may_delete = delete_key(p, keys.entries[i].key);
        else if (name.generation > t->current.generation && young_ms > 0)
            note_due(s, young_ms);
        else if (name.generation > t->current.generation)
            s->wants_manifest = true;
    }
    s3_listing_deinit(&keys);
}

/* KP4: finds the oldest manifest without purged records, if it has a head yet. That need not be the
 * first one after the purge, because a round may have been running. */
static bool find_purged_generation(struct progress *p, const struct s3_listing *heads)
{
    struct tier_task *t = &p->sweep->task;
    struct tier_manifest m;
    struct tier_name name;
    struct s3_failure f;

    if (!tier_purge_is_pending(&p->purge, &p->sweep->erased))
        return true;
    for (size_t k = heads->count; k-- > 0 && p->purged_generation == 0;) {
        if (!parse(t, &heads->entries[k], &name) || name.generation < p->purge.generation ||
            name.generation > t->current.generation)
            continue;

        enum s3_status status = tier_bucket_manifest(t->bucket, &t->place, name, &m, &f);

        if (status == S3_OK && m.start_offset >= p->purge.offset)
            p->purged_generation = name.generation;
        tier_manifest_deinit(&m);
        if (status != S3_NO_SUCH_KEY && !tier_task_succeeds(t, status, &f))
            return false;
    }
    return true;
}

/* The image is taken after the listing, so it has the manifest of every head of this cluster. */
static bool choose_manifest(struct progress *p, const struct s3_listing *listing,
                            struct tier_heads *heads)
{
    struct tier_sweep *s = p->sweep;
    struct tier_task *t = &s->task;
    struct image *i = image_slot_acquire(&t->node->images);
    struct tier_name name;

    p->state = tier_table_partition(image_tiers(i), &t->topic_id, t->place.partition);
    t->current = (struct tier_name){p->state.generation, p->state.manifest_id};
    s->must_check = s->must_check && tier_task_still_leads(t, i);
    t->is_outdated = !tier_task_still_leads(t, i) || tier_task_is_paused(t->node, i);

    bool ok = !t->is_outdated && tier_task_is_owner(t, i);

    p->loans = tier_loans_of(i, &t->place);
    p->purge = tier_purge_of(i, &t->topic_id, &t->place);
    *heads =
        (struct tier_heads){.current = t->current,
                            .now_ms = listing->date_ms,
                            .delay_ms = s->delay_ms,
                            .has_limit = image_feature(i, "fluxmq.version") >= TIER_LOANS_LEVEL,
                            .limit = p->state.swept_generation};
    image_unref(i);
    ok = ok && find_purged_generation(p, listing);
    heads->purged = p->purged_generation;
    for (size_t k = 0; k < listing->count; k++)
        if (parse(t, &listing->entries[k], &name))
            tier_heads_add(heads, name, listing->entries[k].modified_ms);
    if (heads->next_aged_ms != 0)
        note_due(s, heads->next_aged_ms - heads->now_ms);
    return ok && (!heads->is_foreign || tier_task_fail_on_foreign_head(t)) &&
           accepts_limit(s, heads);
}

static bool is_paused(const struct tier_task *t)
{
    struct image *i = image_slot_acquire(&t->node->images);
    bool paused = tier_task_is_paused(t->node, i);

    image_unref(i);
    return paused;
}

/* The check reads the current manifest, and keeps what that one needs. */
static void read_manifests(struct progress *p, const struct tier_heads *heads)
{
    struct tier_task *t = &p->sweep->task;
    struct s3_failure f;
    enum s3_status status = tier_check_begin(&p->sweep->check, t, &p->state, &p->garbage, &f);

    if (!p->may_delete || heads->aged.generation == 0)
        return;
    p->garbage.generation = heads->aged.generation;
    p->may_delete = tier_task_succeeds(t, status, &f) &&
                    (tier_name_eq(heads->aged, t->current) || keep_manifest(p, heads->aged, 0)) &&
                    keep_loans(p);
}

void tier_sweep_run(struct tier_sweep *s)
{
    struct tier_task *t = &s->task;
    struct progress p = {.sweep = s};
    struct s3_listing listing;
    struct tier_heads heads;

    t->is_outdated = !s->must_check && is_paused(t);
    if (t->is_outdated ||
        !list(s, tier_key_of_heads(tier_bucket_prefix(t->bucket), &t->place), &listing))
        return;
    p.may_delete = choose_manifest(&p, &listing, &heads);
    if (p.may_delete || s->must_check)
        read_manifests(&p, &heads);
    p.until_ns = env_now_ns(t->node->env) + TIER_TASK_SLICE_NS;
    p.may_delete = p.may_delete && sweep_heads(&p, &listing);
    s3_listing_deinit(&listing);
    /* No leader can have written a generation beyond the next one. */
    for (uint64_t c = 0; (p.may_delete || s->check.stage == TIER_CHECK_LISTING) &&
                         c <= (t->current.generation + 1) / TIER_CHUNK_GENERATIONS;
         c++)
        sweep_chunk(&p, c);
    if (p.may_delete && p.purged_generation > 0 && p.garbage.generation >= p.purged_generation)
        s->erased = p.purge;
    tier_check_end(&s->check, t);
    tier_garbage_deinit(&p.garbage);
    free(p.loans.v);
    /* A check during a pause counts as a success, so that it ends the failure of an earlier one.
     * The next sweep follows at once, and waits for the end of the pause. */
    if (t->is_outdated && s->check.stage == TIER_CHECK_DONE) {
        t->is_outdated = false;
        s->has_more = true;
    }
}
