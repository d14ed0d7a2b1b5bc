#include "replication/replica_traffic.h"

#include <stdlib.h>

#include "protocol/base/elapsed.h"
#include "replication/replica_internal.h"

#define RESENT_AFTER_NS 500000000u
#define FORGET_SENT_NS  5000000000u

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

/* The lowest offset is kept, so readers at the log's end do not hide one that is stuck. */
bool replica_traffic_is_resent(struct replica *r, int64_t offset, uint64_t now_ns)
{
    struct replica_counts *c = atomic_load_explicit(&r->traffic, memory_order_acquire);
    int64_t kept = atomic_load_explicit(&c->sent_offset, memory_order_relaxed);
    uint64_t sent_ns = atomic_load_explicit(&c->sent_ns, memory_order_relaxed);
    uint64_t age_ns = elapsed_ns(now_ns, sent_ns);
    bool is_resent = sent_ns != 0 && offset == kept && age_ns >= RESENT_AFTER_NS;

    if (is_resent || sent_ns == 0 || offset < kept || age_ns >= FORGET_SENT_NS) {
        atomic_store_explicit(&c->sent_offset, offset, memory_order_relaxed);
        atomic_store_explicit(&c->sent_ns, now_ns, memory_order_relaxed);
    }
    return is_resent;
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
