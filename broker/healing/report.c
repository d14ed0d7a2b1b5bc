#include "broker/healing/report.h"

#include "broker/healing/pace.h"
#include "broker/text/units.h"
#include "broker/text/words.h"

#define PLANNED_LISTED_MAX 20
#define NOTES_MAX          16

void healing_report_begin(struct healing_round *r)
{
    struct peer_healing *out = &r->report;

    codec_init(&peer_healing_desc, out);
    out->mode = (int8_t)r->settings.mode;
    out->notes.v = healing_array(r, NOTES_MAX, sizeof *out->notes.v);
}

static struct peer_healing_move describe(const struct healing_survey *s,
                                         const struct healing_move *m, bool is_running)
{
    int64_t bytes = m->partition->copy_bytes * m->copying.n;

    return (struct peer_healing_move){.topic = s->layout.topics[m->partition->topic].name,
                                      .partition = m->partition->index,
                                      .reason = (int8_t)m->reason,
                                      .is_running = is_running,
                                      .from = m->from,
                                      .to = m->to,
                                      .bytes = bytes,
                                      .copied_bytes = MIN(m->copied_bytes, bytes)};
}

void healing_report_running(struct healing_round *r, const struct healing_survey *s)
{
    struct peer_healing *out = &r->report;

    out->running_moves = s->move_count;
    out->moves.v = healing_array(r, s->move_count + PLANNED_LISTED_MAX, sizeof *out->moves.v);
    for (int32_t k = 0; k < s->move_count; k++)
        out->moves.v[out->moves.n++] = describe(s, &s->moves[k], true);
    out->throttles.v = healing_array(r, s->layout.node_count, sizeof *out->throttles.v);
    for (int32_t n = 0; n < s->layout.node_count; n++) {
        int64_t rate = pace_throttle(s, n);

        if (rate == 0 && s->awaits_leader[n])
            rate = PACE_RATE_LEAST; /* a leader may return before the next round */
        if (rate > 0)
            out->throttles.v[out->throttles.n++] = (struct peer_healing_throttle){
                .node_id = s->layout.nodes[n].id, .bytes_per_second = rate};
    }
}

void healing_report_planned(struct healing_round *r, const struct healing_survey *s,
                            const struct healing_move *m)
{
    struct peer_healing *out = &r->report;
    struct peer_healing_move move = describe(s, m, false);

    out->planned_bytes += move.bytes;
    if (out->planned_moves++ < PLANNED_LISTED_MAX)
        out->moves.v[out->moves.n++] = move;
}

static void note(struct healing_round *r, struct str text)
{
    if (r->report.notes.n < NOTES_MAX)
        r->report.notes.v[r->report.notes.n++] = text;
}

static void note_unreplaced(struct healing_round *r, int32_t count, const char *cause)
{
    if (count > 0)
        note(r, arena_printf(&r->arena, "%d partition%s cannot get a lost replica back, because %s",
                             count, words_plural(count), cause));
}

static int32_t count_pinned_with_loss(const struct layout *l)
{
    int32_t count = 0;

    for (const struct layout_partition *p = l->partitions; p < l->partitions + l->partition_count;
         p++) {
        bool has_loss = p->lost.n > 0;

        if (!l->topics[p->topic].pinned)
            continue;
        for (int32_t k = 0; k < p->replicas.n; k++)
            has_loss = has_loss || l->nodes[layout_find(l, p->replicas.v[k])].gone;
        count += has_loss;
    }
    return count;
}

static void note_node(struct healing_round *r, const struct healing_survey *s, int32_t node,
                      bool has_replicas)
{
    const struct layout_node *n = &s->layout.nodes[node];
    char wait[UNITS_TEXT_SIZE];

    if (n->maintenance)
        note(r,
             arena_printf(&r->arena, "balancing waits, because node %d is in maintenance", n->id));
    else if (n->up && s->disk_wait_ms[node] < 0)
        note(r, arena_printf(&r->arena,
                             "balancing waits, because node %d has not reported its load", n->id));
    else if (n->up && !n->cordoned && !space_is_known(&n->space))
        note(r,
             arena_printf(&r->arena,
                          "balancing waits, because the free space of node %d is unknown", n->id));
    else if (n->up && n->cordoned)
        note(
            r,
            arena_printf(
                &r->arena,
                "node %d gets no replicas, because its log directories are cordoned or have failed",
                n->id));
    else if (n->up && n->avoided)
        note(r,
             arena_printf(&r->arena,
                          "node %d gets no replicas for now, because one on it has stayed out of "
                          "sync; check that it keeps running and reaches the other brokers",
                          n->id));
    else if (!n->up && !n->gone && has_replicas && s->wait == HEALING_GOES_ON)
        note(r, arena_printf(&r->arena,
                             "node %d keeps its replicas until healing has waited %s for it", n->id,
                             units_format_duration(r->settings.broker_timeout_ms, wait)));
    else if (n->gone && n->registered && !has_replicas)
        note(r, arena_printf(&r->arena,
                             "node %d is gone; if it will not return, run `fluxmq node "
                             "decommission %d`",
                             n->id, n->id));
}

