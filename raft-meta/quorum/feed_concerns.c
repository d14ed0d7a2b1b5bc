/* raft-meta/quorum/feed_concerns.c -- see feed_concerns.h. */
#include "raft-meta/quorum/feed_concerns.h"

/* Partition leaders read the records of share groups, and any broker may import an offset. */
static bool item_concerns_all(const MetaGroupBatch__Item *item)
{
    return item->body_case == META_GROUP_BATCH__ITEM__BODY_CHANGE ||
           (item->body_case == META_GROUP_BATCH__ITEM__BODY_COMMIT && item->commit->adopted);
}

static bool concerns_all(const MetaCommand *c)
{
    if (c->body_case != META_COMMAND__BODY_GROUP_BATCH &&
        c->body_case != META_COMMAND__BODY_TXN_BATCH)
        return c->body_case != META_COMMAND__BODY_RETIRE_MARKERS;

    const MetaGroupBatch *batch = c->group_batch; /* `txn_batch` is the same member of the union */

    for (size_t i = 0; i < batch->n_items; i++) {
        if (item_concerns_all(batch->items[i]))
            return true;
    }
    return false;
}

void feed_concerns_add(struct concerns *out, const MetaCommand *c)
{
    if (concerns_all(c))
        concerns_add_all(out);
    else
        concerns_add(out, c->node);
}
