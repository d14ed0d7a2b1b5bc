#include "storage/tools/last_values.h"

#include <stdlib.h>

#include "protocol/base/hmap.h"

/* Of one decompressed record. A larger one counts as unparsable. */
#define RECORD_BYTES_MAX ((size_t)128 << 20)
#define HASH_BITS        64

struct key_entry {
    struct hmap_node node; /* its hash stands for the key */
    int64_t offsets[2];    /* of the last value in each replica, or -1 */
    uint64_t value_hashes[2];
};

struct last_values {
    struct hmap keys;
    size_t keys_max;
    int share_bits; /* a key is kept if this many of the highest bits of its hash are 0 */
};

struct last_values *last_values_new(size_t keys_max)
{
    struct last_values *v = xcalloc(1, sizeof *v);

    hmap_init(&v->keys, 0);
    v->keys_max = keys_max;
    return v;
}

void last_values_free(struct last_values *v)
{
    struct hmap_node *n;

    while ((n = hmap_pop(&v->keys)) != NULL)
        free(CONTAINER_OF(n, struct key_entry, node));
    hmap_deinit(&v->keys);
    free(v);
}

static bool is_in_share(const struct last_values *v, uint64_t hash)
{
    return v->share_bits == 0 || hash >> (HASH_BITS - v->share_bits) == 0;
}

static void halve_share(struct last_values *v)
{
    struct hmap_node *next;

    v->share_bits++;
    for (struct hmap_node *n = hmap_begin(&v->keys); n != NULL; n = next) {
        next = hmap_after(&v->keys, n);
        if (is_in_share(v, n->hash))
            continue;
        hmap_remove(&v->keys, n);
        free(CONTAINER_OF(n, struct key_entry, node));
    }
}

static void add_record(struct last_values *v, int side, const struct record *r)
{
    uint64_t hash = hash_bytes(0, r->key.ptr, (size_t)r->key.len);

    if (!is_in_share(v, hash))
        return;

    struct hmap_node *n = hmap_first_with_hash(&v->keys, hash);
    struct key_entry *e = n != NULL ? CONTAINER_OF(n, struct key_entry, node) : xmalloc(sizeof *e);

    if (n == NULL) {
        *e = (struct key_entry){.offsets = {-1, -1}};
        hmap_insert(&v->keys, &e->node, hash);
    }
    e->offsets[side] = r->value.len < 0 ? -1 : r->offset;
    e->value_hashes[side] =
        r->value.len < 0 ? 0 : hash_bytes(0, r->value.ptr, (size_t)r->value.len);
    while (v->keys.count > v->keys_max && v->share_bits < HASH_BITS - 1)
        halve_share(v);
}

bool last_values_add(struct last_values *v, int side, const struct record_batch *b, int64_t from,
                     int64_t to)
{
    struct record_iterator it;
    struct record r;
    enum err e;

    if (record_iterator_init(&it, b, RECORDS_WHOLE, NULL, SIZE_MAX) != ERR_NONE)
        return false;
    it.record_bytes_max = RECORD_BYTES_MAX;
    while ((e = record_iterator_next(&it, &r)) == ERR_NONE)
        if (r.key.len >= 0 && r.offset >= from && r.offset < to)
            add_record(v, side, &r);
    record_iterator_deinit(&it);
    return e == ERR_NOT_FOUND;
}

/* -1 is the largest value when it is unsigned. */
static uint64_t lowest_offset(const int64_t offsets[2])
{
    return MIN((uint64_t)offsets[0], (uint64_t)offsets[1]);
}

struct last_values_result last_values_compare(const struct last_values *v)
{
    struct last_values_result result = {.share = UINT64_C(1) << v->share_bits, .offsets = {-1, -1}};

    for (struct hmap_node *n = hmap_begin(&v->keys); n != NULL; n = hmap_after(&v->keys, n)) {
        const struct key_entry *e = CONTAINER_OF(n, struct key_entry, node);

        if (e->offsets[0] == e->offsets[1] && e->value_hashes[0] == e->value_hashes[1])
            continue;
        result.differing++;
        if (lowest_offset(e->offsets) < lowest_offset(result.offsets)) {
            result.offsets[0] = e->offsets[0];
            result.offsets[1] = e->offsets[1];
        }
    }
    return result;
}
