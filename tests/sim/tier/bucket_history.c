#include "tests/sim/tier/bucket_history.h"

#include <inttypes.h>
#include <stdlib.h>
#include <string.h>

#include "storage/tier/tier_object.h"
#include "tests/sim/checkers/excuses.h"
#include "tests/sim/tier/bucket_loans.h"
#include "tests/sim/workloads/client.h"

#define STILL_NEEDED UINT64_MAX
/* The store's clock shows whole seconds. */
#define CLOCK_SLACK_NS SIM_S(1)

struct manifest_writer {
    uint64_t manifest_id;
    int machine;
};

/* One manifest, with the entries of its pages among its objects. */
struct contents {
    struct tier_manifest manifest;
    struct tier_entries objects; /* those that end above the start offset */
};

static struct sim *sim_of(const struct bucket_history *h)
{
    return h->run->sim;
}

/* ---- lookups ---- */

struct bucket_folder *bucket_history_folder(const struct bucket_history *h, const struct uuid *id)
{
    for (int i = 0; i < h->folder_count; i++)
        if (uuid_eq(&h->folders[i]->id, id))
            return h->folders[i];
    return NULL;
}

struct bucket_folder *bucket_history_folder_of(const struct bucket_history *h,
                                               const struct uuid *topic_id)
{
    for (int i = 0; i < h->folder_count; i++)
        if (h->folders[i]->is_in_use && uuid_eq(&h->folders[i]->topic_id, topic_id))
            return h->folders[i];
    for (int i = 0; i < h->loan_count; i++)
        if (h->loans[i]->is_in_use && uuid_eq(&h->loans[i]->topic_id, topic_id))
            return h->loans[i];
    return NULL;
}

const struct record_batch *bucket_partition_batch(const struct bucket_partition *p, int64_t offset)
{
    size_t low = 0, high = p->batch_count;

    while (low < high) {
        size_t middle = low + (high - low) / 2;

        if (record_batch_last_offset(&p->batches[middle]) < offset)
            low = middle + 1;
        else
            high = middle;
    }
    return low < p->batch_count && p->batches[low].base_offset <= offset ? &p->batches[low] : NULL;
}

void bucket_partition_add_version(struct bucket_partition *p, const struct tier_manifest *m)
{
    p->versions = xrealloc(p->versions, (p->version_count + 1) * sizeof *p->versions);
    p->versions[p->version_count++] =
        (struct bucket_version){m->name.generation, m->start_offset, m->end_offset, m->written_ms};
}

int bucket_history_topic(const struct bucket_history *h, const struct bucket_folder *f)
{
    const struct oracle *o = h->run->oracle;

    for (int i = 0; o != NULL && i < oracle_topic_count(o); i++)
        if (oracle_topic_state(o, i) == TOPIC_THERE && uuid_eq(oracle_topic_id(o, i), &f->topic_id))
            return i;
    return -1;
}

static struct needed_key *find_key(const struct bucket_partition *p, const char *key)
{
    for (size_t i = p->key_count; i > 0; i--)
        if (strcmp(p->keys[i - 1].key.text, key) == 0)
            return &p->keys[i - 1];
    return NULL;
}

bool bucket_history_needs(const struct bucket_history *h, const char *key)
{
    struct tier_place place;
    struct tier_name name;
    enum tier_kind kind;

    if (!tier_key_parse(BUCKET_PREFIX, key, &place, &kind, &name))
        return false;

    const struct bucket_folder *f = bucket_history_folder(h, &place.folder);
    const struct needed_key *k =
        f != NULL && f->is_in_use ? find_key(&f->partitions[place.partition], key) : NULL;

    return k != NULL && k->until_ns == STILL_NEEDED;
}

/* ---- reading the bucket ---- */

static struct bytes must_get(const struct bucket_history *h, const struct tier_place *place,
                             enum tier_kind kind, struct tier_name name)
{
    struct tier_key key = tier_key_of(BUCKET_PREFIX, place, kind, name);
    const struct stored_object *o = sim_store_find(h->store, key.text);

    sim_checked(sim_of(h), "TS1");
    if (o == NULL)
        sim_violation(sim_of(h), "TS1", "a committed manifest needs %s, which the bucket lacks",
                      key.text);
    return (struct bytes){o->bytes, (int32_t)o->size};
}

