#include "storage/cleaner/producer_facts.h"

#include <stdlib.h>

static int compare(int64_t a, int64_t b)
{
    return (a > b) - (a < b);
}

static int by_offset(const void *a, const void *b)
{
    return compare(*(const int64_t *)a, *(const int64_t *)b);
}

static int by_producer(const void *a, const void *b)
{
    const struct remembered_producer *x = a, *y = b;

    return compare(x->producer_id, y->producer_id);
}

/* The transactions of one producer do not overlap, so their markers give their order. */
static int by_producer_and_marker(const void *a, const void *b)
{
    const struct completed_transaction *x = a, *y = b;

    return x->producer_id != y->producer_id ? compare(x->producer_id, y->producer_id)
                                            : compare(x->last_offset, y->last_offset);
}

void producer_facts_complete(struct producer_facts *f, const struct producer_state *state)
{
    size_t most = (size_t)producer_state_count(state) + 1;

    f->producers = xcalloc(most, sizeof *f->producers);
    f->batch_offsets = xcalloc(most * PRODUCER_BATCHES_KEPT, sizeof *f->batch_offsets);
    for (const struct producer *p = state->oldest; p != NULL; p = p->newer) {
        f->producers[f->producer_count++] = (struct remembered_producer){p->producer_id, -1};
        for (int i = 0; i < p->batch_count; i++)
            f->batch_offsets[f->batch_count++] = p->batches[i].last_offset;
    }
    qsort(f->producers, f->producer_count, sizeof *f->producers, by_producer);
    qsort(f->batch_offsets, f->batch_count, sizeof *f->batch_offsets, by_offset);
    if (f->aborted.count > 0)
        qsort(f->aborted.v, f->aborted.count, sizeof *f->aborted.v, by_producer_and_marker);
}

void producer_facts_deinit(struct producer_facts *f)
{
    txn_index_deinit(&f->aborted);
    free(f->producers);
    free(f->batch_offsets);
    *f = (struct producer_facts){.producers = NULL};
}

const struct completed_transaction *producer_facts_aborted(const struct producer_facts *f,
                                                           const struct record_batch *b)
{
    struct completed_transaction key = {.producer_id = b->producer_id,
                                        .last_offset = b->base_offset};
    uint32_t low = 0, high = f->aborted.count;

    if (!record_batch_is_transactional(b) && !record_batch_is_control(b))
        return NULL;
    while (low < high) {
        uint32_t middle = low + (high - low) / 2;

        if (by_producer_and_marker(&f->aborted.v[middle], &key) < 0)
            low = middle + 1;
        else
            high = middle;
    }
    if (low == f->aborted.count)
        return NULL;

    const struct completed_transaction *t = &f->aborted.v[low];

    return t->producer_id == b->producer_id && t->first_offset <= b->base_offset ? t : NULL;
}

bool producer_facts_remember_batch(const struct producer_facts *f, const struct record_batch *b)
{
    int64_t offset = record_batch_last_offset(b);

    return record_batch_has_producer_id(b) && f->batch_count > 0 &&
           bsearch(&offset, f->batch_offsets, f->batch_count, sizeof offset, by_offset) != NULL;
}

struct remembered_producer *producer_facts_find(const struct producer_facts *f, int64_t producer_id)
{
    struct remembered_producer key = {.producer_id = producer_id};

    return f->producer_count == 0
               ? NULL
               : bsearch(&key, f->producers, f->producer_count, sizeof key, by_producer);
}
