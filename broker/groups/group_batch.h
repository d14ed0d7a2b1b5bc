/* broker/groups/group_batch.h -- what the groups of one worker have to say to the quorum.
 *
 * One command is on its way at a time, and holds all that came up meanwhile, in order [H13]: so a
 * commit stands behind whatever its group had decided before, and 50,000 commits a second are a few
 * hundred commands. Each part is judged on its own. The items of transactions travel with them.
 *
 * Thread: the worker's.
 */
#ifndef FLUXMQ_BROKER_GROUP_BATCH_H
#define FLUXMQ_BROKER_GROUP_BATCH_H

#include "meta_command.pb-c.h"
#include "protocol/base/bytes.h"
#include "protocol/base/err.h"
#include "protocol/base/list.h"

struct worker;
struct group_batch;

/* One part, embedded in what it is about; its owner keeps it and all that it points to until `done`
 * has run. */
struct group_ticket {
    struct list_node node; /* the batch's */
    MetaGroupBatch__Item item;
    /* ERR_NOT_COORDINATOR; ERR_GROUP_MAX_SIZE_REACHED: more than a command or the cluster holds;
     * ERR_COORDINATOR_NOT_AVAILABLE: its fate is not known. An item of a transaction may have
     * any error of the state machine. */
    void (*done)(struct group_ticket *t, enum err e);
    /* Valid in `done`, after InitProducerId and after an EndTxn that bumps the epoch. */
    int64_t producer_id;
    int16_t producer_epoch;
};
void group_ticket_change(struct group_ticket *t, MetaGroupChange *change);
void group_ticket_commit(struct group_ticket *t, MetaCommitOffsets *commit);

struct group_batch *group_batch_new(struct worker *w);
void group_batch_free(struct group_batch *b); /* after its loop has ended */
void group_batch_add(struct group_batch *b, struct group_ticket *t);
/* Nothing waits, nothing is on its way. */
bool group_batch_is_idle(const struct group_batch *b);
/* Something about the group is on its way: the image does not have it yet. */
bool group_batch_concerns(const struct group_batch *b, struct str group);

#endif