static void read_manifest(const struct bucket_history *h, const struct tier_place *place,
                          struct tier_name name, struct tier_manifest *out)
{
    if (!tier_manifest_decode(must_get(h, place, TIER_MANIFEST, name), out))
        sim_violation(sim_of(h), "TS1", "the manifest %" PRIx64 " cannot be decoded", name.id);
}

static void add_objects(struct contents *c, const struct tier_entries *from)
{
    for (int32_t i = 0; i < from->count; i++)
        if (from->v[i].end_offset > c->manifest.start_offset)
            tier_entries_add(&c->objects, &from->v[i]);
}

static void list_objects(const struct bucket_history *h, struct contents *c)
{
    const struct tier_manifest *m = &c->manifest;

    for (int32_t i = 0; i < m->pages.count; i++) {
        struct tier_page page;

        if (!tier_page_decode(must_get(h, &m->place, TIER_PAGE, m->pages.v[i].name), &page))
            sim_violation(sim_of(h), "TS1", "a page of %s cannot be decoded", m->topic);
        add_objects(c, &page.objects);
        tier_page_deinit(&page);
    }
    add_objects(c, &m->objects);
}

static void contents_deinit(struct contents *c)
{
    tier_manifest_deinit(&c->manifest);
    free(c->objects.v);
}

bool bucket_history_head(const struct bucket_history *h, const struct tier_place *place,
                         struct tier_manifest *out)
{
    const struct stored_object *newest;
    struct tier_place parsed;
    struct tier_name name;
    enum tier_kind kind;

    if (sim_store_range(h->store, tier_key_of_heads(BUCKET_PREFIX, place).text, &newest) == 0)
        return false;
    CHECK(tier_key_parse(BUCKET_PREFIX, newest->key, &parsed, &kind, &name));
    read_manifest(h, place, name, out);
    return true;
}

/* ---- a commit ---- */

/* A record in the bucket survives every fault of the nodes. */
static void show_to_oracle(struct bucket_history *h, const struct bucket_folder *f,
                           const struct bucket_partition *p, struct bytes batches, int64_t end)
{
    int topic = bucket_history_topic(h, f);

    if (topic < 0 || !oracle_is_shared(h->run->oracle, topic))
        return;

    struct client reader = {.run = h->run};
    struct oracle_mark mark =
        oracle_mark(h->run->oracle, topic, p->place.partition, MAX(p->leader, 1));
    struct oracle_fetch fetch = {.topic = topic,
                                 .partition = p->place.partition,
                                 .fetch_offset = (int64_t)load_be64(batches.ptr),
                                 .high_watermark = end};

    if (fetch.fetch_offset == p->batches[0].base_offset)
        oracle_bucket_begins(h->run->oracle, topic, p->place.partition, p->leader,
                             fetch.fetch_offset);
    oracle_tiered(h->run->oracle, topic, p->place.partition, end);
    mark.diverged = false;
    (void)client_check_records(&reader, &mark, &fetch,
                               &(struct records){.ptr = batches.ptr, .len = batches.len});
}

static void take_batch(struct bucket_history *h, const struct bucket_folder *f,
                       struct bucket_partition *p, struct record_batch b, int64_t from)
{
    const struct record_batch *known = bucket_partition_batch(p, MAX(b.base_offset, from));
    size_t size = (size_t)b.size_bytes;

    if (known != NULL &&
        (known->size_bytes != b.size_bytes || memcmp(known->ptr, b.ptr, size) != 0))
        sim_violation(sim_of(h), "TS2", "%s-%d: the bucket's batch at offset %" PRId64 " changes",
                      f->topic, p->place.partition, b.base_offset);
    if (known != NULL)
        return;
    /* After an unclean election, a batch may begin below the end of the one before it. */
    while (p->batch_count > 0 &&
           record_batch_last_offset(&p->batches[p->batch_count - 1]) >= b.base_offset)
        p->batch_count--;
    b.ptr = memcpy(xmalloc(size), b.ptr, size);
    p->batches = xrealloc(p->batches, (p->batch_count + 1) * sizeof *p->batches);
    p->batches[p->batch_count++] = b;
}

static void take_object(struct bucket_history *h, const struct bucket_folder *f,
                        struct bucket_partition *p, const struct tier_entry *e)
{
    struct bytes all = must_get(h, &p->place, TIER_DATA, e->name);
    struct record_batch_iterator it = {all.ptr, (size_t)e->size_bytes};
    struct tier_footer footer;
    struct record_batch b;
    int64_t next = e->base_offset, max_timestamp_ms = -1;

