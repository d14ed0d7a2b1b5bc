/* broker/context/backup_slot.h -- the one backup of the metadata that a node is sending
 * (broker/handlers/cluster/backup.h). It outlives the requests that read its parts.
 *
 * Thread: any.
 */
#ifndef FLUXMQ_BROKER_BACKUP_SLOT_H
#define FLUXMQ_BROKER_BACKUP_SLOT_H

#include "raft-meta/fsm/snapshot.h"

#define BACKUP_IDLE_NS UINT64_C(15000000000)

struct backup_slot {
    struct mutex lock;
    uint64_t transfer GUARDED_BY(lock); /* 0: the slot is free */
    uint64_t idle_since_ns GUARDED_BY(lock);
    bool is_held GUARDED_BY(lock);
    /* The thread that has set `is_held` owns the rest. */
    struct image *image;
    struct snapshot_plan *plan;
    uint64_t term;
    bool is_stale;
};

struct backup_slot *backup_slot_new(struct env *env);
void backup_slot_free(struct backup_slot *s);

/* Holds the slot if it is not held and has the transfer `expected`, which then becomes `next`. */
MUST_USE bool backup_slot_hold(struct backup_slot *s, uint64_t expected, uint64_t next);
void backup_slot_release(struct backup_slot *s, bool ends_transfer, uint64_t now_ns);
/* Ends a transfer that has been idle for BACKUP_IDLE_NS. */
void backup_slot_tick(struct backup_slot *s, uint64_t now_ns);

#endif
