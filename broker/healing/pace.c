#include "broker/healing/pace.h"

#include "broker/planner/headroom.h"
#include "protocol/base/directory_vitals.h"

#define URGENT_FACTOR 8
#define SLOWDOWN_MAX  16
#define HEALTHY_MS    (DIRECTORY_SLOW_MS / 2)

struct pace_intake pace_intake(const struct healing_survey *s, int32_t node, bool only_urgent)
{
    struct pace_intake sum = {0};

    for (const struct healing_move *m = s->moves; m < s->moves + s->move_count; m++) {
        if (!layout_holds(m->copying, s->layout.nodes[node].id) ||
            (only_urgent && !move_reason_is_urgent((int)m->reason)))
            continue;
        sum.moves++;
        sum.bytes_left +=
            MAX(m->partition->copy_bytes - m->copied_bytes / m->copying.n, (int64_t)0);
        sum.write_rate += m->partition->write_rate;
    }
    return sum;
}

bool pace_admits(const struct healing_survey *s, const struct healing_move *m)
{
    bool is_urgent = move_reason_is_urgent((int)m->reason);

    for (int32_t k = 0; k < m->copying.n; k++) {
        int32_t node = layout_find(&s->layout, m->copying.v[k]);
        struct pace_intake in = pace_intake(s, node, is_urgent);

        if (in.moves >= PACE_MOVES_MAX || in.bytes_left >= PACE_BYTES_MAX)
            return false;
        /* HL6: they may all arrive on one disk. */
        if (pace_intake(s, node, false).bytes_left + m->partition->copy_bytes >
            headroom_of_disk(&s->layout.nodes[node].roomiest,
                             layout_is_under_min_isr(&s->layout, m->partition), false))
            return false;
    }
    return s->move_count < (is_urgent ? HEALING_MOVES_MAX : HEALING_MOVES_MAX / 2);
}

/* What the node's disks can do beside their usual work. A disk that takes many writes and still
 * responds quickly is a fast one. */
static int64_t spare_rate(const struct healing_survey *s, int32_t node, bool is_urgent)
{
    const struct layout_node *n = &s->layout.nodes[node];
    int64_t rate = MAX(PACE_RATE_LEAST * (is_urgent ? URGENT_FACTOR : 1), n->write_rate / 2);

    return rate / (s->has_slow_disk[node]
                       ? SLOWDOWN_MAX
                       : MIN(1 + MAX(s->disk_wait_ms[node], 0) / HEALTHY_MS, SLOWDOWN_MAX));
}

static int32_t copies_from(const struct healing_survey *s, int32_t leader)
{
    int32_t count = 0;

    for (const struct healing_move *m = s->moves; m < s->moves + s->move_count; m++)
        count += m->partition->leader == leader ? m->copying.n : 0;
    return MAX(count, 1);
}

/* Each leader shares its spare rate among the copies that it serves. */
int64_t pace_throttle(const struct healing_survey *s, int32_t node)
{
    struct pace_intake in = pace_intake(s, node, false);
    bool is_urgent = pace_intake(s, node, true).moves > 0;
    int64_t offered = 0;

    if (in.moves == 0)
        return 0;
    for (const struct healing_move *m = s->moves; m < s->moves + s->move_count; m++) {
        int32_t leader = layout_find(&s->layout, m->partition->leader);

        if (layout_holds(m->copying, s->layout.nodes[node].id))
            offered += spare_rate(s, leader >= 0 ? leader : node, is_urgent) /
                       copies_from(s, m->partition->leader);
    }
    return in.write_rate + in.write_rate / 4 + MIN(offered, spare_rate(s, node, is_urgent));
}