    if (all.len != e->size_bytes + e->footer_bytes ||
        !tier_footer_decode((struct bytes){all.ptr + e->size_bytes, e->footer_bytes}, &footer))
        sim_violation(sim_of(h), "TS1", "%s-%d: the object at offset %" PRId64 " has no footer",
                      f->topic, p->place.partition, e->base_offset);
    if (footer.block_count > 1)
        sim_count(sim_of(h), "tier: object of several blocks");
    tier_footer_deinit(&footer);
    while (record_batch_next(&it, &b) == ERR_NONE) {
        sim_checked(sim_of(h), "TS2");
        if (!record_batch_crc_ok(&b) || b.base_offset > next ||
            (b.base_offset < next && b.ptr != all.ptr))
            break;
        take_batch(h, f, p, b, next);
        next = record_batch_last_offset(&b) + 1;
        max_timestamp_ms = MAX(max_timestamp_ms, b.max_timestamp);
    }
    if (next != e->end_offset || max_timestamp_ms != e->max_timestamp_ms)
        sim_violation(sim_of(h), "TS2",
                      "%s-%d: the object [%" PRId64 ", %" PRId64
                      ") has valid batches up to %" PRId64 ", and the greatest timestamp %" PRId64
                      " instead of %" PRId64,
                      f->topic, p->place.partition, e->base_offset, e->end_offset, next,
                      max_timestamp_ms, e->max_timestamp_ms);
    show_to_oracle(h, f, p, (struct bytes){all.ptr, (int32_t)e->size_bytes}, next);
    sim_count(sim_of(h), "tier: object committed");
}

/* Returns whether no earlier manifest has had the key. */
static bool need(struct bucket_history *h, struct bucket_partition *p, enum tier_kind kind,
                 struct tier_name name)
{
    struct tier_key key = tier_key_of(BUCKET_PREFIX, &p->place, kind, name);
    struct needed_key *k = find_key(p, key.text);

    if (kind != TIER_HEAD)
        (void)must_get(h, &p->place, kind, name);
    if (k != NULL) {
        k->until_ns = STILL_NEEDED;
        k->generation = p->state.generation;
        return false;
    }
    p->keys = xrealloc(p->keys, (p->key_count + 1) * sizeof *p->keys);
    p->keys[p->key_count++] = (struct needed_key){key, STILL_NEEDED, p->state.generation};
    return true;
}

static void drop_keys(struct bucket_history *h, struct bucket_partition *p)
{
    for (size_t i = 0; i < p->key_count; i++)
        p->keys[i].until_ns = MIN(p->keys[i].until_ns, sim_now(sim_of(h)));
}

/* Records may be missing only if they had left a local log before its topic was tiered. */
static void check_cover(struct bucket_history *h, const struct bucket_folder *f,
                        struct bucket_partition *p, const struct contents *c)
{
    const struct tier_manifest *m = &c->manifest;
    int64_t next = MAX(p->state.start_offset, m->start_offset), size = 0;

    if (f->was_local)
        p->gap_end_offset = MAX(p->gap_end_offset, m->gap_end_offset);
    if (excused(sim_of(h), EXCUSE_BUCKET_GAP, p->gap_end_offset > next))
        next = p->gap_end_offset;
    for (int32_t i = 0; i < c->objects.count; i++) {
        size += c->objects.v[i].size_bytes;
        if (c->objects.v[i].base_offset <= next)
            next = MAX(next, c->objects.v[i].end_offset);
    }
    if (next < m->end_offset)
        sim_violation(sim_of(h), "TS2",
                      "%s-%d: no object of generation %" PRIu64 " has offset %" PRId64
                      ", and the tiered end is %" PRId64,
                      f->topic, p->place.partition, m->name.generation, next, m->end_offset);
    if (m->end_offset != p->state.end_offset || m->end_epoch != p->state.end_epoch ||
        m->start_offset > p->state.start_offset || size != p->state.size_bytes)
        sim_violation(sim_of(h), "TS1", "%s-%d: generation %" PRIu64 " differs from the image",
                      f->topic, p->place.partition, m->name.generation);
}

static void take_manifest(struct bucket_history *h, const struct bucket_folder *f,
                          struct bucket_partition *p)
{
    struct tier_name name = {p->state.generation, p->state.manifest_id};
    struct contents c = {.objects = {NULL, 0}};

