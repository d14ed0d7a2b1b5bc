#include "raft-meta/fsm/fsm_tier.h"

#include "protocol/base/mutant.h"
#include "raft-meta/fsm/fsm_internal.h"
#include "raft-meta/fsm/fsm_log_loss.h"
#include "raft-meta/fsm/fsm_tier_restore.h"
#include "raft-meta/fsm/recovery.h"
#include "raft-meta/fsm/tier_state.h"
#include "raft-meta/image/kept_table.h"
#include "raft-meta/image/tier_table_edit.h"

/* The partition that an item names. */
struct target {
    const struct topic_image *topic;
    struct uuid topic_id;
    int32_t index;
    const struct partition_image *partition;
    struct tier_partition state;
    enum tier_tenure tenure;
};

static bool refuse(MetaItemOutcome *item, enum err error, const char *message)
{
    item_set(item, error, "%s", message);
    return false;
}

static bool find_target(const struct fsm_step *s, const ProtobufCBinaryData *topic_id,
                        const ProtobufCBinaryData *folder, int32_t partition, struct target *out,
                        MetaItemOutcome *item)
{
    const struct tier_topic *tiered = NULL;
    struct uuid named;

    *out = (struct target){.index = partition};
    item->partition = partition;
    if (proto_uuid(topic_id, &out->topic_id))
        tiered = tier_table_topic(image_tiers(s->after), &out->topic_id);
    if (tiered != NULL && proto_uuid(folder, &named) && uuid_eq(&named, &tiered->folder)) {
        out->topic = image_topic_by_id(s->after, &out->topic_id);
        out->partition = topic_partition(out->topic, partition);
        out->tenure = tiered->tenure;
    }
    if (out->partition == NULL)
        return refuse(item, ERR_UNKNOWN_TOPIC_OR_PARTITION,
                      "The partition is not tiered in that folder.");
    out->state = tier_table_partition(image_tiers(s->after), &out->topic_id, partition);
    return true;
}

/* The partition epoch stays, so that an ISR proposal in flight is not refused. */
static void store_state(struct fsm_step *s, const struct target *t,
                        const struct tier_partition *state)
{
    struct tier_partition next = *state;

    /* TS12: a new manifest takes back nothing that sweeps were allowed. */
    next.swept_generation =
        MIN(MAX(next.swept_generation, t->state.swept_generation), next.generation);
    tier_table_put_partition(image_edit_tiers(s->after), &t->topic_id, t->index, &next);
    image_renew_partition(s->after, &t->topic_id, t->index);
    step_topic_changed(s, &t->topic_id);
}

static MetaOutcome *outcome_with_items(size_t count)
{
    if (count > TIER_ITEMS_MAX)
        return outcome_new(ERR_INVALID_REQUEST, "One command can name at most %d partitions.",
                           TIER_ITEMS_MAX);

    MetaOutcome *o = outcome_new(ERR_NONE, NULL);

    outcome_set_items(o, count);
    return o;
}

/* ---- TierAdvance ---- */

/* TS1 */
static bool is_from_leader(const struct target *t, int32_t node, int32_t leader_epoch)
{
    return t->partition->leader == node && t->partition->leader_epoch == leader_epoch;
}

/* TS1 and TS9 */
static bool admits_manifest(const struct fsm_step *s, const struct target *t,
                            const MetaTierAdvance__Item *in, struct tier_partition *next,
                            MetaItemOutcome *item)
{
    const struct tier_owner owner = tier_table_owner(image_tiers(s->after));
    struct uuid token;

    if (!tier_state_read(in->manifest, next) || next->generation == 0 ||
        next->end_epoch > t->partition->leader_epoch)
        return refuse(item, ERR_INVALID_REQUEST, "The manifest has impossible numbers.");
    if (!proto_uuid(&in->owner, &token) || uuid_is_zero(&token) || !uuid_eq(&token, &owner.token))
        return refuse(item, ERR_FENCED_STATE_EPOCH, "The owner token is not the cluster's.");
    if (next->generation != t->state.generation + 1)
        return refuse(item, ERR_FENCED_STATE_EPOCH, "The manifest lacks the next generation.");
    if (next->end_offset < t->state.end_offset)
        return refuse(item, ERR_FENCED_STATE_EPOCH, "The manifest would lower the tiered end.");
    return true;
}

static bool store_suspects(struct fsm_step *s, const struct target *t, const MetaTierSuspects *m,
                           MetaItemOutcome *item)
{
    struct tier_suspects suspects;

    if (!tier_suspects_read(m, &suspects))
        return refuse(item, ERR_INVALID_REQUEST, "The suspect offsets are invalid.");
    tier_table_put_suspects(image_edit_tiers(s->after), &t->topic_id, t->index, &suspects);
    return true;
}

