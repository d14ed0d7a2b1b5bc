/* broker/txn/txn_eviction.c -- see txn_eviction.h. */
#include "broker/txn/txn_eviction.h"

#include <stdlib.h>

#include "protocol/base/hmap.h"
#include "raft-meta/image/txn_family.h"

#define SAMPLE_SIZE   1024
#define PREFIX_BYTES  4
#define LEAST_SHARE   8 /* a class must have one in so many bytes */
#define EVICTED_SHARE 8 /* one in so many of its ids go */
#define SECOND_SERIAL 2

struct sampled {
    const struct txn_image *txn;
    uint64_t class_key;
};

/* A run of the sorted sample. */
struct id_class {
    size_t first, count;
    int64_t bytes;
};

static uint64_t class_key(enum txn_division division, const struct txn_image *x)
{
    uint64_t name = 0;

    if (division == TXN_BY_FAMILY)
        name = txn_family(x->id);
    else if (division == TXN_BY_PREFIX)
        name = hash_bytes(0, x->id.ptr, (size_t)MIN(x->id.len, PREFIX_BYTES));
    return name << 1 | (x->serial <= SECOND_SERIAL ? 1 : 0);
}

static int by_class_and_age(const void *a, const void *b)
{
    const struct sampled *x = a, *y = b;

    if (x->class_key != y->class_key)
        return x->class_key < y->class_key ? -1 : 1;
    return (x->txn->update_ms > y->txn->update_ms) - (x->txn->update_ms < y->txn->update_ms);
}

static struct id_class largest_class(struct sampled *sample, size_t count,
                                     enum txn_division division)
{
    struct id_class largest = {0}, run = {0};

    for (size_t i = 0; i < count; i++)
        sample[i].class_key = class_key(division, sample[i].txn);
    qsort(sample, count, sizeof *sample, by_class_and_age);
    for (size_t i = 0; i < count; i++) {
        if (sample[i].class_key != sample[run.first].class_key)
            run = (struct id_class){.first = i};
        run.count++;
        run.bytes += txn_id_bytes(sample[i].txn);
        if (run.bytes > largest.bytes)
            largest = run;
    }
    return largest;
}

bool txn_eviction_choose(const struct txn_table *t, struct txn_eviction *out, struct str *example)
{
    int64_t total = pmap_count(&t->ids), wanted = MIN(total, SAMPLE_SIZE), bytes = 0;
    struct sampled *sample = xcalloc(SAMPLE_SIZE, sizeof *sample);
    size_t count = 0;

    for (int64_t i = 0; i < wanted; i++) {
        const struct txn_image *x = txn_table_at(t, (int32_t)(i * total / wanted));

        if (!txn_table_is_idle(t, x))
            continue;
        sample[count++].txn = x;
        bytes += txn_id_bytes(x);
    }
    for (int division = TXN_BY_FAMILY; count > 0 && division <= TXN_BY_USE_ALONE; division++) {
        struct id_class largest = largest_class(sample, count, (enum txn_division)division);
        const struct sampled *youngest = &sample[largest.first + largest.count / EVICTED_SHARE];

        *out = (struct txn_eviction){(enum txn_division)division, youngest->class_key,
                                     youngest->txn->update_ms};
        *example = youngest->txn->id;
        if (largest.bytes * LEAST_SHARE >= bytes)
            break;
    }
    free(sample);
    return count > 0;
}

bool txn_eviction_takes(const struct txn_eviction *e, const struct txn_image *x)
{
    return x->update_ms <= e->update_ms && class_key(e->division, x) == e->class_key;
}