    sim_trace(sim_of(h), "tier: %s-%d has generation %" PRIu64 " with [%" PRId64 ", %" PRId64 ")",
              f->topic, p->place.partition, name.generation, p->state.start_offset,
              p->state.end_offset);
    drop_keys(h, p);
    if (name.generation == 0)
        return;
    read_manifest(h, &p->place, name, &c.manifest);
    list_objects(h, &c);
    check_cover(h, f, p, &c);
    bucket_partition_add_version(p, &c.manifest);
    (void)need(h, p, TIER_MANIFEST, name);
    (void)need(h, p, TIER_HEAD, name);
    for (int32_t i = 0; i < c.manifest.pages.count; i++)
        if (need(h, p, TIER_PAGE, c.manifest.pages.v[i].name))
            sim_count(sim_of(h), "tier: page committed");
    for (int32_t i = 0; i < c.objects.count; i++)
        if (need(h, p, TIER_DATA, c.objects.v[i].name))
            take_object(h, f, p, &c.objects.v[i]);
    if (c.manifest.open_count > 0)
        sim_count(sim_of(h), "tier: transaction open at the tiered end");
    contents_deinit(&c);
}

/* An image may follow several commands. Their leader is known only if its epoch has not changed. */
static bool has_same_epoch(const struct bucket_history *h, const struct bucket_folder *f,
                           const struct bucket_partition *p, const struct partition_image *now)
{
    const struct topic_image *t =
        h->image != NULL ? image_topic_by_id(h->image, &f->topic_id) : NULL;
    const struct partition_image *before =
        t != NULL ? topic_partition(t, p->place.partition) : NULL;

    return before != NULL && before->leader_epoch == now->leader_epoch;
}

static void check_writer(struct bucket_history *h, const struct bucket_folder *f,
                         const struct bucket_partition *p, const struct partition_image *now)
{
    for (size_t i = 0; i < h->writer_count; i++)
        if (h->writers[i].manifest_id == p->state.manifest_id &&
            h->writers[i].machine != now->leader)
            sim_violation(sim_of(h), "TS1", "%s-%d: node %d leads, and node %d commits a manifest",
                          f->topic, p->place.partition, now->leader, h->writers[i].machine);
}

static void take_partition(struct bucket_history *h, const struct image *i,
                           const struct bucket_folder *f, struct bucket_partition *p, bool is_first)
{
    const struct partition_image *led =
        topic_partition(image_topic_by_id(i, &f->topic_id), p->place.partition);
    struct tier_partition old = p->state;

    p->state = tier_table_partition(image_tiers(i), &f->topic_id, p->place.partition);
    p->leader = led->leader;
    sim_checked(sim_of(h), "TS6");
    if (!is_first && (p->state.start_offset < old.start_offset ||
                      p->state.end_offset < old.end_offset || p->state.generation < old.generation))
        sim_violation(sim_of(h), "TS6",
                      "%s-%d goes back from [%" PRId64 ", %" PRId64 ") to [%" PRId64 ", %" PRId64
                      ")",
                      f->topic, p->place.partition, old.start_offset, old.end_offset,
                      p->state.start_offset, p->state.end_offset);
    if (p->state.start_offset != old.start_offset) {
        p->start_epoch = !is_first && has_same_epoch(h, f, p, led) ? led->leader_epoch : -1;
        sim_count(sim_of(h), "tier: start offset raised");
    }
    if (!is_first && p->state.manifest_id == old.manifest_id)
        return;
    if (!is_first && has_same_epoch(h, f, p, led))
        check_writer(h, f, p, led);
    take_manifest(h, f, p);
}

/* ---- folders ---- */

static struct bucket_folder *add_folder(struct bucket_history *h, const struct tier_topic *t)
{
    struct bucket_folder *f = xcalloc(1, sizeof *f);

    f->id = t->folder;
    f->was_local = h->image != NULL && image_topic_by_id(h->image, &t->topic_id) != NULL;
    for (int32_t k = 0; k < ORACLE_PARTITIONS_MAX; k++)
        f->partitions[k].place = (struct tier_place){f->id, k};
    h->folders =
        xrealloc(h->folders, (size_t)(h->folder_count + 1) * sizeof(struct bucket_folder *));
    h->folders[h->folder_count++] = f;
    return f;
}

