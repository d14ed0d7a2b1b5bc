#include "broker/cluster/offset_diff.h"

#include <stdlib.h>

#include "protocol/base/hmap.h"

#define KEY_VERSION   1
#define VALUE_VERSION 3
/* A value ends with the commit's wall time, which each node derives from its own clock. This header
 * has the commit's cluster time, which is the same on all nodes. */
#define COMMIT_HEADER   "fluxmq.commit"
#define WALL_TIME_BYTES 8
#define TOPIC_BYTES_MAX 249

/* The last record of a key in the topic, if it is no tombstone. */
struct stored {
    struct text_node by_key;
    uint64_t fingerprint;
    char key[];
};

enum phase { PHASE_COMMITS, PHASE_REMOVALS, PHASE_LEFTOVERS, PHASE_OVER };

/* A place in the committed offsets of one image. */
struct cursor {
    const struct group_image *group;   /* NULL before the first group */
    const struct group_image *sibling; /* the same group in the other image, or NULL */
    struct topic_partition at;
    const struct topic_image *topic;
    struct committed_offset offset;
};

struct offset_diff {
    struct hmap stored;           /* empty after the first pass */
    struct image *before, *after; /* `before` is NULL in the first pass */
    bool has_same_topics;
    int64_t cluster_ms, unix_ms;
    enum phase phase;
    struct cursor cursor;
    struct record_batch_builder batch;
    uint8_t key[2 + 2 + INT16_MAX + 2 + TOPIC_BYTES_MAX + 4];
    uint8_t value[2 + 8 + 4 + 2 + INT16_MAX + WALL_TIME_BYTES];
};

/* ---- records ---- */

static uint8_t *put_string(uint8_t *p, struct str s)
{
    size_t size = (size_t)MIN(MAX(s.len, 0), INT16_MAX);

    store_be16(p, (uint16_t)size);
    if (size > 0)
        memcpy(p + 2, s.ptr, size);
    return p + 2 + size;
}

static struct bytes encode_key(struct offset_diff *d)
{
    const struct cursor *c = &d->cursor;

    CHECK(c->topic->name.len <= TOPIC_BYTES_MAX);
    store_be16(d->key, KEY_VERSION);

    uint8_t *p = put_string(put_string(d->key + 2, group_image_id(c->group)), c->topic->name);

    store_be32(p, (uint32_t)c->at.partition);
    return (struct bytes){d->key, (int32_t)(p + 4 - d->key)};
}

static struct bytes encode_value(struct offset_diff *d)
{
    const struct committed_offset *o = &d->cursor.offset;

    store_be16(d->value, VALUE_VERSION);
    store_be64(d->value + 2, (uint64_t)o->offset);
    store_be32(d->value + 10, (uint32_t)o->leader_epoch);

    uint8_t *p = put_string(d->value + 14, o->metadata);

    store_be64(p, (uint64_t)(d->unix_ms - MAX(d->cluster_ms - o->commit_ms, (int64_t)0)));
    return (struct bytes){d->value, (int32_t)(p + WALL_TIME_BYTES - d->value)};
}

/* Equal for two records of the same commit, whichever node wrote them. */
static uint64_t fingerprint_of(const struct offset_diff *d, struct bytes value, struct bytes commit)
{
    return hash_bytes(hmap_hash(&d->stored, commit.ptr, (size_t)MAX(commit.len, 0)), value.ptr,
                      (size_t)MAX(value.len - WALL_TIME_BYTES, 0));
}

/* ---- what the topic holds ---- */

/* Removes the key from the map. The caller frees the result, which is NULL for an unknown key. */
static struct stored *take_stored(struct offset_diff *d, struct bytes key)
{
    struct text_node *n = hmap_find_text(&d->stored, (struct str){(const char *)key.ptr, key.len});

    if (n == NULL)
        return NULL;
    hmap_remove(&d->stored, &n->node);
    return CONTAINER_OF(n, struct stored, by_key);
}

static void learn_record(struct offset_diff *d, struct record *r)
{
    struct bytes commit = BYTES_NULL;
    struct str name;

    if (r->key.len <= 0)
        return;
    free(take_stored(d, r->key));
    if (r->value.len < 0)
        return;
    if (!record_header_next(&r->headers, &name, &commit))
        commit = BYTES_NULL;

    struct stored *s = xcalloc(1, sizeof *s + (size_t)r->key.len);

    memcpy(s->key, r->key.ptr, (size_t)r->key.len);
    s->fingerprint = fingerprint_of(d, r->value, commit);
    hmap_insert_text(&d->stored, &s->by_key, (struct str){s->key, r->key.len});
}

enum err offset_diff_learn(struct offset_diff *d, const struct record_batch *b)
{
    struct record_iterator it;
    struct record r;
    enum err e = record_iterator_init(&it, b, RECORDS_WHOLE, NULL, 2 * OFFSET_DIFF_BATCH_BYTES);

    if (e != ERR_NONE)
        return e;
    while ((e = record_iterator_next(&it, &r)) == ERR_NONE)
        learn_record(d, &r);
    record_iterator_deinit(&it);
    return e == ERR_NOT_FOUND ? ERR_NONE : e;
}

/* ---- a pass ---- */

/* Moves to the next group that may differ in the other image. Images share unchanged groups. A
 * group whose id does not fit into the key's format is left out. */
