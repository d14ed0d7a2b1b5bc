/* raft-meta/controller/election_waits.h -- how long each partition without an ISR and an ELR
 * has waited for its missing replicas.
 *
 * A partition's wait begins when its first replica is live. Before that nothing could be elected,
 * and an operator may start the brokers long after the controller. Nothing that happens to another
 * partition prolongs it. The waits are not stored, so a new controller begins them again.
 *
 * Thread: one. It does no I/O and reads no clock.
 */
#ifndef FLUXMQ_RAFT_META_ELECTION_WAITS_H
#define FLUXMQ_RAFT_META_ELECTION_WAITS_H

#include "raft-meta/image/image.h"

struct election_wait;

struct election_waits {
    /* The caller sets these two, and zeroes the rest. */
    uint64_t wait_ns; /* unclean.recovery.wait.ms */
    bool is_manual;   /* unclean.recovery.strategy is none */
    uint64_t now_ns;
    struct election_wait *v; /* sorted; at most one for each partition of the image */
    size_t count;
};

void election_waits_update(struct election_waits *w, const struct image *i, uint64_t now_ns);
/* As of the last update. */
bool election_wait_is_over(const struct election_waits *w, const struct topic_image *t,
                           int32_t partition);
/* Forgets all waits, and frees their memory. */
void election_waits_clear(struct election_waits *w);

#endif
