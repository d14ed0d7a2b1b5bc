#include "broker/healing/round.h"

#include "broker/healing/pace.h"
#include "broker/healing/report.h"
#include "protocol/wire/own_tags.h"
#include "raft-meta/fsm/command.h"

/* With more topics in one command, the timeline would summarize them and omit the reason. */
#define ITEMS_MAX 64

/* ---- input ---- */

void healing_round_init(struct healing_round *r, struct image *i, const struct healing_settings *s,
                        int64_t now_ms)
{
    *r = (struct healing_round){.image = i, .settings = *s, .now_ms = now_ms};
    arena_init(&r->arena, SIZE_MAX / 2); /* the image and HEALING_LOAD_BYTES_MAX bound it */
    r->loads = healing_array(r, image_broker_count(i), sizeof *r->loads);
    for (const struct broker_image *b = image_broker_next(i, -1);
         b != NULL && s->mode != HEALING_OFF; b = image_broker_next(i, b->id))
        if (!b->controller_only && !b->fenced && !b->in_controlled_shutdown)
            r->loads[r->load_count++].node_id = b->id;
}

void healing_round_deinit(struct healing_round *r)
{
    arena_deinit(&r->arena);
    image_unref(r->image);
    *r = (struct healing_round){0};
}

bool healing_round_take_load(struct healing_round *r, int32_t node_id, struct bytes body,
                             int32_t disk_wait_ms)
{
    for (struct healing_load *l = r->loads; l < r->loads + r->load_count; l++) {
        if (l->node_id != node_id || l->body.len > 0 || body.len <= 0 ||
            body.len > HEALING_LOAD_BYTES_MAX)
            continue;
        l->body.ptr = memcpy(healing_array(r, body.len, 1), body.ptr, (size_t)body.len);
        l->body.len = body.len;
        l->disk_wait_ms = disk_wait_ms;
        return true;
    }
    return false;
}

struct bytes healing_encode(struct arena *a, const struct codec_struct *d, const void *message)
{
    struct unknown_tags *tags = NULL;

    return own_tag_put(a, &tags, OWN_TAG_HEALING, d, message) ? *own_tag_find(tags, OWN_TAG_HEALING)
                                                              : (struct bytes){0};
}

/* ---- the command ---- */

static void begin_command(struct healing_round *r, enum move_reason reason)
{
    struct {
        MetaCommand command;
        MetaAlterReassignments body;
        MetaHealing healing;
        MetaAlterReassignments__Item *items[ITEMS_MAX];
    } *c = healing_array(r, 1, sizeof *c);

    meta_command__init(&c->command);
    meta_alter_reassignments__init(&c->body);
    meta_healing__init(&c->healing);
    c->healing.reason = reason;
    c->healing.broker_timeout_ms = r->settings.broker_timeout_ms;
    c->healing.is_on_by_file = r->settings.is_on_by_file;
    c->body.healing = &c->healing;
    c->body.items = c->items;
    c->command.body_case = META_COMMAND__BODY_ALTER_REASSIGNMENTS;
    c->command.alter_reassignments = &c->body;
    r->command = &c->command;
}

/* A command has one reason, or only cancellations. Returns false if the move does not fit in. */
static bool add_item(struct healing_round *r, struct layout *l, const struct healing_move *m,
                     bool cancels)
{
    enum move_reason reason = cancels ? MOVE_BY_OPERATOR : m->reason;

    if (r->command == NULL)
        begin_command(r, reason);

    MetaAlterReassignments *c = r->command->alter_reassignments;

    if (c->healing->reason != (uint32_t)reason || c->n_items == ITEMS_MAX)
        return false;

    MetaAlterReassignments__Item *item = healing_array(r, 1, sizeof *item);

    meta_alter_reassignments__item__init(item);
    item->topic_id = binary_of(&l->topics[m->partition->topic].id);
    item->partition = m->partition->index;
    item->partition_epoch = healing_survey_state(r, l, m->partition)->partition_epoch;
    item->cancel = cancels;
    item->replicas = m->to.v;
    item->n_replicas = cancels ? 0 : (size_t)m->to.n;
    c->items[c->n_items++] = item;
    return true;
}

/* ---- running moves ---- */

static bool is_lost(const struct layout *l, const struct layout_partition *p, int32_t id)
{
    return l->nodes[layout_find(l, id)].gone || layout_holds(p->lost, id);
}

static bool must_cancel(struct healing_round *r, const struct healing_survey *s,
                        const struct healing_move *m, const struct partition_image *p)
{
    const struct layout *l = &s->layout;
    const struct layout_partition *at = m->partition;

    if (!healing_mode_allows(r->settings.mode, (int)m->reason) || m->lacks_space ||
        !healing_may_go_on(r->image, image_topic_by_id(r->image, &l->topics[at->topic].id), p))
        return true;
    for (int32_t k = 0; k < m->copying.n; k++) {
        const struct layout_node *n = &l->nodes[layout_find(l, m->copying.v[k])];

        if (is_lost(l, at, n->id) || n->cordoned) /* HL10 */
            return true;
    }
    /* The replica that was to be replaced is back in sync. A crash loop would cancel the move at
     * every start, so that does not count after a relapse. */
    return m->reason <= MOVE_FOR_LOST_REPLICA && !m->has_flapping_source &&
           healing_ids_without(r, (struct int32_array){p->removing, p->removing_count}, at->isr)
                   .n == 0;
}