static bool next_group(struct offset_diff *d, const struct image *i, const struct image *other)
{
    struct cursor *c = &d->cursor;

    do {
        c->group = group_table_next(image_groups(i),
                                    c->group != NULL ? group_image_id(c->group) : STR_NULL);
        if (c->group == NULL)
            return false;
        c->sibling =
            other != NULL ? group_table_find(image_groups(other), group_image_id(c->group)) : NULL;
    } while ((c->sibling == c->group && d->has_same_topics) ||
             group_image_id(c->group).len > INT16_MAX);
    c->at = TOPIC_PARTITION_FIRST;
    return true;
}

/* At the end it returns false, and leaves the cursor ready for another walk. */
static bool next_offset(struct offset_diff *d, const struct image *i, const struct image *other)
{
    struct cursor *c = &d->cursor;

    for (;;) {
        if (c->group != NULL && group_image_offset_next(c->group, &c->at, &c->offset)) {
            c->topic = image_topic_by_id(i, &c->at.topic);
            if (c->topic != NULL)
                return true;
        } else if (!next_group(d, i, other)) {
            return false;
        }
    }
}

/* The offset that the other image has for the cursor's key. Keys have the topic's name, and a topic
 * that was created again has another id. */
static bool other_offset(const struct cursor *c, const struct image *other,
                         struct committed_offset *out)
{
    const struct topic_image *t = c->sibling != NULL ? image_topic(other, c->topic->name) : NULL;

    return t != NULL &&
           group_image_offset(
               c->sibling, &(struct topic_partition){.topic = t->id, .partition = c->at.partition},
               out);
}

static void add_commit_if_new(struct offset_diff *d)
{
    const struct committed_offset *now = &d->cursor.offset;
    struct committed_offset was;
    uint8_t commit_ms[8];

    if (other_offset(&d->cursor, d->before, &was) && was.offset == now->offset &&
        was.commit_ms == now->commit_ms && was.leader_epoch == now->leader_epoch &&
        str_eq(was.metadata, now->metadata))
        return;
    store_be64(commit_ms, (uint64_t)now->commit_ms);

    struct record_header header = {STR_LIT(COMMIT_HEADER), {commit_ms, sizeof commit_ms}};
    struct bytes key = encode_key(d), value = encode_value(d);
    struct stored *s = take_stored(d, key);

    if (s == NULL || s->fingerprint != fingerprint_of(d, value, header.value))
        record_batch_builder_add(&d->batch, d->unix_ms, key, value, &header, 1);
    free(s);
}

static void add_tombstone(struct offset_diff *d, struct bytes key)
{
    record_batch_builder_add(&d->batch, d->unix_ms, key, BYTES_NULL, NULL, 0);
}

/* Each of these three adds at most one record, and returns false when its phase is over. */

static bool step_commits(struct offset_diff *d)
{
    if (!next_offset(d, d->after, d->before))
        return false;
    add_commit_if_new(d);
    return true;
}

static bool step_removals(struct offset_diff *d)
{
    struct committed_offset ignored;

    if (d->before == NULL || !next_offset(d, d->before, d->after))
        return false;
    if (!other_offset(&d->cursor, d->after, &ignored))
        add_tombstone(d, encode_key(d));
    return true;
}

/* The keys differ from each other, so the order of the hash map does not matter. */
static bool step_leftovers(struct offset_diff *d)
{
    struct hmap_node *n = hmap_pop(&d->stored);

    if (n == NULL)
        return false;

    struct stored *s = CONTAINER_OF(n, struct stored, by_key.node);

    add_tombstone(d, (struct bytes){(const uint8_t *)s->key, s->by_key.text.len});
    free(s);
    return true;
}

void offset_diff_begin(struct offset_diff *d, struct image *i, int64_t cluster_ms, int64_t unix_ms)
{
    CHECK(d->after == NULL);
    d->after = image_ref(i);
    d->cluster_ms = cluster_ms;
    d->unix_ms = unix_ms;
    d->has_same_topics = d->before != NULL && image_topics_index(i) != 0 &&
                         image_topics_index(i) == image_topics_index(d->before);

    bool is_unchanged =
        d->has_same_topics && image_groups(i)->groups.root == image_groups(d->before)->groups.root;

    d->phase = is_unchanged ? PHASE_OVER : PHASE_COMMITS;
}

struct iobuf *offset_diff_next(struct offset_diff *d)
{
    static bool (*const steps[])(struct offset_diff * d) = {[PHASE_COMMITS] = step_commits,
                                                            [PHASE_REMOVALS] = step_removals,
                                                            [PHASE_LEFTOVERS] = step_leftovers};
    struct iobuf *batch = NULL;

    while (d->phase != PHASE_OVER && d->batch.records_size < OFFSET_DIFF_BATCH_BYTES) {
        if (!steps[d->phase](d))
            d->phase++;
    }
    if (d->batch.record_count > 0) {
        CHECK(record_batch_builder_finish(&d->batch, &batch) == ERR_NONE); /* not compressed */
        return batch;
    }
    if (d->before != NULL)
        image_unref(d->before);
    d->before = d->after;
    d->after = NULL;
    return NULL;
}

struct offset_diff *offset_diff_new(uint64_t seed)
{
    struct offset_diff *d = xcalloc(1, sizeof *d);

    hmap_init(&d->stored, seed);
    record_batch_builder_init(&d->batch, 0);
    return d;
}

void offset_diff_free(struct offset_diff *d)
{
    if (d == NULL)
        return;
    for (struct hmap_node *n; (n = hmap_pop(&d->stored)) != NULL;)
        free(CONTAINER_OF(n, struct stored, by_key.node));
    hmap_deinit(&d->stored);
    if (d->before != NULL)
        image_unref(d->before);
    if (d->after != NULL)
        image_unref(d->after);
    record_batch_builder_deinit(&d->batch);
    free(d);
}
