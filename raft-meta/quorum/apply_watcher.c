#include "raft-meta/quorum/apply_watcher.h"

#include <stdlib.h>

#include "raft-meta/image/image_edit.h"
#include "raft-meta/quorum/packing.h"

struct watched_command {
    MetaCommand *command;
    MetaOutcome *outcome;
    bool took_effect;
    struct applied_command shown; /* without a delta, it is not shown */
    struct fsm_step *step;        /* if it has a delta of its own */
};

bool command_is_watched(const MetaCommand *c)
{
    switch (c->body_case) {
    case META_COMMAND__BODY_GROUP_BATCH:
    case META_COMMAND__BODY_TXN_BATCH:
    case META_COMMAND__BODY_RETIRE_MARKERS:
    case META_COMMAND__BODY_CHANGE_SUBJECT:
    case META_COMMAND__BODY_NO_OP:
    case META_COMMAND__BODY_ALLOCATE_PRODUCER_IDS:
    case META_COMMAND__BODY_RESERVE_IDS:
    case META_COMMAND__BODY_RAISE_REMOVAL_OFFSETS:
    case META_COMMAND__BODY_LINK_ROUND:
    case META_COMMAND__BODY_LINK_OFFSETS:
    case META_COMMAND__BODY_LINK_FINDINGS:
    case META_COMMAND__BODY_CREATE_SHARES:
    case META_COMMAND__BODY_ADVANCE_SHARES:
    case META_COMMAND__BODY_RECORD_DROPS:
    case META_COMMAND__BODY_TIER_ADVANCE:
        return false;
    default:
        return true;
    }
}

/* No principal sends these, so they need no deltas of their own. */
static bool is_of_a_node(const MetaCommand *c)
{
    switch (c->body_case) {
    case META_COMMAND__BODY_REGISTER_BROKER:
    case META_COMMAND__BODY_ADD_DIRECTORY:
    case META_COMMAND__BODY_UNFENCE_BROKER:
    case META_COMMAND__BODY_FENCE_BROKER:
    case META_COMMAND__BODY_SET_DIRECTORY_HEALTH:
    case META_COMMAND__BODY_CONTROLLED_SHUTDOWN:
    case META_COMMAND__BODY_PARTITION_CHANGE:
    case META_COMMAND__BODY_ASSIGN_DIRECTORIES:
    case META_COMMAND__BODY_REPLICA_ENDS:
        return true;
    default:
        return false;
    }
}

void submission_withhold_principal(struct submission *s, const struct image *i)
{
    if (s->command->principal.len == 0 ||
        (command_is_watched(s->command) && image_feature(i, "fluxmq.version") >= PRINCIPALS_LEVEL))
        return;
    s->principal = s->command->principal;
    s->command->principal = (ProtobufCBinaryData){0};
}

static bool is_repetition(const struct image *i, const MetaCommand *c)
{
    const struct lane_image *l = image_lane(i, c->node, c->lane);

    return c->seq != 0 && l != NULL && l->broker_epoch == c->broker_epoch && l->seq >= c->seq;
}

static MetaOutcome *clone_outcome(const MetaOutcome *o)
{
    uint8_t *bytes = xmalloc(meta_outcome__get_packed_size(o) + 1);
    MetaOutcome *copy = meta_outcome__unpack(NULL, meta_outcome__pack(o, bytes), bytes);

    CHECK(copy != NULL);
    free(bytes);
    return copy;
}

MetaOutcome *watched_entry_apply(struct watched_entry *e, struct fsm_step *s, MetaCommand *c)
{
    bool is_new = !is_repetition(fsm_step_image(s), c);
    MetaOutcome *o = fsm_apply(s, c);
    bool needs_outcome = c->body_case == META_COMMAND__BODY_ALTER_USERS ||
                         c->body_case == META_COMMAND__BODY_DELETE_ACLS;

    if ((e->count & (e->count - 1)) == 0) /* the list is full at each power of two */
        e->commands = xrealloc(e->commands, (2 * (size_t)e->count + 1) * sizeof *e->commands);
    e->commands[e->count++] =
        (struct watched_command){.command = c,
                                 .outcome = needs_outcome ? clone_outcome(o) : NULL,
                                 .took_effect = is_new && o->error == ERR_NONE};
    return o;
}

static void prepare_command(struct watched_command *c, const struct apply_watcher *w,
                            const struct image_delta *delta, int position)
{
    c->shown = (struct applied_command){c->command, c->outcome, delta, position, NULL};
    if (w->prepare != NULL)
        c->shown.prepared = w->prepare(&c->shown);
}

static void prepare_one_by_one(struct watched_entry *e, const struct apply_watcher *w,
                               const struct image_delta *delta)
{
    const struct image *before = delta->before;

    for (int i = 0; i < e->count; i++) {
        struct watched_command *c = &e->commands[i];

        if (!c->took_effect)
            continue;
        c->step = fsm_begin(before, image_index(delta->after));
        image_advance_time(fsm_step_image(c->step), c->command->time_ms);
        meta_outcome__free_unpacked(fsm_validate(c->step, c->command), NULL);
        prepare_command(c, w, fsm_finish(c->step), i);
        before = fsm_step_image(c->step);
    }
}

void watched_entry_prepare(struct watched_entry *e, const struct apply_watcher *w,
                           const struct image_delta *delta)
{
    struct watched_command *first = NULL;
    bool are_of_nodes = true;
    int count = 0;

    if (w == NULL || e->is_prepared)
        return;
    e->is_prepared = true;
    for (int i = e->count - 1; i >= 0; i--) {
        if (e->commands[i].took_effect) {
            first = &e->commands[i];
            are_of_nodes = are_of_nodes && is_of_a_node(first->command);
            count++;
        }
    }
    if (count > 1 && !are_of_nodes)
        prepare_one_by_one(e, w, delta);
    else if (first != NULL)
        prepare_command(first, w, delta, 0);
}

void watched_entry_show(struct watched_entry *e, struct apply_watcher *w,
                        const struct image_delta *delta)
{
    if (w == NULL || !w->on_entry(w, delta->after))
        return;
    watched_entry_prepare(e, w, delta);
    for (int i = 0; i < e->count; i++) {
        if (e->commands[i].shown.delta != NULL)
            w->on_command(w, &e->commands[i].shown);
    }
}

void watched_entry_clear(struct watched_entry *e)
{
    for (int i = 0; i < e->count; i++) {
        meta_command__free_unpacked(e->commands[i].command, NULL);
        free(e->commands[i].shown.prepared);
        if (e->commands[i].step != NULL)
            fsm_step_free(e->commands[i].step);
        if (e->commands[i].outcome != NULL)
            meta_outcome__free_unpacked(e->commands[i].outcome, NULL);
    }
    free(e->commands);
    *e = (struct watched_entry){0};
}
