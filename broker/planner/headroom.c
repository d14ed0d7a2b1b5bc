#include "broker/planner/headroom.h"

/* A node needs relief if less than LOW_SHARE would be left after the writes of the horizon. Those
 * count for at most GROWTH_SHARE, because retention usually frees as much as is written. */
#define LOW_SHARE    0.10
#define GROWTH_SHARE 0.15
#define AMPLE_SHARE  0.30 /* HR2: it is above the sum of those two */
/* After a move, the target has this much more free space than the source had before it. HR2: the
 * sum of the two is positive. The second lets brokers on one file system even out. */
#define RELIEF_LEAD_SHARE  0.05
#define EVENING_LEAD_SHARE (-0.01)

#define MARGIN_SHARE     0.05
#define MARGIN_BYTES_MAX ((int64_t)1 << 30)

static bool is_known(const struct headroom *h)
{
    return h->node->free_bytes >= 0 && h->node->capacity_bytes > 0;
}

static int64_t bytes_of(const struct headroom *h, double share)
{
    return (int64_t)((double)h->node->capacity_bytes * share);
}

static int64_t growth_bytes(const struct headroom *h, int64_t more_rate, double share_max)
{
    double rate = (double)(h->node->write_rate + h->arriving_rate + more_rate);

    return (int64_t)MIN(rate * (double)h->horizon_seconds, (double)bytes_of(h, share_max));
}

static int64_t final_free_bytes(const struct headroom *h)
{
    return h->node->free_bytes + h->node->spare_bytes + h->leaving_bytes - h->arriving_bytes;
}

double headroom_share(const struct headroom *h)
{
    if (!is_known(h))
        return 1;

    double share = (double)final_free_bytes(h) / (double)h->node->capacity_bytes;

    return share < 0 ? 0 : MIN(share, 1.0);
}

int64_t headroom_shortfall_bytes(const struct headroom *h)
{
    int64_t needed = bytes_of(h, LOW_SHARE) + growth_bytes(h, 0, GROWTH_SHARE);

    return is_known(h) ? MAX(needed - final_free_bytes(h), (int64_t)0) : 0;
}

static int64_t leaving_free(const struct headroom *h, int64_t kept_bytes)
{
    const struct layout_node *n = h->node;

    if (n->free_bytes < 0)
        return INT64_MAX;

    int64_t bytes = n->free_bytes - h->arriving_bytes - kept_bytes; /* HR1 */

    return n->replica_bytes_max > 0 ? MIN(bytes, n->replica_bytes_max) : bytes;
}

int64_t headroom_at_most(const struct headroom *h)
{
    return leaving_free(h, 0);
}

int64_t headroom_safely(const struct headroom *h, int64_t write_rate)
{
    return leaving_free(h, MIN(bytes_of(h, MARGIN_SHARE), MARGIN_BYTES_MAX) +
                               growth_bytes(h, write_rate, MARGIN_SHARE));
}

int64_t headroom_amply(const struct headroom *h)
{
    return leaving_free(h, bytes_of(h, AMPLE_SHARE));
}

int64_t headroom_for_relief(const struct headroom *h, const struct headroom *from)
{
    double share = MAX(headroom_share(from) + RELIEF_LEAD_SHARE, LOW_SHARE);

    return is_known(h) ? leaving_free(h, bytes_of(h, share)) : -1;
}

int64_t headroom_for_evening(const struct headroom *h, const struct headroom *from)
{
    double share = MIN(headroom_share(from) + EVENING_LEAD_SHARE, AMPLE_SHARE);

    return leaving_free(h, bytes_of(h, share));
}