static void note_narrow(struct healing_round *r, const struct layout *l,
                        const struct plan_finding *f)
{
    r->report.narrow_partitions = f->count;
    if (f->count == 0)
        return;

    const struct layout_node *n = &l->nodes[layout_find(l, f->node)];

    note(r, arena_printf(&r->arena,
                         "%d partition%s in too few racks, until the rack of node %d can take more "
                         "replicas; add a broker or disk space there",
                         f->count, f->count == 1 ? " stays" : "s stay", n->id));
}

/* Followers that have just restarted look the same, so this waits for their timeout. */
static void note_faulty_leaders(struct healing_round *r, const struct healing_survey *s)
{
    const struct layout *l = &s->layout;
    bool *is_noted = healing_array(r, l->node_count, sizeof *is_noted);

    for (int32_t p = 0; p < l->partition_count; p++) {
        int32_t node = s->overdue[p] > 0 ? layout_find(l, l->partitions[p].leader) : -1;

        if (node < 0 || !s->serves_no_follower[node] || is_noted[node])
            continue;
        is_noted[node] = true;
        note(r, arena_printf(&r->arena,
                             "several followers cannot fetch from node %d, so new ones would not "
                             "help; check its disks and its inter-broker listener",
                             l->nodes[node].id));
    }
}

void healing_report_obstacles(struct healing_round *r, const struct healing_survey *s,
                              const struct plan *plan)
{
    note_unreplaced(r, plan->findings[PLAN_TOO_FEW_NODES].count,
                    "no other broker can take it; add a broker, or lift a cordon");
    note_unreplaced(r, plan->findings[PLAN_NO_SPACE].count, "no other broker has enough space");
    note_unreplaced(r, plan->findings[PLAN_NO_LEADER].count, "there is no leader to copy from");
    note_unreplaced(r, count_pinned_with_loss(&s->layout), "the topic is pinned");
    if (plan->findings[PLAN_DISK_FILLS].count > 0)
        note(r, arena_printf(&r->arena,
                             "the disks of node %d are filling, and no replica can leave them; add "
                             "a broker, unpin a topic or free some space",
                             plan->findings[PLAN_DISK_FILLS].node));
    note_narrow(r, &s->layout, &plan->findings[PLAN_NARROW]);
    if (s->waiting_count > 0)
        note(
            r,
            arena_printf(
                &r->arena,
                "%d further move%s cannot end until a replica that is down or behind has caught up",
                s->waiting_count, words_plural(s->waiting_count)));
    if (s->suspect_count > 0)
        note(r, arena_printf(&r->arena,
                             "%d partition%s cannot move, because a replica is damaged or differs",
                             s->suspect_count, words_plural(s->suspect_count)));
    note_faulty_leaders(r, s);
    if (s->has_operator_move)
        note(r, STR_LIT("balancing waits, because an operator is moving partitions"));
    for (int32_t n = 0; n < s->layout.node_count; n++) {
        note_node(r, s, n, plan->nodes[n].replicas_before > 0);
        r->avoided_brokers += s->layout.nodes[n].up && s->layout.nodes[n].avoided;
    }
}

/* The brokers that the plan would relieve. */
static int32_t count_relieved(struct healing_round *r, const struct plan *plan)
{
    const struct layout *l = plan->layout;
    bool *is_counted = healing_array(r, l->node_count, sizeof *is_counted);
    int32_t count = 0;

    for (const struct plan_step *s = plan->steps; s < plan->steps + plan->step_count; s++) {
        for (int32_t k = 0; s->reason == MOVE_FOR_FULL_DISK && k < s->partition->replicas.n; k++) {
            int32_t id = s->partition->replicas.v[k], node = layout_find(l, id);

            if (!layout_holds(s->replicas, id) && !is_counted[node]) {
                is_counted[node] = true;
                count++;
            }
        }
    }
    return count;
}

void healing_report_unrepaired(struct healing_round *r, const struct healing_survey *s,
                               const struct plan *plan)
{
    const struct layout *l = &s->layout;
    struct peer_healing *out = &r->report;

    for (int32_t p = 0; p < l->partition_count; p++)
        out->unrepaired_replicas += s->overdue[p];
    for (int32_t k = 0; k < plan->step_count && s->wait == HEALING_GOES_ON; k++)
        if (plan->steps[k].action == PLAN_MOVE && plan->steps[k].reason <= MOVE_FOR_LOST_REPLICA)
            out->unrepaired_replicas -= s->overdue[plan->steps[k].partition - l->partitions];
    out->unrelieved_brokers = plan->findings[PLAN_DISK_FILLS].count;
    if (s->wait == HEALING_WAITS)
        out->unrelieved_brokers = MAX(out->unrelieved_brokers, count_relieved(r, plan));
}
