/* raft-meta/quorum/packing.c -- see packing.h. */
#include "raft-meta/quorum/packing.h"

#include <stdlib.h>
#include <string.h>

#include "raft-meta/fsm/command_table.h"
#include "raft-meta/fsm/command_work.h"
#include "raft-meta/fsm/fsm.h"
#include "raft-meta/fsm/fsm_txn.h"
#include "raft-meta/image/image_edit.h"
#include "raft-meta/controller/session.h"
#include "raft-meta/fsm/snapshot.h"
#include "raft-meta/quorum/apply_watcher.h"

/* ---- answering ---- */

static void run_done(struct message *m)
{
    struct proposal *p = CONTAINER_OF(m, struct proposal, message);

    p->done(p);
}

void proposal_answer(struct proposal *p, enum err e)
{
    p->err = e;
    p->message.run = run_done;
    loop_post(p->loop, &p->message);
}

void proposal_release(struct proposal *p)
{
    if (p->outcome != NULL)
        meta_outcome__free_unpacked(p->outcome, NULL);
    p->outcome = NULL;
}

/* ---- one command ---- */

bool command_is_validation(const MetaCommand *c)
{
    switch (c->body_case) {
    case META_COMMAND__BODY_CREATE_TOPICS:
        return c->create_topics->validate_only;
    case META_COMMAND__BODY_CREATE_PARTITIONS:
        return c->create_partitions->validate_only;
    case META_COMMAND__BODY_SET_CONFIGS:
        return c->set_configs->validate_only;
    case META_COMMAND__BODY_UPDATE_FEATURES:
        return c->update_features->validate_only;
    default:
        return false;
    }
}

MetaOutcome *command_refusal(const struct image *i, const MetaCommand *c)
{
    int level = MAX(image_feature(i, "fluxmq.version"), FIRST_LEVEL);

    if (command_level(c) <= level)
        return NULL;
    return outcome_new(ERR_UNSUPPORTED_VERSION,
                       "%s needs fluxmq.version %d, and %d is finalized; upgrade it once all nodes "
                       "run the newer software",
                       command_name((uint32_t)c->body_case), command_level(c), level);
}

/* What a client may say without end, but for groups, which fsm_group.c bounds. */
static bool makes_image_grow(const MetaCommand *c)
{
    if (command_has_flag(c, COMMAND_GROWS_IMAGE))
        return true;
    for (size_t r = 0;
         c->body_case == META_COMMAND__BODY_SET_CONFIGS && r < c->set_configs->n_resources; r++) {
        const MetaSetConfigs__Resource *to = c->set_configs->resources[r];

        for (size_t e = 0; e < to->n_entries; e++) {
            if (to->entries[e]->op != META_SET_CONFIGS__OP__DELETE)
                return true;
        }
    }
    return false;
}

/* A snapshot that is larger than any reader takes would be the end of the cluster. */
static MetaOutcome *size_refusal(const struct packing *k, const MetaCommand *c)
{
    /* The controller could not detect the failure of a node that has no session. */
    if (c->body_case == META_COMMAND__BODY_REGISTER_BROKER &&
        image_broker_count(k->o.image) >= SESSIONS_MAX &&
        image_broker(k->o.image, c->register_broker->node) == NULL)
        return outcome_new(ERR_POLICY_VIOLATION,
                           "A cluster has at most %d nodes. Unregister one that is gone",
                           SESSIONS_MAX);
    /* From BUDGET_LEVEL on, the state machine keeps the image within its budget. */
    if (image_feature(k->o.image, "fluxmq.version") >= BUDGET_LEVEL ||
        k->o.snapshot_bytes < SNAPSHOT_BYTES_MAX / 4 * 3 || !makes_image_grow(c))
        return NULL;
    return outcome_new(ERR_POLICY_VIOLATION,
                       "The cluster has as many topics and configs as it can hold: delete some");
}