/* A restore or a claim continues at the newest head. A later manifest is lost if it has no head. */
static void rewind_to_head(struct bucket_history *h, const struct image *i,
                           const struct bucket_folder *f, struct bucket_partition *p)
{
    struct tier_partition state =
        tier_table_partition(image_tiers(i), &f->topic_id, p->place.partition);
    struct tier_manifest head = {.end_offset = 0};
    int64_t end = bucket_history_head(h, &p->place, &head) ? head.end_offset : 0;

    tier_manifest_deinit(&head);
    if (h->is_recovering && state.end_offset < end)
        sim_violation(sim_of(h), "TS9",
                      "%s-%d: the tiered end is %" PRId64 " after a claim, and a head has %" PRId64,
                      f->topic, p->place.partition, state.end_offset, end);
    while (p->batch_count > 0 && p->batches[p->batch_count - 1].base_offset >= state.end_offset)
        p->batch_count--;
    p->key_count = p->version_count = 0;
}

static void take_topic(struct bucket_history *h, const struct image *i, const struct tier_topic *t)
{
    const struct topic_image *topic = image_topic_by_id(i, &t->topic_id);
    struct bucket_folder *f = bucket_history_folder(h, &t->folder);
    bool returns = f != NULL && (h->is_recovering || !uuid_eq(&f->topic_id, &t->topic_id));

    if (f == NULL)
        f = add_folder(h, t);
    if (f->emptying_ns != 0 && !h->is_recovering)
        sim_violation(sim_of(h), "TS8", "%s uses a folder that was being emptied", f->topic);
    snprintf(f->topic, sizeof f->topic, "%.*s", STR_ARG(topic->name));
    f->topic_id = t->topic_id;
    f->is_in_use = true;
    f->retired_ns = f->emptying_ns = 0;
    /* A recovery may take partitions away. If they are added again, they begin anew. */
    for (int32_t k = topic->partition_count; k < f->partition_count; k++)
        f->partitions[k] = (struct bucket_partition){.place = {f->id, k}, .was_lost = true};
    f->partition_count = topic->partition_count;
    for (int32_t k = 0; k < f->partition_count; k++) {
        if (returns)
            rewind_to_head(h, i, f, &f->partitions[k]);
        take_partition(h, i, f, &f->partitions[k], returns);
    }
}

static bool has_wrong_clocks(const struct plan *p)
{
    return p->disasters > 0 || (p->faults & (1u << FAULT_CLOCK_SKEW | 1u << FAULT_CLOCK_JUMP)) != 0;
}

static void take_retirement(struct bucket_history *h, const struct image *i,
                            struct bucket_folder *f)
{
    const struct tier_retired *r = tier_table_retired(image_tiers(i), &f->id);
    uint64_t now = sim_now(sim_of(h));

    if (f->retired_ns == 0 && r == NULL && h->run->plan.disasters == 0)
        sim_violation(sim_of(h), "TS8", "the folder of %s leaves the image unretired", f->topic);
    if (f->retired_ns == 0)
        f->retired_ns = now;
    if (r == NULL || !r->is_being_emptied || f->emptying_ns != 0)
        return;
    f->emptying_ns = now;
    sim_count(sim_of(h), "tier: folder emptied");
    /* A fault can delay the commit of the retirement, whose time is that of its proposal. */
    if (excused(sim_of(h), EXCUSE_WRONG_CLOCK, has_wrong_clocks(&h->run->plan)) ||
        excused(sim_of(h), EXCUSE_UNDER_FAULTS, !run_was_quiet(h->run, f->retired_ns)))
        return;
    sim_checked(sim_of(h), "TS8");
    if (now + CLOCK_SLACK_NS < f->retired_ns + h->delete_delay_ns)
        sim_violation(sim_of(h), "TS8",
                      "the folder of %s is emptied %" PRIu64 " ms after it retired", f->topic,
                      (now - f->retired_ns) / SIM_MS(1));
}

static void take_tables(struct bucket_history *h, const struct image *i)
{
    const struct tier_table *table = image_tiers(i);

    for (int k = 0; k < h->folder_count; k++)
        h->folders[k]->is_in_use = false;
    for (const struct tier_topic *t = tier_table_topic_next(table, NULL); t != NULL;
         t = tier_table_topic_next(table, &t->topic_id))
        if (!tier_topic_borrows(t))
            take_topic(h, i, t);
    bucket_loans_follow(h, i);
    for (int k = 0; k < h->folder_count; k++)
        if (!h->folders[k]->is_in_use)
            take_retirement(h, i, h->folders[k]);
}

void bucket_history_on_image(struct bucket_history *h, struct image *i)
{
    if (h->image != NULL && image_index(i) <= image_index(h->image))
        return;
    if (!h->is_recovering)
        take_tables(h, i);
    image_unref(h->image);
    h->image = image_ref(i);
}

