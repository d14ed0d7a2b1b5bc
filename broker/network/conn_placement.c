#include "broker/network/conn_placement.h"

#include "protocol/base/bytes.h"
#include "protocol/base/check.h"
#include "protocol/base/elapsed.h"

/* WP3: packing must be able to save one part in so many of the load. */
#define SAVING_PARTS 50
/* WP4: a growth within this time after a shrinking shows that the load comes in bursts. */
#define SOON_NS UINT64_C(60000000000)
/* WP5: a smaller difference between two workers is noise. */
#define GAP_MIN (LOAD_CORE / 1000)

/* ---- the width ---- */

void conn_placement_init(struct conn_placement *p, int workers, int cores)
{
    *p = (struct conn_placement){.workers = workers,
                                 .cores = MAX(MIN(cores, workers), 1),
                                 .width = 1,
                                 .patience_ns = CONN_PLACEMENT_PATIENCE_NS_MIN};
}

/* WP2, WP3 */
static int needed_width(const struct conn_placement *p, const struct conn_placement_totals *t)
{
    int64_t load_for_all = p->cores * LOAD_CORE / 4;

    if (t->lacks_memory || t->wait_load * SAVING_PARTS < t->load)
        return p->workers;
    if (t->load <= LOAD_LIGHT)
        return 1;
    return (int)MIN((t->load * p->workers + load_for_all - 1) / load_for_all, (int64_t)p->workers);
}

static void grow(struct conn_placement *p, int width, uint64_t now_ns)
{
    if (p->shrunk_ns != 0)
        p->patience_ns = elapsed_ns(now_ns, p->shrunk_ns) < SOON_NS
                             ? MIN(2 * p->patience_ns, CONN_PLACEMENT_PATIENCE_NS_MAX)
                             : CONN_PLACEMENT_PATIENCE_NS_MIN;
    p->shrunk_ns = 0;
    p->width = width;
}

/* WP4 */
static void consider_shrinking(struct conn_placement *p, struct conn_placement_totals t,
                               uint64_t now_ns)
{
    t.load += t.load / 3;

    int width = needed_width(p, &t);

    if (width >= p->width) {
        p->too_wide_since_ns = 0;
    } else if (p->too_wide_since_ns == 0) {
        p->too_wide_since_ns = now_ns;
    } else if (elapsed_ns(now_ns, p->too_wide_since_ns) >= p->patience_ns) {
        p->too_wide_since_ns = 0;
        p->shrunk_ns = now_ns;
        p->width = width;
    }
}

int conn_placement_update(struct conn_placement *p, const struct conn_placement_totals *t,
                          uint64_t now_ns)
{
    if (t->load < LOAD_IDLE) { /* WP6 */
        p->too_wide_since_ns = 0;
        return 0;
    }

    int width = needed_width(p, t);

    if (width > p->width)
        grow(p, width, now_ns);
    consider_shrinking(p, *t, now_ns);
    return p->width;
}

/* ---- connections ---- */

int conn_placement_of_new(const struct conn_placement_worker *workers, int count)
{
    int64_t total = 0;
    int best = 0, best_rank = 3;

    for (int i = 0; i < count; i++)
        total += workers[i].load;
    for (int i = 0; i < count; i++) {
        const struct conn_placement_worker *w = &workers[i];
        bool is_busy = w->load > LOAD_LIGHT && w->load * count > total;
        int rank = w->is_stalled ? 2 : is_busy;

        if (rank < best_rank || (rank == best_rank && w->connections < workers[best].connections)) {
            best = i;
            best_rank = rank;
        }
    }
    return best;
}

int conn_placement_of_busy(const struct conn_placement_worker *workers, int width, int from,
                           int64_t load)
{
    int to = -1;

    for (int i = 0; i < width; i++)
        if (!workers[i].is_stalled && (to < 0 || workers[i].load < workers[to].load))
            to = i;
    if (to < 0)
        return from;
    if (from >= width)
        return to;

    int64_t gap = workers[from].load - workers[to].load;

    /* The first two tests keep noise from moving it, and the last one keeps it from returning. */
    return gap > GAP_MIN && gap > workers[from].load / 3 && load <= gap * 2 / 3 ? to : from;
}
