#include "broker/planner/headroom.h"

#include "protocol/base/mutant.h"

/* After a move, the target has this much more free space than the source had before it. HR2: the
 * sum of the two is positive. The second lets brokers on one file system even out. */
#define RELIEF_LEAD_SHARE  0.05
#define EVENING_LEAD_SHARE (-0.01)

/* Even a copy that is urgent leaves space for the expected writes, up to this part of the disk. */
#define URGENT_GROWTH_PERCENT 5

_Static_assert(SPACE_AMPLE_PERCENT > SPACE_LOW_PERCENT + SPACE_GROWTH_PERCENT, "HR2");

static int64_t bytes_of(const struct headroom *h, double share)
{
    return (int64_t)((double)h->node->space.capacity_bytes * share);
}

/* The writes of the horizon. */
static int64_t expected_bytes(const struct headroom *h, int64_t rate)
{
    return (int64_t)MIN((double)rate * (double)h->horizon_seconds,
                        (double)h->node->space.capacity_bytes);
}

static int64_t write_rate(const struct headroom *h)
{
    return h->node->write_rate + h->arriving_rate;
}

/* ---- when all moves have ended ---- */

static struct space_account final_account(const struct headroom *h, enum headroom_need need)
{
    const struct layout_node *n = h->node;
    int64_t room = need == NEED_TO_KEEP_LAST_COPIES ? space_for_copies(&n->space)
                                                    : space_for_clients(&n->space);

    return (struct space_account){.capacity_bytes = n->space.capacity_bytes,
                                  .free_bytes =
                                      room + n->spare_bytes + h->leaving_bytes - h->arriving_bytes};
}

double headroom_share(const struct headroom *h)
{
    struct space_account a = final_account(h, NEED_TO_KEEP_LAST_COPIES);

    if (!space_is_known(&a))
        return 1;
    return a.free_bytes < 0 ? 0 : MIN((double)a.free_bytes / (double)a.capacity_bytes, 1.0);
}

int64_t headroom_shortfall_bytes(const struct headroom *h, enum headroom_need need)
{
    struct space_account a = final_account(h, need);
    int64_t growth =
        expected_bytes(h, need == NEED_TO_TAKE_GROWTH ? h->growth_rate : write_rate(h));

    return space_is_known(&a) ? MAX(-space_before_relief(&a, growth), (int64_t)0) : 0;
}

struct runway headroom_runway(const struct headroom *h, struct runway limit)
{
    double room = (double)MAX(final_account(h, NEED_TO_TAKE_WRITES).free_bytes, (int64_t)0);

    if (!space_is_known(&h->node->space))
        return limit;
    if (h->growth_rate > 0)
        limit.seconds = MIN(limit.seconds, room / (double)h->growth_rate);
    if (h->held_bytes > 0)
        limit.growth = MIN(limit.growth, room / (double)h->held_bytes);
    return limit;
}

/* ---- new replicas ---- */

/* `bytes` is what the node could take now. A replica must also fit on one of its disks. */
static int64_t after_arrivals(const struct headroom *h, int64_t bytes)
{
    const struct layout_node *n = h->node;

    if (!space_is_known(&n->space))
        return INT64_MAX;
    bytes -= h->arriving_bytes; /* HR1 */
    return space_is_known(&n->roomiest) ? MIN(bytes, space_for_copies(&n->roomiest)) : bytes;
}

static int64_t leaving_free(const struct headroom *h, int64_t kept_bytes)
{
    return after_arrivals(h, space_for_copies(&h->node->space) - kept_bytes);
}

int64_t headroom_at_most(const struct headroom *h)
{
    return leaving_free(h, 0);
}

int64_t headroom_safely(const struct headroom *h, const struct layout_partition *p)
{
    const struct space_account *a = &h->node->space;
    int64_t growth = expected_bytes(h, write_rate(h) + p->write_rate);

    return leaving_free(h, space_margin(a) + MIN(growth, space_percent(a, URGENT_GROWTH_PERCENT)));
}

int64_t headroom_for_runway(const struct headroom *h, const struct layout_partition *p,
                            struct runway least)
{
    const struct layout_node *n = h->node;

    if (!space_is_known(&n->space))
        return INT64_MAX;

    double room = (double)(space_for_copies(&n->space) - h->arriving_bytes);
    double by_rate = room - least.seconds * (double)(h->growth_rate + layout_growth_rate(p));
    double by_size = (room - least.growth * (double)h->held_bytes) / (1 + least.growth);
    int64_t growth = expected_bytes(h, write_rate(h) + p->write_rate);
    int64_t bytes = after_arrivals(h, space_before_relief(&n->space, growth));

    if (space_is_known(&n->roomiest))
        bytes = MIN(bytes, headroom_of_disk(&n->roomiest, false, false));
    return MUTANT(661) ? bytes : MIN(bytes, (int64_t)MAX(MIN(by_rate, by_size), -1.0));
}

int64_t headroom_amply(const struct headroom *h)
{
    return after_arrivals(h, space_before_ample(&h->node->space));
}

int64_t headroom_for_relief(const struct headroom *h, const struct headroom *from)
{
    double share = MAX(headroom_share(from) + RELIEF_LEAD_SHARE, SPACE_LOW_PERCENT / 100.0);

    return space_is_known(&h->node->space) ? leaving_free(h, bytes_of(h, share)) : -1;
}

int64_t headroom_for_evening(const struct headroom *h, const struct headroom *from)
{
    return MAX(headroom_amply(h),
               leaving_free(h, bytes_of(h, headroom_share(from) + EVENING_LEAD_SHARE)));
}

int64_t headroom_of_disk(const struct space_account *disk, bool is_under_min_isr, bool is_running)
{
    int64_t bytes = is_under_min_isr ? space_before_margin(disk) : space_before_relief(disk, 0);

    return bytes + (is_running ? space_margin(disk) / 2 : 0);
}
