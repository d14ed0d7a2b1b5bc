#include "tests/sim/checkers/watch_time.h"

#include <stdlib.h>

#include "raft-meta/groups/group.h"

/* Without faults, a command is applied and seen by the watch within this time. */
#define DELAY_MS    1000
#define UNHARMED_NS SIM_S(10)

static int64_t now_ms(const struct run *r)
{
    return (int64_t)(sim_now(r->sim) / 1000000);
}

static bool was_unharmed(const struct run *r, uint64_t at_ns)
{
    return at_ns > r->harmed_ns && at_ns - r->harmed_ns > UNHARMED_NS && !r->stopping;
}

static void check_groups(const struct time_watch *t, struct run *r, const struct image *newest)
{
    for (const struct group_image *g = group_table_next(image_groups(newest), STR_NULL); g != NULL;
         g = group_table_next(image_groups(newest), group_image_id(g))) {
        const struct group_image *old = group_table_find(image_groups(t->last), group_image_id(g));
        struct group_summary is, was = {.state_ms = -1};

        if (old != NULL)
            (void)group_stored_summary(old, &was);
        if (!group_stored_summary(g, &is) || is.state_ms == was.state_ms)
            continue;
        sim_count(r->sim, "time of a group's state checked");
        if (llabs(image_time_ms(newest) - is.state_ms) > DELAY_MS)
            sim_violation(r->sim, "H40", "group %.*s was stored with a time that is %lld ms off",
                          STR_ARG(group_image_id(g)),
                          (long long)(is.state_ms - image_time_ms(newest)));
    }
}

static void check_new_command(struct time_watch *t, struct run *r, const struct image *newest)
{
    int64_t lead_ms = image_time_ms(newest) - now_ms(r);
    /* Only then is the command known to be recent. */
    bool is_recent = was_unharmed(r, t->last_ns) && sim_now(r->sim) - t->last_ns < SIM_MS(200);

    if (t->lead_ns != 0 && lead_ms > t->lead_ms + DELAY_MS)
        sim_violation(r->sim, "H40", "cluster time has gained %lld ms on the real time",
                      (long long)(lead_ms - t->lead_ms));
    if (!is_recent)
        return;
    if (t->lead_ns != 0 && was_unharmed(r, t->lead_ns)) {
        sim_count(r->sim, "cluster time checked");
        if (lead_ms < t->lead_ms - DELAY_MS)
            sim_violation(r->sim, "H40", "cluster time has fallen %lld ms behind without a fault",
                          (long long)(t->lead_ms - lead_ms));
    } else {
        /* A fault may have stopped all nodes, and that time is not counted. */
        t->lead_ms = lead_ms;
        t->lead_ns = sim_now(r->sim);
    }
    check_groups(t, r, newest);
}

void time_watch_look(struct time_watch *t, struct run *r, struct image *newest)
{
    if (t->last != NULL && image_index(newest) < image_index(t->last))
        return;
    if (t->last != NULL && image_index(newest) > image_index(t->last))
        check_new_command(t, r, newest);
    if (t->last != NULL)
        image_unref(t->last);
    t->last = image_ref(newest);
    t->last_ns = sim_now(r->sim);
}
