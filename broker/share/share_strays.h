/* broker/share/share_strays.h -- reads the start offsets of share partitions from this node's
 * strays of a __share_group_state that the metadata has lost.
 *
 * Thread: one at a time. Ownership: borrows the node.
 */
#ifndef FLUXMQ_BROKER_SHARE_STRAYS_H
#define FLUXMQ_BROKER_SHARE_STRAYS_H

#include "broker/share/share_state.h"

struct node;
struct share_strays;

struct share_start {
    struct share_state_key key;
    int64_t offset;       /* -1: the share partition was deleted */
    int32_t leader_epoch; /* as base_leader_epoch in share_table.h */
    uint64_t state_epoch;
};

/* Returns NULL if the node has no such stray. It does no I/O. */
struct share_strays *share_strays_find(struct node *n);
void share_strays_free(struct share_strays *s);
/* [pool] Reads the next page, and returns false if none was left. It logs what it cannot read. */
bool share_strays_read(struct share_strays *s);
/* The newest state of each share partition. Begin with the rank 0. NULL ends. */
const struct share_start *share_strays_start(const struct share_strays *s, int32_t rank);
/* [pool] Marks the strays that were read, so that they are not read again before the next recovery.
 * Otherwise a restart would bring back a group that has been deleted since. */
void share_strays_mark(struct share_strays *s);

#endif
