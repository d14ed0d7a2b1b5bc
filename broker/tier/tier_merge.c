#include "broker/tier/tier_merge.h"

#include <stdlib.h>

#include "protocol/base/mutant.h"
#include "raft-meta/fsm/recovery.h"
#include "storage/tier/tier_draft.h"

/* ---- reading ---- */

static bool has_failed(const struct tier_merge *m)
{
    return m->failure.status != S3_OK;
}

/* Returns whether the request has succeeded. A missing key is no failure of the merge. */
static bool is_found(struct tier_merge *m, enum s3_status status, const struct s3_failure *f)
{
    if (status != S3_OK && status != S3_NO_SUCH_KEY && !has_failed(m))
        m->failure = *f;
    return status == S3_OK;
}

static bool collect(void *entries, const struct tier_entry *object)
{
    tier_entries_add(entries, object);
    return true;
}

/* Reads the manifest and its pages. If that fails, `out` is empty. */
static bool load(struct tier_merge *m, struct tier_name name, struct tier_manifest *out)
{
    struct tier_entries all = {NULL, 0};
    struct s3_failure f;

    *out = (struct tier_manifest){.topic = NULL};
    if (has_failed(m) || name.generation == 0 ||
        !is_found(m, tier_bucket_manifest(m->bucket, &m->place, name, out, &f), &f))
        return false;

    bool ok = is_found(m, tier_bucket_walk(m->bucket, out, 0, collect, &all, &f), &f);

    free(out->objects.v);
    out->objects = all;
    out->pages.count = 0;
    if (!ok) {
        tier_manifest_deinit(out);
        *out = (struct tier_manifest){.topic = NULL};
    }
    return ok;
}

/* Whether the store has the object that ends the manifest, or nothing needs that object. */
static bool has_last_object(struct tier_merge *m, const struct tier_manifest *of)
{
    struct tier_footer footer;
    struct s3_failure f;

    if (of->objects.count == 0 || of->end_offset <= m->own.start_offset)
        return true;

    enum s3_status status = tier_bucket_footer(m->bucket, &m->place,
                                               &of->objects.v[of->objects.count - 1], &footer, &f);

    tier_footer_deinit(&footer);
    /* Any other state of the object is for the sweep to report, and must not block a claim. */
    return status != S3_NO_SUCH_KEY;
}

/* Appends the names of one kind, in the order of their keys. */
static void list_names(struct tier_merge *m, const struct s3_query *query, enum tier_kind wanted,
                       struct tier_name **names, size_t *count)
{
    struct s3_listing listing;
    struct tier_place place;
    enum tier_kind kind;
    struct s3_failure f;

    if (tier_bucket_list(m->bucket, query, &listing, &f) != S3_OK)
        m->failure = f;
    *names = xrealloc(*names, (*count + listing.count + 1) * sizeof **names);
    for (size_t n = 0; n < listing.count; n++)
        *count += tier_key_parse(tier_bucket_prefix(m->bucket), listing.entries[n].key, &place,
                                 &kind, *names + *count) &&
                  kind == wanted;
    s3_listing_deinit(&listing);
}

static void list_heads(struct tier_merge *m)
{
    struct tier_key heads = tier_key_of_heads(tier_bucket_prefix(m->bucket), &m->place);
    const struct s3_query query = {
        .prefix = heads.text, .entries_max = TIER_MERGE_HEADS_MAX - 1, .may_be_incomplete = true};

    if (m->heads == NULL && !has_failed(m))
        list_names(m, &query, TIER_HEAD, &m->heads, &m->head_count);
}

static uint64_t last_generation(const struct tier_merge *m)
{
    return MAX(m->own.generation, m->foreign.generation);
}

static void list_objects(struct tier_merge *m)
{
    for (uint64_t c = 0; !has_failed(m) && c <= last_generation(m) / TIER_CHUNK_GENERATIONS; c++) {
        struct tier_key chunk = tier_key_of_chunk(tier_bucket_prefix(m->bucket), &m->place, c);
        const struct s3_query query = {.prefix = chunk.text, .entries_max = TIER_LISTING_KEYS_MAX};

        list_names(m, &query, TIER_DATA, &m->stored, &m->stored_count);
    }
}