static bool advance_one(struct fsm_step *s, int32_t node, const MetaTierAdvance__Item *in,
                        MetaItemOutcome *item)
{
    struct target t;

    if (!find_target(s, &in->topic_id, &in->folder, in->partition, &t, item))
        return false;
    if (!is_from_leader(&t, node, in->leader_epoch) && !MUTANT(322))
        return refuse(item, ERR_FENCED_LEADER_EPOCH, "The node does not lead in that epoch.");
    if (in->suspects != NULL)
        return store_suspects(s, &t, in->suspects, item);
    if (t.tenure != TIER_OWNS) /* TS12 */
        return refuse(item, ERR_POLICY_VIOLATION, "The topic only borrows its folder.");
    if (in->start_offset < 0)
        return refuse(item, ERR_INVALID_REQUEST, "The start offset is negative.");
    if (in->has_configs_sum && in->configs_sum != tier_configs_sum(s->after, t.topic->name, node))
        return refuse(item, ERR_FENCED_STATE_EPOCH, "The configs have changed."); /* TS6 */

    struct tier_partition next = t.state;

    if (in->manifest != NULL) {
        if (!admits_manifest(s, &t, in, &next, item))
            return false;
        image_edit_tiers(s->after)->owner.is_stored = true;
    }
    next.start_offset = MAX(next.start_offset, in->start_offset);
    next.start_offset = MAX(next.start_offset, t.state.start_offset); /* TS6 */
    next.swept_generation = in->swept_generation;
    if (in->manifest != NULL || next.start_offset != t.state.start_offset ||
        next.swept_generation > t.state.swept_generation)
        store_state(s, &t, &next);
    return true;
}

MetaOutcome *fsm_tier_advance(struct fsm_step *s, int32_t node, int64_t broker_epoch,
                              const MetaTierAdvance *c)
{
    MetaOutcome *o = check_broker_epoch(s, node, broker_epoch);

    if (o != NULL)
        return o;
    o = outcome_with_items(c->n_items);
    for (size_t i = 0; i < o->n_items; i++)
        o->count += advance_one(s, node, c->items[i], o->items[i]);
    return o;
}

/* ---- TierOwner ---- */

void fsm_tier_disown(struct image *i)
{
    struct tier_table *t = image_edit_tiers(i);

    /* The original cluster may still run with the same token. If a topic is tiered, it may have
     * stored an owner by now. */
    t->owner = (struct tier_owner){.is_stored = t->owner.is_stored || tier_table_user_count(t) > 0};
    /* It may also have restored a topic from a folder, unless that was being emptied. */
    for (const struct tier_retired *r = tier_table_retired_next(t, NULL); r != NULL;) {
        const struct uuid folder = r->folder;

        if (!r->is_being_emptied)
            tier_table_remove_retired(t, folder);
        r = tier_table_retired_next(t, &folder);
    }
}

bool fsm_tier_is_in_use(const struct image *i)
{
    const struct tier_table *t = image_tiers(i);

    return !uuid_is_zero(&t->owner.token) || tier_table_user_count(t) > 0 ||
           pmap_count(&t->retired) > 0;
}

MetaOutcome *fsm_tier_owner(struct fsm_step *s, const MetaTierOwner *c)
{
    struct tier_owner *owner = &image_edit_tiers(s->after)->owner;
    struct uuid token;

    if (c->is_claim && c->token.len == 0) {
        fsm_tier_disown(s->after);
        return outcome_new(ERR_NONE, NULL);
    }
    if (!proto_uuid(&c->token, &token) || uuid_is_zero(&token))
        return outcome_new(ERR_INVALID_REQUEST, "An owner token has 16 bytes, and is not zero.");
    if (c->is_claim)
        *owner = (struct tier_owner){.token = token, .is_stored = true};
    else if (uuid_is_zero(&owner->token) && !owner->is_stored)
        owner->token = token;
    if (c->is_claim)
        fsm_tier_on_claim(s);
    return outcome_new(ERR_NONE, NULL);
}

/* ---- TierAdopt ---- */

/* TS5: the bucket may contradict every local log, so the followers may truncate committed records.
 * The cluster that wrote the bucket went on above `end_epoch`, which the margin covers (Q37). */
