#include "broker/planner/plan.h"

#include <stdlib.h>

#include "broker/planner/evening.h"
#include "broker/planner/outage.h"

#define VOTERS_ADVISED 3

struct urgency {
    int32_t partition;
    int64_t rank; /* the lowest is first */
};

struct planning {
    struct plan *plan;
    bool elects_demoted; /* the leaders must move, even to a node with a demoted directory */
    const struct layout *layout;
    struct balance b;
    bool *awaited;         /* by partition: the plan waits for its running reassignment */
    bool *elects;          /* by partition */
    struct urgency *order; /* of the steps; NULL: that of the layout */
};

static void begin(struct planning *g, struct plan *out, const struct layout *l)
{
    size_t partitions = (size_t)l->partition_count + 1;

    *out = (struct plan){.layout = l,
                         .steps = xcalloc(partitions, sizeof *out->steps),
                         .nodes = xcalloc((size_t)l->node_count + 1, sizeof *out->nodes)};
    *g = (struct planning){.plan = out,
                           .layout = l,
                           .awaited = xcalloc(partitions, sizeof *g->awaited),
                           .elects = xcalloc(partitions, sizeof *g->elects)};
    balance_init(&g->b, l);
    for (int32_t n = 0; n < l->node_count; n++) {
        out->nodes[n].replicas_before = g->b.replicas.of_node[n];
        out->nodes[n].leaders_before = g->b.leaders.of_node[n];
        out->nodes[n].bytes_before = g->b.replicas.weight[n];
        out->nodes[n].traffic_before = g->b.leaders.weight[n];
    }
}

static void find(struct planning *g, enum plan_problem problem, int32_t node,
                 const struct layout_partition *p)
{
    struct plan_finding *f = &g->plan->findings[problem];

    if (f->count++ == 0) {
        f->node = node;
        f->partition = p;
    }
}

static const struct layout_node *node_of(const struct planning *g, int32_t slot)
{
    return &g->layout->nodes[g->b.slots[slot].node];
}

/* ---- from the working copy to steps ---- */

bool plan_step_copies_to(const struct plan_step *s, int32_t node)
{
    const struct layout_partition *p = s->partition;

    if (s->action != PLAN_MOVE && s->action != PLAN_WAIT)
        return false;
    return layout_holds(p->adding, node) ||
           (!layout_holds(p->replicas, node) && !layout_holds(p->removing, node));
}

static int32_t count_racks(const struct planning *g, struct int32_array replicas)
{
    int32_t count = 0;

    for (int32_t i = 0; i < replicas.n; i++) {
        int32_t rack = g->b.rack[layout_find(g->layout, replicas.v[i])], earlier = 0;

        while (g->b.rack[layout_find(g->layout, replicas.v[earlier])] != rack)
            earlier++;
        count += earlier == i;
    }
    return count;
}

/* A reassignment ends only when all its target replicas are in sync. */
static void account_move(struct planning *g, const struct plan_step *s)
{
    const struct layout_partition *p = s->partition;
    struct plan *plan = g->plan;
    int32_t leader = layout_find(g->layout, p->leader);

    plan->moves++;
    if (leader < 0)
        find(g, PLAN_NO_LEADER, -1, p);
    /* A node without a rack counts as a rack, and fewer replicas need fewer racks. */
    if (count_racks(g, s->replicas) < MIN(count_racks(g, p->replicas), s->replicas.n))
        find(g, PLAN_FEWER_RACKS, -1, p);
    for (int32_t i = 0; i < s->replicas.n; i++) {
        int32_t id = s->replicas.v[i], node = layout_find(g->layout, id);

        if (!g->layout->nodes[node].up)
            find(g, PLAN_REPLICA_DOWN, id, p);
        if (!plan_step_copies_to(s, id))
            continue;
        plan->copies++;
        plan->bytes += p->copy_bytes;
        plan->nodes[node].bytes_in += p->copy_bytes;
        if (leader >= 0)
            plan->nodes[leader].bytes_out += p->copy_bytes;
    }
}

