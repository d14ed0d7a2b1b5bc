#include "replication/replica_traffic.h"

#include "replication/replica_internal.h"

static void add(_Atomic uint64_t *counts, enum traffic_kind kind, uint64_t amount)
{
    if (amount > 0)
        atomic_fetch_add_explicit(&counts[kind], amount, memory_order_relaxed);
}

static struct traffic load(const _Atomic uint64_t *counts)
{
    struct traffic t;

    for (int k = 0; k < TRAFFIC_KINDS; k++)
        t.counts[k] = atomic_load_explicit(&counts[k], memory_order_relaxed);
    return t;
}

void replica_traffic_on_append(struct replica *r, size_t bytes, int32_t records)
{
    add(r->traffic, TRAFFIC_BYTES_IN, bytes);
    add(r->traffic, TRAFFIC_RECORDS_IN, (uint64_t)records);
}

void replica_traffic_on_produce(struct replica_manager *m, struct replica *r, bool failed)
{
    _Atomic uint64_t *counts = r != NULL ? r->traffic : m->unattributed_traffic;

    add(counts, TRAFFIC_PRODUCES, 1);
    add(counts, TRAFFIC_FAILED_PRODUCES, failed);
}

void replica_traffic_on_fetch(struct replica_manager *m, struct replica *r, size_t consumer_bytes,
                              bool failed)
{
    _Atomic uint64_t *counts = r != NULL ? r->traffic : m->unattributed_traffic;

    add(counts, TRAFFIC_FETCHES, 1);
    add(counts, TRAFFIC_BYTES_OUT, consumer_bytes);
    add(counts, TRAFFIC_FAILED_FETCHES, failed);
}

struct traffic replica_traffic_collect(struct replica *r, struct traffic *sum)
{
    mutex_lock(&r->lock);

    struct traffic now = load(r->traffic);

    for (int k = 0; k < TRAFFIC_KINDS; k++)
        sum->counts[k] += now.counts[k] - r->collected_traffic.counts[k];
    r->collected_traffic = now;
    mutex_unlock(&r->lock);
    return now;
}

struct traffic replica_traffic_unattributed(const struct replica_manager *m)
{
    return load(m->unattributed_traffic);
}

void replica_traffic_retire(struct replica *r)
{
    struct traffic rest = {0};

    (void)replica_traffic_collect(r, &rest);
    for (int k = 0; k < TRAFFIC_KINDS; k++)
        add(r->manager->unattributed_traffic, (enum traffic_kind)k, rest.counts[k]);
}
