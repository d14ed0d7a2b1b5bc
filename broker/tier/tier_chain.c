#include "broker/tier/tier_chain.h"

#include <stdlib.h>

#include "protocol/base/mutant.h"

struct tier_chain tier_chain_of(const struct image *i, const struct uuid *topic_id,
                                const struct tier_place *place, struct tier_name last)
{
    const struct tier_topic *t = tier_table_topic(image_tiers(i), topic_id);
    const struct tier_pin *pins = NULL;
    const int32_t count = t != NULL ? tier_topic_pins(t, place->partition, &pins) : 0;
    struct tier_chain chain = {.place = *place};

    for (int32_t k = 0; k < count; k++)
        chain.names[chain.count++] = (struct tier_name){pins[k].generation, pins[k].manifest_id};
    chain.names[chain.count++] = last;
    return chain;
}

struct join {
    struct tier_bucket *bucket;
    tier_chain_visitor *visit;
    void *ctx;
    int64_t start_offset, size_bytes, gap_offset, gap_end_offset;
    int64_t shown_offset; /* where the last object that was shown ends */
    int64_t limit;        /* where the objects of the later manifests begin */
    struct leader_epochs epochs;
};

/* A manifest has one gap, so that of a chain spans all of them. */
static void skip_to(struct join *j, int64_t offset)
{
    const int64_t next = MAX(j->shown_offset, j->start_offset);

    if (offset <= next)
        return;
    if (j->gap_end_offset == 0)
        j->gap_offset = next;
    j->gap_end_offset = offset;
}

static void show(struct join *j, const struct tier_manifest *m, const struct tier_entry *e)
{
    if (e->end_offset <= m->start_offset || e->base_offset < j->shown_offset ||
        e->end_offset > j->limit)
        return;
    skip_to(j, e->base_offset);
    j->shown_offset = e->end_offset;
    if (__builtin_add_overflow(j->size_bytes, e->size_bytes, &j->size_bytes))
        j->size_bytes = INT64_MAX;
    j->visit(j->ctx, e);
}

static enum s3_status show_page(struct join *j, const struct tier_manifest *m, struct tier_entry e,
                                struct s3_failure *f)
{
    struct tier_page page;
    enum s3_status status = tier_bucket_page(j->bucket, &m->place, &e, &page, f);

    for (int32_t k = 0; k < page.objects.count; k++)
        show(j, m, &page.objects.v[k]);
    tier_page_deinit(&page);
    if (status != S3_NO_SUCH_KEY)
        return status;
    e.base_offset = MAX(e.base_offset, j->shown_offset);
    e.end_offset = MIN(e.end_offset, j->limit);
    if (e.base_offset < e.end_offset)
        show(j, m, &e);
    return S3_OK;
}

static enum s3_status add_manifest(struct join *j, const struct tier_manifest *m,
                                   struct s3_failure *f)
{
    enum s3_status status = S3_OK;

    if (m->epochs.count > 0)
        leader_epochs_truncate_end(&j->epochs, m->epochs.v[0].start_offset);
    for (int32_t k = 0; k < m->epochs.count; k++)
        if (m->epochs.v[k].epoch > leader_epochs_latest(&j->epochs))
            leader_epochs_assign(&j->epochs, m->epochs.v[k].epoch, m->epochs.v[k].start_offset);
    for (int32_t k = tier_entries_find(&m->pages, MAX(j->shown_offset, m->start_offset));
         k < m->pages.count && m->pages.v[k].base_offset < j->limit && status == S3_OK; k++)
        status = show_page(j, m, m->pages.v[k], f);
    for (int32_t k = 0; k < m->objects.count && status == S3_OK; k++)
        show(j, m, &m->objects.v[k]);
    return status;
}

static int64_t first_base(const struct tier_entries *objects, int64_t start_offset,
                          int64_t otherwise)
{
    const int32_t k = tier_entries_find(objects, start_offset);

    return k < objects->count ? objects->v[k].base_offset : otherwise;
}

/* Lowers `*limit` to the first object that the manifest shows. If that object's page is missing,
 * an earlier manifest may list the page's objects instead. */
