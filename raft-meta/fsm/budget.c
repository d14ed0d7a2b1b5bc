/* raft-meta/fsm/budget.c -- see budget.h. */
#include "raft-meta/fsm/budget.h"

#include "raft-meta/fsm/feature_levels.h"
#include "raft-meta/fsm/snapshot.h"

#define MIB              ((int64_t)1 << 20)
#define HIGHEST_MARK_MIB 960

_Static_assert((HIGHEST_MARK_MIB + 64) * MIB <= (int64_t)SNAPSHOT_BYTES_MAX,
               "nodes need room above the highest mark");

static const struct marks {
    int64_t client_mib, total_mib; /* client_mib 0: client_bytes does not grow */
} marks[] = {
    [BUDGET_NEW_CLIENT_STATE] = {704, 832},
    [BUDGET_TOPICS] = {0, 896},
    [BUDGET_EXISTING_CLIENT_STATE] = {768, HIGHEST_MARK_MIB},
};

int64_t budget_room(const struct image *i, enum budget_growth growth)
{
    const struct marks *m = &marks[growth];
    struct image_usage u = image_usage(i);
    int64_t room = m->total_mib * MIB - usage_total(u);

    return m->client_mib == 0 ? room : MIN(room, m->client_mib * MIB - u.client_bytes);
}

bool budget_allows(const struct image *i, enum budget_growth growth, int64_t bytes)
{
    return bytes <= budget_room(i, growth) || image_feature(i, "fluxmq.version") < BUDGET_LEVEL;
}

bool budget_may_begin(const struct image *i)
{
    return budget_room(i, BUDGET_NEW_CLIENT_STATE) >= 0;
}