static void add_step(struct planning *g, int32_t partition)
{
    const struct layout_partition *p = &g->layout->partitions[partition];
    int32_t first = g->b.first[partition], count = g->b.first[partition + 1] - first;
    bool reordered = false, moved = count != p->replicas.n;

    for (int32_t i = 0; i < count && !moved; i++) {
        reordered = reordered || node_of(g, first + i)->id != p->replicas.v[i];
        moved = moved || !layout_holds(p->replicas, node_of(g, first + i)->id);
    }

    struct plan_step s = {.partition = p,
                          .reason = g->b.changes[partition].number > 0
                                        ? g->b.changes[partition].reason
                                        : MOVE_FOR_COUNTS,
                          .elects = g->elects[partition] && !node_of(g, first)->maintenance &&
                                    (g->elects_demoted || !node_of(g, first)->demoted)};

    if (moved)
        s.action = PLAN_MOVE;
    else if (g->awaited[partition])
        s.action = PLAN_WAIT;
    else if (reordered)
        s.action = PLAN_REORDER;
    else if (s.elects && p->leader != p->replicas.v[0])
        s.action = PLAN_ELECT;
    else
        return;
    s.replicas.n = count;
    s.replicas.v = xcalloc((size_t)count, sizeof *s.replicas.v);
    for (int32_t i = 0; i < count; i++)
        s.replicas.v[i] = node_of(g, first + i)->id;
    g->plan->steps[g->plan->step_count++] = s;
    if (s.action == PLAN_MOVE || s.action == PLAN_WAIT)
        account_move(g, &s);
}

static int64_t seconds_for(int64_t bytes, int64_t rate)
{
    return rate > 0 ? bytes / rate + (bytes % rate > 0) : -1;
}

static void finish(struct planning *g)
{
    struct plan *plan = g->plan;

    for (int32_t p = 0; p < g->layout->partition_count; p++)
        add_step(g, g->order != NULL ? g->order[p].partition : p);
    plan->seconds = -1;
    for (int32_t n = 0; n < g->layout->node_count; n++) {
        const struct layout_node *node = &g->layout->nodes[n];
        struct plan_node *sum = &plan->nodes[n];

        sum->replicas_after = g->b.replicas.of_node[n];
        sum->leaders_after = g->b.leaders.of_node[n];
        sum->bytes_after = g->b.replicas.weight[n];
        sum->traffic_after = g->b.leaders.weight[n];
        plan->seconds = MAX(plan->seconds, MAX(seconds_for(sum->bytes_in, node->fetch_rate),
                                               seconds_for(sum->bytes_out, node->send_rate)));
        if (space_is_known(&node->space) && sum->bytes_in > space_for_copies(&node->space))
            find(g, PLAN_NO_SPACE, node->id, NULL);
    }
    balance_deinit(&g->b);
    free(g->order);
    free(g->elects);
    free(g->awaited);
}

void plan_deinit(struct plan *p)
{
    for (int32_t i = 0; i < p->step_count; i++)
        free(p->steps[i].replicas.v);
    free(p->nodes);
    free(p->steps);
    *p = (struct plan){0};
}

bool plan_is_refused(const struct plan *p)
{
    for (enum plan_problem problem = 0; plan_problem_refuses(problem); problem++)
        if (p->findings[problem].count > 0)
            return true;
    return false;
}

/* ---- given replicas ---- */

static bool is_in_maintenance(const struct layout *l, int32_t id)
{
    int32_t node = layout_find(l, id);

    return node >= 0 && l->nodes[node].maintenance;
}

static int32_t count_in_service(const struct layout *l, struct int32_array ids)
{
    int32_t count = 0;

    for (int32_t i = 0; i < ids.n; i++)
        count += !is_in_maintenance(l, ids.v[i]);
    return count;
}

/* A node in maintenance was told that it can stop, so no move may make a partition depend on it.
 * When the move ends, all its target replicas are in sync. */
static void check_maintenance(struct planning *g, const struct layout_partition *p,
                              struct int32_array target)
{
    const struct layout *l = g->layout;
    int32_t left = count_in_service(l, target), stopping = -1;

    for (int32_t i = 0; i < target.n; i++) {
        if (!is_in_maintenance(l, target.v[i]))
            continue;
        stopping = target.v[i];
        if (!layout_holds(p->replicas, stopping) || (i == 0 && p->replicas.v[0] != stopping)) {
            find(g, PLAN_IN_MAINTENANCE, stopping, p);
            return;
        }
    }
    if (stopping < 0 || left >= count_in_service(l, p->isr))
        return;
    if (left == 0)
        find(g, PLAN_ONLY_REPLICA, stopping, p);
    else if (left < MIN(l->topics[p->topic].min_isr, target.n))
        find(g, PLAN_UNDER_MIN_ISR, stopping, p);
}

