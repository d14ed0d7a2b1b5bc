#include "replication/replica_traffic.h"

#include "replication/replica_internal.h"

static void add(struct replica *r, enum traffic_kind kind, uint64_t amount)
{
    if (r != NULL && amount > 0)
        atomic_fetch_add_explicit(&r->traffic[kind], amount, memory_order_relaxed);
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

struct traffic replica_traffic_collect(struct replica *r, struct traffic *sum)
{
    struct traffic now;

    for (int k = 0; k < TRAFFIC_KINDS; k++) {
        now.counts[k] = atomic_load_explicit(&r->traffic[k], memory_order_relaxed);
        sum->counts[k] += now.counts[k] - r->collected_traffic.counts[k];
    }
    r->collected_traffic = now;
    return now;
}