/* A shorter retention is the usual remedy for a full disk. */
static bool only_sets_retention(const MetaCommand *c)
{
    if (c->body_case != META_COMMAND__BODY_SET_CONFIGS)
        return false;
    for (size_t r = 0; r < c->set_configs->n_resources; r++) {
        const MetaSetConfigs__Resource *to = c->set_configs->resources[r];

        for (size_t e = 0; e < to->n_entries; e++) {
            if (strcmp(to->entries[e]->key, "retention.ms") != 0 &&
                strcmp(to->entries[e]->key, "retention.bytes") != 0 &&
                strcmp(to->entries[e]->key, "local.retention.ms") != 0 &&
                strcmp(to->entries[e]->key, "local.retention.bytes") != 0)
                return false;
        }
    }
    return true;
}

/* If these were refused, the last stable offset of every open transaction would stop. They are not
 * control commands, because they must not overtake the commands before them. */
static bool only_ends_transactions(const MetaCommand *c)
{
    if (c->body_case != META_COMMAND__BODY_TXN_BATCH)
        return false;
    for (size_t i = 0; i < c->txn_batch->n_items; i++) {
        if (!txn_item_frees(c->txn_batch->items[i]))
            return false;
    }
    return true;
}

static bool makes_room(const MetaCommand *c)
{
    return command_is_control(c) || only_sets_retention(c) || only_ends_transactions(c) ||
           command_has_flag(c, COMMAND_MAKES_ROOM);
}

struct submission *submission_new(const MetaCommand *c, struct proposal *p, int32_t origin)
{
    size_t size = meta_command__get_packed_size(c);
    struct submission *s;
    uint8_t *bytes;

    if (size > COMMAND_BYTES_MAX)
        return NULL;
    bytes = xmalloc(size + 1);
    (void)meta_command__pack(c, bytes);
    s = xcalloc(1, sizeof *s);
    s->command = meta_command__unpack(NULL, size, bytes);
    CHECK(s->command != NULL);
    s->proposal = p;
    s->origin = origin;
    free(bytes);
    return s;
}

void submission_free(struct submission *s)
{
    meta_command__free_unpacked(s->command, NULL);
    free(s->principal.data);
    free(s);
}

void submission_void(struct submission *s)
{
    MetaNoOp nothing = META_NO_OP__INIT;
    MetaCommand c = META_COMMAND__INIT;
    struct submission *other;

    c.node = s->command->node;
    c.broker_epoch = s->command->broker_epoch;
    c.lane = s->command->lane;
    c.seq = s->command->seq;
    c.request_id = s->command->request_id;
    c.body_case = META_COMMAND__BODY_NO_OP;
    c.no_op = &nothing;
    other = submission_new(&c, NULL, s->origin);
    meta_command__free_unpacked(s->command, NULL);
    s->command = other->command;
    free(other);
}

void submission_number(struct submission *s, const struct image *image, uint64_t ahead)
{
    const struct broker_image *b = image_broker(image, s->origin);
    const struct lane_image *l = image_lane(image, s->origin, s->command->lane);
    MetaCommand *c = s->command;

    c->node = s->origin;
    c->broker_epoch = b != NULL ? b->epoch : -1;
    c->seq = 0;
    if (b == NULL || c->body_case == META_COMMAND__BODY_FORM_CLUSTER ||
        c->body_case == META_COMMAND__BODY_REGISTER_BROKER)
        return;
    c->seq = (l != NULL && l->broker_epoch == b->epoch ? l->seq : 0) + ahead + 1;
}

/* ---- the entry ---- */

void packing_init(struct packing *k, const struct packing_options *o)
{
    *k = (struct packing){.o = *o};
    list_init(&k->packed);
    entry_writer_init(&k->writer);
}

void packing_deinit(struct packing *k)
{
    entry_writer_deinit(&k->writer);
    free(k->lanes);
}

static struct packing_lane *lane_of(struct packing *k, uint32_t lane)
{
    for (int i = 0; i < k->lane_count; i++) {
        if (k->lanes[i].lane == lane)
            return &k->lanes[i];
    }
    k->lanes = xrealloc(k->lanes, ((size_t)k->lane_count + 1) * sizeof *k->lanes);
    k->lanes[k->lane_count] = (struct packing_lane){.lane = lane};
    return &k->lanes[k->lane_count++];
}

