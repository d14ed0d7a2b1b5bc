/* tests/sim/recovery/last_copy.h -- checks that only a disaster destroys the last copy of a record.
 *
 *  last-copy  An acknowledged record is served, or a node lists it for salvage. It is excused only
 *             if the disks held it just before a fault, and none held it just after. After the
 *             loss of a disk, a replica that a finished move is deleting does not count.
 *  best-log   If the nodes return in time, a record that an assigned replica held is served.
 *
 * A transaction's records count once its commit is acknowledged. In the compacted topic, a later
 * record with the same key may stand for a record.
 */
#ifndef FLUXMQ_TESTS_SIM_LAST_COPY_H
#define FLUXMQ_TESTS_SIM_LAST_COPY_H

#include "tests/sim/recovery/rescue.h"

struct last_copy *last_copy_new(void);
void last_copy_on_acknowledged(struct site_client *a, const struct site_batch *b,
                               uint32_t first_record);
void last_copy_on_ready(struct rescue *r, const struct machine *m);
/* The operator gives up all that the topic has acknowledged so far. */
void last_copy_on_deletion(struct rescue *r, const struct uuid *topic_id);
/* The node has stopped cleanly. Until the next audit, no power failure excuses what it holds now.
 */
void last_copy_on_synced(struct rescue *r, int node);

/* These are the faults that destroy records. The nodes are down afterwards. */
void last_copy_cut_power(struct rescue *r, unsigned nodes);
void last_copy_lose_disks(struct rescue *r, unsigned nodes);
/* The node's disk is about to refuse writes, so its salvage may give way. */
void last_copy_excuse_salvage(struct rescue *r, int node);
/* After a recovery, this batch of the bucket is lost, or it waits for `fluxmq tier restore`. */
void last_copy_excuse_batch(struct rescue *r, const struct record_batch *b);

/* At the next audit, best-log applies to what the replicas on these nodes hold now. `topics` has a
 * bit for each topic. Without nodes, this withdraws the promise. */
void last_copy_promise(struct rescue *r, unsigned nodes, unsigned topics);
void last_copy_withdraw_promise(struct rescue *r, const struct uuid *topic_id, int32_t partition);
/* Reads all partitions and salvage of the settled cluster, and checks both rules. */
void last_copy_audit(struct rescue *r);

#endif
