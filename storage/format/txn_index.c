#include "storage/format/txn_index.h"

#include <stdlib.h>
#include <string.h>

#include "protocol/base/descriptors.h"
#include "protocol/records/crc32c.h"

void txn_index_deinit(struct txn_index *x)
{
    free(x->v);
    *x = (struct txn_index){.v = NULL};
}

void txn_index_append(struct txn_index *x, const struct completed_transaction *t)
{
    if (x->count == x->capacity) {
        x->capacity = x->capacity == 0 ? 4 : x->capacity * 2;
        x->v = xrealloc(x->v, x->capacity * sizeof *x->v);
    }
    x->v[x->count++] = *t;
}

uint32_t txn_index_count_below(const struct txn_index *x, int64_t offset)
{
    uint32_t low = 0, high = x->count;

    while (low < high) {
        uint32_t middle = low + (high - low) / 2;

        if (x->v[middle].last_offset < offset)
            low = middle + 1;
        else
            high = middle;
    }
    return low;
}

bool txn_index_collect(const struct txn_index *x, int64_t from, int64_t to,
                       struct aborted_transaction **out, size_t *count, size_t *capacity)
{
    for (uint32_t i = txn_index_count_below(x, from); i < x->count; i++) {
        const struct completed_transaction *t = &x->v[i];

        if (t->first_offset < to) {
            if (*count == *capacity) {
                *capacity = *capacity == 0 ? 4 : *capacity * 2;
                *out = xrealloc(*out, *capacity * sizeof **out);
            }
            (*out)[(*count)++] = (struct aborted_transaction){t->producer_id, t->first_offset};
        }
        if (t->last_stable_offset >= to) /* every transaction that began below it had ended */
            return true;
    }
    return false;
}

static void encode_entry(uint8_t *at, const struct completed_transaction *t)
{
    store_be16(at, 0);
    store_be64(at + 2, (uint64_t)t->producer_id);
    store_be64(at + 10, (uint64_t)t->first_offset);
    store_be64(at + 18, (uint64_t)t->last_offset);
    store_be64(at + 26, (uint64_t)t->last_stable_offset);
}

struct txn_index_sum txn_index_sum(const struct txn_index *x, int64_t base_offset, int64_t below)
{
    struct txn_index_sum sum = {base_offset, txn_index_count_below(x, below), 0};
    uint8_t entry[TXN_INDEX_ENTRY_BYTES];

    for (uint32_t i = 0; i < sum.count; i++) {
        encode_entry(entry, &x->v[i]);
        sum.crc = crc32c(sum.crc, entry, sizeof entry);
    }
    return sum;
}

uint8_t *txn_index_encode(const struct txn_index *x, uint32_t first, size_t *size)
{
    *size = (size_t)(x->count - first) * TXN_INDEX_ENTRY_BYTES;

    uint8_t *p = xmalloc(*size + 1), *at = p;

    for (uint32_t i = first; i < x->count; i++, at += TXN_INDEX_ENTRY_BYTES)
        encode_entry(at, &x->v[i]);
    return p;
}

bool txn_index_decode(struct txn_index *x, const uint8_t *p, size_t size, int64_t base_offset)
{
    int64_t last = base_offset - 1;

    for (; size >= TXN_INDEX_ENTRY_BYTES;
         p += TXN_INDEX_ENTRY_BYTES, size -= TXN_INDEX_ENTRY_BYTES) {
        struct completed_transaction t = {
            .producer_id = (int64_t)load_be64(p + 2),
            .first_offset = (int64_t)load_be64(p + 10),
            .last_offset = (int64_t)load_be64(p + 18),
            .last_stable_offset = (int64_t)load_be64(p + 26),
            .aborted = true,
        };

        if (load_be16(p) != 0 || t.producer_id < 0 || t.first_offset < 0 || t.last_offset <= last ||
            t.first_offset > t.last_offset)
            return false;
        /* A power failure can leave zeros, which would abort producer 0 from offset 0 on. */
        if (t.last_offset == 0 && t.last_stable_offset == 0)
            return false;
        last = t.last_offset;
        txn_index_append(x, &t);
    }
    x->stored_count = x->count;
    return size == 0;
}

enum err txn_index_cut(struct env *env, const char *path, uint32_t count, struct errmsg *why)
{
    uint64_t size = (uint64_t)count * TXN_INDEX_ENTRY_BYTES;
    struct file *f;
    enum err e;

    do { /* the records are truncated already, so a failure would take the log offline */
        e = file_open(env, path, 0, &f, why);
    } while (descriptors_awaited(env, e));
    if (e != ERR_NONE)
        return e == ERR_NOT_FOUND ? ERR_NONE : e;
    if (file_size(f) > size) {
        e = file_truncate(f, size, why);
        if (e == ERR_NONE)
            e = file_sync(f, why);
    }
    file_unref(f);
    return e;
}