static void begin_epoch_above(struct fsm_step *s, const struct target *t, int32_t end_epoch)
{
    struct partition_image n = *t->partition;

    /* Two steps leave room for a recovering epoch that is above the epochs of all local logs. */
    n.leader_epoch = recovery_epoch_above(n.leader_epoch + 2, end_epoch);
    if (n.leader >= 0) {
        partition_store_as_recovering(s, &t->topic_id, t->index, n);
        return;
    }
    /* This neither begins nor ends the wait for the first leader after a disaster recovery. */
    n.recovering_epoch =
        partition_awaits_recovery(t->partition) ? n.leader_epoch : n.leader_epoch - 1;
    partition_store(s, &t->topic_id, t->index, &n);
}

static bool adopt_one(struct fsm_step *s, const MetaTierAdopt__Item *in, struct log_losses *forks,
                      MetaItemOutcome *item)
{
    struct tier_partition next;
    struct target t;

    if (!find_target(s, &in->topic_id, &in->folder, in->partition, &t, item))
        return false;
    if (!tier_state_read(in->state, &next) || next.generation == 0 ||
        next.end_epoch > TIER_FOREIGN_EPOCH_MAX || t.partition->leader_epoch > INT32_MAX - 2)
        return refuse(item, ERR_INVALID_REQUEST, "The manifest has impossible numbers.");
    if (t.tenure == TIER_BORROWS) /* TS12 */
        return refuse(item, ERR_POLICY_VIOLATION, "The topic only borrows its folder.");
    if (in->expected_generation != t.state.generation)
        return refuse(item, ERR_FENCED_STATE_EPOCH, "The partition has another manifest by now.");
    /* TS7: a sweep with the present manifest would delete the objects of reused generations. */
    if (next.generation < t.state.generation)
        return refuse(item, ERR_INVALID_REQUEST, "The manifest is older than the cluster's.");
    next.start_offset = MAX(next.start_offset, t.state.start_offset); /* TS6 */
    begin_epoch_above(s, &t, next.end_epoch);
    store_state(s, &t, &next);
    /* An offset below the start would make consumers follow auto.offset.reset. */
    if (in->fork != NULL && image_feature(s->after, "fluxmq.version") >= LOG_LOSS_LEVEL &&
        !MUTANT(427))
        fsm_note_fork(s, &(struct topic_partition){t.topic_id, t.index},
                      MAX(in->fork->offset, next.start_offset), in->fork->epochs_are_shared, forks);
    return true;
}

MetaOutcome *fsm_tier_adopt(struct fsm_step *s, const MetaTierAdopt *c)
{
    MetaOutcome *o = outcome_with_items(c->n_items);
    struct log_losses forks = {.v = NULL};

    for (size_t i = 0; i < o->n_items; i++)
        o->count += adopt_one(s, c->items[i], &forks, o->items[i]);
    fsm_rewind_to_losses(s, &forks);
    return o;
}

/* ---- TierFolder ---- */

static MetaOutcome *begin_emptying(struct tier_table *t, const struct tier_retired *retired,
                                   int64_t retired_ms)
{
    if (retired == NULL || retired->retired_ms != retired_ms)
        return outcome_new(ERR_FENCED_STATE_EPOCH, "The folder was not retired at that time.");
    if (tier_table_borrower_next(t, &retired->folder, NULL) != NULL && !MUTANT(431)) /* TS12 */
        return outcome_new(ERR_FENCED_STATE_EPOCH, "A topic borrows the folder.");

    struct tier_retired marked = *retired;

    marked.is_being_emptied = true;
    tier_table_put_retired(t, &marked);
    return outcome_new(ERR_NONE, NULL);
}

MetaOutcome *fsm_tier_folder(struct fsm_step *s, const MetaTierFolder *c)
{
    struct tier_table *t = image_edit_tiers(s->after);
    struct uuid folder;

    if (!proto_uuid(&c->folder, &folder))
        return outcome_new(ERR_INVALID_REQUEST, "A folder id has 16 bytes.");

    const struct tier_retired *retired = tier_table_retired(t, &folder);

    if (c->step == META_TIER_FOLDER__STEP__EMPTY)
        return begin_emptying(t, retired, c->retired_ms);
    if (c->step != META_TIER_FOLDER__STEP__FORGET)
        return outcome_new(ERR_INVALID_REQUEST, "The step is unknown.");
    if (retired != NULL && !retired->is_being_emptied)
        return outcome_new(ERR_FENCED_STATE_EPOCH, "The folder is not being emptied.");
    if (retired != NULL)
        kept_table_remove_purges(image_edit_kept(s->after), folder);
    tier_table_remove_retired(t, folder);
    return outcome_new(ERR_NONE, NULL);
}
