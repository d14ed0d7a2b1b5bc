#include "tests/sim/tier/bucket_loans.h"

#include <stdlib.h>
#include <string.h>

/* Returns false if the bucket lacks the key. Only another cluster's borrower may meet that. */
static bool need(const struct bucket_history *h, const struct bucket_folder *f,
                 struct bucket_partition *p, enum tier_kind kind, struct tier_name name,
                 struct bytes *out)
{
    struct tier_key key = tier_key_of(BUCKET_PREFIX, &p->place, kind, name);
    const struct stored_object *o = sim_store_find(h->store, key.text);

    sim_checked(h->run->sim, "TS12");
    if (o == NULL && !h->is_spare)
        sim_violation(h->run->sim, "TS12", "%s is restored without %s", f->topic, key.text);
    if (o == NULL)
        return false;
    p->keys = xrealloc(p->keys, (p->key_count + 1) * sizeof *p->keys);
    p->keys[p->key_count++] = (struct needed_key){.key = key};
    *out = (struct bytes){o->bytes, (int32_t)o->size};
    return true;
}

static int64_t end_of(const struct bucket_partition *p)
{
    return p->batch_count > 0 ? record_batch_last_offset(&p->batches[p->batch_count - 1]) + 1 : 0;
}

static void take_object(const struct bucket_history *h, const struct bucket_folder *f,
                        struct bucket_partition *p, const struct tier_entry *e)
{
    struct record_batch b;
    struct bytes all;

    /* A restore begins after the oldest objects if they are gone. */
    if (e->end_offset <= MAX(end_of(p), p->state.start_offset) ||
        !need(h, f, p, TIER_DATA, e->name, &all))
        return;
    if (e->base_offset > end_of(p))
        p->gap_end_offset = e->base_offset;
    for (struct record_batch_iterator it = {all.ptr, (size_t)e->size_bytes};
         record_batch_next(&it, &b) == ERR_NONE;) {
        /* After an unclean election, a batch may begin below the end of the one before it. */
        if (end_of(p) > b.base_offset)
            p->gap_end_offset = e->base_offset;
        b.ptr = memcpy(xmalloc((size_t)b.size_bytes), b.ptr, (size_t)b.size_bytes);
        p->batches = xrealloc(p->batches, (p->batch_count + 1) * sizeof *p->batches);
        p->batches[p->batch_count++] = b;
    }
}

/* If objects overlap, that of the later manifest counts. */
static void list_objects(struct tier_entries *all, const struct tier_entries *e, int64_t start)
{
    for (int32_t k = tier_entries_find(e, start); k < e->count; k++) {
        while (all->count > 0 && all->v[all->count - 1].end_offset > e->v[k].base_offset)
            all->count--;
        tier_entries_add(all, &e->v[k]);
    }
}

static void take_manifest(const struct bucket_history *h, const struct bucket_folder *f,
                          struct bucket_partition *p, struct tier_name name,
                          struct tier_entries *objects)
{
    struct tier_manifest m;
    struct tier_page page;
    struct bytes bytes;

    if (name.generation == 0 || !need(h, f, p, TIER_MANIFEST, name, &bytes))
        return;
    CHECK(tier_manifest_decode(bytes, &m));
    for (int32_t k = 0; k < m.pages.count; k++) {
        if (!need(h, f, p, TIER_PAGE, m.pages.v[k].name, &bytes))
            continue;
        CHECK(tier_page_decode(bytes, &page));
        list_objects(objects, &page.objects, m.start_offset);
        tier_page_deinit(&page);
    }
    list_objects(objects, &m.objects, m.start_offset);
    bucket_partition_add_version(p, &m);
    tier_manifest_deinit(&m);
}

static void take_chain(const struct bucket_history *h, const struct tier_topic *t,
                       const struct bucket_folder *f, struct bucket_partition *p)
{
    const struct tier_pin *pins;
    const int32_t count = tier_topic_pins(t, p->place.partition, &pins);
    struct tier_entries objects = {NULL, 0};

    for (int32_t k = 0; k < count; k++)
        take_manifest(h, f, p, (struct tier_name){pins[k].generation, pins[k].manifest_id},
                      &objects);
    take_manifest(h, f, p, (struct tier_name){p->state.generation, p->state.manifest_id}, &objects);
    for (int32_t k = 0; k < objects.count; k++)
        take_object(h, f, p, &objects.v[k]);
    free(objects.v);
    if (end_of(p) < p->state.end_offset)
        p->gap_end_offset = p->state.end_offset;
    if (count > 0)
        sim_count(h->run->sim, "tier: chain of manifests borrowed");
}

static struct bucket_folder *add_loan(struct bucket_history *h, const struct tier_topic *t,
                                      const struct topic_image *topic)
{
    struct bucket_folder *f = xcalloc(1, sizeof *f);

    f->id = t->folder;
    f->topic_id = t->topic_id;
    f->partition_count = topic->partition_count;
    snprintf(f->topic, sizeof f->topic, "%.*s", STR_ARG(topic->name));
    h->loans = xrealloc(h->loans, (size_t)(h->loan_count + 1) * sizeof(struct bucket_folder *));
    h->loans[h->loan_count++] = f;
    return f;
}

static void follow_topic(struct bucket_history *h, const struct image *i,
                         const struct tier_topic *t)
{
    const struct topic_image *topic = image_topic_by_id(i, &t->topic_id);
    struct bucket_folder *f = NULL;

    for (int k = 0; k < h->loan_count; k++)
        if (uuid_eq(&h->loans[k]->topic_id, &t->topic_id))
            f = h->loans[k];

    const bool is_new = f == NULL;

    if (is_new)
        f = add_loan(h, t, topic);
    f->is_in_use = true;
    for (int32_t k = 0; k < f->partition_count; k++) {
        struct bucket_partition *p = &f->partitions[k];
        const struct tier_partition now = tier_table_partition(image_tiers(i), &t->topic_id, k);

        if (is_new || now.manifest_id != p->state.manifest_id ||
            now.start_offset != p->state.start_offset) {
            if (!is_new && t->tenure != TIER_BORROWS_UNTIL_CLAIM)
                sim_violation(h->run->sim, "TS12", "the borrower %s-%d changes", f->topic, k);
            *p = (struct bucket_partition){.place = {f->id, k}, .state = now};
            take_chain(h, t, f, p);
        }
        p->leader = topic_partition(topic, k)->leader;
    }
}

void bucket_loans_follow(struct bucket_history *h, const struct image *i)
{
    const struct tier_table *table = image_tiers(i);

    for (int k = 0; k < h->loan_count; k++)
        h->loans[k]->is_in_use = false;
    for (const struct tier_topic *t = tier_table_topic_next(table, NULL); t != NULL;
         t = tier_table_topic_next(table, &t->topic_id))
        if (tier_topic_borrows(t))
            follow_topic(h, i, t);
}

const struct bucket_folder *bucket_loans_needing(const struct bucket_history *h, const char *key)
{
    for (int k = 0; k < h->loan_count; k++) {
        const struct bucket_folder *f = h->loans[k];

        for (int32_t p = 0; f->is_in_use && p < f->partition_count; p++)
            for (size_t n = 0; n < f->partitions[p].key_count; n++)
                if (strcmp(f->partitions[p].keys[n].key.text, key) == 0)
                    return f;
    }
    return NULL;
}

const struct bucket_folder *bucket_loans_named(const struct bucket_history *h, const char *topic)
{
    for (int k = 0; k < h->loan_count; k++)
        if (h->loans[k]->is_in_use && strcmp(h->loans[k]->topic, topic) == 0)
            return h->loans[k];
    return NULL;
}