static int by_name(const void *a, const void *b)
{
    const struct tier_name *x = a, *y = b;

    if (x->generation != y->generation)
        return x->generation < y->generation ? -1 : 1;
    return (x->id > y->id) - (x->id < y->id);
}

static bool is_stored(struct tier_merge *m, const struct tier_entry *object)
{
    if (m->stored == NULL)
        list_objects(m);
    return m->stored != NULL &&
           bsearch(&object->name, m->stored, m->stored_count, sizeof *m->stored, by_name) != NULL;
}

/* ---- the history that goes on ---- */

/* A sweep deletes the older heads, although the store still has their objects. Returns false if it
 * has none of the image's. */
static bool take_own_as_far_as_stored(struct tier_merge *m)
{
    const struct tier_entries *objects = &m->manifest.objects;

    if (!load(m, m->own_manifest.name, &m->manifest))
        return false;
    for (int32_t i = objects->count - 2; i >= 0 && objects->v[i].end_offset > m->own.start_offset;
         i--) {
        if (is_stored(m, &objects->v[i])) {
            tier_draft_keep_objects(&m->manifest, i + 1);
            return true;
        }
    }
    tier_manifest_deinit(&m->manifest);
    return false;
}

static void fall_back(struct tier_merge *m)
{
    list_heads(m);
    for (size_t n = 0; n < m->head_count && !has_failed(m); n++) {
        if (n == TIER_MERGE_FALLBACKS_MAX)
            (void)s3_failure_set(&m->failure, S3_NO_SUCH_KEY,
                                 "the bucket lacks the objects of its %d newest manifests",
                                 TIER_MERGE_FALLBACKS_MAX);
        if (load(m, m->heads[n], &m->manifest) && has_last_object(m, &m->manifest))
            return;
        tier_manifest_deinit(&m->manifest);
    }
    if (take_own_as_far_as_stored(m))
        return;
    tier_draft_init_empty(&m->manifest, &m->place);
    m->manifest.partition_count = m->place.partition + 1; /* the next round describes the topic */
}

static void take_own(struct tier_merge *m)
{
    tier_manifest_deinit(&m->manifest);
    if (!load(m, m->own_manifest.name, &m->manifest) && !has_failed(m))
        (void)s3_failure_set(&m->failure, S3_NO_SUCH_KEY, "a manifest was deleted meanwhile");
}

/* The other cluster's sweeps may have deleted this cluster's older objects. */
static void drop_missing(struct tier_merge *m)
{
    struct tier_entries *objects = &m->manifest.objects;

    for (int32_t i = objects->count - 1; i >= 0; i--) {
        if (!is_stored(m, &objects->v[i])) {
            tier_draft_raise_start(&m->manifest, objects->v[i].end_offset, 0);
            return;
        }
    }
}

static void choose(struct tier_merge *m)
{
    const struct tier_name own = {m->own.generation, m->own.manifest_id};
    bool has_own = load(m, own, &m->own_manifest) && has_last_object(m, &m->own_manifest);

    if (m->foreign.generation == 0 && (has_own || own.generation == 0)) {
        if (has_own && (m->rival_count > 0 || m->older_head.generation > 0))
            take_own(m);
    } else if (m->foreign.generation == 0) {
        m->outcome = TIER_REWINDS;
        fall_back(m);
    } else if (!load(m, m->foreign, &m->manifest)) {
        if (!has_failed(m))
            (void)s3_failure_set(&m->failure, S3_NO_SUCH_KEY,
                                 "the bucket lacks a page of its newest manifest");
    } else if (has_own && m->manifest.end_offset <= m->own.end_offset) {
        m->outcome = TIER_KEEPS_OWN;
        take_own(m);
        drop_missing(m);
    } else {
        m->outcome = TIER_TAKES_BUCKET;
    }
    m->must_store = m->outcome != TIER_TAKES_BUCKET;
}

