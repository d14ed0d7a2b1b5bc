/* broker/cluster/removal_offsets.h -- proposes higher removal offsets for the compacted partitions
 * that this broker leads, and counts the partitions in which a follower prevents that.
 *
 * It sees each partition during the replicas' tick, and proposes one command for all of them every
 * log.cleaner.backoff.ms. A proposal that fails is not repeated, because a later tick makes a new
 * one. This is a part of membership.h.
 *
 * Thread: the meta thread. The metric is read from any thread.
 */
#ifndef FLUXMQ_BROKER_REMOVAL_OFFSETS_H
#define FLUXMQ_BROKER_REMOVAL_OFFSETS_H

struct node;
struct removal_offsets;

/* The node's replica manager must exist. */
struct removal_offsets *removal_offsets_new(struct node *n);
void removal_offsets_free(struct removal_offsets *m); /* NULL is harmless */
/* Called after each whole round of replica_manager_tick(). */
void removal_offsets_tick(struct removal_offsets *m);

#endif