void plan_assign(struct plan *out, const struct layout *l, const struct int32_array *targets)
{
    struct layout after = *l;
    struct planning g;

    begin(&g, out, l);
    after.partitions = xcalloc((size_t)l->partition_count + 1, sizeof *after.partitions);
    for (int32_t p = 0; p < l->partition_count; p++) {
        after.partitions[p] = l->partitions[p];
        if (targets[p].n == 0)
            continue;
        check_maintenance(&g, &l->partitions[p], targets[p]);
        after.partitions[p].replicas = targets[p];
        g.awaited[p] = layout_is_moving(&l->partitions[p]);
        g.elects[p] = targets[p].v[0] != l->partitions[p].replicas.v[0] &&
                      g.b.receives[layout_find(l, targets[p].v[0])];
    }
    balance_deinit(&g.b);
    balance_init(&g.b, &after);
    finish(&g);
    free(after.partitions);
}

/* ---- drain and decommission ---- */

static void check_voters_leave(struct planning *g, struct int32_array leaving)
{
    int32_t going = 0, staying = 0, running = 0;

    for (int32_t n = 0; n < g->layout->node_count; n++) {
        const struct layout_node *node = &g->layout->nodes[n];
        bool stays = node->voter && !layout_holds(leaving, node->id);

        going += node->voter && !stays;
        staying += stays;
        running += stays && node->up && !node->maintenance;
    }
    if (going == 0)
        return;
    if (staying == 0)
        find(g, PLAN_LAST_VOTER, -1, NULL);
    else if (2 * running <= staying)
        find(g, PLAN_NO_MAJORITY, -1, NULL);
    else if (staying < VOTERS_ADVISED)
        find(g, PLAN_FRAGILE_QUORUM, -1, NULL);
}

/* A replica that a running move would remove can stay without a copy. Returns its node, or -1. */
static int32_t node_that_can_stay(const struct planning *g, int32_t slot)
{
    int32_t partition = g->b.slots[slot].partition;
    const struct layout_partition *p = &g->layout->partitions[partition];

    for (int32_t i = 0; layout_holds(p->adding, node_of(g, slot)->id) && i < p->removing.n; i++) {
        int32_t node = layout_find(g->layout, p->removing.v[i]);

        if (node >= 0 && balance_takes_replicas(&g->b, node) &&
            layout_holds(p->isr, p->removing.v[i]) && balance_slot_on(&g->b, partition, node) < 0)
            return node;
    }
    return -1;
}

static void evacuate(struct planning *g, int32_t partition, struct int32_array leaving)
{
    const struct layout_partition *p = &g->layout->partitions[partition];

    for (int32_t i = 0; i < leaving.n; i++)
        g->awaited[partition] = g->awaited[partition] || layout_holds(p->removing, leaving.v[i]);
    for (int32_t s = g->b.first[partition]; s < g->b.first[partition + 1]; s++) {
        if (!layout_holds(leaving, node_of(g, s)->id))
            continue;

        int32_t staying = node_that_can_stay(g, s);
        int32_t node = staying >= 0 ? staying : balance_best_node(&g->b, s);

        if (node < 0) {
            find(g, PLAN_TOO_FEW_NODES, node_of(g, s)->id, p);
            return;
        }
        balance_assign(&g->b, s, node);
        g->b.slots[s].open = staying < 0;
        if (s == g->b.first[partition])
            g->b.open_leader[partition] = true;
    }
    g->elects[partition] = g->b.open_leader[partition] || g->awaited[partition];
}

static void evacuate_all(struct planning *g, struct int32_array nodes, bool uses_demoted)
{
    const struct layout *l = g->layout;

    for (int32_t n = 0; n < l->node_count; n++)
        g->b.receives[n] = g->b.receives[n] && !layout_holds(nodes, l->nodes[n].id) &&
                           (uses_demoted || !l->nodes[n].demoted);
    for (int32_t p = 0; p < l->partition_count; p++)
        evacuate(g, p, nodes);
}