/* ---- the start offset ---- */

static int64_t lowest_offset(const struct tier_manifest *of)
{
    return of->objects.count > 0 ? of->objects.v[0].base_offset : of->end_offset;
}

static void prepend_epochs(struct tier_manifest *to, const struct tier_manifest *older)
{
    int64_t limit = to->epochs.count > 0 ? to->epochs.v[0].start_offset : to->end_offset;
    struct leader_epochs all = {.v = NULL};

    for (int32_t i = 0; i < older->epochs.count && older->epochs.v[i].start_offset < limit; i++)
        leader_epochs_assign(&all, older->epochs.v[i].epoch, older->epochs.v[i].start_offset);
    for (int32_t i = 0; i < to->epochs.count; i++)
        leader_epochs_assign(&all, to->epochs.v[i].epoch, to->epochs.v[i].start_offset);
    leader_epochs_deinit(&to->epochs);
    to->epochs = all;
}

/* A manifest forgets its open transactions when its start offset passes its end. */
static void take_open_transactions(struct tier_manifest *to, const struct tier_manifest *older)
{
    if (to->objects.count > 0 || older->open_count == 0)
        return;
    to->open = xrealloc(to->open, (size_t)older->open_count * sizeof *to->open);
    to->open_count = older->open_count;
    memcpy(to->open, older->open, (size_t)older->open_count * sizeof *to->open);
}

/* Adds the objects of `older` that lead up to the manifest's first one, as far as the store has
 * them. Returns whether there were any. */
static bool prepend(struct tier_merge *m, const struct tier_manifest *older, bool allows_hole)
{
    struct tier_manifest *to = &m->manifest;
    const struct tier_entry *v = older->objects.v;
    int64_t low = lowest_offset(to);
    int32_t least = tier_entries_find(&older->objects, m->own.start_offset);
    int32_t end = tier_entries_find(&older->objects, low);

    if (v == NULL)
        return false;
    while (allows_hole && end > least && !is_stored(m, &v[end - 1]))
        end--;
    if (end <= least || (v[end - 1].end_offset < low && !allows_hole) || !is_stored(m, &v[end - 1]))
        return false;

    struct tier_entries all = {NULL, 0};
    int32_t first = end - 1;

    while (first > least && is_stored(m, &v[first - 1]))
        first--;
    if (v[end - 1].end_offset < low) {
        m->hole_offset = v[end - 1].end_offset;
        m->hole_end_offset = low;
    }
    if (to->gap_end_offset == 0) {
        to->gap_offset = m->hole_end_offset > 0 ? m->hole_offset : older->gap_offset;
        to->gap_end_offset = m->hole_end_offset > 0 ? low : MIN(older->gap_end_offset, low);
        to->gap_offset = MIN(to->gap_offset, to->gap_end_offset);
    }
    take_open_transactions(to, older);
    prepend_epochs(to, older);
    for (int32_t i = first; i < end; i++)
        tier_entries_add(&all, &v[i]);
    for (int32_t i = 0; i < to->objects.count; i++)
        tier_entries_add(&all, &to->objects.v[i]);
    free(to->objects.v);
    to->objects = all;
    return true;
}

/* Of the manifests that reach the first object, the oldest has the most objects before it. */
static bool prepend_from_heads(struct tier_merge *m)
{
    struct tier_manifest best = {.topic = NULL}, candidate;
    size_t low = 0;

    list_heads(m);
    for (size_t high = m->head_count; low < high;) {
        size_t middle = low + (high - low) / 2;

        if (load(m, m->heads[middle], &candidate) &&
            candidate.end_offset >= lowest_offset(&m->manifest)) {
            tier_manifest_deinit(&best);
            best = candidate;
            low = middle + 1;
        } else {
            tier_manifest_deinit(&candidate);
            high = middle;
        }
    }

    bool has_added = prepend(m, &best, false);

    tier_manifest_deinit(&best);
    return has_added;
}