static enum s3_status lower_limit(struct tier_bucket *b, const struct tier_manifest *m,
                                  int64_t *limit, struct s3_failure *f)
{
    const int32_t k = tier_entries_find(&m->pages, m->start_offset);
    struct tier_page page;

    *limit = MIN(*limit, first_base(&m->objects, m->start_offset, m->end_offset));
    if (k == m->pages.count)
        return S3_OK;

    enum s3_status status = tier_bucket_page(b, &m->place, &m->pages.v[k], &page, f);

    *limit = MIN(*limit, first_base(&page.objects, m->start_offset, m->pages.v[k].end_offset));
    tier_page_deinit(&page);
    return status == S3_NO_SUCH_KEY ? S3_OK : status;
}

/* A claim can replace objects with others that have different bounds or records. So a manifest adds
 * only objects that end before those of all later manifests begin (TS12). */
static enum s3_status find_limits(struct tier_bucket *b, const struct tier_chain *chain,
                                  int64_t *limits, struct s3_failure *f)
{
    enum s3_status status = S3_OK;
    int64_t limit = INT64_MAX;

    for (int k = chain->count - 1; k > 0 && status == S3_OK; k--) {
        struct tier_manifest m = {.topic = NULL};

        limits[k] = limit;
        status = tier_bucket_manifest(b, &chain->place, chain->names[k], &m, f);
        if (status == S3_OK)
            status = lower_limit(b, &m, &limit, f);
        tier_manifest_deinit(&m);
    }
    limits[0] = limit;
    return status;
}

enum s3_status tier_chain_walk(struct tier_bucket *b, const struct tier_chain *chain,
                               tier_chain_visitor *visit, void *ctx, struct tier_manifest *out,
                               struct s3_failure *f)
{
    struct join j = {.bucket = b, .visit = visit, .ctx = ctx};
    int64_t limits[ARRAY_COUNT(chain->names)] = {0};
    enum s3_status status = find_limits(b, chain, limits, f);

    *out = (struct tier_manifest){.topic = NULL};
    for (int k = 0; k < chain->count && status == S3_OK; k++) {
        tier_manifest_deinit(out);
        status = tier_bucket_manifest(b, &chain->place, chain->names[k], out, f);
        j.limit = limits[k];
        if (k == 0)
            j.start_offset = out->start_offset;
        if (status == S3_OK)
            status = add_manifest(&j, out, f);
    }
    leader_epochs_deinit(&out->epochs);
    out->epochs = j.epochs;
    if (status != S3_OK) {
        tier_manifest_deinit(out);
        return status;
    }
    skip_to(&j, out->end_offset);
    out->start_offset = j.start_offset;
    out->size_bytes = j.size_bytes;
    out->gap_offset = j.gap_offset;
    out->gap_end_offset = j.gap_end_offset;
    free(out->pages.v);
    free(out->objects.v);
    out->pages = out->objects = (struct tier_entries){NULL, 0};
    return S3_OK;
}

/* No data object has the name of a missing page. So a read of its offsets fails as that of a
 * missing object does, and no consumer skips them (TS10). */
static void collect(void *ctx, const struct tier_entry *object)
{
    struct tier_entries *objects = ctx;
    struct tier_entry e = *object;

    e.footer_bytes = MAX(e.footer_bytes, 1);
    if (objects->count <= TIER_CHAIN_OBJECTS_MAX)
        tier_entries_add(objects, &e);
}

enum s3_status tier_chain_read(struct tier_bucket *b, const struct tier_chain *chain,
                               struct tier_manifest *out, struct s3_failure *f)
{
    if (chain->count == 1 || MUTANT(434))
        return tier_bucket_manifest(b, &chain->place, chain->names[chain->count - 1], out, f);

    struct tier_entries objects = {NULL, 0};
    enum s3_status status = tier_chain_walk(b, chain, collect, &objects, out, f);

    out->objects = objects;
    if (status == S3_OK && objects.count > TIER_CHAIN_OBJECTS_MAX)
        status = s3_failure_set(f, S3_TOO_LARGE, "the manifests have more than %d objects",
                                TIER_CHAIN_OBJECTS_MAX);
    if (status != S3_OK)
        tier_manifest_deinit(out);
    return status;
}