static void try_to_empty(struct plan *out, const struct layout *l, struct int32_array nodes,
                         bool leave, bool uses_demoted)
{
    struct planning g;

    begin(&g, out, l);
    if (leave)
        check_voters_leave(&g, nodes);
    evacuate_all(&g, nodes, uses_demoted);
    balance_racks(&g.b);
    evening_replicas(&g.b);
    evening_leaders(&g.b);
    finish(&g);
}

/* A move to a demoted directory can wait for it, so such a node is the last resort. */
static void plan_empty(struct plan *out, const struct layout *l, struct int32_array nodes,
                       bool leave)
{
    try_to_empty(out, l, nodes, leave, false);
    if (!plan_is_refused(out) && out->findings[PLAN_FEWER_RACKS].count == 0)
        return;
    plan_deinit(out);
    try_to_empty(out, l, nodes, leave, true);
}

void plan_drain(struct plan *out, const struct layout *l, struct int32_array nodes)
{
    plan_empty(out, l, nodes, false);
}

void plan_decommission(struct plan *out, const struct layout *l, struct int32_array nodes)
{
    plan_empty(out, l, nodes, true);
}

/* It leaves out the partitions that take no further space, which makes it quick for one node. */
void plan_replace(struct plan *out, const struct layout *l, struct int32_array nodes)
{
    struct layout part = *l;
    struct planning g;

    part.partitions = xmalloc(((size_t)l->partition_count + 1) * sizeof *part.partitions);
    part.partition_count = 0;
    for (const struct layout_partition *p = l->partitions; p < l->partitions + l->partition_count;
         p++) {
        bool matters = layout_is_moving(p);

        for (int32_t i = 0; i < p->replicas.n && !matters; i++)
            matters = layout_holds(nodes, p->replicas.v[i]);
        if (matters)
            part.partitions[part.partition_count++] = *p;
    }
    begin(&g, out, &part);
    evacuate_all(&g, nodes, true);
    finish(&g);
    for (; out->step_count > 0; out->step_count--)
        free(out->steps[out->step_count - 1].replicas.v);
    for (enum plan_problem problem = 0; problem < PLAN_PROBLEMS; problem++)
        out->findings[problem].partition = NULL;
    out->layout = l;
    free(part.partitions);
}

/* ---- rebalance ---- */

void plan_rebalance(struct plan *out, const struct layout *l, bool leaders_only)
{
    struct planning g;

    begin(&g, out, l);
    for (int32_t n = 0; n < l->node_count; n++)
        g.b.receives[n] = g.b.receives[n] && !l->nodes[n].demoted;
    /* A balance without that node would be undone when it returns. */
    for (int32_t n = 0; n < l->node_count; n++)
        if (!l->nodes[n].up && out->nodes[n].replicas_before > 0)
            find(&g, PLAN_NODE_DOWN, l->nodes[n].id, NULL);
    for (int32_t p = 0; p < l->partition_count && !plan_is_refused(out); p++) {
        const struct layout_partition *at = &l->partitions[p];
        bool open = at->leader >= 0 && !layout_is_moving(at);

        g.awaited[p] = layout_is_moving(at) && !leaders_only;
        g.elects[p] = open || g.awaited[p];
        open = open && !l->topics[at->topic].pinned;
        g.b.open_leader[p] = open;
        for (int32_t s = g.b.first[p]; s < g.b.first[p + 1]; s++)
            g.b.slots[s].open = open && !leaders_only;
    }
    balance_racks(&g.b);
    evening_relieve(&g.b);
    evening_replicas(&g.b);
    evening_leaders(&g.b);
    finish(&g);
}

/* ---- healing ---- */

static int by_urgency(const void *left, const void *right)
{
    const struct urgency *x = left, *y = right;

    if (x->rank != y->rank)
        return x->rank < y->rank ? -1 : 1;
    return x->partition - y->partition;
}

/* PH1 */
static bool is_left_alone(const struct layout *l, const struct layout_partition *p)
{
    return p->frozen || l->topics[p->topic].pinned || layout_is_moving(p);
}

static bool needs_replacing(const struct layout_partition *p, const struct layout_node *n)
{
    return !n->maintenance && (n->gone || layout_holds(p->lost, n->id));
}

static bool is_in_sync(const struct layout_partition *p, const struct layout_node *n)
{
    return n->up && !n->gone && layout_holds(p->isr, n->id) && !layout_holds(p->lost, n->id);
}

