/* broker/cluster/id_keeper.h -- keeps a node's note of used ids (id_note.h) up to date, and says
 * which ids the cluster must reserve before the node serves. Below RESERVED_IDS_LEVEL it does
 * nothing.
 *
 * Thread: the meta thread. The note is written on the pool.
 */
#ifndef FLUXMQ_BROKER_ID_KEEPER_H
#define FLUXMQ_BROKER_ID_KEEPER_H

#include "broker/cluster/own_proposal.h"

struct id_keeper;

/* Reads the note. The node must be registered. */
struct id_keeper *id_keeper_new(struct node *n);
/* `k` may be NULL. A write that has begun goes on. */
void id_keeper_free(struct id_keeper *k);
/* The node adopts logs, whose records may name ids that the cluster does not know. */
void id_keeper_on_adoption(struct id_keeper *k);
/* The leader epoch that the recovered partitions of `i` must exceed, or 0 (Q49). Ask this before
 * the functions below, which move the note to the new generation. */
int32_t id_keeper_lost_leader_epoch(const struct id_keeper *k, const struct image *i);
/* Fills `out`, which borrows from `k`. Returns false if the image has reserved everything. */
bool id_keeper_reservation(struct id_keeper *k, MetaReserveIds *out);
/* Writes the note if it has changed. */
void id_keeper_tick(struct id_keeper *k);

#endif