MetaOutcome *submission_validate(const struct submission *s, const struct image *i)
{
    struct fsm_step *step = fsm_begin(i, image_index(i) + 1);
    MetaOutcome *o = fsm_validate(step, s->command);

    fsm_step_free(step);
    return o;
}

/* validate_only: judged by the newest image; leaves no trace. */
static void validate(struct packing *k, struct submission *s, int64_t work)
{
    k->work += work;
    if (k->work > TURN_WORK_MAX && k->o.validate_later != NULL)
        k->o.validate_later(k->o.ctx, s);
    else
        k->o.answer(k->o.ctx, s, ERR_NONE, submission_validate(s, k->o.image));
}

static bool changes_brokers(const MetaCommand *c)
{
    return command_has_flag(c, COMMAND_CHANGES_BROKERS);
}

/* Which brokers live is looked at when it is completed. */
static bool is_placed(const MetaCommand *c)
{
    return command_has_flag(c, COMMAND_PLACED);
}

/* Q21. If the brokers of a zone were fenced one by one, each would be given leaderships that it
 * loses in the next entry. */
static bool joins_fences(const struct packing *k, const MetaCommand *c)
{
    return k->has_only_fences && c->body_case == META_COMMAND__BODY_FENCE_BROKER &&
           image_feature(k->o.image, "fluxmq.version") >= JOINT_FENCES_LEVEL;
}

bool packing_add(struct packing *k, struct submission *s)
{
    MetaCommand *c = s->command;
    bool validation = command_is_validation(c);
    MetaOutcome *refusal = command_refusal(k->o.image, c);
    struct packing_lane *lane = NULL;
    enum err e;

    if (refusal == NULL)
        refusal = size_refusal(k, c);
    if (refusal != NULL) {
        k->o.answer(k->o.ctx, s, ERR_NONE, refusal);
        return true;
    }

    /* What would be placed on a broker that this very entry fences waits for the next one. So does
     * another such change, because each takes long to apply. */
    if (((k->brokers_change && (is_placed(c) || changes_brokers(c))) || k->work > ENTRY_WORK_MAX) &&
        !joins_fences(k, c))
        return false;
    if (!validation && (k->o.room == ROOM_NONE || (k->o.room == ROOM_RESERVED && !makes_room(c)))) {
        k->refused++;
        k->o.answer(k->o.ctx, s, ERR_NO_SPACE, NULL);
        return true;
    }
    controller_complete(k->o.controller, k->o.image, k->o.time_ms, c);
    if (command_is_watched(c) && image_feature(k->o.image, "fluxmq.version") >= PRINCIPALS_LEVEL)
        c->unix_ms = k->o.unix_ms;
    if (s->origin == k->o.node_id) {
        lane = lane_of(k, c->lane);
        submission_number(s, k->o.image, lane->count);
    }

    int64_t work = command_work(k->o.image, c);

    if (validation) {
        validate(k, s, work);
        return true;
    }
    if (k->count > 0 && k->work + work > ENTRY_WORK_MAX && !joins_fences(k, c))
        return false;
    e = entry_writer_add(&k->writer, c);
    if (e == ERR_AGAIN)
        return false;
    if (e != ERR_NONE) {
        k->o.answer(k->o.ctx, s, e, NULL);
        return true;
    }
    if (lane != NULL && c->seq != 0)
        lane->count++;
    k->brokers_change = k->brokers_change || changes_brokers(c);
    k->has_only_fences =
        (k->count == 0 || k->has_only_fences) && c->body_case == META_COMMAND__BODY_FENCE_BROKER;
    k->work += work;
    list_push_back(&k->packed, &s->node);
    k->count++;
    return true;
}

uint8_t *packing_take(struct packing *k, size_t *size)
{
    return entry_writer_take(&k->writer, size);
}
