/* raft-meta/fsm/fsm_removal.c -- raises the removal offsets of compacted partitions.
 *
 * A cleaner removes tombstones and transaction markers only below the removal offset, so every
 * assigned replica must have cleaned its log up to there (R14 in replication/README.md).
 */
#include "raft-meta/fsm/fsm_internal.h"

#include "protocol/base/mutant.h"

/* Whether the item names the current registration of every assigned replica. A broker that has
 * registered again since it reported its cleaned offset may have lost its log [H5]. */
static bool names_all_replicas(const struct image *i, const struct partition_image *p,
                               const MetaRaiseRemovalOffsets__Item *item)
{
    if (item->n_broker_epochs != (size_t)p->replica_count)
        return false;
    for (int16_t r = 0; r < p->replica_count; r++) {
        const struct broker_image *b = image_broker(i, p->replicas[r]);

        if ((b == NULL || b->epoch != item->broker_epochs[r]) && !MUTANT(71))
            return false;
    }
    return true;
}

static bool raise_one(struct fsm_step *s, int32_t leader, const MetaRaiseRemovalOffsets__Item *item)
{
    const struct topic_image *t = NULL;
    struct uuid id;

    if (proto_uuid(&item->topic_id, &id))
        t = image_topic_by_id(s->after, &id);

    const struct partition_image *p = t != NULL ? topic_partition(t, item->partition) : NULL;

    if (p == NULL || p->leader != leader || p->leader_epoch != item->leader_epoch ||
        p->partition_epoch != item->partition_epoch || item->removal_offset <= p->removal_offset ||
        !names_all_replicas(s->after, p, item))
        return false;

    struct partition_image raised = *p;

    /* The partition epoch stays, so that an ISR proposal in flight is not refused. */
    raised.removal_offset = item->removal_offset;
    image_put_partition(s->after, &id, item->partition, &raised);
    step_topic_changed(s, &id);
    return true;
}

MetaOutcome *fsm_raise_removal_offsets(struct fsm_step *s, const MetaRaiseRemovalOffsets *c)
{
    MetaOutcome *o = check_broker_epoch(s, c->node, c->broker_epoch);

    if (o != NULL)
        return o;
    o = outcome_new(ERR_NONE, NULL);
    for (size_t i = 0; i < c->n_items; i++)
        o->count += raise_one(s, c->node, c->items[i]);
    return o;
}
