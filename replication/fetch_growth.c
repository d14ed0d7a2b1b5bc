#include "replication/fetch_growth.h"

#include "protocol/base/check.h"

void fetch_growth_on_response(struct fetch_growth *g, const struct fetch_growth_response *r)
{
    int64_t bytes = MAX(g->bytes, r->usual_bytes);
    int64_t left = (int64_t)r->response_bytes_max - r->usual_bytes - r->other_bytes;

    if (g->shortest_ns == 0 || r->took_ns < g->shortest_ns)
        g->shortest_ns = MAX(r->took_ns, UINT64_C(1));
    /* A leader's throttle shows as a late response, or as one without the partition. */
    if (r->lagging_count == 0 || r->took_ns > 4 * g->shortest_ns)
        bytes /= 2;
    else if (r->took_ns <= 2 * g->shortest_ns && r->lagging_bytes / r->lagging_count > bytes / 2)
        bytes *= 2;
    bytes = MIN(bytes, MAX(left, INT64_C(0)) / MAX(r->lagging_count, INT64_C(1)));
    g->bytes = (int32_t)MIN(bytes, (int64_t)r->lagging_bytes_max);
}