static void lower_start(struct tier_merge *m)
{
    struct tier_manifest *to = &m->manifest;

    while (lowest_offset(to) > m->own.start_offset &&
           (prepend(m, &m->own_manifest, false) || prepend_from_heads(m)))
        continue;
    if (to->objects.count == 0)
        return;
    (void)prepend(m, &m->own_manifest, true);
    prepend_epochs(to, &m->own_manifest);

    int64_t start = MAX(lowest_offset(to), m->own.start_offset);

    if (start >= to->start_offset)
        return;
    m->must_store = true;
    to->start_offset = 0;
    tier_draft_raise_start(to, start, 0);
}

/* The other cluster may have lost records before it could upload them. This cluster has served them
 * unless its own manifest has the same gap, and its log may have their last copy. */
static void note_foreign_gap(struct tier_merge *m)
{
    const struct tier_manifest *of = &m->manifest;
    const int64_t from = MAX(of->gap_offset, MAX(of->start_offset, m->own.start_offset));

    if (from >= of->gap_end_offset || (of->gap_offset >= m->own_manifest.gap_offset &&
                                       of->gap_end_offset <= m->own_manifest.gap_end_offset))
        return;
    m->hole_offset = m->hole_end_offset > 0 ? MIN(m->hole_offset, from) : from;
    m->hole_end_offset = MAX(m->hole_end_offset, of->gap_end_offset);
}

/* ---- the other history ---- */

static bool has_object(const struct tier_entries *objects, const struct tier_entry *object)
{
    int32_t at = tier_entries_find(objects, object->base_offset);

    return at < objects->count && tier_name_eq(objects->v[at].name, object->name);
}

static void add_losers(struct tier_merge *m, const struct tier_manifest *of, int64_t from)
{
    struct tier_entries *losers = &m->losers[m->loser_count];

    for (int32_t i = tier_entries_find(&of->objects, from); i < of->objects.count; i++) {
        const struct tier_entry *object = &of->objects.v[i];
        bool is_known = has_object(&m->manifest.objects, object);

        for (int k = 0; k < m->loser_count; k++)
            is_known = is_known || has_object(&m->losers[k], object);
        if (!is_known && is_stored(m, object) && !MUTANT(423))
            tier_entries_add(losers, object);
    }
    m->loser_count++;
}

static void add_losers_of_head(struct tier_merge *m, struct tier_name name)
{
    struct tier_manifest other;

    if (m->loser_count < TIER_MERGE_LOSERS_MAX && !tier_name_eq(name, m->manifest.name) &&
        load(m, name, &other)) {
        add_losers(m, &other, MAX(m->manifest.start_offset, m->own.start_offset));
        tier_manifest_deinit(&other);
    }
}

/* A history that has lost ends at the newest generation that has several heads. */
static void find_losers(struct tier_merge *m)
{
    m->fork_offset = m->own.end_offset;
    add_losers(m, &m->own_manifest, m->own.start_offset);
    if (m->losers[0].count > 0)
        m->fork_offset = m->losers[0].v[0].base_offset;
    add_losers_of_head(m, m->foreign);
    /* If an adoption has skipped a generation and its head never followed, another cluster can
     * have used that generation since. */
    if (m->outcome == TIER_UNCHANGED && !MUTANT(731))
        add_losers_of_head(m, m->older_head);
    for (int32_t n = 0; n < m->rival_count && m->rivals[n].generation == m->rivals[0].generation;
         n++)
        add_losers_of_head(m, m->rivals[n]);
}

/* The other cluster's sweeps delete this cluster's manifest, and the objects that it has replaced.
 */
static int64_t first_unknown_offset(struct tier_merge *m)
{
    const struct tier_entries *own = &m->own_manifest.objects;
    const int64_t start = MAX(m->manifest.start_offset, m->own.start_offset);

    if (m->own_manifest.name.generation == 0)
        return start;
    for (int32_t i = tier_entries_find(own, start); i < own->count; i++) {
        if (!has_object(&m->manifest.objects, &own->v[i]) && !is_stored(m, &own->v[i]))
            return MAX(own->v[i].base_offset, start);
    }
    return INT64_MAX;
}

