#include "storage/journal/journal_ring.h"

#include <stdlib.h>

void journal_ring_clear(struct journal_ring *r)
{
    free(r->newest);
    r->newest = NULL;
    r->used_bytes = 0;
    r->count = r->current = 0;
    r->tail = r->next;
}

void journal_ring_extend(struct journal_ring *r, int count)
{
    r->newest = xrealloc(r->newest, (size_t)count * sizeof *r->newest);
    while (r->count < count)
        r->newest[r->count++] = 0;
}

uint64_t journal_ring_file_bytes(const struct journal_ring *r, int count)
{
    return FILE_BLOCK_BYTES + (uint64_t)count * r->extent_bytes;
}

static bool is_free(const struct journal_ring *r, int i, uint64_t tail)
{
    return i != r->current && r->newest[i] < tail;
}

int journal_ring_free_count(const struct journal_ring *r, uint64_t tail)
{
    int count = 0;

    for (int i = 0; i < r->count; i++)
        count += is_free(r, i, tail);
    return count;
}

size_t journal_ring_room(const struct journal_ring *r, bool for_runs)
{
    int free_count = journal_ring_free_count(r, r->tail);
    size_t left = r->extent_bytes - r->used_bytes;

    if (free_count >= 2)
        return r->extent_bytes;
    if (free_count == 1)
        return for_runs ? left : MAX(left, FILE_BLOCK_BYTES);
    return for_runs ? 0 : left - MIN(left, FILE_BLOCK_BYTES);
}

uint64_t journal_ring_place(struct journal_ring *r, size_t size)
{
    CHECK(size > 0 && size % FILE_BLOCK_BYTES == 0 && size <= r->extent_bytes);
    if (r->used_bytes + size > r->extent_bytes) {
        int i = r->current;

        do {
            i = (i + 1) % r->count;
            CHECK(i != r->current); /* JN7 */
        } while (!is_free(r, i, r->tail));
        r->current = i;
        r->used_bytes = 0;
    }
    r->newest[r->current] = r->next++;
    r->used_bytes += size;
    return journal_ring_file_bytes(r, r->current) + r->used_bytes - size;
}