static void review_moves(struct healing_round *r, struct healing_survey *s)
{
    for (struct healing_move *m = s->moves; m < s->moves + s->move_count;) {
        const struct partition_image *p = healing_survey_state(r, &s->layout, m->partition);

        if (healing_may_cancel(p) && must_cancel(r, s, m, p) && add_item(r, &s->layout, m, true))
            *m = s->moves[--s->move_count];
        else
            m++;
    }
}

/* ---- new moves ---- */

static struct healing_move move_of(struct healing_round *r, const struct plan_step *step)
{
    return (struct healing_move){
        .partition = step->partition,
        .reason = step->reason,
        .from = step->partition->replicas,
        .to = healing_ids_without(r, step->replicas, (struct int32_array){0}),
        .copying = healing_ids_without(r, step->replicas, step->partition->replicas)};
}

/* A new target takes the place of the partition's running move. */
static void count_as_running(struct healing_survey *s, const struct healing_move *m)
{
    int32_t at = 0;

    while (at < s->move_count && s->moves[at].partition != m->partition)
        at++;
    s->moves[at] = *m;
    s->move_count = MAX(s->move_count, at + 1);
}

static bool may_start(const struct healing_round *r, const struct healing_survey *s,
                      enum move_reason reason)
{
    return healing_mode_allows(r->settings.mode, (int)reason) &&
           (s->wait == HEALING_GOES_ON ||
            (s->wait == HEALING_ONLY_RELIEVES && reason == MOVE_FOR_FULL_DISK));
}

/* Returns false if the move must wait. */
static bool start(struct healing_round *r, struct healing_survey *s, const struct healing_move *m)
{
    if (!may_start(r, s, m->reason) || !pace_admits(s, m) || !add_item(r, &s->layout, m, false))
        return false;
    if (m->copying.n > 0)
        count_as_running(s, m);
    return true;
}

/* A round starts moves of one reason. Growth comes after the urgent ones, and before balancing. */
static void grow_factors(struct healing_round *r, struct healing_survey *s)
{
    struct plan plan;

    if (r->command != NULL || s->has_operator_move)
        return;
    plan_grow(&plan, &s->layout);
    for (int32_t k = 0; k < plan.step_count; k++) {
        struct healing_move m = move_of(r, &plan.steps[k]);

        (void)start(r, s, &m);
    }
    plan_deinit(&plan);
}

static void plan_moves(struct healing_round *r, struct healing_survey *s)
{
    struct plan plan;
    int32_t later_count = 0;
    bool has_grown = false;

    if (s->wait != HEALING_GOES_ON)
        r->report.waits = s->wait_cause;
    plan_heal(&plan, &s->layout);

    struct healing_move *later = healing_array(r, plan.step_count, sizeof *later);

    for (const struct plan_step *step = plan.steps; step < plan.steps + plan.step_count; step++) {
        if (step->action != PLAN_MOVE && step->action != PLAN_REORDER)
            continue;

        struct healing_move m = move_of(r, step);

        if (s->has_operator_move && !move_reason_is_urgent((int)m.reason))
            continue;
        if (!has_grown && !move_reason_is_urgent((int)m.reason)) {
            grow_factors(r, s);
            has_grown = true;
        }
        if (!start(r, s, &m))
            later[later_count++] = m;
    }
    if (!has_grown)
        grow_factors(r, s);
    healing_report_running(r, s);
    for (int32_t k = 0; k < later_count; k++)
        healing_report_planned(r, s, &later[k]);
    healing_report_obstacles(r, s, &plan);
    if (r->settings.mode == HEALING_ON)
        healing_report_unrepaired(r, s, &plan);
    plan_deinit(&plan);
}

static bool has_healing_move(const struct image *i)
{
    for (const struct topic_image *t = image_topic_next(i, STR_NULL); t != NULL;
         t = image_topic_next(i, t->name))
        for (int32_t index = 0; index < t->partition_count; index++)
            if (topic_partition(t, index)->move_reason != MOVE_BY_OPERATOR)
                return true;
    return false;
}

static void review_and_plan(struct healing_round *r, struct healing_survey *s)
{
    review_moves(r, s);
    if (r->settings.mode == HEALING_OFF)
        healing_report_running(r, s);
    else
        plan_moves(r, s);
}

void healing_round_decide(struct healing_round *r, struct healing_memory *memory)
{
    healing_report_begin(r);
    if (r->settings.mode != HEALING_OFF || has_healing_move(r->image))
        review_and_plan(r, healing_survey_new(r, memory));
    else
        healing_memory_clear(memory); /* a replica may return and fail again unseen */
    r->encoded_report = healing_encode(&r->arena, &peer_healing_desc, &r->report);
}
