#include "raft-meta/fsm/fsm_purge_floor.h"

#include <stdlib.h>

#include "raft-meta/fsm/fsm_internal.h"
#include "raft-meta/image/kept_table.h"
#include "raft-meta/image/tier_table.h"

/* A leader applies the floor before it leads. So if a later leader's log starts below the floor,
 * it has no record of the floor's epochs, and one step can stand for all earlier purges. A tiered
 * partition's start offset proves nothing about the local log. */
static void raise_floor(struct purge_floor *f, struct purge_step next, bool is_tiered)
{
    const struct purge_step last = f->steps[0];

    if (next.offset < last.offset) {
        if (next.leader_epoch <= last.leader_epoch || is_tiered)
            return;
        f->steps[1] = (struct purge_step){MAX(f->steps[1].offset, last.offset), last.leader_epoch};
    }
    f->steps[0] = next;
}

static MetaOutcome *refusal_of(const struct topic_image *t, const MetaForgetKept *c)
{
    if (c->n_start_offsets != c->n_partitions || c->n_leader_epochs != c->n_partitions)
        return outcome_new(ERR_INVALID_REQUEST, "The command is malformed.");
    for (size_t k = 0; k < c->n_partitions; k++) {
        const struct partition_image *p = topic_partition(t, c->partitions[k]);

        if (p == NULL || c->start_offsets[k] < 0)
            return outcome_new(ERR_INVALID_REQUEST, "The command is malformed.");
        if (p->leader_epoch != c->leader_epochs[k])
            return outcome_new(ERR_FENCED_LEADER_EPOCH, "A leader has changed meanwhile.");
    }
    return NULL;
}

MetaOutcome *fsm_purge_floor_raise(struct image *i, const struct topic_image *t,
                                   const MetaForgetKept *c)
{
    MetaOutcome *refusal = refusal_of(t, c);

    if (refusal != NULL || c->n_partitions == 0)
        return refusal;

    struct topic_purges purges = kept_table_purges(image_kept(i), &t->id);
    struct purge_floor *floors = xcalloc((size_t)t->partition_count, sizeof *floors);
    bool is_tiered = tier_table_topic(image_tiers(i), &t->id) != NULL;

    for (int32_t p = 0; p < MIN(purges.floor_count, t->partition_count); p++)
        floors[p] = purges.floors[p];
    for (size_t k = 0; k < c->n_partitions; k++)
        raise_floor(&floors[c->partitions[k]],
                    (struct purge_step){c->start_offsets[k], c->leader_epochs[k]}, is_tiered);
    purges.floors = floors;
    purges.floor_count = t->partition_count;
    kept_table_put_purges(image_edit_kept(i), &purges);
    free(floors);
    return NULL;
}

void fsm_purge_floor_inherit(struct image *i, const struct uuid *id, const struct uuid *source)
{
    const struct topic_purges from = kept_table_purges(image_kept(i), source);
    const struct topic_origin *origin = kept_table_origin(image_kept(i), id);
    struct topic_purges to = {.id = *id,
                              .floor_count = MIN(from.floor_count, origin->partition_count)};

    if (to.floor_count == 0)
        return;

    struct purge_floor *floors = xcalloc((size_t)to.floor_count, sizeof *floors);

    /* The source may have reached the epochs in which the new topic writes its own records. */
    for (int32_t p = 0; p < to.floor_count; p++) {
        floors[p] = from.floors[p];
        for (struct purge_step *s = floors[p].steps; s < floors[p].steps + PURGE_STEPS; s++)
            s->leader_epoch = MIN(s->leader_epoch, origin->partitions[p].first_epoch - 1);
    }
    to.floors = floors;
    kept_table_put_purges(image_edit_kept(i), &to);
    free(floors);
}