/* Returns NULL if there is none to copy from. */
static const struct layout_node *working_leader(const struct layout *l,
                                                const struct layout_partition *p)
{
    int32_t node = layout_find(l, p->leader);

    return node >= 0 && is_in_sync(p, &l->nodes[node]) ? &l->nodes[node] : NULL;
}

/* Whether there are nodes for `needed` new replicas. Otherwise it records why not. */
static bool check_targets(struct planning *g, int32_t partition, int32_t needed, int32_t replaced)
{
    int32_t nodes = 0, with_space = 0;

    for (int32_t n = 0; n < g->layout->node_count && with_space < needed; n++) {
        if (!balance_takes_replicas(&g->b, n) || balance_slot_on(&g->b, partition, n) >= 0)
            continue;
        nodes++;
        with_space += balance_fits(&g->b, partition, n);
    }
    if (with_space < needed)
        find(g, nodes < needed ? PLAN_TOO_FEW_NODES : PLAN_NO_SPACE, replaced,
             &g->layout->partitions[partition]);
    return with_space >= needed;
}

/* A move ends only when all its targets are in sync, so it replaces all such replicas or none. */
static void replace_replicas(struct planning *g, int32_t partition)
{
    const struct layout_partition *p = &g->layout->partitions[partition];
    const struct layout_node *leader = working_leader(g->layout, p), *replaced = NULL;
    int32_t first = g->b.first[partition], end = g->b.first[partition + 1], needed = 0;

    for (int32_t s = first; s < end; s++) {
        const struct layout_node *n = node_of(g, s);

        if (needs_replacing(p, n)) {
            needed++;
            replaced = replaced == NULL || n->gone ? n : replaced;
        }
    }
    if (replaced == NULL || is_left_alone(g->layout, p))
        return;
    g->b.reason = replaced->gone ? MOVE_FOR_GONE_BROKER : MOVE_FOR_LOST_REPLICA;
    if (leader == NULL) {
        find(g, PLAN_NO_LEADER, replaced->id, p);
    } else if (!space_is_known(&leader->space)) {
        find(g, PLAN_REPLICA_DOWN, leader->id, p);
    } else if (check_targets(g, partition, needed, replaced->id)) {
        for (int32_t s = first; s < end; s++)
            if (needs_replacing(p, node_of(g, s)))
                balance_assign(&g->b, s, balance_best_node(&g->b, s));
    }
}

/* PH3. A replica on a full disk may have fallen behind, and can then move if all others stay. */
static void open_for_healing(struct planning *g, int32_t partition)
{
    const struct layout_partition *p = &g->layout->partitions[partition];
    const struct layout_node *leader = working_leader(g->layout, p);
    int32_t first = g->b.first[partition], end = g->b.first[partition + 1], behind = 0;

    if (is_left_alone(g->layout, p) || leader == NULL || !space_is_known(&leader->space) ||
        p->lost.n > 0)
        return;
    for (int32_t s = first; s < end; s++)
        behind += !is_in_sync(p, node_of(g, s));
    g->b.open_leader[partition] = behind == 0;
    for (int32_t s = first; s < end; s++) {
        const struct layout_node *n = node_of(g, s);
        bool is_stuck =
            behind == 1 && !is_in_sync(p, n) &&
            headroom_shortfall_bytes(&g->b.headroom[g->b.slots[s].node], NEED_TO_TAKE_WRITES) > 0;

        g->b.slots[s].open = n->up && !n->maintenance && (behind == 0 || is_stuck);
    }
}

/* Otherwise a balance would be undone when the node returns or reports. */
static bool is_complete(const struct planning *g)
{
    for (int32_t i = 0; i < g->layout->node_count; i++) {
        const struct layout_node *n = &g->layout->nodes[i];

        if (n->maintenance || (n->broker && n->up && !n->cordoned && !space_is_known(&n->space)) ||
            (g->plan->nodes[i].replicas_before > 0 && (!n->up || n->gone)))
            return false;
    }
    return true;
}

/* An operator may be draining a node that a running move takes a replica from. */
static void spare_sources(struct planning *g)
{
    const struct layout *l = g->layout;

    for (int32_t p = 0; p < l->partition_count; p++) {
        for (int32_t i = 0; i < l->partitions[p].removing.n; i++) {
            int32_t node = layout_find(l, l->partitions[p].removing.v[i]);

            if (node >= 0)
                g->b.receives[node] = false;
        }
    }
}