bool tier_merge_plan(struct tier_merge *m)
{
    m->unknown_offset = INT64_MAX;
    choose(m);
    if (has_failed(m) || m->manifest.topic == NULL)
        return !has_failed(m);
    if (m->outcome != TIER_UNCHANGED && m->manifest.start_offset > m->own.start_offset &&
        !MUTANT(424))
        lower_start(m);
    if (m->outcome == TIER_TAKES_BUCKET && !MUTANT(730))
        note_foreign_gap(m);
    find_losers(m);
    if (m->outcome == TIER_TAKES_BUCKET || m->outcome == TIER_REWINDS)
        m->unknown_offset = first_unknown_offset(m);
    return !has_failed(m);
}

void tier_merge_review_rewind(struct tier_merge *m, bool log_differs)
{
    if (m->outcome != TIER_REWINDS || (!log_differs && m->manifest.end_offset <= m->own.end_offset))
        return;
    /* A later head is an upload of this cluster that has overtaken the plan. */
    if (m->manifest.name.generation > m->own.generation)
        return;
    CHECK(m->must_store); /* TS7: the head's generation is not above the image's */
    m->outcome = TIER_TAKES_BUCKET;
    note_foreign_gap(m);
}

void tier_merge_end_epoch(struct tier_merge *m, int32_t leader_epoch)
{
    struct tier_manifest *to = &m->manifest;
    /* The margin covers the elections before the adoption. */
    int64_t epoch = (int64_t)MAX(leader_epoch, to->end_epoch) + RECOVERY_EPOCH_JUMP / 2;

    if (to->start_offset >= to->end_offset || MUTANT(422))
        return;
    to->end_epoch = (int32_t)MIN(epoch, (int64_t)INT32_MAX);
    leader_epochs_assign(&to->epochs, to->end_epoch, to->end_offset);
    m->must_store = true;
}

/* ---- storing ---- */

/* It frees the bytes. */
static void put(struct tier_merge *m, enum tier_kind kind, struct tier_name name, uint8_t *bytes,
                size_t size)
{
    struct tier_key key = tier_key_of(tier_bucket_prefix(m->bucket), &m->place, kind, name);
    struct s3_failure f;

    if (bytes == NULL)
        (void)s3_failure_set(&m->failure, S3_TOO_LARGE, "the manifest would be too large");
    else if (tier_bucket_put(m->bucket, &key, (struct bytes){bytes, (int32_t)size}, &f) != S3_OK)
        m->failure = f;
    free(bytes);
}

bool tier_merge_store(struct tier_merge *m, struct env *env)
{
    struct tier_manifest *to = &m->manifest;
    uint64_t id = env_random_u64(env);
    struct tier_page page;
    size_t size = 0;

    to->name.generation = last_generation(m);
    tier_draft_begin(to, id, env_unix_ms(env));
    to->size_bytes = 0;
    for (int32_t i = 0; i < to->objects.count; i++)
        to->size_bytes += to->objects.v[i].size_bytes;
    while (!has_failed(m) && tier_draft_take_page(to, env_random_u64(env), &page)) {
        uint8_t *bytes = tier_page_encode(&page, &size);

        put(m, TIER_PAGE, page.name, bytes, size);
        tier_page_deinit(&page);
    }
    if (has_failed(m))
        return false;

    uint8_t *bytes = tier_manifest_encode(to, &size);

    put(m, TIER_MANIFEST, to->name, bytes, size);
    return !has_failed(m);
}

void tier_merge_deinit(struct tier_merge *m)
{
    tier_manifest_deinit(&m->manifest);
    tier_manifest_deinit(&m->own_manifest);
    for (int k = 0; k < m->loser_count; k++)
        free(m->losers[k].v);
    free(m->heads);
    free(m->stored);
}
