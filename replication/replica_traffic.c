#include "replication/replica_traffic.h"

#include <stdlib.h>

#include "replication/replica_internal.h"

__attribute__((cold, noinline)) static struct replica_counts *allocate_counts(struct replica *r)
{
    struct replica_counts *fresh = xcalloc(1, sizeof *fresh), *first = NULL;

    if (atomic_compare_exchange_strong(&r->traffic, &first, fresh))
        return fresh;
    free(fresh);
    return first;
}

static inline void add(struct replica *r, enum traffic_kind kind, uint64_t amount)
{
    if (r == NULL || amount == 0)
        return;

    struct replica_counts *c = atomic_load_explicit(&r->traffic, memory_order_acquire);

    if (c == NULL)
        c = allocate_counts(r);
    atomic_fetch_add_explicit(&c->counts[kind], amount, memory_order_relaxed);
}

void replica_count_fetches(struct replica *r, uint64_t count)
{
    add(r, TRAFFIC_FETCHES, count);
}

void replica_traffic_on_append(struct replica *r, size_t bytes, int32_t records)
{
    add(r, TRAFFIC_BYTES_IN, bytes);
    add(r, TRAFFIC_RECORDS_IN, (uint64_t)records);
}

void replica_traffic_on_produce(struct replica *r, bool failed)
{
    add(r, TRAFFIC_PRODUCES, 1);
    add(r, TRAFFIC_FAILED_PRODUCES, failed);
}

void replica_traffic_on_fetch(struct replica *r, size_t consumer_bytes, bool failed)
{
    add(r, TRAFFIC_FETCHES, 1);
    add(r, TRAFFIC_BYTES_OUT, consumer_bytes);
    add(r, TRAFFIC_FAILED_FETCHES, failed);
}

uint64_t replica_traffic_total(struct replica *r, enum traffic_kind kind)
{
    struct replica_counts *c = atomic_load_explicit(&r->traffic, memory_order_acquire);

    return c != NULL ? atomic_load_explicit(&c->counts[kind], memory_order_relaxed) : 0;
}

struct traffic replica_traffic_collect(struct replica *r, struct traffic *sum)
{
    struct replica_counts *c = atomic_load_explicit(&r->traffic, memory_order_acquire);
    struct traffic now = {{0}};

    if (c == NULL)
        return now;
    for (int k = 0; k < TRAFFIC_KINDS; k++) {
        now.counts[k] = atomic_load_explicit(&c->counts[k], memory_order_relaxed);
        sum->counts[k] += now.counts[k] - c->collected.counts[k];
    }
    c->collected = now;
    return now;
}