/* Finds the partitions that have two replicas in one rack, and none in another that has a broker.
 */
static void find_narrow(struct planning *g)
{
    const struct layout *l = g->layout;
    const struct balance *b = &g->b;
    int32_t *brokers = xcalloc((size_t)l->node_count + 1, sizeof *brokers), racks = 0;

    for (int32_t n = 0; n < l->node_count; n++) {
        int32_t k = 0;

        while (k < racks && b->rack[brokers[k]] != b->rack[n])
            k++;
        if (k == racks && l->nodes[n].broker && l->nodes[n].up && !l->nodes[n].cordoned)
            brokers[racks++] = n;
    }
    for (int32_t p = 0; p < l->partition_count; p++) {
        bool shares_rack = false;

        for (int32_t s = b->first[p]; s < b->first[p + 1]; s++)
            shares_rack = shares_rack || balance_neighbours(b, s, b->slots[s].node) > 0;
        for (int32_t k = 0; k < racks && shares_rack && !is_left_alone(l, &l->partitions[p]); k++) {
            int32_t first = b->first[p], rack = b->rack[brokers[k]];

            if (b->rack[b->slots[first].node] == rack ||
                balance_neighbours(b, first, brokers[k]) > 0)
                continue;
            find(g, PLAN_NARROW, l->nodes[brokers[k]].id, &l->partitions[p]);
            break;
        }
    }
    free(brokers);
}

static void begin_unattended(struct planning *g, struct plan *out, const struct layout *l)
{
    begin(g, out, l);
    g->b.is_unattended = true;
    for (int32_t n = 0; n < l->node_count; n++) /* PH2 */
        g->b.receives[n] = balance_takes_replicas(&g->b, n) && !l->nodes[n].demoted &&
                           !l->nodes[n].gone && !l->nodes[n].avoided &&
                           space_is_known(&l->nodes[n].space);
}

void plan_heal(struct plan *out, const struct layout *l)
{
    size_t count = (size_t)l->partition_count;
    struct planning g;

    begin_unattended(&g, out, l);
    g.order = xcalloc(count + 1, sizeof *g.order);
    /* The partitions with the fewest copies get the space and the first steps. */
    for (int32_t p = 0; p < l->partition_count; p++) {
        open_for_healing(&g, p);
        g.order[p] = (struct urgency){.partition = p, .rank = l->partitions[p].isr.n};
    }
    qsort(g.order, count, sizeof *g.order, by_urgency);
    for (size_t i = 0; i < count; i++)
        replace_replicas(&g, g.order[i].partition);
    evening_relieve(&g.b);
    for (int32_t n = 0; n < l->node_count; n++)
        if (g.b.replicas.of_node[n] > 0 &&
            headroom_shortfall_bytes(&g.b.headroom[n], NEED_TO_TAKE_WRITES) > 0)
            find(&g, PLAN_DISK_FILLS, l->nodes[n].id, NULL);
    if (is_complete(&g)) {
        spare_sources(&g);
        balance_racks(&g.b);
        evening_replicas(&g.b);
        if (g.b.change_count == 0)
            evening_leaders(&g.b);
    }
    find_narrow(&g);
    for (int32_t p = 0; p < l->partition_count; p++) {
        g.elects[p] = node_of(&g, g.b.first[p])->id != l->partitions[p].replicas.v[0];
        g.order[p] = (struct urgency){.partition = p, .rank = g.b.changes[p].number};
    }
    qsort(g.order, count, sizeof *g.order, by_urgency);
    finish(&g);
}

static void grow(struct planning *g, int32_t partition)
{
    const struct layout_partition *p = &g->layout->partitions[partition];

    open_for_healing(g, partition);

    int32_t node = g->b.open_leader[partition] ? balance_place_further(&g->b, partition) : -1;

    if (node < 0)
        return;

    struct int32_array to = {xcalloc((size_t)p->replicas.n + 1, sizeof *to.v), p->replicas.n + 1};

    memcpy(to.v, p->replicas.v, (size_t)p->replicas.n * sizeof *to.v);
    to.v[p->replicas.n] = g->layout->nodes[node].id;
    g->plan->steps[g->plan->step_count++] = (struct plan_step){
        .action = PLAN_MOVE, .reason = MOVE_FOR_FACTOR, .partition = p, .replicas = to};
}

