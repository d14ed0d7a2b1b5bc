#include "storage/format/trusted_ranges.h"

#include <stdlib.h>
#include <string.h>

#include "protocol/base/bytes.h"

void trusted_ranges_deinit(struct trusted_ranges *t)
{
    free(t->v);
    t->v = NULL;
    t->count = 0;
}

uint64_t trusted_ranges_end(const struct trusted_ranges *t, uint64_t from)
{
    for (int i = 0; i < t->count && t->v[i].from <= from; i++)
        from = MAX(from, (uint64_t)t->v[i].to);
    return from >= t->tail_from ? UINT64_MAX : from;
}

uint64_t trusted_ranges_next(const struct trusted_ranges *t, uint64_t from)
{
    uint32_t next = t->tail_from;

    for (int i = 0; i < t->count; i++)
        if (t->v[i].to > from)
            next = MIN(next, t->v[i].from);
    return MAX(from, (uint64_t)next);
}

static void drop(struct trusted_ranges *t, int i)
{
    t->count--;
    memmove(t->v + i, t->v + i + 1, (size_t)(t->count - i) * sizeof *t->v);
    if (t->count == 0)
        trusted_ranges_deinit(t);
}

static void drop_smallest(struct trusted_ranges *t)
{
    int smallest = 0;

    for (int i = 1; i < t->count; i++)
        if (t->v[i].to - t->v[i].from < t->v[smallest].to - t->v[smallest].from)
            smallest = i;
    drop(t, smallest);
}

static void insert(struct trusted_ranges *t, struct trusted_range r)
{
    int at = 0;

    if (t->count == TRUSTED_RANGES_MAX)
        drop_smallest(t);
    while (at < t->count && t->v[at].from < r.from)
        at++;
    DCHECK((at == 0 || t->v[at - 1].to <= r.from) && (at == t->count || r.to <= t->v[at].from));
    if (at > 0 && t->v[at - 1].to == r.from && t->v[at - 1].is_old == r.is_old) {
        t->v[at - 1].to = r.to;
        return;
    }
    t->v = xrealloc(t->v, ((size_t)t->count + 1) * sizeof *t->v);
    memmove(t->v + at + 1, t->v + at, (size_t)(t->count++ - at) * sizeof *t->v);
    t->v[at] = r;
}

static void cut_out(struct trusted_ranges *t, uint32_t from, uint32_t to)
{
    for (int i = t->count - 1; i >= 0; i--) {
        struct trusted_range r = t->v[i];

        if (r.from >= to || r.to <= from)
            continue;
        if (r.from < from)
            t->v[i].to = from;
        else if (r.to > to)
            t->v[i].from = to;
        else
            drop(t, i);
        if (r.from < from && r.to > to) {
            insert(t, (struct trusted_range){to, r.to, r.is_old});
            return;
        }
    }
}

void trusted_ranges_add(struct trusted_ranges *t, uint64_t from, uint64_t to)
{
    if (from >= to)
        return;
    CHECK(to <= UINT32_MAX);
    cut_out(t, (uint32_t)from, (uint32_t)to);
    insert(t, (struct trusted_range){(uint32_t)from, (uint32_t)to, false});
}

void trusted_ranges_remove(struct trusted_ranges *t, uint64_t from, uint64_t to)
{
    if (from >= to)
        return;
    CHECK(to <= UINT32_MAX);
    cut_out(t, (uint32_t)from, (uint32_t)to);
    t->tail_from = MAX(t->tail_from, (uint32_t)to);
}

void trusted_ranges_inherit(struct trusted_ranges *t, const struct trusted_ranges *old,
                            uint64_t size_bytes)
{
    t->tail_from = (uint32_t)MIN((uint64_t)old->tail_from, size_bytes);
    t->next_tail_from = (uint32_t)MIN((uint64_t)old->next_tail_from, size_bytes);
    t->ticks = old->ticks;
}

bool trusted_ranges_tick(struct trusted_ranges *t, uint64_t size_bytes)
{
    if (++t->ticks < TRUSTED_PERIOD_TICKS)
        return false;
    t->ticks = 0;
    t->tail_from = MAX(t->tail_from, t->next_tail_from);
    t->next_tail_from = (uint32_t)size_bytes;
    for (int i = t->count - 1; i >= 0; i--) {
        if (t->v[i].is_old)
            drop(t, i);
        else
            t->v[i].is_old = true;
    }
    return true;
}
