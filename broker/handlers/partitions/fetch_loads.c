#include "broker/handlers/partitions/fetch_loads.h"

/* A read after a load normally finds everything in memory. Under memory pressure the pages may be
 * gone again. After this many rounds the response is sent anyway, and its stream loads them. */
#define ROUNDS_MAX     3
#define LOAD_BYTES_MIN ((size_t)64 * 1024)

bool fetch_loads_begin(struct fetch_loads *l, const struct request *r, int32_t count)
{
    if (l->rounds == ROUNDS_MAX)
        return false;
    l->rounds++;
    l->next = 0;
    l->end = l->is_partial ? l->end : count;
    l->until_ns = request_now_ns(r) +
                  (r->is_from_follower ? FETCH_LOADS_FOLLOWER_NS : FETCH_LOADS_CONSUMER_NS);
    return true;
}

enum job_class fetch_loads_class(const struct request *r)
{
    return r->is_from_follower ? JOB_CATCH_UP : JOB_READ;
}

void fetch_loads_run(struct fetch_loads *l, struct request *r,
                     bool (*load)(struct request *r, int32_t i))
{
    uint64_t until_ns = request_now_ns(r) + REQUEST_SLICE_NS;

    while (l->next < l->end && !atomic_load(&r->is_orphan)) {
        if (load(r, l->next++) && request_now_ns(r) >= until_ns)
            return;
    }
}

bool fetch_loads_continue(struct fetch_loads *l, const struct request *r)
{
    if (l->next < l->end && (r->conn == NULL || request_now_ns(r) >= l->until_ns)) {
        l->end = l->next;
        l->is_partial = true;
    }
    return l->next < l->end;
}

bool fetch_loads_skips(const struct fetch_loads *l, int32_t i)
{
    return l->is_partial && i >= l->end;
}

enum err fetch_loads_range(struct log *log, int64_t offset, const struct log_read_result *read)
{
    /* Without a position the size is not known yet, and a small load is enough to find it. */
    return log_load(log, offset,
                    read->bytes > 0 ? read->bytes : MAX(read->load_bytes, LOAD_BYTES_MIN));
}