void plan_grow(struct plan *out, const struct layout *l)
{
    struct planning g;
    int32_t most = 0;

    *out = (struct plan){.layout = l};
    for (const struct layout_partition *p = l->partitions; p < l->partitions + l->partition_count;
         p++)
        if (p->replicas.n < l->topics[p->topic].wanted_factor)
            most = MAX(most, l->topics[p->topic].wanted_factor);
    if (most == 0)
        return;
    begin_unattended(&g, out, l);
    spare_sources(&g);
    g.b.reason = MOVE_FOR_FACTOR;
    for (int32_t have = 1; have < most; have++)
        for (int32_t p = 0; p < l->partition_count; p++)
            if (l->partitions[p].replicas.n == have &&
                have < l->topics[l->partitions[p].topic].wanted_factor)
                grow(&g, p);
    finish(&g);
}

/* ---- maintenance ---- */

static void check_stop(struct planning *g, int32_t id)
{
    const struct layout *l = g->layout;
    struct outage o;

    outage_init(&o, l, (struct int32_array){&id, 1});
    if (l->nodes[layout_find(l, id)].voter && !outage_keeps_quorum(&o))
        find(g, PLAN_NO_MAJORITY, id, NULL);
    for (const struct layout_partition *p = l->partitions; p < l->partitions + l->partition_count;
         p++) {
        enum outage_state state = layout_holds(p->isr, id) ? outage_in_isr(&o, p) : OUTAGE_SERVES;

        if (state != OUTAGE_SERVES)
            find(g, state == OUTAGE_OFFLINE ? PLAN_ONLY_REPLICA : PLAN_UNDER_MIN_ISR, id, p);
    }
}

/* Puts the node last and an in-sync replica first. That spreads the node's leaders evenly. In a
 * cluster that does not store maintenance, it is also what keeps them off the node. */
static void demote(struct planning *g, int32_t partition, int32_t id)
{
    const struct layout_partition *p = &g->layout->partitions[partition];
    int32_t first = g->b.first[partition], last = g->b.first[partition + 1] - 1, heir = -1;

    for (int32_t s = last; s >= first; s--) {
        const struct layout_node *node = node_of(g, s);

        g->b.slots[s].may_lead =
            node->id != id && node->up && !node->maintenance && layout_holds(p->isr, node->id);
        if (g->b.slots[s].may_lead && (heir < 0 || !node->demoted || node_of(g, heir)->demoted))
            heir = s;
        g->b.slots[s].may_lead = g->b.slots[s].may_lead && !node->demoted;
    }
    if (heir < 0)
        return;
    g->elects[partition] = true;
    if (heir == first)
        return;
    g->b.open_leader[partition] = true;
    balance_reorder(&g->b, heir, first);
    for (int32_t s = first; s < last; s++)
        if (node_of(g, s)->id == id)
            balance_reorder(&g->b, s, last);
}

void plan_maintenance(struct plan *out, const struct layout *l, int32_t node)
{
    struct planning g;

    begin(&g, out, l);
    g.elects_demoted = true;
    check_stop(&g, node);
    for (int32_t p = 0; p < l->partition_count; p++) {
        const struct layout_partition *at = &l->partitions[p];

        if (at->leader == node || at->replicas.v[0] == node)
            demote(&g, p, node);
    }
    evening_leaders(&g.b);
    finish(&g);
}

void plan_end_maintenance(struct plan *out, const struct layout *l, int32_t node)
{
    struct planning g;

    begin(&g, out, l);
    if (!l->nodes[layout_find(l, node)].up)
        find(&g, PLAN_NODE_DOWN, node, NULL);
    for (int32_t n = 0; n < l->node_count; n++)
        g.b.receives[n] = g.b.receives[n] && l->nodes[n].id == node;
    for (int32_t p = 0; p < l->partition_count; p++)
        g.b.open_leader[p] = !layout_is_moving(&l->partitions[p]);
    evening_leaders(&g.b);
    for (int32_t p = 0; p < l->partition_count; p++)
        g.elects[p] = g.b.open_leader[p] && node_of(&g, g.b.first[p])->id == node;
    finish(&g);
}