void bucket_history_on_recovery(struct bucket_history *h)
{
    image_unref(h->image);
    h->image = NULL;
    h->is_recovering = true;
    for (int i = 0; i < h->folder_count; i++)
        for (int32_t k = 0; k < ORACLE_PARTITIONS_MAX; k++)
            h->folders[i]->partitions[k].key_count = 0;
}

void bucket_history_on_claim(struct bucket_history *h)
{
    take_tables(h, h->image);
    h->is_recovering = false;
}

/* ---- a write ---- */

static bool has_name(const struct tier_entries *e, struct tier_name name)
{
    for (int32_t i = 0; i < e->count; i++)
        if (tier_name_eq(e->v[i].name, name))
            return true;
    return false;
}

static bool newest_head_needs(const struct bucket_history *h, const struct tier_place *place,
                              enum tier_kind kind, struct tier_name name)
{
    struct contents c = {.objects = {NULL, 0}};

    if (!bucket_history_head(h, place, &c.manifest))
        return false;
    list_objects(h, &c);

    bool is_needed = kind == TIER_DATA   ? has_name(&c.objects, name)
                     : kind == TIER_PAGE ? has_name(&c.manifest.pages, name)
                                         : tier_name_eq(c.manifest.name, name);

    contents_deinit(&c);
    return is_needed;
}

static void check_delete(struct bucket_history *h, const struct store_write *w,
                         const struct tier_place *place, enum tier_kind kind, struct tier_name name)
{
    const struct bucket_folder *f = bucket_history_folder(h, &place->folder);
    struct sim *s = sim_of(h);
    const struct bucket_folder *loan = bucket_loans_needing(h, w->key);

    sim_checked(s, "TS12");
    if (loan != NULL)
        sim_violation(s, "TS12", "m%d deletes %s, which %s borrows", w->machine, w->key,
                      loan->topic);
    if (f != NULL && f->emptying_ns != 0)
        return;
    if (f == NULL)
        sim_violation(s, "TS8", "m%d deletes %s of an unknown folder", w->machine, w->key);

    const struct needed_key *k = find_key(&f->partitions[place->partition], w->key);

    sim_checked(s, "TS7");
    sim_count(s, k != NULL ? "tier: obsolete key swept" : "tier: orphan swept");
    if ((k != NULL && k->until_ns == STILL_NEEDED) || newest_head_needs(h, place, kind, name))
        sim_violation(s, "TS7", "m%d deletes %s, which %s-%d needs", w->machine, w->key, f->topic,
                      place->partition);
    if (k == NULL || excused(s, EXCUSE_WITH_DISASTERS, h->run->plan.disasters > 0))
        return;
    if (k->generation >=
        tier_table_swept_generation(image_tiers(h->image), &f->id, place->partition))
        sim_violation(s, "TS12", "m%d deletes %s, which a new borrower may need", w->machine,
                      w->key);
    if (sim_now(s) + CLOCK_SLACK_NS < k->until_ns + h->delete_delay_ns)
        sim_violation(s, "TS7",
                      "m%d deletes %s only %" PRIu64 " ms after a manifest has dropped it",
                      w->machine, w->key, (sim_now(s) - k->until_ns) / SIM_MS(1));
}

void bucket_history_on_write(struct bucket_history *h, const struct store_write *w)
{
    const struct stored_object *old = sim_store_find(h->store, w->key);
    struct tier_place place;
    struct tier_name name;
    enum tier_kind kind;

    if (!tier_key_parse(BUCKET_PREFIX, w->key, &place, &kind, &name) ||
        place.partition >= ORACLE_PARTITIONS_MAX)
        sim_violation(sim_of(h), "TS1", "m%d writes the unexpected key %s", w->machine, w->key);
    if (w->is_delete) {
        if (old != NULL)
            check_delete(h, w, &place, kind, name);
        return;
    }
    if (old != NULL &&
        (old->size != (size_t)w->content.len || memcmp(old->bytes, w->content.ptr, old->size) != 0))
        sim_violation(sim_of(h), "TS1", "m%d overwrites %s", w->machine, w->key);
    if (kind != TIER_MANIFEST)
        return;
    h->writers = xrealloc(h->writers, (h->writer_count + 1) * sizeof *h->writers);
    h->writers[h->writer_count++] = (struct manifest_writer){name.id, w->machine};
}
